//! The OAuth grants that users have given the gateway for MCP servers. Since data format 10.
//!
//! A provider may rotate refresh tokens, and revoke the whole grant if it sees one twice. A node therefore *claims* a
//! version of a grant before it sends that version's refresh token, and each version can be claimed once:
//!
//! ```text
//! Put ─▶ version 7 ─ Claim ─▶ version 7, claimed ─ Finish ─▶ version 9 ─ Delete ─▶ absent
//! ```
//!
//! No timeout ends a claim, because its holder may have sent the token. If the holder is lost, the user connects again,
//! which is a new `Put`. The state has only keyed hashes and ciphertext, and no revision lists it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::Timestamp;

use super::Section;
use super::ciphertext::Ciphertext;
use super::refused::{Refused, check_size};

/// The max size of one grant. Its two tokens can be JWTs of several kilobytes each.
pub const MAX_GRANT_BYTES: usize = 48 << 10;
/// The max number of grants of one owner, so that no user fills the store.
pub const MAX_GRANTS_PER_OWNER: usize = 100;
/// No grant is added once all grants have this size. Refreshes still succeed.
const MAX_TOTAL_BYTES: usize = 256 << 20;

/// Identifies a grant. Both parts are keyed hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GrantKey {
    /// Whose grant it is.
    pub owner: [u8; 16],
    /// Which of the owner's grants it is.
    pub server: [u8; 16],
}

/// One user's tokens for one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredGrant {
    /// The log index of the `Put` that began it. Refreshes keep it.
    pub created: u64,
    /// The log index of its last `Put` or `Finish`.
    pub version: u64,
    /// Bound to [`GrantKey::associated_data`].
    pub content: Ciphertext,
    /// Set while this version's refresh token may be on its way to the provider.
    pub claim: Option<Claim>,
}

/// The right to send one version's refresh token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// A random number, by which a retry is recognized.
    pub id: u64,
    /// The leader's time. It only tells other nodes how long to wait for the result.
    pub at: Timestamp,
}

/// A change to one grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantChange {
    /// Stores a new grant in place of any other. It must not be retried: a late copy would bring back a spent token.
    Put(Ciphertext),
    /// Like `Put`, if the key still has this version. The version of an absent key is 0.
    PutIf {
        /// The version that the proposer has read.
        version: u64,
        /// The new content.
        content: Ciphertext,
    },
    /// Claims a version. A retry succeeds until the claim is finished.
    Claim {
        /// The version that the proposer has read.
        version: u64,
        /// The claim.
        claim: Claim,
    },
    /// Ends a claim, and makes a new version.
    Finish {
        /// The ID of the claim.
        claim: u64,
        /// The new tokens, or the old ones if the provider has not used them.
        content: Ciphertext,
    },
    /// Deletes a version, even a claimed one.
    Delete {
        /// The version that the proposer has read.
        version: u64,
    },
}

/// All grants. Clones share their memory.
#[derive(Clone, Debug, Default)]
pub struct McpGrants {
    grants: imbl::OrdMap<GrantKey, Arc<StoredGrant>>,
    /// The size of all contents.
    bytes: usize,
}

impl GrantKey {
    /// The name to which a grant's ciphertext is bound, so that it is valid under no other key.
    pub fn associated_data(&self) -> String {
        format!("{}/{}", hex::encode(self.owner), hex::encode(self.server))
    }
}

impl McpGrants {
    /// The grant with this key.
    pub fn get(&self, key: &GrantKey) -> Option<&Arc<StoredGrant>> {
        self.grants.get(key)
    }

    /// The grants of one owner.
    pub fn of_owner(&self, owner: [u8; 16]) -> impl Iterator<Item = (&GrantKey, &Arc<StoredGrant>)> {
        self.grants.range(GrantKey { owner, server: [0; 16] }..=GrantKey { owner, server: [u8::MAX; 16] })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&GrantKey, &Arc<StoredGrant>)> {
        self.grants.iter()
    }

