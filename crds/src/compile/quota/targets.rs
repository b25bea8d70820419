//! Assigns route rules to Envoy Gateway policies. The most specific target wins: rule, then route, then Gateway. For
//! the same target, the oldest policy wins, then the first by name.

use std::collections::BTreeMap;

use crate::compile::attach::created_at;
use crate::compile::index::Index;
use crate::compile::targets::Targets;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{AI_GROUP, GATEWAY_GROUP, PolicyTarget};
use crate::snapshot::ResourceName;

use super::Routing;

/// A resolved policy target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    Gateway(ResourceName),
    Route(ResourceName),
    Rule(ResourceName, String),
}

/// One target of one policy, and the rules for which that target wins.
#[derive(Debug)]
pub(super) struct Claim {
    /// The index of the policy in the input.
    pub(super) policy: usize,
    /// The target as it appears in budget names: `route/chat`, `gateway/front`, `route/chat/rule`.
    pub(super) label: String,
    /// Rule indexes in ascending order.
    pub(super) rules: Vec<usize>,
}

/// A policy and its target references.
pub(super) struct Policy<'p> {
    pub(super) loaded: &'p Loaded,
    pub(super) refs: Targets<'p>,
}

/// Assigns each rule to at most one policy. Claims are ordered by policy, then by target.
pub(super) fn claim(
    (index, routed): (&Index<'_>, Routing<'_>),
    policies: &[Policy<'_>],
    problems: &mut Vec<Problem>,
) -> Vec<Claim> {
    let mut order: Vec<usize> = (0..policies.len()).collect();
    order.sort_by_key(|i| (created_at(policies[*i].loaded), &policies[*i].loaded.name));
    let mut owners: BTreeMap<Target, usize> = BTreeMap::new();
    let mut targets = Vec::new();
    for policy in order {
        let Policy { loaded, refs } = &policies[policy];
        for (field, target) in refs.all(index, loaded) {
            match read(index, routed, loaded, &target) {
                Ok(target) if owners.contains_key(&target) => {
                    let expected = "a target without another policy of this kind (the older policy applies)";
                    problems.push(loaded.problem(&field, excerpt(&target_label(&target)), expected));
                }
                Ok(target) => {
                    owners.insert(target.clone(), policy);
                    targets.push((policy, target));
                }
                Err((part, expected)) => {
                    problems.push(loaded.problem(&format!("{field}{part}"), excerpt(&target.name), expected));
                }
            }
        }
    }
    targets.sort_by_key(|(policy, _)| *policy);
    targets
        .iter()
        .map(|(policy, target)| {
            let rules = routed.rules.iter().filter(|rule| owner(&owners, rule) == Some(target));
            let label = target_label(target);
            Claim { policy: *policy, label, rules: rules.map(|rule| rule.index).collect() }
        })
        .collect()
}

/// The most specific target of a rule.
fn owner<'o>(owners: &'o BTreeMap<Target, usize>, rule: &crate::snapshot::Rule) -> Option<&'o Target> {
    let named = rule.name.as_ref().map(|name| Target::Rule(rule.route.clone(), name.clone()));
    let route = Target::Route(rule.route.clone());
    named
        .into_iter()
        .chain([route, Target::Gateway(rule.gateway.clone())])
        .find_map(|target| owners.get_key_value(&target).map(|(target, _)| target))
}

fn read(
    index: &Index<'_>,
    routed: Routing<'_>,
    loaded: &Loaded,
    target: &PolicyTarget,
) -> Result<Target, (&'static str, String)> {
    let PolicyTarget { group, kind, name, section_name } = target;
    let name = ResourceName::new(&*loaded.name.namespace, &**name);
    match (&**group, &**kind, section_name) {
        (GATEWAY_GROUP, "Gateway", None) if index.gateways.find(&name).is_some() => Ok(Target::Gateway(name)),
        (GATEWAY_GROUP, "Gateway", None) => Err((".name", index.missing("Gateway", &name))),
        (GATEWAY_GROUP, "Gateway", Some(_)) => {
            Err((".sectionName", "no sectionName (this policy cannot target a listener)".to_owned()))
        }
        (GATEWAY_GROUP, "HTTPRoute", section) | (AI_GROUP, "AIGatewayRoute", section) => {
            if index.rule_names(&name).is_none() {
                return Err((".name", index.missing(kind, &name)));
            }
            let Some(section) = section else { return Ok(Target::Route(name)) };
            let mut rules = routed.rules.iter().filter(|rule| rule.route == name);
            if rules.any(|rule| rule.name.as_deref() == Some(&**section)) {
                return Ok(Target::Rule(name, section.to_string()));
            }
            Err((".sectionName", format!("the name of an active rule of {name}")))
        }
        (_, _, _) => Err((
            ".kind",
            format!(
                "a Gateway or HTTPRoute of group {GATEWAY_GROUP}, or an AIGatewayRoute of group {AI_GROUP}"
            ),
        )),
    }
}

fn target_label(target: &Target) -> String {
    match target {
        Target::Gateway(name) => format!("gateway/{}", name.name),
        Target::Route(name) => format!("route/{}", name.name),
        Target::Rule(name, rule) => format!("route/{}/{rule}", name.name),
    }
}
