//! Finds the provider of an MCP server (MCP 2026-07-28, Authorization, "Authorization Server Discovery").

use http::{HeaderValue, StatusCode, header};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tollgate_crds::UserSignIn;
use url::Url;

use crate::challenge::{Challenge, merge_scopes};
use crate::error::Error;
use crate::fetch::{Fetcher, has_origin, json_request, path_and_query};

/// Asks for a refresh token (OpenID Connect Core, section 11).
const OFFLINE_SCOPE: &str = "offline_access";

/// What is known about a server's provider.
pub(crate) struct Discovered {
    pub(crate) metadata: IssuerMetadata,
    /// The value of the `resource` parameter, unless it is omitted.
    pub(crate) resource: Option<String>,
    /// The scopes to request.
    pub(crate) scope: String,
}

/// The authorization server metadata (RFC 8414, section 2).
#[derive(Serialize, Deserialize)]
pub(crate) struct IssuerMetadata {
    pub(crate) issuer: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) token_endpoint: String,
    pub(crate) registration_endpoint: Option<String>,
    pub(crate) revocation_endpoint: Option<String>,
    pub(crate) token_endpoint_auth_methods_supported: Option<Vec<String>>,
    pub(crate) client_id_metadata_document_supported: Option<bool>,
    /// RFC 9207, section 3.
    pub(crate) authorization_response_iss_parameter_supported: Option<bool>,
    code_challenge_methods_supported: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
}

/// The protected resource metadata (RFC 9728, section 2).
#[derive(Deserialize)]
struct ResourceMetadata {
    resource: String,
    authorization_servers: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
}

/// Asks the server for its provider, and the provider for its endpoints.
pub(crate) async fn discover(server: &UserSignIn) -> Result<Discovered, Error> {
    let fetcher = Fetcher(Some(server));
    let own_url = fetcher.check(&server.resource)?;
    let challenge = challenge(server).await?;
    let described = resource_metadata(fetcher, &own_url, &challenge).await?;

    // A server of revision 2025-03-26 has no resource metadata, and is its own provider.
    let named = described.as_ref().and_then(|metadata| metadata.authorization_servers.as_ref()?.first());
    let issuer = server.issuer.as_ref().or(named).cloned();
    let issuer = issuer.unwrap_or_else(|| own_url.origin().ascii_serialization());
    let metadata = issuer_metadata(fetcher, &issuer).await?;

    let scope = if let Some(configured) = &server.scopes {
        merge_scopes(configured.iter().map(String::as_str))
    } else {
        let supported = described.as_ref().and_then(|metadata| metadata.scopes_supported.as_ref());
        let wanted = challenge.scope.or_else(|| Some(supported?.join(" "))).unwrap_or_default();
        // Without any scope, the provider chooses its defaults. Asking for offline access alone would lose them.
        let is_offline = !wanted.is_empty() && lists(metadata.scopes_supported.as_ref(), OFFLINE_SCOPE);
        merge_scopes([wanted.as_str(), if is_offline { OFFLINE_SCOPE } else { "" }])
    };
    let resource = described.map_or_else(|| server.resource.clone(), |metadata| metadata.resource);
    Ok(Discovered { metadata, resource: (!server.omits_resource).then_some(resource), scope })
}

/// Whether a list of the metadata is present and has `value`.
pub(crate) fn lists(list: Option<&Vec<String>>, value: &str) -> bool {
    list.is_some_and(|list| list.iter().any(|listed| listed == value))
}

/// Sends a request without a token, to get the server's challenge.
async fn challenge(server: &UserSignIn) -> Result<Challenge, Error> {
    let mut request = json_request(Some(&json!({"jsonrpc": "2.0", "id": 0, "method": "ping"})));
    request
        .headers_mut()
        .insert(header::ACCEPT, HeaderValue::from_static("application/json, text/event-stream"));
    let response = Fetcher(Some(server)).send_to_backend(&server.path, request).await?;
    Ok(Challenge::read(response.headers()))
}

