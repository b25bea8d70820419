//! Hands a call's prompts and responses to the ContentLogs that cover it. A ContentLog is a policy that stores such
//! content. If it is *required*, a request that cannot be recorded is refused.
//!
//! A Guardrail may *mask* a value in a prompt, such as an email address: the provider gets a placeholder instead. Where
//! the response repeats the placeholder, the gateway *restores* the value for the client. ContentLogs must not store
//! the value. So a prompt is recorded after masking, and a response gets its placeholders back before it is recorded.

use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Endpoint;
use tollgate_crds::{Allowlist, ContentLog, Snapshot};
use tollgate_history::kept::provenance::{Author, Provenance};
use tollgate_history::residency::NodeLabels;
use tollgate_identity::consumer::key_name;
use tollgate_logs::content::{Allowance, ContentStore, Direction, Extent, Header, Share};
use tollgate_runtime::clock;
use tollgate_telemetry::context::Residency;
use tollgate_telemetry::guardrails::PendingCheck;

use crate::call::caller::Caller;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::steps::guardrails::Guard;

/// The ContentLogs of one call or session.
pub(crate) struct Recorder {
    pub(crate) store: Arc<ContentStore>,
    pub(crate) policies: Vec<Arc<ContentLog>>,
    /// The metadata of this call's records, such as the consumer and the model.
    pub(crate) header: Header,
    pub(crate) endpoint: Option<Endpoint>,
    /// Nothing is recorded if this node must not store the caller's content.
    pub(crate) residency: Residency,
    /// Set if the content also goes into the request's tracing span. The `PendingCheck` delays that span until the
    /// response has been collected, and carries the content to it. The `Allowance` is the memory limit for the content
    /// of all spans.
    pub(crate) span: Option<(Arc<PendingCheck>, Allowance)>,
}

/// Collects a response, and records as much as there is when it is dropped.
pub(crate) struct ResponseRecorder {
    recorder: Arc<Recorder>,
    /// The call's Guardrails, which know the masked values and their placeholders.
    pub(crate) guard: Option<Arc<Guard>>,
    body: Vec<u8>,
    /// Whether `body` is the whole response, is truncated, or is omitted.
    pub(crate) extent: Extent,
    /// The part of the content store's memory limit that `body` occupies. This `Share` is unrelated to budgets.
    memory: Share,
}

/// The names under which a call's content is stored: its consumer, API key, user and end user.
pub(crate) fn author(caller: &Caller) -> Author {
    let consumer = caller.consumer.name();
    let known = caller.consumer.authenticated();
    let key = key_name(consumer, caller.api_key.as_deref()).unwrap_or_default();
    let user = known.and_then(|known| known.user.clone()).unwrap_or_default();
    let end_user = caller.end_user.clone().unwrap_or_default();
    let time_ms = clock::unix_ms();
    Author { names: [consumer.to_owned(), key.to_owned(), user, end_user], time_ms }
}

/// Whose content a call has, before anything is added that it refers to.
pub(crate) fn provenance(caller: &Caller) -> Provenance {
    Provenance::new(author(caller), caller.allowlists())
}

/// Whether this node may store the caller's content on its disk, in its content export and in its traces.
pub(crate) fn residency(gateway: &Gateway, snapshot: &Snapshot, caller: &Caller) -> Residency {
    if !caller.allowlists().any(Allowlist::limits_labels) {
        return Residency::Allowed;
    }
    let region = &gateway.member.node.member().region;
    let labels = NodeLabels::new(&gateway.history.content_labels, region, snapshot);
    if caller.allowlists().all(|allowed| labels.satisfy(allowed)) {
        Residency::Allowed
    } else {
        Residency::Forbidden
    }
}

impl Recorder {
    /// Records a request's body. Returns whether any ContentLog has taken it, and fails if a required one is full.
    pub(crate) fn request(&self, body: &[u8]) -> Result<bool, Refusal> {
        if self.residency == Residency::Forbidden
            && let Some(policy) = self.policies.iter().find(|policy| policy.is_required)
        {
            return Err(Refusal::NotRecordedHere { policy: policy.name.to_string() });
        }
        let is_full =
            |policy: &&Arc<ContentLog>| policy.is_required && !self.store.has_room(policy, body.len());
        if let Some(policy) = self.policies.iter().find(is_full) {
            return Err(Refusal::NotRecorded { policy: policy.name.to_string() });
        }
        Ok(self.record(Direction::Request, body, Extent::Whole))
    }

