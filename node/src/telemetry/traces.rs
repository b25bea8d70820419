//! Tracing: one span per request, exported with OTLP over HTTP. It is configured by the standard OpenTelemetry
//! environment variables. W3C Trace Context links the span to those of the client and the provider.

mod span;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tollgate_ledger::outbound::Receiver;
use tollgate_ledger::threads;

use self::span::{Span, attribute};
use super::context::Trail;
use super::metrics::SPANS_DROPPED;

const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const SEND_EVERY: Duration = Duration::from_millis(500);
const MOST_WAITING: usize = 16_384;
const BATCH: usize = 1_024;

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The IDs of a request's trace, span and parent span.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpanIds {
    trace: u128,
    span: u64,
    parent: Option<u64>,
}

pub(super) struct Traces {
    collector: Receiver,
    resource: Vec<Value>,
    /// The fraction of traces to sample.
    ratio: f64,
    /// Whether the parent span's sampling decision overrides `ratio`.
    follows_parent: bool,
    waiting: Mutex<Vec<Span>>,
    sending: Mutex<()>,
}

impl Traces {
    /// Starts the exporter, or returns `None` if no collector is configured. An unsupported setting disables tracing
    /// but does not stop the node, because platforms often set these variables for all their workloads.
    pub(super) fn start(variable: Variables<'_>) -> Result<Option<Arc<Self>>, String> {
        let read = Self::read(variable).inspect_err(|why| tracing::warn!("tracing is disabled: {why}"));
        let Some(traces) = read.ok().flatten().map(Arc::new) else { return Ok(None) };
        let own = Arc::clone(&traces);
        threads::repeat("traces", SEND_EVERY, move || own.send())?;
        Ok(Some(traces))
    }

