//! Renders the Prometheus metrics that are read from the cluster's state at each scrape: budget balances, comparisons
//! with providers' bills (reconciliations), the ledger's segments, and what the logs have dropped.
//!
//! Only the most used buckets get series of their own. Each scrape uses a new recorder, so a bucket's series ends when
//! the bucket is no longer among them.

#![expect(clippy::cast_precision_loss, reason = "Prometheus values are floats")]

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use metrics::{Key, Label, Recorder as _};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use tollgate_history::History;
use tollgate_ledger::erased_names::ErasedNames;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::budget::{Budget, BudgetId};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_telemetry::metrics::{
    BUDGET_FORECAST, BUDGET_FORFEITED, BUDGET_LEFT, BUDGET_LIMIT, BUDGET_SPENT, CACHE_BYTES, CONTENT_DROPPED,
    FILES_DAMAGED, INCIDENTS_DROPPED, LEDGER_ROWS, LEDGER_ROWS_CLOSING, METADATA, RECONCILIATION_BILLED,
    RECONCILIATION_DIFFERENCE, RECONCILIATION_SUCCESS, REQUESTS_DROPPED, SEGMENTS, SEGMENTS_MISSING,
    SEGMENTS_UNEXPORTED, WARNINGS_WAITING,
};

/// The most budgets whose forfeited amounts are exported.
const MAX_FORFEIT_SERIES: usize = 500;

/// Renders the metrics in the Prometheus text format.
pub(crate) fn render(history: &History) -> String {
    let recorder = new_recorder();
    record_buckets(&recorder, history);
    record_reconciliations(&recorder, history);
    record_segments(&recorder, history);
    record_losses(&recorder, history);
    record_cache(&recorder, history);
    recorder.handle().render()
}

/// A recorder for one scrape.
pub(super) fn new_recorder() -> PrometheusRecorder {
    PrometheusBuilder::new().with_recommended_naming(true).build_recorder()
}

pub(super) fn set_counter(
    recorder: &PrometheusRecorder,
    (name, help): (&'static str, &'static str),
    count: u64,
) {
    recorder.describe_counter(name.into(), None, help.into());
    recorder.register_counter(&Key::from_name(name), &METADATA).absolute(count);
}

pub(super) fn set_gauge(
    recorder: &PrometheusRecorder,
    (name, help): (&'static str, &'static str),
    labels: &[Label],
    value: f64,
) {
    recorder.describe_gauge(name.into(), None, help.into());
    recorder.register_gauge(&Key::from_parts(name, labels.to_vec()), &METADATA).set(value);
}

/// The label of a budget's unit, and the stored amount of one such unit. Costs are stored in nano-dollars and reported
/// in dollars.
fn reported_unit(budget: &Budget) -> (&str, f64) {
    if budget.unit == Unit::Cost { ("usd", 1e9) } else { (budget.unit.name(), 1.0) }
}

/// The forfeited amount of each budget, summed over the buckets that were added.
#[derive(Default)]
struct Forfeits(BTreeMap<BudgetId, (Arc<Budget>, Amount)>);

impl Forfeits {
    fn add(&mut self, usage: &BucketUsage) {
        if usage.is_rate_limit() {
            return;
        }
        let (_, name) = &usage.bucket;
        let (_, total) = self.0.entry(name.budget).or_insert_with(|| (Arc::clone(&usage.budget), 0));
        *total = total.saturating_add(usage.forfeited);
    }

    /// Records the largest amounts.
    fn record(self, recorder: &PrometheusRecorder) {
        let mut budgets: Vec<_> = self.0.into_values().collect();
        budgets.sort_by_key(|(_, total)| Reverse(*total));
        for (budget, total) in budgets.into_iter().take(MAX_FORFEIT_SERIES) {
            let (unit, scale) = reported_unit(&budget);
            let labels = [Label::new("budget", budget.name.clone()), Label::new("unit", unit.to_owned())];
            set_gauge(recorder, BUDGET_FORFEITED, &labels, total as f64 / scale);
        }
    }
}

