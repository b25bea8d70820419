//! Request telemetry: access log, request log, metrics, incidents and traces, recorded when a request ends.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod access_log;
pub mod attributes;
pub mod billing;
pub mod capacity;
pub mod context;
pub mod dropped_fields;
pub mod extra_labels;
pub mod kubernetes;
mod line_log;
mod log_line;
pub mod mcp;
pub mod metric_names;
pub mod metrics;
pub mod node_log;
pub mod provider_error;
mod requests;
mod seen_names;
mod text;
pub mod timing;
mod traces;

use std::sync::Arc;

use http::HeaderMap;
use tollgate_identity::consumer::Consumer;
use tollgate_logs::incidents::{Incident, Incidents};
use tollgate_logs::requests::RequestLog;
use tollgate_logs::session_spend::{SessionSpend, Spender};
use tollgate_runtime::threads::SpawnError;

use crate::context::RequestContext;

pub use access_log::{AccessLog, Sink};
pub use context::guardrails;
pub(crate) use traces::SpanIds;
pub use traces::{SpanContent, SpanNames};

/// The telemetry sinks for finished requests.
pub struct Telemetry {
    metrics: metrics::Metrics,
    attributes: attributes::HeaderAttributes,
    access_log: AccessLog,
    requests: Arc<RequestLog>,
    incidents: Arc<Incidents>,
    /// Set if spend alerts are on.
    sessions: Option<Arc<SessionSpend>>,
    traces: Option<Arc<traces::TraceExporter>>,
}

impl Telemetry {
    pub fn new(
        (metrics, attributes): (metrics::Metrics, attributes::HeaderAttributes),
        (access_log, span_names): (AccessLog, SpanNames),
        (requests, incidents): (Arc<RequestLog>, Arc<Incidents>),
        sessions: Option<Arc<SessionSpend>>,
    ) -> Result<Arc<Self>, SpawnError> {
        let traces = traces::TraceExporter::start(
            &|name| std::env::var(name).ok().filter(|value| !value.is_empty()),
            span_names,
        )?;
        Ok(Arc::new(Self { metrics, attributes, access_log, requests, incidents, sessions, traces }))
    }

    /// Starts a span if the request is traced, and propagates it in the upstream request headers.
    pub fn begin_span(&self, headers: &mut HeaderMap) -> Option<Box<SpanIds>> {
        self.traces.as_ref()?.begin_span(headers).map(Box::new)
    }

    /// Records a finished request.
    pub fn record(&self, context: &RequestContext) {
        self.metrics.record(context);
        self.access_log.record(context);
        // `requests::Incident` only classifies the request. The `Incident` that is stored is built from the request's
        // record, so a record is needed even if the request log is off.
        let incident = requests::Incident::of(context);
        if self.requests.is_on || incident.is_some() {
            requests::with_record(context, incident.as_ref(), |request| {
                if self.requests.is_on {
                    self.requests.record(request);
                }
                if let Some(incident) = Incident::of(request) {
                    self.incidents.record(incident);
                }
            });
        }
        self.record_session_spend(context);
        if let (Some(traces), Some(ids)) = (&self.traces, &context.span) {
            traces.record(ids, context);
        }
    }

    fn record_session_spend(&self, context: &RequestContext) {
        let Some(table) = &self.sessions else { return };
        let Some(session) = &context.session else { return };
        let Some(cost) = context.cost_nano_usd else { return };

        let consumer = context.consumer.as_ref();
        let known = consumer.and_then(Consumer::authenticated);
        let team = known.and_then(|known| known.team.as_deref()).unwrap_or_default();
        let user = known.and_then(|known| known.user.as_deref()).unwrap_or_default();
        let consumer = consumer.map_or("", Consumer::name);
        table.record(Spender { session, names: [team, user, consumer] }, cost);
    }

    /// Opens the access log's file again.
    pub fn reopen_access_log(&self) {
        self.access_log.reopen();
    }

    /// Flushes all buffered records.
    pub fn flush(&self) {
        self.access_log.flush();
        self.incidents.flush();
        if let Err(error) = self.requests.write(tollgate_runtime::clock::unix_ms()) {
            tracing::warn!("request log: {error}");
        }
        if let Some(traces) = &self.traces {
            traces.flush();
        }
    }
}
