//! The credentials of all backends: API keys, access tokens and AWS keys. A new configuration reuses the credentials
//! that it still needs, so a reload does not discard tokens.
//!
//! An *egress* is the way in which a connection leaves the node: directly, or through a proxy.

use std::sync::Arc;

use hashbrown::HashMap;
use tokio::runtime::Handle;
use tollgate_crds::{Aws, Backend, Egress, ResourceName};

use super::aws::{Keyring, Signer};
use super::keys::ApiKeyPool;
use super::tokens::{self, Account, Tokens};

/// The credential sources of all backends.
#[derive(Default)]
pub(super) struct AuthCache {
    /// Access tokens, by account and egress.
    tokens: Vec<((Account, Egress), Arc<Tokens>)>,
    /// AWS keys, by source and egress.
    keyrings: HashMap<(Aws, Egress), Arc<Keyring>>,
    /// API keys, by backend.
    keys: HashMap<ResourceName, Arc<ApiKeyPool>>,
}

/// The credentials of one backend. At most one field is set.
#[derive(Default)]
pub struct BackendAuth {
    /// Signs requests to AWS.
    pub signer: Option<Signer>,
    /// Access tokens for Google Cloud or Azure.
    pub tokens: Option<Arc<Tokens>>,
    /// API keys, used in rotation.
    pub keys: Option<Arc<ApiKeyPool>>,
}

impl AuthCache {
    /// Returns a backend's credentials, reusing sources from `previous`.
    pub(super) fn for_backend(
        &mut self,
        backend: &Backend,
        previous: &Self,
        runtime: &Handle,
    ) -> Result<BackendAuth, String> {
        let tokens = account(backend).map(|account| self.tokens(&account, previous, runtime));
        let signer = backend.aws.as_ref().map(|aws| {
            let source = (aws.clone(), credential_egress(backend));
            let keyring = self.keyrings.get(&source).or_else(|| previous.keyrings.get(&source)).cloned();
            let (_, egress) = &source;
            let keyring = keyring.unwrap_or_else(|| Arc::new(Keyring::new(aws, egress.clone(), runtime)));
            self.keyrings.insert(source, Arc::clone(&keyring));
            Signer::new(aws, keyring)
        });
        let keys = backend.credential.as_ref().map(|credential| {
            let existing = previous.keys.get(&backend.name).map(Arc::as_ref);
            let keys = Arc::new(ApiKeyPool::new(&credential.keys, existing));
            self.keys.insert(backend.name.clone(), Arc::clone(&keys));
            keys
        });
        Ok(BackendAuth { signer, tokens: tokens.transpose()?, keys })
    }

    /// The token source of an account: the one that another backend or `previous` has, or else a new one.
    fn tokens(
        &mut self,
        account: &(Account, Egress),
        previous: &Self,
        runtime: &Handle,
    ) -> Result<Arc<Tokens>, String> {
        if let Some((_, tokens)) = self.tokens.iter().find(|(existing, _)| existing == account) {
            return Ok(Arc::clone(tokens));
        }
        let tokens =
            if let Some((_, tokens)) = previous.tokens.iter().find(|(existing, _)| existing == account) {
                Arc::clone(tokens)
            } else {
                let (account, egress) = account.clone();
                Arc::new(tokens::start_renewal(account, egress, runtime)?)
            };
        self.tokens.push((account.clone(), Arc::clone(&tokens)));
        Ok(tokens)
    }
}

/// The backend's account, if it authenticates with access tokens.
fn account(backend: &Backend) -> Option<(Account, Egress)> {
    let google = backend.google.as_ref().map(|google| Account::Google(google.account.clone()));
    let azure = || backend.azure.clone().map(Account::Azure);
    let account = google.or_else(azure).or_else(|| backend.openai.clone().map(Account::OpenAi))?;
    Some((account, credential_egress(backend)))
}

/// The egress for fetching credentials: the backend's proxy if it has one, and otherwise the environment's.
fn credential_egress(backend: &Backend) -> Egress {
    match &backend.egress {
        Egress::Direct => Egress::Environment,
        configured @ (Egress::Proxy(_) | Egress::Environment) => configured.clone(),
    }
}
