//! What the network tells about a client, before it has sent a credential.

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use tollgate_crds::{InboundPort, Protocol};

pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Where a request comes from.
#[derive(Clone)]
pub struct Remote {
    /// The client's address: that of the socket, or the one that a trusted proxy has reported.
    pub address: IpAddr,
    /// The socket's address. `None` in a dry run, which has no connection.
    pub peer: Option<IpAddr>,
    /// See `ReverseProxy::path_prefix`.
    pub path_prefix: &'static str,
}

impl Remote {
    /// The request's `X-Forwarded-For` with the socket's address appended, so that a backend can trust its last entry.
    pub fn forwarded_for(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let peer = self.peer?.to_canonical().to_string();
        let earlier = headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
        HeaderValue::try_from(earlier.chain([&*peer]).collect::<Vec<_>>().join(", ")).ok()
    }

    /// The URL by which the client has reached the gateway, without a trailing slash.
    pub fn base_url(&self, uri: &Uri, headers: &HeaderMap, port: InboundPort) -> String {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let host = uri
            .authority()
            .map(Authority::as_str)
            .or_else(|| text(header::HOST.as_str()))
            .unwrap_or_default();
        let forwarded = text("x-forwarded-proto").filter(|scheme| ["http", "https"].contains(scheme));
        let own = if port.protocol == Protocol::Https { "https" } else { "http" };
        format!("{}://{host}{}", forwarded.unwrap_or(own), self.path_prefix)
    }
}
