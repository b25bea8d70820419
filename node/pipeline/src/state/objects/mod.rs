//! Objects that providers store, such as responses and files. Each belongs to one consumer or team, and exists in one
//! provider account: a backend and one of its keys.
//!
//! ```text
//!  client ─ gateway's ID ─▶ Scope: check the owner, find the account ─ provider's ID ─▶ that account
//!  client ◀─ gateway's ID ─ Rewriter: encrypt owner, account and ID ◀─ provider's ID ──┘
//! ```
//!
//! An ID holds all that is needed, so any node serves any follow-up. The cluster stores only [`crate::jobs`].

pub(crate) mod affinity;
pub mod ids;
pub mod scope;

use tollgate_api::objects::routes::Api;
use tollgate_crds::{Backend, Rule};

pub use ids::ObjectCipher;
use ids::ProviderAccount;

/// A backend's API for stored objects.
pub fn api(backend: &Backend) -> Api<'_> {
    let version = backend.version.as_deref();
    let prefix = backend.prefix.as_deref();
    Api { schema: backend.schema, version, prefix, has_project: backend.google.is_some() }
}

/// The first of a rule's candidates that has the account's backend.
pub fn candidate_of(cipher: &ObjectCipher, rule: &Rule, account: ProviderAccount) -> Option<usize> {
    rule.candidates.iter().position(|candidate| cipher.backend(&candidate.backend.name) == account.backend)
}
