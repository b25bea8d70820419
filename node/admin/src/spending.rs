//! Usage and cost reports from the ledger. Any node can serve this endpoint.

mod focus;
mod lines;
pub(crate) mod request;

use axum::response::Response;
use http::{HeaderValue, StatusCode};
use serde_json::json;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::ledger::{Freshness, LedgerReport};
use tollgate_cluster::wallet::clock;
use tollgate_crds::Snapshot;
use tollgate_finance::list_cost::ListCosts;
use tollgate_ledger::query::{Filter, LedgerQueryError, Query, QueryResult, time};
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource};

pub(super) use self::request::parameters;
use self::request::{Format, LedgerRequest};
use super::admin_request::AdminRequest;
use super::consensus::{OwnUsage, catch_up_with_usage};
use super::limits::run_blocking;
use super::principal::Principal;
use super::reply::{Content, JSON, Reply, response};
use super::segments::format_hour;
use super::{Admin, missing_regions};

/// The maximum size of a response body.
const MAX_RESPONSE_BYTES: usize = 250 << 20;
const CSV: &str = "text/csv; charset=utf-8";
/// The response header with the hour before which retention has deleted the requested usage. A JSON report also has
/// this in its notes, but CSV has no place for it.
const EXPIRED_HEADER: &str = "x-tollgate-expired-before";

/// What a report is read from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// This node's copy as it is.
    Replica,
    /// This node's copy, after it has caught up with the leader.
    Current(OwnUsage),
}

/// A serialized report.
pub(super) struct LedgerReply {
    media_type: &'static str,
    text: String,
    expired_before: Option<String>,
}

impl Reply for LedgerReply {
    fn into_response(self) -> Response {
        let mut response = response(StatusCode::OK, self.media_type, self.text);
        if let Some(hour) = self.expired_before.and_then(|hour| HeaderValue::try_from(hour).ok()) {
            response.headers_mut().insert(EXPIRED_HEADER, hour);
        }
        response
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        vec![
            (StatusCode::OK, Content::of::<LedgerReport>(JSON)),
            (StatusCode::OK, Content::of::<String>(CSV)),
        ]
    }
}

/// Handles `/v1/ledger`.
pub(super) async fn ledger(
    AdminRequest { admin, principal, uri, .. }: AdminRequest,
) -> Result<LedgerReply, ApiError> {
    let mut request = request::parse(uri.query()).map_err(ApiError::bad_request)?;
    request.query.filters.extend(principal.scope());
    let source = if request.reads_replica { Source::Replica } else { catch_up(&admin, &principal).await? };

    let permits = admin.limits.queries.acquire(&principal).await;
    run_blocking(permits, move || report(&admin, &principal, &request, source)).await?
}

async fn catch_up(admin: &Admin, principal: &Principal) -> Result<Source, ApiError> {
    let _permits = admin.limits.catch_ups.acquire(principal).await;
    let own_usage = catch_up_with_usage(&admin.gateway.member).await.map_err(|reason| {
        ApiError::unavailable(format!(
            "cannot read the latest state: {reason}; use --replica, or freshness=replica in the API, to read this \
             node's copy, which lacks the recent usage of all regions"
        ))
    })?;
    Ok(Source::Current(own_usage))
}

/// Runs the query on this node's copy of the ledger, which may take minutes.
fn report(
    admin: &Admin,
    principal: &Principal,
    request: &LedgerRequest,
    source: Source,
) -> Result<LedgerReply, ApiError> {
    let history = &admin.gateway.history;
    let query = &request.query;
    let member = &admin.gateway.member;

    // `missing_regions` lists the regions whose recent usage the copy lacks.
    let (freshness, missing_regions) = match source {
        Source::Replica => {
            let at = history.cluster.with_state(|state| state.quota().now());
            let freshness = Freshness::Replica { replica_at_ms: at.0, lag_ms: clock::stamp().since(at) };
            (freshness, missing_regions::in_replica(member))
        }
        Source::Current(_) => {
            (Freshness::Current("current".to_owned()), missing_regions::in_current_state(member))
        }
    };

    let found = query.run(&history.archiver).map_err(|reason| match reason {
        LedgerQueryError::TooLarge(reason) => ApiError::bad_request(reason),
        LedgerQueryError::Unavailable(reason) => ApiError::unavailable(reason),
        LedgerQueryError::Interrupted(_) => ApiError::unavailable(reason.to_string()),
    })?;
    let expired_before = found.expired_before.map(format_hour);

    let rows = found.lines.iter().map(|line| lines::row(query, line));
    // FOCUS is the FinOps Foundation's CSV format for cost data.
    if request.format == Format::Focus {
        let config = admin.gateway.config.latest();
        let list_costs = ListCosts::new(&config.snapshot);
        let text =
            join_rows(focus::header(), found.lines.iter().map(|line| focus::row(line, &list_costs)), "")?;
        return Ok(LedgerReply { media_type: CSV, text, expired_before });
    }
    if request.format == Format::Csv {
        let mut columns = lines::csv_columns(query);
        let has_cache = !admin.gateway.config.latest().snapshot.response_caches.is_empty();
        if has_cache || found.lines.iter().any(|line| line.counters.row().saved.requests > 0) {
            columns.extend(lines::SAVINGS_COLUMNS.map(str::to_owned));
        }
        let text =
            join_rows(lines::csv_header(&columns), rows.map(|row| lines::csv_line(&columns, &row)), "")?;
        return Ok(LedgerReply { media_type: CSV, text, expired_before });
    }

    // If the result is empty, report the filters that match nothing and may be typos. There is no such hint if this
    // node lacks segments (`found.missing`), which could also explain the result. Nor is there one for a caller with a
    // limited scope, because it would reveal which teams exist.
    let may_be_typo = found.lines.is_empty() && found.missing == 0 && principal.scope().is_none();
    let suspects: &[Filter] = if may_be_typo { &query.filters } else { &[] };
    let report = LedgerReport {
        freshness: freshness.into(),
        fields: Some(query.group_by.iter().map(ToString::to_string).collect()),
        notes: notes(query, &found, source),
        unmatched: suspects.iter().filter_map(|filter| unmatched(admin, filter)).collect(),
        missing_regions,
        rows: Vec::new(),
    };

    // Serialize the report without rows, reopen its empty `rows` list, and append the rows as text.
    let report = serde_json::to_string(&report).expect("a report is plain data");
    let prefix = report.strip_suffix("]}").expect("`rows` is the last field").to_owned();
    Ok(LedgerReply {
        media_type: JSON,
        text: join_rows(prefix, rows.map(|row| json!(row).to_string()), ",")? + "]}\n",
        expired_before,
    })
}