    /// Applies the log entry at `index`. Returns the section to announce, unless the change is part of a refresh.
    pub(super) fn apply(
        &mut self,
        index: u64,
        key: GrantKey,
        change: &GrantChange,
    ) -> Result<Option<Section>, Refused> {
        match change {
            GrantChange::Put(content) => self.put(index, key, content)?,
            GrantChange::PutIf { version, content } => {
                self.check_version(&key, *version)?;
                self.put(index, key, content)?;
            }
            GrantChange::Delete { version } => {
                self.check_version(&key, *version)?;
                self.remove(&key);
            }
            GrantChange::Claim { version, claim } => {
                self.claim(key, *version, *claim)?;
                return Ok(None);
            }
            GrantChange::Finish { claim, content } => {
                self.finish(index, key, *claim, content)?;
                return Ok(None);
            }
        }
        Ok(Some(Section::McpGrants))
    }

    fn put(&mut self, index: u64, key: GrantKey, content: &Ciphertext) -> Result<(), Refused> {
        check_size("a grant", content.0.len(), MAX_GRANT_BYTES)?;
        if self.get(&key).is_none() {
            if self.of_owner(key.owner).count() >= MAX_GRANTS_PER_OWNER {
                return Err(Refused::full("grants of one user", MAX_GRANTS_PER_OWNER));
            }
            check_size("all grants", self.bytes + content.0.len(), MAX_TOTAL_BYTES)?;
        }
        self.insert(
            key,
            StoredGrant { created: index, version: index, content: content.clone(), claim: None },
        );
        Ok(())
    }

    fn claim(&mut self, key: GrantKey, version: u64, claim: Claim) -> Result<(), Refused> {
        self.check_version(&key, version)?;
        let is_free = |grant: &&Arc<StoredGrant>| grant.claim.is_none_or(|held| held.id == claim.id);
        let Some(grant) = self.get(&key).filter(is_free) else {
            return Err(Refused::invalid("claim", "a grant without a claim", "another claim or no grant"));
        };
        self.insert(key, StoredGrant { claim: Some(claim), ..StoredGrant::clone(grant) });
        Ok(())
    }

    fn finish(&mut self, index: u64, key: GrantKey, claim: u64, content: &Ciphertext) -> Result<(), Refused> {
        check_size("a grant", content.0.len(), MAX_GRANT_BYTES)?;
        let is_held = |grant: &&Arc<StoredGrant>| grant.claim.is_some_and(|held| held.id == claim);
        let Some(grant) = self.get(&key).filter(is_held) else {
            return Err(Refused::invalid("claim", "the grant's claim", claim));
        };
        let created = grant.created;
        self.insert(key, StoredGrant { created, version: index, content: content.clone(), claim: None });
        Ok(())
    }

    fn check_version(&self, key: &GrantKey, expected: u64) -> Result<(), Refused> {
        let got = self.get(key).map_or(0, |grant| grant.version);
        if got == expected {
            return Ok(());
        }
        Err(Refused::Conflict { what: "the grant".to_owned(), expected, got })
    }

    pub(super) fn insert(&mut self, key: GrantKey, grant: StoredGrant) {
        self.remove(&key);
        self.bytes += grant.content.0.len();
        self.grants.insert(key, Arc::new(grant));
    }

    fn remove(&mut self, key: &GrantKey) {
        if let Some(removed) = self.grants.remove(key) {
            self.bytes -= removed.content.0.len();
        }
    }

    /// Replaces the content of each grant.
    pub(super) fn reencrypt(
        &mut self,
        convert: impl Fn(&GrantKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        for (key, grant) in self.grants.clone() {
            let content = convert(&key, &grant.content)?;
            self.insert(key, StoredGrant { content, ..StoredGrant::clone(&grant) });
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "mcp_grants_test.rs"]
mod tests;
