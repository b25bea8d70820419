//! Explains how a request would be handled: its consumer, its route, and each backend's budgets and balances. Uses the
//! same tables as a real request, but reserves nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, Method};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_cluster::wallet::clock;
use tollgate_crds::{
    Allowed, Consumer, ConsumerTable, Entrance, Holder, KeptBudget, KeyRefused, RequestFacts, Rule, Snapshot,
};
use tollgate_ledger::cluster::Cluster;
use tollgate_ledger::query::is_named;
use tollgate_ledger::survey::Standing;
use tollgate_ratelimit::budget::{BucketName, Enforcement, Key, OnExhausted};
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Window;

use super::Admin;
use super::forecast::{self, BucketForecast};
use super::reply::{ApiError, Json, JsonResult};
use super::route::Call;
use crate::identity::consumer::ANONYMOUS;

/// The model request to explain. Sent with POST to keep API keys out of URLs.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExplainRequest {
    model: String,
    /// The API key, or its name as `consumer/name`.
    key: Option<String>,
    consumer: Option<String>,
    host: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

/// How a request would be handled. The fields of steps that it would not reach are absent.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Explanation {
    model: String,
    #[serde(flatten)]
    route: Option<MatchedRoute>,
    #[serde(flatten)]
    caller: Option<Caller>,
    backends: Vec<BackendVerdict>,
    /// Why the request would be refused. Null if it would be admitted.
    refused: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct MatchedRoute {
    route: String,
    gateway: String,
    tags: String,
    note: Option<&'static str>,
}

#[derive(Serialize, JsonSchema)]
struct Caller {
    consumer: String,
    team: Option<String>,
    key: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct BackendVerdict {
    backend: String,
    served_model: String,
    priority: u32,
    weight: u32,
    priced: bool,
    context_window_fallback: bool,
    budgets: Vec<BucketForecast>,
    /// Why a budget would not pay for this backend.
    unpaid: Option<String>,
    /// The `onExhausted` action of that budget.
    #[schemars(with = "Option<super::schemas::OnExhausted>")]
    then: Option<OnExhausted>,
}

/// Handles `/v1/explain`.
pub(super) async fn explain(Call { admin, body, .. }: Call) -> JsonResult<Explanation> {
    let call: ExplainRequest = body.json().await?;
    let headers = call.headers.iter().map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?)));
    let mut headers = headers.collect::<Option<HeaderMap>>().ok_or_else(|| {
        ApiError::bad_request("headers: expected valid HTTP header names and values".to_owned())
    })?;
    if let Ok(model) = call.model.parse() {
        headers.insert("x-ai-eg-model", model);
    }
    let _told_as_it_is = tokio::time::timeout(super::nodes::CATCH_UP, budgets_are_kept(&admin)).await;
    let mut told = Explanation { model: call.model.clone(), ..Explanation::default() };
    told.refused = follow(&admin, &call, &headers, &mut told).err();
    Ok(Json(told))
}

/// Waits until the ledger has every configured budget. A real request also waits for a new budget.
async fn budgets_are_kept(admin: &Admin) {
    let (config, cluster) = (admin.gateway.config.latest(), &admin.gateway.history.cluster);
    for kept in config.snapshot.quota.budgets.all() {
        while cluster.look(|state| state.quota().budget(&kept.budget.name).is_none()) {
            tokio::time::sleep(super::nodes::LOOK).await;
        }
    }
}

/// Records each step in `explanation`. An error is the reason why the request would be refused.
fn follow(
    admin: &Admin,
    call: &ExplainRequest,
    headers: &HeaderMap,
    told: &mut Explanation,
) -> Result<(), String> {
    let config = admin.gateway.config.latest();
    let snapshot = &config.snapshot;
    let rule = rule(snapshot, call, headers);
    told.route = rule.map(|rule| {
        let guard = rule.access.as_ref().filter(|access| access.jwt.is_some() || access.api_keys.is_some());
        let note = guard
            .map(|_| "a SecurityPolicy protects this route; its API keys and tokens are not checked here");
        MatchedRoute {
            route: rule.route.to_string(),
            gateway: rule.gateway.to_string(),
            tags: rule.tags.of(headers),
            note,
        }
    });
    let holder = holder(&snapshot.quota.consumers, call)?;
    let consumer = holder
        .map_or_else(|| consumer(&snapshot.quota.consumers, call), |holder| Ok(Some(&holder.consumer)))?;
    let api_key = holder.map(|holder| &*holder.key);
    told.caller = Some(Caller {
        consumer: consumer.map_or(ANONYMOUS, |one| &one.full_name).to_owned(),
        team: consumer.and_then(|one| one.team.clone()),
        key: api_key.map(str::to_owned),
    });
    let rule = rule.ok_or_else(|| {
        format!("no route serves the model `{}` for this host and these headers", call.model)
    })?;
    let limits: [Option<&Allowed>; 2] =
        [consumer.map(|one| &one.allowed), holder.and_then(|one| one.allowed.as_deref())];
    if let Some(what) = limits.into_iter().flatten().find_map(|allowed| allowed.call(rule, &call.model).err())
    {
        return Err(format!(
            "limitedTo of the consumer or its key does not allow this {}",
            format!("{what:?}").to_lowercase()
        ));
    }
    let backends = rule.candidates.iter().map(|candidate| {
        let facts = RequestFacts {
            consumer,
            api_key,
            model: &call.model,
            rule,
            candidate,
            headers,
            method: &Method::POST,
            path: "/v1/chat/completions",
            source: None,
        };
        backend(&admin.gateway.history.cluster, snapshot, &facts)
    });
    told.backends = backends.collect();
    let mut ordinary = told.backends.iter().filter(|one| !one.context_window_fallback);
    let decides = ordinary.find(|one| one.unpaid.is_none() || one.then == Some(OnExhausted::Refuse));
    let decides = decides.or(told.backends.first()).ok_or("the route has no usable backend")?;
    decides.unpaid.clone().map_or(Ok(()), Err)
}

