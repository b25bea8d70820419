//! Incidents: the requests that were refused, truncated, failed over, flagged by a guardrail or delayed for provider
//! capacity. They have files of their own, so that other traffic does not evict them as it does in the request log.
//!
//! Each node stores its own incidents, outside Raft. A flood of refusals therefore adds no cluster load, and a node
//! without a quorum still records why it refuses requests.

mod files;
mod handover;
pub mod message;
mod pseudonymize;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::selector::{matches, matches_name};
use tollgate_runtime::{clock, threads};

use self::files::{IncidentFiles, RETENTION_MS};
use crate::bundle::Origin;
use crate::clock::LogClock;
use crate::disk;
use crate::pseudonym::Pseudonymizer;
use crate::requests::Request;

/// The maximum number of search results. This many fit into one response between nodes.
pub const MAX_RESULTS: usize = 100;
/// The number of incidents per minute and [`Group`] that are stored individually. All further ones become a single
/// *overflow* record with a count. For example, 100 equal refusals give 20 records, and one with the count 80.
const MAX_SIMILAR: u64 = 20;
/// The limit on unwritten records, and on distinct groups per minute.
const MAX_PENDING: usize = 20_000;
const MINUTE_MS: u64 = 60_000;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// A request that was refused, truncated or failed over. Unknown string values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Incident {
    /// When the request ended, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// `refused`, `cut` (the response was truncated), `failed_over` or `waited` (for provider capacity).
    pub kind: String,
    /// The reason code, as in the access log.
    pub reason: String,
    /// The error message, followed by the errors of earlier attempts.
    pub message: String,
    /// The HTTP status of the response.
    pub status: u16,
    /// The request ID.
    pub request_id: String,
    /// The consumer that sent the request.
    pub consumer: String,
    /// The consumer's team.
    pub team: String,
    /// The consumer's user.
    pub user: String,
    /// The user that a trusted application acted for.
    pub end_user: String,
    /// The name of the API key.
    pub key: String,
    /// The requested model.
    pub model: String,
    /// The matched route.
    pub route: String,
    /// The backend that was called last.
    pub backend: String,
    /// The budget whose balance was insufficient.
    pub budget: String,
    /// The number of requests that this record represents.
    pub count: u64,
    /// In one node's search results, the node that recorded the incident, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub origin: Option<Origin>,
}

/// The criteria of an incident search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    /// The start of the time range (inclusive).
    pub since_ms: u64,
    /// The end of the time range (exclusive).
    pub until_ms: Option<u64>,
    /// If set, selects the incidents nearest to this time instead of the newest.
    pub near_ms: Option<u64>,
    /// Pairs of one of [`Search::FIELDS`] and a pattern.
    pub filters: Vec<(String, String)>,
}

/// The search results of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SearchResults {
    /// The matches, ordered by [`Search::rank`].
    pub incidents: Vec<Incident>,
    /// The reason why the results may be incomplete.
    pub incomplete: Option<String>,
}

/// This node's incident store.
pub struct Incidents {
    pending: Mutex<Pending>,
    files: IncidentFiles,
    clock: LogClock,
    /// Locked while records are written to disk. Holds the minute in which old files were last removed.
    writing: Mutex<u64>,
}

/// The incidents that are not on disk yet.
#[derive(Default)]
struct Pending {
    records: Vec<Incident>,
    minute: u64,
    /// The incidents of this minute, by group.
    similar: HashMap<Group, Tally>,
    dropped: u64,
}

/// What similar incidents have in common.
#[derive(PartialEq, Eq, Hash)]
struct Group {
    consumer: String,
    reason: String,
    budget: String,
    status: u16,
}

/// The incidents of one group in one minute.
#[derive(Default)]
struct Tally {
    count: u64,
    /// The record that stands for all incidents beyond `MAX_SIMILAR`.
    overflow: Option<Incident>,
}

