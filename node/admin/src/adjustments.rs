//! Handles manual adjustments of budgets. There are three kinds: a *top-up* adds an amount to one bucket for its
//! current window, a *take-back* withdraws top-ups, and a *reset* gives buckets back what they have spent.
//!
//! Each adjustment is an entry in the quota state, with a reason and an operator, and is recorded separately from
//! spending. A strict budget therefore never spends more than its limit plus its adjustments. Requests of one kind with
//! the same ID are idempotent.
//!
//! The API calls a top-up "give". A request's `for` field, `whom` in the struct and `selector` below, picks buckets by
//! their `per` values. The *operator* is the caller. One with a *scope*, such as a team admin, sees only some buckets.

mod delegation;
mod ids;
mod new_bucket;
mod top_ups;

use std::fmt::Display;

use http::StatusCode;
use serde_json::Value;
use tollgate_admin_types::adjustments::{AdjustmentLog, AdjustmentRecord, AdjustmentRequest, BucketChange};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::clock;
use tollgate_config::budgets::wait_until_reconciled;
use tollgate_crds::Snapshot;
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment};
use tollgate_ratelimit::quota_state::limits::MAX_ADJUSTMENT_CHANGES;
use tollgate_ratelimit::quota_state::outcome::{Outcome, Rejected};
use tollgate_ratelimit::quota_state::{AdjustmentKind, AppliedAdjustment, BucketView, TopUps};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;
use tollgate_ratelimit::{Command, QuotaState};

use self::ids::{IdFormat, RequestId};
use super::admin_request::AdminRequest;
use super::consensus::{catch_up, write_idempotent};
use super::principal::Principal;
use super::reply::{JSON, Json, JsonResult};
use super::selection::Selection;

pub(super) const GIVE_PATH: &str = "/v1/budgets/give";
pub(super) const TAKE_BACK_PATH: &str = "/v1/budgets/take-back";
/// The maximum number of bucket keys listed in an error message.
const MAX_LISTED_KEYS: usize = 20;
/// The operator name used if the request has none.
const DEFAULT_OPERATOR: &str = "admin API";

/// The kind of adjustment that a request asks for.
#[derive(Clone, Copy)]
enum Kind<'a> {
    /// Adds this amount.
    TopUp(&'a Value),
    /// Withdraws this amount of the earlier top-ups, or without an amount all that is left of them.
    TakeBack(Option<&'a Value>),
    Reset,
}

impl<'a> Kind<'a> {
    /// The kind that the request's path selects. Fails if `amount` is missing or not allowed for that kind.
    fn parse(path: &str, amount: Option<&'a Value>) -> Result<Self, ApiError> {
        if path == TAKE_BACK_PATH {
            return Ok(Self::TakeBack(amount));
        }
        let is_top_up = path == GIVE_PATH;
        match amount {
            Some(amount) if is_top_up => Ok(Self::TopUp(amount)),
            None if !is_top_up => Ok(Self::Reset),
            Some(_) | None => Err(ApiError::bad_request("amount: required for give, not allowed for reset")),
        }
    }

    const fn without_amount(self) -> AdjustmentKind {
        match self {
            Self::TopUp(_) => AdjustmentKind::TopUp,
            Self::TakeBack(_) => AdjustmentKind::TakeBack,
            Self::Reset => AdjustmentKind::Reset,
        }
    }
}

/// What `entries` needs, besides the request, to build an adjustment.
#[derive(Clone, Copy)]
struct Adjuster<'a> {
    quota_state: &'a QuotaState,
    operator: Operator<'a>,
    kind: Kind<'a>,
    id_format: IdFormat,
}

