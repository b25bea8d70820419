//! Sets up a node's metrics and access log.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use tollgate_cluster::cluster_metrics;
use tollgate_history::History;
use tollgate_logs::pseudonym::Person;
use tollgate_runtime::stop;
use tollgate_telemetry::attributes::HeaderAttributes;
use tollgate_telemetry::extra_labels::ExtraLabels;
use tollgate_telemetry::metrics::{Gauges, Metrics};
use tollgate_telemetry::{AccessLog, Sink, SpanNames, Telemetry};

use crate::settings::Run;

pub(super) fn metrics(settings: &Run) -> Result<(Metrics, HeaderAttributes), Box<dyn Error>> {
    let attributes = HeaderAttributes::from_variables(&|name| std::env::var(name).ok());
    let metrics = Metrics::new(
        ExtraLabels::new(&settings.metrics.metric_labels, &attributes),
        &cluster_metrics::DESCRIPTIONS,
    )?;
    metrics.install()?;
    Ok((metrics, attributes))
}

pub(super) fn telemetry(
    settings: &Run,
    metrics: Metrics,
    attributes: HeaderAttributes,
    history: &Arc<History>,
) -> Result<Arc<Telemetry>, String> {
    let log = access_log(settings, &metrics.gauges())?;
    let stores = (Arc::clone(&history.requests), Arc::clone(&history.incidents));
    Ok(Telemetry::new(
        (metrics, attributes),
        (log, span_names(settings, history)),
        stores,
        history.sessions.clone(),
    )?)
}

fn span_names(settings: &Run, history: &Arc<History>) -> SpanNames {
    if !settings.trace_pseudonyms {
        return SpanNames::Real;
    }
    let history = Arc::clone(history);
    SpanNames::Pseudonyms(Box::new(move || history.pseudonymizer(Person::default())))
}

fn access_log(settings: &Run, gauges: &Gauges) -> Result<AccessLog, String> {
    let sink = match settings.access_log.as_str() {
        "off" => Sink::Off,
        "stdout" => Sink::Stdout,
        path => Sink::File(PathBuf::from(path)),
    };
    AccessLog::open(&sink, gauges.log_lines_dropped.clone())
        .map_err(|error| format!("--access-log {}: {error}", settings.access_log))
}

/// Returns the task that opens the access log again at each SIGHUP.
pub(super) fn reopen_on_hangup(telemetry: Arc<Telemetry>) -> Result<impl Future<Output = ()>, String> {
    let mut hangups = stop::hangups()?;
    Ok(async move {
        while hangups.recv().await.is_some() {
            telemetry.reopen_access_log();
        }
    })
}