    /// Starts to collect a response. `guard` masks the values that it has restored for the client.
    pub(crate) fn response(self: &Arc<Self>, guard: Option<Arc<Guard>>) -> ResponseRecorder {
        // The vectors in an embeddings response would fill the store, so its record has no body.
        let extent =
            if self.endpoint == Some(Endpoint::Embeddings) { Extent::Omitted } else { Extent::Whole };
        ResponseRecorder {
            recorder: Arc::clone(self),
            guard,
            body: Vec::new(),
            extent,
            memory: self.store.memory.take(0),
        }
    }

    /// The most bytes of a body that any of the ContentLogs keeps.
    fn max_bytes(&self) -> usize {
        self.policies.iter().map(|policy| policy.max_bytes).max().unwrap_or(0)
    }

    /// Hands a body to each ContentLog and to the span. Returns whether any ContentLog has taken it.
    fn record(&self, direction: Direction, body: &[u8], extent: Extent) -> bool {
        if self.residency == Residency::Forbidden {
            self.store.count_dropped();
            return false;
        }
        let kept = &body[..body.len().min(self.max_bytes())];
        // A body that is not UTF-8 is omitted. An error without a length only means that the last character is cut off.
        let is_binary = std::str::from_utf8(kept).is_err_and(|error| error.error_len().is_some());
        let extent = if is_binary {
            Extent::Omitted
        } else if kept.len() < body.len() {
            Extent::Truncated
        } else {
            extent
        };
        let body = if is_binary { Bytes::new() } else { Bytes::copy_from_slice(kept) };

        if let Some((check, memory)) = &self.span
            && memory.has_room(body.len())
        {
            check.with_content(|content| {
                // The conventions are the attribute formats in which the span shows the content.
                content.conventions = self.policies.iter().flat_map(|policy| policy.spans.clone()).collect();
                content.endpoint = self.endpoint;
                content.memory.push(memory.take(body.len()));
                if direction == Direction::Request {
                    content.request = body.clone();
                } else {
                    content.response = body.clone();
                }
            });
        }

        let header = Header { time_ms: clock::unix_ms(), direction, extent, ..self.header.clone() };
        let mut is_taken = false;
        for policy in &self.policies {
            is_taken |= self.store.push(policy, header.clone(), body.clone());
        }
        is_taken
    }
}

impl ResponseRecorder {
    /// Appends a chunk, or marks the response as truncated if it is too long or memory is short. A chunk is kept whole,
    /// so that no restored value is cut before it is masked again.
    pub(crate) fn push(&mut self, chunk: &[u8]) {
        let Recorder { store, policies, .. } = &*self.recorder;
        // A required ContentLog must get the response, so it may exceed the memory limit. `request` checked for room.
        let has_room = store.memory.has_room(chunk.len()) || policies.iter().any(|policy| policy.is_required);
        if self.extent == Extent::Whole && has_room && self.body.len() <= self.recorder.max_bytes() {
            self.memory.grow(chunk.len());
            self.body.extend_from_slice(chunk);
        } else if self.extent == Extent::Whole && !chunk.is_empty() {
            self.extent = Extent::Truncated;
        }
    }
}

impl Drop for ResponseRecorder {
    fn drop(&mut self) {
        // Replacing the share with an empty one releases the buffer's memory. That comes first, because the store
        // counts its own copy.
        self.memory = self.recorder.store.memory.take(0);
        // Put the placeholders back. This is `None` if nothing was masked.
        let masked = self.guard.as_ref().and_then(|guard| guard.without_restored(&self.body));
        if !self.body.is_empty() || self.extent != Extent::Whole {
            self.recorder.record(Direction::Response, masked.as_ref().unwrap_or(&self.body), self.extent);
        }
    }
}
