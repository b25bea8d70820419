//! The checks and documents of an MCP endpoint that need no authentication: OAuth metadata and the `Origin` check.

use std::net::IpAddr;

use bytes::Bytes;

use http::{HeaderValue, Method, Response, StatusCode, Uri, header};
use serde_json::Value;
use tollgate_api::mcp::JsonRpcError;
use tollgate_crds::Jwks;

use super::transport::header_str;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::{self, Incoming};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::gateway::Gateway;

/// The response headers that a browser's MCP client must be able to read.
pub const EXPOSED_HEADERS: HeaderValue = HeaderValue::from_static("mcp-session-id, www-authenticate");

/// A public document that tells clients how to get a token.
pub enum MetadataDocument {
    /// Protected resource metadata (RFC 9728).
    Resource(Bytes),
    /// Authorization server metadata (RFC 8414), fetched from the issuer of this key set.
    Issuer(Box<Jwks>),
}

impl MetadataDocument {
    /// Builds the protected resource metadata. If its `resource` is only a path, prepends the request's base URL.
    pub fn resource(json: &str, incoming: &Incoming) -> Self {
        let mut document: Value = serde_json::from_str(json).unwrap_or_default();
        if let Some(path) = document["resource"].as_str()
            && path.starts_with('/')
        {
            document["resource"] = (incoming.base_url() + path).into();
        }
        Self::Resource(document.to_string().into())
    }

    /// Responds with the document, which any origin may read.
    pub async fn serve(self, gateway: &Gateway, method: &Method) -> Response<ResponseBody> {
        let json = match self {
            _ if ![Method::GET, Method::HEAD].contains(method) => Err(StatusCode::METHOD_NOT_ALLOWED),
            Self::Resource(json) => Ok(json),
            Self::Issuer(jwks) => {
                Box::pin(gateway.key_sets.metadata(&jwks)).await.ok_or(StatusCode::BAD_GATEWAY)
            }
        };
        let mut response = Response::new(ResponseBody::from_bytes(json.clone().unwrap_or_default()));
        if let Err(status) = json {
            *response.status_mut() = status;
        } else {
            let headers = response.headers_mut();
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        }
        response
    }
}

/// Refuses a cross-origin browser request. Call this unless a CORS policy allows the origin.
pub fn check_origin(incoming: &Incoming) -> Result<(), Refusal> {
    if is_cross_origin(incoming) {
        let message = "requests from this origin are not allowed";
        return Err(JsonRpcError::new(StatusCode::FORBIDDEN, -32_000, message).into());
    }
    Ok(())
}

/// Whether the request comes from a page of another origin. On a loopback connection, matching host names prove nothing
/// (DNS rebinding), so both `Origin` and `Host` must be `localhost` or a loopback address.
fn is_cross_origin(incoming: &Incoming) -> bool {
    let headers = incoming.request.headers();
    let Some(origin) = header_str(headers, "origin") else { return false };
    let Some(origin_host) = origin.parse::<Uri>().ok().and_then(|uri| Some(uri.host()?.to_ascii_lowercase()))
    else {
        return true;
    };
    let is_local = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host == "localhost"
            || host.ends_with(".localhost")
            || address.is_ok_and(|address| address.is_loopback())
    };
    let host = call::host_of(incoming.request.uri(), headers);
    if incoming.peer.ip().is_loopback() {
        return !(is_local(&origin_host) && is_local(&host));
    }
    origin_host != host
}
