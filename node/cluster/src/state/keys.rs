//! The versions of the cluster key, and which of them each node has. Since data format 9.
//!
//! The cluster key encrypts the secrets in the replicated state. A *rotation* adds a version of it. A rotation is one
//! log entry, so a change of leader cannot interrupt it. The entry has one *envelope* per member, which is the new
//! version encrypted with that member's public key. It also has the earlier versions, encrypted with the new one. So
//! the new version reveals the earlier ones, but an earlier one reveals nothing newer.
//!
//! Each node *reports* its public keys once, and the newest version that it has stored whenever that changes. The
//! record of a node's reports is its [`Holder`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::Timestamp;

use super::ciphertext::Ciphertext;
use super::cluster::{Authority, Change, Cluster, MAX_SECRET_BYTES, Setting};
use super::nodes::Nodes;
use super::refused::{Refused, check_size};

/// The highest version. It is limited because all versions must fit into one chunk of a snapshot.
pub const MAX_VERSION: u32 = 10_000;
/// The number of CA rotations that a node can miss. webpki follows at most six intermediate certificates.
pub const MAX_LINKS: usize = 5;
const MAX_ENVELOPE_BYTES: usize = 256;
const MAX_EARLIER_BYTES: usize = 512 << 10;

/// A change to the cluster's keys. Repeating it has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyChange {
    /// Records what a node holds.
    Report {
        /// The node ID.
        node: u64,
        /// What it holds.
        holder: Holder,
    },
    /// Adds a version of the cluster key.
    Rotate {
        /// The new version.
        rotation: Rotation,
        /// The CA that replaces the current one, if any.
        authority: Option<NewAuthority>,
    },
}

/// A node's public keys, and the version of the cluster key that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its public keys, which never change.
    pub keys: PublicKeys,
    /// The newest version of the cluster key that it has stored, together with a certificate from that version's CA.
    pub version: u32,
    /// Whether a wrapping key protects the keys on its disk.
    pub is_wrapped: bool,
}

/// A node's public keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKeys {
    /// The SHA-256 of the `SubjectPublicKeyInfo` in its certificates.
    pub certificate: [u8; 32],
    /// The X25519 key for its envelopes.
    pub envelope: [u8; 32],
}

/// A version of the cluster key after the first, which is version 0.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The version.
    pub version: u32,
    /// When it was made.
    pub at: Timestamp,
    /// Set if sign-in tokens of earlier versions stay valid for a while. Otherwise they become invalid at once.
    pub overlap: Option<Overlap>,
    /// The new version, encrypted for each member, by node ID.
    pub envelopes: BTreeMap<u64, Ciphertext>,
    /// All earlier versions, encrypted with this one.
    pub earlier: Ciphertext,
}

/// The sign-in tokens that outlast a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlap {
    /// The oldest version whose tokens were valid at the rotation.
    pub oldest_version: u32,
    /// When they stop being valid.
    pub until: Timestamp,
}

/// A CA that replaces the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewAuthority {
    /// Its certificate and its key, which is encrypted with the new version of the cluster key.
    pub authority: Authority,
    /// Its certificate as signed by the current CA, in DER.
    pub link: Vec<u8>,
    /// The hash of the new join token. A join token names its CA.
    pub join_token: [u8; 32],
}

/// The state of key rotations. The current CA and the gossip keys are in the cluster settings instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// Each node's report, by node ID. Removed nodes are kept, so that they can still connect and learn of their
    /// removal.
    pub(super) holders: BTreeMap<u64, Holder>,
    pub(super) latest: Option<Rotation>,
    pub(super) lineage: Option<Lineage>,
}

/// The chain of trust from the recent CAs to the current one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The version of the cluster key with which the CA was made.
    pub version: u32,
    /// When it was made.
    pub at: Timestamp,
    /// The certificate of each recent CA as signed by the one before it, newest first. With these *links*, a node that
    /// has missed a rotation, and so trusts an earlier CA, can verify its peers' certificates.
    pub links: Vec<Vec<u8>>,
}

