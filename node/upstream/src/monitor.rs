//! Tracks the health of one address of a backend, for all workers.
//!
//! The rules are in `tollgate_routing`'s [`AddressHealth`], which has no clock and no lock. A [`Monitor`] adds both.
//! Each attempt at the address gets an [`Observation`], through which it reports its first output and its outcome.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use parking_lot::Mutex;
use tollgate_routing::health::{AddressHealth, Outcome, Request, Ticket};
use tollgate_routing::stable_hash;

use crate::pauses::Pauses;

/// The health of one address of a backend.
#[derive(Debug)]
pub struct Monitor {
    id: u32,
    /// Locked only for a few steps of arithmetic.
    health: Mutex<AddressHealth>,
    /// The pauses that the server has asked for.
    pub pauses: Pauses,
}

/// Reports one attempt to its address's health. Only the first outcome counts, and dropping it means that nobody waits
/// for the response any more.
#[derive(Debug)]
pub struct Observation {
    monitor: Arc<Monitor>,
    /// Identifies the attempt to the health model.
    ticket: Ticket,
    has_output: AtomicBool,
    has_ended: AtomicBool,
}

/// Reports that a client has given up on an attempt that goes on without it.
#[derive(Debug)]
pub struct Abandonment {
    monitor: Arc<Monitor>,
    ticket: Ticket,
}

impl Monitor {
    /// `name` consists of the backend's name and the address.
    pub(crate) fn new(name: &str) -> Arc<Self> {
        Arc::new(Self { id: stable_hash(name.bytes()), health: Mutex::default(), pauses: Pauses::default() })
    }

    /// Identifies the address of this backend on all nodes.
    pub const fn id(&self) -> u32 {
        self.id
    }

    /// Calls `action` with the health model and the time on its clock.
    pub fn with<T>(&self, action: impl FnOnce(&mut AddressHealth, u64) -> T) -> T {
        static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
        let now_ms = u64::try_from(EPOCH.elapsed().as_millis()).unwrap_or(u64::MAX);
        action(&mut self.health.lock(), now_ms)
    }

    /// Starts an attempt.
    pub fn observe(self: &Arc<Self>, request: &Request<'_>) -> Observation {
        let ticket = self.with(|health, now_ms| health.begin(request, now_ms));
        Observation {
            monitor: Arc::clone(self),
            ticket,
            has_ended: AtomicBool::new(false),
            has_output: AtomicBool::new(false),
        }
    }
}

impl Observation {
    /// The address of the attempt.
    pub fn monitor(&self) -> &Monitor {
        &self.monitor
    }

    /// Records that output has arrived. After the first call, this takes no lock.
    pub fn output(&self) {
        if self.has_output.load(Ordering::Relaxed) {
            return;
        }
        self.has_output.store(true, Ordering::Relaxed);
        self.monitor.with(|health, now_ms| health.output(&self.ticket, now_ms));
    }

    /// Like `output`, for a response that has arrived whole. `tokens` is its length, if the provider reports it.
    pub fn whole_output(&self, tokens: Option<u64>) {
        let Some(tokens) = tokens else { return self.output() };
        self.has_output.store(true, Ordering::Relaxed);
        self.monitor.with(|health, now_ms| health.whole_output(&self.ticket, tokens, now_ms));
    }

    /// Records how the attempt has ended.
    pub fn end(&self, outcome: Outcome) {
        if !self.has_ended.swap(true, Ordering::Relaxed) {
            self.monitor.with(|health, now_ms| health.end(self.ticket, outcome, now_ms));
        }
    }

    /// Returns a handle with which the client's connection, which does not own the attempt, reports a disconnect.
    pub fn abandonment(&self) -> Abandonment {
        Abandonment { monitor: Arc::clone(&self.monitor), ticket: self.ticket }
    }
}

impl Abandonment {
    /// Does nothing if the attempt has ended.
    pub fn report(self) {
        self.monitor.with(|health, now_ms| health.give_up(self.ticket, now_ms));
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        self.end(Outcome::Abandoned);
    }
}
