//! Reconciliation: compares the cost in the ledger with what providers have billed. Any node can serve these endpoints.
//!
//! The bill is either a *report*, fetched from a provider's billing API with the credential in a BillingAccount, or an
//! *export*, a billing file that the operator uploads. [`tollgate_finance::reconcile`] does the comparison itself.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::future::join_all;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::reconciliation::{DailyCheck, DailyChecks, Exports, Reconciliation};
use tollgate_admin_types::regions::MissingRegion;
use tollgate_crds::{BackendScope, BillRule, Problem, Severity, Snapshot};
use tollgate_finance::focus::Export;
use tollgate_finance::reconcile::invoice::{Day, date_of, day_of, start_of, today};
use tollgate_finance::reconcile::report::AccountReport;
use tollgate_finance::reconcile::{MAX_DAYS, Reconciler};
use tollgate_ledger::cluster::LedgerRequest;
use tollgate_ratelimit::selector::{matches, matches_name};

use super::admin_request::AdminRequest;
use super::consensus::{OwnUsage, catch_up_with_usage};
use super::params::{self, ParamError, Parameter, Values};
use super::reply::{Json, JsonResult};
use super::{Admin, missing_regions};

pub(super) const PATH: &str = "/v1/ledger/reconciliation";
pub(super) const REPORT_PARAMETERS: [Parameter; 3] = [
    params::SINCE,
    params::UNTIL,
    Parameter::new("account", Values::Text, "The BillingAccounts. `*` is a wildcard. Defaults to all."),
];
pub(super) const EXPORT_PARAMETERS: [Parameter; 3] = [
    params::SINCE,
    params::UNTIL,
    Parameter::new(
        "backend",
        Values::Text,
        "Comma-separated backends that the export covers. Defaults to those of its provider. `PROVIDER=NAME` applies to one of several exports.",
    ),
];
const DEFAULT_DAYS: Day = 30;
const MAX_BODY_BYTES: usize = 128 << 20;
/// The most exports in one request. It is small, because each export needs a query of the ledger.
const MAX_EXPORTS: usize = 20;

/// The query parameters. Times are widened to whole UTC days.
#[derive(Default)]
struct Selection {
    since: Option<Day>,
    until: Option<Day>,
    /// A pattern for BillingAccounts, or for exports a comma-separated list of backends.
    names: Option<String>,
}

/// Compares the ledger with the reports that the providers' billing APIs return.
pub(super) async fn with_reports(
    AdminRequest { admin, uri, .. }: AdminRequest,
) -> JsonResult<Reconciliation> {
    let selection = Selection::parse(uri.query(), "account").map_err(ApiError::bad_request)?;
    // A `Day` is a day number, and `until` is exclusive, so the period ends with today at the latest.
    let until = selection.until.unwrap_or(Day::MAX).min(today() + 1);
    let days = checked(selection.since.unwrap_or(until.saturating_sub(DEFAULT_DAYS))..until)?;

    let (own_usage, missing_regions) = refresh(&admin).await?;
    let config = admin.gateway.config.latest();
    let pattern = selection.names.as_deref().unwrap_or("*");
    let all = config.snapshot.billing_accounts.iter();
    let accounts: Vec<_> = all.filter(|account| matches_name(pattern, &account.name.to_string())).collect();

    let mut invalid = rejected_accounts(&config.problems, pattern);
    // A rejected account whose last good version still serves is compared like any other.
    invalid.retain(|name, _| !accounts.iter().any(|account| account.name.to_string() == *name));
    if accounts.is_empty() && invalid.is_empty() {
        return Err(ApiError::not_found(format!(
            "no BillingAccount matches `{pattern}`; apply one, or compare with a billing export"
        )));
    }

    let reconciler = Reconciler { archiver: &admin.gateway.history.archiver, snapshot: &config.snapshot };
    let mut accounts =
        join_all(accounts.into_iter().map(|account| reconciler.check_account(account, days.clone()))).await;
    accounts.extend(invalid.into_iter().map(|(name, error)| AccountReport::new(&name, &days, Err(error))));
    add_common_notes(&mut accounts, &config.problems, own_usage);
    Ok(Json(Reconciliation { accounts, missing_regions }))
}

/// The problem of each rejected BillingAccount that matches `pattern`, by the account's name.
fn rejected_accounts(problems: &[Problem], pattern: &str) -> BTreeMap<String, String> {
    let mut rejected = BTreeMap::new();
    for problem in problems.iter().filter(|problem| problem.severity == Severity::Rejected) {
        if let Some(name) = problem.resource.strip_prefix("BillingAccount ")
            && matches_name(pattern, name)
        {
            rejected.insert(name.to_owned(), problem.to_string());
        }
    }
    rejected
}