impl Keys {
    /// The newest version of the cluster key.
    pub fn version(&self) -> u32 {
        self.latest.as_ref().map_or(0, |rotation| rotation.version)
    }

    /// The latest rotation, if there was any.
    pub const fn latest(&self) -> Option<&Rotation> {
        self.latest.as_ref()
    }

    /// `None` while the cluster has its first CA.
    pub const fn lineage(&self) -> Option<&Lineage> {
        self.lineage.as_ref()
    }

    /// What a node has reported.
    pub fn holder(&self, node: u64) -> Option<&Holder> {
        self.holders.get(&node)
    }

    /// What the current and the removed nodes have reported.
    pub fn holders<'a>(&'a self, nodes: &'a Nodes) -> impl Iterator<Item = (u64, &'a Holder)> {
        let all = self.holders.iter().map(|(node, holder)| (*node, holder));
        all.filter(|(node, _)| is_remembered(nodes, *node))
    }

    /// Records a report. The first report of a node fixes its public keys.
    pub(super) fn report(&mut self, node: u64, holder: Holder, nodes: &Nodes) -> Result<(), Refused> {
        nodes.check_registered(node)?;
        if holder.version > self.version() {
            return Err(Refused::invalid("version", "a version of the cluster key", holder.version));
        }
        let known = self.holders.entry(node).or_insert(holder);
        if known.keys != holder.keys {
            return Err(Refused::invalid("keys", "the public keys that the node has reported", "other keys"));
        }
        // A retry may arrive after a later report.
        if holder.version >= known.version {
            *known = holder;
        }
        self.holders.retain(|node, _| is_remembered(nodes, *node));
        Ok(())
    }

    /// Fails unless the rotation makes the next version, for exactly the current members.
    pub(super) fn check(&self, rotation: &Rotation, nodes: &Nodes) -> Result<(), Refused> {
        let next = self.version() + 1;
        if rotation.version != next {
            let what = "the cluster key".to_owned();
            return Err(Refused::Conflict { what, expected: rotation.version.into(), got: next.into() });
        }
        if next > MAX_VERSION {
            return Err(Refused::full("versions of the cluster key", MAX_VERSION as usize));
        }
        let members = nodes.all().map(|(node, _)| node);
        let has_reported = |node| self.holders.contains_key(node);
        let is_for_all_members = members.eq(rotation.envelopes.keys().copied());
        if !is_for_all_members || !rotation.envelopes.keys().all(has_reported) {
            return Err(Refused::invalid("envelopes", "one for each member", "those for other nodes"));
        }
        for envelope in rotation.envelopes.values() {
            check_size("an envelope", envelope.0.len(), MAX_ENVELOPE_BYTES)?;
        }
        check_size("the earlier keys", rotation.earlier.0.len(), MAX_EARLIER_BYTES)
    }

    /// Replaces the CA and the join token in the log entry at `index`, or changes nothing.
    pub(super) fn replace_authority(
        &mut self,
        index: u64,
        cluster: &mut Cluster,
        rotation: &Rotation,
        new: &NewAuthority,
    ) -> Result<(), Refused> {
        check_size("the CA's link", new.link.len(), MAX_SECRET_BYTES)?;
        let setting = Setting::Authority(Some(new.authority.clone()));
        cluster.change(index, &Change { expects: cluster.revision, setting })?;
        cluster.secrets.join_token = Some(new.join_token);

        let lineage = self.lineage.get_or_insert_default();
        lineage.version = rotation.version;
        lineage.at = rotation.at;
        lineage.links.insert(0, new.link.clone());
        lineage.links.truncate(MAX_LINKS);
        Ok(())
    }
}

fn is_remembered(nodes: &Nodes, node: u64) -> bool {
    nodes.node(node).is_some() || nodes.is_removed(node)
}

#[cfg(test)]
#[path = "keys_test.rs"]
mod tests;
