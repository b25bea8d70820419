//! The OAuth requests to a provider, and what their failures mean for the token that was sent.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{StatusCode, header};
use oauth2::basic::{BasicClient, BasicRequestTokenError, BasicTokenResponse};
use oauth2::{
    AccessToken, AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, RevocationUrl, Scope, StandardRevocableToken, TokenResponse as _, TokenUrl,
};
use serde_json::Value;
use tollgate_crds::UserSignIn;
use tollgate_runtime::clock;
use url::Url;

use crate::error::{Error, error_code};
use crate::fetch::{FetchError, Fetcher};
use crate::grant::{Provider, Tokens};

/// The max size of the two tokens together. It leaves room in a stored grant for the rest.
const MAX_TOKEN_BYTES: usize = 20 << 10;
/// The error codes of a provider that has not looked at the token: of RFC 6749, of RFC 8628, and Slack's.
const BUSY_CODES: [&str; 3] = ["temporarily_unavailable", "slow_down", "ratelimited"];

/// Why a provider has issued no tokens.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenError {
    /// The provider has refused the request with this error code (RFC 6749, section 5.2).
    #[error("the provider has refused: {0}")]
    Refused(String),
    /// The provider has not processed the request.
    #[error("{0}")]
    Unprocessed(String),
    /// The provider may have processed the request.
    #[error("{0}")]
    Unknown(String),
}

impl TokenError {
    /// Whether the refresh token is of no more use. The last two codes are GitHub's and Slack's.
    pub(crate) fn ends_grant(&self) -> bool {
        matches!(self, Self::Refused(code) if ["invalid_grant", "bad_refresh_token", "invalid_refresh_token"].contains(&&**code))
    }

    /// Whether the provider does not accept the gateway as a client. The last two codes are GitHub's and Slack's.
    pub(crate) fn rejects_client(&self) -> bool {
        let codes =
            ["invalid_client", "unauthorized_client", "incorrect_client_credentials", "bad_client_secret"];
        matches!(self, Self::Refused(code) if codes.contains(&&**code))
    }
}

impl From<FetchError> for TokenError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::NotSent(reason) => Self::Unprocessed(reason),
            FetchError::Unknown(reason) => Self::Unknown(reason),
        }
    }
}

impl From<TokenError> for Error {
    fn from(error: TokenError) -> Self {
        Self::Provider(error.to_string())
    }
}

/// What is sent to a provider's page, besides the client.
pub(crate) struct Authorization<'a> {
    pub(crate) endpoint: Url,
    pub(crate) redirect: Url,
    pub(crate) scope: &'a str,
    pub(crate) state: String,
    pub(crate) challenge: PkceCodeChallenge,
}

impl Provider {
    /// The page to which a user is sent to give their consent.
    pub(crate) fn authorization_url(&self, authorization: Authorization<'_>) -> String {
        let Authorization { endpoint, redirect, scope, state, challenge } = authorization;
        let client = BasicClient::new(ClientId::new(self.client.id.clone()))
            .set_auth_uri(AuthUrl::from_url(endpoint))
            .set_redirect_uri(RedirectUrl::from_url(redirect));
        let mut request = client
            .authorize_url(|| CsrfToken::new(state))
            .add_scopes(scope.split_whitespace().map(|scope| Scope::new(scope.to_owned())))
            .set_pkce_challenge(challenge);
        if let Some(resource) = &self.resource {
            request = request.add_extra_param("resource", resource);
        }
        let (url, _state) = request.url();
        url.into()
    }

    /// Exchanges an authorization code.
    pub(crate) async fn redeem(
        &self,
        fetcher: Fetcher<'_>,
        (code, verifier): (String, String),
        redirect: Url,
    ) -> Result<Tokens, TokenError> {
        let client = self
            .oauth_client(fetcher)
            .set_token_uri(TokenUrl::from_url(fetcher.check(&self.token_endpoint)?))
            .set_redirect_uri(RedirectUrl::from_url(redirect));
        let mut request = client
            .exchange_code(AuthorizationCode::new(code))
            .set_pkce_verifier(PkceCodeVerifier::new(verifier));
        if let Some(resource) = &self.resource {
            request = request.add_extra_param("resource", resource);
        }
        let requested_ms = clock::unix_ms();
        let response = request.request_async(&Endpoint::new(fetcher, &self.token_endpoint)).await;
        read_tokens(response, requested_ms)
    }

