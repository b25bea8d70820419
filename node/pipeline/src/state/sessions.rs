//! Finds the agent run that a request belongs to, from the session headers that coding agents send.
//!
//! A *run* is a top-level agent session with all its subagents. Some agents give each subagent an ID of its own and
//! name only its parent, so nodes remember which run each subagent belongs to, and ask each other about it.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use lru::LruCache;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tollgate_cluster::member::Member;
use tollgate_crds::NO_SESSION;
use tollgate_history::peer::PeerRequest;

/// These name the whole run: Envoy AI Gateway's header, and that of Claude Code, whose subagents share it.
const RUN_HEADERS: [&str; 2] = ["agent-session-id", "x-claude-code-session-id"];
/// The headers that name an agent's own session: the current and the former ones of Codex, and those of opencode.
const SESSION_HEADERS: [&str; 6] =
    ["session-id", "thread-id", "session_id", "conversation_id", "x-session-id", "x-session-affinity"];
/// The header with the ID by which a Codex agent's subagents name it as their parent.
const THREAD_HEADER: &str = "thread-id";
/// The headers in which a subagent names its parent.
const PARENT_HEADERS: [&str; 2] = ["x-codex-parent-thread-id", "x-parent-session-id"];
/// A longer ID, or one with other than the usual characters, is replaced by its hash.
const MAX_ID_BYTES: usize = 64;
/// The subagents that one node remembers. The least recently used is forgotten.
const MAX_SUBAGENTS: NonZeroUsize = NonZeroUsize::new(20_000).expect("not 0");
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// Maps the ID of each subagent to the ID of its run. Both have the form `consumer/id`.
pub struct Lineage(Mutex<LruCache<Arc<str>, Arc<str>>>);

impl Default for Lineage {
    fn default() -> Self {
        let mut cache = LruCache::unbounded(); // Allocates nothing yet.
        cache.resize(MAX_SUBAGENTS);
        Self(Mutex::new(cache))
    }
}

impl Lineage {
    /// Responds to another node's query for the run of `agent`, with JSON. It is `null` if the agent is unknown.
    pub fn respond(&self, agent: &str) -> Vec<u8> {
        serde_json::to_vec(&self.run_of(agent)).unwrap_or_default()
    }

    fn run_of(&self, agent: &str) -> Option<Arc<str>> {
        self.0.lock().get(agent).cloned()
    }

    fn record(&self, agent: Arc<str>, run: &Arc<str>) {
        self.0.lock().put(agent, Arc::clone(run));
    }
}

/// The consumer and the ID of its run, joined by a slash. Without an ID, it ends with [`NO_SESSION`].
pub(crate) async fn resolve(
    lineage: &Lineage,
    member: &Member,
    consumer: &str,
    headers: &HeaderMap,
) -> Arc<str> {
    let find = |names: &[&str]| find(consumer, headers, names);
    if let Some(run) = find(&RUN_HEADERS) {
        return run;
    }
    let own = find(&SESSION_HEADERS);
    let run = match find(&PARENT_HEADERS) {
        Some(parent) => Box::pin(run_of_parent(lineage, member, parent)).await,
        None => own.clone().unwrap_or_else(|| scoped(consumer, NO_SESSION.as_bytes())),
    };
    // If the agent is a subagent, remember its run, because its own subagents will name only it.
    if let Some(agent) = find(&[THREAD_HEADER]).or(own).filter(|agent| *agent != run) {
        lineage.record(agent, &run);
    }
    run
}

/// Like [`resolve`], without asking other nodes. `None` if the request names no session.
pub(crate) fn named(lineage: &Lineage, consumer: &str, headers: &HeaderMap) -> Option<Arc<str>> {
    // Return early if there is no session header. One scan is cheaper than a look-up of each name.
    let is_known = |name: &str| {
        RUN_HEADERS.iter().chain(&SESSION_HEADERS).chain(&PARENT_HEADERS).any(|known| *known == name)
    };
    if !headers.keys().any(|name| is_known(name.as_str())) {
        return None;
    }
    let find = |names: &[&str]| find(consumer, headers, names);
    let of_parent = || find(&PARENT_HEADERS).map(|parent| lineage.run_of(&parent).unwrap_or(parent));
    find(&RUN_HEADERS).or_else(of_parent).or_else(|| find(&SESSION_HEADERS))
}

/// The ID in the first of the headers `names` that has a value, prefixed with the consumer.
fn find(consumer: &str, headers: &HeaderMap, names: &[&str]) -> Option<Arc<str>> {
    let value = names.iter().find_map(|name| headers.get(*name).filter(|value| !value.is_empty()))?;
    Some(scoped(consumer, value.as_bytes()))
}

/// Finds the run of `parent`, on this node or on the others. A parent sends a request before its subagents do, so if it
/// is a subagent itself, some node has recorded that. Otherwise the parent's own ID is the run.
async fn run_of_parent(lineage: &Lineage, member: &Member, parent: Arc<str>) -> Arc<str> {
    if let Some(run) = lineage.run_of(&parent) {
        return run;
    }
    let node = &member.node;
    let request = PeerRequest::Session(parent.to_string()).encode();
    let results = node.peer_query().clone().query_all(request, PEER_TIMEOUT + 2 * node.round_trip()).await;
    let mut known = results
        .into_iter()
        .filter_map(|result| serde_json::from_slice::<Arc<str>>(&result.response.ok()?).ok());
    let run = known.find(|run| *run != parent).unwrap_or_else(|| Arc::clone(&parent));
    lineage.record(parent, &run);
    run
}

/// Returns `consumer/id`. An ID that is too long or has unusual characters is replaced by 128 bits of its hash.
fn scoped(consumer: &str, id: &[u8]) -> Arc<str> {
    let is_plain = id.len() <= MAX_ID_BYTES
        && id.iter().all(|byte| byte.is_ascii_alphanumeric() || b"_-.:".contains(byte));
    let id = if is_plain {
        String::from_utf8_lossy(id)
    } else {
        hex::encode(&digest(&SHA256, id).as_ref()[..16]).into()
    };
    format!("{consumer}/{id}").into()
}