impl Incident {
    /// Builds the incident for a request, or returns `None` for an ordinary request, whose `kind` is empty. After a
    /// failover, the reason is that of the first failure.
    pub fn of(request: &Request<'_>) -> Option<Self> {
        let reason = match &*request.kind {
            "" => return None,
            "flagged" => "guardrail",
            "waited" => "capacity",
            // Without a failed attempt, the first backend was skipped for being unhealthy.
            "failed_over" => request.failed_attempts.first().map_or("unhealthy", |first| &first.reason),
            _ => &request.reason,
        };
        Some(Self {
            time_ms: request.time_ms,
            kind: request.kind.to_string(),
            reason: reason.to_owned(),
            message: request.message.to_string(),
            status: request.status,
            request_id: request.request_id.to_string(),
            consumer: request.consumer.to_string(),
            team: request.team.to_string(),
            user: request.user.to_string(),
            end_user: request.end_user.to_string(),
            key: request.key.to_string(),
            model: request.model.to_string(),
            route: request.route.to_string(),
            backend: request.backend.to_string(),
            budget: request.budget.to_string(),
            count: 1,
            origin: None,
        })
    }
}

impl Search {
    /// The fields that can be filtered.
    pub const FIELDS: [&str; 7] = ["consumer", "team", "key", "model", "kind", "reason", "request_id"];

    /// The sort key of an incident at `time_ms`: its distance from `near_ms`. Lower is better. Without `near_ms`, the
    /// distance is from the end of time, so the newest incident comes first.
    pub fn rank(&self, time_ms: u64) -> u64 {
        self.near_ms.unwrap_or(u64::MAX).abs_diff(time_ms)
    }

    fn matches(&self, incident: &Incident) -> bool {
        (self.since_ms..self.until_ms.unwrap_or(u64::MAX)).contains(&incident.time_ms)
            && self.filters.iter().all(|(field, pattern)| match field.as_str() {
                "consumer" => matches_name(pattern, &incident.consumer),
                "team" => matches(pattern, &incident.team),
                "key" => matches(pattern, &incident.key),
                "model" => matches(pattern, &incident.model),
                "kind" => matches(pattern, &incident.kind),
                "reason" => matches(pattern, &incident.reason),
                "request_id" => matches(pattern, &incident.request_id),
                _ => false,
            })
    }
}

impl Incidents {
    /// Like [`Self::start_with_clock`], but trusts the wall clock.
    pub fn start(data: &Path) -> Result<Arc<Self>, String> {
        Self::start_with_clock(data, LogClock::default())
    }

    /// Opens the store in a node's data directory and starts its writer thread.
    pub fn start_with_clock(data: &Path, clock: LogClock) -> Result<Arc<Self>, String> {
        let incidents = Arc::new(Self::new(data, clock));
        let shared = Arc::clone(&incidents);
        threads::spawn_periodic("incidents", WRITE_INTERVAL, move || shared.write(clock::unix_ms()))?;
        Ok(incidents)
    }

    pub(crate) fn new(data: &Path, clock: LogClock) -> Self {
        Self {
            pending: Mutex::default(),
            files: IncidentFiles { directory: data.join(disk::INCIDENTS) },
            clock,
            writing: Mutex::default(),
        }
    }

    /// Queues an incident for writing. Never blocks on disk I/O.
    pub fn record(&self, incident: Incident) {
        let group = Group {
            consumer: incident.consumer.clone(),
            reason: incident.reason.clone(),
            budget: incident.budget.clone(),
            status: incident.status,
        };
        let mut pending = self.pending();
        pending.advance_to(incident.time_ms / MINUTE_MS);

        // If there are too many groups already, an incident of a new group is not tallied, and is stored individually.
        if pending.similar.len() < MAX_PENDING || pending.similar.contains_key(&group) {
            let Tally { count, overflow } = pending.similar.entry(group).or_default();
            *count += 1;
            if *count > MAX_SIMILAR {
                *overflow = Some(Incident { count: *count - MAX_SIMILAR, ..incident });
                return;
            }
        }

        if pending.records.len() < MAX_PENDING {
            pending.records.push(incident);
        } else {
            pending.dropped += 1;
        }
    }

    /// The number of incidents dropped because the queue was full or a write failed.
    pub fn dropped(&self) -> u64 {
        self.pending().dropped
    }

    /// Writes all pending records. Called at shutdown.
    pub fn flush(&self) {
        // Passing a time in the next minute ends the current one, so that its overflow records are written too.
        if let Err(error) = self.write(clock::unix_ms() + MINUTE_MS) {
            tracing::warn!("incidents: {error}");
        }
    }

