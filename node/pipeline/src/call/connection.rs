//! Counts a client's connection toward its consumer's limit, so that one consumer cannot hold all of a node's
//! connections.
//!
//! The consumer (`Principal`) is unknown when a connection is accepted. The first request that authenticates on it
//! *claims* it, which takes one permit from that consumer's share of the connection pool.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics::gauge;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tollgate_telemetry::metrics::CLIENT_CONNECTIONS;

use crate::pools::{Full, Permit, Pool, Principal};

/// An open connection, for as long as any task uses it.
pub struct Connection {
    /// Empty until the connection is claimed, so that connections without a request reduce nobody's share.
    permit: Mutex<Permit>,
    is_claimed: AtomicBool,
    refused: Notify,
    /// Dropping this lets the listener accept another connection.
    _accepted: OwnedSemaphorePermit,
}

impl Connection {
    pub fn new(pool: &Arc<Pool>, accepted: OwnedSemaphorePermit) -> Arc<Self> {
        gauge!(CLIENT_CONNECTIONS).increment(1);
        Arc::new(Self {
            permit: Mutex::new(pool.empty_permit()),
            is_claimed: AtomicBool::new(false),
            refused: Notify::new(),
            _accepted: accepted,
        })
    }

    /// Completes when the connection must close, because its principal has too many.
    pub async fn refused(&self) {
        self.refused.notified().await;
    }

    /// Counts the connection toward the share of `principal`, unless it has been claimed already.
    pub(crate) fn claim(&self, principal: &Principal) -> Result<(), Full> {
        if self.is_claimed.load(Ordering::Relaxed) {
            return Ok(());
        }

        let mut permit = self.permit.lock();
        // A concurrent request may have claimed the connection since the check above.
        if permit.amount() == 0 {
            let claimed = permit.assign(principal).and_then(|()| permit.grow(1));
            if claimed.is_err() {
                self.refused.notify_one();
                return claimed;
            }
        }
        self.is_claimed.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        gauge!(CLIENT_CONNECTIONS).decrement(1);
    }
}
