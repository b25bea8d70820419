//! Searches all nodes for incidents: requests that were refused, truncated, failed over, delayed or flagged.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::incidents::{IncidentList, NodeIncident, SearchResult, UnansweredNode};
use tollgate_history::History;
use tollgate_ledger::cluster::{LedgerRequest, PeerResponse};
use tollgate_ledger::query::{Field, Filter};
use tollgate_logs::bundle::Origin;
use tollgate_logs::incidents::{MAX_RESULTS, Search, SearchResults};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

use super::admin_request::AdminRequest;
use super::params::{self, ParamError, Parameter, Values, pairs, parse_time_ms};
use super::principal::Principal;
use super::quoted_errors;
use super::reply::{Json, JsonResult};
use super::selection::Selection;
use super::{Admin, spending};

/// The kinds of incident. `cut` means that the response was truncated.
pub(super) const KINDS: &[&str] = &["refused", "cut", "failed_over", "waited", "flagged"];
/// Older incidents do not record the user, so this filter becomes one search for each of the user's consumers.
const USER: &str = "user";
/// The maximum number of such searches for one request.
const MAX_CONSUMERS: usize = 16;

/// The query parameters of `/v1/incidents`.
pub(super) fn parameters() -> Vec<Parameter> {
    let filters = Search::FIELDS.into_iter().filter(|name| *name != "kind").chain([USER]).map(params::filter);
    let kind = Parameter::new("kind", Values::OneOf(KINDS), "Only incidents of this kind.");
    let at = Parameter::new("at", Values::Text, "A day, or a time with one hour before and after it.");
    filters.chain([kind, at, params::SINCE, params::UNTIL, params::TIME_ZONE]).collect()
}

/// Handles `/v1/incidents`.
pub(super) async fn list(
    AdminRequest { admin, principal, operator, uri, .. }: AdminRequest,
) -> JsonResult<IncidentList> {
    let search = parse_query(uri.query()).map_err(ApiError::bad_request)?;
    let mut result = search_scope(&admin, &principal, &search)?;
    quoted_errors::hide(
        &admin,
        &principal,
        &operator,
        result.incidents.iter_mut().map(|one| &mut one.incident.message),
    );

    // If nothing was found, `unmatched` names the filters that match nothing known, which suggests a typo. That would
    // reveal which teams exist, so callers with a scope get no such hints.
    let mut unmatched = Vec::new();
    if result.incidents.is_empty() && principal.scope().is_none() {
        unmatched.extend(ledger_filters(&search).filter_map(|filter| spending::unmatched(&admin, &filter)));
    }

    Ok(Json(IncidentList {
        more: result.incidents.len() == MAX_RESULTS,
        since_ms: search.since_ms,
        until_ms: search.until_ms,
        unmatched,
        result,
    }))
}

/// Searches the incidents in the caller's scope. Blocks the thread while it waits for other nodes.
pub(super) fn search_scope(
    admin: &Admin,
    principal: &Principal,
    search: &Search,
) -> Result<SearchResult, ApiError> {
    let history = &admin.gateway.history;
    let mut search = search.clone();
    // A team admin's scope becomes a filter on the team, and a member's a filter on the user.
    search.filters.extend(principal.scope().map(|Filter { field, pattern }| (field.to_string(), pattern)));
    if search.filters.iter().all(|(field, _)| field != USER) {
        return search_cluster(history, &search);
    }

    // Older incidents do not record the user, so find the user's consumers, and search once for each.
    let selection = Selection::new(admin, principal, ledger_filters(&search).collect());
    let consumers: BTreeSet<&String> =
        selection.callers.iter().map(|caller| &caller.consumer).filter(|name| !name.is_empty()).collect();
    if consumers.len() > MAX_CONSUMERS {
        return Err(ApiError::bad_request(format!(
            "the user has more than {MAX_CONSUMERS} consumers; filter by consumer"
        )));
    }

    search.filters.retain(|(field, _)| field != USER);
    let mut all = SearchResult::default();
    for consumer in consumers {
        let mut search = search.clone();
        search.filters.push(("consumer".to_owned(), consumer.clone()));
        let SearchResult { incidents, unanswered } = search_cluster(history, &search)?;
        // A filter is a pattern, so keep only the incidents of exactly this consumer.
        all.incidents.extend(incidents.into_iter().filter(|one| one.incident.consumer == *consumer));
        all.unanswered.extend(unanswered);
    }

    all.unanswered.sort_by_key(|one| one.node);
    all.unanswered.dedup_by_key(|one| one.node);
    Ok(best_matches(all, &search))
}

