//! Budget warnings. The leader samples the fullest buckets, records threshold crossings in the replicated state and
//! delivers them to the webhook.
//!
//! A budget rarely reaches 100 %, because it refuses a request that exceeds the remainder. So any node may also report
//! a bucket at 80 % or more as *exhausted*, judging by the requests that it has refused (see `exhausted`).
//!
//! A `Level` is the percentage that a bucket has reached. `State::keeps_history` is false while the cluster uses data
//! format 1, which cannot store samples or warnings.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tollgate_cluster::state::State;
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::warnings::{Level, THRESHOLDS, Warning};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::unit::Unit;
use tollgate_runtime::threads;

use crate::cluster::Cluster;
use crate::exhausted::{ExhaustedBuckets, Refusals};
use crate::survey::{self, BucketUsage};
use crate::webhook::Webhook;

const TICK_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_mins(1);
/// After scanning all buckets, the thread sleeps this many times as long as the scan took.
const SLEEP_FACTOR: u32 = 20;
/// The limit on crossings per proposal.
const MAX_BATCH: usize = 1_000;
const MILLIONTHS_PER_PERCENT: u128 = 10_000;

/// Starts the sampling thread and, if a webhook is set, the warning and delivery threads. Returns the table in which
/// the caller must record this node's budget refusals.
pub fn start(cluster: Cluster, webhook: Option<Arc<Webhook>>) -> Result<Arc<ExhaustedBuckets>, String> {
    let exhausted = Arc::new(ExhaustedBuckets::default());
    if let Some(webhook) = webhook {
        let watching = cluster.clone();
        let delivering = cluster.clone();
        let exhausted = Arc::clone(&exhausted);
        threads::spawn_periodic("budget warnings", TICK_INTERVAL, move || {
            record_crossings(&watching, &exhausted)
        })?;
        threads::spawn_periodic("budget webhook", TICK_INTERVAL, move || deliver(&delivering, &webhook))?;
    }
    threads::spawn_periodic("budget samples", SAMPLE_INTERVAL, move || sample(&cluster))?;
    Ok(exhausted)
}

/// On the leader, records what the fullest buckets have spent. Forecasts are based on these samples.
fn sample(cluster: &Cluster) -> Result<(), String> {
    if !cluster.node().is_leader() || !cluster.with_state(State::keeps_history) {
        return Ok(());
    }
    let fullest = survey::most_used(cluster, |_| {}).into_iter().filter(BucketUsage::is_watched);
    let samples: Vec<_> = fullest.map(|usage| (usage.bucket, usage.spent)).collect();
    if samples.is_empty() { Ok(()) } else { cluster.record(Record::Samples(samples)) }
}

/// Records the buckets that are exhausted and, on the leader, those whose highest reached threshold has changed.
fn record_crossings(cluster: &Cluster, exhausted: &ExhaustedBuckets) -> Result<(), String> {
    if !cluster.with_state(State::keeps_history) {
        return Ok(());
    }
    record_exhausted(cluster, exhausted)?;
    let mut levels = Vec::new();
    let started = Instant::now();
    if cluster.node().is_leader() {
        // The closure sees every bucket. The returned list of the fullest is not needed here.
        survey::most_used(cluster, |usage| {
            if levels.len() < MAX_BATCH
                && let Some(level) = level(usage)
                && cluster.with_state(|state| state.history().warnings.is_change(&level))
            {
                levels.push(level);
            }
        });
    }
    let delay = (started.elapsed() * SLEEP_FACTOR).min(SAMPLE_INTERVAL);
    if !levels.is_empty() {
        cluster.record(Record::Levels(levels))?;
    }
    std::thread::sleep(delay);
    Ok(())
}

/// Records the buckets that this node's refusals show to be used up.
fn record_exhausted(cluster: &Cluster, exhausted: &ExhaustedBuckets) -> Result<(), String> {
    let mut levels = Vec::new();
    for (name, refusals) in exhausted.recent() {
        levels.extend(cluster.with_state(|state| exhausted_level(state, &name, &refusals)));
    }
    let record = cluster.with_state(|state| exhaustion_record(state, levels));
    record.map_or(Ok(()), |record| cluster.record(record))
}

