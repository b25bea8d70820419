//! Searches the request logs of all nodes.

use std::cmp::Reverse;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::incidents::UnansweredNode;
use tollgate_admin_types::requests::{NodeRequest, RequestList};
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};
use tollgate_ledger::query::Filter;
use tollgate_ledger::requests::{COLUMNS, Found, MAX_RESULTS, Position, Request, Search};
use tollgate_pipeline::history::History;
use tollgate_runtime::clock;

use super::admin_request::AdminRequest;
use super::incidents::KINDS;
use super::params::{self, ParamError, Parameter, Values, pairs, parse_time_ms};
use super::reply::{Json, JsonResult};

const DEFAULT_LIMIT: usize = 100;
/// The value of `kind` that selects all incidents.
const ANY_KIND: &str = "any";

pub(super) fn parameters() -> Vec<Parameter> {
    let others = [
        Parameter::new("id", Values::Text, "The gateway's or the provider's ID of a request."),
        Parameter::new("status", Values::Text, "An HTTP status, or a class such as `5xx`."),
        Parameter::new("kind", Values::Text, "Only incidents of this kind, or `any` for all incidents."),
        Parameter::new(
            "limit",
            Values::PositiveInteger,
            "The size of a page, up to 1,000. The default is 100.",
        ),
        Parameter::new("before", Values::Text, "The `next` of the previous page."),
        params::SINCE,
        params::UNTIL,
        params::TIME_ZONE,
    ];
    COLUMNS
        .into_iter()
        .filter(|name| !["status", "kind"].contains(name))
        .map(params::filter)
        .chain(others)
        .collect()
}

/// Handles `/v1/requests`.
pub(super) async fn list(
    AdminRequest { admin, principal, uri, .. }: AdminRequest,
) -> JsonResult<RequestList> {
    let mut search = parse_query(uri.query()).map_err(ApiError::bad_request)?;
    search.filters.extend(principal.scope().map(|Filter { field, pattern }| (field.to_string(), pattern)));
    Ok(Json(merge(search_cluster(&admin.gateway.history, &search)?, search.limit)))
}

fn search_cluster(history: &History, search: &Search) -> Result<Vec<PeerResponse<Found>>, ApiError> {
    let (others, local) = std::thread::scope(|scope| {
        let local = scope.spawn(|| history.requests.search(search, clock::unix_ms()));
        (
            history.cluster.broadcast(&LedgerRequest::Requests(search.clone())),
            local.join().expect("a search does not panic"),
        )
    });
    let mut all = others.map_err(ApiError::unavailable)?;
    let node = history.cluster.node();
    all.push(PeerResponse { node: node.id(), name: node.member().name.clone(), response: Ok(local) });
    Ok(all)
}

/// The page ends where the first node's does, so that the next one skips nothing.
fn merge(all: Vec<PeerResponse<Found>>, limit: usize) -> RequestList {
    let position = |request: &Request<'_>| (request.time_ms, request.request_id.to_string());
    let mut list = RequestList::default();
    let mut end = None::<Position>;
    for PeerResponse { node, name, response } in all {
        let Found { requests, more, incomplete } =
            response.unwrap_or_else(|why| Found { incomplete: Some(why), ..Found::default() });
        end = end.max(requests.last().filter(|_| more).map(position));
        list.unanswered.extend(incomplete.map(|why| UnansweredNode { node, name: name.clone(), why }));
        list.requests
            .extend(requests.into_iter().map(|request| NodeRequest { request, node_name: name.clone() }));
    }
    list.requests.sort_by_cached_key(|one| Reverse(position(&one.request)));
    let has_more = end.is_some() || list.requests.len() > limit;
    list.requests.retain(|one| Some(position(&one.request)) >= end);
    list.requests.truncate(limit);
    let oldest = list.requests.last().filter(|_| has_more);
    list.next =
        oldest.map(|NodeRequest { request, .. }| format!("{}-{}", request.time_ms, request.request_id));
    list
}

fn parse_query(query: Option<&str>) -> Result<Search, ParamError> {
    let pairs = pairs(query);
    let now = params::now(&pairs)?;
    let mut search = Search { limit: DEFAULT_LIMIT, ..Search::default() };
    let mut ends: Vec<Position> = Vec::new();
    for (name, value) in &pairs {
        let invalid = |expected: &str| ParamError::invalid_value(name, value, expected);
        let text = params::pattern(name, value.trim())?;
        match name.as_str() {
            "id" => {
                search.id =
                    Some(Some(text).filter(|id| !id.is_empty()).ok_or_else(|| invalid("a request ID"))?);
            }
            "since" => search.since_ms = parse_time_ms(name, value, &now)?,
            "until" => ends.push((parse_time_ms(name, value, &now)?, String::new())),
            "before" => {
                let position = text
                    .split_once('-')
                    .and_then(|(time_ms, id)| Some((time_ms.parse().ok()?, id.to_owned())));
                ends.push(position.ok_or_else(|| invalid("the `next` of a page"))?);
            }
            "limit" => {
                let limit = Some(params::count(name, value)?).filter(|limit| *limit <= MAX_RESULTS);
                search.limit = limit.ok_or_else(|| invalid("at most 1000"))?;
            }
            "time_zone" => {}
            "status" => {
                let pattern = status_pattern(&text)
                    .ok_or_else(|| invalid("a status such as 429, or a class such as 5xx"))?;
                search.filters.push((name.clone(), pattern));
            }
            "kind" if text == ANY_KIND => search.is_incident = true,
            "kind" if !KINDS.contains(&&*text) => {
                return Err(invalid(&format!("{} or {ANY_KIND}", KINDS.join(", "))));
            }
            column if COLUMNS.contains(&column) => {
                search.filters.retain(|(known, _)| known != column);
                search.filters.push((name.clone(), text));
            }
            _ => {
                let expected =
                    format!("id, {}, since, until, time_zone, limit or before", COLUMNS.join(", "));
                return Err(ParamError::unknown_name(name, expected));
            }
        }
    }
    Ok(Search { before: ends.into_iter().min(), ..search })
}

fn status_pattern(text: &str) -> Option<String> {
    let digits = text.trim_end_matches(['x', 'X', '*']);
    let is_valid = digits.bytes().all(|byte| byte.is_ascii_digit()) && (1..=3).contains(&digits.len());
    (is_valid && (text.len() == 3 || text.ends_with('*'))).then(|| format!("{digits}*"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_ends_before_what_a_node_has_held_back() {
        let node = |times: &[u64], more| {
            let requests =
                times.iter().map(|time_ms| Request { time_ms: *time_ms, ..Request::default() }).collect();
            PeerResponse {
                node: 1,
                name: String::new(),
                response: Ok(Found { requests, more, incomplete: None }),
            }
        };
        #[rustfmt::skip]
        let rows = [
            ([node(&[9, 7], true),  node(&[8, 2], false)], 4, vec![9, 8, 7],    Some("7-")),
            ([node(&[9, 7], false), node(&[8, 2], false)], 4, vec![9, 8, 7, 2], None),
            ([node(&[9, 7], false), node(&[8, 2], false)], 2, vec![9, 8],       Some("8-")),
        ];
        for (nodes, limit, times, next) in rows {
            let list = merge(nodes.into(), limit);
            assert_eq!(
                (list.requests.iter().map(|one| one.request.time_ms).collect(), list.next.as_deref()),
                (times, next)
            );
        }
    }
}