/// The filters of a search whose fields the ledger has too.
fn ledger_filters(search: &Search) -> impl Iterator<Item = Filter> {
    search
        .filters
        .iter()
        .filter_map(|(field, pattern)| Some(Filter { field: Field::parse(field)?, pattern: pattern.clone() }))
}

/// Searches the incidents of every node. Blocks.
fn search_cluster(history: &History, search: &Search) -> Result<SearchResult, ApiError> {
    let others = history
        .query_logs::<SearchResults>(&LedgerRequest::Incidents(search.clone()))
        .map_err(ApiError::unavailable)?;
    let node = history.cluster.node();
    let local = PeerResponse {
        node: node.id(),
        name: node.member().name.clone(),
        response: Ok(history.search_incidents(search)),
    };

    let mut result = SearchResult::default();
    // A node can hand its log files over to another node. Both have them during the handover, or if its confirmation
    // was lost, so duplicates are dropped.
    let mut seen = BTreeSet::new();
    for PeerResponse { node, name, response } in others.into_all().into_iter().chain([local]) {
        let SearchResults { incidents, incomplete } = response
            .unwrap_or_else(|reason| SearchResults { incomplete: Some(reason), ..SearchResults::default() });
        result.unanswered.extend(incomplete.map(|why| UnansweredNode { node, name: name.clone(), why }));
        for mut incident in incidents {
            let origin = incident.origin.take().unwrap_or_else(|| Origin { node, name: name.clone() });
            if seen.insert((origin.node, incident.time_ms, incident.request_id.clone())) {
                result.incidents.push(NodeIncident { incident, node: origin.node, node_name: origin.name });
            }
        }
    }
    Ok(best_matches(result, search))
}

/// Keeps the `MAX_RESULTS` incidents that are closest to the time in `at`, or else the newest. Sorts them newest first.
fn best_matches(mut result: SearchResult, search: &Search) -> SearchResult {
    result.incidents.sort_by_key(|one| search.rank(one.incident.time_ms));
    result.incidents.truncate(MAX_RESULTS);
    result.incidents.sort_by_key(|one| Reverse(one.incident.time_ms));
    result
}

fn parse_query(query: Option<&str>) -> Result<Search, ParamError> {
    let pairs = pairs(query);
    let now = params::now(&pairs)?;
    let mut search = Search::default();
    for (name, value) in &pairs {
        match name.as_str() {
            "since" => search.since_ms = parse_time_ms(name, value, &now)?,
            "until" => search.until_ms = Some(parse_time_ms(name, value, &now)?),
            "at" => {
                let at = parse_time_ms(name, value, &now)?;
                // `2026-11-03` and `yesterday` are days. `14:00` and `2h` are times.
                let is_day = !value.contains(':') && (value.contains('-') || value.ends_with("day"));
                if is_day {
                    search.since_ms = at;
                    search.until_ms = Some(at + DAY_MS);
                    search.near_ms = None;
                } else {
                    search.since_ms = at.saturating_sub(HOUR_MS);
                    search.until_ms = Some(at + HOUR_MS);
                    search.near_ms = Some(at);
                }
            }
            // `params::now` has already read this parameter.
            "time_zone" => {}
            "kind" if !KINDS.contains(&value.as_str()) => {
                return Err(ParamError::invalid_value(
                    name,
                    value,
                    "refused, cut, failed_over, waited or flagged",
                ));
            }
            field if field == USER || Search::FIELDS.contains(&field) => {
                search.filters.retain(|(known, _)| known != field);
                search.filters.push((name.clone(), params::pattern(name, value)?));
            }
            _ => {
                let expected = format!("{}, user, at, since, until or time_zone", Search::FIELDS.join(", "));
                return Err(ParamError::unknown_name(name, expected));
            }
        }
    }
    Ok(search)
}
