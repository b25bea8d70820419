//! Judges the requests that were served in the last hour under a new configuration.
//!
//! Each request runs through the pipeline's own steps, once under each configuration. The request log has no host and
//! no headers, so a request counts only if the run under the old configuration takes the route that it really took.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderValue, Method, header};
use tollgate_admin_types::effects::{PredictedRefusal, Replay};
use tollgate_config::ActiveConfig;
use tollgate_crds::{BudgetRequest, ConsumerTable};
use tollgate_identity::consumer::ANONYMOUS;
use tollgate_logs::requests::Request;
use tollgate_pipeline::driver::{DryRun, Named};
use tollgate_pipeline::refusal::Refusal;
use tollgate_runtime::clock;

use super::budgets::Changed;
use super::spending::{Spending, Verdict};
use super::{Configs, models};
use crate::{Admin, requests};

const PERIOD_MS: u64 = 3_600_000;
/// Only this many of the newest requests are judged.
const MAX_REQUESTS: usize = 10_000;

/// The fields that decide a request's route and access. Requests of the same shape share their dry runs.
#[derive(PartialEq, Eq, Hash)]
struct Shape<'a> {
    consumer: &'a str,
    key: &'a str,
    model: &'a str,
    client: Option<IpAddr>,
}

/// The dry runs of one shape of request.
struct Runs {
    old: DryRun,
    new: DryRun,
}

/// The requests that one line of the report counts.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RefusalGroup<'a> {
    team: &'a str,
    /// Empty if there is a team, so that a team's consumers are counted together.
    consumer: &'a str,
    verdict: Verdict,
}

/// Replays the requests, oldest first. Blocks while it searches the request logs of all nodes.
pub(super) async fn last_hour(admin: &Admin, configs: Configs<'_>, changed: &Changed) -> Replay {
    let mut replay = Replay::default();
    let served = served_requests(admin, &mut replay.gaps);
    let mut runs = HashMap::new();
    let mut old_spending = Spending::new(&configs.old.snapshot, changed);
    let mut new_spending = Spending::new(&configs.new.snapshot, changed);
    let mut refused = BTreeMap::<_, usize>::new();
    for request in served.iter().rev() {
        let shape = Shape {
            consumer: &request.consumer,
            key: &request.key,
            model: &request.model,
            client: request.client,
        };
        let Runs { old, new } = match runs.entry(shape) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(vacant) => vacant.insert(Runs {
                old: dry_run(admin, request, configs.old, configs).await,
                new: dry_run(admin, request, configs.new, configs).await,
            }),
        };
        let took_same_route = old.rule.as_ref().is_some_and(|rule| rule.route.to_string() == request.route);
        if old.refusal().is_some() || !took_same_route {
            replay.not_judged += 1;
            continue;
        }

        replay.judged += 1;
        let old_outcome = judge(old, request, &mut old_spending);
        let Err(verdict) = judge(new, request, &mut new_spending) else { continue };
        // If the budgets would refuse the request under both configurations, the change is not the cause.
        let is_caused_by_change = old_outcome.is_ok() || new.refusal().is_some();
        if is_caused_by_change {
            let consumer = if request.team.is_empty() { &*request.consumer } else { "" };
            *refused.entry(RefusalGroup { team: &request.team, consumer, verdict }).or_default() += 1;
        }
    }
    replay.refusals = largest_first(refused);
    replay
}

fn largest_first(counts: BTreeMap<RefusalGroup<'_>, usize>) -> Vec<PredictedRefusal> {
    let non_empty = |text: &str| if text.is_empty() { None } else { Some(text.to_owned()) };
    let mut refusals = Vec::new();
    for (group, requests) in counts {
        refusals.push(PredictedRefusal {
            team: non_empty(group.team),
            consumer: non_empty(group.consumer),
            requests,
            status: group.verdict.status,
            reason: group.verdict.reason,
        });
    }
    refusals.sort_by_key(|refusal| Reverse(refusal.requests));
    refusals
}

