//! Lists API keys, with their last use.

use std::collections::HashMap;

use tollgate_admin_types::keys::{KeyList, KeyStatus};
use tollgate_config::people::Inactive;
use tollgate_crds::KeyRecord;
use tollgate_identity::person;
use tollgate_ledger::query::{Field, Filter, LedgerQueryError, Query};
use tollgate_ratelimit::quota_state::rows::{Column, Granularity, TimePeriod};

use super::short_name;
use crate::Admin;
use crate::admin_request::AdminRequest;
use crate::listing::{Listing, Page};
use crate::names::Kind;
use crate::reply::{Json, JsonResult};

/// The search for each key's last use goes back through the newest segments until it has covered this many rows.
const SEARCHED_ROWS: u64 = 1_000_000;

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
        let text = || format!("{} {} {}", record.key, team.unwrap_or_default(), user.unwrap_or_default());
        listing.filters.iter().all(|filter| matches(filter, record)) && listing.matches_search(text)
    });
    keys.sort_by(|(one, _), (other, _)| one.key.cmp(&other.key));
    let Page { entries, next } =
        listing.page(&keys, |(record, revoked)| (record.key.to_string(), *revoked))?;

    // List keys even if the ledger query fails, because an operator may need to revoke one.
    let last = last_used(&admin, principal.scope())
        .inspect_err(|error| tracing::warn!("cannot determine when keys were last used: {error}"))
        .unwrap_or_default();
    let statuses = entries.iter().map(|(record, revoked)| KeyStatus {
        consumer: record.consumer.full_name.clone(),
        team: record.consumer.team.clone(),
        user: record.consumer.user.clone(),
        key: short_name(record).to_owned(),
        not_after_ms: record.not_after_s.map(|at| at * 1_000),
        last_used: last.get(&*record.key).cloned(),
        revoked: *revoked,
        // A key lapses if its user has not signed in for too long.
        lapsed: config.check_user(record, person::is_own_consumer) == Err(Inactive::Lapsed),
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

/// Maps each key's full name to the hour of its last use.
fn last_used(admin: &Admin, scope: Option<Filter>) -> Result<HashMap<String, String>, LedgerQueryError> {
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
        allow_partial: true,
        ..Query::default()
    };
    // A line's values are the consumer and the key, which together are the key's full name.
    let hours = query.run(archiver)?.lines.into_iter().map(|line| {
        let hour = TimePeriod::of(Granularity::Hour, line.last_hour);
        (line.values().collect::<Vec<_>>().join("/"), hour.to_string())
    });
    Ok(hours.collect())
}