/// Handles a top-up, its withdrawal or a reset. Records the adjustment and returns its quota state entry.
pub(super) async fn adjust(
    AdminRequest { admin, principal, uri, body, .. }: AdminRequest,
) -> JsonResult<AdjustmentRecord> {
    // Prevents CSRF: browsers cannot send this content type cross-origin without a preflight.
    if body.media_type != JSON {
        let reason = format!("expected the content type {JSON}, got `{}`", body.media_type);
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }

    let member = &admin.gateway.member;
    let mut request: AdjustmentRequest = body.json().await?;
    // A verified name takes precedence over the one in the request.
    let by = principal.audit_name(request.by.as_deref().unwrap_or(DEFAULT_OPERATOR));
    request.by = Some(by);
    let kind = Kind::parse(uri.path(), request.amount.as_ref())?;

    let id = request.id.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()));
    let outcome_unknown = |reason: &dyn Display| {
        ApiError::unavailable(format!(
            "the adjustment may not have been recorded; retry with the id {id}: {reason}"
        ))
    };
    catch_up(member).await.map_err(|error| outcome_unknown(&error))?;
    wait_until_reconciled(&admin.gateway.config, member).await;

    // The buckets that the caller may see, without any further filter.
    let selection = Selection::new(&admin, &principal, Vec::new());
    let config = admin.gateway.config.latest();
    let operator = Operator { principal: &principal, selection: &selection, snapshot: &config.snapshot };
    // No entries are returned for a retry, which goes straight to reading the recorded one.
    let prepare = || {
        member.node.replica().with_state(|state| {
            let adjuster =
                Adjuster { quota_state: state.quota(), operator, kind, id_format: IdFormat::of(state) };
            entries(adjuster, &request, &id, clock::stamp())
        })
    };
    let mut entries = prepare()?;
    if member.node.replica().with_state(|state| top_ups::debits_leased_bucket(state.quota(), &entries)) {
        tokio::time::sleep(top_ups::REPORT_DELAY).await;
        catch_up(member).await.map_err(|error| outcome_unknown(&error))?;
        entries = prepare()?;
    }

    if !entries.is_empty() {
        let commands = entries.into_iter().map(|entry| Command::Adjust(Box::new(entry))).collect();
        let proposal = Proposal::Quota { at: clock::stamp(), commands };
        check_applied(&write_idempotent(member, proposal).await.map_err(|error| outcome_unknown(&error))?)?;
        // The response is read from this node's replica, which must first apply the entries.
        catch_up(member).await.map_err(|error| outcome_unknown(&error))?;
        wait_until_reconciled(&admin.gateway.config, member).await;
    }

    member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let request_id = RequestId { id: &id, kind: kind.without_amount() };
        let recorded =
            request_id.find(quota_state).ok_or_else(|| outcome_unknown(&"entry not found in the log"))?;
        Ok(Json(adjustment_record(quota_state, recorded)))
    })
}

/// Who makes an adjustment, and the buckets that they can see.
#[derive(Clone, Copy)]
pub(super) struct Operator<'a> {
    pub(super) principal: &'a Principal,
    pub(super) selection: &'a Selection,
    pub(super) snapshot: &'a Snapshot,
}

/// A budget in the quota state at a given time.
#[derive(Clone, Copy)]
struct BudgetContext<'l> {
    quota_state: &'l QuotaState,
    operator: Operator<'l>,
    budget_id: BudgetId,
    budget: &'l Budget,
    now: Timestamp,
}

impl<'l> BudgetContext<'l> {
    fn new(
        quota_state: &'l QuotaState,
        operator: Operator<'l>,
        name: &str,
        now: Timestamp,
    ) -> Result<Self, ApiError> {
        let (budget_id, budget) = find(quota_state, operator, name)?;
        // The quota state's clock never goes back, so a node whose clock is behind uses that time.
        Ok(Self { quota_state, operator, budget_id, budget, now: now.max(quota_state.now()) })
    }
}

