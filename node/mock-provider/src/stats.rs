//! Counts requests and tokens as they are produced. Tests compare a gateway's ledger with these counts.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use http::{HeaderMap, Method, Uri, Version};
use parking_lot::{Mutex, RwLock};
use serde_json::{Map, Value, json};

use super::bill::Meter;
use super::generate::Usage;
use super::reply::TokenCount;

/// The number of recent requests that are kept.
const MAX_RECORDED_REQUESTS: usize = 100;
/// A longer body is truncated in `/simulate/requests`.
const MAX_SHOWN_BODY_BYTES: usize = 1 << 20;
/// Max models that are counted separately. Clients choose the names, so a limit is needed.
const MAX_MODELS: usize = 1000;
/// The stats key for models beyond that limit.
const OTHERS: &str = "(others)";

#[derive(Debug, Default)]
pub(crate) struct Stats {
    models: RwLock<BTreeMap<String, Arc<Counts>>>,
    recent: Mutex<VecDeque<Arc<RecordedRequest>>>,
}

/// A request as it was received.
#[derive(Debug)]
pub(crate) struct RecordedRequest {
    /// Starts at 1.
    pub(crate) number: u64,
    /// Milliseconds since the mock provider started.
    pub(crate) at_ms: u64,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) version: Version,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

#[derive(Debug, Default)]
struct Counts {
    requests: AtomicU64,
    completed: AtomicU64,
    failed: AtomicU64,
    cancelled: AtomicU64,
    open_streams: AtomicU64,
    input: AtomicU64,
    cached: AtomicU64,
    cache_written: AtomicU64,
    output: AtomicU64,
    reasoning: AtomicU64,
    searches: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Completed,
    Failed,
    /// The client disconnected before the response ended.
    Cancelled,
}

impl Stats {
    /// Counts a new request for `model`. The returned tracker records its tokens and outcome.
    pub(crate) fn track(&self, model: &str) -> RequestTracker {
        let counts = self.counts(model);
        counts.requests.fetch_add(1, Relaxed);
        RequestTracker { counts, meter: None, state: State::Open, is_output_billed: false }
    }

    pub(crate) fn record(&self, request: Arc<RecordedRequest>) {
        let mut recent = self.recent.lock();
        if recent.len() == MAX_RECORDED_REQUESTS {
            recent.pop_front();
        }
        recent.push_back(request);
    }

    /// Clears all counters and recorded requests. In-flight requests keep updating counters that are no longer
    /// reported.
    pub(crate) fn reset(&self) {
        self.models.write().clear();
        self.recent.lock().clear();
    }

    pub(crate) fn to_json(&self) -> Value {
        let models = self.models.read();
        let mut total = BTreeMap::from(Counts::default().list());
        let mut by_model = Map::new();
        for (name, counts) in models.iter() {
            let listed = counts.list();
            for (name, count) in listed {
                *total.entry(name).or_insert(0) += count;
            }
            by_model.insert(name.clone(), json!(BTreeMap::from(listed)));
        }
        json!({"total": total, "models": by_model})
    }

    pub(crate) fn requests_to_json(&self) -> Value {
        let recent = self.recent.lock();
        let requests: Vec<Value> = recent.iter().map(|request| request.to_json()).collect();
        json!({"requests": requests})
    }

    fn counts(&self, model: &str) -> Arc<Counts> {
        let known = |models: &BTreeMap<String, Arc<Counts>>| models.get(model).cloned();
        if let Some(counts) = known(&self.models.read()) {
            return counts;
        }
        let mut models = self.models.write();
        let name = if models.len() < MAX_MODELS || models.contains_key(model) { model } else { OTHERS };
        models.entry(name.to_owned()).or_default().clone()
    }
}

/// Counts one request. If it is dropped before `end`, the request counts as cancelled.
#[derive(Debug)]
pub(crate) struct RequestTracker {
    counts: Arc<Counts>,
    /// Where the output is billed.
    pub(crate) meter: Option<Arc<Meter>>,
    state: State,
    /// The whole output was billed in advance.
    is_output_billed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    Streaming,
    Ended,
}

impl RequestTracker {
    /// Records the input tokens and searches, which are charged regardless of the outcome.
    pub(crate) fn record_input(&self, usage: &Usage) {
        self.counts.input.fetch_add(usage.input, Relaxed);
        self.counts.cached.fetch_add(usage.cached, Relaxed);
        self.counts.cache_written.fetch_add(usage.cache_written, Relaxed);
        self.counts.searches.fetch_add(usage.searches, Relaxed);
    }

