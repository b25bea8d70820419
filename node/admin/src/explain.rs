//! Explains how a request would be handled: its consumer, its route, and each backend's budgets and balances. The
//! verdict comes from a dry run of the request pipeline.

use std::net::Ipv4Addr;
use std::sync::Arc;

use http::{HeaderMap, HeaderValue, Method, Uri, header};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::explain::{
    BackendVerdict, Caller, CapacityVerdict, ExplainRequest, Explanation, MatchedRoute,
};
use tollgate_admin_types::forecast::BucketForecast;
use tollgate_cluster::wallet::clock;
use tollgate_config::ActiveConfig;
use tollgate_config::budgets::wait_until_reconciled;
use tollgate_crds::{BudgetRequest, CompiledBudget, ConsumerTable, KeyRejection, Rule};
use tollgate_ledger::erased_names::ErasedNames;
use tollgate_ledger::survey::BucketUsage;
use tollgate_pipeline::driver::{DryRun, Named, Sample};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::refusal::budget::BudgetRefusal;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_pipeline::{CapacityPreview, call, quota};
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::capacity::Meter;
use tollgate_ratelimit::selector::matches_name;
use tollgate_ratelimit::unit::Unit;

use super::admin_request::AdminRequest;
use super::reply::{Json, JsonResult};
use super::{backend_health, forecast};

/// Tells the operator which checks a dry run skips for a caller that is given by name.
const NAMED_CALLER_NOTE: &str = "a SecurityPolicy protects this route; to check tokens and external authorization, \
                                 give the secret instead of a name";

/// Why a request does not name exactly one caller.
#[derive(Debug, thiserror::Error)]
enum CallerError {
    #[error("no Consumer has this name")]
    Unknown,
    #[error("several Consumers have this {what}: add the namespace")]
    Ambiguous { what: &'static str },
}

/// Handles `/v1/explain`.
pub(super) async fn explain(AdminRequest { admin, body, .. }: AdminRequest) -> JsonResult<Explanation> {
    let request: ExplainRequest = body.json().await?;
    wait_until_reconciled(&admin.gateway.config, &admin.gateway.member).await;
    let gateway = &admin.gateway;
    let config = admin.gateway.config.latest();
    let mut explanation = Explanation { model: request.model.clone(), ..Explanation::default() };
    let named = match named_caller(&config.snapshot.consumers, &request) {
        Ok(named) => named,
        Err(reason) => return Ok(Json(Explanation { refused: Some(reason.to_string()), ..explanation })),
    };

    // `request.key` is either the name of a key or its secret. If it did not resolve as a name, it is sent as a secret.
    let secret = if named.is_none() { request.key.as_deref() } else { None };
    let sample = sample(&request, secret)?;
    let run = DryRun::of(gateway, &config, &sample, named.as_ref()).await;

    explanation.route = run.rule.as_deref().map(|rule| matched_route(rule, &run, named.as_ref()));
    explanation.caller = run.caller.as_ref().map(|(consumer, key)| Caller {
        consumer: consumer.name().to_owned(),
        team: consumer.authenticated().and_then(|one| one.team.clone()),
        key: key.as_deref().map(str::to_owned),
    });
    explanation.backends = backends(gateway, &config, &sample, &run);
    if let Some(refusal) = run.refusal() {
        let note = processor_note(&run).filter(|_| matches!(refusal, Refusal::UnknownModel { .. }));
        explanation.refused = Some(describe(refusal) + &note.map_or_default(|note| format!("; but {note}")));
        explanation.status = Some(refusal.status().as_u16());
        explanation.reason = Some(refusal.name().to_owned());
    }
    Ok(Json(explanation))
}

/// Builds the model request for the dry run.
fn sample(request: &ExplainRequest, secret: Option<&str>) -> Result<Sample, ApiError> {
    let bearer = secret.map(|secret| (header::AUTHORIZATION.to_string(), format!("Bearer {secret}")));
    let host = request.host.clone().map(|host| (header::HOST.to_string(), host));
    let mut headers = HeaderMap::new();
    for (name, value) in request.headers.clone().into_iter().chain(bearer).chain(host) {
        let (Ok(name), Ok(value)) =
            (header::HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()))
        else {
            return Err(ApiError::bad_request(
                "headers, key and host: expected valid HTTP header names and values",
            ));
        };
        headers.insert(name, value);
    }
    headers.entry(header::HOST).or_insert(HeaderValue::from_static("localhost"));

