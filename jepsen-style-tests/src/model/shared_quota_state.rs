//! A quota state that many model states share. Most states differ only in their nodes and network, so each distinct
//! quota state is serialized, checked and given each command only once.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::{Serialize, Serializer};
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, Outcome, QuotaState};

use crate::fixtures::snapshot;

/// The cache of transitions is cleared when it has this many. A larger cache costs more in page faults than it saves.
const MAX_TRANSITIONS: usize = 10_000;

/// An immutable quota state, identified by a hash of its snapshot.
#[derive(Clone)]
pub(super) struct SharedQuotaState {
    quota_state: Arc<QuotaState>,
    /// A 128-bit hash of the snapshot. Quota states with the same fingerprint count as equal.
    pub(super) fingerprint: [u64; 2],
    /// Whether the quota state's invariants hold.
    pub(super) is_valid: bool,
}

/// The next quota state and the command's outcome, which is `None` if an assertion failed.
type Transition = (SharedQuotaState, Option<Outcome>);

thread_local! {
    /// The cached results of `apply`. A key is the serialized fingerprint, command, time and fault.
    static TRANSITIONS: RefCell<HashMap<Vec<u8>, Transition>> = RefCell::default();
}

impl SharedQuotaState {
    pub(super) fn new(quota_state: QuotaState) -> Self {
        let bytes = snapshot(&quota_state);
        // The hasher yields 64 bits, so it runs twice with different salts.
        let fingerprint = [0_u8, 1].map(|salt| {
            let mut hasher = DefaultHasher::new();
            (salt, &bytes).hash(&mut hasher);
            hasher.finish()
        });
        Self { is_valid: quota_state.check().is_ok(), quota_state: Arc::new(quota_state), fingerprint }
    }

    /// Applies a command to a copy of the quota state, or returns the cached result. `fault` is a deliberate bug that
    /// is enabled in the quota state's code for this one command.
    pub(super) fn apply(&self, command: &Command, at: Timestamp, fault: Option<PlantedFault>) -> Transition {
        let key = super::serialize(&(self, command, at, fault.map(|fault| fault as u8)));
        TRANSITIONS.with_borrow_mut(|transitions| {
            if transitions.len() >= MAX_TRANSITIONS {
                transitions.clear();
            }
            let transition = transitions.entry(key).or_insert_with(|| {
                let mut quota_state = QuotaState::clone(self);
                crate::planted::plant(fault);
                let applied = catch_unwind(AssertUnwindSafe(|| quota_state.apply(command, at)));
                crate::planted::plant(None);
                match applied {
                    Ok(applied) => (Self::new(quota_state), Some(applied.outcome)),
                    Err(_panic) => (self.clone(), None),
                }
            });
            transition.clone()
        })
    }
}

impl Deref for SharedQuotaState {
    type Target = QuotaState;

    fn deref(&self) -> &QuotaState {
        &self.quota_state
    }
}

/// Only the fingerprint is serialized, because the search uses the bytes only to compare states.
impl Serialize for SharedQuotaState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.fingerprint.serialize(serializer)
    }
}
