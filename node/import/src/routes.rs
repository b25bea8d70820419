//! Converts model groups, aliases and fallbacks into route rules. A model group is all deployments with one name.
//!
//! A *deployment* is an entry of LiteLLM's `model_list`. Each name that clients can request becomes one rule. Its
//! backends are the name's own group at the first priorities, followed by the groups of its fallbacks. Paths of Python
//! files refer to LiteLLM's source. `count` rounds a number to an integer.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tollgate_ratelimit::selector::matches;

use super::Import;
use super::access::{DeployedModel, Models};
use super::deployments::{Deployment, Shares};
use super::fallbacks::{FallbackList, Fallbacks};
use super::limits::{count, format_duration};
use super::providers::BARE_NAMES;
use super::settings::Sections;

/// The limits of an AIGatewayRoute: rules per route, backends per rule, and the weight of a backend.
const MAX_RULES: usize = 15;
const MAX_BACKENDS: usize = 128;
const MAX_WEIGHT: f64 = 1e6;
/// Caps an absurd number of retries, which has no other limit.
const MAX_RETRIES: f64 = 1e6;
/// The retries of a rule without a BackendTrafficPolicy.
const DEFAULT_RETRIES: u64 = 3;

/// Another name for a model group.
struct Alias {
    target: String,
    /// Whether the model list leaves it out.
    is_hidden: bool,
}

/// The deployments, and the router settings that connect them.
struct Router<'a> {
    deployments: &'a [Deployment],
    aliases: BTreeMap<String, Alias>,
    fallbacks: Fallbacks,
    context_fallbacks: Fallbacks,
    timeout_s: Option<f64>,
    stream_timeout_s: Option<f64>,
    retries: Option<f64>,
}

/// A deployment in a rule.
struct Candidate<'a> {
    deployment: &'a Deployment,
    /// Its entry in the rule's `backendRefs`.
    reference: Value,
}

/// The rule for one name.
struct Rule {
    spec: Value,
    /// The number of retries that the rule's route must set, or `None` if the default is enough.
    retries: Option<u64>,
}

/// Writes the routes, and returns the names that they serve.
pub(super) fn write(
    import: &mut Import<'_>,
    deployments: &[Deployment],
    sections: &mut Sections<'_>,
) -> Models {
    let router = Router::read(import, deployments, sections);
    router.report_unknown_names(import);
    // The number of retries is set per route, so rules are grouped by it.
    let mut by_retries: BTreeMap<Option<u64>, Vec<Value>> = BTreeMap::new();
    for name in router.names() {
        if let Some(Rule { spec, retries }) = router.rule(import, &name) {
            by_retries.entry(retries).or_default().push(spec);
        }
    }
    for (retries, rules) in by_retries {
        for rules in rules.chunks(MAX_RULES) {
            let name = import.manifests.add("AIGatewayRoute", "litellm", json!({"rules": rules}));
            if let Some(retries) = retries {
                let target =
                    json!({"group": "aigateway.envoyproxy.io", "kind": "AIGatewayRoute", "name": name});
                let spec = json!({"targetRefs": [target], "retry": {"numRetries": retries}});
                import.manifests.add("BackendTrafficPolicy", &name, spec);
            }
        }
    }

    let deployed =
        |one: &Deployment| DeployedModel { name: one.name.clone(), access_groups: one.access_groups.clone() };
    Models {
        deployments: deployments.iter().map(deployed).collect(),
        aliases: router.aliases.into_iter().map(|(name, alias)| (name, alias.target)).collect(),
    }
}

impl<'a> Router<'a> {
    fn read(import: &mut Import<'_>, deployments: &'a [Deployment], sections: &mut Sections<'_>) -> Self {
        let mut fallbacks = Fallbacks::default();
        let mut context_fallbacks = Fallbacks::default();
        let mut aliases = BTreeMap::new();
        for section in [&mut sections.router, &mut sections.library] {
            fallbacks.read(section, "fallbacks", &mut import.report);
            fallbacks.read(section, "default_fallbacks", &mut import.report);
            context_fallbacks.read(section, "context_window_fallbacks", &mut import.report);
            for mut given in ["model_group_alias", "model_alias_map"].map(|name| section.child(name)) {
                for alias in given.names().into_iter().filter(|alias| !alias.is_empty()) {
                    let mut details = given.child(&alias);
                    // An alias is either the target's name, or a mapping with `model` and `hidden`.
                    if let Some(target) = given.text(&alias).or_else(|| details.text("model")) {
                        aliases.entry(alias).or_insert(Alias { target, is_hidden: details.flag("hidden") });
                    }
                    details.finish(&mut import.report);
                }
                given.finish(&mut import.report);
            }
        }

        let retries = sections.number(&["num_retries"], &mut import.report);
        if retries.is_some_and(|retries| retries > 0.0) {
            import
                .report
                .changed("num_retries", "A rate limit or a timeout is retried only at another backend");
        }
        let timeout_s = sections.number(&["timeout", "request_timeout"], &mut import.report);
        let stream_timeout_s = sections.number(&["stream_timeout"], &mut import.report);
        Self { deployments, aliases, fallbacks, context_fallbacks, timeout_s, stream_timeout_s, retries }
    }

