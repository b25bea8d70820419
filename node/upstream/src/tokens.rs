//! Obtains access tokens for Google Cloud and Azure. [`super::renewal`] refreshes them.
//!
//! ```text
//! signed assertion, secret, or another provider's token ─▶ token endpoint ─▶ token ─▶ Authorization of requests
//! ```
//!
//! See RFC 7523, section 2.1, and Google's "OAuth 2.0 for server to server applications"; RFC 6749, section 4.4, and
//! Microsoft's "OAuth 2.0 client credentials flow".

mod assertion;
mod default_credentials;
mod entra;
mod google;
mod token_response;

use std::sync::Arc;

use tokio::runtime::Handle;
use tollgate_crds::{AzureApp, Egress, GoogleAccount, OpenAiFederation, ServiceAccount};
use tollgate_runtime::clock;

use super::fetch::form_request;
use super::renewal::{Expiring, Renewal};
use assertion::Signer;
pub use token_response::Token;
use token_response::TokenResponse;

/// The OAuth scope that Vertex AI requires.
const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

/// The tokens of one account.
pub type Tokens = Renewal<Token>;

/// The identity for which tokens are obtained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Account {
    /// A Google Cloud account.
    Google(GoogleAccount),
    /// A Microsoft Entra application.
    Azure(AzureApp),
    /// An OpenAI service account.
    OpenAi(OpenAiFederation),
}

/// Starts refreshing tokens for `account`. Token endpoints are reached through `egress`.
pub fn start_renewal(account: Account, egress: Egress, runtime: &Handle) -> Result<Tokens, String> {
    let name = match &account {
        Account::Google(GoogleAccount::Key(key)) => {
            Signer::new(key)?; // An invalid key makes the backend unusable.
            key.client_email.clone()
        }
        Account::Google(GoogleAccount::Federated(federation)) => {
            federation.service_account.as_ref().unwrap_or(&federation.audience).clone()
        }
        Account::Google(GoogleAccount::ApplicationDefault) => "Google default credentials".to_owned(),
        Account::Azure(app) => app.client_id.clone(),
        Account::OpenAi(account) => account.service_account_id.clone(),
    };
    let source = Arc::new((account, egress));
    Ok(Renewal::start(name, runtime, move || {
        let source = Arc::clone(&source);
        async move {
            let (account, egress) = &*source;
            obtain(account, egress).await
        }
    }))
}

async fn obtain(account: &Account, egress: &Egress) -> Result<Expiring<Token>, String> {
    let response = match account {
        Account::Google(GoogleAccount::Key(key)) => service_account_token(key, egress).await,
        Account::Google(GoogleAccount::Federated(pool)) => google::federated_token(pool, egress).await,
        Account::Google(GoogleAccount::ApplicationDefault) => default_credentials::token(egress).await,
        Account::Azure(app) => entra::token(app, egress).await,
        Account::OpenAi(account) => openai_token(account, egress).await,
    };
    response?.to_expiring()
}

/// An RFC 8693 token exchange. OpenAI takes the parameters as JSON, not as a form.
async fn openai_token(account: &OpenAiFederation, egress: &Egress) -> Result<TokenResponse, String> {
    let body = serde_json::json!({
        "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
        "subject_token": super::oidc::token(&account.client, egress).await?,
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
        "identity_provider_id": account.identity_provider_id,
        "service_account_id": account.service_account_id,
    });
    let request =
        http::Request::post(&account.token_url).header(http::header::CONTENT_TYPE, "application/json");
    let request = request.body(bytes::Bytes::from(body.to_string())).map_err(|error| error.to_string())?;
    TokenResponse::fetch(request, egress).await
}

async fn service_account_token(account: &ServiceAccount, egress: &Egress) -> Result<TokenResponse, String> {
    let assertion = Signer::new(account)?.assertion(account, clock::unix_ms() / 1_000)?;
    let grant = "urn:ietf:params:oauth:grant-type:jwt-bearer";
    let request = form_request(&account.token_uri, &[("grant_type", grant), ("assertion", &assertion)])?;
    TokenResponse::fetch(request, egress).await
}
