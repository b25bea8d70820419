//! Serves the prompt and the response of a past request, if a ContentLog resource has stored them. Reading them needs a
//! permission of its own, and is audited before anything is returned.
//!
//! The content is a list of encrypted *entries*, each with a header and a body. They are stored on the node that served
//! the request. A node that leaves the cluster hands its files over to other nodes, which *inherit* them.

use std::collections::HashSet;

use tollgate_admin_types::content::{Content, Entry, Message, Part};
use tollgate_admin_types::error::ApiError;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::transcript;
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::wallet::clock;
use tollgate_history::{CONTENT_CHUNK_BYTES, History};
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};
use tollgate_logs::content::{self, Direction, Header};

use super::admin_request::AdminRequest;
use super::params;
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};

pub(super) const PARAMETERS: [Parameter; 1] =
    [Parameter::new("skip", Values::PositiveInteger, "The `next` of the previous page.")];
/// The most encrypted content that is fetched. A batch or a session can have more, which only an export shows in full.
const MAX_FETCHED_BYTES: usize = 96 << 20;
/// A page ends after this many entries.
const MAX_PAGE_ENTRIES: usize = 100;
/// A page also ends after the entry that makes it this large.
const MAX_PAGE_BYTES: usize = 16 << 20;

/// The result of asking the nodes for a request's content.
#[derive(Default)]
struct Fetched {
    /// The encrypted entries. Empty if no node has any.
    bytes: Vec<u8>,
    /// A message for each node that did not respond.
    unanswered: Vec<String>,
    /// The names of the nodes that were not asked, because they have stopped cleanly.
    stopped: Vec<String>,
}

/// Handles `/v1/requests/{id}/content`.
pub(super) async fn read(
    AdminRequest { admin, principal, operator, uri, path, .. }: AdminRequest,
) -> JsonResult<Content> {
    if !principal.grant.read_content {
        return Err(ApiError::forbidden(
            "reading content needs `readContent` in your rule of the SignIn, or a token from `tollgate token create --read-content`",
        ));
    }

    let skip = params::only(uri.query(), "skip", params::count).map_err(ApiError::bad_request)?.unwrap_or(0);

    let history = &admin.gateway.history;
    let id = params::pattern("id", path[0].trim()).map_err(ApiError::bad_request)?;
    let Fetched { bytes: fetched, unanswered, stopped } = fetch(history, &id)?;

    let cipher = history.content.cipher();
    // Decrypt only each entry's header for now. Bodies are decrypted after the access is audited.
    let mut all: Vec<_> =
        content::split(&fetched).filter_map(|entry| Some((cipher.header(entry)?, entry))).collect();
    all.retain(|(header, _)| {
        header.request_id == id && principal.sees(Some(&header.team), Some(&header.user))
    });
    // Two nodes have the same file while it is handed over, or if the confirmation of that was lost.
    let mut seen = HashSet::new();
    all.retain(|(_, entry)| seen.insert(*entry));
    if all.is_empty() {
        return Err(no_content(&id, &unanswered, &stopped));
    }

    audit_read(history, operator, &id)?;

    all.sort_by_key(|(header, _)| header.time_ms);
    let count = all.len();
    let mut entries = Vec::new();
    let mut page_bytes = 0;
    for (header, entry) in all.into_iter().skip(skip).take(MAX_PAGE_ENTRIES) {
        let body =
            cipher.body(entry).ok_or_else(|| ApiError::unavailable("the stored content is damaged"))?;
        entries.push(readable_entry(header, &body));
        page_bytes += body.len();
        if page_bytes >= MAX_PAGE_BYTES {
            break;
        }
    }

    let end = skip.saturating_add(entries.len());
    let next = (end < count).then_some(end);
    Ok(Json(Content { entries, next, is_incomplete: fetched.len() >= MAX_FETCHED_BYTES }))
}

/// The error for a request whose content was not found. It is a 404 only if every running node has responded.
fn no_content(id: &str, unanswered: &[String], stopped: &[String]) -> ApiError {
    if !unanswered.is_empty() {
        return ApiError::unavailable(format!("no content of {id} was found, but {}", unanswered.join("; ")));
    }
    let elsewhere = if stopped.is_empty() {
        String::new()
    } else {
        format!(", or it is on a stopped node ({})", stopped.join(", "))
    };
    ApiError::not_found(format!(
        "there is no content of {id} within your role: no ContentLog has stored it, or it has expired or was erased{elsewhere}"
    ))
}

/// Records in the audit log that `operator` reads the content of request `id`.
fn audit_read(history: &History, operator: String, id: &str) -> Result<(), ApiError> {
    let audit = AuditEntry {
        at: clock::stamp(),
        by: operator,
        action: "read".to_owned(),
        resource: format!("content of {id}"),
        detail: String::new(),
    };
    let unaudited = |why| {
        ApiError::unavailable(format!("content is not shown, because the audit log cannot be written: {why}"))
    };
    history.cluster.record(Record::Audit(audit)).map_err(unaudited)?;
    Ok(())
}

