//! The entries and claims of the keys whose home is this node.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Entry, Found, Hit, Holder, Key, Lookup, Miss, Mode, PolicyVersion};
use crate::kept::provenance::Provenance;
use crate::shelf::{Shelf, Stored};

/// The max number of claims that a lookup waits for. Each holder may be refused in turn, for example by its budget.
const MAX_AWAITED_CLAIMS: usize = 3;

pub(super) struct Store {
    shelf: Shelf<Arc<Shelved>>,
    /// It is locked while an entry is looked up or stored, so that a lookup finds either the claim or its entry.
    claims: Mutex<Claims>,
}

#[derive(Default)]
struct Claims {
    open: HashMap<Key, watch::Receiver<Outcome>>,
    /// The number of erasures so far. A lookup that began before one stores nothing, because it may be that person's.
    erasures: u64,
}

struct Shelved {
    entry: Entry,
    policy: PolicyVersion,
    provenance: Provenance,
    stored: Instant,
    ttl: Duration,
}

/// How a claim has ended.
#[derive(Clone)]
enum Outcome {
    Open,
    Response(Entry),
    NoResponse,
}

/// A claim on a key of this node.
pub(super) struct Claim {
    store: Arc<Store>,
    lookup: Lookup,
    /// [`Claims::erasures`] when the lookup began.
    erasures: u64,
    outcome: watch::Sender<Outcome>,
}

/// The result of one look at a key.
enum Look {
    Found(Found),
    Claimed(watch::Receiver<Outcome>),
}

impl Stored for Arc<Shelved> {
    fn bytes(&self) -> usize {
        let headers = self.entry.headers.iter().map(|(name, value)| name.len() + value.len());
        let names = self.provenance.author.names.iter().map(String::len);
        size_of::<Shelved>()
            + self.entry.body.len()
            + self.policy.name.len()
            + headers.chain(names).sum::<usize>()
            + self.provenance.bytes()
    }
}

impl Store {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { shelf: Shelf::new(max_bytes), claims: Mutex::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.shelf.bytes()
    }

    /// Returns the key's entry or a claim on it. While another lookup has the claim, waits for its response.
    pub(super) async fn look_up(self: &Arc<Self>, lookup: Lookup) -> Found {
        let deadline = tokio::time::Instant::now() + lookup.max_wait;
        let erasures = self.claims.lock().erasures;
        for _ in 0..MAX_AWAITED_CLAIMS {
            let mut claim = match self.look(&lookup, erasures, Instant::now()) {
                Look::Found(found) => return found,
                Look::Claimed(claim) => claim,
            };
            let ending = claim.wait_for(|outcome| !matches!(outcome, Outcome::Open));
            let Ok(ending) = tokio::time::timeout_at(deadline, ending).await else { break };
            match ending.as_deref() {
                Ok(Outcome::Response(entry)) => {
                    return Found::Hit(Hit { entry: entry.clone(), age: Duration::ZERO, is_collapsed: true });
                }
                Ok(Outcome::NoResponse | Outcome::Open) => break,
                Err(_holder_has_left) => {}
            }
        }
        Found::Miss(Miss::Absent, None)
    }

    /// Removes the entries whose provenance is erased, and lets no open claim store one.
    pub(super) fn erase(&self, is_erased: impl Fn(&Provenance) -> bool) {
        self.claims.lock().erasures += 1;
        self.shelf.remove_all_if(|shelved| is_erased(&shelved.provenance));
    }

    pub(super) fn remove_of_policies(&self, policies: &HashSet<PolicyVersion>) {
        for owner in self.shelf.owners() {
            self.shelf.remove_if(owner, |_, shelved| policies.contains(&shelved.policy));
        }
    }

    pub(super) fn remove_expired(&self, now: Instant) {
        for owner in self.shelf.owners() {
            self.shelf.remove_if(owner, |_, shelved| now.duration_since(shelved.stored) >= shelved.ttl);
        }
    }

    fn look(self: &Arc<Self>, lookup: &Lookup, erasures: u64, now: Instant) -> Look {
        let id = hex::encode(lookup.key);
        let mut claims = self.claims.lock();
        let mut miss = Miss::Absent;
        if let Some((_, shelved)) = self.shelf.get(&[lookup.owner], &id) {
            let age = now.duration_since(shelved.stored);
            if lookup.mode != Mode::Refresh && age < shelved.ttl && age <= lookup.max_age {
                return Look::Found(Found::Hit(Hit {
                    entry: shelved.entry.clone(),
                    age,
                    is_collapsed: false,
                }));
            }
            miss = Miss::Stale;
        }
        match (lookup.mode, claims.open.get(&lookup.key)) {
            (Mode::ReadOnly, _) => return Look::Found(Found::Miss(miss, None)),
            (Mode::Normal, Some(claim)) => return Look::Claimed(claim.clone()),
            (Mode::Normal, None) | (Mode::Refresh, _) => {}
        }

        // The old entry goes now, so that a repeat of this request gets its response and not the one that it rejected.
        self.shelf.remove(lookup.owner, &id);
        let (outcome, receiver) = watch::channel(Outcome::Open);
        claims.open.insert(lookup.key, receiver);
        let claim = Claim { store: Arc::clone(self), lookup: lookup.clone(), erasures, outcome };
        Look::Found(Found::Miss(miss, Some(super::Claim(Holder::Local(Box::new(claim))))))
    }
}

impl Claim {
    pub(super) fn finish(self, entry: Option<Entry>) {
        let Lookup { key, policy, owner, provenance, ttl, .. } = &self.lookup;
        let mut claims = self.store.claims.lock();
        let entry = entry.filter(|_| claims.erasures == self.erasures);
        if self.close(&mut claims)
            && let Some(entry) = entry.clone()
        {
            let shelved = Shelved {
                entry,
                policy: policy.clone(),
                provenance: provenance.clone(),
                stored: Instant::now(),
                ttl: *ttl,
            };
            self.store.shelf.insert(*owner, hex::encode(key), Arc::new(shelved));
        }
        drop(claims);
        self.outcome.send_replace(entry.map_or(Outcome::NoResponse, Outcome::Response));
    }

    /// Removes the claim from the open ones. Returns `false` if it is not among them, because a refresh has replaced it.
    fn close(&self, claims: &mut Claims) -> bool {
        let key = &self.lookup.key;
        let is_open = claims.open.get(key).is_some_and(|open| open.same_channel(&self.outcome.subscribe()));
        if is_open {
            claims.open.remove(key);
        }
        is_open
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.close(&mut self.store.claims.lock());
    }
}

#[cfg(test)]
#[path = "store_test.rs"]
mod tests;
