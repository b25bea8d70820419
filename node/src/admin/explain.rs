//! Explains how a request would be handled: its consumer, its route, and each backend's budgets and balances. Uses the
//! same tables as a real request, but reserves nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, Method};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_cluster::wallet::clock;
use tollgate_crds::{
    Allowlist, BudgetRequest, CompiledBudget, Consumer, ConsumerTable, InboundPort, KeyRecord, KeyRejection,
    ListenerId, RequestScope, Rule, Snapshot,
};
use tollgate_ledger::cluster::Cluster;
use tollgate_ledger::query::matches_name;
use tollgate_ledger::survey::BucketUsage;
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
    /// Why a budget would refuse a request to this backend. Null if the budgets would admit it.
    unpaid: Option<String>,
    /// The `onExhausted` action of that budget.
    #[schemars(with = "Option<super::schemas::OnExhausted>")]
    then: Option<OnExhausted>,
}

/// Handles `/v1/explain`.
pub(super) async fn explain(Call { admin, body, .. }: Call) -> JsonResult<Explanation> {
    let request: ExplainRequest = body.json().await?;
    let headers = request.headers.iter().map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?)));
    let mut headers = headers
        .collect::<Option<HeaderMap>>()
        .ok_or_else(|| ApiError::bad_request("headers: expected valid HTTP header names and values"))?;
    if let Ok(model) = request.model.parse() {
        headers.insert("x-ai-eg-model", model);
    }
    let _ignore_timeout = tokio::time::timeout(super::nodes::LEADER_TIMEOUT, wait_for_budgets(&admin)).await;
    let mut explanation = Explanation { model: request.model.clone(), ..Explanation::default() };
    explanation.refused = evaluate(&admin, &request, &headers, &mut explanation).err();
    Ok(Json(explanation))
}

/// Waits until the ledger has every configured budget. A real request also waits for a new budget.
async fn wait_for_budgets(admin: &Admin) {
    let (config, cluster) = (admin.gateway.config.latest(), &admin.gateway.history.cluster);
    for configured in config.snapshot.quota.budgets.all() {
        while cluster.with_state(|state| state.quota().budget(&configured.budget.name).is_none()) {
            tokio::time::sleep(super::nodes::POLL_INTERVAL).await;
        }
    }
}

/// Records each step in `explanation`. An error is the reason why the request would be refused.
fn evaluate(
    admin: &Admin,
    request: &ExplainRequest,
    headers: &HeaderMap,
    explanation: &mut Explanation,
) -> Result<(), String> {
    let config = admin.gateway.config.latest();
    let snapshot = &config.snapshot;
    let (listener, rule) = rule(snapshot, request, headers).unzip();
    let scope = RequestScope { listener, route: rule.map(|rule| &rule.route) };
    let requires_auth = snapshot.requires_auth(scope);
    explanation.route = rule.map(|rule| {
        let guard = rule
            .access
            .as_ref()
            .filter(|access| access.jwt.is_some() || access.api_keys.is_some() || access.external.is_some());
        let note = guard
            .map(|_| "a SecurityPolicy protects this route; its API keys and tokens are not checked here");
        MatchedRoute {
            route: rule.route.to_string(),
            gateway: rule.gateway.to_string(),
            tags: rule.tags.to_json(headers),
            note,
        }
    });
    let holder = if requires_auth { holder(&snapshot.quota.consumers, request)? } else { None };
    let consumer = holder
        .map_or_else(|| consumer(&snapshot.quota.consumers, request), |holder| Ok(Some(&holder.consumer)))?;
    if requires_auth && consumer.is_none() {
        return Err("authentication is required: specify a key or a consumer".to_owned());
    }
    let api_key = holder.map(|holder| &*holder.key);
    explanation.caller = Some(Caller {
        consumer: consumer.map_or(ANONYMOUS, |one| &one.full_name).to_owned(),
        team: consumer.and_then(|one| one.team.clone()),
        key: api_key.map(str::to_owned),
    });
    let rule = rule.ok_or_else(|| {
        format!("no route serves the model `{}` for this host and these headers", request.model)
    })?;
    if consumer.is_some_and(|one| snapshot.tenants.check(one, scope).is_err()) {
        return Err("the consumer belongs to a tenant that may not use this Gateway or route".to_owned());
    }
    let allowlists: [Option<&Allowlist>; 2] =
        [consumer.map(|one| &one.allowlist), holder.and_then(|one| one.allowlist.as_deref())];
    for allowlist in allowlists.into_iter().flatten() {
        if let Err(denied) = allowlist.check(rule, &request.model) {
            let denied = format!("{denied:?}").to_lowercase();
            return Err(format!("limitedTo of the consumer or its key does not allow this {denied}"));
        }
    }
    let backends = rule.candidates.iter().map(|candidate| {
        let facts = BudgetRequest {
            consumer,
            api_key,
            model: &request.model,
            rule,
            candidate,
            headers,
            method: &Method::POST,
            path: "/v1/chat/completions",
            source: None,
        };
        backend(&admin.gateway.history.cluster, snapshot, &facts)
    });
    explanation.backends = backends.collect();
    let mut regular = explanation.backends.iter().filter(|one| !one.context_window_fallback);
    let deciding = regular.find(|one| one.unpaid.is_none() || one.then == Some(OnExhausted::Refuse));
    let deciding = deciding.or(explanation.backends.first()).ok_or("the route has no usable backend")?;
    deciding.unpaid.clone().map_or(Ok(()), Err)
}

