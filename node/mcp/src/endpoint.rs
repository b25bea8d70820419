//! The documents of an MCP endpoint that need no authentication: its OAuth metadata.

use bytes::Bytes;

use http::{HeaderValue, Method, Response, StatusCode, header};
use serde_json::Value;
use tollgate_crds::Jwks;

use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::Incoming;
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
