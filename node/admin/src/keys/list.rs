//! Lists API keys, with their limits, spend and last use.

use std::collections::HashMap;

use jiff::tz::TimeZone;
use tollgate_admin_types::keys::{KeyList, KeyStatus};
use tollgate_cluster::wallet::clock::stamp;
use tollgate_config::people::Inactive;
use tollgate_crds::{CompiledBudget, KeyRecord};
use tollgate_identity::person;
use tollgate_ledger::query::{Field, Filter, LedgerQueryError, Period, Query};
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::rows::{Column, Granularity, TimePeriod};
use tollgate_runtime::clock;

use super::info;
use super::select::short_name;
use crate::Admin;
use crate::admin_request::AdminRequest;
use crate::limit_budgets::Current;
use crate::listing::{Listing, Page};
use crate::names::Kind;
use crate::reply::{Json, JsonResult};

/// The search for each key's last use goes back through the newest segments until it has covered this many rows.
const SEARCHED_ROWS: u64 = 1_000_000;

/// What the newest part of the ledger says about keys.
struct RecentUsage {
    /// By the key's full name.
    by_key: HashMap<String, KeyUsage>,
    /// Whether that part has all of this month.
    covers_month: bool,
}

#[derive(Default)]
struct KeyUsage {
    last_hour: u32,
    month_nano_usd: u64,
}

/// Lists the keys in the caller's scope.
pub(crate) async fn list(AdminRequest { admin, principal, uri, .. }: AdminRequest) -> JsonResult<KeyList> {
    let config = admin.gateway.config.latest();
    let mut listing = Listing::parse(uri.query(), usize::MAX)?;

    let consumers = &config.snapshot.consumers;
    // The flag says whether the key is revoked.
    let mut keys: Vec<(&KeyRecord, bool)> = consumers.keys().map(|record| (record, false)).collect();
    keys.extend(consumers.revoked_keys().map(|record| (record, true)));
    keys.retain(|(record, _)| {
        principal.sees(record.consumer.team.as_deref(), record.consumer.user.as_deref())
    });
    listing.resolve_filter(Kind::Team, keys.iter().filter_map(|(record, _)| record.consumer.team.as_deref()));
    listing.resolve_filter(Kind::User, keys.iter().filter_map(|(record, _)| record.consumer.user.as_deref()));
    keys.retain(|(record, _)| {
        let team = record.consumer.team.as_deref();
        let user = record.consumer.user.as_deref();
        let text = || {
            let id = record.id().map_or("", |id| id);
            format!("{} {} {} {id}", record.key, team.unwrap_or_default(), user.unwrap_or_default())
        };
        listing.filters.iter().all(|filter| matches(filter, record)) && listing.matches_search(text)
    });
    keys.sort_by(|(one, _), (other, _)| one.key.cmp(&other.key));
    let Page { entries, next } =
        listing.page(&keys, |(record, revoked)| (record.key.to_string(), *revoked))?;

    // List keys even if the ledger query fails, because an operator may need to revoke one.
    let usage = recent_usage(&admin, principal.scope())
        .inspect_err(|error| tracing::warn!("cannot determine when keys were last used: {error}"))
        .ok();
    let usage_of = |record: &KeyRecord| usage.as_ref()?.by_key.get(&*record.key);
    let spend_of = |record: &KeyRecord| match info::holder(record).cost_budget(Current::of(&config)) {
        Some(budget) => Some(spent_in_period(&admin, budget)),
        None if usage.as_ref()?.covers_month => {
            Some(usage_of(record).map_or(0, |usage| usage.month_nano_usd))
        }
        None => None,
    };
    let statuses = entries.iter().map(|(record, revoked)| KeyStatus {
        consumer: record.consumer.full_name.clone(),
        team: record.consumer.team.clone(),
        user: record.consumer.user.clone(),
        key: short_name(record).to_owned(),
        not_after_ms: record.not_after_s.map(|at| at * 1_000),
        last_used: usage_of(record)
            .map(|usage| TimePeriod::of(Granularity::Hour, usage.last_hour).to_string()),
        revoked: *revoked,
        // A key lapses if its user has not signed in for too long.
        lapsed: config.check_active(record, person::is_own_consumer) == Err(Inactive::Lapsed),
        suspended: record.is_suspended,
        id: record.id().map(ToString::to_string),
        created_ms: record.created_s().map(|at| at * 1_000),
        limits: info::limits(record, &config),
        spent_nano_usd: spend_of(record),
    });
    Ok(Json(KeyList { total: keys.len(), next, keys: statuses.collect() }))
}

/// A filter on the team, user or consumer compares that name. A filter on the model asks whether the key may use it.
fn matches(filter: &Filter, record @ KeyRecord { consumer, .. }: &KeyRecord) -> bool {
    let team = consumer.team.as_deref().unwrap_or_default();
    let user = consumer.user.as_deref().unwrap_or_default();
    let values = [(Column::Team, team), (Column::User, user), (Column::Consumer, &consumer.full_name)];
    match values.iter().find(|(column, _)| *column == filter.field.column()) {
        Some((_, value)) => filter.matches(value),
        None => record.allowlists().all(|list| list.allows_model(&filter.pattern)),
    }
}

/// What a key's budget has spent, as far as the nodes have reported it.
fn spent_in_period(admin: &Admin, compiled: &CompiledBudget) -> u64 {
    let spent = admin.gateway.member.node.replica().with_state(|state| {
        let quota = state.quota();
        let (id, budget) = quota.budget(&compiled.budget.name)?;
        let now = stamp().max(quota.now());
        let name = BucketName { budget: id, key: Key("".into()) };
        Some(quota.bucket_at(&name, budget.window.span_at(now)?.start, now)?.spent)
    });
    spent.unwrap_or(0)
}

fn recent_usage(admin: &Admin, scope: Option<Filter>) -> Result<RecentUsage, LedgerQueryError> {
    let archiver = &admin.gateway.history.archiver;
    let mut rows = 0;
    let mut first_hour = 0;
    for segment in archiver.archive().segments.iter().rev() {
        rows += segment.rows;
        if rows > SEARCHED_ROWS {
            first_hour = segment.first_hour;
            break;
        }
    }

    let query = Query {
        hours: (first_hour, u32::MAX),
        group_by: [Column::Consumer, Column::Key].map(Field::Column).into(),
        filters: scope.into_iter().collect(),
        period: Some(Period::Month),
        allow_partial: true,
        ..Query::default()
    };
    let month =
        clock::now().to_zoned_datetime(TimeZone::UTC).first_of_month().and_then(|day| day.start_of_day());
    let month_hour = month.ok().and_then(|start| u32::try_from(start.timestamp().as_second() / 3_600).ok());
    let found = query.run(archiver)?;

    let mut by_key: HashMap<String, KeyUsage> = HashMap::new();
    for line in found.lines {
        // A line's values are the consumer and the key, which together are the key's full name.
        let usage = by_key.entry(line.values().collect::<Vec<_>>().join("/")).or_default();
        usage.last_hour = usage.last_hour.max(line.last_hour);
        if Some(line.last_hour) >= month_hour {
            usage.month_nano_usd += line.counters.row().cost_nano_usd;
        }
    }
    Ok(RecentUsage { by_key, covers_month: found.missing == 0 && Some(first_hour) <= month_hour })
}
