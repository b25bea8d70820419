//! Copies a response on its way to the client, and stores it in the response cache if it turns out complete.
//!
//! The copy is taken before the response gets the caller's object IDs and passes its Guardrails. It therefore has
//! placeholders instead of masked values, and each hit goes through those steps itself.

use bytes::{Bytes, BytesMut};
use http::{HeaderName, StatusCode, header};
use tollgate_api::exchange::ResponseStats;
use tollgate_history::cache::{Claim, Entry};
use tollgate_ratelimit::Savings;

use super::response::ModelResponse;
use crate::pools::Permit;

/// The headers that describe a body. All others are about the one request that reached the provider.
const STORED_HEADERS: [HeaderName; 3] =
    [header::CONTENT_TYPE, header::CONTENT_ENCODING, tollgate_api::dropped::HEADER];

/// The response of a request that has a claim in the cache. Dropping it lets an identical request take over.
pub(crate) struct Capture {
    /// `None` once it is known that the response is not stored.
    claim: Option<Claim>,
    /// The candidates whose responses are stored, by their indexes in the rule.
    candidates: Vec<usize>,
    max_bytes: usize,
    entry: Entry,
    body: BytesMut,
    memory: Permit,
}

impl Capture {
    pub(crate) fn new(claim: Claim, candidates: Vec<usize>, max_bytes: usize, memory: Permit) -> Self {
        Self {
            claim: Some(claim),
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

    pub(crate) fn push(&mut self, chunks: &[Bytes]) {
        if self.claim.is_none() {
            return;
        }
        for chunk in chunks {
            if self.body.len() + chunk.len() > self.max_bytes || self.memory.grow(chunk.len()).is_err() {
                return self.give_up();
            }
            self.body.extend_from_slice(chunk);
        }
    }

    /// Stores a response that has been read to its end, unless it reports a failure.
    pub(crate) fn finish(mut self, stats: &ResponseStats, savings: Savings) {
        if !stats.complete || stats.failed || stats.has_failed_stop || stats.in_background {
            return self.give_up();
        }
        if let Some(claim) = self.claim.take() {
            // The copy has no spare capacity, which the cache would not count.
            claim.finish(Some(Entry { savings, body: Bytes::copy_from_slice(&self.body), ..self.entry }));
        }
    }

    /// Stores nothing, and sends the identical requests that wait to their backends.
    pub(crate) fn give_up(&mut self) {
        if let Some(claim) = self.claim.take() {
            claim.finish(None);
        }
        self.body = BytesMut::new();
        self.memory.shrink_to(0);
    }
}