/// Fetches the server's description of itself, if it has one.
async fn resource_metadata(
    fetcher: Fetcher<'_>,
    own_url: &Url,
    challenge: &Challenge,
) -> Result<Option<ResourceMetadata>, Error> {
    let well_known =
        format!("{}/.well-known/oauth-protected-resource", own_url.origin().ascii_serialization());
    let with_path = format!("{well_known}{}", own_url.path().trim_end_matches('/'));
    for url in challenge.resource_metadata.iter().chain([&with_path, &well_known]) {
        // The server's public address may not be reachable from here, but its backend is.
        let response = if has_origin(url, own_url) {
            fetcher.send_to_backend(path_and_query(&fetcher.check(url)?), json_request(None)).await?
        } else {
            fetcher.send(url, json_request(None)).await?
        };
        let Some(metadata) = document::<ResourceMetadata>(&response)? else { continue };
        // Otherwise this server could obtain tokens that are meant for another (RFC 9728, section 3.3).
        if !covers(&metadata.resource, own_url) {
            return Err(Error::Provider(format!(
                "the server's metadata is for another URL than {own_url}; check userSignIn.resource"
            )));
        }
        return Ok(Some(metadata));
    }
    Ok(None)
}

/// Whether `resource` is `url`, or a parent path at its origin.
fn covers(resource: &str, url: &Url) -> bool {
    let Ok(resource) = Url::parse(resource) else { return false };
    let directory = |url: &Url| format!("{}/", url.path().trim_end_matches('/'));
    resource.origin() == url.origin() && directory(url).starts_with(&directory(&resource))
}

async fn issuer_metadata(fetcher: Fetcher<'_>, issuer: &str) -> Result<IssuerMetadata, Error> {
    let issuer_url = fetcher.check(issuer)?;
    for url in issuer_metadata_urls(&issuer_url) {
        let response = fetcher.send(&url, json_request(None)).await?;
        let Some(metadata) = document::<IssuerMetadata>(&response)? else { continue };
        // RFC 8414, section 3.3. A final slash does not count, because both spellings have the same metadata URL.
        if metadata.issuer.trim_end_matches('/') != issuer.trim_end_matches('/') {
            return Err(Error::Provider(format!("the metadata of {issuer_url} names another issuer")));
        }
        if !lists(metadata.code_challenge_methods_supported.as_ref(), "S256") {
            return Err(Error::Provider(format!("{issuer_url} does not declare support for PKCE with S256")));
        }
        fetcher.check(&metadata.authorization_endpoint)?;
        fetcher.check(&metadata.token_endpoint)?;
        return Ok(metadata);
    }
    Err(Error::Provider(format!("{issuer_url} has no authorization server metadata")))
}

/// The URLs to try, in the specification's order.
fn issuer_metadata_urls(issuer: &Url) -> Vec<String> {
    let origin = issuer.origin().ascii_serialization();
    let path = issuer.path().trim_end_matches('/');
    let mut urls = vec![
        format!("{origin}/.well-known/oauth-authorization-server{path}"),
        format!("{origin}/.well-known/openid-configuration{path}"),
        format!("{origin}{path}/.well-known/openid-configuration"),
    ];
    urls.dedup();
    urls
}

/// Returns `None` if there is no such document. An outage is an error, so that it does not change the result.
fn document<T: DeserializeOwned>(response: &http::Response<bytes::Bytes>) -> Result<Option<T>, Error> {
    let status = response.status();
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return Err(Error::Provider(format!("a request for OAuth metadata got status {status}")));
    }
    Ok(if status.is_success() { serde_json::from_slice(response.body()).ok() } else { None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_must_be_about_the_server() {
        #[rustfmt::skip]
        let rows = [
            ("https://a.example/v1/mcp",       true),
            ("https://A.example:443/v1/mcp/",  true),
            ("https://a.example",              true),
            ("https://a.example/v",            false),
            ("https://a.example/v1/mcp/more",  false),
            ("https://b.example/v1/mcp",       false),
            ("http://a.example/v1/mcp",        false),
        ];
        for (resource, expected) in rows {
            assert_eq!(
                covers(resource, &"https://a.example/v1/mcp".parse().unwrap()),
                expected,
                "{resource}"
            );
        }
    }

    #[test]
    fn an_issuer_with_a_path_has_three_metadata_urls() {
        let urls = |issuer: &str| issuer_metadata_urls(&issuer.parse().unwrap());
        let expected = [
            "https://a.example/.well-known/oauth-authorization-server/t",
            "https://a.example/.well-known/openid-configuration/t",
            "https://a.example/t/.well-known/openid-configuration",
        ];
        assert_eq!(urls("https://a.example/t/"), expected);
        assert_eq!(urls("https://a.example"), [0, 1].map(|at| expected[at].trim_end_matches("/t")));
    }
}
