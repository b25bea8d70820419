//! Roles in the admin API, and the tokens that have one.

use std::collections::HashMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Digest, ResourceName};

/// What a caller may do in the admin API. If a person has several roles, the last one in this order applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Sees their own usage, and manages their own keys.
    Member,
    /// Sees the usage of one team, and manages its keys.
    TeamAdmin,
    /// Sees everything, and changes nothing.
    ReadOnly,
    /// May do everything.
    Admin,
}

/// A role and its scope. A team admin always has a team, and a member always has a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Grant {
    /// The role.
    pub role: Role,
    /// The organization.
    pub organization: Option<String>,
    /// The team. Never contains `*`.
    pub team: Option<String>,
    /// The user. Never contains `*`.
    pub user: Option<String>,
    /// Whether it may read the logged content of the requests that its role sees.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_content: bool,
}

/// A token for the admin API.
#[derive(Clone, Debug)]
pub struct AdminToken {
    /// The resource's name.
    pub name: ResourceName,
    /// What the token may do.
    pub grant: Grant,
    /// The Unix time in seconds from which the token is refused.
    pub not_after_s: Option<u64>,
}

/// The admin tokens by their hashes.
#[derive(Debug, Default)]
pub struct AdminTokenTable(HashMap<Digest, AdminToken>);

impl AdminTokenTable {
    /// Looks up a token, even an expired one.
    pub fn find(&self, presented: &str) -> Option<&AdminToken> {
        let token = self.0.get(&Digest::of(presented.as_bytes()))?;
        // A text such as `$ADMIN_TOKEN` can be read in the manifest, so it must authenticate nobody.
        if crate::is_unexpanded_variable(presented) { None } else { Some(token) }
    }

    /// Looks up a token by its hash, which is `sha256:` followed by 64 hex digits.
    pub fn by_hash(&self, hash: &str) -> Option<&AdminToken> {
        self.0.get(&Digest::parse(hash)?)
    }

    /// Returns all tokens in arbitrary order.
    pub fn all(&self) -> impl Iterator<Item = &AdminToken> {
        self.0.values()
    }

    /// An error is the name of the resource that already has the token.
    pub(crate) fn add(&mut self, digest: Digest, token: AdminToken) -> Result<(), ResourceName> {
        if let Some(other) = self.0.get(&digest) {
            return Err(other.name.clone());
        }
        self.0.insert(digest, token);
        Ok(())
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Member => "member",
            Self::TeamAdmin => "team-admin",
            Self::ReadOnly => "read-only",
            Self::Admin => "admin",
        })
    }
}
