//! Budget warnings. The leader samples the fullest buckets, records threshold crossings in the replicated state and
//! delivers them to the webhook.
//!
//! A strict budget rarely reaches 100%, because it refuses a request that exceeds the remaining balance. A bucket at
//! 80% or more therefore also counts as exhausted once it has caused a refusal on any node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tollgate_cluster::state::State;
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::warnings::{Level, THRESHOLDS, Warning};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::unit::Unit;

use crate::cluster::Cluster;
use crate::outbound::Receiver;
use crate::survey::{self, Standing};
use crate::threads;

const ROUND: Duration = Duration::from_secs(1);
const SAMPLE_EVERY: Duration = Duration::from_mins(1);
/// After scanning all buckets, the thread sleeps for this multiple of the scan time.
const REST: u32 = 20;
/// The limit on crossings per proposal, and on tracked buckets that caused a refusal.
const MOST_AT_ONCE: usize = 1_000;
/// How long a refusal is tracked. Spending from before the refusal reaches the ledger within this time.
const REFUSED_FOR: Duration = Duration::from_secs(6);

/// Buckets that recently caused a refusal on this node.
#[derive(Default)]
pub struct Exhausted(Mutex<BTreeMap<BucketName, Instant>>);

impl Exhausted {
    /// Records that a request was refused because the balance of `bucket` was insufficient.
    pub fn note(&self, bucket: &BucketName) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() < MOST_AT_ONCE && !all.contains_key(bucket) {
            all.insert(bucket.clone(), Instant::now());
        }
    }

    fn levels(&self, cluster: &Cluster) -> Vec<Level> {
        let names: Vec<BucketName> = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let names = all.keys().cloned().collect();
            all.retain(|_, at| at.elapsed() < REFUSED_FOR);
            names
        };
        let used_up = |name: &BucketName, state: &State| {
            let ledger = state.quota();
            let budget = ledger.numbered(name.budget)?;
            let view = ledger.bucket(name, budget.window.span_at(ledger.now())?.start)?;
            let level =
                level(&Standing::of(&Arc::new(budget.clone()), &view)).filter(|level| level.percent >= 80)?;
            Some(Level { percent: 100, ..level }).filter(|level| state.history().warnings.is_news(level))
        };
        names.iter().filter_map(|name| cluster.look(|state| used_up(name, state))).collect()
    }
}

/// Starts the sampling thread and, if a webhook is set, the warning and delivery threads.
pub fn start(cluster: Cluster, webhook: Option<Receiver>) -> Result<Arc<Exhausted>, String> {
    let exhausted = Arc::new(Exhausted::default());
    if let Some(webhook) = webhook {
        let (watching, delivering, exhausted) = (cluster.clone(), cluster.clone(), Arc::clone(&exhausted));
        threads::repeat("budget warnings", ROUND, move || watch(&watching, &exhausted))?;
        threads::repeat("budget webhook", ROUND, move || deliver(&delivering, &webhook))?;
    }
    threads::repeat("budget samples", SAMPLE_EVERY, move || sample(&cluster))?;
    Ok(exhausted)
}

fn sample(cluster: &Cluster) -> Result<(), String> {
    if !cluster.node().leads() || !cluster.look(State::keeps_history) {
        return Ok(());
    }
    let scarcest = survey::scarcest(cluster, |_| {}).into_iter().filter(|one| !one.is_rate());
    let samples: Vec<_> = scarcest.map(|one| (one.bucket, one.spent)).collect();
    if samples.is_empty() { Ok(()) } else { cluster.record(Record::Samples(samples)) }
}

fn watch(cluster: &Cluster, exhausted: &Exhausted) -> Result<(), String> {
    if !cluster.look(State::keeps_history) {
        return Ok(());
    }
    let (mut levels, begun) = (exhausted.levels(cluster), Instant::now());
    if cluster.node().leads() {
        survey::scarcest(cluster, |standing| {
            if levels.len() < MOST_AT_ONCE {
                levels.extend(
                    level(standing)
                        .filter(|level| cluster.look(|state| state.history().warnings.is_news(level))),
                );
            }
        });
    }
    let rest = (begun.elapsed() * REST).min(SAMPLE_EVERY);
    if !levels.is_empty() {
        cluster.record(Record::Levels(levels))?;
    }
    std::thread::sleep(rest);
    Ok(())
}

fn level(standing: &Standing) -> Option<Level> {
    let Standing { bucket, spent, allowed, .. } = standing;
    let reached =
        THRESHOLDS.into_iter().rfind(|percent| standing.millionths() >= u128::from(*percent) * 10_000);
    (!standing.is_rate()).then(|| Level {
        bucket: bucket.clone(),
        percent: reached.unwrap_or(0),
        spent: *spent,
        allowed: *allowed,
    })
}

/// Delivers warnings in order, retrying each until it is accepted. If the leader fails before recording a delivery, the
/// next leader resends the warning with the same `id`.
fn deliver(cluster: &Cluster, webhook: &Receiver) -> Result<(), String> {
    let next = || {
        cluster.look(|state| {
            state.history().warnings.waiting.front().map(|warning| (warning.id, body(state, warning)))
        })
    };
    while cluster.node().leads() && next().is_some() {
        cluster.catch_up()?;
        let Some((id, body)) = next().filter(|_| cluster.node().leads()) else { break };
        let status = webhook.post(body.to_string())?;
        match status.as_u16() {
            200..300 => {}
            // A retry would never succeed and would block all later warnings.
            400 | 409 | 413 | 422 => {
                tracing::warn!("the webhook returned {status}, so this warning is dropped: {body}");
            }
            _ => return Err(format!("the webhook returned {status}")),
        }
        cluster.record(Record::Delivered(id))?;
    }
    Ok(())
}

fn body(state: &State, Warning { id: (index, place), at, level }: &Warning) -> Value {
    let Level { bucket: (end, bucket), percent, spent, allowed } = level;
    let budget = state.quota().numbered(bucket.budget);
    let name = budget.map_or("(deleted)", |budget| &budget.name);
    let whom = bucket.key.describe(budget.map_or(&[], |budget| &budget.per));
    let is_money = budget.is_some_and(|budget| budget.unit == Unit::Cost);
    let [used, of] =
        [spent, allowed].map(|amount| if is_money { format_usd(*amount) } else { amount.to_string() });
    // Chat applications parse `<…>` as a link or mention, and clients control some of these names.
    let text = format!("Budget {name} for {whom} has reached {percent} %: {used} of {of}")
        .replace('<', "‹")
        .replace('>', "›");
    json!({
        "id": format!("{:032x}-{index}-{place}", u128::from_be_bytes(state.cluster_id())),
        "text": text, "at_ms": at.0, "budget": name, "for": whom, "percent": percent,
        "counts": budget.map(|budget| budget.unit.name()), "spent": spent, "allowed": allowed,
        "until_ms": (*end < Span::ALWAYS.end).then_some(end.0),
    })
}
