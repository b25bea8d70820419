//! Filters headers that must not be forwarded. Hop-by-hop headers (RFC 9110, section 7.6.1) are the standard ones plus
//! those listed in a message's `Connection` header.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::request::refusal::SHOULD_RETRY;

const OF_ONE_HOP: [HeaderName; 9] = [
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
const KEPT_BACK: [HeaderName; 9] = [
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
pub(crate) fn end_to_end(headers: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    let names_some = headers.contains_key(header::CONNECTION);
    let ends_here =
        move |name: &HeaderName| OF_ONE_HOP.contains(name) || (names_some && is_named(headers, name));
    headers.iter().filter(move |(name, _)| !ends_here(name))
}

/// Returns the upstream's response headers that the client may see.
pub(crate) fn told_to_clients(upstream: &HeaderMap) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
    end_to_end(upstream).filter(|(name, _)| !KEPT_BACK.contains(name))
}

/// Returns the headers of an upstream error that the client may see, such as `Retry-After` and the provider's rate
/// limits.
pub(crate) fn told_with_errors(headers: &HeaderMap) -> HeaderMap {
    let mut kept = HeaderMap::new();
    for (name, value) in told_to_clients(headers) {
        let of_the_body =
            [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::CONTENT_ENCODING].contains(name);
        if !of_the_body && *name != header::LOCATION {
            kept.append(name.clone(), value.clone());
        }
    }
    kept
}

fn is_named(headers: &HeaderMap, name: &HeaderName) -> bool {
    headers.get_all(header::CONNECTION).iter().any(|listed| {
        listed
            .to_str()
            .is_ok_and(|listed| listed.split(',').any(|one| one.trim().eq_ignore_ascii_case(name.as_str())))
    })
}