    /// Spends a refresh token. The caller must hold the grant's claim.
    pub(crate) async fn refresh(&self, fetcher: Fetcher<'_>, token: &str) -> Result<Tokens, TokenError> {
        let endpoint = TokenUrl::from_url(fetcher.check(&self.token_endpoint)?);
        let client = self.oauth_client(fetcher).set_token_uri(endpoint);
        let token = RefreshToken::new(token.to_owned());
        let mut request = client.exchange_refresh_token(&token);
        if let Some(resource) = &self.resource {
            request = request.add_extra_param("resource", resource);
        }
        let requested_ms = clock::unix_ms();
        let response = request.request_async(&Endpoint::new(fetcher, &self.token_endpoint)).await;
        read_tokens(response, requested_ms)
    }

    /// Revokes the tokens (RFC 7009). Revoking a refresh token need not end its access token, so both are sent.
    pub(crate) async fn revoke(&self, fetcher: Fetcher<'_>, tokens: &Tokens) -> Result<(), Error> {
        let Some(endpoint) = &self.revocation_endpoint else {
            return Err(Error::Provider("the provider offers no revocation".to_owned()));
        };
        // The library accepts only HTTPS, even for a configured address. `Endpoint` uses the URL as it was.
        let mut url = fetcher.check(endpoint).map_err(|error| match fetcher.0 {
            Some(_) => error.into(),
            None => Error::Provider("its address is private, and no route has the server anymore".to_owned()),
        })?;
        url.set_scheme("https").expect("an HTTP URL can have this scheme");
        let client = self.oauth_client(fetcher).set_revocation_url(RevocationUrl::from_url(url));
        let revoke = async |token: StandardRevocableToken| {
            let request = client.revoke_token(token).expect("the URL has the scheme https");
            let response = request.request_async(&Endpoint::new(fetcher, endpoint)).await;
            response.map_err(|error| Error::from(token_error(error)))
        };

        let access = AccessToken::new(tokens.access.clone()).into();
        let Some(refresh) = &tokens.refresh else { return revoke(access).await };
        revoke(RefreshToken::new(refresh.clone()).into()).await?;
        // A provider need not support this (RFC 7009, section 2).
        let _expires_by_itself = revoke(access).await;
        Ok(())
    }

    fn oauth_client(&self, Fetcher(server): Fetcher<'_>) -> BasicClient {
        let auth_type =
            if self.client.has_secret_in_body { AuthType::RequestBody } else { AuthType::BasicAuth };
        let client = BasicClient::new(ClientId::new(self.client.id.clone())).set_auth_type(auth_type);
        let configured = server.and_then(|server| server.client_secret.as_ref());
        match configured.map(|secret| secret.expose().to_owned()).or_else(|| self.client.secret.clone()) {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret)),
            None => client,
        }
    }
}

/// Sends the library's requests to one URL, and classifies their failures. It borrows nothing, because the compiler
/// could not otherwise prove that the library's futures are `Send`.
struct Endpoint {
    server: Option<UserSignIn>,
    url: String,
}

impl Endpoint {
    fn new(Fetcher(server): Fetcher<'_>, url: &str) -> Self {
        Self { server: server.cloned(), url: url.to_owned() }
    }
}

impl<'c> AsyncHttpClient<'c> for Endpoint {
    type Error = TokenError;
    type Future = BoxFuture<'c, Result<HttpResponse, TokenError>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let response = Fetcher(self.server.as_ref()).send(&self.url, request.map(Bytes::from)).await?;
            let has_retry_after = response.headers().contains_key(header::RETRY_AFTER);
            check_response(response.status(), has_retry_after, response.body())?;
            Ok(response.map(|body| standardize(&body)))
        })
    }
}

fn check_response(status: StatusCode, has_retry_after: bool, body: &[u8]) -> Result<(), TokenError> {
    let reason = || format!("the provider responded with status {status}");
    // Some providers, such as GitHub and Slack, send their errors with status 200.
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let code = body["error"].as_str().filter(|_| body["access_token"].is_null());
    // A bare 503 may come from a proxy that has lost the provider's response.
    let is_deferred = status == StatusCode::TOO_MANY_REQUESTS
        || (status == StatusCode::SERVICE_UNAVAILABLE && has_retry_after)
        || code.is_some_and(|code| BUSY_CODES.contains(&code));
    if is_deferred {
        return Err(TokenError::Unprocessed(reason()));
    }
    if status.is_server_error() {
        return Err(TokenError::Unknown(reason()));
    }
    if let Some(code) = code {
        return Err(TokenError::Refused(error_code(code)));
    }
    if status.is_success() { Ok(()) } else { Err(TokenError::Unprocessed(reason())) }
}