/// Compares the ledger with the billing exports in the request body.
pub(super) async fn with_exports(
    AdminRequest { admin, uri, body, .. }: AdminRequest,
) -> JsonResult<Reconciliation> {
    let Selection { since, until, names } =
        Selection::parse(uri.query(), "backend").map_err(ApiError::bad_request)?;
    let bytes = body.bytes(MAX_BODY_BYTES).await.map_err(ApiError::bad_request)?;
    let Exports { mut exports } = serde_json::from_slice(&bytes)
        .map_err(|error| ApiError::bad_request(format!("invalid request body: {error}")))?;
    let (own_usage, missing_regions) = refresh(&admin).await?;
    let config = admin.gateway.config.latest();
    let dropped_note = drop_excluded_exports(&mut exports, &config.snapshot.bill_rules)?;
    let named: Vec<_> = names.iter().flat_map(|names| names.split(',')).map(NamedBackend::parse).collect();
    // A backend without a provider describes one provider's export, so it cannot apply to several.
    let max_exports = if named.iter().any(|backend| backend.provider.is_none()) { 1 } else { MAX_EXPORTS };
    if exports.len() > max_exports {
        let message = format!(
            "the exports are from {} providers; expected at most {MAX_EXPORTS}, or one if a backend is not written as PROVIDER=NAME",
            exports.len()
        );
        return Err(ApiError::bad_request(message));
    }

    let reconciler = Reconciler { archiver: &admin.gateway.history.archiver, snapshot: &config.snapshot };
    if let Some(stray) = named.iter().find(|backend| !exports.iter().any(|export| backend.is_for(export)))
        && let Some(provider) = &stray.provider
    {
        return Err(ApiError::bad_request(format!("backend: no export is from the provider `{provider}`")));
    }

    let accounts = exports.into_iter().map(|mut export| {
        let scope = scope_of(&mut export, &named, &config.snapshot);
        let days = days_to_compare(&mut export, since, until)?;
        export.invoice.notes.extend(dropped_note.clone());

        let name = format!("{} {}", export.provider, export.accounts.join(", "));
        Ok(reconciler.check(name.trim(), &scope, &checked(days)?, Ok(export.invoice)))
    });
    let mut accounts = accounts.collect::<Result<Vec<_>, ApiError>>()?;
    add_common_notes(&mut accounts, &config.problems, own_usage);
    Ok(Json(Reconciliation { accounts, missing_regions }))
}

/// The days that are both requested and in the export. Adds a note to the export if it lacks requested days.
fn days_to_compare(
    export: &mut Export,
    since: Option<Day>,
    until: Option<Day>,
) -> Result<Range<Day>, ApiError> {
    let [first, end] = export.days;
    let days = since.unwrap_or(0).max(first)..until.unwrap_or(Day::MAX).min(end);
    let covered = coverage(first..end);
    if days.is_empty() {
        return Err(ApiError::bad_request(format!("the period has no day of the export: {covered}")));
    }

    let starts_late = since.is_some_and(|since| since < first);
    let ends_early = until.is_some_and(|until| end < until.min(today() + 1));
    if starts_late || ends_early {
        export.invoice.notes.push(covered);
    }
    Ok(days)
}

/// One entry of the parameter `backend`: `NAME`, or `PROVIDER=NAME` to apply it only to that provider's export.
struct NamedBackend {
    /// Text in the name of the provider, in lower case.
    provider: Option<String>,
    /// A pattern for `namespace/name`.
    pattern: String,
}

impl NamedBackend {
    fn parse(text: &str) -> Self {
        let (provider, name) = match text.split_once('=') {
            Some((provider, name)) => (Some(provider.trim().to_lowercase()), name.trim()),
            None => (None, text.trim()),
        };
        // A backend's name without a namespace matches in every namespace.
        Self { provider, pattern: if name.contains('/') { name.to_owned() } else { format!("*/{name}") } }
    }

    fn is_for(&self, export: &Export) -> bool {
        self.provider.as_deref().is_none_or(|provider| {
            export.provider.to_lowercase().contains(provider) || export.vendors().contains(&provider)
        })
    }
}

/// The backends that an export covers. Adds a note for each name that no backend has.
fn scope_of(export: &mut Export, named: &[NamedBackend], snapshot: &Snapshot) -> BackendScope {
    let patterns: Vec<String> = named
        .iter()
        .filter(|backend| backend.is_for(export))
        .map(|backend| backend.pattern.clone())
        .collect();
    for pattern in &patterns {
        if !snapshot.backends.iter().any(|backend| matches(pattern, &backend.name.to_string())) {
            export
                .invoice
                .notes
                .push(format!("no current backend is named {}", pattern.trim_start_matches("*/")));
        }
    }
    if patterns.is_empty() { BackendScope::Vendors(export.vendors()) } else { BackendScope::Names(patterns) }
}