/// The successful requests for models, newest first. Adds the reasons why some may be missing to `gaps`.
fn served_requests(admin: &Admin, gaps: &mut Vec<String>) -> Vec<Request<'static>> {
    let since_ms = clock::unix_ms().saturating_sub(PERIOD_MS);
    let found = match requests::since(&admin.gateway.history, since_ms, MAX_REQUESTS) {
        Ok(found) => found,
        Err(error) => {
            gaps.push(error.message);
            return Vec::new();
        }
    };
    if found.next.is_some() {
        gaps.push(format!("only the newest {} were read", found.requests.len()));
    }
    gaps.extend(found.unanswered.iter().map(|node| format!("node {}: {}", node.name, node.why)));
    let all = found.requests.into_iter().map(|found| found.request);
    all.filter(|request| request.status < 400 && !request.model.is_empty()).collect()
}

/// Runs a request under `config`, with the credential that it had under the old configuration.
async fn dry_run(
    admin: &Admin,
    request: &Request<'_>,
    config: &Arc<ActiveConfig>,
    configs: Configs<'_>,
) -> DryRun {
    let mut sample = models::sample(&request.model);
    sample.source = request.client.unwrap_or(sample.source);
    let named = find_caller(request, &configs.old.snapshot.consumers, &config.snapshot.consumers);
    if named.is_none() && request.consumer != ANONYMOUS {
        // The client would send a credential that this configuration does not know.
        let unknown = HeaderValue::try_from(format!("Bearer unknown-{:032x}", rand::random::<u128>()));
        sample.headers.insert(header::AUTHORIZATION, unknown.expect("hex digits are a valid header value"));
    }
    DryRun::without_limits(&admin.gateway, config, &sample, named.as_ref()).await
}

/// The request's caller in `table`. The log has only the key's name, and the change may give that name another secret.
/// So the key is looked up by the hash that it has in `old`.
fn find_caller(request: &Request<'_>, old: &ConsumerTable, table: &ConsumerTable) -> Option<Named> {
    if request.key.is_empty() {
        return table.by_name(&request.consumer).cloned().map(Named::Consumer);
    }
    let hash = old.hash_of(&format!("{}/{}", request.consumer, request.key))?;
    table.by_hash(&hash).cloned().map(Named::Key)
}

/// Fails if the dry run refused the request. Otherwise charges it to the budgets in `spending`, which may refuse it.
fn judge(run: &DryRun, request: &Request<'_>, spending: &mut Spending<'_>) -> Result<(), Verdict> {
    if let Some(refusal) = run.refusal() {
        return Err(Verdict { status: refusal.status().as_u16(), reason: describe(refusal) });
    }
    let (Some(rule), Some((consumer, api_key))) = (&run.rule, &run.caller) else { return Ok(()) };
    // The request is charged at the backend that served it, or else at the rule's preferred backend.
    let used = rule.candidates.iter().find(|candidate| candidate.backend.name.to_string() == request.backend);
    let preferred = || rule.candidates.iter().filter(|one| one.weight > 0).min_by_key(|one| one.priority);
    let Some(candidate) = used.or_else(preferred) else { return Ok(()) };

    // The log's end user and session stand in for those in the request's body and headers.
    let consumer = consumer.authenticated().map(|consumer| {
        let end_user = (!request.end_user.is_empty()).then(|| request.end_user.to_string());
        Arc::new(tollgate_crds::Consumer { end_user, ..tollgate_crds::Consumer::clone(consumer) })
    });
    let facts = BudgetRequest {
        consumer: consumer.as_ref(),
        api_key: api_key.as_deref(),
        session: if request.session.is_empty() { run.session.as_deref() } else { Some(&request.session) },
        model: &run.model,
        rule,
        candidate,
        headers: &run.headers,
        method: &Method::POST,
        path: &request.path,
        source: request.client,
    };
    spending.charge(&facts, request)
}

fn describe(refusal: &Refusal) -> String {
    if let Refusal::UnknownModel { model } | Refusal::NoHttpListener { model } = refusal {
        format!("no route would serve the model {model}")
    } else if matches!(refusal, Refusal::UnknownKey) {
        "the key would not be valid".to_owned()
    } else {
        refusal.to_string()
    }
}
