//! An authenticated client, and its API keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::selector::Dimension;

use super::{Allowlist, KeySuccessors, Team};
use crate::snapshot::ResourceName;

/// An authenticated client, as identified in budgets and the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The resource's name.
    pub name: ResourceName,
    /// The name as `namespace/name`, under which the ledger records usage.
    pub full_name: String,
    /// A number that distinguishes this consumer from a deleted one that had the same name. It is 0 if none was
    /// assigned.
    pub identity: u64,
    /// The consumer's organization.
    pub organization: Option<String>,
    /// The consumer's team.
    pub team: Option<String>,
    /// The user that the consumer represents.
    pub user: Option<String>,
    /// Additional attributes that budgets can match or be split by.
    pub labels: BTreeMap<String, String>,
    /// Whether the consumer may name an end user in its requests.
    pub trusted_for_end_users: bool,
    /// The consumer's own restrictions. [`Consumer::allowlists`] also returns its Team's.
    pub allowlist: Allowlist,
    /// The Team resource whose limits apply to the consumer. [`TeamTable::bind`](super::TeamTable::bind) sets it.
    pub bound_by: Option<Arc<Team>>,
    /// The model that each of the consumer's own model names stands for.
    pub model_aliases: BTreeMap<String, String>,
    /// The keys that continue the buckets of those that they have replaced, by their full names.
    pub key_successors: KeySuccessors,
    /// The end user of the current request. If `None`, the consumer acts for itself.
    pub end_user: Option<String>,
    /// Whether the consumer belongs to a tenant. Its organization, team, user, label values and end users then start
    /// with `namespace/`.
    pub is_tenant: bool,
}

/// A registered API key and its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The consumer that owns the key.
    pub consumer: Arc<Consumer>,
    /// The key's name as `namespace/consumer/key`. Key names are unique only within a consumer.
    pub key: Arc<str>,
    /// The Unix time in seconds from which the key is refused.
    pub not_after_s: Option<u64>,
    /// Restrictions for this key, in addition to those of the consumer.
    pub allowlist: Option<Arc<Allowlist>>,
    /// Whether the key is refused until it is resumed.
    pub is_suspended: bool,
    /// `None` if the key has no details.
    pub details: Option<Arc<KeyDetails>>,
}

/// What describes a key, and has no effect on its requests.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyDetails {
    /// The ID that its creator gave it.
    pub id: Option<Arc<str>>,
    /// The creator's own data, as JSON.
    pub metadata: Option<Box<str>>,
    /// When it was created, in Unix seconds.
    pub created_s: Option<u64>,
}

impl Consumer {
    /// Its organization, team and user, as far as it has them.
    pub(super) fn caller_names(&self) -> impl Iterator<Item = (Dimension, &str)> {
        let all = [
            (Dimension::Organization, &self.organization),
            (Dimension::Team, &self.team),
            (Dimension::User, &self.user),
        ];
        all.into_iter().filter_map(|(dimension, name)| Some((dimension, name.as_deref()?)))
    }
}

impl KeyRecord {
    /// The identity of a client that has no API key. The key's name is empty.
    pub fn keyless(consumer: Arc<Consumer>) -> Self {
        Self {
            consumer,
            key: "".into(),
            not_after_s: None,
            allowlist: None,
            is_suspended: false,
            details: None,
        }
    }

    /// The ID that the key's creator gave it.
    pub fn id(&self) -> Option<&Arc<str>> {
        self.details.as_ref()?.id.as_ref()
    }

    /// When the key was created, in Unix seconds.
    pub fn created_s(&self) -> Option<u64> {
        self.details.as_ref()?.created_s
    }

    /// A number that is higher for a later replacement of a key.
    pub fn generation(&self) -> usize {
        self.consumer.key_successors.generation(&self.key)
    }

    /// The full name by which budgets know the key: see [`KeySuccessors`].
    pub fn bucket_name(&self) -> &str {
        self.consumer.key_successors.bucket_name(&self.key)
    }

    /// The allowlists of the Team, of the consumer and of the key. A call must satisfy all of them.
    pub fn allowlists(&self) -> impl Iterator<Item = &Allowlist> {
        self.consumer.allowlists().chain(self.allowlist.as_deref())
    }
}