    /// Searches both the files and the pending records.
    pub fn search(&self, search: &Search) -> SearchResults {
        let since_ms = search.since_ms.max(self.clock.hidden_before_ms(RETENTION_MS));
        let search = &Search { since_ms, ..search.clone() };

        // The files are listed under the write lock, so that no record is missed on its way from the queue to a file.
        let (unwritten, hours) = {
            let _write_guard = self.writing.lock();
            let hours = self.files.list();
            let pending = self.pending();
            let overflows = pending.similar.values().filter_map(|tally| tally.overflow.as_ref());
            let matching =
                overflows.chain(pending.records.iter().rev()).filter(|incident| search.matches(incident));
            (matching.take(MAX_RESULTS).cloned().collect(), hours)
        };
        self.files.search(search, hours, unwritten)
    }

    /// Replaces a person's names in all records. Returns the number of records that named them.
    pub fn pseudonymize(&self, names: &Pseudonymizer) -> Result<u64, String> {
        // As in `flush`, a time in the next minute also writes the overflow records.
        self.write(clock::unix_ms() + MINUTE_MS)?;
        let mut changed = 0;
        for (name, _) in self.files.list() {
            let _write_guard = self.writing.lock();
            let rewritten = self.files.rewrite(&name, |incident| names.incident(incident));
            changed += rewritten.map_err(|error| format!("cannot rewrite an incident file: {error}"))?;
        }
        Ok(changed)
    }

    /// Appends the pending records to the files, and removes old files once per minute.
    fn write(&self, now_ms: u64) -> Result<(), String> {
        let mut last_pruned_minute = self.writing.lock();
        let minute = now_ms / MINUTE_MS;
        let records = {
            let mut pending = self.pending();
            pending.advance_to(minute);
            std::mem::take(&mut pending.records)
        };
        if *last_pruned_minute != minute {
            *last_pruned_minute = minute;
            self.files.prune(self.clock.expiry(now_ms));
        }
        self.files.append(&records).map_err(|error| {
            self.pending().dropped += records.iter().map(|incident| incident.count).sum::<u64>();
            format!("records were dropped after a write error: {error}")
        })
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }
}

impl Pending {
    /// When the minute changes, queues the overflow records and resets the counts.
    fn advance_to(&mut self, minute: u64) {
        if self.minute != minute {
            self.minute = minute;
            self.records.extend(self.similar.drain().filter_map(|(_, tally)| tally.overflow));
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

    use super::*;

    fn incident(consumer: &str, time_ms: u64) -> Incident {
        Incident { consumer: consumer.to_owned(), time_ms, count: 1, ..Incident::default() }
    }

    #[test]
    fn floods_are_aggregated_and_incidents_are_kept_for_thirty_days() {
        let data = tempfile::tempdir().unwrap();
        let incidents = Incidents::new(data.path(), LogClock::default());
        let found = |name: &str| {
            let search =
                Search { filters: vec![("consumer".to_owned(), name.to_owned())], ..Search::default() };
            let all = incidents.search(&search).incidents;
            (all.len(), all.iter().map(|incident| incident.count).sum::<u64>())
        };
        std::fs::create_dir(data.path().join("incidents")).unwrap();
        std::fs::write(data.path().join("incidents/0.jsonl"), "{\"torn by a power cut").unwrap();
        incidents.record(incident("a/qu\"iet", 1));
        (0..5_000).for_each(|at| incidents.record(incident("a/loud", at)));
        for now_ms in [5_000, MINUTE_MS, 30 * DAY_MS] {
            incidents.write(now_ms).unwrap();
            assert_eq!((found("qu\"iet"), found("l*")), ((1, 1), (21, 5_000)), "at {now_ms}");
        }
        incidents.write(31 * DAY_MS).unwrap();
        assert_eq!(found("*"), (0, 0));
    }

    #[test]
    fn the_nearest_or_the_newest_are_found() {
        let data = tempfile::tempdir().unwrap();
        let incidents = Incidents::new(data.path(), LogClock::default());
        (0..600).for_each(|minute| incidents.record(incident("a/b", minute * MINUTE_MS)));
        incidents.write(DAY_MS).unwrap();
        for (near_ms, want) in [(None, 500..600), (Some(3 * HOUR_MS - 1), 130..230)] {
            let found = incidents.search(&Search { near_ms, ..Search::default() }).incidents;
            let mut minutes: Vec<u64> = found.iter().map(|incident| incident.time_ms / MINUTE_MS).collect();
            minutes.sort_unstable();
            assert_eq!(minutes, want.collect::<Vec<_>>());
        }
    }
}
