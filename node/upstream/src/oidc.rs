//! Obtains a token from an OpenID provider with the client credentials grant (RFC 6749, section 4.4). The token
//! endpoint is configured or discovered (OpenID Connect Discovery 1.0).
//!
//! The client secret is sent by the method that the provider advertises. Otherwise it is sent in the `Authorization`
//! header, which all providers must support (RFC 6749, section 2.3.1), and in the form body if that is rejected.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, header};
use serde::Deserialize;
use tollgate_crds::{Egress, OidcClient, Sensitive};

use super::fetch::{FetchRequest, fetch_text, form_request, get_request};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Path of the discovery document, relative to the issuer URL.
const DISCOVERY_PATH: &str = ".well-known/openid-configuration";

/// The fields of the discovery document that are used.
#[derive(Deserialize)]
struct ProviderMetadata {
    issuer: String,
    token_endpoint: String,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The token endpoint's response.
#[derive(Deserialize)]
struct AccessTokenResponse {
    access_token: String,
}

/// Where the client secret is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AuthMethod {
    Header,
    Form,
}

/// Obtains a token for the client. It is used for one exchange and not cached.
pub(super) async fn token(client: &OidcClient, egress: &Egress) -> Result<String, String> {
    let (endpoint, auth_methods) = match &client.token_endpoint {
        Some(endpoint) => (endpoint.clone(), &ALL_METHODS[..]),
        None => discover(&client.issuer, egress).await?,
    };
    let (last, earlier) = auth_methods.split_last().expect("there is at least one method");
    for auth_method in earlier {
        match fetch_text(token_request(client, &endpoint, *auth_method)?, TIMEOUT, egress).await {
            Ok(response) => return parse_token(&endpoint, &response),
            // The provider may not accept this way of sending the secret, so try the next.
            Err(failure) if failure.is_client_error => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    parse_token(&endpoint, &fetch_text(token_request(client, &endpoint, *last)?, TIMEOUT, egress).await?)
}

const ALL_METHODS: [AuthMethod; 2] = [AuthMethod::Header, AuthMethod::Form];

/// Returns the issuer's token endpoint, and the ways of sending the secret that are to be tried, in order.
async fn discover(issuer: &str, egress: &Egress) -> Result<(String, &'static [AuthMethod]), String> {
    let url = format!("{}/{DISCOVERY_PATH}", issuer.trim_end_matches('/'));
    let request = get_request(&url, &[("accept", "application/json")])?;
    let response = fetch_text(request, TIMEOUT, egress).await?;
    let provider: ProviderMetadata = serde_json::from_str(&response)
        .map_err(|_| format!("{url} returned a response without issuer and token_endpoint"))?;
    // Never send the secret to a different issuer (OpenID Connect Discovery, section 4.3).
    if provider.issuer.trim_end_matches('/') != issuer.trim_end_matches('/') {
        return Err(format!("{url} names a different issuer: {}", provider.issuer));
    }
    let methods = provider.token_endpoint_auth_methods_supported;
    let supports = |name: &str| methods.iter().flatten().any(|method| method == name);
    let auth_methods: &'static [AuthMethod] =
        match (supports("client_secret_basic"), supports("client_secret_post")) {
            (false, true) => &[AuthMethod::Form],
            (true, false) => &[AuthMethod::Header],
            (true, true) | (false, false) => &ALL_METHODS[..],
        };
    Ok((provider.token_endpoint, auth_methods))
}

fn token_request(
    client: &OidcClient,
    endpoint: &str,
    auth_method: AuthMethod,
) -> Result<FetchRequest, String> {
    let OidcClient { client_id, client_secret, scopes, audience, .. } = client;
    let scope = scopes.join(" ");
    let mut fields = vec![("grant_type", "client_credentials")];
    if !scope.is_empty() {
        fields.push(("scope", scope.as_str()));
    }
    fields.extend(audience.iter().map(|audience| ("audience", audience.as_str())));
    match auth_method {
        AuthMethod::Form => {
            fields.extend([("client_id", client_id.as_str()), ("client_secret", client_secret.expose())]);
            form_request(endpoint, &fields)
        }
        AuthMethod::Header => {
            let mut request = form_request(endpoint, &fields)?;
            request.headers_mut().insert(header::AUTHORIZATION, basic_auth(client_id, client_secret)?);
            Ok(request)
        }
    }
}

/// Encodes a client ID and secret for HTTP Basic authentication (RFC 6749, section 2.3.1).
pub(super) fn basic_auth(id: &str, secret: &Sensitive) -> Result<HeaderValue, String> {
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let pair = format!("{}:{}", encoded(id), encoded(secret.expose()));
    let value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair)));
    let mut value = value.map_err(|_| "the client secret is not valid in a header".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

fn parse_token(endpoint: &str, response: &str) -> Result<String, String> {
    let parsed: AccessTokenResponse = serde_json::from_str(response)
        .map_err(|_| format!("{endpoint} returned a response without access_token"))?;
    Ok(parsed.access_token)
}