/// Repairs a token response that deviates from RFC 6749, section 5.1, because a rejected one would lose its tokens.
fn standardize(body: &[u8]) -> Vec<u8> {
    let Ok(Value::Object(mut fields)) = serde_json::from_slice(body) else { return body.to_vec() };
    fields.remove("scope");
    fields.insert("token_type".to_owned(), "Bearer".into());
    let stated = fields.remove("expires_in").unwrap_or_default();
    let seconds = stated.as_f64().or_else(|| stated.as_str()?.parse().ok());
    if let Some(lifetime) = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()) {
        fields.insert("expires_in".to_owned(), lifetime.as_secs().into());
    }
    Value::Object(fields).to_string().into_bytes()
}

fn read_tokens(
    response: Result<BasicTokenResponse, BasicRequestTokenError<TokenError>>,
    requested_ms: u64,
) -> Result<Tokens, TokenError> {
    let response = response.map_err(token_error)?;
    let access = response.access_token().secret().clone();
    let refresh = response.refresh_token().map(|token| token.secret().clone());
    if access.len() + refresh.as_ref().map_or(0, String::len) > MAX_TOKEN_BYTES {
        return Err(TokenError::Unknown(format!("the provider's tokens exceed {MAX_TOKEN_BYTES} bytes")));
    }
    // Some providers state a lifetime of 0 for a token that does not expire.
    let lifetime = response.expires_in().filter(|lifetime| !lifetime.is_zero());
    let lifetime_ms = lifetime.and_then(|lifetime| u64::try_from(lifetime.as_millis()).ok());
    Ok(Tokens { access, refresh, requested_ms, lifetime_ms })
}

/// The library's own errors can quote the response, and so a token. They are not passed on.
fn token_error<T: oauth2::ErrorResponse>(error: RequestTokenError<TokenError, T>) -> TokenError {
    match error {
        RequestTokenError::Request(error) => error,
        RequestTokenError::ServerResponse(_) | RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            TokenError::Unknown("the provider's response cannot be read".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_says_whether_the_token_may_be_spent() {
        #[rustfmt::skip]
        let rows = [
            (200, r#"{"access_token": "a", "error": ""}"#,  "Ok"),
            (400, r#"{"error": "invalid_grant"}"#,          r#"Err(Refused("invalid_grant"))"#),
            (200, r#"{"error": "bad_refresh_token"}"#,      r#"Err(Refused("bad_refresh_token"))"#),
            (400, r#"{"error": "token R-123 is bad"}"#,     r#"Err(Refused("an unknown error"))"#),
            (403, "<html>",                                 "Err(Unprocessed"),
            (429, r#"{"error": "invalid_grant"}"#,          "Err(Unprocessed"),
            (503, r#"{"error": "temporarily_unavailable"}"#, "Err(Unprocessed"),
            (503, "",                                       "Err(Unknown"),
            (500, r#"{"error": "server_error"}"#,           "Err(Unknown"),
            (504, "",                                       "Err(Unknown"),
        ];
        for (status, body, expected) in rows {
            let result = format!("{:?}", check_response(status.try_into().unwrap(), false, body.as_bytes()));
            assert!(result.starts_with(expected), "{status} {body}: {result}");
        }
        let announced = check_response(StatusCode::SERVICE_UNAVAILABLE, true, b"");
        assert!(matches!(announced, Err(TokenError::Unprocessed(_))));
    }

    #[test]
    fn a_nonstandard_token_response_is_read() {
        #[rustfmt::skip]
        let rows = [
            (r#""token_type": "bearer", "expires_in": 60"#, Some(60_000)),
            (r#""expires_in": "60""#,                       Some(60_000)),
            (r#""expires_in": 59.5, "scope": ["read"]"#,    Some(59_000)),
            (r#""expires_in": -1"#,                         None),
        ];
        for (fields, lifetime_ms) in rows {
            let body = standardize(format!(r#"{{"access_token": "a", {fields}}}"#).as_bytes());
            let tokens = read_tokens(Ok(serde_json::from_slice(&body).unwrap()), 0).unwrap();
            assert_eq!((tokens.access.as_str(), tokens.lifetime_ms), ("a", lifetime_ms), "{fields}");
        }
    }
}