/// Records the balances of the most used buckets and of unused budgets, and what each budget has forfeited.
fn record_buckets(recorder: &PrometheusRecorder, History { cluster, .. }: &History) {
    let mut forfeits = Forfeits::default();
    let mut used = BTreeSet::new();
    // The closure sees every bucket in use, including those that are not returned.
    let most_used = survey::most_used(cluster, |usage| {
        let (_, name) = &usage.bucket;
        used.insert(name.budget);
        forfeits.add(usage);
    });
    let unused = survey::unused(cluster, &used);
    for usage in &unused {
        forfeits.add(usage);
    }
    forfeits.record(recorder);

    // A label must not show the name of a person whose data was erased.
    let erased = ErasedNames::read(cluster);
    for status in most_used.into_iter().chain(unused) {
        let BucketUsage { budget, spent, allowed, .. } = &status;
        let (unit, scale) = reported_unit(budget);
        let labels = [
            Label::new("budget", budget.name.clone()),
            Label::new("bucket", status.describe(&erased).replace('\\', "%5C")),
            Label::new("unit", unit.to_owned()),
            Label::new("kind", if status.is_rate_limit() { "rate" } else { "quota" }),
        ];
        let set_amount = |metric, amount: Amount| set_gauge(recorder, metric, &labels, amount as f64 / scale);

        // `burn` is the bucket's sampled spending history.
        let forecast = status.forecast(cluster, &status.burn(cluster));
        set_amount(BUDGET_LIMIT, *allowed);
        set_amount(BUDGET_SPENT, *spent);
        set_amount(BUDGET_LEFT, allowed.saturating_sub(*spent));
        if let Some(forecast) = forecast {
            set_amount(BUDGET_FORECAST, forecast.spent);
        }
    }
}

/// Records the latest daily comparison of each provider account.
fn record_reconciliations(recorder: &PrometheusRecorder, History { checks, .. }: &History) {
    for check in checks.all() {
        let account = [Label::new("account", check.report.account.clone())];
        let comparison = check.report.comparison.as_ref();
        set_gauge(recorder, RECONCILIATION_SUCCESS, &account, f64::from(u8::from(comparison.is_some())));
        if let Some(amounts) = comparison.map(|comparison| comparison.amounts) {
            set_gauge(recorder, RECONCILIATION_BILLED, &account, amounts.provider_nano_usd as f64 / 1e9);
            for (cause, amount) in amounts.difference_nano_usd.named() {
                set_gauge(
                    recorder,
                    RECONCILIATION_DIFFERENCE,
                    &[account[0].clone(), Label::new("cause", cause)],
                    amount as f64 / 1e9,
                );
            }
        }
    }
}

/// Records the size of the ledger, and the alerts that wait to be sent.
fn record_segments(recorder: &PrometheusRecorder, History { cluster, archiver, exported, .. }: &History) {
    let archive = archiver.archive();
    let setup = &archiver.setup;
    let (rows, waiting) =
        cluster.with_state(|state| (state.quota().rows().count(), state.history().warnings.pending.len()));
    // A node that fetches segments only on demand is not expected to have them all.
    let missing = archive
        .segments
        .iter()
        .filter(|segment| !setup.is_lazy && setup.directory.find(segment.digest).is_none());
    // `exported` counts the exported segments, and is `None` if this node does not export.
    let unexported = exported
        .as_ref()
        .map_or(0, |count| archive.segments.len().saturating_sub(count.load(Ordering::Relaxed)));
    let closing = archive.closing.as_ref().map_or(0, |closing| closing.rows.count());

    for (metric, count) in [
        (WARNINGS_WAITING, waiting),
        // The rows that are in no segment yet, including those that are being written to the next one.
        (LEDGER_ROWS, rows + closing),
        (LEDGER_ROWS_CLOSING, closing),
        (SEGMENTS, archive.segments.len()),
        (SEGMENTS_MISSING, missing.count()),
        (SEGMENTS_UNEXPORTED, unexported),
    ] {
        set_gauge(recorder, metric, &[], count as f64);
    }
}

#[expect(clippy::cast_precision_loss, reason = "the size is far below 2^52")]
fn record_cache(recorder: &PrometheusRecorder, history: &History) {
    set_gauge(recorder, CACHE_BYTES, &[], history.cache.bytes() as f64);
}

/// Records what the logs have dropped, and the damaged files.
fn record_losses(recorder: &PrometheusRecorder, history: &History) {
    let History { archiver, requests, incidents, content, .. } = history;
    for (metric, count) in [
        (REQUESTS_DROPPED, requests.dropped()),
        (CONTENT_DROPPED, content.dropped()),
        (INCIDENTS_DROPPED, incidents.dropped()),
        (FILES_DAMAGED, archiver.setup.directory.damaged_count()),
    ] {
        set_counter(recorder, metric, count);
    }
}
