//! Google Cloud workload identity federation and service account impersonation.
//!
//! ```text
//! external token ─ Security Token Service ─▶ federated token ─ IAM Credentials ─▶ service account token
//! ```
//!
//! See "Security Token Service API", method `token` (RFC 8693), and "Service Account Credentials API",
//! `generateAccessToken`.

use std::time::Duration;

use http::{Method, header};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::json;
use tollgate_crds::{Egress, GoogleFederation};
use tollgate_runtime::clock;

use super::SCOPE;
use super::token_response::TokenResponse;
use crate::fetch::{build_request, fetch_text, form_request};
use crate::oidc;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Lifetime of an impersonated token: the max that Google allows by default.
pub(super) const LIFETIME_S: u64 = 3_600;

/// Variables that override the two service endpoints (as in gcloud) and the domain (as in Google's SDKs).
const STS_VAR: &str = "CLOUDSDK_API_ENDPOINT_OVERRIDES_STS";
const IAM_CREDENTIALS_VAR: &str = "CLOUDSDK_API_ENDPOINT_OVERRIDES_IAMCREDENTIALS";
const DOMAIN_VAR: &str = "GOOGLE_CLOUD_UNIVERSE_DOMAIN";

/// An external token and the parameters for exchanging it.
pub(super) struct SubjectToken<'a> {
    pub(super) token_url: &'a str,
    pub(super) audience: &'a str,
    pub(super) token: &'a str,
    pub(super) token_type: &'a str,
    /// The project to bill, for a workforce pool.
    pub(super) user_project: Option<&'a str>,
}

/// The response of `generateAccessToken`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ImpersonationResponse {
    access_token: String,
    expire_time: Timestamp,
}

/// Obtains a token through the federation that a policy configures.
pub(super) async fn federated_token(
    federation: &GoogleFederation,
    egress: &Egress,
) -> Result<TokenResponse, String> {
    let GoogleFederation { audience, client, service_account } = federation;
    let token = oidc::token(client, egress).await?;
    let subject = SubjectToken {
        token_url: &format!("{}/v1/token", service_url(STS_VAR, "sts")),
        audience,
        token: &token,
        token_type: "urn:ietf:params:oauth:token-type:jwt",
        user_project: None,
    };
    let principal = exchange(&subject, egress).await?;
    let Some(account) = service_account else { return Ok(principal) };
    let credentials = service_url(IAM_CREDENTIALS_VAR, "iamcredentials");
    let url = format!("{credentials}/v1/projects/-/serviceAccounts/{account}:generateAccessToken");
    impersonate(&url, &principal, (LIFETIME_S, &[]), egress).await
}

/// The base URL of a Google service, without a trailing slash.
fn service_url(variable: &str, name: &str) -> String {
    let lookup = |variable| std::env::var(variable).ok().filter(|value| !value.is_empty());
    match lookup(variable) {
        Some(url) => url.trim_end_matches('/').to_owned(),
        None => format!("https://{name}.{}", lookup(DOMAIN_VAR).as_deref().unwrap_or("googleapis.com")),
    }
}

/// Exchanges an external token for a federated token.
pub(super) async fn exchange(subject: &SubjectToken<'_>, egress: &Egress) -> Result<TokenResponse, String> {
    let SubjectToken { token_url, audience, token, token_type, user_project } = subject;
    let options = user_project.map(|project| json!({"userProject": project}).to_string());
    let mut fields = vec![
        ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
        ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
        ("scope", SCOPE),
        ("audience", audience),
        ("subject_token_type", token_type),
        ("subject_token", token),
    ];
    fields.extend(options.as_deref().map(|options| ("options", options)));
    TokenResponse::fetch(form_request(token_url, &fields)?, egress).await
}

/// Obtains a service account's token on behalf of `principal`, through `delegates` if there are any.
pub(super) async fn impersonate(
    url: &str,
    principal: &TokenResponse,
    (lifetime_s, delegates): (u64, &[String]),
    egress: &Egress,
) -> Result<TokenResponse, String> {
    let body = json!({"scope": [SCOPE], "lifetime": format!("{lifetime_s}s"), "delegates": delegates});
    let headers = [("content-type", "application/json")];
    let mut request = build_request(Method::POST, url, &headers, body.to_string())?;
    request.headers_mut().insert(header::AUTHORIZATION, principal.authorization()?);
    let response = fetch_text(request, TIMEOUT, egress).await?;
    let ImpersonationResponse { access_token, expire_time } = serde_json::from_str(&response)
        .map_err(|_| format!("{url} returned a response without accessToken and expireTime"))?;
    let lifetime = expire_time.duration_since(clock::now());
    Ok(TokenResponse::new(access_token, Duration::try_from(lifetime).unwrap_or_default()))
}
