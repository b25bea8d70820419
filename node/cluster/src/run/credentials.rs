//! Keeps a node's own credentials current: it stores new versions of the cluster secret, follows a new CA, renews its
//! certificate, and reports what it holds. Every node has the CA's key, and signs its own certificate.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::join_hooks::open_authority;
use crate::claim::Claim;
use crate::clock;
use crate::consensus::Changes;
use crate::engine::log::Log;
use crate::identity::node_identity::NodeIdentity;
use crate::keyring::Keyring;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::keys::{self, KeyChange};
use crate::state::{Applied, Proposal, State};
use crate::sync::lock;
use crate::transport::{Credentials, Keys, KnownKeys};

/// Time between two checks if nothing changes. A clock that is set right can make a renewal due at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of one report. It is short, because the node follows no rotation meanwhile.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// The task that owns the node's TLS credentials.
pub(super) struct CredentialKeeper {
    pub(super) identity: Arc<Mutex<NodeIdentity>>,
    pub(super) keyring: Keyring,
    pub(super) tls: Keys,
    pub(super) replica: Replica,
    pub(super) forward: Forward,
    pub(super) log: Log,
    pub(super) claim: Claim,
}

/// The TLS credentials from the data directory, with what the cluster knows about earlier CAs.
pub(super) fn for_tls(identity: &NodeIdentity, replica: &Replica) -> Credentials {
    let mut credentials = Credentials::from_identity(identity);
    replica.with_state(|state| {
        let Some(lineage) = state.keys().lineage() else { return };
        credentials.issued.chain.extend(lineage.links.iter().cloned().map(CertificateDer::from));
        let known = state.keys().holders(state.nodes()).map(|(node, holder)| (node, holder.keys.certificate));
        credentials.known = KnownKeys(Arc::new(known.collect()));
    });
    credentials
}

impl CredentialKeeper {
    /// Runs until the node stops, or has to.
    pub(super) async fn run(self, mut changes: watch::Receiver<Changes>) {
        let mut in_use = None;
        loop {
            let seen = *changes.borrow_and_update();
            let version = self.replica.with_state(|state| state.keys().version());
            if self.keyring.secret().version() < version {
                return self.claim.lose(format!(
                    "this node did not get version {version} of the cluster key: it has to join again, as a new node with an empty data folder"
                ));
            }

            let stored = self.store().await;
            if let Err(error) = &stored {
                tracing::warn!("cannot renew this node's certificate or keys: {error}");
            }
            self.update_tls(&mut in_use);
            if stored.is_ok() && !self.report().await {
                sleep(RETRY_DELAY).await;
                continue;
            }
            let is_relevant = |now: &Changes| now.cluster != seen.cluster || now.nodes != seen.nodes;
            if let Ok(Err(_closed)) = timeout(CHECK_INTERVAL, changes.wait_for(is_relevant)).await {
                return;
            }
        }
    }

    /// Stores the newest version of the secret, and a certificate from the newest CA that is not about to expire.
    async fn store(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        // The secret is read first, so that the CA is at least as new. A stored version then implies its CA.
        let secret = self.keyring.secret();
        let (version, certificate, cluster_time) = self.replica.with_state(|state| {
            let authority = state.cluster().and_then(|cluster| cluster.secrets.authority.as_ref());
            (state.keys().version(), authority.map(|stored| stored.certificate.clone()), state.quota().now())
        });
        // A new node replays rotations that it was given the result of.
        let Some(certificate) = certificate.filter(|_| version >= secret.version()) else { return Ok(()) };
        // A late date only makes a certificate last longer, but an early one could make it expire at once.
        let now = clock::to_system_time(clock::stamp().max(cluster_time));

        let has_new_version = lock(&self.identity).secret().version() < secret.version();
        let has_new_authority = *lock(&self.identity).authority() != *certificate;
        if has_new_version || has_new_authority {
            // After a crash, the node needs the state of this rotation to accept the peers that have missed it.
            self.log.sync().await?;
        }
        if has_new_version {
            lock(&self.identity).store_secret(&secret)?;
            tracing::info!("stored version {} of the cluster key", secret.version());
        }
        if has_new_authority || lock(&self.identity).renewal_is_due(now) {
            let authority = open_authority(&self.replica, &self.keyring)?;
            lock(&self.identity).renew(&authority, now)?;
            tracing::info!("renewed this node's certificate");
        }
        Ok(())
    }

    fn update_tls(&self, in_use: &mut Option<Credentials>) {
        let credentials = for_tls(&lock(&self.identity), &self.replica);
        if in_use.as_ref() == Some(&credentials) {
            return;
        }
        if let Err(error) = self.tls.replace(&credentials) {
            tracing::warn!("{error}");
        }
        *in_use = Some(credentials);
    }

    /// Tells the cluster what this node holds, unless it knows. Returns `false` if that should be tried again soon.
    async fn report(&self) -> bool {
        let node = lock(&self.identity).name().node;
        let holder = lock(&self.identity).holder();
        let is_due = |state: &State| {
            let is_member = state.has_format(keys::SINCE_FORMAT) && state.nodes().node(node).is_some();
            let known = state.keys().holder(node);
            let is_news = known.is_none_or(|known| *known != holder && known.version <= holder.version);
            is_member && is_news && holder.version <= state.keys().version()
        };
        if !self.replica.with_state(is_due) || self.claim.is_forgotten() {
            return true;
        }
        let proposal = Proposal::Keys(Box::new(KeyChange::Report { node, holder }));
        let Ok(written) = self.forward.write_idempotent(proposal, REPORT_TIMEOUT).await else { return false };
        if let Applied::Refused(reason) = written.applied {
            tracing::warn!("cannot report this node's keys to the cluster: {reason}");
        }
        true
    }
}
