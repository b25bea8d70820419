//! Google Application Default Credentials: the file named in the environment, the file that `gcloud auth
//! application-default login` writes, or the metadata server. On GKE, the metadata server provides the pod's identity
//! (Workload Identity). Files are read on every refresh, because they may be replaced.
//!
//! File types other than service account keys are specified in AIP-4113 (users) and AIP-4117 (external accounts).

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use http::header::AUTHORIZATION;
use serde::Deserialize;
use serde_json::Value;
use tollgate_crds::{Egress, google_account};

use super::google::{self, LIFETIME_S, SubjectToken};
use super::service_account_token;
use super::token_response::TokenResponse;
use crate::aws::identity;
use crate::fetch::{fetch_text, form_request, get_request};

const KEY_FILE_VAR: &str = "GOOGLE_APPLICATION_CREDENTIALS";
/// The variable that overrides gcloud's configuration directory, and the credentials file in that directory.
const CONFIG_DIR_VAR: &str = "CLOUDSDK_CONFIG";
const GCLOUD_FILE: &str = "application_default_credentials.json";
/// The variable that overrides the token endpoint for user credentials.
const TOKEN_URI_VAR: &str = "CLOUDSDK_AUTH_TOKEN_HOST";
const DEFAULT_TOKEN_URI: &str = "https://oauth2.googleapis.com/token";
const METADATA_HOST_VAR: &str = "GCE_METADATA_HOST";
const DEFAULT_METADATA_HOST: &str = "metadata.google.internal";
const TOKEN_PATH: &str = "/computeMetadata/v1/instance/service-accounts/default/token";
const TIMEOUT: Duration = Duration::from_secs(10);
/// Max depth of nested service account impersonation.
const MAX_IMPERSONATION_DEPTH: u32 = 3;

/// The `environment_id` for AWS, and the default URL of the request that proves an AWS identity.
const AWS: &str = "aws1";
const CALLER_IDENTITY_URL: &str =
    "https://sts.{region}.amazonaws.com?Action=GetCallerIdentity&Version=2011-06-15";

/// A credentials file, by its `type`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum CredentialsFile {
    /// Its fields are parsed separately, by `google_account`.
    ServiceAccount {},
    AuthorizedUser(User),
    ExternalAccount(External),
    ExternalAccountAuthorizedUser(WorkforceUser),
    ImpersonatedServiceAccount(Impersonated),
}

/// The credentials of a user who logged in with gcloud.
#[derive(Deserialize)]
struct User {
    client_id: String,
    client_secret: String,
    refresh_token: String,
    /// The project to bill. Unlike a service account, a user has no project.
    quota_project_id: Option<String>,
}

/// The credentials of a user who logged in with gcloud through a workforce pool.
#[derive(Deserialize)]
struct WorkforceUser {
    token_url: String,
    #[serde(flatten)]
    user: User,
}

/// An identity from an external provider.
#[derive(Deserialize)]
struct External {
    audience: String,
    subject_token_type: String,
    token_url: String,
    credential_source: CredentialSource,
    service_account_impersonation_url: Option<String>,
    service_account_impersonation: Option<Impersonation>,
    /// The project to bill for a workforce pool, which belongs to none.
    workforce_pool_user_project: Option<String>,
}

#[derive(Deserialize)]
struct Impersonation {
    token_lifetime_seconds: Option<u64>,
}

/// The source of the external token.
#[derive(Deserialize)]
struct CredentialSource {
    file: Option<PathBuf>,
    url: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    format: Option<Format>,
    /// On AWS, the token is a signed request to `regional_cred_verification_url`.
    environment_id: Option<String>,
    regional_cred_verification_url: Option<String>,
}

#[derive(Deserialize)]
struct Format {
    subject_token_field_name: Option<String>,
}

/// A service account that other credentials impersonate.
#[derive(Deserialize)]
struct Impersonated {
    service_account_impersonation_url: String,
    source_credentials: Value,
    #[serde(default)]
    delegates: Vec<String>,
}

/// Obtains a token from the first available credential source.
pub(super) async fn token(egress: &Egress) -> Result<TokenResponse, String> {
    let path_var = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(path) = path_var(KEY_FILE_VAR) {
        let with_context = |error| format!("{KEY_FILE_VAR}={}: {error}", path.display());
        let text = std::fs::read_to_string(&path).map_err(|error| with_context(error.to_string()))?;
        return token_from_file(&text, MAX_IMPERSONATION_DEPTH, egress).await.map_err(with_context);
    }
    let directory =
        path_var(CONFIG_DIR_VAR).or_else(|| path_var("HOME").map(|home| home.join(".config/gcloud")));
    if let Some(path) = directory.map(|directory| directory.join(GCLOUD_FILE))
        && let Ok(text) = std::fs::read_to_string(&path)
    {
        return token_from_file(&text, MAX_IMPERSONATION_DEPTH, egress)
            .await
            .map_err(|error| format!("{}: {error}", path.display()));
    }
    // The metadata server is local to the machine, so it is reached directly and not through the proxy in `egress`.
    let host = std::env::var(METADATA_HOST_VAR).ok().filter(|host| !host.is_empty());
    let uri = format!("http://{}{TOKEN_PATH}", host.as_deref().unwrap_or(DEFAULT_METADATA_HOST));
    let request = get_request(&uri, &[("metadata-flavor", "Google")])?;
    TokenResponse::fetch(request, &Egress::Direct).await
}

