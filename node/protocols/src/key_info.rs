//! Serves `/key/info`: the budgets that apply to the caller's model calls, with the caller's own buckets. `/user/info`
//! and `/team/info` show a part of them in LiteLLM's shape.
//!
//! The caller is authenticated for each rule as a model call would be. Buckets are then found as for a call to each of
//! the rule's models and backends, so only buckets that the caller could spend from are ever read.
//!
//! A *grant* is the result of one such authentication: the caller, and the rules that it may use.

pub mod litellm;

use std::collections::BTreeMap;

use http::{HeaderValue, Method, Response, header};
use serde::Serialize;
use serde_json::{Number, Value};
use tollgate_api::error::Malformed;
use tollgate_cluster::member::Member;
use tollgate_crds::{BudgetRequest, CompiledBudget, KeyRecord, ReservationMode, Rule};
use tollgate_identity::consumer::key_name;
use tollgate_ratelimit::budget::{Enforcement, Key};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_runtime::clock;
use tollgate_telemetry::context::RequestContext;

use super::json;
use tollgate_pipeline::call::caller::Caller;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress, MAX_MODEL_BYTES};
use tollgate_pipeline::driver::{Authorized, Wanted, named_model};
use tollgate_pipeline::quota::budget_headers;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::{ResponseBody, quota};

/// Stands for the models that a rule matches by a pattern.
const ANY_MODEL: &str = "*";
/// The request path to assume for budgets that match on the path.
const CHAT_PATH: &str = "/v1/chat/completions";

/// Whom a caller asks about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Key,
    User,
    Team,
}

/// The response body of `/key/info`.
#[derive(Serialize)]
struct KeyInfo<'a> {
    consumer: Option<&'a str>,
    key: Option<&'a str>,
    organization: Option<&'a str>,
    team: Option<&'a str>,
    user: Option<&'a str>,
    budgets: &'a [BucketInfo],
    /// The same for programs that were written for LiteLLM.
    info: Value,
}

/// One of the caller's buckets. Amounts of money are in dollars.
#[derive(Serialize)]
struct BucketInfo {
    budget: String,
    r#for: String,
    /// The patterns of the models that the budget is limited to. Empty if it applies to all.
    models: Vec<String>,
    unit: String,
    is_enforced: bool,
    limit: Option<Number>,
    /// Null if the budget has a bucket for each model, and the model is a pattern.
    spent: Option<Number>,
    left: Option<Number>,
    /// When the whole limit is available again, in RFC 3339. Null if it never is.
    resets_at: Option<String>,
    /// Set for an enforced budget of money whose spend is known.
    #[serde(skip)]
    cost: Option<litellm::CostBucket>,
}

/// The `/key/info` request, with one of its grants.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    call: &'a Call,
    grant: &'a Authorized,
}

/// Serves one request.
pub async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    subject: Subject,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let mut call = Call::new(ingress, incoming, Kind::Lookup);
    if named_model(&call).is_some_and(|model| model.len() > MAX_MODEL_BYTES) {
        let message = format!("`model` has more than {MAX_MODEL_BYTES} bytes");
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }

    let grants = ingress.grants(&mut call, Wanted::ALL, context).await?;
    let mut buckets = BTreeMap::new();
    for grant in &grants {
        add_buckets(ingress, &call, grant, &mut buckets);
    }

    let budgets: Vec<BucketInfo> = buckets.into_values().collect();
    let caller = authenticated(&grants);
    let consumer = caller.and_then(|caller| caller.consumer.authenticated());
    let reader = litellm::Reader {
        config: ingress.config,
        consumer: consumer.map(|consumer| &**consumer),
        key: caller.and_then(|caller| ingress.config.snapshot.consumers.key(caller.api_key.as_deref()?)),
        buckets: budgets.iter().filter_map(|bucket| bucket.cost.as_ref()).collect(),
    };
    reader.check_asks_about_self(subject, call.uri.query().unwrap_or_default())?;
    let body = match subject {
        Subject::Key => serde_json::to_vec(&KeyInfo {
            consumer: consumer.map(|consumer| &*consumer.full_name),
            key: caller.and_then(|caller| key_name(caller.consumer.name(), caller.api_key.as_deref())),
            organization: consumer.and_then(|consumer| consumer.organization.as_deref()),
            team: consumer.and_then(|consumer| consumer.team.as_deref()),
            user: consumer.and_then(|consumer| consumer.user.as_deref()),
            budgets: &budgets,
            info: reader.key_info(),
        }),
        Subject::User => serde_json::to_vec(&reader.user_info()),
        Subject::Team => serde_json::to_vec(&reader.team_info()?),
    };

    let mut response = json(body.expect("the response is plain JSON").into());
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Authenticates a request like `/key/info`, which must have a Consumer's API key. Returns that key, and the query
/// without any credential.
pub async fn holder(
    ingress: Ingress<'_>,
    incoming: Incoming,
    context: &mut RequestContext,
) -> Result<(KeyRecord, String), Refusal> {
    let mut call = Call::new(ingress, incoming, Kind::Lookup);
    let grants = ingress.grants(&mut call, Wanted::ALL, context).await?;
    let key = authenticated(&grants)
        .and_then(|caller| ingress.config.snapshot.consumers.key(caller.api_key.as_deref()?));
    let reason = "only the holder of a Consumer's API key can list their requests".to_owned();
    let key = key.ok_or(Refusal::Denied { reason, client: None })?;
    Ok((key.clone(), grants[0].call().uri.query().unwrap_or_default().to_owned()))
}

