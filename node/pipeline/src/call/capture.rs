//! Copies a response on its way to the client, and stores it in the response cache if it turns out usable.
//!
//! The copy is taken before the response gets the caller's object IDs and passes its Guardrails. It therefore has
//! placeholders instead of masked values, and each hit goes through those steps itself.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use http::{HeaderName, StatusCode, header};
use parking_lot::Mutex;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ResponseStats;
use tollgate_history::cache::{Claim, Entry};
use tollgate_ratelimit::Savings;
use tollgate_telemetry::guardrails::PendingCheck;

use super::response::ModelResponse;
use crate::pools::Permit;

/// The headers that describe a body. All others are about the one request that reached the provider.
const STORED_HEADERS: [HeaderName; 3] =
    [header::CONTENT_TYPE, header::CONTENT_ENCODING, tollgate_api::dropped::HEADER];
/// How long a client may stop reading before an identical request takes over.
/// Larger: identical requests wait longer for it. Smaller: fewer responses of slow clients and Guardrails are stored.
const MAX_READING_PAUSE: Duration = Duration::from_secs(3);

/// The response of a request that has a claim in the cache. Dropping it lets an identical request take over.
pub(crate) struct Capture {
    holder: Arc<Mutex<Holder>>,
    endpoint: Endpoint,
    /// The candidates whose responses are stored, by their indexes in the rule.
    candidates: Vec<usize>,
    max_bytes: usize,
    entry: Entry,
    body: BytesMut,
    memory: Permit,
}

struct Holder {
    /// `None` once it is known that the response is not stored.
    claim: Option<Claim>,
    /// Since when the response has been waiting for its client to read on.
    paused_since: Option<Instant>,
}

impl Capture {
    pub(crate) fn new(
        claim: Claim,
        endpoint: Endpoint,
        candidates: Vec<usize>,
        max_bytes: usize,
        memory: Permit,
    ) -> Self {
        Self {
            holder: Arc::new(Mutex::new(Holder { claim: Some(claim), paused_since: None })),
            endpoint,
            candidates,
            max_bytes,
            entry: Entry::default(),
            body: BytesMut::new(),
            memory,
        }
    }

    /// Reads the head of the response that `candidate` has begun. `id_stem` is that of the request's item IDs.
    pub(crate) fn begin(&mut self, response: &ModelResponse, candidate: usize, id_stem: Option<String>) {
        let backend = self.candidates.iter().position(|stored| *stored == candidate);
        let Some(backend) = backend.filter(|_| response.status == StatusCode::OK) else {
            return self.give_up();
        };
        let headers = STORED_HEADERS.into_iter().filter_map(|name| {
            let value = response.headers.get(&name)?.to_str().ok()?;
            Some((name.to_string(), value.to_owned()))
        });
        self.entry =
            Entry { headers: headers.collect(), backend, api_key: response.key, id_stem, ..Entry::default() };
    }

    /// Starts to watch a client that sets the pace of its response, so that it cannot hold up identical requests.
    pub(crate) fn watch_client(&self) {
        self.set_paused(true);
        tokio::spawn(release_after_pause(Arc::downgrade(&self.holder)));
    }

    /// Records whether the response now waits for its client, and not for its backend.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.holder.lock().paused_since = is_paused.then(Instant::now);
    }

    pub(crate) fn push(&mut self, chunks: &[Bytes]) {
        if self.holder.lock().claim.is_none() {
            return;
        }
        for chunk in chunks {
            if self.body.len() + chunk.len() > self.max_bytes || self.memory.grow(chunk.len()).is_err() {
                return self.give_up();
            }
            self.body.extend_from_slice(chunk);
        }
    }

    /// Stores a response that has been read to its end, unless a retry could be better. `check` is that of the steps
    /// that may still refuse the response.
    pub(crate) fn finish(mut self, stats: &ResponseStats, savings: Savings, check: Option<&PendingCheck>) {
        if !self.is_usable(stats) {
            return self.give_up();
        }
        self.set_paused(true);
        let Self { holder, entry, body, memory, .. } = self;
        let store = move |is_refused: bool| {
            let Some(claim) = holder.lock().claim.take() else { return };
            // The copy has no spare capacity, which the cache would not count.
            let copy = || Entry { savings, body: Bytes::copy_from_slice(&body), ..entry };
            claim.finish((!is_refused).then(copy));
            drop(memory);
        };
        match check {
            Some(check) => check.when_done(store),
            None => store(false),
        }
    }

    /// Stores nothing, and sends the identical requests that wait to their backends.
    pub(crate) fn give_up(&mut self) {
        let claim = self.holder.lock().claim.take();
        if let Some(claim) = claim {
            claim.finish(None);
        }
        self.body = BytesMut::new();
        self.memory.shrink_to(0);
    }

    fn is_usable(&self, stats: &ResponseStats) -> bool {
        let has_output = stats.has_output() || stats.usage.is_some_and(|usage| usage.output > 0);
        let has_fault = stats.failed || stats.has_failed_stop || stats.has_unparsed_part;
        stats.complete && !stats.in_background && !has_fault && (has_output || !self.endpoint.has_output())
    }
}

/// Drops the claim once the client has paused for too long. Ends with the response.
async fn release_after_pause(holder: Weak<Mutex<Holder>>) {
    let mut paused = Duration::ZERO;
    loop {
        tokio::time::sleep(MAX_READING_PAUSE.saturating_sub(paused)).await;
        let Some(holder) = holder.upgrade() else { return };
        let mut holder = holder.lock();
        paused = holder.paused_since.map_or(Duration::ZERO, |since| since.elapsed());
        if paused >= MAX_READING_PAUSE {
            holder.claim = None;
            return;
        }
    }
}
