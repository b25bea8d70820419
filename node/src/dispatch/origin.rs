//! Tells a request from a web page of another origin from that of a program or of the gateway's own pages.
//!
//! Any page can make a browser send a request to any address, including loopback, and a simple request needs no
//! preflight (Fetch Standard, "CORS-safelisted request-header"). A script cannot forge `Origin` or `Sec-Fetch-*`
//! ("forbidden request-header"), so those decide. Authentication refuses such a page unless it has a credential.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, Uri, header};
use tollgate_config::ActiveConfig;
use tollgate_crds::{ListenerId, MatchedHttpRule};
use tollgate_pipeline::call::client::RequestOrigin;
use tollgate_pipeline::call::{self, Incoming};
use tollgate_pipeline::refusal::Refusal;

use super::classify::Target;

/// Judges a request whose origin no CORS policy allows. `route` is its HTTPRoute or MCPRoute rule, if it has one.
pub(super) fn judge(
    config: &ActiveConfig,
    listener: Option<ListenerId>,
    route: Option<&MatchedHttpRule>,
    Incoming { request, remote, .. }: &Incoming,
) -> RequestOrigin {
    let origin = from_headers(request.uri(), request.headers());
    if origin == RequestOrigin::Allowed {
        return origin;
    }
    if !remote.address.to_canonical().is_loopback() {
        // Other machines reach the gateway under names that it does not know. And where it is a plain reverse proxy for
        // them, a page gains nothing from it, and the backend applies its own CORS rules.
        let is_plain_proxy = route.is_some_and(|route| route.rule.is_plain_proxy());
        return if origin == RequestOrigin::Unverified || is_plain_proxy {
            RequestOrigin::Allowed
        } else {
            origin
        };
    }

    let host = call::host_of(request.uri(), request.headers());
    let host_specificity = match route {
        Some(route) => Some(route.host_specificity),
        None => listener.and_then(|listener| config.snapshot.routes.host_specificity(listener, &host)),
    };
    let is_configured_host = host_specificity.is_some_and(|specificity| specificity > 0);
    if origin == RequestOrigin::Unverified && is_configured_host { RequestOrigin::Allowed } else { origin }
}

/// Refuses another origin, even with a credential, where the protocol requires that of a server: RFC 6455, section
/// 10.2, and MCP's "Streamable HTTP", "Security Warning". Only the latter names DNS rebinding.
pub(super) fn check(target: Target, origin: RequestOrigin) -> Result<Target, Refusal> {
    let is_refused = match origin {
        RequestOrigin::Allowed => false,
        RequestOrigin::Unverified => matches!(target, Target::Mcp),
        RequestOrigin::Foreign => matches!(target, Target::Mcp | Target::WebSocket(_)),
    };
    if is_refused { Err(Refusal::ForeignOrigin) } else { Ok(target) }
}

/// What the headers alone reveal.
fn from_headers(uri: &Uri, headers: &HeaderMap) -> RequestOrigin {
    // Browsers send this header only over HTTPS or to a loopback name, so DNS rebinding cannot produce it (Fetch
    // Metadata, "potentially trustworthy URL"). It also stays true behind a proxy that rewrites `Host`.
    let site = header_text(headers, "sec-fetch-site");
    if site == Some("same-origin") {
        return RequestOrigin::Allowed;
    }
    let Some(origin) = header_text(headers, "origin") else {
        let is_foreign =
            site == Some("cross-site") && is_embedded(headers) && is_local(&call::host_of(uri, headers));
        return if is_foreign { RequestOrigin::Foreign } else { RequestOrigin::Allowed };
    };
    match origin.split_once("://") {
        Some((scheme @ ("http" | "https"), page)) => from_page(scheme, page, uri, headers),
        // `null` stands for a sandboxed frame or a file, and any page can create the former.
        Some(("file", _)) | None => RequestOrigin::Foreign,
        // Other schemes belong to installed programs, such as desktop apps and browser extensions.
        Some(_) => RequestOrigin::Allowed,
    }
}

/// Compares `page`, the host and port of a web page, with those that the request addresses.
fn from_page(scheme: &str, page: &str, uri: &Uri, headers: &HeaderMap) -> RequestOrigin {
    let Ok(page) = page.parse::<Authority>() else { return RequestOrigin::Foreign };
    let host = call::host_of(uri, headers);
    // What serves a page on the same machine could call the gateway itself.
    if is_local(page.host()) && is_local(&host) {
        return RequestOrigin::Allowed;
    }
    let addressed =
        uri.authority().map(Authority::as_str).or_else(|| header_text(headers, header::HOST.as_str()));
    if addressed.is_none_or(|addressed| page != *addressed) {
        return RequestOrigin::Foreign;
    }
    // A rebound name has no certificate that is valid here, and an address cannot be rebound.
    if scheme == "https" || ip_address(&host).is_some() {
        RequestOrigin::Allowed
    } else {
        RequestOrigin::Unverified
    }
}

/// Whether a page loads the URL as an image, a script or a frame, for which browsers send no `Origin`. A link that the
/// user follows is a `document`. In the mode `cors`, only a desktop app can omit `Origin`.
fn is_embedded(headers: &HeaderMap) -> bool {
    header_text(headers, "sec-fetch-dest") != Some("document")
        && header_text(headers, "sec-fetch-mode") != Some("cors")
}

/// Whether a host always means this machine (RFC 6761, section 6.3).
fn is_local(host: &str) -> bool {
    host == "localhost"
        || host.ends_with(".localhost")
        || ip_address(host).is_some_and(|address| address.is_loopback())
}

fn ip_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// A value that is not text reads as empty, so that it does not count as absent.
fn header_text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}
