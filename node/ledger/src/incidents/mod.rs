//! Requests that were refused, cut or failed over. Each node keeps its own on disk, outside of consensus: a flood of refusals
//! costs the cluster nothing, and a node without a majority still records why it refuses.

mod files;

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::cover::matches;
use tollgate_runtime::clock;

use self::files::Files;
use crate::query::is_named;
use crate::threads;

/// A search finds no more. They fit into one answer between nodes.
pub const MOST_FOUND: usize = 100;
/// So many a minute of one consumer, reason and budget are kept one by one. The rest are counted in one record.
const MOST_ALIKE: u64 = 20;
/// Records that wait for the disk, and kinds of them in a minute.
const MOST_WAITING: usize = 20_000;
const MINUTE_MS: u64 = 60_000;
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// What happened to one request. Texts are empty where they are not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Incident {
    /// When it ended.
    pub time_ms: u64,
    /// `refused`, `cut` or `failed_over`.
    pub kind: String,
    /// As in the access log.
    pub reason: String,
    /// What the client was told, and what was tried before.
    pub message: String,
    /// The answer's status.
    pub status: u16,
    /// The request's id.
    pub request_id: String,
    /// Who called.
    pub consumer: String,
    /// The consumer's team.
    pub team: String,
    /// The name of the key.
    pub key: String,
    /// What was asked for.
    pub model: String,
    /// The route.
    pub route: String,
    /// The backend that was called last.
    pub backend: String,
    /// The budget that had too little.
    pub budget: String,
    /// For how many requests it stands.
    pub count: u64,
}

/// What is looked for. Names may be patterns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    /// From this moment on.
    pub since_ms: u64,
    /// Up to this one.
    pub until_ms: Option<u64>,
    /// Those nearest to this moment are wanted, instead of the newest.
    pub near_ms: Option<u64>,
    /// Pairs of one of [`Search::FIELDS`] and a pattern.
    pub filters: Vec<(String, String)>,
}

/// What one node found.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Finds {
    /// By [`Search::rank`].
    pub incidents: Vec<Incident>,
    /// Why there may be others.
    pub incomplete: Option<String>,
}

/// This node's incidents.
pub struct Incidents {
    waiting: Mutex<Waiting>,
    files: Files,
    /// Held while records are on their way to the disk. The minute in which old files were last removed.
    writing: Mutex<u64>,
}

#[derive(Default)]
struct Waiting {
    records: Vec<Incident>,
    minute: u64,
    /// How many of a kind came in this minute, and the record that counts those past the bound.
    alike: HashMap<[String; 3], (u64, Option<Incident>)>,
    dropped: u64,
}

impl Search {
    /// What can be filtered by.
    pub const FIELDS: [&str; 7] = ["consumer", "team", "key", "model", "kind", "reason", "request_id"];

    /// The lowest are wanted most.
    pub fn rank(&self, time_ms: u64) -> u64 {
        self.near_ms.unwrap_or(u64::MAX).abs_diff(time_ms)
    }

    fn takes(&self, one: &Incident) -> bool {
        (self.since_ms..self.until_ms.unwrap_or(u64::MAX)).contains(&one.time_ms)
            && self.filters.iter().all(|(field, pattern)| match field.as_str() {
                "consumer" => is_named(pattern, &one.consumer),
                "team" => matches(pattern, &one.team),
                "key" => matches(pattern, &one.key),
                "model" => matches(pattern, &one.model),
                "kind" => matches(pattern, &one.kind),
                "reason" => matches(pattern, &one.reason),
                "request_id" => matches(pattern, &one.request_id),
                _ => false,
            })
    }
}

impl Incidents {
    /// Those in a node's data folder. Starts the thread that writes them.
    pub fn start(data: &Path) -> Result<Arc<Self>, String> {
        let incidents = Arc::new(Self::new(data));
        let own = Arc::clone(&incidents);
        threads::repeat("incidents", WRITE_EVERY, move || own.write(clock::unix_ms()))?;
        Ok(incidents)
    }

    fn new(data: &Path) -> Self {
        Self { waiting: Mutex::default(), files: Files(data.join("incidents")), writing: Mutex::default() }
    }

