//! Reads the annotations of an MCP server's Backend. They hold the settings of an `mcpServers` file for which Envoy AI
//! Gateway's MCPRoute has no field.

use http::{HeaderName, HeaderValue};

use crate::compile::certificates;
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::Expected;
use crate::snapshot::{MCP_HEADERS_ANNOTATION, MCP_TRANSPORT_ANNOTATION, McpTransport, ResourceName};

/// The server's transport. `stdio` reaches a child process of the node, so a Backend from the Kubernetes API may not
/// use it. An error says what was expected.
pub(super) fn transport(backend: Option<&Loaded>) -> Result<McpTransport, Expected> {
    let Some(backend) = backend else { return Ok(McpTransport::Http) };
    match backend.metadata().annotations.get(MCP_TRANSPORT_ANNOTATION).map(String::as_str) {
        None => Ok(McpTransport::Http),
        Some("sse") => Ok(McpTransport::Sse),
        Some("stdio") if !backend.is_from_api_server() => Ok(McpTransport::Stdio),
        Some(_) => {
            Err(format!("a Backend whose annotation {MCP_TRANSPORT_ANNOTATION} is sse, if set").into())
        }
    }
}

/// The headers to send to the server. The annotation names a Secret, and each of its keys is a header name.
pub(super) fn headers(
    index: &Index<'_>,
    backend: Option<&Loaded>,
) -> Result<Vec<(HeaderName, HeaderValue)>, Expected> {
    let Some(backend) = backend else { return Ok(Vec::new()) };
    let Some(name) = backend.metadata().annotations.get(MCP_HEADERS_ANNOTATION) else {
        return Ok(Vec::new());
    };
    let name = ResourceName::new(backend.name.namespace.as_str(), name.as_str());
    let secret = index.secret(&name)?;
    let header = |key: &str| {
        let text = certificates::text(secret, key, &mut Vec::new())?;
        let invalid = || format!("a valid header in key {key} of Secret {name}");
        let header = HeaderName::try_from(key).map_err(|_| invalid())?;
        let mut value = HeaderValue::from_bytes(text.expose().as_bytes()).map_err(|_| invalid())?;
        value.set_sensitive(true);
        Ok((header, value))
    };
    secret.spec.keys().into_iter().map(header).collect()
}
