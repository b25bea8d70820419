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

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use tokio::runtime::Handle;
use tollgate_crds::{AzureApp, Egress, GoogleAccount, GoogleFederation, ServiceAccount};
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
}

/// An [`Account`] prepared for token requests.
enum Source {
    Key(Box<(ServiceAccount, Signer)>),
    Federated(Box<GoogleFederation>),
    ApplicationDefault,
    Azure(AzureApp),
}

/// Starts refreshing tokens for `account`. Token endpoints are reached through `egress`.
pub fn start_renewal(account: Account, egress: Egress, runtime: &Handle) -> Result<Tokens, String> {
    let (name, source) = match account {
        Account::Google(GoogleAccount::Key(account)) => {
            let signer = Signer::new(&account)?;
            (account.client_email.clone(), Source::Key(Box::new((account, signer))))
        }
        Account::Google(GoogleAccount::Federated(federation)) => {
            let name = federation.service_account.as_ref().unwrap_or(&federation.audience).clone();
            (name, Source::Federated(federation))
        }
        Account::Google(GoogleAccount::ApplicationDefault) => {
            ("Google default credentials".to_owned(), Source::ApplicationDefault)
        }
        Account::Azure(app) => (app.client_id.clone(), Source::Azure(app)),
    };
    let source = Arc::new((source, egress));
    Ok(Renewal::start(name, runtime, move || {
        let source = Arc::clone(&source);
        async move { source.0.obtain(&source.1).await }
    }))
}

impl Source {
    async fn obtain(&self, egress: &Egress) -> Result<Expiring<Token>, String> {
        let response = match self {
            Self::Key(key) => TokenResponse::fetch(assertion_request(&key.0, &key.1)?, egress).await,
            Self::Federated(federation) => google::federated_token(federation, egress).await,
            Self::ApplicationDefault => default_credentials::token(egress).await,
            Self::Azure(app) => TokenResponse::fetch(entra::token_request(app, egress).await?, egress).await,
        };
        response?.to_expiring()
    }
}

fn assertion_request(account: &ServiceAccount, signer: &Signer) -> Result<Request<Full<Bytes>>, String> {
    let assertion = signer.assertion(account, clock::unix_ms() / 1_000)?;
    let grant = "urn:ietf:params:oauth:grant-type:jwt-bearer";
    form_request(&account.token_uri, &[("grant_type", grant), ("assertion", &assertion)])
}
