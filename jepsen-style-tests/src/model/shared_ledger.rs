//! A ledger that many model states share. Most states differ only in their nodes and network, so each distinct ledger
//! is serialized, checked and given each command only once.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::{Serialize, Serializer};
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, Ledger, Outcome};

use crate::fixtures::snapshot;

/// The cache of transitions is cleared when it has this many. A larger cache costs more in page faults than it saves.
const MAX_TRANSITIONS: usize = 10_000;

/// An immutable ledger, identified by a hash of its snapshot.
#[derive(Clone)]
pub(super) struct SharedLedger {
    ledger: Arc<Ledger>,
    pub(super) fingerprint: [u64; 2],
    /// Whether the ledger's invariants hold.
    pub(super) is_valid: bool,
}

/// The next ledger and the command's outcome, which is `None` if an assertion failed.
type Transition = (SharedLedger, Option<Outcome>);

thread_local! {
    /// By the serialized ledger, command, time and fault.
    static TRANSITIONS: RefCell<HashMap<Vec<u8>, Transition>> = RefCell::default();
}

impl SharedLedger {
    pub(super) fn new(ledger: Ledger) -> Self {
        let bytes = snapshot(&ledger);
        let fingerprint = [0_u8, 1].map(|salt| {
            let mut hasher = DefaultHasher::new();
            (salt, &bytes).hash(&mut hasher);
            hasher.finish()
        });
        Self { is_valid: ledger.check().is_ok(), ledger: Arc::new(ledger), fingerprint }
    }

    /// Applies a command to a copy of the ledger, with `fault` planted if it is given.
    pub(super) fn apply(&self, command: &Command, at: Timestamp, fault: Option<PlantedFault>) -> Transition {
        let key = super::serialize(&(self, command, at, fault.map(|fault| fault as u8)));
        TRANSITIONS.with_borrow_mut(|transitions| {
            if transitions.len() >= MAX_TRANSITIONS {
                transitions.clear();
            }
            let transition = transitions.entry(key).or_insert_with(|| {
                let mut ledger = Ledger::clone(self);
                crate::planted::plant(fault);
                let applied = catch_unwind(AssertUnwindSafe(|| ledger.apply(command, at)));
                crate::planted::plant(None);
                match applied {
                    Ok(applied) => (Self::new(ledger), Some(applied.outcome)),
                    Err(_panic) => (self.clone(), None),
                }
            });
            transition.clone()
        })
    }
}

impl Deref for SharedLedger {
    type Target = Ledger;

    fn deref(&self) -> &Ledger {
        &self.ledger
    }
}

impl Serialize for SharedLedger {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.fingerprint.serialize(serializer)
    }
}
