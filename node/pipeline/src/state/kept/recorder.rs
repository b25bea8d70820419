//! Stores one Responses API request and its response in `Kept`, while the response passes to the client.
//!
//! A *turn* is a request with its response. Its input is stored when the recorder starts, and its output when the
//! response is complete. If no stored output refers to the input, dropping the recorder removes the input again. Each
//! output *item* is also stored by itself, because a client may refer to it by ID.

use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::objects::items;
use tollgate_api::objects::turns::{self, Label};
use tollgate_api::summary;

use super::{Author, Entry, Kept, input_id};
use crate::state::objects::ids::Owner;

/// A request of the Responses API, before earlier turns were added and Guardrails changed it.
#[derive(Clone)]
pub(crate) struct NewTurn {
    pub(crate) body: Bytes,
    /// The kept turn that it continues.
    pub(crate) previous: Option<String>,
    /// The size of the conversation up to this request.
    pub(crate) conversation_bytes: usize,
}

/// Keeps what belongs to one response.
pub(crate) struct Recorder {
    kept: Arc<Kept>,
    owner: Owner,
    author: Arc<Author>,
    /// The IDs of this turn and the previous one, to write into the response. `None` if there is no room for the turn.
    /// Its items may still fit.
    label: Option<Label>,
    /// The request asks for compaction, so its output replaces the conversation.
    is_compaction: bool,
    /// Whether a stored output refers to the input, which must then stay.
    needs_input: bool,
}

impl Recorder {
    /// Keeps the input of the turn `id`. Returns `None` if the client wants nothing stored.
    pub(crate) fn start(
        kept: &Arc<Kept>,
        owner: Owner,
        author: Author,
        id: String,
        turn: NewTurn,
    ) -> Option<Self> {
        let NewTurn { body, previous, conversation_bytes } = turn;
        if !items::may_store(&body) {
            return None;
        }
        let author = Arc::new(author);
        let input =
            Entry { json: turns::input(&body)?, previous: previous.clone(), author: Arc::clone(&author) };
        // The turn is kept only if its whole conversation fits. Otherwise it would evict its own earlier turns.
        let is_kept =
            kept.turns.has_room_for(conversation_bytes) && kept.turns.insert(owner, input_id(&id), input);
        let label = is_kept.then_some(Label { id, previous });
        let is_compaction = summary::is_requested(&body);
        Some(Self { kept: Arc::clone(kept), owner, author, label, is_compaction, needs_input: false })
    }

    /// Reads a whole response or one event, and returns it as the client gets it.
    pub(crate) fn record(&mut self, text: Bytes) -> Bytes {
        for (id, item) in items::finished(&text) {
            // Items are only ever looked up by IDs that the gateway issued, so others are not stored.
            if items::node_of(&id).is_some() {
                self.kept.items.insert(self.owner, id, self.entry(item.to_owned().into(), None));
            }
        }
        let Some(label) = &self.label else { return text };
        let labelled = label.apply(text);
        if let Some(output) = labelled.output {
            // A compaction that has failed cannot be continued, so its output is not stored.
            if self.is_compaction && !turns::has_compaction(&output) {
                return labelled.text;
            }
            // The output of a compaction starts a new chain. Any other output follows the input.
            let follows_input = !self.is_compaction;
            let previous = follows_input.then(|| input_id(&label.id));
            let is_kept = self.kept.turns.insert(self.owner, label.id.clone(), self.entry(output, previous));
            self.needs_input = is_kept && follows_input;
        }
        labelled.text
    }

    fn entry(&self, json: Bytes, previous: Option<String>) -> Entry {
        Entry { json, previous, author: Arc::clone(&self.author) }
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