/// The level to report for a bucket, if `refusals` show that it is used up.
fn exhausted_level(state: &State, name: &BucketName, refusals: &Refusals) -> Option<Level> {
    let quota = state.quota();
    let budget = quota.budget_by_id(name.budget)?;
    let view = quota.bucket(name, budget.window.span_at(quota.now())?.start)?;
    let usage = BucketUsage::from_view(&Arc::new(budget.clone()), &view);
    // Only a bucket that has reached 80 % can be reported as exhausted.
    let level = level(&usage).filter(|level| level.percent >= THRESHOLDS[1])?;
    // Report the next whole percentage above what is spent, such as 98 for 97.3 %.
    let percent = u8::try_from(usage.spent_millionths() / MILLIONTHS_PER_PERCENT + 1).unwrap_or(100).min(100);
    refusals.show_exhaustion(level.spent, level.allowed).then_some(Level { percent, ..level })
}

/// The record for the exhausted buckets that the cluster does not know about yet. `None` if it knows them all.
fn exhaustion_record(state: &State, mut levels: Vec<Level>) -> Option<Record> {
    let warnings = &state.history().warnings;
    // The empty record only asks whether the cluster's data format has this kind of record.
    if state.supports_record(&Record::Exhausted(Vec::new())) {
        levels.retain(|level| warnings.is_new_exhaustion(level));
        return (!levels.is_empty()).then_some(Record::Exhausted(levels));
    }

    // An older data format has no such record, so the buckets are reported as 100 % used.
    for level in &mut levels {
        level.percent = 100;
    }
    levels.retain(|level| warnings.is_change(level));
    (!levels.is_empty()).then_some(Record::Levels(levels))
}

/// The highest threshold that a bucket has reached, unless the bucket gets no warnings.
fn level(usage: &BucketUsage) -> Option<Level> {
    let BucketUsage { bucket, spent, allowed, .. } = usage;
    let reached = THRESHOLDS
        .into_iter()
        .rfind(|percent| usage.spent_millionths() >= u128::from(*percent) * MILLIONTHS_PER_PERCENT);
    usage.is_watched().then(|| Level {
        bucket: bucket.clone(),
        percent: reached.unwrap_or(0),
        spent: *spent,
        allowed: *allowed,
    })
}

/// Delivers warnings in order, retrying each until it is accepted. If the leader fails before recording a delivery, the
/// next leader resends the warning with the same `id`.
fn deliver(cluster: &Cluster, webhook: &Webhook) -> Result<(), String> {
    let next = || {
        cluster.with_state(|state| {
            state.history().warnings.pending.front().map(|warning| (warning.id, webhook_body(state, warning)))
        })
    };
    while cluster.node().is_leader() && next().is_some() {
        // Catch up first, because the previous leader may have recorded this delivery.
        cluster.catch_up()?;
        let Some((id, body)) = next() else { break };
        if !cluster.node().is_leader() {
            break;
        }
        webhook.deliver(&body)?;
        cluster.record(Record::Delivered(id))?;
    }
    Ok(())
}

/// The JSON body of a warning. Its `id` is the same on every node, so that the receiver can drop duplicates.
fn webhook_body(state: &State, Warning { id: (index, position), at, level }: &Warning) -> Value {
    let Level { bucket: (end, bucket), percent, spent, allowed } = level;
    let budget = state.quota().budget_by_id(bucket.budget);
    let name = budget.map_or("(deleted)", |budget| &budget.name);
    let subject = bucket.key.describe(budget.map_or(&[], |budget| &budget.per));
    let is_money = budget.is_some_and(|budget| budget.unit == Unit::Cost);
    let format_amount = |amount: u64| if is_money { format_usd(amount) } else { amount.to_string() };
    let used = format_amount(*spent);
    let of = format_amount(*allowed);
    let remark = if *percent == 100 && spent < allowed { ", and refuses requests" } else { "" };
    let text = Webhook::plain_text(&format!(
        "Budget {name} for {subject} has reached {percent} %: {used} of {of}{remark}"
    ));
    json!({
        "id": format!("{:032x}-{index}-{position}", u128::from_be_bytes(state.cluster_id())),
        "text": text,
        "at_ms": at.0,
        "budget": name,
        "for": subject,
        "percent": percent,
        "counts": budget.map(|budget| budget.unit.name()),
        "spent": spent,
        "allowed": allowed,
        // A lifetime budget's window has no end.
        "until_ms": (*end < Span::ALWAYS.end).then_some(end.0),
    })
}
