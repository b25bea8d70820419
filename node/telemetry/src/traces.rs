//! Tracing: one span per request, exported with OTLP. It is configured by the standard OpenTelemetry
//! environment variables. W3C Trace Context links the span to those of the client and the provider.

mod attribution;
mod collector;
mod content;
mod span;

use std::sync::{Arc, mpsc};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use tollgate_runtime::threads::{self, SpawnError};

pub use self::attribution::SpanNames;
use self::collector::{Collector, CollectorError, ExportError, Settings, SettingsError};
pub use self::content::SpanContent;
use self::span::Span;
use super::context::RequestContext;
use super::metrics::SPANS_DROPPED;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const EXPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The max wait for the last export at shutdown, in case the collector is down.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_QUEUED_SPANS: usize = 16_384;
const BATCH_SIZE: usize = 1_024;
/// This many spans with prompts and responses fit into the 4 MiB that collectors accept by default.
const BATCH_SIZE_WITH_CONTENT: usize = 8;

type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The IDs of a request's trace, span and parent span.
#[derive(Clone, Copy, Debug)]
pub struct SpanIds {
    trace: u128,
    span: u64,
    parent: Option<u64>,
}

/// The content of a W3C `traceparent` header.
#[derive(Clone, Copy)]
struct TraceParent {
    trace: u128,
    span: u64,
    is_sampled: bool,
}

/// Samples requests, queues their spans and exports them in batches.
pub(super) struct TraceExporter {
    collector: Collector,
    /// The fraction of traces to sample.
    ratio: f64,
    /// Whether the parent span's sampling decision overrides `ratio`.
    is_parent_based: bool,
    names: SpanNames,
    queue: Mutex<Vec<Span>>,
    /// Held during an export, so that the flush at shutdown waits for a periodic export that is in progress.
    export_lock: Mutex<()>,
}

/// Why tracing is disabled.
#[derive(Debug, thiserror::Error)]
enum SetupError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error("OTEL_TRACES_SAMPLER: expected always_on, always_off or traceidratio, got `{name}`")]
    UnknownSampler { name: String },
    #[error("OTEL_TRACES_SAMPLER_ARG: expected a number from 0 to 1")]
    InvalidRatio,
    #[error(transparent)]
    Collector(#[from] CollectorError),
    #[error("cannot create the exporter")]
    Panicked,
}

impl TraceExporter {
    /// Starts the exporter, or returns `None` if no collector is configured. An unsupported setting disables tracing
    /// but does not stop the node, because platforms often set these variables for all their workloads.
    pub(super) fn start(env: EnvLookup<'_>, names: SpanNames) -> Result<Option<Arc<Self>>, SpawnError> {
        let result =
            Self::from_env(env, names).inspect_err(|error| tracing::warn!("tracing is disabled: {error}"));
        let Ok(Some(traces)) = result else { return Ok(None) };

        let traces = Arc::new(traces);
        let exporter = Arc::clone(&traces);
        threads::spawn_periodic("traces", EXPORT_INTERVAL, move || {
            exporter.export().map_err(|error| error.to_string())
        })?;
        Ok(Some(traces))
    }