    fn fallback_lists(&self) -> impl Iterator<Item = &FallbackList> {
        self.fallbacks.lists.iter().chain(&self.context_fallbacks.lists)
    }

    fn report_unknown_names(&self, import: &mut Import<'_>) {
        const REASON: &str = "No imported model has this name";
        for FallbackList { model, targets, path } in self.fallback_lists() {
            let mut names: Vec<&String> = targets.iter().collect();
            if !model.contains('*') {
                names.push(model);
            }
            for name in names.into_iter().filter(|name| self.group(name).is_empty()) {
                import.report.dropped(format!("{path} ({name})"), REASON);
            }
        }
        for (alias, Alias { target, .. }) in
            self.aliases.iter().filter(|(alias, _)| self.group(alias).is_empty())
        {
            import.report.dropped(format!("model_group_alias.{alias} ({target})"), REASON);
        }
    }

    /// The names that need a rule. A name that has fallbacks needs one even if a wildcard serves it.
    fn names(&self) -> Vec<String> {
        let groups = self.deployments.iter().map(|deployment| deployment.name.clone());
        let mut names: Vec<String> = groups.chain(self.aliases.keys().cloned()).collect();
        // `openai/*` also serves that provider's models without the prefix, unless another name covers them.
        for (provider, patterns) in BARE_NAMES {
            let bare = patterns.iter().filter(|pattern| !names.iter().any(|name| matches(name, pattern)));
            let bare: Vec<String> = bare.map(|pattern| (*pattern).to_owned()).collect();
            if names.contains(&format!("{provider}/*")) {
                names.extend(bare);
            }
        }
        // Add each name that has fallbacks, if one of the names so far serves it.
        let with_fallbacks = self.fallback_lists().map(|list| &list.model);
        let covered: Vec<String> =
            with_fallbacks.filter(|name| names.iter().any(|known| matches(known, name))).cloned().collect();
        names.extend(covered);
        let mut seen = std::collections::BTreeSet::new();
        // Remove duplicates, and keep the order.
        names.retain(|name| !name.is_empty() && seen.insert(name.clone()));
        names
    }

    /// The deployments that serve a name, each with the model that it receives. An alias is first replaced by its
    /// target. Then, as in LiteLLM's `litellm_core_utils/pattern_match_deployments.py`, three lookups are tried in
    /// order:
    ///
    /// 1. The group with this exact name, or else with the longest pattern that matches it.
    /// 2. The same with the provider's prefix, such as `openai/gpt-5` for `gpt-5`.
    /// 3. The deployments that have the name as their model string or ID.
    fn group(&self, name: &str) -> Vec<(&'a Deployment, String)> {
        let name = self.aliases.get(name).map_or(name, |alias| &alias.target);
        self.matching_group(name)
            .or_else(|| self.matching_group(&with_provider(name)?))
            .unwrap_or_else(|| self.by_other_name(name))
    }

    /// The group with this exact name, or else with the longest pattern that matches it.
    fn matching_group(&self, name: &str) -> Option<Vec<(&'a Deployment, String)>> {
        let patterns = self.deployments.iter().map(|one| &one.name).filter(|pattern| matches(pattern, name));
        let best = patterns.max_by_key(|pattern| (*pattern == name, pattern.replace('*', "").len()))?;
        let group = self.deployments.iter().filter(|one| one.name == *best);
        Some(group.map(|one| (one, substitute(best, name, one.model()))).collect())
    }

    fn by_other_name(&self, name: &str) -> Vec<(&'a Deployment, String)> {
        let found = self.deployments.iter().filter(|one| one.other_names.iter().any(|other| other == name));
        found.map(|one| (one, one.model().to_owned())).collect()
    }