/// Builds the quota state entries for a request. Returns none if `id` is already recorded.
fn entries(
    Adjuster { quota_state, operator, kind, id_format }: Adjuster<'_>,
    request: &AdjustmentRequest,
    id: &str,
    now: Timestamp,
) -> Result<Vec<Adjustment>, ApiError> {
    let request_id = RequestId { id, kind: kind.without_amount() };
    if let Some(recorded) = request_id.find(quota_state) {
        // A caller with a limited scope must not get another operator's entry as the response to a retry.
        if operator.principal.scope().is_some() && Some(&recorded.entry.by) != request.by.as_ref() {
            return Err(ApiError::conflict("id: somebody else has used this ID"));
        }
        if let Kind::TakeBack(_) = kind {
            let context = BudgetContext::new(quota_state, operator, &request.budget, now)?;
            top_ups::check_repeat(context, request, &recorded.entry)?;
        }
        return Ok(Vec::new());
    }
    request_id.check_unused(quota_state, id_format)?;

    check_texts(request)?;
    let context = BudgetContext::new(quota_state, operator, &request.budget, now)?;
    let selector = request.whom.as_deref();
    let changes = match kind {
        Kind::TopUp(amount) => vec![top_up(context, selector, amount)?],
        Kind::TakeBack(amount) => vec![top_ups::take_back(context, selector, amount, request.by.as_deref())?],
        Kind::Reset => reset(context, selector)?,
    };

    // A reset of many buckets needs several entries. The first has the request's ID, so that a retry finds it.
    let adjustments = changes.chunks(MAX_ADJUSTMENT_CHANGES).enumerate().map(|(index, changes)| Adjustment {
        id: request_id.stored(index, id_format),
        by: request.by.clone().unwrap_or_else(|| DEFAULT_OPERATOR.to_owned()),
        reason: request.reason.clone(),
        buckets: changes.to_vec(),
        rows: Vec::new(),
    });
    Ok(adjustments.collect())
}

/// Rejects control characters in the request's free-text fields.
fn check_texts(request: &AdjustmentRequest) -> Result<(), ApiError> {
    let texts = [("reason", Some(&request.reason)), ("by", request.by.as_ref()), ("id", request.id.as_ref())];
    for (field, text) in texts {
        if text.is_some_and(|text| text.chars().any(char::is_control)) {
            return Err(ApiError::bad_request(format!(
                "{field}: expected a line of text, without control characters"
            )));
        }
    }
    Ok(())
}

/// Finds a budget that the operator can see. The namespace may be omitted if the name is unique.
pub(super) fn find<'l>(
    quota_state: &'l QuotaState,
    operator: Operator<'_>,
    name: &str,
) -> Result<(BudgetId, &'l Budget), ApiError> {
    let sees_all = operator.principal.scope().is_none();
    let is_visible = |budget: &Budget| sees_all || delegation::may_apply(budget, operator);
    let all = || quota_state.budgets().filter(|(_, budget)| budget.is_listed() && is_visible(budget));
    if let Some(found) = all().find(|(_, budget)| budget.name == name) {
        return Ok(found);
    }

    let has_short_name =
        |budget: &Budget| budget.name.split_once('/').is_some_and(|(_, short)| short == name);
    let found: Vec<_> = all().filter(|(_, budget)| has_short_name(budget)).collect();
    match found.as_slice() {
        [one] => Ok(*one),
        [] => Err(ApiError::not_found(format!(
            "there is no budget `{name}`; GET /v1/budgets lists all budgets"
        ))),
        several => {
            let names: Vec<&str> = several.iter().map(|(_, budget)| budget.name.as_str()).collect();
            Err(ApiError::not_found(format!("`{name}` matches several budgets: {}", names.join(", "))))
        }
    }
}

/// Builds a top-up for one bucket in its current window.
fn top_up(
    context: BudgetContext<'_>,
    selector: Option<&str>,
    amount: &Value,
) -> Result<BucketAdjustment, ApiError> {
    let BudgetContext { budget_id, budget, now, .. } = context;
    let amount = read_amount(budget, amount)?;

    // The start of the window in which the top-up applies.
    let window = budget.window.span_at(now).map(|span| span.start);
    let key = top_up_key(context, selector)?;

    // A caller with a scope may not raise every bucket that they can see, such as their own or their team's.
    delegation::check(context, &key, amount.unsigned_abs())?;
    Ok(BucketAdjustment { bucket: BucketName { budget: budget_id, key }, window, amount })
}

/// The key of the one bucket that a top-up is for.
fn top_up_key(context: BudgetContext<'_>, selector: Option<&str>) -> Result<Key, ApiError> {
    // A budget without `per` has a single bucket.
    if context.budget.per.is_empty() && selector.is_none() {
        return Ok(Key::default());
    }
    let no_match = match select_buckets(context, selector) {
        Ok(buckets)
            if buckets.is_empty()
                && let Some(key) = new_bucket::only_key(context) =>
        {
            return Ok(key);
        }
        Ok(buckets) => {
            let [only] = buckets.as_slice() else {
                return Err(selector_error(context.budget, selector, &buckets));
            };
            return Ok(only.name.key.clone());
        }
        Err(error) => error,
    };

    // No open bucket matches, but the selector may name a bucket that has no usage yet.
    if let Some(key) = selector.and_then(|selector| new_bucket::key(context, selector)) {
        return Ok(key);
    }
    let is_scoped = context.operator.principal.scope().is_some();
    let hint =
        if is_scoped { "; people count as part of your team after their first key or request" } else { "" };
    Err(ApiError::bad_request(no_match.message + hint))
}