fn authenticated(grants: &[Authorized]) -> Option<&Caller> {
    grants.iter().map(Authorized::caller).find(|one| one.consumer.authenticated().is_some())
}

/// Adds the buckets that requests through the grant's rules are charged to, by budget name and key.
fn add_buckets(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    call: &Call,
    grant: &Authorized,
    buckets: &mut BTreeMap<(String, String), BucketInfo>,
) {
    let table = &config.snapshot.quota.budgets;
    // Scratch space, in which `for_request` builds each bucket's key.
    let mut buffer = String::new();
    let named = named_model(call);

    for rule in grant.granted() {
        for model in served_models(ingress, Lookup { call, grant }, rule, named.as_deref()) {
            for candidate in rule.candidates.iter().filter(|candidate| grant.caller().may_use(candidate)) {
                let request = BudgetRequest {
                    session: grant.caller().session.as_deref(),
                    consumer: grant.caller().consumer.authenticated(),
                    api_key: grant.caller().api_key.as_deref(),
                    model,
                    rule,
                    candidate,
                    headers: &grant.call().headers,
                    method: &Method::POST,
                    path: CHAT_PATH,
                    source: Some(call.remote.address),
                };
                table.for_request(&request, &mut buffer, |compiled, key| {
                    // A budget for which this request has no bucket key is left out, and so is a concurrency limit.
                    let Ok(key) = key else { return };
                    if compiled.reservation_mode != ReservationMode::Concurrency {
                        let entry = buckets.entry((compiled.budget.name.clone(), key.to_owned()));
                        entry.or_insert_with(|| describe(&gateway.member, compiled, key, model));
                    }
                });
            }
        }
    }
}

/// The models to find buckets for: those that `rule` serves to the caller. If the request has `named` a model, only
/// that one is considered.
fn served_models<'a>(
    ingress: Ingress<'a>,
    lookup: Lookup<'_>,
    rule: &'a Rule,
    named: Option<&'a str>,
) -> Vec<&'a str> {
    let is_served = |model: &&str| serves(ingress, lookup, rule, model);
    if let Some(model) = named {
        return [model].into_iter().filter(is_served).collect();
    }

    let mut models: Vec<&str> = rule.models.iter().map(String::as_str).filter(is_served).collect();
    // The rule's models cannot be listed. The budgets' own model patterns and `*` stand in for them.
    if rule.any_model {
        models.extend(ingress.config.snapshot.quota.budgets.model_patterns().filter(is_served));
        models.push(ANY_MODEL);
    }
    models
}

/// Whether the caller's requests for `model` go through `rule`.
fn serves(ingress: Ingress<'_>, Lookup { call, grant }: Lookup<'_>, rule: &Rule, model: &str) -> bool {
    let routes = &ingress.config.snapshot.routes;
    let found = ingress
        .listener
        .and_then(|id| routes.find_including_protected(id, &call.host, model, &grant.call().headers));
    found.is_some_and(|found| found.index == rule.index) && grant.caller().authorize(rule, model).is_ok()
}

/// The current state of the bucket `key` of a budget.
fn describe(member: &Member, compiled: &CompiledBudget, key: &str, model: &str) -> BucketInfo {
    let budget = &compiled.budget;
    let budget_status = quota::budget_status_of_key(member, compiled, key);
    // A pattern stands for many models, so a budget per model has no single bucket for it.
    let has_many_buckets = model.contains('*') && budget.per.contains(&Dimension::Model);
    let known = if has_many_buckets { None } else { budget_status };

    let number = |amount: Amount| {
        if budget.unit == Unit::Cost {
            format_usd(amount).trim_end_matches(" USD").parse().ok()
        } else {
            Some(amount.into())
        }
    };
    let is_enforced = budget.enforcement != Enforcement::Shadow;
    let resets_at = known.and_then(|budget_status| budget_status.resets_at(clock::unix_ms()));
    BucketInfo {
        budget: budget.name.clone(),
        r#for: Key(key.into()).describe(&budget.per),
        models: compiled.model_patterns().cloned().collect(),
        unit: budget_headers::unit_name(&budget.unit).to_owned(),
        is_enforced,
        limit: number(budget_status.map_or(budget.limit, |budget_status| budget_status.limit)),
        spent: known.and_then(|budget_status| number(budget_status.spent)),
        left: known.and_then(|budget_status| number(budget_status.left())),
        resets_at: resets_at.clone(),
        cost: known
            .filter(|_| is_enforced && budget.unit == Unit::Cost)
            .map(|status| litellm::CostBucket::new(compiled, status, resets_at)),
    }
}
