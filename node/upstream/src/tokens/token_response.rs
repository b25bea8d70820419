//! The response of an OAuth token endpoint (RFC 6749, section 5.1).

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use serde::Deserialize;
use tollgate_crds::Egress;

use crate::fetch::{FetchRequest, fetch_text};
use crate::renewal::Expiring;

const TIMEOUT: Duration = Duration::from_secs(10);
const QUOTA_PROJECT: HeaderName = HeaderName::from_static("x-goog-user-project");

/// An access token and its lifetime.
#[derive(Deserialize)]
pub(super) struct TokenResponse {
    pub(super) access_token: String,
    expires_in: u64,
    /// The quota project to bill, if the token does not imply one.
    #[serde(skip)]
    pub(super) quota_project: Option<String>,
}

/// An access token as request headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    authorization: HeaderValue,
    quota_project: Option<HeaderValue>,
}

impl Token {
    /// Returns the secret token, without the `Bearer` prefix.
    pub fn expose(&self) -> &str {
        let text = self.authorization.to_str().unwrap_or_default();
        text.strip_prefix("Bearer ").unwrap_or(text)
    }

    /// Sets the `Authorization` header, and the quota project header if there is one.
    pub fn set_headers(&self, headers: &mut HeaderMap) {
        headers.insert(header::AUTHORIZATION, self.authorization.clone());
        if let Some(quota_project) = &self.quota_project {
            headers.insert(QUOTA_PROJECT, quota_project.clone());
        }
    }
}

impl TokenResponse {
    pub(super) fn new(access_token: String, lifetime: Duration) -> Self {
        Self { access_token, expires_in: lifetime.as_secs(), quota_project: None }
    }

    /// Sends a token request and parses the response.
    pub(super) async fn fetch(request: FetchRequest, egress: &Egress) -> Result<Self, String> {
        let uri = request.uri().to_string();
        let response = fetch_text(request, TIMEOUT, egress).await?;
        serde_json::from_str(&response).map_err(|_| {
            format!(
                "{} returned a response without access_token and expires_in",
                tollgate_crds::redact_url(&uri)
            )
        })
    }

    /// The value of `Authorization`.
    pub(super) fn authorization(&self) -> Result<HeaderValue, String> {
        let mut value = HeaderValue::try_from(format!("Bearer {}", self.access_token).into_bytes())
            .map_err(|_| "the access token is not a valid header value".to_owned())?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// Converts the response to request headers with a lifetime.
    pub(super) fn to_expiring(&self) -> Result<Expiring<Token>, String> {
        let quota_project =
            self.quota_project.as_ref().map(|name| HeaderValue::from_bytes(name.as_bytes())).transpose();
        let quota_project =
            quota_project.map_err(|_| "the quota project is not a valid header value".to_owned())?;
        let value = Token { authorization: self.authorization()?, quota_project };
        Ok(Expiring { value, lifetime: Some(Duration::from_secs(self.expires_in)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_to_fit_a_header() {
        let granted = |token: &str| TokenResponse::new(token.to_owned(), Duration::from_mins(1));
        assert_eq!(granted("t").authorization().unwrap(), "Bearer t");
        assert!(granted("a\nb").to_expiring().is_err());
    }
}
