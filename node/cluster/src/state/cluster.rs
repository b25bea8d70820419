//! Cluster-wide settings: the ID and data format set at bootstrap, and the settings that are changed through Raft.

use serde::{Deserialize, Serialize};

use super::ciphertext::Ciphertext;
use super::nodes::Member;
use super::refused::{Refused, check_size};
use super::{Applied, UnsupportedFormat};

/// The newest data format (proposals, state and snapshots) that this version supports. A cluster uses the format that
/// it was created with or upgraded to, and every node must support it.
pub const FORMAT: u32 = 10;

/// The maximum size of a certificate or an encrypted secret.
pub const MAX_SECRET_BYTES: usize = 16 << 10;
/// The maximum number of preferred voters, which is also the maximum number of voters.
pub const MAX_PREFERRED: usize = 5;
/// The number of gossip keys kept: the current key and the previous one.
pub const MAX_GOSSIP_KEYS: usize = 2;

/// The first proposal of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The random cluster ID.
    pub cluster: [u8; 16],
    /// The initial data format.
    pub format: u32,
    /// The bootstrap node. Its ID is [`FIRST_NODE`](super::nodes::FIRST_NODE).
    pub first: Member,
    /// The desired number of voters.
    pub voters: u8,
    /// The initial credentials.
    pub secrets: Secrets,
}

/// The cluster's credentials. Secrets are stored only hashed or encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// The hash of the join token. If it is `None`, no node can join.
    pub join_token: Option<[u8; 32]>,
    /// The CA that signs node certificates, if the cluster has its own.
    pub authority: Option<Authority>,
    /// The gossip keys, oldest first. The last one is used for sending.
    pub gossip_keys: Vec<Ciphertext>,
}

/// The cluster's own certificate authority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The CA certificate, in DER.
    pub certificate: Vec<u8>,
    /// The encrypted private key.
    pub key: Ciphertext,
}

/// A conditional change to one cluster setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The revision that the change is based on.
    pub expects: u64,
    /// The new value.
    pub setting: Setting,
}

/// A cluster setting with its new value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// The desired number of voters: 1, 3 or 5.
    Voters(u8),
    /// Replaces or removes the join token hash.
    JoinToken(Option<[u8; 32]>),
    /// Replaces the gossip keys, oldest first.
    GossipKeys(Vec<Ciphertext>),
    /// Replaces or removes the certificate authority.
    Authority(Option<Authority>),
    /// Upgrades the data format. Every node must already support it.
    Format(u32),
    /// Replaces the preferred voters, most recently named first.
    Preferred(Vec<u64>),
}

/// The settings of a bootstrapped cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster ID.
    pub id: [u8; 16],
    /// The data format in use.
    pub format: u32,
    /// The log index of the last change.
    pub revision: u64,
    /// The desired number of voters.
    pub voters: u8,
    /// The cluster's credentials.
    pub secrets: Secrets,
    /// Nodes that an operator prefers as voters, most recently named first.
    pub preferred: Vec<u64>,
}

impl Cluster {
    pub(super) fn bootstrap(index: u64, bootstrap: &Bootstrap) -> Result<Self, Refused> {
        let Bootstrap { cluster, format, first: _, voters, secrets } = bootstrap;
        check_voters(*voters)?;
        secrets.check()?;
        Ok(Self {
            id: *cluster,
            format: *format,
            revision: index,
            voters: *voters,
            secrets: secrets.clone(),
            preferred: Vec::new(),
        })
    }

    pub(super) fn change(&mut self, index: u64, change: &Change) -> Result<Applied, Refused> {
        if change.expects != self.revision {
            let expected = change.expects;
            let got = self.revision;
            return Err(Refused::Conflict { what: "the cluster".to_owned(), expected, got });
        }
        let mut secrets = self.secrets.clone();
        match &change.setting {
            Setting::Voters(voters) => {
                check_voters(*voters)?;
                self.voters = *voters;
            }
            Setting::JoinToken(hash) => secrets.join_token = *hash,
            Setting::GossipKeys(keys) => secrets.gossip_keys.clone_from(keys),
            Setting::Authority(authority) => secrets.authority.clone_from(authority),
            Setting::Format(format) if *format < self.format => {
                return Err(Refused::invalid("format", "the current data format or a newer one", format));
            }
            Setting::Format(format) => self.format = *format,
            Setting::Preferred(nodes) if nodes.len() > MAX_PREFERRED => {
                return Err(Refused::full("preferred voters", MAX_PREFERRED));
            }
            Setting::Preferred(nodes) => self.preferred.clone_from(nodes),
        }
        secrets.check()?;
        self.secrets = secrets;
        self.revision = index;
        Ok(Applied::ClusterChanged { revision: index })
    }
}

impl Secrets {
    fn check(&self) -> Result<(), Refused> {
        if self.gossip_keys.len() > MAX_GOSSIP_KEYS {
            return Err(Refused::full("gossip keys", MAX_GOSSIP_KEYS));
        }
        let keys = self.gossip_keys.iter().chain(self.authority.iter().map(|authority| &authority.key));
        for key in keys {
            check_size("an encrypted key", key.0.len(), MAX_SECRET_BYTES)?;
        }
        let certificate = self.authority.as_ref().map_or(0, |authority| authority.certificate.len());
        check_size("the CA certificate", certificate, MAX_SECRET_BYTES)
    }
}

/// Fails if this version does not support `format`. The node must then stop, because other nodes may apply the entry.
pub(super) fn check_supported(format: u32) -> Result<(), UnsupportedFormat> {
    if format > FORMAT { Err(UnsupportedFormat { supported: FORMAT, got: format }) } else { Ok(()) }
}

fn check_voters(voters: u8) -> Result<(), Refused> {
    if [1, 3, 5].contains(&voters) { Ok(()) } else { Err(Refused::invalid("voters", "1, 3 or 5", voters)) }
}