/// Drops the exports whose charges are all excluded, even with the operator's rules. Returns a note that names them.
fn drop_excluded_exports(exports: &mut Vec<Export>, rules: &[BillRule]) -> Result<Option<String>, ApiError> {
    let mut dropped = Vec::new();
    for mut export in std::mem::take(exports) {
        if is_wholly_excluded(&mut export, rules) {
            dropped.push(export.provider);
        } else {
            exports.push(export);
        }
    }
    if dropped.is_empty() {
        return Ok(None);
    }

    let names = dropped[..dropped.len().min(MAX_EXPORTS)].join(", ");
    if exports.is_empty() {
        return Err(ApiError::bad_request(format!(
            "none of the rows of {names} is a charge for an AI service"
        )));
    }
    Ok(Some(format!("all rows of {names} are excluded, because none is for a model")))
}

/// Whether the export has lines, and all are excluded. Applies `rules` to the lines, up to the first that is included.
fn is_wholly_excluded(export: &mut Export, rules: &[BillRule]) -> bool {
    for line in &mut export.invoice.lines {
        line.apply_first(rules);
        if !line.is_excluded {
            return false;
        }
    }
    !export.invoice.lines.is_empty()
}

/// Notes what changes the amounts of every comparison: rules of BillMappings that are not applied, and requests that
/// the ledger lacks.
fn add_common_notes(accounts: &mut [AccountReport], problems: &[Problem], own_usage: OwnUsage) {
    let is_invalid = |problem: &&Problem| problem.resource.starts_with("BillMapping ");
    for comparison in accounts.iter_mut().filter_map(|account| account.comparison.as_mut()) {
        comparison.notes.extend(problems.iter().filter(is_invalid).map(Problem::to_string));
        comparison.notes.extend(own_usage.caveat().map(str::to_owned));
    }
}

/// Says which days an export covers.
fn coverage(days: Range<Day>) -> String {
    format!(
        "the export covers only the days from {} to {}",
        date_of(days.start),
        date_of(days.end.saturating_sub(1))
    )
}

/// Checks that a period is neither empty nor too long.
fn checked(days: Range<Day>) -> Result<Range<Day>, ApiError> {
    if days.is_empty() || days.end - days.start > MAX_DAYS {
        let since = date_of(days.start);
        let until = date_of(days.end);
        return Err(ApiError::bad_request(format!(
            "expected a period of 1 to {MAX_DAYS} days that has begun, got {since} until {until}"
        )));
    }
    Ok(days)
}

/// Catches up with the leader, and returns whose usage is still missing.
async fn refresh(admin: &Admin) -> Result<(OwnUsage, Vec<MissingRegion>), ApiError> {
    let member = &admin.gateway.member;
    let own_usage = catch_up_with_usage(member)
        .await
        .map_err(|reason| ApiError::unavailable(format!("cannot read the latest state: {reason}")))?;
    Ok((own_usage, missing_regions::in_current_state(member)))
}

impl Selection {
    /// `filter` is the name of the parameter that selects accounts or backends.
    fn parse(query: Option<&str>, filter: &str) -> Result<Self, ParamError> {
        // There is no `time_zone` parameter here, so times are in UTC.
        let now = params::now(&[])?;
        let mut selection = Self::default();
        for (name, value) in &params::pairs(query) {
            match name.as_str() {
                "since" => selection.since = Some(day_of(params::parse_time(name, value, &now)?)),
                "until" => {
                    let at = params::parse_time(name, value, &now)?;
                    let day = day_of(at);
                    // `until` is exclusive, so a time within a day is rounded up to the next one.
                    selection.until = Some(if start_of(day) < at { day + 1 } else { day });
                }
                _ if name == filter => selection.names = Some(params::pattern(name, value)?),
                _ => return Err(ParamError::unknown_name(name, format!("since, until or {filter}"))),
            }
        }
        Ok(selection)
    }
}

/// Handles `/v1/reconciliation/daily`: returns the stored results of the automatic daily comparisons, without calling a
/// provider.
pub(super) async fn daily(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<DailyChecks> {
    let history = &admin.gateway.history;
    let config = admin.gateway.config.latest();
    let mut all = history.checks.summaries();
    // Another node may have run the daily comparisons.
    if all.is_empty() && config.snapshot.billing_accounts.iter().any(|account| account.daily.is_some()) {
        let others =
            history.cluster.broadcast::<Vec<_>>(&LedgerRequest::Checks).map_err(ApiError::unavailable)?;
        all.extend(others.into_iter().flat_map(|peer| peer.response.unwrap_or_default()));
    }
    Ok(Json(DailyChecks {
        accounts: all.into_iter().map(|(at_ms, report)| DailyCheck { at_ms, report }).collect(),
    }))
}
