//! Request telemetry: access log, metrics, incidents and traces, recorded when a request ends.

mod access_log;
pub(crate) mod context;
mod incidents;
pub(crate) mod kubernetes;
mod line;
pub(crate) mod metrics;
pub(crate) mod pace;
pub(crate) mod tools;
mod traces;
pub(crate) mod unpriced;

use std::sync::Arc;

use http::HeaderMap;
use tollgate_ledger::incidents::Incidents;

use crate::telemetry::context::Trail;

pub(crate) use access_log::{AccessLog, Sink};
pub(crate) use traces::SpanIds;

/// The telemetry sinks for finished requests.
pub(crate) struct Telemetry {
    metrics: metrics::Metrics,
    access_log: AccessLog,
    incidents: Arc<Incidents>,
    traces: Option<Arc<traces::Traces>>,
}

impl Telemetry {
    pub(crate) fn new(
        metrics: metrics::Metrics,
        access_log: AccessLog,
        incidents: Arc<Incidents>,
    ) -> Result<Arc<Self>, String> {
        let traces =
            traces::Traces::start(&|name| std::env::var(name).ok().filter(|value| !value.is_empty()))?;
        Ok(Arc::new(Self { metrics, access_log, incidents, traces }))
    }

    /// Starts a span if the request is traced, and propagates it in the upstream request headers.
    pub(crate) fn begin_span(&self, headers: &mut HeaderMap) -> Option<Box<SpanIds>> {
        self.traces.as_ref()?.begin(headers).map(Box::new)
    }

    /// Records a finished request.
    pub(crate) fn record(&self, trail: &Trail) {
        self.metrics.record(trail);
        self.access_log.record(trail);
        if let Some(incident) = incidents::of(trail) {
            self.incidents.keep(incident);
        }
        if let (Some(traces), Some(ids)) = (&self.traces, &trail.span) {
            traces.record(ids, trail);
        }
    }

    /// Flushes all buffered records.
    pub(crate) fn flush(&self) {
        self.access_log.flush();
        self.incidents.flush();
        if let Some(traces) = &self.traces {
            traces.flush();
        }
    }
}