    /// Builds the rule for a name, or returns `None` if no deployment serves it.
    fn rule(&self, import: &mut Import<'_>, name: &str) -> Option<Rule> {
        let mut candidates = self.candidates(name)?;
        if candidates.len() > MAX_BACKENDS {
            import
                .report
                .changed(name, "Only the first 128 deployments and fallbacks of this model are used");
            candidates.truncate(MAX_BACKENDS);
        }

        let (timeout, idle) = self.timeouts(import, name, &candidates);
        let retries = self.retries_for(&candidates);
        let is_hidden = self.aliases.get(name).is_some_and(|alias| alias.is_hidden);
        let references: Vec<Value> = candidates.into_iter().map(|one| one.reference).collect();
        let spec = json!({
            "models": [name], "backendRefs": references, "timeouts": {"backendRequest": timeout},
            "streamIdleTimeout": idle, "excludeFromModelsEndpoint": is_hidden.then_some(true),
        });
        Some(Rule { spec, retries })
    }

    /// The backends of a name's rule: its own group, its fallbacks, and then the fallbacks for a prompt that exceeds
    /// the context window. `None` if no deployment serves the name.
    fn candidates(&self, name: &str) -> Option<Vec<Candidate<'a>>> {
        let mut candidates = Vec::new();
        add_group(&mut candidates, &self.group(name), name);
        if candidates.is_empty() {
            return None;
        }
        self.add_fallbacks(&mut candidates, &self.fallbacks, name);

        let mut for_long_prompts = Vec::new();
        self.add_fallbacks(&mut for_long_prompts, &self.context_fallbacks, name);
        for one in &mut for_long_prompts {
            one.reference["contextWindowFallback"] = true.into();
        }

        // When a deployment's Budget is exhausted, the request moves on only if the rule has a second priority. So the
        // first deployment is repeated at priority 1.
        let has_one_priority = candidates.iter().all(|one| one.reference["priority"].is_null());
        if has_one_priority && candidates.iter().chain(&for_long_prompts).any(|one| one.deployment.is_limited)
        {
            let first = &candidates[0];
            let mut again = Candidate { deployment: first.deployment, reference: first.reference.clone() };
            again.reference["priority"] = 1.into();
            candidates.push(again);
        }
        candidates.extend(for_long_prompts);
        Some(candidates)
    }

    /// Appends the groups that are fallbacks of `name`. An alias has its own fallbacks, or else those of its target.
    fn add_fallbacks(&self, candidates: &mut Vec<Candidate<'a>>, fallbacks: &Fallbacks, name: &str) {
        let target = self.aliases.get(name).map_or(name, |alias| &alias.target);
        let listed_as = if fallbacks.has_list(name) { name } else { target };
        for fallback in fallbacks.chain(listed_as) {
            add_group(candidates, &self.group(&fallback), name);
        }
    }

    /// The retries that a rule must set. Each fallback counts as a retry, so it needs enough to reach its last
    /// candidate.
    fn retries_for(&self, candidates: &[Candidate<'_>]) -> Option<u64> {
        let needed = candidates.len() as u64 - 1;
        match candidates[0].deployment.retries.or(self.retries) {
            Some(given) => Some(count(given.min(MAX_RETRIES)).max(needed)),
            None if needed > DEFAULT_RETRIES => Some(needed),
            None => None,
        }
    }

    /// A rule's timeouts for a response and for an idle stream.
    fn timeouts(
        &self,
        import: &mut Import<'_>,
        name: &str,
        candidates: &[Candidate<'_>],
    ) -> (Option<String>, Option<String>) {
        let longest = |own: fn(&Deployment) -> Option<f64>, default: Option<f64>| {
            // If any deployment has no timeout, the result is `None`, so that it does not get another's shorter one.
            let all: Option<Vec<f64>> =
                candidates.iter().map(|one| own(one.deployment).or(default)).collect();
            all?.into_iter().reduce(f64::max).map(|seconds| format_duration(count(seconds.ceil())))
        };
        let timeout = longest(|one| one.timeout_s, self.timeout_s);
        let idle = longest(|one| one.stream_timeout_s, self.stream_timeout_s);
        let timeouts = |one: &Candidate<'_>| (one.deployment.timeout_s, one.deployment.stream_timeout_s);
        if candidates.iter().any(|one| timeouts(one) != timeouts(&candidates[0])) {
            import.report.changed(
                name,
                "The deployments of this model have different timeouts, and the longest applies to all",
            );
        }
        (timeout, idle)
    }
}

impl Deployment {
    fn model(&self) -> &str {
        self.reference["model"].as_str().unwrap_or(&self.name)
    }
}

/// Adds the provider's prefix to a well-known model name.
fn with_provider(name: &str) -> Option<String> {
    let (provider, _) =
        BARE_NAMES.iter().find(|(_, all)| all.iter().any(|pattern| matches(pattern, name)))?;
    Some(format!("{provider}/{name}"))
}

/// Appends a group at the next priorities: one for each `order` (`utils.py`, `get_order_filtered_deployments`).
fn add_group<'a>(candidates: &mut Vec<Candidate<'a>>, group: &[(&'a Deployment, String)], requested: &str) {
    // Deployments without an `order` come last.
    let mut orders: Vec<u64> = group.iter().map(|(one, _)| one.order.map_or(u64::MAX, count)).collect();
    orders.sort_unstable();
    orders.dedup();
    for order in orders {
        let tier: Vec<_> =
            group.iter().filter(|(one, _)| one.order.map_or(u64::MAX, count) == order).collect();
        let weights = weights(&tier.iter().map(|(one, _)| one.shares).collect::<Vec<_>>());
        let (active, standby): (Vec<_>, Vec<_>) =
            tier.iter().copied().zip(weights).partition(|(_, weight)| *weight > 0);
        // LiteLLM uses a deployment without a weight only if the others are unavailable, so it gets a later priority.
        for members in [active, standby] {
            // The first priority is left unset, which means 0.
            let priority = candidates.last().map(|last| last.reference["priority"].as_u64().unwrap_or(0) + 1);
            for ((deployment, model), weight) in members {
                let mut reference = deployment.reference.clone();
                reference["model"] = (model != requested).then_some(model.as_str()).into();
                reference["priority"] = priority.into();
                // The weight is omitted if it is the default, or if there is nothing to balance against.
                reference["weight"] = (weight > 1 && tier.len() > 1).then_some(weight).into();
                add_if_new(candidates, Candidate { deployment, reference });
            }
        }
    }
}

/// Adds a candidate, unless an earlier group has already added its deployment with the same model.
fn add_if_new<'a>(candidates: &mut Vec<Candidate<'a>>, new: Candidate<'a>) {
    let is_same = |known: &Candidate<'_>| {
        std::ptr::eq(known.deployment, new.deployment) && known.reference["model"] == new.reference["model"]
    };
    if !candidates.iter().any(is_same) {
        candidates.push(new);
    }
}

