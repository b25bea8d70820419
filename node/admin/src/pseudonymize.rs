//! Replaces a person's names with pseudonyms in the ledger and in the logs of all nodes, and erases their logged
//! prompts and responses. Without `confirm`, the request is a preview that changes nothing.
//!
//! The names arrive in the request body, and are written neither to the audit log nor to the Raft log. The Raft log
//! gets an *erasure*: keyed hashes of the names, by which a node that was away changes its logs when it returns.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::mcp_connections::McpDisconnection;
use tollgate_admin_types::pseudonymize::{PseudonymizeReport, PseudonymizeRequest};
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::wallet::clock;
use tollgate_crds::Snapshot;
use tollgate_history::{History, HistoryError};
use tollgate_identity::person::full_consumer_name;
use tollgate_ledger::archiver::Findings;
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};
use tollgate_logs::pseudonym::{Person, Pseudonymizer};
use tollgate_ratelimit::key::MAX_KEY_BYTES;

use super::admin_request::AdminRequest;
use super::consensus::catch_up_with_usage;
use super::keys::erasure;
use super::keys::select::consumer_of_id;
use super::reply::{Json, JsonResult};
use super::{Admin, mcp_connections, missing_regions, requests};

pub(super) const PATH: &str = "/v1/ledger/pseudonymize";
const MAX_NAMES: usize = 20;
/// The places that may name a person and that this operation never changes.
const OUT_OF_SCOPE: [&str; 11] = [
    "requests that are running, or that ended in the last few seconds",
    "backups",
    "exports: nodes with --ledger-export overwrite their files, but not older versions or copies of them",
    "content that was copied to --content-export",
    "access logs, traces, scraped metrics, and alerts",
    "the audit log, and the log of budget adjustments",
    "the names in Consumer resources, their earlier revisions, and Budgets and AdminTokens that name the person",
    "the stored keys of budget buckets until their window ends, and batches that are running",
    "the Raft log, snapshots and journals, until the nodes replace them",
    "the incidents that release 0.2.0 recorded for an end user",
    "other ledger columns, such as team and tags",
];

/// What the operation has not changed.
struct Missed {
    /// The places that may still name the person, because they could not be read or reached.
    unreached: Vec<String>,
    /// The names of the nodes that have stopped cleanly.
    stopped: BTreeSet<String>,
}