    Ok(Sample {
        model: request.model.clone(),
        prompt: "Hello!".to_owned(),
        host: call::host_of(&Uri::default(), &headers).into_owned(),
        headers,
        source: request.source.unwrap_or(Ipv4Addr::LOCALHOST.into()),
    })
}

/// The caller that the request names, by the name of a key or of a Consumer. `None` if the request has no caller, or if
/// its `key` is not a key's name and therefore counts as a secret, valid or not.
fn named_caller(table: &ConsumerTable, request: &ExplainRequest) -> Result<Option<Named>, CallerError> {
    if let Some(key) = &request.key {
        // The text is a secret if any key has its hash. Expiry is irrelevant here, so the time is 0.
        if table.find(key.as_bytes(), 0) != Err(KeyRejection::Unknown) {
            return Ok(None);
        }
        let found = table.keys().chain(table.revoked_keys()).filter(|one| matches_name(key, &one.key));
        return Ok(at_most_one(found, "key")?.cloned().map(Named::Key));
    }
    let Some(name) = &request.consumer else { return Ok(None) };
    let found = at_most_one(table.all().filter(|one| matches_name(name, &one.full_name)), "name")?;
    Ok(Some(Named::Consumer(Arc::clone(found.ok_or(CallerError::Unknown)?))))
}

fn at_most_one<T>(mut found: impl Iterator<Item = T>, what: &'static str) -> Result<Option<T>, CallerError> {
    match (found.next(), found.next()) {
        (first, None) => Ok(first),
        (_, Some(_)) => Err(CallerError::Ambiguous { what }),
    }
}

/// Describes the matched rule. It gets a note if the dry run had to skip checks that need the caller's secret.
fn matched_route(rule: &Rule, run: &DryRun, named: Option<&Named>) -> MatchedRoute {
    let checks_more =
        rule.access.as_ref().is_some_and(|access| access.jwt.is_some() || access.external.is_some());
    let caller_note = (checks_more && named.is_some()).then(|| NAMED_CALLER_NOTE.to_owned());
    MatchedRoute {
        route: rule.route.to_string(),
        gateway: rule.gateway.to_string(),
        tags: rule.tags.to_json(&run.headers),
        note: caller_note.into_iter().chain(processor_note(run)).reduce(|all, next| all + "; " + &next),
    }
}

/// Tells the operator that a real request could end otherwise, if it has external processors.
fn processor_note(run: &DryRun) -> Option<String> {
    let policy = &run.processors.as_ref()?.name;
    Some(format!("EnvoyExtensionPolicy {policy} may change or answer the request, and was not asked"))
}

/// The client's error message, preceded by the cause where an operator may know more than the client.
fn describe(refusal: &Refusal) -> String {
    let cause = if let Refusal::Budget(BudgetRefusal::Exhausted(state)) = refusal {
        // Only the amount that is left matters here, not the requested one.
        let (_, left) = state.requested_and_left();
        let lack = if left == 0 { "nothing" } else { "too little" };
        format!("{} has {lack} left", state.budget())
    } else if let Refusal::UnknownModel { model } | Refusal::NoHttpListener { model } = refusal {
        format!("no route serves the model `{model}` for this host and these headers")
    } else if matches!(refusal, Refusal::UnknownKey) {
        "no Consumer has this key, it is revoked, or the route's SecurityPolicy does not list it".to_owned()
    } else {
        return refusal.to_string();
    };
    format!("{cause} ({refusal})")
}