    fn read(variable: Variables<'_>) -> Result<Option<Self>, String> {
        let is = |name, value| variable(name).is_some_and(|set| set.eq_ignore_ascii_case(value));
        let otlp = |name| {
            variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
                .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
        };
        let base = variable("OTEL_EXPORTER_OTLP_ENDPOINT")
            .map(|base| format!("{}/v1/traces", base.trim_end_matches('/')));
        let url = variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or(base);
        let Some(url) =
            url.filter(|_| !is("OTEL_SDK_DISABLED", "true") && !is("OTEL_TRACES_EXPORTER", "none"))
        else {
            return Ok(None);
        };
        if otlp("PROTOCOL").is_some_and(|protocol| !protocol.starts_with("http/")) {
            return Err(
                "OTEL_EXPORTER_OTLP_PROTOCOL: expected http/json (usually on collector port 4318)".to_owned()
            );
        }
        let headers = pairs(otlp("HEADERS"))
            .into_iter()
            .map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?)));
        let headers = headers
            .collect::<Option<HeaderMap>>()
            .ok_or("OTEL_EXPORTER_OTLP_HEADERS: expected name=value")?;
        let sampler = variable("OTEL_TRACES_SAMPLER").unwrap_or_else(|| "parentbased_always_on".to_owned());
        let ratio = match sampler.trim_start_matches("parentbased_") {
            "always_on" => Some(1.0),
            "always_off" => Some(0.0),
            "traceidratio" => {
                variable("OTEL_TRACES_SAMPLER_ARG").map_or(Some(1.0), |ratio| ratio.parse().ok())
            }
            _ => {
                return Err(format!(
                    "OTEL_TRACES_SAMPLER: expected always_on, always_off or traceidratio, got `{sampler}`"
                ));
            }
        };
        let mut resource =
            std::collections::BTreeMap::from([("service.name".to_owned(), "tollgate".to_owned())]);
        resource.extend(pairs(variable("OTEL_RESOURCE_ATTRIBUTES")));
        resource.extend(variable("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        Ok(Some(Self {
            collector: Receiver::new(&url, headers)
                .map_err(|why| format!("OTEL_EXPORTER_OTLP_ENDPOINT: {why}"))?,
            resource: resource.iter().map(|(name, value)| attribute(name, value)).collect(),
            ratio: ratio
                .filter(|ratio| (0.0..=1.0).contains(ratio))
                .ok_or("OTEL_TRACES_SAMPLER_ARG: expected 0 to 1")?,
            follows_parent: sampler.starts_with("parentbased_"),
            waiting: Mutex::default(),
            sending: Mutex::default(),
        }))
    }

    /// Makes the sampling decision. If the request is sampled, sets `traceparent` for the upstream; otherwise leaves
    /// the headers unchanged.
    pub(super) fn begin(&self, headers: &mut HeaderMap) -> Option<SpanIds> {
        let parent = headers.get(TRACEPARENT).and_then(|value| parent(value.to_str().ok()?));
        let trace = parent.map_or_else(|| rand::random::<u128>().max(1), |(trace, ..)| trace);
        let drawn = f64::from(u32::try_from(trace % u128::from(u32::MAX)).ok()?) / f64::from(u32::MAX);
        if !parent.filter(|_| self.follows_parent).map_or(drawn < self.ratio, |(.., is_sampled)| is_sampled) {
            return None;
        }
        if parent.is_none() {
            headers.remove("tracestate");
        }
        let span = rand::random::<u64>().max(1);
        headers.insert(TRACEPARENT, HeaderValue::try_from(format!("00-{trace:032x}-{span:016x}-01")).ok()?);
        Some(SpanIds { trace, span, parent: parent.map(|(_, span, _)| span) })
    }

    pub(super) fn record(&self, ids: &SpanIds, trail: &Trail) {
        let span = Span::of(*ids, trail);
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.len() < MOST_WAITING {
            waiting.push(span);
        } else {
            metrics::counter!(SPANS_DROPPED).increment(1);
        }
    }

    /// Exports the queued spans on a separate thread, because the calling thread runs an async runtime.
    pub(super) fn flush(&self) {
        let _ignored_at_shutdown = std::thread::scope(|scope| scope.spawn(|| self.send()).join());
    }

    fn send(&self) -> Result<(), String> {
        let _one_at_a_time = self.sending.lock().unwrap_or_else(PoisonError::into_inner);
        let all = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
        for (number, some) in all.chunks(BATCH).enumerate() {
            let mut body = json!({"resourceSpans": [{
                "resource": {"attributes": self.resource},
                "scopeSpans": [{"scope": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")}}],
            }]});
            body["resourceSpans"][0]["scopeSpans"][0]["spans"] = some.iter().map(Span::encoded).collect();
            let why = match self.collector.post(body.to_string()) {
                Ok(status) if status.is_success() => continue,
                Ok(status) => format!("the collector returned status {status}"),
                Err(why) => why,
            };
            metrics::counter!(SPANS_DROPPED).increment((all.len() - number * BATCH) as u64);
            return Err(why);
        }
        Ok(())
    }
}

fn pairs(list: Option<String>) -> Vec<(String, String)> {
    let list = list.unwrap_or_default();
    let pairs = list.split(',').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| {
            (name.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8_lossy().into_owned())
        })
        .collect()
}

/// Parses a W3C `traceparent` header into the trace ID, the span ID and the sampled flag.
fn parent(header: &str) -> Option<(u128, u64, bool)> {
    let mut parts = header.split('-');
    let mut next = |digits| {
        let part = parts.next().filter(|part| {
            part.len() == digits && part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        });
        u128::from_str_radix(part?, 16).ok()
    };
    let (version, trace, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
    let is_valid = version != 0xff && trace != 0 && span != 0 && (version > 0 || parts.next().is_none());
    is_valid.then_some((trace, u64::try_from(span).ok()?, flags & 1 == 1))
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
            let traces =
                Traces::read(&|name| set.iter().find(|one| one.0 == name).map(|one| one.1.to_owned()));
            let mut headers = HeaderMap::from_iter([(TRACEPARENT, sent.parse().unwrap())]);
            assert_eq!(traces.unwrap().unwrap().begin(&mut headers).map(|ids| ids.parent), want, "{why}");
            assert_eq!(headers[TRACEPARENT] == sent, want.is_none(), "{why}");
        }
    }
}
