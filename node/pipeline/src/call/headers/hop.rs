//! Filters headers that must not be forwarded. Hop-by-hop headers (RFC 9110, section 7.6.1) are the standard ones plus
//! those listed in a message's `Connection` header.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::refusal::SHOULD_RETRY;

static HOP_BY_HOP: [HeaderName; 9] = [
    header::CONNECTION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"), // Non-standard, but some clients send it to proxies.
];

/// Response headers that concern the gateway's account or connection with the provider, not the client.
static HIDDEN_FROM_CLIENT: [HeaderName; 9] = [
    header::SET_COOKIE,
    header::SERVER,
    header::ALT_SVC,
    header::STRICT_TRANSPORT_SECURITY,
    HeaderName::from_static("openai-organization"),
    HeaderName::from_static("openai-project"),
    HeaderName::from_static("anthropic-organization-id"),
    HeaderName::from_static("anthropic-workspace-id"),
    SHOULD_RETRY, // The provider's retry advice does not apply to the gateway.
];

/// Returns all headers except the hop-by-hop ones.
pub fn end_to_end(headers: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    // `keep-alive` is by far the most common value, and is already in `HOP_BY_HOP`.
    let lists_others = headers.get_all(header::CONNECTION).iter().any(|listed| listed != "keep-alive");
    let is_hop_by_hop = move |name: &HeaderName| {
        HOP_BY_HOP.contains(name) || (lists_others && is_listed_in_connection(headers, name))
    };
    headers.iter().filter(move |(name, _)| !is_hop_by_hop(name))
}

/// Whether a header is hop-by-hop in every message.
pub(crate) fn is_standard(name: &HeaderName) -> bool {
    HOP_BY_HOP.contains(name)
}

/// Returns the upstream's response headers that the client may see.
pub fn client_visible(upstream: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    end_to_end(upstream).filter(|(name, _)| !HIDDEN_FROM_CLIENT.contains(name))
}

/// Returns the headers of an upstream error that the client may see, such as `Retry-After` and the provider's rate
/// limits.
pub(crate) fn error_headers(headers: &HeaderMap) -> HeaderMap {
    let dropped = [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::CONTENT_ENCODING, header::LOCATION];
    let kept = client_visible(headers).filter(|(name, _)| !dropped.contains(name));
    kept.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn is_listed_in_connection(headers: &HeaderMap, name: &HeaderName) -> bool {
    headers.get_all(header::CONNECTION).iter().any(|listed| {
        listed.to_str().is_ok_and(|listed| {
            listed.split(',').any(|token| token.trim().eq_ignore_ascii_case(name.as_str()))
        })
    })
}