/// The weight of each deployment. The first of `weight`, `rpm` and `tpm` that any deployment has decides
/// (`router_strategy/simple_shuffle.py`).
fn weights(shares: &[Shares]) -> Vec<u64> {
    let metrics: [fn(&Shares) -> Option<f64>; 3] = [|one| one.weight, |one| one.rpm, |one| one.tpm];
    for metric in metrics {
        let values: Vec<f64> = shares.iter().map(|share| metric(share).unwrap_or(0.0)).collect();
        let largest = values.iter().copied().fold(0.0, f64::max);
        if largest > 0.0 {
            // Fractions and very large values are scaled to whole weights. A positive value never rounds to 0.
            let fits = largest <= MAX_WEIGHT && values.iter().all(|value| value.fract() == 0.0);
            let scaled = |value: f64| if fits { value } else { value / largest * MAX_WEIGHT };
            let weight = |value: f64| if value > 0.0 { count(scaled(value)).max(1) } else { 0 };
            return values.into_iter().map(weight).collect();
        }
    }
    vec![1; shares.len()]
}

/// Replaces each `*` of `model` by the text of `name` that the corresponding `*` of `pattern` matches.
///
/// For example, the pattern `fast-*`, the name `fast-mini` and the model `gpt-5-*` give `gpt-5-mini`.
fn substitute(pattern: &str, name: &str, model: &str) -> String {
    if pattern == name {
        return model.to_owned();
    }
    let literals: Vec<String> = pattern.split('*').map(regex::escape).collect();
    let captures = regex::Regex::new(&format!("(?s)^{}$", literals.join("(.*?)")))
        .ok()
        .and_then(|regex| regex.captures(name));
    let mut matched =
        captures.iter().flat_map(|all| all.iter().skip(1).flatten()).map(|found| found.as_str());
    let mut literals = model.split('*');
    let first = literals.next().unwrap_or_default().to_owned();
    // A `*` of `model` without a counterpart in `pattern` gets the whole name.
    literals.fold(first, |model, literal| model + matched.next().unwrap_or(name) + literal)
}
