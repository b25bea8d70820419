//! Finds the models that one configuration serves and another does not.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use http::{HeaderMap, HeaderValue, header};
use serde_json::Value;
use tollgate_config::ActiveConfig;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{MODEL_HEADER, ResourceName, Rule};
use tollgate_pipeline::driver::{DryRun, Sample};
use tollgate_pipeline::state::gateway::Gateway;

/// The model names and patterns that `config` serves and `other` does not.
pub(super) async fn only_in(
    gateway: &Arc<Gateway>,
    config: &Arc<ActiveConfig>,
    other: &Arc<ActiveConfig>,
) -> Vec<String> {
    if Arc::ptr_eq(&config.snapshot.routes, &other.snapshot.routes) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for model in declared(config).difference(&declared(other)) {
        // A wildcard may serve a model that no rule names.
        let run = DryRun::without_limits(gateway, other, &sample(model), None).await;
        if !run.rule.is_some_and(|rule| has_backend(&rule)) {
            found.push(model.clone());
        }
    }
    found
}

/// The names and patterns of the models in the rules that have a backend. `*` stands for a rule that takes any model.
pub(super) fn declared(config: &ActiveConfig) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut with_patterns = BTreeSet::<&ResourceName>::new();
    for rule in config.snapshot.routes.rules().iter().filter(|rule| has_backend(rule)) {
        names.extend(rule.models.iter().cloned());
        if rule.any_model {
            with_patterns.insert(&rule.route);
        }
    }

    // Compiled rules do not keep their patterns as text, so the patterns are read from the stored routes.
    for (_, stored) in of_kind(&config.view.resources, "AIGatewayRoute") {
        let Some(route) = stored.good.as_ref().or(stored.written.as_ref()) else { continue };
        if !with_patterns.contains(&route.name) {
            continue;
        }
        // A route has either wildcard model names, such as `gpt-*`, or rules that match on the model header.
        let wildcards: Vec<&str> = route.model_names().filter(|name| name.contains('*')).collect();
        if wildcards.is_empty() {
            names.extend(items(&route.json()["spec"]["rules"]).flat_map(patterns));
        } else {
            names.extend(wildcards.into_iter().map(str::to_owned));
        }
    }
    names
}

/// The regular expressions by which a rule matches models, with `*` for any text.
fn patterns(rule: &Value) -> Vec<String> {
    let headers = items(&rule["matches"]).flat_map(|one| items(&one["headers"]));
    let of_model: Vec<&Value> = headers.filter(|header| header["name"] == MODEL_HEADER).collect();
    if of_model.is_empty() {
        return vec!["*".to_owned()];
    }
    let expressions = of_model.into_iter().filter(|header| header["type"] == "RegularExpression");
    let as_pattern = |expression: &str| expression.replace(".*", "*").replace(".+", "*");
    expressions.filter_map(|header| header["value"].as_str()).map(as_pattern).collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn has_backend(rule: &Rule) -> bool {
    rule.candidates.iter().any(|candidate| candidate.weight > 0)
}

/// An anonymous request for a model from this machine.
pub(super) fn sample(model: &str) -> Sample {
    Sample {
        model: model.to_owned(),
        prompt: String::new(),
        host: "localhost".to_owned(),
        headers: HeaderMap::from_iter([(header::HOST, HeaderValue::from_static("localhost"))]),
        source: Ipv4Addr::LOCALHOST.into(),
    }
}
