//! Keeps Responses API conversations in memory, so that clients can continue them even if the provider stores nothing.
//!
//! - An *item* is one element of a response's `output`. A client may send it back by its ID. The values that
//!   Guardrails have masked are kept as items too, under an owner that no client has.
//! - A *turn* is a request with its response, which a client may continue with `previous_response_id`. It is kept as
//!   two *parts*, the input and the output. Each part names the one before it, so a conversation is a chain.
//!
//! An ID names the node that issued it. Other nodes fetch what they need and keep copies (`kept_peers`), and a node that
//! stops passes everything to a peer ([`handover`]).

pub(crate) mod handover;
pub(crate) mod recorder;
mod shelf;
pub(super) mod wire;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tollgate_logs::pseudonym::{CallerNames, Pseudonymizer};
use tollgate_ratelimit::time::HOUR_MS;

pub(crate) use self::shelf::ENTRY_BYTES;
use self::shelf::Shelf;
use super::objects::ids::Owner;

const MAX_ITEM_BYTES: usize = 64 * 1024 * 1024;
/// OpenAI keeps a response for this long ("Conversation state" in its guides).
const MAX_AGE_MS: u64 = 30 * 24 * HOUR_MS;

/// The items and turns of this node.
pub(crate) struct Kept {
    pub(crate) items: Shelf,
    pub(crate) turns: Shelf,
    pub(super) handover: handover::Outgoing,
}

/// An item, or a part of a turn.
#[derive(Clone)]
pub(crate) struct Entry {
    /// The item, or the array of a part's items.
    pub(crate) json: Bytes,
    /// The ID of the part before this one.
    pub(crate) previous: Option<String>,
    pub(crate) author: Arc<Author>,
}

/// The request that an entry is from, so that `tollgate pseudonymize` finds the entry.
#[derive(Serialize, Deserialize)]
pub(crate) struct Author {
    pub(crate) names: CallerNames,
    pub(crate) time_ms: u64,
}

impl Kept {
    pub(crate) fn new(max_turn_bytes: usize) -> Self {
        Self {
            items: Shelf::new(MAX_ITEM_BYTES),
            turns: Shelf::new(max_turn_bytes),
            handover: handover::Outgoing::default(),
        }
    }

    /// Removes a person's entries.
    pub(crate) fn erase(&self, person: &Pseudonymizer) {
        self.remove_by_author(|author| {
            person.erases(author.time_ms, author.names.each_ref().map(String::as_str))
        });
    }

    pub(crate) fn remove_expired(&self, now_ms: u64) {
        self.remove_by_author(|author| now_ms.saturating_sub(author.time_ms) > MAX_AGE_MS);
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

    fn remove_by_author(&self, is_removed: impl Fn(&Author) -> bool) {
        for shelf in [&self.items, &self.turns] {
            // The names are checked without the lock, because that hashes them.
            for (owner, id, entry) in shelf.entries() {
                if is_removed(&entry.author) {
                    shelf.remove(owner, &id);
                }
            }
        }
    }
}

/// The ID of a turn's input. The output has the ID of the turn.
fn input_id(turn_id: &str) -> String {
    format!("{turn_id}_input")
}
