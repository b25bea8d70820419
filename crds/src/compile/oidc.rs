//! Compiles an `oidcExchangeToken` into an OIDC client whose tokens a cloud provider exchanges for its own credentials.

use http::Uri;

use super::certificates;
use super::credentials::read_secret;
use super::index::Index;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{Oidc, OidcExchangeToken, OidcProvider};
use crate::snapshot::OidcClient;

/// The Secret key that holds the client secret, as in Envoy Gateway.
const SECRET_KEY: &str = "client-secret";
/// The only grant type that needs no interactive login.
const GRANT_TYPE: &str = "client_credentials";

/// Compiles the settings at `path`. Returns `None` and reports a problem if they are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    path: &str,
    exchange: &OidcExchangeToken,
    problems: &mut Vec<Problem>,
) -> Option<OidcClient> {
    let OidcExchangeToken { oidc, grant_type, aud } = exchange;
    let Oidc { provider: OidcProvider { issuer, token_endpoint }, client_id, client_secret, scopes } = oidc;
    report_ignored_fields(loaded, path, problems);
    // The warnings above do not make the settings invalid. Any problem from here on does.
    let before = problems.len();
    if let Some(grant) = grant_type
        && grant != GRANT_TYPE
    {
        problems.push(loaded.problem(&format!("{path}.grantType"), excerpt(grant), GRANT_TYPE));
    }
    let urls = [("issuer", Some(issuer)), ("tokenEndpoint", token_endpoint.as_ref())];
    for (name, url) in urls {
        if let Some(url) = url
            && !is_http_url(url)
        {
            let field = format!("{path}.oidc.provider.{name}");
            problems.push(loaded.problem(&field, excerpt(url), "a URL that begins with https:// or http://"));
        }
    }
    if client_id.is_none() {
        let expected = "a client ID (clientIDRef is not supported)";
        problems.push(loaded.problem(&format!("{path}.oidc.clientID"), "", expected));
    }
    let field = format!("{path}.oidc.clientSecret");
    let secret = read_secret(index, loaded, &field, client_secret, problems, |secret, problems| {
        certificates::text(secret, SECRET_KEY, problems)
    });
    if problems.len() != before {
        return None;
    }
    let client_secret = secret?;
    Some(OidcClient {
        issuer: issuer.clone(),
        token_endpoint: token_endpoint.clone(),
        client_id: client_id.clone()?,
        client_secret,
        scopes: scopes.clone(),
        audience: aud.clone(),
    })
}

/// Warns about the OIDC fields that have no effect. The schema accepts all of Envoy Gateway's, most of which concern
/// user login.
fn report_ignored_fields(loaded: &Loaded, path: &str, problems: &mut Vec<Problem>) {
    let supported: [(&str, &[&str]); 2] = [
        ("oidc", &["provider", "clientID", "clientIDRef", "clientSecret", "scopes"]),
        ("oidc.provider", &["issuer", "tokenEndpoint"]),
    ];
    for (parent, names) in supported {
        let parent = format!("{path}.{parent}");
        // Follow the dotted path through the resource's raw JSON, which still has the fields that the types leave out.
        let fields = parent.split('.').fold(loaded.json(), |object, name| &object[name]).as_object();
        for name in fields.into_iter().flat_map(serde_json::Map::keys) {
            if names.contains(&name.as_str()) {
                continue;
            }
            let expected = "only the settings of the client credentials grant";
            problems.push(loaded.ignored(&format!("{parent}.{name}"), expected));
        }
    }
}

/// Whether `url` is an HTTP or HTTPS URL with a host.
pub(super) fn is_http_url(url: &str) -> bool {
    let uri = url.parse::<Uri>().ok();
    uri.is_some_and(|uri| uri.host().is_some() && matches!(uri.scheme_str(), Some("http" | "https")))
}
