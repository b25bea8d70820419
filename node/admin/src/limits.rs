//! The concurrency limits of the admin API. An authenticated caller can use only a part of each limit.

use std::sync::{Arc, Weak};

use hashbrown::HashMap;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_admin_types::error::ApiError;
use tollgate_identity::share::max_share;

use crate::principal::{Credential, Principal};

/// The maximum number of concurrent requests. Further requests wait.
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// Ledger queries have a separate limit, because they can take minutes and use a lot of memory.
const MAX_CONCURRENT_QUERIES: usize = 4;

/// Ledger queries that wait for the leader are counted apart, so that they do not delay queries of this node's copy.
const MAX_CONCURRENT_CATCH_UPS: usize = 64;

/// Key holders search their own requests through the client port. They have a limit of their own, so that they
/// cannot keep operators waiting.
const MAX_OWN_SEARCHES: usize = 2;

/// Sign-ins need no credentials, so further ones are refused instead of queued.
const MAX_CONCURRENT_SIGN_INS: usize = 128;

/// Concurrency limits of the admin API.
pub struct ConcurrencyLimits {
    pub(crate) requests: Workers,
    pub(crate) queries: Workers,
    pub(crate) catch_ups: Workers,
    pub(crate) own_searches: Workers,
    pub(crate) sign_ins: Semaphore,
}

/// A concurrency limit: a request needs one of `count` permits, and waits if none is free.
pub(crate) struct Workers {
    count: usize,
    all: Arc<Semaphore>,
    /// A smaller semaphore for each caller that has requests, by the caller's verified name. Here, a share is the part
    /// of the limit that one caller may use. The requests own the semaphore, so it ends with the last of them.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// What a request holds while it runs: a permit of its caller's share, if it has one, and one of the common limit.
pub(crate) type Permits = [Option<OwnedSemaphorePermit>; 2];

/// Runs `work` on a blocking thread. It keeps the permits and runs to its end even if the client disconnects.
pub(crate) async fn run_blocking<T: Send + 'static>(
    permits: Permits,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let task = tokio::task::spawn_blocking(move || {
        let _permits = permits;
        work()
    });
    task.await
        .map_err(|_| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error; see the node's log"))
}

impl Default for ConcurrencyLimits {
    fn default() -> Self {
        Self {
            requests: Workers::new(MAX_CONCURRENT_REQUESTS),
            queries: Workers::new(MAX_CONCURRENT_QUERIES),
            catch_ups: Workers::new(MAX_CONCURRENT_CATCH_UPS),
            own_searches: Workers::new(MAX_OWN_SEARCHES),
            sign_ins: Semaphore::new(MAX_CONCURRENT_SIGN_INS),
        }
    }
}

impl Workers {
    fn new(count: usize) -> Self {
        Self { count, all: Arc::new(Semaphore::new(count)), shares: Mutex::default() }
    }

    /// Waits for a permit of the caller's own semaphore, and then for one of the common semaphore. A caller's excess
    /// requests wait at the first, so they delay nobody else. The request must hold both permits while it runs.
    pub(crate) async fn acquire(&self, principal: &Principal) -> Permits {
        // The other credentials do not tell operators apart, so only the common limit applies to them.
        let is_named = matches!(principal.credential, Credential::Token { .. } | Credential::Session { .. });
        self.acquire_as(is_named.then(|| principal.audit_name(""))).await
    }

    /// Like `acquire`, for the caller with this name.
    pub(crate) async fn acquire_as(&self, name: Option<String>) -> Permits {
        let own = match name {
            Some(name) => self.share(name).acquire_owned().await.ok(),
            None => None,
        };
        [own, Arc::clone(&self.all).acquire_owned().await.ok()]
    }

    /// Returns the caller's own semaphore, and creates it if the caller has no other request.
    fn share(&self, name: String) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&name).and_then(Weak::upgrade) {
            return share;
        }

        let share = Arc::new(Semaphore::new(max_share(self.count)));
        shares.retain(|_, other| other.strong_count() > 0);
        shares.insert(name, Arc::downgrade(&share));
        share
    }
}
