//! The authenticated identity of a request, as budgets, logs and the ledger name it.

use std::sync::Arc;

/// Under which the ledger books callers who proved nothing.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// Who calls, as far as this node could verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// Nobody was asked to prove anything: no consumer is configured.
    Anonymous,
    /// Proven by a key or a token.
    Known(Arc<tollgate_crds::Consumer>),
}

impl Consumer {
    /// The name under which the ledger books.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Anonymous => ANONYMOUS,
            Self::Known(consumer) => &consumer.full_name,
        }
    }

    /// What budgets look at.
    pub(crate) fn known(&self) -> Option<&Arc<tollgate_crds::Consumer>> {
        match self {
            Self::Anonymous => None,
            Self::Known(consumer) => Some(consumer),
        }
    }
}

/// The name of a key within its consumer. Clients of a policy have no other name than that of their key, so theirs is none.
pub(crate) fn key_name<'k>(consumer: &str, key: Option<&'k str>) -> Option<&'k str> {
    key?.strip_prefix(consumer)?.strip_prefix('/')
}
