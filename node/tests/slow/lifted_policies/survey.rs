//! Finds with real requests which policies bind each caller at each real model.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tollgate_harness::{TestRequest, TestResponse, until};

use super::site::{BUDGETS, CAPACITY, CONTENT_LOG, SECURITY_POLICY, Site};

pub(super) const MODELS: [&str; 4] = ["m-small", "m-large", "m-other", "m-new"];
pub(super) const ALIASES: [&str; 3] = ["a-one", "a-two", "b-small"];
const README_ALIAS: &str = "assistant";
/// Each Team gives it a model of its own.
const TEAM_ALIAS: &str = "t-pick";
const CONCURRENT_REQUESTS: usize = 8;

/// The names of policies, without kind and namespace.
pub(super) type Policies = BTreeSet<String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RealModel {
    pub(super) backend: String,
    pub(super) name: String,
}

/// What one key can do.
#[derive(Clone, Debug, Default)]
pub(super) struct Access {
    pub(super) consumer: String,
    pub(super) team: String,
    /// For each name that is served, its real model and its policies.
    pub(super) served: BTreeMap<&'static str, (RealModel, Policies)>,
    /// The names that a `limitedTo` refuses.
    pub(super) forbidden: BTreeSet<&'static str>,
    /// The names that are served, each with a real model that is only its fallback.
    pub(super) fallbacks: BTreeSet<(&'static str, RealModel)>,
}

/// The access of each valid key, by `CONSUMER/KEY`.
pub(super) type Survey = BTreeMap<String, Access>;

/// The last response to one key's requests for one name, and the policies that they have shown.
struct Probed<'a> {
    key: &'a String,
    name: &'static str,
    response: TestResponse,
    policies: Policies,
}

impl Access {
    /// The policies that the caller cannot avoid at any real model that `is_wanted`. `None` if it reaches none.
    pub(super) fn binding(&self, is_wanted: impl Fn(&RealModel) -> bool) -> Option<Policies> {
        let paths = self.served.values().filter(|(real, _)| is_wanted(real));
        paths.map(|(_, policies)| policies.clone()).reduce(|common, next| &common & &next)
    }
}

pub(super) async fn survey(site: &Site) -> Survey {
    let keys: Vec<_> = site.keys.iter().collect();
    let mut results = Vec::new();
    for name in MODELS.into_iter().chain(ALIASES).chain([README_ALIAS]) {
        results.extend(probe_together(site, &keys, name).await);
    }
    for key in keys.chunks(1) {
        results.extend(probe_together(site, key, TEAM_ALIAS).await);
    }
    results.retain(|result| [200, 403].contains(&result.response.status));
    let records = records(site, &results).await;

    let routing = site.gateway().admin_json("/v1/routing").await;
    let mut found = Survey::new();
    for (Probed { key, name, response, mut policies }, record) in results.into_iter().zip(records) {
        let text = |field: &str| record[field].as_str().unwrap_or_default().to_owned();
        let access = found.entry(key.clone()).or_default();
        access.consumer = text("consumer");
        access.team = text("team");
        if response.status == 403 {
            access.forbidden.insert(name);
            continue;
        }
        for result in record["guardrails"].as_array().into_iter().flatten() {
            policies.insert(result["rule"].as_str().unwrap().split('/').nth(1).unwrap().to_owned());
        }
        policies.extend((record["has_content"] == true).then(|| CONTENT_LOG.to_owned()));
        // The provider itself says which model has responded.
        let real = RealModel {
            backend: text("backend"),
            name: response.json()["model"].as_str().unwrap().to_owned(),
        };
        access.served.insert(name, (real, policies));
        access.fallbacks.extend(fallbacks(&routing, &text("model")).into_iter().map(|real| (name, real)));
    }
    found
}

fn fallbacks(routing: &Value, model: &str) -> Vec<RealModel> {
    let entry = routing["models"].as_array().unwrap().iter().find(|entry| entry["name"] == model).unwrap();
    let real = |target: &Value| RealModel {
        backend: format!("default/{}", target["backend"].as_str().unwrap()),
        name: target["model"].as_str().unwrap_or(model).to_owned(),
    };
    entry["targets"].as_array().unwrap().iter().skip(1).map(real).collect()
}

/// Probes a name that has the same real model for all `keys`. Only a counter shows whether they pass the Capacity.
async fn probe_together<'a>(
    site: &Site,
    keys: &[(&'a String, &String)],
    name: &'static str,
) -> Vec<Probed<'a>> {
    let counted_before = capacity_requests(site).await;
    let probes = stream::iter(keys).map(async |(key, secret)| {
        let (response, policies) = probe(site, secret, name).await;
        Probed { key, name, response, policies }
    });
    let mut results: Vec<_> = probes.buffer_unordered(CONCURRENT_REQUESTS).collect().await;
    if capacity_requests(site).await > counted_before {
        for result in &mut results {
            result.policies.insert(CAPACITY.to_owned());
        }
    }
    results
}

async fn capacity_requests(site: &Site) -> u64 {
    let metrics = site.gateway().metrics().await;
    let counters = metrics.lines().filter(|line| line.starts_with("tollgate_capacity_requests_total{"));
    counters.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// Sends a request with the header of each policy that refuses by one, and repeats it without the header of each that
/// does. Returns the last response and those policies.
async fn probe(site: &Site, secret: &str, model: &str) -> (TestResponse, Policies) {
    let mut armed: Vec<&str> = BUDGETS.iter().map(|(name, _)| *name).chain([SECURITY_POLICY]).collect();
    let mut binding = Policies::new();
    loop {
        let mut request = TestRequest::chat(model)
            .with("max_tokens", 16)
            .header("authorization", &format!("Bearer {secret}"));
        for name in &armed {
            request = request.header(&format!("x-{name}"), "1");
        }
        // A new Budget refuses with 503 until the quota state has it.
        let send =
            async || Some(site.gateway().send(&request).await).filter(|response| response.status != 503);
        let response = until("a response that is not 503", send).await;
        let is_named = |name: &&str| match *name {
            SECURITY_POLICY => response.text().contains("a SecurityPolicy denies"),
            budget => response.text().contains(&format!("Budget default/{budget} ")),
        };
        let Some(position) = armed.iter().position(is_named) else {
            assert!([200, 401, 403, 404].contains(&response.status), "{model}: {response:?}");
            return (response, binding);
        };
        binding.insert(armed.swap_remove(position).to_owned());
    }
}

/// The request log's record of each response.
async fn records(site: &Site, results: &[Probed<'_>]) -> Vec<Value> {
    until("the records of all requests", async || {
        let list = site.gateway().admin_json("/v1/requests?limit=1000").await;
        let by_id: BTreeMap<&str, &Value> = list["requests"]
            .as_array()?
            .iter()
            .map(|one| (one["request_id"].as_str().unwrap(), one))
            .collect();
        results
            .iter()
            .map(|result| by_id.get(result.response.header("x-tollgate-request-id")?).copied().cloned())
            .collect()
    })
    .await
}