/// Reads a positive amount in the budget's unit.
fn read_amount(budget: &Budget, amount: &Value) -> Result<i64, ApiError> {
    let text = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
    let amount = tollgate_crds::read_amount(&text, &budget.unit)
        .and_then(|amount| if amount > 0 { Ok(amount) } else { Err("a positive amount".to_owned()) })
        .map_err(|expected| ApiError::bad_request(format!("amount: expected {expected}, got `{text}`")))?;
    i64::try_from(amount).map_err(|_| ApiError::bad_request("amount: value is too large"))
}

/// Builds the adjustments that reset the selected buckets. Each then has its limit and its top-ups left.
fn reset(context: BudgetContext<'_>, selector: Option<&str>) -> Result<Vec<BucketAdjustment>, ApiError> {
    let top_ups = top_ups::in_current_window(context);
    let mut changes = Vec::new();
    for bucket in select_buckets(context, selector)? {
        let missing = match context.budget.window {
            // A rolling bucket has no window for which a top-up would last.
            Window::Rolling(_) => i128::from(bucket.missing),
            Window::Fixed(_) | Window::Lifetime => {
                let top_up = top_ups.get(&bucket.name.key).map_or(0, TopUps::total);
                let full = i128::from(bucket.limit.capacity) + i128::from(top_up);
                // What is free, or leased to nodes (`outstanding`), is not spent.
                full - bucket.free - i128::from(bucket.outstanding)
            }
        };
        if missing > 0 {
            let amount = i64::try_from(missing).unwrap_or(i64::MAX);
            changes.push(BucketAdjustment { window: Some(bucket.window.start), amount, bucket: bucket.name });
        }
    }
    if changes.is_empty() {
        let reason = format!("{} needs no reset: nothing was spent in this window", context.budget.name);
        return Err(ApiError::conflict(reason));
    }
    Ok(changes)
}

/// Returns the current window's open buckets that the operator can see and that match `selector`. Without a selector,
/// it returns all that the operator can see. Fails if a selector matches none.
fn select_buckets(context: BudgetContext<'_>, selector: Option<&str>) -> Result<Vec<BucketView>, ApiError> {
    let BudgetContext { quota_state, operator, budget_id, budget, now } = context;
    let current = |bucket: &BucketView| {
        bucket.name.budget == budget_id
            && bucket.window.start <= now
            && now < bucket.window.end
            && operator.selection.has_bucket(budget, &bucket.name.key)
    };
    // `buckets_at` returns a page of buckets and the start of the next page. This range puts them all on one page.
    let (open, _) = quota_state.buckets_at(now, 0..u32::MAX);
    let all: Vec<BucketView> = open.into_iter().filter(current).collect();
    let Some(selector) = selector else { return Ok(all) };

    let (mut found, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|bucket| matches_selector(budget, &bucket.name.key, selector));
    // Without an exact match, it may name one bucket in a short form or in another spelling.
    if found.is_empty()
        && let Some(named) = new_bucket::key(context, selector)
    {
        found.extend(others.iter().find(|bucket| bucket.name.key == named).cloned());
    }
    if found.is_empty() { Err(selector_error(budget, Some(selector), &others)) } else { Ok(found) }
}

/// Whether a selector matches a key as a filter, or repeats it in the form that listings show.
fn matches_selector(budget: &Budget, key: &Key, selector: &str) -> bool {
    key.matches_filter(&budget.per, selector)
        || (!budget.per.is_empty() && key.describe(&budget.per) == selector)
}