/// Appends rows to `text`, each on a new line and with `separator` between them. It takes one row at a time, because a
/// JSON tree of all rows would use many times more memory.
fn join_rows(
    mut text: String,
    lines: impl Iterator<Item = String>,
    separator: &str,
) -> Result<String, ApiError> {
    for (at, line) in lines.enumerate() {
        text.extend([if at == 0 { "" } else { separator }, "\n", &line]);
        if text.len() > MAX_RESPONSE_BYTES {
            return Err(ApiError::bad_request(
                "the response exceeds 250 MiB: use CSV, `top` or a shorter time range".to_owned(),
            ));
        }
    }
    Ok(text + "\n")
}

/// Returns the caveats that apply to a report.
fn notes(query: &Query, found: &QueryResult, source: Source) -> Vec<String> {
    let mut notes = Vec::new();
    if let Source::Current(own_usage) = source {
        notes.extend(own_usage.caveat().map(str::to_owned));
    }
    if found.missing > 0 {
        notes.push(format!("{} segments are excluded because this node lacks them", found.missing));
    }
    if found.is_coarse {
        notes.push("some old rows are totals of UTC days or months and are counted in full".to_owned());
    }

    // The time zone's offset is not a whole number of hours.
    let is_shifted =
        found.lines.first().is_some_and(|line| time::local(line.last_hour, &query.zone).minute() != 0);
    if is_shifted {
        notes.push(
            "rows are UTC hours: the hour spanning local midnight counts as the previous day".to_owned(),
        );
    }

    let (since, until) = query.hours;
    if until <= since {
        notes.push("the time range is empty: until is exclusive".to_owned());
    }
    if let Some(hour) = found.expired_before {
        let hour = format_hour(hour);
        notes.push(format!("usage before {hour} is excluded because the ledger's retention has deleted it"));
    }
    notes
}

/// Returns a message if a filter matches nothing in the configuration or the entire ledger. This distinguishes a typo
/// from zero spending.
pub(super) fn unmatched(admin: &Admin, filter: &Filter) -> Option<String> {
    let known = configured(&admin.gateway.config.latest().snapshot, filter.field.column());
    if known.iter().any(|name| filter.matches(name)) {
        return None;
    }
    let all_time = Query { filters: vec![filter.clone()], ..Query::default() };
    if !all_time.run(&admin.gateway.history.archiver).ok()?.lines.is_empty() {
        return None;
    }

    let typed = filter.pattern.trim().to_lowercase();
    let similar = known.iter().find(|name| name.to_lowercase().contains(&typed));
    let hint = similar.map_or_default(|name| format!("; did you mean `{name}`?"));
    Some(format!(
        "no {} matches `{}`, in the ledger or the configuration{hint}",
        filter.field, filter.pattern
    ))
}

/// The values that the configuration gives a column of the ledger.
fn configured(snapshot: &Snapshot, column: Column) -> Vec<String> {
    let consumers = snapshot.consumers.all();
    let rules = snapshot.routes.rules().iter();
    match column {
        Column::Consumer => consumers.map(|one| one.full_name.clone()).collect(),
        Column::Key => {
            let names = snapshot.consumers.keys().filter_map(|record| record.key.rsplit_once('/'));
            names.map(|(_, name)| name.to_owned()).collect()
        }
        Column::User => consumers.filter_map(|one| one.user.clone()).collect(),
        Column::Organization => consumers.filter_map(|one| one.organization.clone()).collect(),
        Column::Team => {
            let of_teams = snapshot.teams.all().map(|(name, _)| name.clone());
            consumers.filter_map(|one| one.team.clone()).chain(of_teams).collect()
        }
        Column::Model => rules.flat_map(|rule| rule.models.clone()).collect(),
        Column::ServedModel => rules
            .flat_map(|rule| &rule.candidates)
            .filter_map(|one| one.fixed_model().map(str::to_owned))
            .collect(),
        Column::Route => rules.map(|rule| rule.route.to_string()).collect(),
        Column::Backend => snapshot.backends.iter().map(|one| one.name.to_string()).collect(),
        Column::Tags => rules.map(|rule| rule.tags.to_json(&http::HeaderMap::new())).collect(),
        Column::Account => snapshot.backends.iter().map(|one| one.account(None)).collect(),
        Column::PriceSource => PriceSource::ALL.map(|source| source.name().to_owned()).into(),
        Column::EndUser | Column::Region | Column::BilledModel => Vec::new(),
    }
}
