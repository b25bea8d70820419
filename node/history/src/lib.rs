//! What a node stores about past requests, and how it shares that with other nodes. [`History`] holds it, starts the
//! background tasks of [`tollgate_ledger`], and handles other nodes' queries.
//!
//! ```text
//!  peer               every request that one node sends to another
//!  queries            searches in the logs of all nodes
//!  leave, inherit     a node that leaves passes its logs to another
//!  eraser             replaces a person's names in the logs
//!  kept, kept_peers   Responses API conversations, which nodes keep in memory
//!  cache              the response cache, which the nodes of a region share
//!  shelf              the memory of both, which their owners share fairly
//!  residency          whether a node may store a caller's content
//! ```

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod cache;
mod eraser;
mod inherit;
pub mod kept;
pub mod kept_peers;
mod leave;
pub mod owner;
pub mod peer;
mod queries;
pub mod residency;
mod shelf;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::State;
use tollgate_cluster::state::erasures::Erasure;
use tollgate_cluster::state::history::Record;
use tollgate_config::Config;
use tollgate_finance::reconcile::daily::{self, Checks};
use tollgate_ledger::archiver::{Archiver, ArchiverSetup};
use tollgate_ledger::cluster::{Cluster, LedgerRequest};
use tollgate_ledger::directory::Directory;
use tollgate_ledger::exhausted::ExhaustedBuckets;
use tollgate_ledger::export::Export;
use tollgate_ledger::segment::Consumers;
use tollgate_ledger::spikes::{self, SpikeRule};
use tollgate_ledger::warn;
use tollgate_ledger::webhook::Webhook;
use tollgate_logs::clock::LogClock;
use tollgate_logs::content::{self, ContentExport, ContentStore};
use tollgate_logs::handover::{Logs, OpenBundle};
use tollgate_logs::incidents::{self, Incidents};
use tollgate_logs::pseudonym::{HashedPerson, Person, Pseudonymizer};
use tollgate_logs::requests::{self, RequestLog};
use tollgate_logs::session_spend::SessionSpend;
use tollgate_runtime::clock::unix_ms;
use tollgate_runtime::threads::{SpawnError, spawn_periodic};

use self::cache::Cache;
use self::eraser::{Eraser, InMemory, Scope};
use self::kept::Kept;
pub use self::queries::{LogResponses, StoppedNode};

/// The size of a chunk of content. It fits into one response between nodes.
pub const CONTENT_CHUNK_BYTES: usize = 1 << 20;
const EXPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How often the remains of failed handovers and the expired entries of the cache are deleted.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(30);
/// How often kept turns are checked for their age.
const EXPIRY_INTERVAL: Duration = Duration::from_hours(1);
/// How often to check for a node that is back and has missed the deletion of a turn.
const DELETION_INTERVAL: Duration = Duration::from_millis(500);
/// Why a node withholds records.
const NOT_CURRENT: &str =
    "older records are withheld until the node has reached a leader and applied any erasures that it missed";

/// This node's ledger archive, and its records of requests.
pub struct History {
    pub cluster: Cluster,
    pub archiver: Arc<Archiver>,
    pub requests: Arc<RequestLog>,
    pub incidents: Arc<Incidents>,
    pub content: Arc<ContentStore>,
    /// The labels of the places in which this node stores content.
    pub content_labels: BTreeMap<String, String>,
    /// The turns and items that clients of the Responses API may refer to.
    pub kept: Arc<Kept>,
    pub cache: Arc<Cache>,
    /// The leader's daily comparisons with providers' reports.
    pub checks: Arc<Checks>,
    /// The spend of each agent session. Set if alerts on spikes in spend are on.
    pub sessions: Option<Arc<SessionSpend>>,
    /// The receiver of alerts.
    pub webhook: Option<Arc<Webhook>>,
    /// The buckets that have refused requests, for budget warnings.
    pub exhausted: Arc<ExhaustedBuckets>,
    /// The number of exported segments, if this node exports them.
    pub exported: Option<Arc<AtomicUsize>>,
    /// Caches whether the cluster's data format allows all ledger columns, so that requests need not read the
    /// replicated state.
    is_detailed: Arc<AtomicBool>,
    member: Arc<Member>,
    logs: Arc<Logs>,
    eraser: Arc<Eraser>,
    /// The file that this node is passing to another, while it leaves.
    outgoing: Mutex<Option<Arc<OpenBundle>>>,
}