/// Builds the error for a missing, unknown or ambiguous `for`, listing the candidate buckets.
fn selector_error(budget: &Budget, selector: Option<&str>, buckets: &[BucketView]) -> ApiError {
    let name = &budget.name;
    let per: Vec<String> = budget.per.iter().map(ToString::to_string).collect();
    let got = selector.map_or_default(|selector| format!(", got `{selector}`"));
    let expected = if per.is_empty() {
        format!("no value, because {name} has no `per`{got}")
    } else if buckets.is_empty() {
        format!("a known {}, but {name} has no usage in this window yet{got}", per.join(", "))
    } else {
        let keys = buckets.iter().take(MAX_LISTED_KEYS).map(|bucket| bucket.name.key.describe(&budget.per));
        let keys: Vec<String> = keys.collect();
        let more = buckets.len().saturating_sub(MAX_LISTED_KEYS);
        let more = if more > 0 { format!(" or {more} more") } else { String::new() };
        format!("one of {}{more}{got}", keys.join("; "))
    };
    ApiError::bad_request(format!("for: expected {expected}"))
}

/// Converts a rejection by the quota state to an error response.
pub(super) fn check_applied(applied: &Applied) -> Result<(), ApiError> {
    let Applied::Quota(outcomes) = applied else {
        return Err(ApiError::conflict(format!("the ledger rejected the adjustment: {applied:?}")));
    };
    let rejected = outcomes
        .iter()
        .find_map(|outcome| if let Outcome::Rejected(reason) = outcome { Some(reason) } else { None });
    match rejected {
        None => Ok(()),
        Some(Rejected::Invalid { field, .. }) if field == "buckets.window" => {
            Err(ApiError::conflict("the window just ended; check whether the adjustment is still needed"))
        }
        Some(Rejected::Invalid { field, expected }) => {
            Err(ApiError::bad_request(format!("{field}: expected {expected}")))
        }
        Some(reason) => Err(ApiError::conflict(format!("the ledger rejected the adjustment: {reason}"))),
    }
}

/// Lists the manual adjustments, oldest first.
pub(super) async fn log(AdminRequest { admin, principal, .. }: AdminRequest) -> JsonResult<AdjustmentLog> {
    let member = &admin.gateway.member;
    catch_up(member)
        .await
        .map_err(|reason| ApiError::unavailable(format!("cannot read the latest state: {reason}")))?;
    // A caller with a scope sees only the changes to their own buckets. `None` means that the caller sees all.
    let selection = principal.scope().map(|_| Selection::new(&admin, &principal, Vec::new()));
    let entries = member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let visible = quota_state.adjustments().filter_map(|recorded| match &selection {
            Some(selection) => visible_part(quota_state, recorded, selection),
            None => Some(recorded.clone()),
        });
        visible.map(|recorded| adjustment_record(quota_state, &recorded)).collect()
    });
    Ok(Json(AdjustmentLog { entries }))
}

/// A copy of an entry with only its changes to the buckets in `selection`, or `None` if it has no such changes.
fn visible_part(
    quota_state: &QuotaState,
    recorded: &AppliedAdjustment,
    selection: &Selection,
) -> Option<AppliedAdjustment> {
    let mut visible = recorded.clone();
    visible.entry.buckets.retain(|BucketAdjustment { bucket, .. }| {
        quota_state
            .budget_by_id(bucket.budget)
            .is_some_and(|budget| selection.has_bucket(budget, &bucket.key))
    });
    if visible.entry.buckets.is_empty() { None } else { Some(visible) }
}

/// Converts a quota state entry to its form in the API.
fn adjustment_record(
    quota_state: &QuotaState,
    AppliedAdjustment { at, entry }: &AppliedAdjustment,
) -> AdjustmentRecord {
    let changes = entry.buckets.iter().map(|BucketAdjustment { bucket, window, amount }| {
        let budget = quota_state.budget_by_id(bucket.budget);
        BucketChange {
            budget: budget.map(|budget| budget.name.clone()),
            counts: budget.map(|budget| budget.unit.name().to_owned()),
            key: bucket.key.0.to_string(),
            r#for: budget.map(|budget| bucket.key.describe(&budget.per)),
            from_ms: window.map(|Timestamp(start_ms)| start_ms),
            amount: *amount,
        }
    });
    AdjustmentRecord {
        id: entry.given_id().to_owned(),
        at_ms: at.0,
        by: entry.by.clone(),
        reason: entry.reason.clone(),
        changes: changes.collect(),
    }
}

#[cfg(test)]
#[path = "adjustments_test.rs"]
mod tests;
