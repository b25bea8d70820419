//! Searches the request logs of all nodes.
//!
//! Each node keeps its own log. A search goes to all of them, and their results are merged into one page, newest first.
//! A page's `next` is a cursor, the time and ID of its oldest request, which the client sends back as `before`.

use std::cmp::Reverse;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::incidents::UnansweredNode;
use tollgate_admin_types::requests::{NodeRequest, RequestList};
use tollgate_history::History;
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};
use tollgate_ledger::query::Filter;
use tollgate_logs::requests::{COLUMNS, Found, MAX_RESULTS, Position, Request, Search};
use tollgate_ratelimit::money::parse_usd;

use super::admin_request::AdminRequest;
use super::incidents::KINDS;
use super::params::{self, ParamError, Parameter, Values, pairs, parse_time_ms};
use super::quoted_errors;
use super::reply::{Json, JsonResult};

const DEFAULT_LIMIT: usize = 100;
/// The number of searches that one page may take.
const MAX_SEARCHES: usize = 10;
/// The value of `kind` that selects all incidents.
const ANY_KIND: &str = "any";

pub(super) fn parameters() -> Vec<Parameter> {
    let others = [
        Parameter::new("id", Values::Text, "The gateway's or the provider's ID of a request."),
        Parameter::new("status", Values::Text, "An HTTP status, or a class such as `5xx`."),
        Parameter::new("kind", Values::Text, "Only incidents of this kind, or `any` for all incidents."),
        Parameter::new(
            "min-duration-ms",
            Values::Text,
            "Only requests that took at least this many milliseconds.",
        ),
        Parameter::new("min-cost", Values::Text, "Only requests that cost at least this many US dollars."),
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
    // `status` and `kind` are columns too, but are described above.
    let columns = COLUMNS.into_iter().filter(|name| !["status", "kind"].contains(name));
    columns.map(params::filter).chain(others).collect()
}

/// Handles `/v1/requests`.
pub(super) async fn list(
    AdminRequest { admin, principal, operator, uri, .. }: AdminRequest,
) -> JsonResult<RequestList> {
    let mut search = parse_query(uri.query()).map_err(ApiError::bad_request)?;
    if let Some(Filter { field, pattern }) = principal.scope() {
        search.filters.push((field.to_string(), pattern));
    }

    let mut list = self::search(&admin.gateway.history, search)?;
    let messages = list.requests.iter_mut().flat_map(|NodeRequest { request, .. }| {
        request
            .failed_attempts
            .iter_mut()
            .map(|attempt| &mut attempt.message)
            .chain([request.message.to_mut()])
    });
    quoted_errors::hide(&admin, &principal, &operator, messages);
    Ok(Json(list))
}

/// Returns one page of the requests of all nodes. Blocks.
pub(super) fn search(history: &History, search: Search) -> Result<RequestList, ApiError> {
    fill_page(search, |search| search_cluster(history, search))
}

/// Returns one page. A node of an earlier release ignores the minimums of duration and cost, so they are applied here
/// too, and further searches replace what that removes. The page may still be short, and then has a `next`.
fn fill_page(
    mut search: Search,
    ask: impl Fn(&Search) -> Result<Vec<PeerResponse<Found>>, ApiError>,
) -> Result<RequestList, ApiError> {
    let limit = search.limit;
    let mut list = RequestList::default();
    for _ in 0..MAX_SEARCHES {
        let RequestList { mut requests, next, unanswered } = merge(ask(&search)?, search.limit);
        search.before = requests.last().map(|oldest| position(&oldest.request));
        let received = requests.len();
        requests.retain(|found| search.meets_minimums(&found.request));
        let has_lost_some = requests.len() < received;
        list.requests.extend(requests);
        list.next = next;
        list.unanswered = unanswered;
        let is_page_short = has_lost_some && list.requests.len() < limit;
        let can_continue = list.next.is_some() && list.unanswered.is_empty();
        let searches_again = is_page_short && can_continue;
        if !searches_again {
            break;
        }
        search.limit = MAX_RESULTS;
    }
    if list.requests.len() > limit {
        list.requests.truncate(limit);
        list.next = list.requests.last().map(|oldest| format_cursor(&oldest.request));
    }
    Ok(list)
}

/// The requests of all nodes since a time, newest first, until there are `max_requests`. The list has a `next` if there
/// are more. Blocks.
pub(super) fn since(history: &History, since_ms: u64, max_requests: usize) -> Result<RequestList, ApiError> {
    let mut search = Search { since_ms, limit: MAX_RESULTS, ..Search::default() };
    let mut all = RequestList::default();
    loop {
        let page = merge(search_cluster(history, &search)?, search.limit);
        search.before = page.requests.last().map(|oldest| position(&oldest.request));
        all.requests.extend(page.requests);
        all.next = page.next;
        all.unanswered = page.unanswered;
        // Each further page would wait again for a node that does not answer.
        if all.next.is_none() || all.requests.len() >= max_requests || !all.unanswered.is_empty() {
            return Ok(all);
        }
    }
}

/// Whether any node that responds has a request of this end user. Blocks.
pub(super) fn has_end_user(history: &History, name: &str) -> bool {
    let search =
        Search { limit: 1, filters: vec![("end_user".to_owned(), name.to_owned())], ..Search::default() };
    search_cluster(history, &search).is_ok_and(|responses| !merge(responses, 1).requests.is_empty())
}

/// Searches this node's log while the other nodes search theirs. Blocks.
fn search_cluster(history: &History, search: &Search) -> Result<Vec<PeerResponse<Found>>, ApiError> {
    std::thread::scope(|scope| {
        let local = scope.spawn(|| history.search_requests(search));
        let others = history.query_logs::<Found>(&LedgerRequest::Requests(search.clone()));
        let local = local.join().expect("a search does not panic");

        let mut all = others.map_err(ApiError::unavailable)?.into_all();
        let node = history.cluster.node();
        all.push(PeerResponse { node: node.id(), name: node.member().name.clone(), response: Ok(local) });
        Ok(all)
    })
}

/// Merges the nodes' results into one page, newest first.
///
/// A node that has more results has held back everything older than its last one. The page must not reach further back
/// than that, or the next page would skip what the node has held back.
fn merge(responses: Vec<PeerResponse<Found>>, limit: usize) -> RequestList {
    let mut list = RequestList::default();
    let mut cutoffs: Vec<Position> = Vec::new();
    for PeerResponse { node, name, response } in responses {
        let found = response.unwrap_or_else(|why| Found { incomplete: Some(why), ..Found::default() });
        if found.more
            && let Some(oldest) = found.requests.last()
        {
            cutoffs.push(position(oldest));
        }
        if let Some(why) = found.incomplete {
            list.unanswered.push(UnansweredNode { node, name: name.clone(), why });
        }
        // A request that was handed over has an origin: the node that served it.
        let mut origins = found.origins.into_iter();
        for request in found.requests {
            let node_name = origins.next().flatten().map_or_else(|| name.clone(), |origin| origin.name);
            list.requests.push(NodeRequest { request, node_name });
        }
    }
    list.requests.sort_by_cached_key(|found| Reverse(position(&found.request)));
    // Two nodes have the same log file during a handover, or if its confirmation was lost, so duplicates are dropped.
    list.requests.dedup_by_key(|found| position(&found.request));
    let has_more = !cutoffs.is_empty() || list.requests.len() > limit;

    if let Some(cutoff) = cutoffs.into_iter().max() {
        list.requests.retain(|found| position(&found.request) >= cutoff);
    }
    list.requests.truncate(limit);

    if has_more && let Some(oldest) = list.requests.last() {
        list.next = Some(format_cursor(&oldest.request));
    }
    list
}

/// A request's place in the order of the log.
fn position(request: &Request<'_>) -> Position {
    (request.time_ms, request.request_id.to_string())
}

/// Writes a request's position as the `next` of a page.
fn format_cursor(request: &Request<'_>) -> String {
    format!("{}-{}", request.time_ms, request.request_id)
}

/// Reads the position that [`format_cursor`] has written.
fn parse_cursor(text: &str) -> Option<Position> {
    let (time_ms, request_id) = text.split_once('-')?;
    Some((time_ms.parse().ok()?, request_id.to_owned()))
}

pub(super) fn parse_query(query: Option<&str>) -> Result<Search, ParamError> {
    let pairs = pairs(query);
    let now = params::now(&pairs)?;
    let mut search = Search { limit: DEFAULT_LIMIT, ..Search::default() };
    // Both `until` and `before` limit how new a request may be. The earliest limit applies.
    let mut ends: Vec<Position> = Vec::new();

    for (name, value) in &pairs {
        let invalid = |expected: &str| ParamError::invalid_value(name, value, expected);
        let text = params::pattern(name, value.trim())?;
        match name.as_str() {
            "id" if text.is_empty() => return Err(invalid("a request ID")),
            "id" => search.id = Some(text),
            "since" => search.since_ms = parse_time_ms(name, value, &now)?,
            // The empty ID sorts before all requests of that millisecond.
            "until" => ends.push((parse_time_ms(name, value, &now)?, String::new())),
            "before" => ends.push(parse_cursor(&text).ok_or_else(|| invalid("the `next` of a page"))?),
            "limit" => {
                search.limit = params::count(name, value)?;
                if search.limit > MAX_RESULTS {
                    return Err(invalid("at most 1000"));
                }
            }
            "time_zone" => {}
            "min-duration-ms" => {
                let duration_ms: u64 = text.parse().map_err(|_| invalid("a whole number of milliseconds"))?;
                search.min_duration_us = duration_ms.saturating_mul(1_000);
            }
            "min-cost" => {
                let amount = parse_usd(&format!("{} USD", text.trim_start_matches('$')));
                search.min_cost_nano_usd = amount.map_err(|_| invalid("US dollars, such as 0.05"))?;
            }
            "status" => {
                let pattern = status_pattern(&text)
                    .ok_or_else(|| invalid("a status such as 429, or a class such as 5xx"))?;
                search.filters.push((name.clone(), pattern));
            }
            "kind" if text == ANY_KIND => search.is_incident = true,
            "kind" if !KINDS.contains(&text.as_str()) => {
                return Err(invalid(&format!("{} or {ANY_KIND}", KINDS.join(", "))));
            }
            column if COLUMNS.contains(&column) => {
                search.filters.retain(|(known, _)| known != column);
                search.filters.push((name.clone(), text));
            }
            _ => {
                let expected = format!(
                    "id, {}, min-duration-ms, min-cost, since, until, time_zone, limit or before",
                    COLUMNS.join(", ")
                );
                return Err(ParamError::unknown_name(name, expected));
            }
        }
    }

    Ok(Search { before: ends.into_iter().min(), ..search })
}

/// Converts a status such as `429`, or a class such as `5xx` or `5*`, to a wildcard pattern.
fn status_pattern(text: &str) -> Option<String> {
    let digits = text.trim_end_matches(['x', 'X', '*']);
    let has_digits = (1..=3).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_complete = text.len() == 3 || text.ends_with('*');
    if has_digits && is_complete { Some(format!("{digits}*")) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimums_hold_beside_a_node_that_ignores_them() {
        // Every tenth of its 50 requests is slow.
        let earlier_release = |search: &Search| {
            let end_ms = search.before.as_ref().map_or(51, |(time_ms, _)| *time_ms);
            let request = |time_ms| Request {
                time_ms,
                duration_us: u64::from(time_ms % 10 == 0),
                ..Request::default()
            };
            let mut older = (1..end_ms).rev().map(request);
            let requests = older.by_ref().take(search.limit).collect();
            let found = Found { requests, more: older.next().is_some(), ..Found::default() };
            Ok(vec![PeerResponse { node: 1, name: String::new(), response: Ok(found) }])
        };
        let page = |before| {
            let list = fill_page(
                Search { min_duration_us: 1, limit: 3, before, ..Search::default() },
                earlier_release,
            );
            let list = list.unwrap();
            (list.requests.iter().map(|one| one.request.time_ms).collect::<Vec<_>>(), list.next)
        };
        assert_eq!(page(None), (vec![50, 40, 30], Some("30-".to_owned())));
        assert_eq!(page(parse_cursor("30-")), (vec![20, 10], None));
    }

    #[test]
    fn a_page_ends_before_what_a_node_has_held_back() {
        let node = |times: &[u64], more| {
            let requests =
                times.iter().map(|time_ms| Request { time_ms: *time_ms, ..Request::default() }).collect();
            PeerResponse {
                node: 1,
                name: String::new(),
                response: Ok(Found { requests, more, ..Found::default() }),
            }
        };
        #[rustfmt::skip]
        let rows = [
            ([node(&[9, 7], true),  node(&[8, 2], false)], 4, vec![9, 8, 7],    Some("7-")),
            ([node(&[9, 7], false), node(&[8, 2], false)], 4, vec![9, 8, 7, 2], None),
            ([node(&[9, 7], false), node(&[8, 2], false)], 2, vec![9, 8],       Some("8-")),
            ([node(&[9, 7], false), node(&[9, 7], false)], 2, vec![9, 7],       None),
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
