//! The authenticated identity of a request, as used by budgets, logs and the ledger.

use std::borrow::Cow;
use std::sync::Arc;

use crate::person;

/// The consumer name under which the ledger records unauthenticated requests.
pub const ANONYMOUS: &str = "anonymous";

/// The client that sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consumer {
    /// Authentication was not required, because no consumer is configured.
    Anonymous,
    /// Authenticated by an API key or a token.
    Authenticated(Arc<tollgate_crds::Consumer>),
}

impl Consumer {
    /// The name under which the ledger records usage.
    pub fn name(&self) -> &str {
        match self {
            Self::Anonymous => ANONYMOUS,
            Self::Authenticated(consumer) => &consumer.full_name,
        }
    }

    /// The owner of this consumer's stored objects and MCP sessions, as `name#identity`. The identity number keeps a
    /// later Consumer with the same name from inheriting them.
    ///
    /// The owner is only the name if there is no such number, or if the Consumer is a person's own, which their keys
    /// and tokens share.
    pub fn owner(&self) -> Cow<'_, str> {
        match self.authenticated() {
            Some(known) if known.identity != 0 && !person::is_own_consumer(known) => {
                format!("{}#{:016x}", known.full_name, known.identity).into()
            }
            Some(_) | None => self.name().into(),
        }
    }

    /// The consumer's configuration, which budgets match against. `None` if the client is anonymous.
    pub fn authenticated(&self) -> Option<&Arc<tollgate_crds::Consumer>> {
        match self {
            Self::Anonymous => None,
            Self::Authenticated(consumer) => Some(consumer),
        }
    }
}

/// Returns an API key's name without its `<consumer>/` prefix. Returns `None` for a client that a SecurityPolicy
/// defines, because such a key has the same name as its consumer.
pub fn key_name<'k>(consumer: &str, key: Option<&'k str>) -> Option<&'k str> {
    key?.strip_prefix(consumer)?.strip_prefix('/')
}

/// Whether an API key can have this name.
pub fn is_key_name(text: &str) -> bool {
    person::is_label(&text.to_ascii_lowercase().replace('_', "-"))
}
