//! Metrics of backups, disk space, certificates, clocks and workers. Each scrape uses a new recorder, so the series of
//! a removed listener ends, and so does the backup age on a former leader.

#![expect(clippy::cast_precision_loss, reason = "Prometheus values are floats")]

use std::time::UNIX_EPOCH;

use metrics::Label;
use metrics_exporter_prometheus::PrometheusRecorder;
use rustls::pki_types::CertificateDer;
use tollgate_cluster::clock;
use tollgate_config::expiry;
use tollgate_ledger::backup::ScheduleStatus;
use tollgate_runtime::{compute, files};
use tollgate_telemetry::metrics::{
    BACKUP_AGE, BACKUP_FAILURES, BACKUP_INTERVAL, CERTIFICATE_EXPIRY, CLOCK_CORRECTION, CLUSTER_TIME_AHEAD,
    COMPUTE_JOBS, DISK_FREE, LOG_LINES_DROPPED, WORKER_LAG,
};
use tollgate_telemetry::node_log;

use super::Admin;
use super::budget_metrics::{new_recorder, set_counter, set_gauge};

/// Renders the metrics in the Prometheus text format.
pub(crate) fn render(admin: &Admin) -> String {
    let recorder = new_recorder();
    if let Some(backups) = &admin.backups {
        record_backups(&recorder, backups);
    }
    if let Some(free) = files::free_bytes(&admin.data) {
        set_gauge(&recorder, DISK_FREE, &[], free as f64);
    }
    record_certificates(&recorder, admin);
    set_gauge(&recorder, CLOCK_CORRECTION, &[], clock::correction_ms() as f64 / 1e3);
    set_gauge(&recorder, CLUSTER_TIME_AHEAD, &[], admin.gateway.member.node.time_ahead().as_secs_f64());
    for (index, status) in admin.gateway.workers.statuses().enumerate() {
        let labels = [Label::new("worker", index.to_string())];
        set_gauge(&recorder, WORKER_LAG, &labels, status.lag.as_secs_f64());
    }
    set_gauge(&recorder, COMPUTE_JOBS, &[], compute::jobs() as f64);
    set_counter(&recorder, LOG_LINES_DROPPED, node_log::dropped_lines());
    recorder.handle().render()
}

fn record_backups(recorder: &PrometheusRecorder, backups: &ScheduleStatus) {
    set_gauge(recorder, BACKUP_INTERVAL, &[], backups.interval.as_secs_f64());
    set_counter(recorder, BACKUP_FAILURES, backups.failures());
    if let Some(age) = backups.age() {
        set_gauge(recorder, BACKUP_AGE, &[], age.as_secs_f64());
    }
}

fn record_certificates(recorder: &PrometheusRecorder, admin: &Admin) {
    let record = |kind: &'static str, name: &str, expires_at_s: Option<i64>| {
        if let Some(expires_at_s) = expires_at_s {
            let labels = [Label::new("kind", kind), Label::new("name", name.to_owned())];
            set_gauge(recorder, CERTIFICATE_EXPIRY, &labels, expires_at_s as f64);
        }
    };

    let node = &admin.gateway.member.node;
    let node_name = &node.member().name;
    let expires_at = node.identity().certificate_expires_at();
    let since_epoch = expires_at.duration_since(UNIX_EPOCH).unwrap_or_default();
    record("cluster", node_name, i64::try_from(since_epoch.as_secs()).ok());

    if let Some(files) = admin.port.certificate() {
        let key = files.current();
        record("admin", node_name, first_expiry(key.cert.first()));
    }

    let config = admin.gateway.config.latest();
    for listener in &*config.snapshot.listeners {
        let name = format!("{}/{}", listener.gateway, listener.name);
        let certificates = listener.certificates.iter().filter_map(|key| key.cert.first());
        record("listener", &name, first_expiry(certificates));
    }
}

/// When the first of these certificates expires, in Unix seconds.
fn first_expiry<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'static>>) -> Option<i64> {
    certificates.into_iter().filter_map(|der| expiry::not_after(der)).min()
}