/// Handles `/v1/ledger/pseudonymize`.
pub(super) async fn pseudonymize(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
) -> JsonResult<PseudonymizeReport> {
    let PseudonymizeRequest { names, confirm } = body.json().await?;
    let is_valid = |name: &String| (1..=MAX_KEY_BYTES).contains(&name.len());
    if !(1..=MAX_NAMES).contains(&names.len()) || !names.iter().all(is_valid) {
        return Err(ApiError::bad_request(format!(
            "names: expected 1 to {MAX_NAMES} names of 1 to {MAX_KEY_BYTES} bytes"
        )));
    }

    let history = &admin.gateway.history;
    let config = admin.gateway.config.latest();
    // A name may be a key's ID, whose rows are under the Consumer that is named after it.
    let of_ids: BTreeMap<String, String> =
        names.iter().map(|name| (name.clone(), consumer_of_id(name))).collect();
    // `person` collects what belongs to the person, and which of the names have matched anything.
    let mut person = history.pseudonymizer(Person {
        names: names.iter().chain(of_ids.values()).cloned().collect(),
        ..Person::default()
    });
    let pseudonyms: BTreeMap<_, _> =
        names.into_iter().map(|name| (name.clone(), person.pseudonym(&name))).collect();
    let configured = claim_consumers(&mut person, pseudonyms.keys(), &config.snapshot);

    let failed =
        |reason: String| ApiError::unavailable(format!("{reason}. It is safe to repeat the operation"));
    let own_usage =
        catch_up_with_usage(&admin.gateway.member).await.map_err(|error| failed(error.to_string()))?;
    // Without `confirm`, this is a preview that only counts what would change.
    let Findings { rows, segments, unreadable } = if confirm {
        audit(history, operator, &pseudonyms)?;
        history.archiver.pseudonymize(&mut person)
    } else {
        history.archiver.find_person(&mut person)
    }
    .map_err(failed)?;

    let mut unreached: Vec<_> =
        unreadable.iter().map(|(digest, why)| format!("segment {digest}: {why}")).collect();
    unreached
        .extend(missing_regions::in_replica(&admin.gateway.member).into_iter().map(|region| region.message));
    unreached.extend(own_usage.caveat().map(str::to_owned));

    let mut unmatched: Vec<&String> = pseudonyms
        .keys()
        .filter(|name| [*name, &of_ids[*name]].iter().all(|one| !person.matched_names.contains(*one)))
        .collect();
    // The ledger has end users only if a budget distinguishes them, so the request log is searched too.
    unmatched.retain(|name| !requests::has_end_user(history, name));

    let mut missed = Missed { unreached, stopped: BTreeSet::new() };
    let mut incidents = None;
    let mut logs = None;
    let mut disconnection = McpDisconnection::default();
    if confirm {
        disconnection = disconnect(&admin, pseudonyms.keys(), &configured, &mut missed).await;
        let asked_ms = tollgate_runtime::clock::unix_ms();
        incidents = Some(change_files(history, &person, &mut missed)?);
        logs = Some(change_logs(history, &person, &mut missed)?);
        store_erasure(history, &person, asked_ms, &mut missed);
        if let Err(error) = erasure::erase(&admin, &configured, &pseudonyms.keys().collect::<Vec<_>>()).await
        {
            missed.unreached.push(format!("the metadata of keys: {}", error.message));
        }
    }

    // The nodes report only counts, not which name matched. If they changed something and no name has matched
    // elsewhere, any of the names may be right, so none gets a warning.
    let has_changed = !disconnection.servers.is_empty()
        || incidents.is_some_and(|count| count > 0)
        || logs.is_some_and(|logs| logs.requests + logs.content > 0);
    if has_changed && unmatched.len() == pseudonyms.len() {
        unmatched.clear();
    }
    let warning =
        |name| format!("nothing has the name `{name}`; check its spelling and case, unless this is a repeat");
    Ok(Json(PseudonymizeReport {
        warnings: unmatched.into_iter().map(warning).chain(disconnection.warnings).collect(),
        mcp_connections: disconnection.servers,
        confirmed: confirm,
        pseudonyms,
        consumers: person.found_consumers,
        rows,
        segments,
        incidents,
        requests: logs.map(|logs| logs.requests),
        content: logs.map(|logs| logs.content),
        unreached: missed.unreached,
        stopped: missed.stopped.into_iter().collect(),
        configured,
        out_of_scope: OUT_OF_SCOPE.map(str::to_owned).into(),
    }))
}

/// Adds the person's Consumers to `person`. Returns the names of those that are in the configuration.
fn claim_consumers<'a>(
    person: &mut Pseudonymizer,
    names: impl Iterator<Item = &'a String>,
    snapshot: &Snapshot,
) -> Vec<String> {
    // A person who signs in may have incidents, but neither a Consumer nor ledger rows. Their incidents are under the
    // Consumer name that is derived from their user name.
    for name in names.filter(|name| name.contains('@') || snapshot.sign_in.is_some()) {
        person.claim_consumer(&full_consumer_name(name), name);
    }

    let mut configured = Vec::new();
    for consumer in snapshot.consumers.all() {
        let user = consumer.user.as_deref().unwrap_or_default();
        let is_theirs = person.claim_consumer(&consumer.full_name, user);
        if is_theirs {
            configured.push(consumer.full_name.clone());
            // The empty names are the key and the end user, which a Consumer does not have.
            person.note_names([&consumer.full_name, "", user, ""]);
        }
    }
    configured
}

/// Ends the person's connections to MCP servers. They belong to a user, who is one of `names` or has one of `consumers`.
async fn disconnect<'a>(
    admin: &Admin,
    names: impl Iterator<Item = &'a String>,
    consumers: &[String],
    missed: &mut Missed,
) -> McpDisconnection {
    let config = admin.gateway.config.latest();
    let of_consumers =
        consumers.iter().filter_map(|name| config.snapshot.consumers.by_name(name)?.user.clone());
    let users: BTreeSet<String> = names.cloned().chain(of_consumers).collect();
    let mut all = McpDisconnection::default();
    for user in users {
        match mcp_connections::disconnect_all(admin, &user).await {
            Ok(McpDisconnection { servers, warnings }) => {
                all.servers.extend(servers);
                all.warnings.extend(warnings);
            }
            Err(error) => missed.unreached.push(format!("the connections to MCP servers: {}", error.message)),
        }
    }
    all
}