/// Fetches a request's encrypted entries from the node that served it, or from those that have inherited them.
fn fetch(history: &History, id: &str) -> Result<Fetched, ApiError> {
    let mut bytes = gather(|offset| history.content_chunk(id, offset).map_err(ApiError::unavailable))?;
    // Content that this node has stored itself is complete. Inherited content may continue on other nodes.
    if !bytes.is_empty() && !history.content.has_inherited(id) {
        return Ok(Fetched { bytes, ..Fetched::default() });
    }

    let mut unanswered = Vec::new();
    let others = history.query_logs::<Result<bool, String>>(&LedgerRequest::HasContent(id.to_owned()));
    let others = others.map_err(ApiError::unavailable)?;
    for PeerResponse { node, name, response } in others.running {
        // `Ok` says whether the node has content of this request.
        match response.flatten() {
            Ok(true) if bytes.len() < MAX_FETCHED_BYTES => {
                bytes.extend(fetch_from(history, node, &name, id)?);
            }
            Ok(_) => {}
            Err(why) => unanswered.push(format!("node {name} did not respond: {why}")),
        }
    }
    let stopped = others.stopped.into_iter().map(|stopped| stopped.name).collect();
    Ok(Fetched { bytes, unanswered, stopped })
}

/// Fetches a request's encrypted entries from another node.
fn fetch_from(history: &History, node: u64, name: &str, id: &str) -> Result<Vec<u8>, ApiError> {
    let cluster = &history.cluster;
    let lost = || ApiError::unavailable(format!("node {name} stopped responding"));
    let address = cluster.with_state(|state| {
        let (_, known) = state.nodes().all().find(|(id, _)| *id == node)?;
        Some(known.member.address.clone())
    });
    let address = address.ok_or_else(lost)?;

    gather(|offset| {
        let request = LedgerRequest::Content(id.to_owned(), offset);
        cluster.fetch((node, address.clone()), &request).map(Vec::from).ok_or_else(lost)
    })
}

/// Concatenates chunks until a short one ends the content, or `MAX_FETCHED_BYTES` is reached.
fn gather(chunk_at: impl Fn(usize) -> Result<Vec<u8>, ApiError>) -> Result<Vec<u8>, ApiError> {
    let mut all = Vec::new();
    loop {
        let chunk = chunk_at(all.len())?;
        all.extend_from_slice(&chunk);
        if chunk.len() < CONTENT_CHUNK_BYTES || all.len() >= MAX_FETCHED_BYTES {
            return Ok(all);
        }
    }
}

/// Converts a decrypted body to an entry, with the messages that can be read from it.
fn readable_entry(header: Header, body: &[u8]) -> Entry {
    let endpoint = Endpoint::ALL.into_iter().find(|endpoint| endpoint.path() == header.endpoint);
    let messages = match header.direction {
        Direction::Request => transcript::of_request(endpoint, body),
        Direction::Response => vec![transcript::of_response(endpoint, body)],
    };
    let messages = messages.into_iter().filter(|message| !message.parts.is_empty()).map(message).collect();
    Entry { header, body: String::from_utf8_lossy(body).into_owned(), messages }
}

fn message(transcript::Message { role, parts, finish_reason }: transcript::Message) -> Message {
    Message {
        role: role.to_owned(),
        parts: parts.into_iter().map(part).collect(),
        finish_reason: finish_reason.map(str::to_owned),
    }
}

fn part(part: transcript::Part) -> Part {
    let empty = |kind: &str| Part { kind: kind.to_owned(), ..Part::default() };
    match part {
        transcript::Part::Text { content } => Part { content: Some(content), ..empty("text") },
        transcript::Part::Reasoning { content } => Part { content: Some(content), ..empty("reasoning") },
        transcript::Part::ToolCall { id, name, arguments } => {
            Part { id: Some(id), name: Some(name), arguments: Some(arguments), ..empty("tool_call") }
        }
        transcript::Part::ToolCallResponse { id, response } => {
            Part { id: Some(id), response: Some(response), ..empty("tool_call_response") }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_message_has_the_json_of_its_transcript() {
        let text = str::to_owned;
        let parts = vec![
            transcript::Part::Text { content: text("a") },
            transcript::Part::Reasoning { content: text("b") },
            transcript::Part::ToolCall { id: text("c"), name: text("d"), arguments: text("e") },
            transcript::Part::ToolCallResponse { id: text("f"), response: text("g") },
        ];
        for finish_reason in [None, Some("stop")] {
            let original = transcript::Message { role: "assistant", parts: parts.clone(), finish_reason };
            assert_eq!(json!(message(original.clone())), json!(original));
        }
    }
}