/// Where the ledger is stored and exported, and where budget alerts go.
pub struct HistorySetup {
    /// The node's data directory.
    pub data: std::path::PathBuf,
    pub export: Option<Export>,
    pub webhook: Option<Webhook>,
    /// When a sudden rise in spend causes an alert.
    pub spike_rule: Option<SpikeRule>,
    pub is_learner: bool,
    pub logs: LogSetup,
}

/// The settings of the request log and the content log.
pub struct LogSetup {
    pub records_requests: bool,
    pub request_limits: requests::Limits,
    /// The max size of the content store.
    pub content_bytes: u64,
    /// The max memory of the turns that are kept for `previous_response_id`.
    pub kept_turn_bytes: usize,
    /// The max memory of this node's part of the response cache.
    pub cache_bytes: usize,
    /// A directory or an S3 address.
    pub content_export: Option<String>,
    /// What callers' `limitedTo.backendLabels` are compared with before their content is stored.
    pub content_labels: BTreeMap<String, String>,
}

/// The part of the history that failed, with its own message. `Warnings` covers the tasks that send alerts: budget
/// warnings, spend spikes and the daily comparisons.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum HistoryError {
    Archive(String),
    Export(String),
    Incidents(String),
    Logs(String),
    Warnings(String),
}

impl History {
    pub fn start(setup: HistorySetup, member: &Arc<Member>, config: Config) -> Result<Self, HistoryError> {
        let HistorySetup { data, export, webhook, spike_rule, is_learner, logs } = setup;
        let content_labels = logs.content_labels.clone();
        let settings =
            kept::Settings { max_turn_bytes: logs.kept_turn_bytes, content_labels: content_labels.clone() };
        let kept = Arc::new(Kept::new(Arc::clone(member), config.clone(), settings));
        let settings =
            cache::Settings { max_bytes: logs.cache_bytes, content_labels: content_labels.clone() };
        let cache = Cache::start(member, config.clone(), settings);
        let logs = Arc::new(logs.start(&data, member, config.clone())?);
        let webhook = webhook.map(Arc::new);
        let cluster = Cluster { member: member.clone(), runtime: member.runtime().clone() };
        let memory = InMemory { kept: Arc::clone(&kept), cache: Arc::clone(&cache) };
        let eraser = Arc::new(Eraser::new(&data, cluster.clone(), Arc::clone(&logs), memory.clone()));
        start_log_tasks(&logs, &eraser, memory)?;
        let checks_config = config.clone();
        let archiver = Archiver::start(ArchiverSetup {
            cluster: cluster.clone(),
            directory: Directory::within(&data),
            // A learner that exports nothing fetches segments only once it needs one.
            is_lazy: is_learner && export.is_none(),
            consumers: Box::new(move || {
                let config = config.latest();
                // Revision 0 means that no configuration has been loaded yet.
                (config.revision > 0).then(|| Consumers::new(&config.snapshot.consumers))
            }),
        })
        .map_err(HistoryError::Archive)?;

        let mut sessions = None;
        if let Some(webhook) = &webhook
            && let Some(rule) = spike_rule
        {
            let started = spikes::start(cluster.clone(), Arc::clone(&archiver), Arc::clone(webhook), rule);
            sessions = Some(started.map_err(HistoryError::Warnings)?);
        }
        let exported = match export {
            Some(export) => Some(export.start(Arc::clone(&archiver)).map_err(HistoryError::Export)?),
            None => None,
        };
        let latest_snapshot = move || checks_config.latest().snapshot.clone();
        let checks = daily::start(Arc::clone(&archiver), webhook.clone(), latest_snapshot)
            .map_err(HistoryError::Warnings)?;
        let exhausted = warn::start(cluster.clone(), webhook.clone()).map_err(HistoryError::Warnings)?;
        let is_detailed = follow_format(member);
        Ok(Self {
            cluster,
            archiver,
            requests: Arc::clone(&logs.requests),
            incidents: Arc::clone(&logs.incidents),
            content: Arc::clone(&logs.content),
            content_labels,
            kept,
            cache,
            checks,
            sessions,
            webhook,
            exhausted,
            exported,
            is_detailed,
            member: Arc::clone(member),
            logs,
            eraser,
            outgoing: Mutex::default(),
        })
    }

    /// Whether ledger rows may use all columns. Older versions would misread the extra columns as parts of names.
    pub fn is_detailed(&self) -> bool {
        self.is_detailed.load(Ordering::Relaxed)
    }

    /// The pseudonyms of a person in this cluster.
    pub fn pseudonymizer(&self, person: Person) -> Pseudonymizer {
        Pseudonymizer::new(&self.cluster.node().object_key(), person)
    }

