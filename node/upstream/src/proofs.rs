//! The credentials of all backends: API keys, access tokens and AWS keys. A new configuration reuses the credentials
//! that it still needs, so a reload does not discard tokens.

use std::sync::Arc;

use hashbrown::HashMap;
use tokio::runtime::Handle;
use tollgate_crds::{Aws, Backend, Egress, ResourceName};

use super::aws::{Keyring, Signer};
use super::keys::Keys;
use super::tokens::{self, Account, Tokens};

/// The credential sources of all backends.
#[derive(Default)]
pub(super) struct Proofs {
    /// Access tokens, by account and egress.
    tokens: Vec<((Account, Egress), Arc<Tokens>)>,
    /// AWS keys, by source and egress.
    keyrings: HashMap<(Aws, Egress), Arc<Keyring>>,
    keys: HashMap<ResourceName, Arc<Keys>>,
}

/// The credentials of one backend. At most one field is set.
#[derive(Default)]
pub struct Proof {
    /// Signs requests to AWS.
    pub signer: Option<Signer>,
    /// Access tokens for Google Cloud or Azure.
    pub tokens: Option<Arc<Tokens>>,
    /// API keys, used in rotation.
    pub keys: Option<Arc<Keys>>,
}

impl Proofs {
    /// Returns a backend's credentials, reusing sources from `previous`.
    pub(super) fn of(&mut self, backend: &Backend, before: &Self, runtime: &Handle) -> Result<Proof, String> {
        let tokens = account(backend).map(|account| self.tokens(&account, before, runtime));
        let signer = backend.aws.as_ref().map(|aws| {
            let source = (aws.clone(), way(backend));
            let keyring = self.keyrings.get(&source).or_else(|| before.keyrings.get(&source)).cloned();
            let keyring = keyring.unwrap_or_else(|| Arc::new(Keyring::new(aws, source.1.clone(), runtime)));
            self.keyrings.insert(source, Arc::clone(&keyring));
            Signer::new(aws, keyring)
        });
        let keys = backend.credential.as_ref().map(|credential| {
            let known = before.keys.get(&backend.name).map(Arc::as_ref);
            let keys = Arc::new(Keys::new(&credential.keys, known));
            self.keys.insert(backend.name.clone(), Arc::clone(&keys));
            keys
        });
        Ok(Proof { signer, tokens: tokens.transpose()?, keys })
    }

    fn tokens(
        &mut self,
        account: &(Account, Egress),
        before: &Self,
        runtime: &Handle,
    ) -> Result<Arc<Tokens>, String> {
        if let Some((_, tokens)) = self.tokens.iter().find(|(known, _)| known == account) {
            return Ok(Arc::clone(tokens));
        }
        let tokens = match before.tokens.iter().find(|(known, _)| known == account) {
            Some((_, tokens)) => Arc::clone(tokens),
            None => Arc::new(tokens::keep(account.0.clone(), account.1.clone(), runtime)?),
        };
        self.tokens.push((account.clone(), Arc::clone(&tokens)));
        Ok(tokens)
    }
}

/// The backend's account, if it authenticates with access tokens.
fn account(backend: &Backend) -> Option<(Account, Egress)> {
    let google = backend.google.as_ref().map(|google| Account::Google(google.account.clone()));
    let account = google.or_else(|| backend.azure.clone().map(Account::Azure))?;
    Some((account, way(backend)))
}

/// The egress for fetching credentials: the backend's proxy if it has one, and otherwise the environment's.
fn way(backend: &Backend) -> Egress {
    match &backend.egress {
        Egress::Straight => Egress::Surroundings,
        own @ (Egress::Proxy(_) | Egress::Surroundings) => own.clone(),
    }
}
