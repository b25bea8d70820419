//! Budget forecasts: spending history and projection for each bucket.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use tollgate_admin_types::forecast::{BucketForecast, Forecast, Refill};
use tollgate_cluster::wallet::clock;
use tollgate_config::budgets::wait_until_reconciled;
use tollgate_ledger::cluster::Cluster;
use tollgate_ledger::erased_names::ErasedNames;
use tollgate_ledger::survey::{self, BucketUsage};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::window::Window;

use super::admin_request::AdminRequest;
use super::limit_budgets;
use super::listing::{self, Listing, Page};
use super::params::{Parameter, Values, pairs};
use super::reply::{Json, JsonResult};
use super::selection::Selection;

const DEFAULT_LIMIT: usize = 200;

pub(super) fn parameters() -> Vec<Parameter> {
    let unused =
        Parameter::new("unused", Values::Boolean, "Also list the buckets of known callers without usage.");
    let order = Parameter::new(
        "order",
        Values::OneOf(&["usage", "name"]),
        "By default, the most used buckets come first. With `name`, usage moves no bucket to another page.",
    );
    listing::parameters().into_iter().chain([unused, order]).collect()
}

/// Handles `/v1/budgets/forecast`.
pub(super) async fn list(AdminRequest { admin, principal, uri, .. }: AdminRequest) -> JsonResult<Forecast> {
    let cluster = &admin.gateway.history.cluster;
    let listing = Listing::parse(uri.query(), DEFAULT_LIMIT)?;
    wait_until_reconciled(&admin.gateway.config, &admin.gateway.member).await;

    let lists_unused = pairs(uri.query()).iter().any(|(name, value)| name == "unused" && value == "true");
    // `Selection::new` may query the ledger for the known callers. Skip that if all buckets in use are wanted.
    let selection = if lists_unused || principal.scope().is_some() || !listing.filters.is_empty() {
        Selection::new(&admin, &principal, listing.filters.clone())
    } else {
        Selection::default()
    };

    let mut all = Vec::new();
    survey::for_each(cluster, |usage| {
        if selection.has_bucket(&usage.budget, &bucket_name(&usage).key) {
            all.push(usage);
        }
    });
    if lists_unused {
        all.extend(unused(cluster, &selection, &all));
    }

    let erased = ErasedNames::read(cluster);
    all.retain(|usage| {
        listing.matches_search(|| format!("{} {}", usage.budget.name, usage.describe(&erased)))
    });
    let is_by_name = pairs(uri.query()).iter().any(|(name, value)| name == "order" && value == "name");
    let sort_key = |usage: &BucketUsage| {
        let used = if is_by_name { 0 } else { usage.spent_millionths() };
        (Reverse(used), bucket_name(usage).clone())
    };
    all.sort_by_cached_key(sort_key);

    let Page { entries, next } = listing.page(&all, sort_key)?;
    let config = admin.gateway.config.latest();
    let describe = |one: &BucketUsage| BucketForecast {
        api_key: limit_budgets::key_of(&one.budget.name, &config.view.resources),
        ..bucket_forecast(cluster, one, &erased)
    };
    let buckets = entries.iter().map(describe).collect();
    Ok(Json(Forecast { now_ms: clock::stamp().0, total: all.len(), next, buckets }))
}

fn bucket_name(BucketUsage { bucket: (_, name), .. }: &BucketUsage) -> &BucketName {
    name
}

/// The selected buckets that the quota state has not opened yet.
fn unused(cluster: &Cluster, selection: &Selection, used: &[BucketUsage]) -> Vec<BucketUsage> {
    let used: BTreeSet<&BucketName> = used.iter().map(bucket_name).collect();
    let mut unused = Vec::new();
    for (id, budget) in survey::active_budgets(cluster) {
        let budget = Arc::new(budget);
        let Some(window) = budget.window.span_at(clock::stamp()) else { continue };
        let names = selection.expected_keys(&budget).into_iter().map(|key| BucketName { budget: id, key });
        for name in names.filter(|name| !used.contains(name)) {
            let Some(limit) = cluster.with_state(|state| state.quota().bucket_limit(&name)) else { continue };
            let allowed = limit.capacity;
            unused.push(BucketUsage {
                budget: Arc::clone(&budget),
                bucket: (window.end, name),
                window,
                spent: 0,
                forfeited: 0,
                allowed,
            });
        }
    }
    unused
}

/// Describes a bucket with its sampled spending history (`burn`), and the spend that this predicts.
pub(crate) fn bucket_forecast(
    cluster: &Cluster,
    status: &BucketUsage,
    erased: &ErasedNames,
) -> BucketForecast {
    let BucketUsage { budget, bucket: (_, bucket), window, spent, forfeited, allowed } = status;
    let burn = status.burn(cluster);
    let forecast = status.forecast(cluster, &burn);
    let refill = match &budget.window {
        Window::Rolling(rolling) => {
            // The bucket may have an override with a limit of its own.
            let own = cluster.with_state(|state| state.quota().bucket_limit(bucket));
            Some(Refill { amount: own.map_or(budget.limit, |own| own.limit), every_ms: rolling.period_ms })
        }
        Window::Fixed(_) | Window::Lifetime => None,
    };

    BucketForecast {
        budget: budget.name.clone(),
        r#for: status.describe(erased),
        api_key: None,
        counts: budget.unit.name().to_owned(),
        enforcement: budget.enforcement.into(),
        is_rate: status.is_rate_limit(),
        refill,
        from_ms: window.start.0,
        until_ms: (window.end < Span::ALWAYS.end).then_some(window.end.0),
        allowed: *allowed,
        spent: *spent,
        forfeited: *forfeited,
        left: allowed.saturating_sub(*spent),
        points: burn.points().iter().map(|(at, spent)| [at.0, *spent]).collect(),
        forecast: forecast.map(|one| one.spent),
        runs_out_ms: forecast.and_then(|one| Some(one.runs_out?.0)),
    }
}
