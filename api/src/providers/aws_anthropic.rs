//! Anthropic models on Amazon Bedrock (InvokeModel). Bodies are in Anthropic's format, but the model and stream flag
//! move to the path, and the version and the list of beta features (betas) move to the body.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::HeaderMap;

use super::aws_bedrock::{counting_path, headers, model_path};
use super::{Address, Provider, anthropic, cache_control};
use crate::edit::Draft;
use crate::scan;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "aws.anthropic",
    // The formats are Anthropic's, except that Bedrock has its own for counting tokens.
    wire: |endpoint| match (anthropic::PROVIDER.wire)(endpoint) {
        Some(Wire::CountTokens) => Some(Wire::CountInvoke),
        wire => wire,
    },
    path: |address| {
        Ok(if address.wire == Wire::CountInvoke {
            counting_path(address)
        } else if address.stream {
            model_path(address, "invoke-with-response-stream")
        } else {
            model_path(address, "invoke")
        })
    },
    headers,
    body,
};

/// The `anthropic_version` to use if the backend's schema sets none.
const VERSION: &str = "bedrock-2023-05-31";

/// The betas that Bedrock supports. It rejects requests with any other beta, so the others are dropped. That is
/// safe: a beta only enables request fields, and Bedrock rejects by name any unsupported field that `body` leaves in.
const BETAS: [&str; 17] = [
    "computer-use-2024-10-22",
    "computer-use-2025-01-24",
    "computer-use-2025-11-24",
    "token-efficient-tools-2025-02-19",
    "interleaved-thinking-2025-05-14",
    "output-128k-2025-02-19",
    "dev-full-thinking-2025-05-14",
    "context-1m-2025-08-07",
    "context-management-2025-06-27",
    "compact-2026-01-12",
    "effort-2025-11-24",
    "fine-grained-tool-streaming-2025-05-14",
    "prompt-caching-2024-07-31",
    "structured-outputs-2025-11-13",
    "tool-examples-2025-10-29",
    "tool-search-tool-2025-10-19",
    "web-search-2025-03-05",
];

/// Anthropic's name for Bedrock's `tool-search-tool` beta.
const ADVANCED_TOOL_USE: &str = "advanced-tool-use-2025-11-20";

/// Adapts a body in Anthropic's format to Bedrock.
fn body(draft: &mut Draft, address: &Address<'_>) {
    draft.remove("model");
    draft.remove("stream");
    let version = address.version.filter(|version| !version.is_empty()).unwrap_or(VERSION);
    draft.set("anthropic_version", json(&version));
    cache_control::move_to_last_block(draft);

    let requested = address.client.map_or_default(requested_betas);
    let betas = supported_betas(&requested);
    // An unsupported beta is dropped together with the request field that it enables.
    for beta in requested.iter().filter(|beta| !BETAS.contains(beta) && **beta != ADVANCED_TOOL_USE) {
        anthropic::remove_beta_field(draft, beta);
    }
    if !betas.is_empty() {
        draft.set("anthropic_beta", json(&betas));
    }
    if address.wire == Wire::CountInvoke {
        wrap_for_counting(draft);
    }
}

/// Wraps a token counting request. Bedrock expects a complete InvokeModel body in base64.
fn wrap_for_counting(draft: &mut Draft) {
    // That body must have a `max_tokens` greater than its thinking budget.
    let thinking = draft.value("thinking").unwrap_or_default();
    let budget =
        scan::member(&thinking, "budget_tokens").and_then(|budget| str::from_utf8(budget).ok()?.parse().ok());
    drop(thinking);
    draft.set("max_tokens", json(&budget.unwrap_or(0_u64).saturating_add(1)));

    // `finish` consumes the draft, so an empty one takes its place until the wrapper is built.
    let request = std::mem::replace(draft, Draft::read(Bytes::new())).finish().concat();
    let encoded = STANDARD.encode(request);
    *draft = Draft::read([r#"{"input":{"invokeModel":{"body":""#, &encoded, r#""}}}"#].concat().into());
}

fn requested_betas(client: &HeaderMap) -> Vec<&str> {
    let values = client.get_all("anthropic-beta").iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim).collect()
}

/// The requested betas that Bedrock supports, under Bedrock's names and without duplicates.
fn supported_betas<'a>(requested: &[&'a str]) -> Vec<&'a str> {
    let mut betas: Vec<&str> = Vec::new();
    for name in requested.iter().copied() {
        let name = if name == ADVANCED_TOOL_USE { "tool-search-tool-2025-10-19" } else { name };
        if BETAS.contains(&name) && !betas.contains(&name) {
            betas.push(name);
        }
    }
    betas
}

fn json(value: &impl serde::Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(value).expect("strings, numbers and lists always serialise"))
}