/// Returns the matching rule of the first listener that has one.
fn rule<'s>(snapshot: &'s Snapshot, call: &ExplainRequest, headers: &HeaderMap) -> Option<&'s Arc<Rule>> {
    let host = call.host.as_deref().unwrap_or("localhost").to_ascii_lowercase();
    snapshot.listeners.iter().find_map(|listener| {
        let door = snapshot
            .door(Entrance { port: listener.port, protocol: listener.protocol, is_own: false }, &host)?;
        snapshot.routes.find_guarded(door, &host, &call.model, headers)
    })
}

fn holder<'t>(table: &'t ConsumerTable, call: &ExplainRequest) -> Result<Option<&'t Holder>, String> {
    let Some(key) = call.key.as_ref().filter(|_| !table.is_open()) else { return Ok(None) };
    let now_s = clock::stamp().0 / 1_000;
    let holder = match table.find(key.as_bytes(), now_s) {
        Ok(holder) => holder,
        Err(KeyRefused::Expired { key }) => return Err(format!("the key {key} has expired")),
        Err(KeyRefused::Unknown) => only(table.keys().filter(|one| is_named(key, &one.key)), "key")?,
    };
    if holder.not_after_s.is_some_and(|end_s| end_s <= now_s) {
        return Err(format!("the key {} has expired", holder.key));
    }
    Ok(Some(holder))
}

fn consumer<'t>(
    table: &'t ConsumerTable,
    call: &ExplainRequest,
) -> Result<Option<&'t Arc<Consumer>>, String> {
    match &call.consumer {
        Some(name) => only(table.all().iter().filter(|one| is_named(name, &one.full_name)), "name").map(Some),
        None if table.is_open() => Ok(None),
        None => Err("authentication is required: specify a key or a consumer".to_owned()),
    }
}

fn only<T>(mut found: impl Iterator<Item = T>, what: &str) -> Result<T, String> {
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (Some(_), Some(_)) => Err(format!("several Consumers have this {what}: add the namespace")),
        (None, _) => Err(format!("no Consumer has this {what}")),
    }
}

fn backend(cluster: &Cluster, snapshot: &Snapshot, facts: &RequestFacts<'_>) -> BackendVerdict {
    let (quota, candidate) = (&snapshot.quota, facts.candidate);
    let price = quota.prices.find(&candidate.backend, &facts.upstream_model(), clock::stamp().day());
    let (mut budgets, mut verdicts) = (Vec::new(), Vec::new());
    quota.budgets.for_request(facts, &mut String::new(), |kept, key| {
        let counts_cost = kept.budget.unit == Unit::Cost;
        if counts_cost && price.is_some_and(|price| crate::quota::is_free(price)) {
            return;
        }
        let standing = key.ok().and_then(|key| standing(cluster, kept, key));
        let why = match &standing {
            None => Some("has no bucket for this request"),
            Some(_) if kept.budget.enforcement == Enforcement::Shadow => None,
            Some(_) if counts_cost && price.is_none() => Some("limits cost, but the model has no price"),
            Some(standing) => (standing.spent >= standing.allowed).then_some("has nothing left"),
        };
        verdicts.push((
            kept.alternatives,
            why.map(|why| (format!("{} {why}", kept.resource), kept.budget.on_exhausted)),
        ));
        budgets.extend(standing.map(|standing| forecast::described(cluster, &standing)));
    });
    let another_pays = |group: Option<u32>| {
        group.is_some() && verdicts.iter().any(|(other, why)| *other == group && why.is_none())
    };
    let (unpaid, then) =
        verdicts.iter().filter(|(group, _)| !another_pays(*group)).find_map(|(_, why)| why.clone()).unzip();
    let unpaid = quota.budgets.unread(facts).map(|budget| format!("{budget} is rejected")).or(unpaid);
    BackendVerdict {
        backend: candidate.backend.name.to_string(),
        served_model: facts.upstream_model().into_owned(),
        priority: candidate.priority,
        weight: candidate.weight,
        priced: price.is_some(),
        context_window_fallback: candidate.is_context_fallback,
        budgets,
        unpaid,
        then,
    }
}

/// Returns a bucket's status. An unused bucket has its full allowance.
fn standing(cluster: &Cluster, kept: &KeptBudget, key: &str) -> Option<Standing> {
    cluster.look(|state| {
        let (ledger, now) = (state.quota(), clock::stamp().max(state.quota().now()));
        let (id, budget) = ledger.budget(&kept.budget.name)?;
        let (name, window) = (BucketName { budget: id, key: Key(key.into()) }, budget.window.span_at(now)?);
        let allowed =
            if let Window::Rolling(rolling) = &budget.window { rolling.burst } else { budget.limit };
        let budget = Arc::new(budget.clone());
        Some(match ledger.bucket_at(&name, window.start, now) {
            Some(view) => Standing::of(&budget, &view),
            None => Standing { budget, bucket: (window.end, name), window, spent: 0, allowed },
        })
    })
}
