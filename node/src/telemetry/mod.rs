//! What the node tells of itself: one access-log line and one set of metrics a request, written when it is over.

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

/// Where a request's trail goes.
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

    /// Begins a request's span if it is traced, and names it in the headers that go upstream.
    pub(crate) fn begin_span(&self, headers: &mut HeaderMap) -> Option<Box<SpanIds>> {
        self.traces.as_ref()?.begin(headers).map(Box::new)
    }

    /// A request is over.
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

    /// Writes out what is still buffered.
    pub(crate) fn flush(&self) {
        self.access_log.flush();
        self.incidents.flush();
        if let Some(traces) = &self.traces {
            traces.flush();
        }
    }
}