    /// Pseudonymizes the person in this node's incidents, and returns how many changed. The ledger's segments must have
    /// been replaced with pseudonymized ones before. This waits until the old ones are deleted.
    pub fn pseudonymize_files(&self, names: &Pseudonymizer) -> Result<u64, HistoryError> {
        let changed = self.eraser.erase(Scope::Incidents, names);
        let changed = changed.map_err(|error| HistoryError::Incidents(error.to_string()))?;
        self.archiver.wait_for_deletion().map_err(HistoryError::Archive)?;
        Ok(changed.incidents)
    }

    /// Pseudonymizes the person in this node's request log, and erases their content. Returns the number of request
    /// records and the number of content records, in that order.
    pub fn pseudonymize_logs(&self, names: &Pseudonymizer) -> Result<[u64; 2], HistoryError> {
        let changed = self.eraser.erase(Scope::RequestsAndContent, names);
        let changed = changed.map_err(|error| HistoryError::Logs(error.to_string()))?;
        Ok([changed.requests, changed.content])
    }

    /// Whether the cluster's data format allows [`Self::store_erasure`].
    pub fn can_store_erasures(&self) -> bool {
        eraser::can_store_erasures(&self.cluster)
    }

    /// Adds the person to the replicated state, as hashes, so that the nodes that were not reached change their logs
    /// later. `asked_ms` is the time at which the nodes were asked.
    pub fn store_erasure(&self, person: &Pseudonymizer, asked_ms: u64) -> Result<(), HistoryError> {
        let HashedPerson { names, key_names, consumers } = person.hashed_person();
        let erasure = Erasure { at_ms: asked_ms, names, key_names, consumers };
        self.cluster.record(Record::Erasure(erasure)).map_err(HistoryError::Logs)
    }

    /// Blocks for a short time until this node has applied all erasures, and returns whether it has.
    pub(crate) fn has_applied_erasures(&self) -> bool {
        self.eraser.wait_until_current()
    }

    /// Searches this node's request log. Blocks.
    pub fn search_requests(&self, search: &requests::Search) -> requests::Found {
        let Some(withheld_ms) = self.eraser.withheld_before_ms() else {
            return self.requests.search(search, unix_ms());
        };
        let search = requests::Search { since_ms: search.since_ms.max(withheld_ms), ..search.clone() };
        requests::Found {
            incomplete: Some(NOT_CURRENT.to_owned()),
            ..self.requests.search(&search, unix_ms())
        }
    }

    /// Searches this node's incidents. Blocks.
    pub fn search_incidents(&self, search: &incidents::Search) -> incidents::SearchResults {
        let Some(withheld_ms) = self.eraser.withheld_before_ms() else {
            return self.incidents.search(search);
        };
        let search = incidents::Search { since_ms: search.since_ms.max(withheld_ms), ..search.clone() };
        incidents::SearchResults {
            incomplete: Some(NOT_CURRENT.to_owned()),
            ..self.incidents.search(&search)
        }
    }

    /// A chunk of a request's encrypted content. A chunk shorter than [`CONTENT_CHUNK_BYTES`] is the last.
    pub fn content_chunk(&self, request_id: &str, offset: usize) -> io::Result<Vec<u8>> {
        if !self.eraser.wait_until_current() {
            return Err(io::Error::other(NOT_CURRENT));
        }
        self.content.read(request_id, (offset, CONTENT_CHUNK_BYTES), unix_ms())
    }

    /// Responds to another node's ledger query.
    pub fn respond(&self, query: LedgerRequest) -> Vec<u8> {
        let response = match query {
            // A chunk of a segment (`Piece`) or of content is sent as raw bytes. All other responses are JSON.
            LedgerRequest::Piece(digest, offset) => return self.archiver.read_chunk(digest, offset),
            LedgerRequest::Content(id, offset) => return self.content_chunk(&id, offset).unwrap_or_default(),
            LedgerRequest::HasContent(id) => {
                let has_content = self.content_chunk(&id, 0).map(|chunk| !chunk.is_empty());
                json!(has_content.map_err(|error| error.to_string()))
            }
            LedgerRequest::Requests(search) => json!(self.search_requests(&search)),
            LedgerRequest::Checks => json!(self.checks.summaries()),
            LedgerRequest::PseudonymizeLogs(person) => {
                json!(self.pseudonymize_logs(&self.pseudonymizer(person)).map_err(|error| error.to_string()))
            }
            LedgerRequest::Has(digest) => json!(self.archiver.has_intact(digest)),
            LedgerRequest::Sessions(subject) => json!(self.sessions.as_ref().map(|table| table.of(&subject))),
            // This is only a notification, so the response is `null`.
            LedgerRequest::Alerted(subject) => {
                json!(self.sessions.as_ref().map(|table| table.set_alerted(subject)))
            }
            LedgerRequest::Holds => json!(self.archiver.local_segment_count()),
            LedgerRequest::Incidents(search) => json!(self.search_incidents(&search)),
            LedgerRequest::Pseudonymize(person) => {
                json!(self.pseudonymize_files(&self.pseudonymizer(person)).map_err(|error| error.to_string()))
            }
        };
        response.to_string().into_bytes()
    }
}

