//! What was refused, cut or failed over, on whichever node it was: the one that is asked asks the others.

use std::cmp::Reverse;

use http::StatusCode;
use serde::Serialize;
use serde_json::json;
use tollgate_ledger::cluster::{Answered, Question};
use tollgate_ledger::incidents::{Finds, Incident, MOST_FOUND, Search};
use tollgate_ledger::query::{Field, Filter};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

use super::answers::{Denied, value};
use super::question::{self, moment_ms, pairs};
use super::{Admin, Answer, spending};
use crate::history::History;

/// An incident and the node that recorded it.
#[derive(Serialize)]
pub(super) struct NodeIncident {
    #[serde(flatten)]
    pub(super) incident: Incident,
    #[serde(skip)]
    pub(super) node: u64,
    pub(super) node_name: String,
}

/// A node whose records are missing from the result, in whole or in part.
#[derive(Serialize)]
pub(super) struct UnansweredNode {
    pub(super) node: u64,
    name: String,
    why: String,
}

/// The result of a search on all nodes.
#[derive(Default, Serialize)]
pub(super) struct SearchResult {
    /// Newest first.
    pub(super) incidents: Vec<NodeIncident>,
    pub(super) unanswered: Vec<UnansweredNode>,
}

/// Answers `/v1/incidents`.
pub(super) fn answer(admin: &Admin, query: Option<&str>) -> Result<Answer, Denied> {
    let search = read(query).map_err(Denied::bad)?;
    let result = search_cluster(&admin.gateway.history, &search)?;
    let suspects = search.filters.iter().filter(|_| result.incidents.is_empty());
    let unmatched = suspects.filter_map(|(name, pattern)| {
        spending::unmatched(admin, &Filter { field: Field::named(name)?, pattern: pattern.clone() })
    });
    let answer = json!({
        "incidents": result.incidents, "more": result.incidents.len() == MOST_FOUND,
        "since_ms": search.since_ms, "until_ms": search.until_ms,
        "unanswered": result.unanswered, "unmatched": unmatched.collect::<Vec<_>>(),
    });
    Ok(value(StatusCode::OK, &answer))
}

/// Searches the incidents of every node. Blocks.
pub(super) fn search_cluster(history: &History, search: &Search) -> Result<SearchResult, Denied> {
    let others = history.cluster.ask(&Question::Incidents(search.clone())).map_err(Denied::unavailable)?;
    let node = history.cluster.node();
    let here = Answered {
        node: node.id(),
        name: node.member().name.clone(),
        answer: Ok(history.incidents.search(search)),
    };
    let mut result = SearchResult::default();
    for Answered { node, name, answer } in others.into_iter().chain([here]) {
        let Finds { incidents, incomplete } =
            answer.unwrap_or_else(|why| Finds { incomplete: Some(why), ..Finds::default() });
        result.unanswered.extend(incomplete.map(|why| UnansweredNode { node, name: name.clone(), why }));
        result.incidents.extend(incidents.into_iter().map(|incident| NodeIncident {
            incident,
            node,
            node_name: name.clone(),
        }));
    }
    result.incidents.sort_by_key(|one| search.rank(one.incident.time_ms));
    result.incidents.truncate(MOST_FOUND);
    result.incidents.sort_by_key(|one| Reverse(one.incident.time_ms));
    Ok(result)
}

fn read(query: Option<&str>) -> Result<Search, String> {
    let pairs = pairs(query);
    let (now, mut search) = (question::now(&pairs)?, Search::default());
    for (name, value) in &pairs {
        match name.as_str() {
            "since" => search.since_ms = moment_ms((name, value), &now)?,
            "until" => search.until_ms = Some(moment_ms((name, value), &now)?),
            "at" => {
                let at = moment_ms((name, value), &now)?;
                let is_day = !value.contains(':') && (value.contains('-') || value.ends_with("day"));
                (search.since_ms, search.until_ms, search.near_ms) = if is_day {
                    (at, Some(at + DAY_MS), None)
                } else {
                    (at.saturating_sub(HOUR_MS), Some(at + HOUR_MS), Some(at))
                };
            }
            "time_zone" => {}
            "kind" if !["refused", "cut", "failed_over"].contains(&value.as_str()) => {
                return Err(format!("kind: expected refused, cut or failed_over, `{value}` came"));
            }
            field if Search::FIELDS.contains(&field) => {
                search.filters.retain(|(known, _)| known != field);
                search.filters.push((name.clone(), question::pattern(name, value)?));
            }
            _ => {
                return Err(format!(
                    "expected {}, at, since, until or time_zone, `{name}` came",
                    Search::FIELDS.join(", ")
                ));
            }
        }
    }
    Ok(search)
}
