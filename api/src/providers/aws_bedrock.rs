//! Amazon Bedrock's Converse API, one format for the models of all vendors. The model and stream flag are in the path.
//! Embeddings use each vendor's own format.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::{Address, JSON, Provider, encoded};
use crate::endpoint::Endpoint;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "aws.bedrock",
    wire,
    path: |address| {
        Ok(if address.wire == Wire::CountConverse {
            counting_path(address)
        } else if address.wire == Wire::AmazonEmbeddings {
            model_path(address, "invoke")
        } else if address.stream {
            model_path(address, "converse-stream")
        } else {
            model_path(address, "converse")
        })
    },
    headers,
    body: |_, _| {},
};

fn wire(endpoint: Endpoint) -> Option<Wire> {
    if endpoint.takes_conversation() {
        Some(Wire::Converse)
    } else if endpoint.only_counts() {
        Some(Wire::CountConverse)
    } else {
        (endpoint == Endpoint::Embeddings).then_some(Wire::AmazonEmbeddings)
    }
}

/// The path of an operation on the model.
pub(super) fn model_path(address: &Address<'_>, operation: &str) -> String {
    format!("{}/model/{}/{operation}", address.root(""), encoded(address.model))
}

/// The token counting path. It requires a model ID, not a cross-region inference profile.
pub(super) fn counting_path(address: &Address<'_>) -> String {
    let name = address.model.rsplit_once(":inference-profile/").map_or(address.model, |(_, profile)| profile);
    let model = match name.split_once('.') {
        Some((region, model)) if REGIONS.contains(&region) => model,
        Some(_) | None => name,
    };
    model_path(&Address { model, ..*address }, "count-tokens")
}

/// The prefixes of cross-region inference profiles.
const REGIONS: [&str; 9] = ["us", "us-gov", "eu", "apac", "jp", "au", "ca", "in", "global"];

/// Overrides the client's `Accept` header, because the path determines whether Bedrock streams.
pub(super) fn headers(_client: Option<&HeaderMap>) -> Vec<(HeaderName, HeaderValue)> {
    vec![JSON, (header::ACCEPT, HeaderValue::from_static("application/json"))]
}
