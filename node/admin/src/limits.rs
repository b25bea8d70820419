//! The concurrency limits of the admin API. One principal gets only its share of them.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use hashbrown::HashMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_identity::share::max_share;

use crate::principal::{Credential, Principal};

/// The maximum number of concurrent requests. Further requests wait.
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// Ledger queries have a separate limit, because they can take minutes and use a lot of memory.
const MAX_CONCURRENT_QUERIES: usize = 4;

/// Sign-ins need no credentials, so further ones are refused instead of queued.
const MAX_CONCURRENT_SIGN_INS: usize = 128;

/// Concurrency limits of the admin API.
pub struct ConcurrencyLimits {
    pub(crate) requests: Workers,
    pub(crate) queries: Workers,
    pub(crate) sign_ins: Semaphore,
}

/// A queue for a number of workers.
pub(crate) struct Workers {
    count: usize,
    all: Arc<Semaphore>,
    /// The shares of the principals that have requests.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        Self {
            requests: Workers::new(MAX_CONCURRENT_REQUESTS),
            queries: Workers::new(MAX_CONCURRENT_QUERIES),
            sign_ins: Semaphore::new(MAX_CONCURRENT_SIGN_INS),
        }
    }
}

impl Workers {
    fn new(count: usize) -> Self {
        Self { count, all: Arc::new(Semaphore::new(count)), shares: Mutex::default() }
    }

    /// Waits for a worker. The rest of a principal's requests wait in a queue of its own, so they delay nobody else.
    pub(crate) async fn acquire(&self, principal: &Principal) -> [Option<OwnedSemaphorePermit>; 2] {
        let own = match principal.credential {
            // All operators share these.
            Credential::None | Credential::SharedToken => None,
            Credential::Token { .. } | Credential::Session { .. } => {
                self.share(principal.audit_name("")).acquire_owned().await.ok()
            }
        };
        [own, Arc::clone(&self.all).acquire_owned().await.ok()]
    }

    fn share(&self, name: String) -> Arc<Semaphore> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = shares.get(&name).and_then(Weak::upgrade) {
            return share;
        }

        let share = Arc::new(Semaphore::new(max_share(self.count)));
        shares.retain(|_, other| other.strong_count() > 0);
        shares.insert(name, Arc::downgrade(&share));
        share
    }
}