/// Returns the matching rule of the first listener that has one.
fn rule<'s>(
    snapshot: &'s Snapshot,
    request: &ExplainRequest,
    headers: &HeaderMap,
) -> Option<(ListenerId, &'s Arc<Rule>)> {
    let host = request.host.as_deref().unwrap_or("localhost").to_ascii_lowercase();
    snapshot.listeners.iter().find_map(|listener| {
        let listener_id = snapshot.find_listener(
            InboundPort { port: listener.port, protocol: listener.protocol, is_node_address: false },
            &host,
        )?;
        Some((
            listener_id,
            snapshot.routes.find_including_protected(listener_id, &host, &request.model, headers)?,
        ))
    })
}

/// Finds the request's API key by its value or by its name.
fn holder<'t>(table: &'t ConsumerTable, request: &ExplainRequest) -> Result<Option<&'t KeyRecord>, String> {
    let Some(key) = &request.key else { return Ok(None) };
    let now_s = clock::stamp().0 / 1_000;
    let holder = match table.find(key.as_bytes(), now_s) {
        Ok(holder) => holder,
        Err(KeyRejection::Expired { key }) => return Err(format!("the key {key} has expired")),
        Err(KeyRejection::Unknown) => {
            exactly_one(table.keys().filter(|one| matches_name(key, &one.key)), "key")?
        }
    };
    if holder.not_after_s.is_some_and(|end_s| end_s <= now_s) {
        return Err(format!("the key {} has expired", holder.key));
    }
    Ok(Some(holder))
}

fn consumer<'t>(
    table: &'t ConsumerTable,
    request: &ExplainRequest,
) -> Result<Option<&'t Arc<Consumer>>, String> {
    match &request.consumer {
        Some(name) => {
            exactly_one(table.all().iter().filter(|one| matches_name(name, &one.full_name)), "name").map(Some)
        }
        None => Ok(None),
    }
}

fn exactly_one<T>(mut found: impl Iterator<Item = T>, what: &str) -> Result<T, String> {
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (Some(_), Some(_)) => Err(format!("several Consumers have this {what}: add the namespace")),
        (None, _) => Err(format!("no Consumer has this {what}")),
    }
}

fn backend(cluster: &Cluster, snapshot: &Snapshot, facts: &BudgetRequest<'_>) -> BackendVerdict {
    let (quota, candidate) = (&snapshot.quota, facts.candidate);
    let price = quota.prices.find(&candidate.backend, &facts.upstream_model(), clock::stamp().day());
    let (mut budgets, mut verdicts) = (Vec::new(), Vec::new());
    quota.budgets.for_request(facts, &mut String::new(), |configured, key| {
        let counts_cost = configured.budget.unit == Unit::Cost;
        if counts_cost && price.is_some_and(|price| crate::quota::is_free(price)) {
            return;
        }
        let status = key.ok().and_then(|key| bucket_status(cluster, configured, key));
        let reason = match &status {
            None => Some("has no bucket for this request"),
            Some(_) if configured.budget.enforcement == Enforcement::Shadow => None,
            Some(_) if counts_cost && price.is_none() => Some("limits cost, but the model has no price"),
            Some(status) => (status.spent >= status.allowed).then_some("has nothing left"),
        };
        let unpaid = reason
            .map(|reason| (format!("{} {reason}", configured.resource), configured.budget.on_exhausted));
        verdicts.push((configured.alternative_group, unpaid));
        budgets.extend(status.map(|status| forecast::bucket_forecast(cluster, &status)));
    });
    let another_pays = |group: Option<u32>| {
        group.is_some() && verdicts.iter().any(|(other, reason)| *other == group && reason.is_none())
    };
    let (unpaid, then) = verdicts
        .iter()
        .filter(|(group, _)| !another_pays(*group))
        .find_map(|(_, reason)| reason.clone())
        .unzip();
    let unpaid = quota
        .budgets
        .find_invalid(facts)
        .map(|budget| format!("{budget} is rejected because its configuration is invalid"))
        .or(unpaid);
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
fn bucket_status(cluster: &Cluster, configured: &CompiledBudget, key: &str) -> Option<BucketUsage> {
    cluster.with_state(|state| {
        let (ledger, now) = (state.quota(), clock::stamp().max(state.quota().now()));
        let (id, budget) = ledger.budget(&configured.budget.name)?;
        let (name, window) = (BucketName { budget: id, key: Key(key.into()) }, budget.window.span_at(now)?);
        let allowed =
            if let Window::Rolling(rolling) = &budget.window { rolling.burst } else { budget.limit };
        let budget = Arc::new(budget.clone());
        Some(match ledger.bucket_at(&name, window.start, now) {
            Some(view) => BucketUsage::from_view(&budget, &view),
            None => BucketUsage { budget, bucket: (window.end, name), window, spent: 0, allowed },
        })
    })
}