    /// Keeps one. It never waits for the disk.
    pub fn keep(&self, incident: Incident) {
        let kind = [&incident.consumer, &incident.reason, &incident.budget].map(String::clone);
        let mut waiting = self.waiting();
        waiting.turn_to(incident.time_ms / MINUTE_MS);
        if waiting.alike.len() < MOST_WAITING || waiting.alike.contains_key(&kind) {
            let (count, rest) = waiting.alike.entry(kind).or_default();
            *count += 1;
            if *count > MOST_ALIKE {
                *rest = Some(Incident { count: *count - MOST_ALIKE, ..incident });
                return;
            }
        }
        if waiting.records.len() < MOST_WAITING {
            waiting.records.push(incident);
        } else {
            waiting.dropped += 1;
        }
    }

    /// How many found no room, in memory or on disk.
    pub fn dropped(&self) -> u64 {
        self.waiting().dropped
    }

    /// Writes all that waits, before the node ends.
    pub fn flush(&self) {
        if let Err(why) = self.write(clock::unix_ms() + MINUTE_MS) {
            tracing::warn!("incidents: {why}");
        }
    }

    /// Looks on disk, and at what is not written yet.
    pub fn search(&self, search: &Search) -> Finds {
        let (unwritten, hours) = {
            let _nothing_moves = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
            let hours = self.files.hours();
            let waiting = self.waiting();
            let all = waiting
                .alike
                .values()
                .filter_map(|(_, rest)| rest.as_ref())
                .chain(waiting.records.iter().rev());
            (all.filter(|one| search.takes(one)).take(MOST_FOUND).cloned().collect(), hours)
        };
        self.files.search(search, hours, unwritten)
    }

    fn write(&self, now_ms: u64) -> Result<(), String> {
        let mut pruned_in = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let minute = now_ms / MINUTE_MS;
        let records = {
            let mut waiting = self.waiting();
            waiting.turn_to(minute);
            std::mem::take(&mut waiting.records)
        };
        if std::mem::replace(&mut *pruned_in, minute) != minute {
            self.files.prune(now_ms);
        }
        self.files.append(&records).map_err(|error| {
            self.waiting().dropped += records.iter().map(|one| one.count).sum::<u64>();
            format!("some are not kept: {error}")
        })
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting {
    fn turn_to(&mut self, minute: u64) {
        if std::mem::replace(&mut self.minute, minute) != minute {
            self.records.extend(self.alike.drain().filter_map(|(_, (_, rest))| rest));
        }
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

    use super::*;

    fn of(consumer: &str, time_ms: u64) -> Incident {
        Incident { consumer: consumer.to_owned(), time_ms, count: 1, ..Incident::default() }
    }

    #[test]
    fn floods_are_counted_and_all_is_kept_for_thirty_days() {
        let data = tempfile::tempdir().unwrap();
        let incidents = Incidents::new(data.path());
        let found = |name: &str| {
            let search =
                Search { filters: vec![("consumer".to_owned(), name.to_owned())], ..Search::default() };
            let all = incidents.search(&search).incidents;
            (all.len(), all.iter().map(|one| one.count).sum::<u64>())
        };
        std::fs::create_dir(data.path().join("incidents")).unwrap();
        std::fs::write(data.path().join("incidents/0.jsonl"), "{\"torn by a power cut").unwrap();
        incidents.keep(of("a/qu\"iet", 1));
        (0..5_000).for_each(|at| incidents.keep(of("a/loud", at)));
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
        let incidents = Incidents::new(data.path());
        (0..600).for_each(|minute| incidents.keep(of("a/b", minute * MINUTE_MS)));
        incidents.write(DAY_MS).unwrap();
        for (near_ms, want) in [(None, 500..600), (Some(3 * HOUR_MS - 1), 130..230)] {
            let found = incidents.search(&Search { near_ms, ..Search::default() }).incidents;
            let mut minutes: Vec<u64> = found.iter().map(|one| one.time_ms / MINUTE_MS).collect();
            minutes.sort_unstable();
            assert_eq!(minutes, want.collect::<Vec<_>>());
        }
    }
}