    fn from_env(env: EnvLookup<'_>, names: SpanNames) -> Result<Option<Self>, SetupError> {
        let Some(settings) = Settings::from_env(env)? else { return Ok(None) };
        let sampler = env("OTEL_TRACES_SAMPLER").unwrap_or_else(|| "parentbased_always_on".to_owned());
        let ratio = match sampler.trim_start_matches("parentbased_") {
            "always_on" => Some(1.0),
            "always_off" => Some(0.0),
            "traceidratio" => env("OTEL_TRACES_SAMPLER_ARG").map_or(Some(1.0), |ratio| ratio.parse().ok()),
            _ => return Err(SetupError::UnknownSampler { name: sampler }),
        };
        let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio));
        let ratio = ratio.ok_or(SetupError::InvalidRatio)?;
        // A `Collector` must not be created on an async runtime's thread, which the calling thread is.
        let collector = std::thread::scope(|scope| scope.spawn(|| Collector::new(settings)).join());
        Ok(Some(Self {
            collector: collector.map_err(|_panic| SetupError::Panicked)??,
            ratio,
            is_parent_based: sampler.starts_with("parentbased_"),
            names,
            queue: Mutex::default(),
            export_lock: Mutex::default(),
        }))
    }

    /// Makes the sampling decision. If the request is sampled, sets `traceparent` for the upstream; otherwise leaves
    /// the headers unchanged.
    pub(super) fn begin_span(&self, headers: &mut HeaderMap) -> Option<SpanIds> {
        let parent = headers.get(TRACEPARENT).and_then(|value| parse_traceparent(value.to_str().ok()?));
        // An ID of 0 is invalid, for traces and for spans.
        let trace = parent.map_or_else(|| rand::random::<u128>().max(1), |parent| parent.trace);
        // A number from 0 to 1 that depends only on the trace ID, so that all nodes decide alike for one trace.
        let sample = f64::from(u32::try_from(trace % u128::from(u32::MAX)).ok()?) / f64::from(u32::MAX);
        let is_sampled = match parent {
            Some(parent) if self.is_parent_based => parent.is_sampled,
            _ => sample < self.ratio,
        };
        if !is_sampled {
            return None;
        }

        if parent.is_none() {
            headers.remove("tracestate"); // It has no meaning without the `traceparent` that it came with.
        }
        let span = rand::random::<u64>().max(1);
        // `00` is the format's version, and the flag `01` means sampled.
        headers.insert(TRACEPARENT, HeaderValue::try_from(format!("00-{trace:032x}-{span:016x}-01")).ok()?);
        Some(SpanIds { trace, span, parent: parent.map(|parent| parent.span) })
    }

    pub(super) fn record(&self, ids: &SpanIds, context: &RequestContext) {
        let span = Span::new(*ids, context);
        let mut queue = self.queue.lock();
        if queue.len() < MAX_QUEUED_SPANS {
            queue.push(span);
        } else {
            metrics::counter!(SPANS_DROPPED).increment(1);
        }
    }

    /// Exports the queued spans on a separate thread, because the calling thread runs an async runtime.
    pub(super) fn flush(self: &Arc<Self>) {
        let exporter = Arc::clone(self);
        let (done_tx, done_rx) = mpsc::sync_channel(1);
        let thread = std::thread::Builder::new().spawn(move || done_tx.send(exporter.export()));
        if thread.is_err() || !matches!(done_rx.recv_timeout(FLUSH_TIMEOUT), Ok(Ok(()))) {
            tracing::warn!("cannot export the last spans");
        }
    }

    /// Sends all queued spans in batches. After a failure, that batch and the later ones are dropped.
    fn export(&self) -> Result<(), ExportError> {
        let _guard = self.export_lock.lock();
        let mut spans = std::mem::take(&mut *self.queue.lock()).into_iter();
        loop {
            let unsent = spans.len();
            if unsent == 0 {
                break;
            }
            // A span with content is much larger, so its weight is that of many plain spans.
            let mut batch = Vec::new();
            let pseudonyms = match &self.names {
                SpanNames::Real => None,
                SpanNames::Pseudonyms(of_cluster) => Some(of_cluster()),
            };
            let mut weight = 0;
            while weight < BATCH_SIZE
                && let Some(span) = spans.next()
            {
                weight += span.weight();
                batch.push(span.into_data(pseudonyms.as_ref()));
            }
            self.collector
                .export(batch)
                .inspect_err(|_| metrics::counter!(SPANS_DROPPED).increment(unsent as u64))?;
        }
        Ok(())
    }
}

/// Parses a W3C `traceparent` header: the version, trace ID, span ID and flags, in lowercase hexadecimal.
fn parse_traceparent(header: &str) -> Option<TraceParent> {
    let mut parts = header.split('-');
    let mut next = |digits| {
        let part = parts.next().filter(|part| {
            part.len() == digits && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        });
        u128::from_str_radix(part?, 16).ok()
    };
    let version = next(2)?;
    let trace = next(32)?;
    let span = next(16)?;
    let flags = next(2)?;
    // The specification forbids version ff and IDs of 0. Only versions after 00 may have more fields.
    let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
    is_valid.then_some(TraceParent { trace, span: u64::try_from(span).ok()?, is_sampled: flags & 1 == 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samplers_and_parents_decide_what_is_traced() {
        let header = |version, trace: u8, rest| format!("{version}-{trace:032x}-{:016x}-{rest}", 7);
        #[rustfmt::skip]
        let rows = [
            ("parentbased_always_on",  header("00", 1, "01"),   Some(Some(7)), "goes on"),
            ("parentbased_always_on",  header("00", 1, "00"),   None,          "the client does not sample"),
            ("always_on",              header("00", 1, "00"),   Some(Some(7)), "whatever it says"),
            ("parentbased_always_off", header("01", 1, "03-x"), Some(Some(7)), "a later version"),
            ("parentbased_always_off", String::new(),           None,          "no parent"),
            ("always_on",              header("00", 0, "01"),   Some(None),    "no trace has the id 0"),
            ("always_on",              header("00", 1, "01-x"), Some(None),    "too long"),
        ];
        for (sampler, sent, want, why) in rows {
            let set =
                [("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1"), ("OTEL_TRACES_SAMPLER", sampler)];
            let traces = TraceExporter::from_env(
                &|name| set.iter().find(|one| one.0 == name).map(|one| one.1.to_owned()),
                SpanNames::Real,
            );
            let mut headers = HeaderMap::from_iter([(TRACEPARENT, sent.parse().unwrap())]);
            assert_eq!(
                traces.unwrap().unwrap().begin_span(&mut headers).map(|ids| ids.parent),
                want,
                "{why}"
            );
            assert_eq!(headers[TRACEPARENT] == sent, want.is_none(), "{why}");
        }
    }
}
