//! Keeps Responses API conversations in memory, so that clients can continue them even if the provider stores nothing.
//!
//! - An *item* is one element of a response's `output`. A client may send it back by its ID. The values that
//!   Guardrails have masked are kept as items too, under an owner that no client has.
//! - A *turn* is a request with its response, which a client may continue with `previous_response_id`. It is kept as
//!   two *halves*, the input and the output. Each half names the one before it, so a conversation is a chain.
//!
//! An ID names the node that issued it. Other nodes fetch what they need and keep copies (`kept_peers`). A node passes
//! entries to a peer when it stops, or if residency forbids it to keep them ([`handover`]).
//!
//! Every entry is stored by [`Kept::insert`], which applies the node's [`policy`] and the recent erasures.

mod deletion;
pub(crate) mod handover;
pub(crate) mod policy;
pub mod provenance;
pub(crate) mod queries;
pub mod recorder;
pub mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use tollgate_api::objects::turns;
use tollgate_cluster::member::Member;
use tollgate_config::Config;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_ratelimit::time::HOUR_MS;
use tollgate_runtime::clock::unix_ms;

use self::policy::Policy;
use self::provenance::Provenance;
use self::wire::Placed;
use super::residency::NodeLabels;
use crate::owner::Owner;
pub use crate::shelf::ENTRY_BYTES;
use crate::shelf::{Shelf, Stored};

const MAX_ITEM_BYTES: usize = 64 * 1024 * 1024;
/// OpenAI keeps a response for this long ("Conversation state" in its guides).
const MAX_AGE_MS: u64 = 30 * 24 * HOUR_MS;
/// How many erasures are remembered for the entries that are on their way, and for how long.
const MAX_RECENT_ERASURES: usize = 256;
const RECENT_ERASURE_MS: u64 = HOUR_MS;

/// A node's ID and address.
pub(crate) type Peer = (u64, String);

/// The items and turns of this node.
pub struct Kept {
    items: Shelf<Entry>,
    turns: Shelf<Entry>,
    member: Arc<Member>,
    config: Config,
    settings: Settings,
    /// The recent erasures with their times, oldest first. A response or a copy may arrive after an erasure has run.
    erasures: RwLock<VecDeque<(u64, Pseudonymizer)>>,
    unfinished_deletions: deletion::Unfinished,
    outgoing: handover::Outgoing,
    peer_policies: policy::Replies,
}

/// The node's flags.
pub(crate) struct Settings {
    pub(crate) max_turn_bytes: usize,
    pub(crate) content_labels: BTreeMap<String, String>,
}

/// An item, or a half of a turn.
#[derive(Clone)]
pub struct Entry {
    /// The item, or the array of a half's items.
    pub json: Bytes,
    /// The ID of the half before this one.
    pub previous: Option<String>,
    pub provenance: Arc<Provenance>,
}

impl Entry {
    /// The memory that the entry takes, besides [`ENTRY_BYTES`].
    pub fn bytes(&self) -> usize {
        self.json.len() + self.provenance.bytes()
    }
}

impl Stored for Entry {
    fn bytes(&self) -> usize {
        Self::bytes(self)
    }
}

impl Kept {
    pub(crate) fn new(member: Arc<Member>, config: Config, settings: Settings) -> Self {
        Self {
            items: Shelf::new(MAX_ITEM_BYTES),
            turns: Shelf::new(settings.max_turn_bytes),
            member,
            config,
            settings,
            erasures: RwLock::default(),
            unfinished_deletions: deletion::Unfinished::default(),
            outgoing: handover::Outgoing::default(),
            peer_policies: policy::Replies::default(),
        }
    }

    /// What this node may keep.
    pub fn policy(&self) -> Policy {
        let Settings { max_turn_bytes, content_labels } = &self.settings;
        let region = &self.member.node.member().region;
        let labels = NodeLabels::new(content_labels, region, &self.config.latest().snapshot);
        Policy { labels, max_turn_bytes: *max_turn_bytes }
    }

    /// The entry and its owner, if that is one of `owners`.
    pub fn get(&self, owners: &[Owner], id: &str) -> Option<Placed> {
        let (owner, entry) = self.shelf(id).get(owners, id)?;
        Some(Placed { owner, id: id.to_owned(), entry })
    }

    /// Stores an entry, unless its author has been erased meanwhile. Returns `false` if `policy`, which is this node's
    /// own, refuses it.
    pub fn insert(&self, policy: &Policy, placed: Placed) -> bool {
        if !policy.accepts(&placed) {
            return false;
        }
        let Placed { owner, id, entry } = placed;
        // The lock is held until the entry is stored, so an erasure is either listed here or finds the entry.
        let erasures = self.erasures.read();
        let is_erased = erasures.iter().any(|(at_ms, person)| entry.provenance.names(person, *at_ms));
        is_erased || self.shelf(&id).insert(owner, id, entry)
    }

    /// Decodes the first entry of `rest`, and advances past it. Returns `None` if `rest` has no whole entry.
    pub(crate) fn decode(&self, rest: &mut &[u8]) -> Option<Placed> {
        Placed::decode(rest, &self.config.latest().snapshot)
    }

    /// Removes a person's entries, and those that may repeat them.
    pub(crate) fn erase(&self, person: &Pseudonymizer) {
        {
            let mut erasures = self.erasures.write();
            if erasures.len() == MAX_RECENT_ERASURES {
                erasures.pop_front();
            }
            erasures.push_back((unix_ms(), person.clone()));
        }
        self.remove_by_provenance(|provenance| provenance.names(person, u64::MAX));
    }

    pub(crate) fn remove_expired(&self, now_ms: u64) {
        let is_recent = |(at_ms, _): &(u64, Pseudonymizer)| now_ms.saturating_sub(*at_ms) < RECENT_ERASURE_MS;
        self.erasures.write().retain(is_recent);
        self.remove_by_provenance(|provenance| now_ms.saturating_sub(provenance.author.time_ms) > MAX_AGE_MS);
    }

    /// Removes a turn of one of `owners` with its items, and returns whether this node had the turn.
    pub(super) fn delete(&self, owners: &[Owner], id: &str) -> bool {
        // The IDs of a turn's items contain its stem: for the turn `resp_abc`, that is `_abc_`.
        let stem = format!("{}_", id.trim_start_matches("resp"));
        let mut had_turn = false;
        for owner in owners {
            had_turn |= self.turns.remove(*owner, id);
            self.turns.remove(*owner, &input_id(id));
            self.items.remove_if(*owner, |item_id, _| item_id.contains(&stem));
        }
        had_turn
    }

    fn remove_by_provenance(&self, is_removed: impl Fn(&Provenance) -> bool) {
        for shelf in [&self.items, &self.turns] {
            shelf.remove_all_if(|entry| is_removed(&entry.provenance));
        }
    }

    fn shelf(&self, id: &str) -> &Shelf<Entry> {
        if is_half(id) { &self.turns } else { &self.items }
    }
}

/// Whether an ID is that of a turn's input or output, and not of an item.
pub fn is_half(id: &str) -> bool {
    turns::is_kept(id)
}

/// The ID of a turn's input. The output has the ID of the turn.
fn input_id(turn_id: &str) -> String {
    format!("{turn_id}_input")
}
