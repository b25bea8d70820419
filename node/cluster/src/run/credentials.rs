//! Keeps a node's own credentials current. After a key rotation, it stores the new version of the cluster secret and
//! gets a certificate from the new CA, if there is one. It also renews a certificate that is getting old. Every node
//! has the CA's key, and signs its own certificate.
//!
//! The node then *reports* its public keys and its stored version to the cluster, which records them as its `Holder`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::join_hooks::open_authority;
use crate::claim::Claim;
use crate::clock;
use crate::consensus::Changes;
use crate::engine::log::Log;
use crate::formats;
use crate::identity::node_identity::NodeIdentity;
use crate::keyring::Keyring;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::keys::KeyChange;
use crate::state::{Applied, Proposal, State};
use crate::transport::{Credentials, Keys, KnownKeys};

/// Time between two checks if nothing changes. A clock that is set right can make a renewal due at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of one report. It is short, because this task cannot handle a rotation while it waits.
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

/// The TLS credentials from the data directory. If the CA was ever replaced, adds what is needed for peers that missed
/// that: the certificates that link the earlier CAs to the current one, and each node's registered public key.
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
    /// Runs until the node stops. If a rotation has left this node without the new key, makes the node stop.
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
            if stored.is_ok() {
                let is_reported = self.report().await;
                if !is_reported {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }

            let is_relevant = |now: &Changes| now.cluster != seen.cluster || now.nodes != seen.nodes;
            if let Ok(Err(_closed)) = timeout(CHECK_INTERVAL, changes.wait_for(is_relevant)).await {
                return;
            }
        }
    }

    /// Stores the newest version of the secret, and a certificate from the newest CA that is not about to expire.
    async fn store(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        // Read the secret before the CA, so that the CA is at least as new. The node then never reports a version
        // without also having a certificate from that version's CA.
        let secret = self.keyring.secret();
        let (version, certificate, cluster_time) = self.replica.with_state(|state| {
            let authority = state.cluster().and_then(|cluster| cluster.secrets.authority.as_ref());
            (state.keys().version(), authority.map(|stored| stored.certificate.clone()), state.quota().now())
        });
        let Some(certificate) = certificate else { return Ok(()) };
        // A node gets the newest secret and CA when it joins, and only then replays the log. Until its replica has
        // reached that version, the replica's CA may be an older one, which must not be adopted.
        if version < secret.version() {
            return Ok(());
        }
        // Use the later of two clocks as the issue time. A late date only makes a certificate last longer, but an early
        // one could make it expire at once.
        let now = clock::to_system_time(clock::stamp().max(cluster_time));

        let has_new_version = self.identity.lock().secret().version() < secret.version();
        let has_new_authority = *self.identity.lock().authority() != *certificate;
        if has_new_version || has_new_authority {
            // Make the rotation's log entry durable first. After a crash, the node needs that entry to accept the peers
            // that have missed the rotation.
            self.log.sync().await?;
        }
        if has_new_version {
            self.identity.lock().store_secret(&secret)?;
            tracing::info!("stored version {} of the cluster key", secret.version());
        }
        if has_new_authority || self.identity.lock().renewal_is_due(now) {
            let authority = open_authority(&self.replica, &self.keyring)?;
            self.identity.lock().renew(&authority, now)?;
            tracing::info!("renewed this node's certificate");
        }
        Ok(())
    }

    /// Gives the transport the current credentials, unless they equal `in_use`, which it was given last.
    fn update_tls(&self, in_use: &mut Option<Credentials>) {
        let credentials = for_tls(&self.identity.lock(), &self.replica);
        if in_use.as_ref() == Some(&credentials) {
            return;
        }
        if let Err(error) = self.tls.replace(&credentials) {
            tracing::warn!("{error}");
        }
        *in_use = Some(credentials);
    }

    /// Reports this node's keys, unless the cluster's record is current. Returns `false` if the write failed.
    async fn report(&self) -> bool {
        let node = self.identity.lock().name().node;
        let holder = self.identity.lock().holder();
        let is_due = |state: &State| {
            let is_member = state.has_format(formats::KEY_ROTATION) && state.nodes().node(node).is_some();
            let recorded = state.keys().holder(node);
            let is_record_outdated =
                recorded.is_none_or(|old| *old != holder && old.version <= holder.version);
            let replica_knows_version = holder.version <= state.keys().version();
            is_member && is_record_outdated && replica_knows_version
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