/// Records the operation before it begins, because it may be interrupted.
fn audit(history: &History, operator: String, pseudonyms: &BTreeMap<String, String>) -> Result<(), ApiError> {
    history.cluster.catch_up().map_err(ApiError::unavailable)?;
    // Only the kind of record matters for this check, so it is empty.
    if !history.cluster.with_state(|state| state.supports_record(&Record::Replace(Vec::new()))) {
        return Err(ApiError::unprocessable("pseudonymizing requires data format 7: upgrade all nodes"));
    }
    let entry = AuditEntry {
        at: clock::stamp(),
        by: operator,
        action: "pseudonymized".to_owned(),
        resource: "a person in the ledger".to_owned(),
        detail: pseudonyms.values().cloned().collect::<Vec<_>>().join(", "),
    };
    history.cluster.record(Record::Audit(entry)).map_err(ApiError::unavailable)
}

/// Stores the erasure for the nodes that are stopped, unreachable or removed. If that is not possible, the operation
/// must be repeated for them.
fn store_erasure(history: &History, person: &Pseudonymizer, asked_ms: u64, missed: &mut Missed) {
    if history.can_store_erasures() {
        match history.store_erasure(person, asked_ms) {
            Ok(()) => return,
            Err(error) => missed.unreached.push(format!("the logs of nodes that return later: {error}")),
        }
    }
    for name in std::mem::take(&mut missed.stopped) {
        missed.unreached.push(format!("the logs of node {name}: it is stopped"));
    }
}

/// Has every node change its own files. Returns the number of changed incidents.
fn change_files(history: &History, person: &Pseudonymizer, missed: &mut Missed) -> Result<u64, ApiError> {
    let request = LedgerRequest::Pseudonymize(person.person.clone());
    let local = history.pseudonymize_files(person);
    Ok(on_all_nodes(history, (&request, local), "the incidents and segment files", missed)?.iter().sum())
}

/// What was changed in the logs of all nodes.
#[derive(Clone, Copy, Default)]
struct LogChanges {
    /// The records of the request log that named the person.
    requests: u64,
    /// The prompts and responses that were erased.
    content: u64,
}

/// Has every node change its request log and erase the person's content.
fn change_logs(
    history: &History,
    person: &Pseudonymizer,
    missed: &mut Missed,
) -> Result<LogChanges, ApiError> {
    let request = LedgerRequest::PseudonymizeLogs(person.person.clone());
    let local = history.pseudonymize_logs(person);
    let all = on_all_nodes(history, (&request, local), "the request log and the content", missed)?;

    let mut changes = LogChanges::default();
    for [requests, content] in all {
        changes.requests += requests;
        changes.content += content;
    }
    Ok(changes)
}

/// Sends `request` to the other nodes, and returns their results together with `local`, this node's. Nodes that are
/// stopped or fail are added to `missed`, where `what` names the data that stayed unchanged.
fn on_all_nodes<T: DeserializeOwned>(
    history: &History,
    (request, local): (&LedgerRequest, Result<T, HistoryError>),
    what: &str,
    missed: &mut Missed,
) -> Result<Vec<T>, ApiError> {
    let others = history.query_logs::<Result<T, String>>(request).map_err(ApiError::unavailable)?;
    missed.stopped.extend(others.stopped.into_iter().map(|stopped| stopped.name));
    let others =
        others.running.into_iter().map(|PeerResponse { name, response, .. }| (name, response.flatten()));
    let local = (history.cluster.node().member().name.clone(), local.map_err(|error| error.to_string()));

    let mut results = Vec::new();
    for (name, response) in others.chain([local]) {
        match response {
            Ok(result) => results.push(result),
            Err(why) => missed.unreached.push(format!("{what} of node {name}: {why}")),
        }
    }
    Ok(results)
}