impl LogSetup {
    fn start(self, data: &Path, member: &Arc<Member>, config: Config) -> Result<Logs, HistoryError> {
        let clock = LogClock::open(data, confirmed_time_ms);
        let mut requests = RequestLog::new(data, self.request_limits);
        requests.is_on = self.records_requests;
        requests.clock = clock.clone();
        let export = self
            .content_export
            .map(|destination| ContentExport::open(&destination, member.node.id()))
            .transpose();
        let member = Arc::clone(member);
        let content = ContentStore::new(content::Setup {
            directory: data.join("content"),
            max_bytes: self.content_bytes,
            secret: Box::new(move |version| member.node.content_key(version)),
            policies: Box::new(move || Arc::clone(&config.latest().snapshot.content_logs)),
            export: export.map_err(|error| HistoryError::Logs(format!("--content-export: {error}")))?,
            clock: clock.clone(),
        });
        let incidents = Incidents::start_with_clock(data, clock).map_err(HistoryError::Incidents)?;
        Ok(Logs::new(requests.start()?, incidents, content.start()?))
    }
}

impl From<SpawnError> for HistoryError {
    fn from(error: SpawnError) -> Self {
        Self::Logs(error.to_string())
    }
}

/// The time, if other nodes have confirmed it.
fn confirmed_time_ms() -> Option<u64> {
    tollgate_cluster::clock::is_confirmed_by_peers().then(|| tollgate_cluster::clock::stamp().0)
}

/// Starts the threads that apply missed erasures, export content, and remove what is abandoned or too old.
fn start_log_tasks(
    logs: &Arc<Logs>,
    eraser: &Arc<Eraser>,
    InMemory { kept, cache }: InMemory,
) -> Result<(), SpawnError> {
    let text = |error: io::Error| error.to_string();
    let erasing = Arc::clone(eraser);
    spawn_periodic("erasures", eraser::APPLY_INTERVAL, move || erasing.apply_missed().map_err(text))?;

    let eraser = Arc::clone(eraser);
    let content = Arc::clone(&logs.content);
    spawn_periodic("content export", EXPORT_INTERVAL, move || {
        export_content(&content, &eraser).map_err(text)
    })?;

    let deleting = Arc::clone(&kept);
    spawn_periodic("turn deletions", DELETION_INTERVAL, move || {
        deleting.repeat_missed_deletions();
        Ok(())
    })?;
    spawn_periodic("kept turns", EXPIRY_INTERVAL, move || {
        kept.remove_expired(unix_ms());
        Ok::<(), String>(())
    })?;

    let logs = Arc::clone(logs);
    spawn_periodic("log handover", CLEANUP_INTERVAL, move || {
        cache.remove_expired();
        logs.delete_abandoned().map_err(text)
    })
}

/// Uploads the content that has not been exported yet, unless some of it may have to be erased first. Blocks.
fn export_content(content: &ContentStore, eraser: &Eraser) -> io::Result<()> {
    if !content.has_unexported() {
        Ok(())
    } else if eraser.wait_until_current() {
        content.export()
    } else {
        Err(io::Error::other(NOT_CURRENT))
    }
}

/// Returns a flag that a background task sets once the cluster's data format allows all ledger columns. That is the
/// format that introduced the history, so `State::keeps_history` tests for it.
fn follow_format(member: &Member) -> Arc<AtomicBool> {
    let mut changes = member.node.events().changes();
    let replica = member.node.replica().clone();
    let is_detailed = Arc::new(AtomicBool::new(replica.with_state(State::keeps_history)));
    let flag = Arc::clone(&is_detailed);
    member.runtime().spawn(async move {
        while !flag.load(Ordering::Relaxed) && changes.changed().await.is_ok() {
            flag.store(replica.with_state(State::keeps_history), Ordering::Relaxed);
        }
    });
    is_detailed
}