/// Describes each backend of the matched rule, with the budgets and Capacities that would apply to it.
fn backends(gateway: &Gateway, config: &ActiveConfig, sample: &Sample, run: &DryRun) -> Vec<BackendVerdict> {
    let snapshot = &config.snapshot;
    let Some((rule, (consumer, api_key))) = run.rule.as_ref().zip(run.caller.as_ref()) else {
        return Vec::new();
    };
    // A candidate is one of the rule's backends. The dry run has one verdict and one list of Capacities for each.
    let mut backends = Vec::new();
    for ((candidate, verdict), capacities) in rule.candidates.iter().zip(&run.verdicts).zip(&run.capacities) {
        let facts = BudgetRequest {
            consumer: consumer.authenticated(),
            api_key: api_key.as_deref(),
            session: run.session.as_deref(),
            model: &run.model,
            rule,
            candidate,
            headers: &run.headers,
            method: &Method::POST,
            path: "/v1/chat/completions",
            source: Some(sample.source),
        };
        let price =
            snapshot.quota.prices.find(&candidate.backend, &facts.upstream_model(), clock::stamp().day());
        // Cost budgets do not apply to a model that costs nothing, so they are not listed for it.
        let is_free = price.as_deref().is_some_and(quota::is_free);
        let is_listed = |configured: &CompiledBudget| !is_free || configured.budget.unit != Unit::Cost;
        let budgets = bucket_forecasts(gateway, config, &facts, is_listed);

        // Why this backend's budgets would refuse the request, and what the gateway would do next.
        let (unpaid, then) = match verdict {
            Ok(()) => (None, None),
            Err((refusal, then)) => (Some(describe(refusal)), Some((*then).into())),
        };
        let name = &candidate.backend.name;
        let summary =
            backend_health::summary(config, name, Some(&facts.upstream_model()), gateway.elapsed_ms());
        backends.push(BackendVerdict {
            condition: backend_health::health(&summary),
            disabled: config.disabled.contains(name),
            backend: candidate.backend.name.to_string(),
            served_model: facts.upstream_model().into_owned(),
            priority: candidate.priority,
            weight: candidate.weight,
            priced: price.is_some(),
            context_window_fallback: candidate.is_context_fallback,
            budgets,
            capacities: capacities.iter().map(capacity_verdict).collect(),
            unpaid,
            then,
        });
    }
    backends
}

/// Describes the buckets that a request would be charged to, in the budgets for which `is_listed` holds.
fn bucket_forecasts(
    gateway: &Gateway,
    config: &ActiveConfig,
    facts: &BudgetRequest<'_>,
    is_listed: impl Fn(&CompiledBudget) -> bool,
) -> Vec<BucketForecast> {
    let erased = ErasedNames::read(&gateway.history.cluster);
    let mut forecasts = Vec::new();
    let mut key_buffer = String::new();
    // The closure gets each budget that applies, and its bucket key, or an error if the key is too long.
    config.snapshot.quota.budgets.for_request(facts, &mut key_buffer, |configured, key| {
        if is_listed(configured)
            && let Ok(key) = key
            && let Some(status) = bucket_status(gateway, configured, key)
        {
            forecasts.push(forecast::bucket_forecast(&gateway.history.cluster, &status, &erased));
        }
    });
    forecasts
}

/// Returns a bucket's status. An unused bucket has its full allowance.
fn bucket_status(gateway: &Gateway, configured: &CompiledBudget, key: &str) -> Option<BucketUsage> {
    let budget_status = quota::budget_status_of_key(&gateway.member, configured, key)?;
    gateway.history.cluster.with_state(|state| {
        let quota_state = state.quota();
        let now = clock::stamp().max(quota_state.now());
        let (id, budget) = quota_state.budget(&configured.budget.name)?;
        let name = BucketName { budget: id, key: Key(key.into()) };
        let window = budget.window.span_at(now)?;
        let budget = Arc::new(budget.clone());
        let spent = budget_status.spent;
        let allowed = budget_status.limit;
        let view = quota_state.bucket_at(&name, window.start, now);
        let forfeited = view.map_or(0, |view| BucketUsage::from_view(&budget, &view).forfeited);
        Some(BucketUsage { budget, bucket: (window.end, name), window, spent, forfeited, allowed })
    })
}

fn capacity_verdict(preview: &CapacityPreview) -> CapacityVerdict {
    let CapacityPreview { capacity, class, priority, spills, status } = preview;
    let limits = Meter::ALL
        .into_iter()
        .zip(status.per_minute)
        .filter_map(|(meter, limit)| Some((meter.name().to_owned(), limit?)));
    CapacityVerdict {
        capacity: capacity.to_string(),
        class: class.to_string(),
        priority: *priority,
        spills: *spills,
        limits: limits.collect(),
        waiting: status.ahead,
        clears_in_ms: status.clears_in_ms,
        waits_for: status.obstacle.map(|obstacle| obstacle.name().to_owned()),
    }
}
