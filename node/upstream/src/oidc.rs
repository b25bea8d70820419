//! Obtains a token from an OpenID provider with the client credentials grant (RFC 6749, section 4.4). The token
//! endpoint is configured or discovered (OpenID Connect Discovery 1.0).
//!
//! The client secret is sent by the method that the provider advertises. Otherwise it is sent in the `Authorization`
//! header, which all providers must support (RFC 6749, section 2.3.1), and in the form body if that is rejected.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use http_body_util::Full;
use serde::Deserialize;
use tollgate_crds::{Egress, OidcClient, Sensitive};

use super::ask::{ask, form};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Path of the discovery document, relative to the issuer URL.
const DISCOVERY: &str = ".well-known/openid-configuration";

/// The fields of the discovery document that are used.
#[derive(Deserialize)]
struct Provider {
    issuer: String,
    token_endpoint: String,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The token endpoint's response.
#[derive(Deserialize)]
struct Granted {
    access_token: String,
}

/// Where the client secret is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Header,
    Form,
}

/// Obtains a token for the client. It is used for one exchange and not cached.
pub(super) async fn token(client: &OidcClient, way: &Egress) -> Result<String, String> {
    let (endpoint, places) = match &client.token_endpoint {
        Some(endpoint) => (endpoint.clone(), &BOTH[..]),
        None => discover(&client.issuer, way).await?,
    };
    let (last, before) = places.split_last().expect("there is at least one method");
    for place in before {
        match ask(question(client, &endpoint, *place)?, TIMEOUT, way).await {
            Ok(answer) => return read(&endpoint, &answer),
            Err(unanswered) if unanswered.is_refusal => {}
            Err(unanswered) => return Err(unanswered.into()),
        }
    }
    read(&endpoint, &ask(question(client, &endpoint, *last)?, TIMEOUT, way).await?)
}

const BOTH: [Place; 2] = [Place::Header, Place::Form];

async fn discover(issuer: &str, way: &Egress) -> Result<(String, &'static [Place]), String> {
    let url = format!("{}/{DISCOVERY}", issuer.trim_end_matches('/'));
    let request = Request::get(&url).header(header::ACCEPT, "application/json").body(Full::new(Bytes::new()));
    let request = request.map_err(|error| format!("cannot build a request for {url}: {error}"))?;
    let answer = ask(request, TIMEOUT, way).await?;
    let provider: Provider = serde_json::from_str(&answer)
        .map_err(|_| format!("{url} returned a response without issuer and token_endpoint"))?;
    // Never send the secret to a different issuer (OpenID Connect Discovery, section 4.3).
    if provider.issuer.trim_end_matches('/') != issuer.trim_end_matches('/') {
        return Err(format!("{url} names a different issuer: {}", provider.issuer));
    }
    let methods = provider.token_endpoint_auth_methods_supported;
    let takes = |name: &str| methods.iter().flatten().any(|method| method == name);
    let places = match (takes("client_secret_basic"), takes("client_secret_post")) {
        (false, true) => &BOTH[1..],
        (true, false) => &BOTH[..1],
        (true, true) | (false, false) => &BOTH[..],
    };
    Ok((provider.token_endpoint, places))
}

fn question(client: &OidcClient, endpoint: &str, place: Place) -> Result<Request<Full<Bytes>>, String> {
    let OidcClient { client_id, client_secret, scopes, audience, .. } = client;
    let scope = scopes.join(" ");
    let mut fields = vec![("grant_type", "client_credentials")];
    fields.extend((!scope.is_empty()).then_some(("scope", scope.as_str())));
    fields.extend(audience.iter().map(|audience| ("audience", audience.as_str())));
    match place {
        Place::Form => {
            fields.extend([("client_id", client_id.as_str()), ("client_secret", client_secret.expose())]);
            form(endpoint, &fields)
        }
        Place::Header => {
            let mut request = form(endpoint, &fields)?;
            request.headers_mut().insert(header::AUTHORIZATION, basic(client_id, client_secret)?);
            Ok(request)
        }
    }
}

/// Encodes a client ID and secret for HTTP Basic authentication (RFC 6749, section 2.3.1).
pub(super) fn basic(id: &str, secret: &Sensitive) -> Result<HeaderValue, String> {
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let pair = format!("{}:{}", encoded(id), encoded(secret.expose()));
    let value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair)));
    let mut value = value.map_err(|_| "the client secret is not valid in a header".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}

fn read(endpoint: &str, answer: &str) -> Result<String, String> {
    let granted: Granted = serde_json::from_str(answer)
        .map_err(|_| format!("{endpoint} returned a response without access_token"))?;
    Ok(granted.access_token)
}
