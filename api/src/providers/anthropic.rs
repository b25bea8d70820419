//! The `Provider` for Anthropic's own API: which formats it serves, and the path and headers of a request to it.

use std::iter;

use http::{HeaderMap, HeaderName, HeaderValue};

use super::{JSON, Provider};
use crate::edit::Draft;
use crate::endpoint::Endpoint;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "anthropic",
    wire,
    path: |address| Ok(address.prefixed_path("/v1")),
    headers,
    body: |_, _| {},
};

/// The name prefixes of Anthropic's beta features, each with the body field that is rejected without that beta.
const BETA_FIELDS: [(&str, &str); 5] = [
    ("context-management-", "context_management"),
    ("mcp-client-", "mcp_servers"),
    ("fast-mode-", "speed"),
    ("structured-outputs-", "output_format"),
    ("skills-", "container"),
];

/// Removes the body field that requires `beta`, for a request that is sent without that beta feature.
pub(crate) fn remove_beta_field(draft: &mut Draft, beta: &str) {
    if beta.starts_with("prompt-caching-scope-") {
        super::cache_control::remove_scopes(draft);
    }
    let Some((_, field)) = BETA_FIELDS.iter().find(|(prefix, _)| beta.starts_with(prefix)) else { return };
    if draft.value(field).is_some() {
        draft.remove(field);
    }
}

const VERSION: HeaderName = HeaderName::from_static("anthropic-version");

/// The API version of translated requests, and the default if the client sends none.
const DEFAULT_VERSION: HeaderValue = HeaderValue::from_static("2023-06-01");

fn wire(endpoint: Endpoint) -> Option<Wire> {
    if endpoint.takes_conversation() {
        Some(Wire::Messages)
    } else {
        endpoint.only_counts().then_some(Wire::CountTokens)
    }
}

fn headers(client: Option<&HeaderMap>) -> Vec<(HeaderName, HeaderValue)> {
    let has_version = client.is_some_and(|client| client.contains_key(VERSION));
    let version = (!has_version).then_some((VERSION, DEFAULT_VERSION));
    iter::once(JSON).chain(version).collect()
}