/// Obtains a token with the credentials in a file's `text`. `depth` is how many more impersonations may be nested.
async fn token_from_file(text: &str, depth: u32, egress: &Egress) -> Result<TokenResponse, String> {
    let file: CredentialsFile = serde_json::from_str(text).map_err(|error| {
        // The error omits the file's contents, which may be secret.
        let location = format!("line {}, column {}", error.line(), error.column());
        format!(
            "expected credentials of type service_account, authorized_user, external_account or \
             impersonated_service_account, or external_account_authorized_user; parsing failed at {location}"
        )
    })?;
    match file {
        CredentialsFile::ServiceAccount {} => {
            let account = google_account(text).map_err(|expected| format!("expected {expected}"))?;
            service_account_token(&account, egress).await
        }
        CredentialsFile::AuthorizedUser(user) => user.token(egress).await,
        CredentialsFile::ExternalAccountAuthorizedUser(user) => user.token(egress).await,
        CredentialsFile::ExternalAccount(external) => external.token(egress).await,
        CredentialsFile::ImpersonatedServiceAccount(impersonated) => {
            let Impersonated { service_account_impersonation_url: url, source_credentials, delegates } =
                impersonated;
            let depth = depth.checked_sub(1).ok_or("the impersonation chain is too long")?;
            let principal = Box::pin(token_from_file(&source_credentials.to_string(), depth, egress)).await?;
            google::impersonate(&url, &principal, (LIFETIME_S, &delegates), egress).await
        }
    }
}

impl User {
    async fn token(self, egress: &Egress) -> Result<TokenResponse, String> {
        let uri = std::env::var(TOKEN_URI_VAR).ok().filter(|uri| !uri.is_empty());
        let fields = [
            ("grant_type", "refresh_token"),
            ("client_id", &self.client_id),
            ("client_secret", &self.client_secret),
            ("refresh_token", &self.refresh_token),
        ];
        let request = form_request(uri.as_deref().unwrap_or(DEFAULT_TOKEN_URI), &fields)?;
        let mut response = TokenResponse::fetch(request, egress).await?;
        response.quota_project = self.quota_project_id;
        Ok(response)
    }
}

impl WorkforceUser {
    /// The client authenticates with a header, as in google-auth's `external_account_authorized_user`.
    async fn token(self, egress: &Egress) -> Result<TokenResponse, String> {
        let User { client_id, client_secret, refresh_token, quota_project_id } = self.user;
        let fields = [("grant_type", "refresh_token"), ("refresh_token", &refresh_token)];
        let mut request = form_request(&self.token_url, &fields)?;
        let basic = format!("Basic {}", BASE64.encode(format!("{client_id}:{client_secret}")));
        request.headers_mut().insert(AUTHORIZATION, basic.try_into().expect("base64 is valid in a header"));
        let mut response = TokenResponse::fetch(request, egress).await?;
        response.quota_project = quota_project_id;
        Ok(response)
    }
}

impl External {
    async fn token(&self, egress: &Egress) -> Result<TokenResponse, String> {
        let token = self.credential_source.token(&self.audience, egress).await?;
        let subject = SubjectToken {
            token_url: &self.token_url,
            audience: &self.audience,
            token: &token,
            token_type: &self.subject_token_type,
            user_project: self.workforce_pool_user_project.as_deref(),
        };
        let principal = google::exchange(&subject, egress).await?;
        let Some(url) = &self.service_account_impersonation_url else { return Ok(principal) };
        let options = self.service_account_impersonation.as_ref();
        let lifetime_s = options.and_then(|options| options.token_lifetime_seconds).unwrap_or(LIFETIME_S);
        google::impersonate(url, &principal, (lifetime_s, &[]), egress).await
    }
}

impl CredentialSource {
    async fn token(&self, audience: &str, egress: &Egress) -> Result<String, String> {
        if let Some(environment) = &self.environment_id {
            if environment != AWS {
                return Err(format!("expected environment_id {AWS}, got {environment}"));
            }
            let url = self.regional_cred_verification_url.as_deref().unwrap_or(CALLER_IDENTITY_URL);
            return identity::subject_token(url, audience, egress).await;
        }
        let (from, text) = match (&self.file, &self.url) {
            (Some(path), _) => {
                let from = path.display().to_string();
                let text = std::fs::read_to_string(path).map_err(|error| format!("{from}: {error}"))?;
                (from, text)
            }
            (None, Some(url)) => {
                let headers = self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                let request = get_request(url, &headers.collect::<Vec<_>>())?;
                (url.clone(), fetch_text(request, TIMEOUT, egress).await?)
            }
            (None, None) => {
                return Err("unsupported credential_source: expected file, url or environment_id".to_owned());
            }
        };
        // The text is the token itself, unless the format names the JSON field that holds it.
        let field = self.format.as_ref().and_then(|format| format.subject_token_field_name.as_ref());
        let Some(name) = field else { return Ok(text.trim().to_owned()) };
        let parsed: Value = serde_json::from_str(&text).unwrap_or_default();
        let token = parsed.get(name).and_then(Value::as_str).map(str::to_owned);
        token.ok_or_else(|| format!("{from} is not JSON with a string field {name}"))
    }
}
