//! The changes that backup and restore make to the state, to turn one cluster's state into the first state of another.
//! They are made to a copy, never through the log.
//!
//! The *object key* protects the IDs that clients get for objects stored at providers, such as files. The new cluster
//! inherits it, so that those IDs stay valid.

use super::ciphertext::Ciphertext;
use super::cluster::Secrets;
use super::file_versions::FileVersions;
use super::history::AuditEntry;
use super::keys::Keys;
use super::mcp_grants::GrantKey;
use super::nodes::{FIRST_NODE, Member, Nodes, Registration};
use super::resources::ResourceKey;
use super::{Refused, State};

impl State {
    /// Removes the CA, all keys and the join token's hash, which a new cluster must not share with this one.
    pub(crate) fn remove_credentials(&mut self) {
        self.keys = Keys::default();
        if let Some(cluster) = &mut self.cluster {
            cluster.secrets = Secrets::default();
        }
    }

    /// Replaces the text of each encrypted resource, and of its earlier versions.
    pub(crate) fn reencrypt(
        &mut self,
        convert: impl Fn(&ResourceKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        self.resources.reencrypt(&convert)?;
        self.revisions.reencrypt(&convert)
    }

    /// Replaces the content of each MCP grant.
    pub(crate) fn reencrypt_mcp_grants(
        &mut self,
        convert: impl Fn(&GrantKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        self.mcp_grants.reencrypt(convert)
    }

    /// The encrypted object key, if it is inherited from another cluster.
    pub(crate) const fn object_key(&self) -> Option<&Ciphertext> {
        self.object_key.as_ref()
    }

    /// Stores the encrypted object key, so that the next cluster inherits it.
    pub(crate) fn set_object_key(&mut self, encrypted: Ciphertext) {
        self.object_key = Some(encrypted);
    }

    /// Moves the state to a new cluster that has no nodes yet.
    pub(crate) fn move_to_cluster(&mut self, id: [u8; 16], secrets: Secrets, entry: &AuditEntry) {
        if let Some(cluster) = &mut self.cluster {
            cluster.id = id;
            cluster.secrets = secrets;
            cluster.preferred = Vec::new();
        }
        self.nodes = Nodes::default();
        // Forget which configuration files were loaded. The new nodes' files may be newer than the backup, so they must
        // be applied in full.
        self.file_versions = FileVersions::default();
        self.quota.release_all();
        // A backup has no segment files. It has the rows of an unfinished segment, so the new leader writes that file
        // again. Offered replacements of segments are dropped.
        if let Some(closing) = &mut self.history.archive.closing {
            closing.offered = None;
        }
        self.history.archive.replacing.clear();
        // The backup may be so old that segments are due to expire. Pause that, so that the operator can extend the
        // retention first.
        self.history.archive.retention.pause(entry.at);
        if self.keeps_history() {
            self.history.audit(entry);
        }
        self.configure_quota_state();
    }

    /// Registers the first node after [`move_to_cluster`](Self::move_to_cluster).
    pub(crate) fn register_first(&mut self, member: Member) -> Result<(), Refused> {
        let first = Registration { request: self.cluster_id(), member };
        self.nodes.register(FIRST_NODE, &first)?;
        self.configure_quota_state();
        Ok(())
    }
}