    /// Records the whole output now, so that it is charged regardless of the outcome.
    pub(crate) fn bill_in_advance(&mut self, usage: &Usage) {
        self.record_output(usage);
        self.is_output_billed = true;
    }

    pub(crate) fn begin_stream(&mut self) {
        if self.state == State::Open {
            self.state = State::Streaming;
            self.counts.open_streams.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn record_frame(&self, token_count: TokenCount) {
        let output = token_count.total();
        let reasoning = token_count.reasoning();
        self.record_output(&Usage { output, reasoning, ..Usage::default() });
    }

    pub(crate) fn record_output(&self, usage: &Usage) {
        if !self.is_output_billed {
            if let Some(meter) = &self.meter {
                meter.add_output(usage.output);
            }
            self.counts.output.fetch_add(usage.output, Relaxed);
            self.counts.reasoning.fetch_add(usage.reasoning, Relaxed);
        }
    }

    /// Records the outcome. Later calls have no effect.
    pub(crate) fn end(&mut self, outcome: Outcome) {
        if self.state == State::Streaming {
            self.counts.open_streams.fetch_sub(1, Relaxed);
        }
        if self.state == State::Ended {
            return;
        }
        self.state = State::Ended;

        let counter = match outcome {
            Outcome::Completed => &self.counts.completed,
            Outcome::Failed => &self.counts.failed,
            Outcome::Cancelled => &self.counts.cancelled,
        };
        counter.fetch_add(1, Relaxed);
    }
}

impl Drop for RequestTracker {
    fn drop(&mut self) {
        self.end(Outcome::Cancelled);
    }
}

impl Counts {
    fn list(&self) -> [(&'static str, u64); 11] {
        [
            ("requests", self.requests.load(Relaxed)),
            ("answered", self.completed.load(Relaxed)),
            ("failed", self.failed.load(Relaxed)),
            ("cancelled", self.cancelled.load(Relaxed)),
            ("open_streams", self.open_streams.load(Relaxed)),
            ("input_tokens", self.input.load(Relaxed)),
            ("cached_tokens", self.cached.load(Relaxed)),
            ("cache_written_tokens", self.cache_written.load(Relaxed)),
            ("output_tokens", self.output.load(Relaxed)),
            ("reasoning_tokens", self.reasoning.load(Relaxed)),
            ("searches", self.searches.load(Relaxed)),
        ]
    }
}

impl RecordedRequest {
    fn to_json(&self) -> Value {
        let mut headers = Map::new();
        for name in self.headers.keys() {
            let values = self.headers.get_all(name).into_iter();
            let values: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
            headers.insert(name.to_string(), Value::String(values.join(", ")));
        }
        let shown = &self.body[..self.body.len().min(MAX_SHOWN_BODY_BYTES)];
        json!({
            "number": self.number,
            "at_ms": self.at_ms,
            "method": self.method.as_str(),
            "path": self.uri.path(),
            "query": self.uri.query(),
            "version": format!("{:?}", self.version),
            "headers": headers,
            "body": String::from_utf8_lossy(shown),
            "body_bytes": self.body.len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_one_outcome_per_request() {
        let stats = Stats::default();
        stats.track("a").end(Outcome::Completed);
        stats.track("a").end(Outcome::Failed);
        drop(stats.track("b"));
        let mut tracker = stats.track("b");
        tracker.begin_stream();
        tracker.record_frame(TokenCount::Output(3));
        tracker.record_frame(TokenCount::HiddenReasoning(2));
        let open = stats.to_json();
        assert_eq!(open["models"]["b"]["open_streams"], 1);
        tracker.end(Outcome::Completed);
        tracker.end(Outcome::Failed);
        drop(tracker);
        let json = stats.to_json();
        #[rustfmt::skip]
        let cases = [
            ("requests", 4), ("answered", 2), ("failed", 1), ("cancelled", 1),
            ("open_streams", 0), ("output_tokens", 5), ("reasoning_tokens", 2),
        ];
        for (name, count) in cases {
            assert_eq!(json["total"][name], count, "{name}: {json}");
        }
        stats.reset();
        assert_eq!(stats.to_json()["total"]["requests"], 0);
    }

    #[test]
    fn model_names_are_bounded() {
        let stats = Stats::default();
        for number in 0..=MAX_MODELS {
            stats.track(&number.to_string()).end(Outcome::Completed);
        }
        assert_eq!(stats.to_json()["models"][OTHERS]["requests"], 1);
    }
}
