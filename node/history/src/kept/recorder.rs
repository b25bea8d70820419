//! Stores one Responses API request and its response in `Kept`, while the response passes to the client.
//!
//! A turn's input is stored when the recorder starts, and its output when the response is complete. If no stored output
//! refers to the input, dropping the recorder removes the input again. Each output *item* is also stored by itself,
//! because a client may refer to it by ID.
//!
//! If residency forbids this node to keep the turn, the recorder collects these entries and deposits them at another
//! node. The end of the response waits for that, so that the client can continue at once.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_api::objects::items;
use tollgate_api::objects::turns::{self, Label};
use tollgate_api::summary;

use super::handover::Keepers;
use super::policy::Policy;
use super::provenance::Provenance;
use super::wire::Placed;
use super::{Entry, Kept, input_id, is_half};
use crate::owner::Owner;

/// A request of the Responses API, before earlier turns were added and Guardrails changed it.
#[derive(Clone)]
pub struct NewTurn {
    pub body: Bytes,
    /// The kept turn that it continues.
    pub previous: Option<String>,
    /// The size of the conversation up to this request.
    pub conversation_bytes: usize,
    pub owner: Owner,
    pub provenance: Arc<Provenance>,
    /// `None` if this node may keep the turn.
    pub keepers: Option<Keepers>,
}

/// Keeps what belongs to one response.
pub struct Recorder {
    kept: Arc<Kept>,
    destination: Destination,
    owner: Owner,
    provenance: Arc<Provenance>,
    /// The IDs of this turn and the previous one, to write into the response. `None` if there is no room for the turn.
    /// Its items may still fit.
    label: Option<Label>,
    /// The request asks for compaction, so its output replaces the conversation.
    is_compaction: bool,
    /// Whether a stored output refers to the input, which must then stay.
    needs_input: bool,
}

enum Destination {
    ThisNode(Policy),
    Peer(Deposit),
}

/// What another node is to keep.
#[derive(Default)]
struct Deposit {
    keepers: Keepers,
    entries: Vec<Placed>,
    /// The end of the response, from the text that has the output.
    withheld: Option<Withheld>,
}

/// The client gets one of these, depending on whether the turn was kept.
struct Withheld {
    labelled: Vec<u8>,
    unlabelled: Vec<u8>,
}

impl Recorder {
    /// Keeps the input of the turn `id`. Returns `None` if the client wants nothing stored.
    pub fn start(kept: &Arc<Kept>, id: String, turn: NewTurn) -> Option<Self> {
        let NewTurn { body, previous, conversation_bytes, owner, provenance, keepers } = turn;
        let policy = kept.policy();
        if !items::may_store(&body) {
            return None;
        }
        let input = turns::input(&body)?;
        // The turn is kept only if its whole conversation fits. Otherwise it would evict its own earlier turns.
        let (has_room, destination) = match keepers {
            None => (policy.has_room_for(conversation_bytes), Destination::ThisNode(policy)),
            Some(keepers) => {
                let mut with_room = keepers.clone();
                let has_room = with_room.require_room_for(conversation_bytes);
                let keepers = if has_room { with_room } else { keepers };
                (has_room, Destination::Peer(Deposit { keepers, ..Deposit::default() }))
            }
        };

        let mut recorder = Self {
            kept: Arc::clone(kept),
            destination,
            owner,
            provenance,
            label: None,
            is_compaction: summary::is_requested(&body),
            needs_input: false,
        };
        if has_room && recorder.store(input_id(&id), input, previous.clone()) {
            recorder.label = Some(Label { id, previous });
        }
        Some(recorder)
    }

    /// Whether [`Self::finish`] has work to do.
    pub const fn deposits(&self) -> bool {
        matches!(self.destination, Destination::Peer(_))
    }

    /// Reads a whole response or one event, and returns what the client gets now.
    pub fn record(&mut self, text: Bytes) -> Bytes {
        if let Destination::Peer(Deposit { withheld: Some(withheld), .. }) = &mut self.destination {
            withheld.labelled.extend_from_slice(&text);
            withheld.unlabelled.extend_from_slice(&text);
            return Bytes::new();
        }
        for (id, item) in items::finished(&text) {
            // Items are only ever looked up by IDs that the gateway issued, so others are not stored.
            if items::node_of(&id).is_some() && !is_half(&id) {
                self.store(id, item.to_owned().into(), None);
            }
        }

        let Some(label) = &self.label else { return turns::mark_unstored(text) };
        let labelled = label.apply(text.clone());
        // A compaction that has failed cannot be continued, so its output is not stored.
        let output = labelled.output.filter(|output| !self.is_compaction || turns::has_compaction(output));
        let Some(output) = output else { return labelled.text };
        // The output of a compaction starts a new chain. Any other output follows the input.
        let follows_input = !self.is_compaction;
        let previous = follows_input.then(|| input_id(&label.id));
        if !self.store(label.id.clone(), output, previous) {
            return turns::mark_unstored(text);
        }
        self.needs_input = follows_input;

        let Destination::Peer(deposit) = &mut self.destination else { return labelled.text };
        deposit.withheld =
            Some(Withheld { labelled: labelled.text.into(), unlabelled: turns::mark_unstored(text).into() });
        Bytes::new()
    }

    /// Ends the response. If another node is to keep the turn, returns a future that deposits it there, and then gives
    /// the rest of the response.
    pub fn finish(&mut self) -> Option<BoxFuture<'static, Bytes>> {
        let Destination::Peer(deposit) = &mut self.destination else { return None };
        let Deposit { keepers, mut entries, withheld } = std::mem::take(deposit);
        if !self.needs_input
            && let Some(label) = &self.label
        {
            let input_id = input_id(&label.id);
            entries.retain(|placed| placed.id != input_id);
        }
        let kept = Arc::clone(&self.kept);
        Some(Box::pin(async move {
            let refused = kept.deposit(keepers, entries).await;
            let is_kept = !refused.iter().any(|placed| is_half(&placed.id));
            let Some(Withheld { labelled, unlabelled }) = withheld else { return Bytes::new() };
            Bytes::from(if is_kept { labelled } else { unlabelled })
        }))
    }

    /// Returns whether the entry is kept, or will be deposited.
    fn store(&mut self, id: String, json: Bytes, previous: Option<String>) -> bool {
        let entry = Entry { json, previous, provenance: Arc::clone(&self.provenance) };
        let placed = Placed { owner: self.owner, id, entry };
        match &mut self.destination {
            Destination::ThisNode(policy) => self.kept.insert(policy, placed),
            Destination::Peer(deposit) => {
                deposit.entries.push(placed);
                true
            }
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if !self.needs_input
            && let Some(label) = &self.label
        {
            self.kept.turns.remove(self.owner, &input_id(&label.id));
        }
    }
}
