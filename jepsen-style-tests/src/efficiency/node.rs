//! A simulated node and its requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::wallet::{Settings, Ticket, Wallet, WalletReservation};

use super::load::Request;

/// A real wallet, the requests that wait for it, and its polling state.
pub(super) struct Node {
    pub(super) wallet: Arc<Wallet>,
    pub(super) waiting: BTreeMap<Ticket, Waiting>,
    pub(super) has_batch_in_flight: bool,
    pub(super) is_poll_scheduled: bool,
}

/// A request that waits for a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) request: Request,
    pub(super) since_ms: u64,
}

/// An in-flight request.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) reservation: WalletReservation,
    pub(super) request: Request,
    /// The index of the window that is charged.
    pub(super) window: u64,
}

impl Node {
    pub(super) fn new(session: SessionId) -> Self {
        let wallet = Wallet::new(session, Settings::default());
        Self { wallet, waiting: BTreeMap::new(), has_batch_in_flight: false, is_poll_scheduled: false }
    }
}
