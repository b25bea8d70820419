//! Amazon Bedrock's OpenAI-compatible chat and Responses endpoints under `/openai/v1`. Requests are signed like other
//! Bedrock requests.

use super::{Provider, openai};
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "aws.openai",
    wire: |endpoint| {
        let is_supported = |wire: &Wire| matches!(wire, Wire::ChatCompletions | Wire::Responses);
        (openai::PROVIDER.wire)(endpoint).filter(is_supported)
    },
    path: |address| Ok(address.prefixed_path("/openai/v1")),
    ..openai::PROVIDER
};
