//! Obtains access tokens for Google Cloud and Azure. [`super::renewal`] refreshes them.
//!
//! ```text
//! signed assertion, secret, or another provider's token ─▶ token endpoint ─▶ token ─▶ Authorization of requests
//! ```
//!
//! See RFC 7523, section 2.1, and Google's "OAuth 2.0 for server to server applications"; RFC 6749, section 4.4, and
//! Microsoft's "OAuth 2.0 client credentials flow".

mod assertion;
mod entra;
mod google;
mod granted;
mod surroundings;

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use tokio::runtime::Handle;
use tollgate_crds::{AzureApp, Egress, GoogleAccount, GoogleFederation, ServiceAccount};
use tollgate_runtime::clock;

use super::ask::form;
use super::renewal::{Lent, Renewal};
use assertion::Signer;
use granted::Granted;
pub use granted::Token;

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
    Surroundings,
    Azure(AzureApp),
}

/// Starts refreshing tokens for `account`. Token endpoints are reached through `egress`.
pub fn keep(account: Account, way: Egress, runtime: &Handle) -> Result<Tokens, String> {
    let (name, source) = match account {
        Account::Google(GoogleAccount::Key(account)) => {
            let signer = Signer::new(&account)?;
            (account.client_email.clone(), Source::Key(Box::new((account, signer))))
        }
        Account::Google(GoogleAccount::Federated(federation)) => {
            let name = federation.service_account.as_ref().unwrap_or(&federation.audience).clone();
            (name, Source::Federated(federation))
        }
        Account::Google(GoogleAccount::Surroundings) => {
            ("Google default credentials".to_owned(), Source::Surroundings)
        }
        Account::Azure(app) => (app.client_id.clone(), Source::Azure(app)),
    };
    let source = Arc::new((source, way));
    Ok(Renewal::start(name, runtime, move || {
        let source = Arc::clone(&source);
        async move { source.0.obtain(&source.1).await }
    }))
}

impl Source {
    async fn obtain(&self, way: &Egress) -> Result<Lent<Token>, String> {
        let granted = match self {
            Self::Key(key) => Granted::ask(signed(&key.0, &key.1)?, way).await,
            Self::Federated(federation) => google::federated(federation, way).await,
            Self::Surroundings => surroundings::token(way).await,
            Self::Azure(app) => Granted::ask(entra::question(app, way).await?, way).await,
        };
        granted?.lent()
    }
}

fn signed(account: &ServiceAccount, signer: &Signer) -> Result<Request<Full<Bytes>>, String> {
    let assertion = signer.assertion(account, clock::unix_ms() / 1_000)?;
    let grant = "urn:ietf:params:oauth:grant-type:jwt-bearer";
    form(&account.token_uri, &[("grant_type", grant), ("assertion", &assertion)])
}
