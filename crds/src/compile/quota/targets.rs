//! Assigns route rules to Envoy Gateway policies. The most specific target wins: rule, then route, then Gateway. For
//! the same target, the oldest policy wins, then the first by name.

use std::collections::BTreeSet;

use super::traffic::target_refs;
use crate::compile::context::Context;
use crate::compile::index::Entry;
use crate::compile::targets::{Target, TargetError};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::PolicyTarget;
use crate::snapshot::{ResourceName, Rule};

/// One target of one policy, and the route rules for which it is the most specific target.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) policy: ResourceName,
    /// The target as it appears in budget names: `route/chat`, `gateway/front`, `route/chat/rule`.
    pub(super) label: String,
    /// Rule indexes in ascending order.
    pub(super) rules: Vec<usize>,
}

/// Assigns each rule to at most one BackendTrafficPolicy. The claims of a policy are in the order of its targets.
pub(super) fn claim(context: &Context<'_, '_>, problems: &mut Vec<Problem>) -> Vec<Claim> {
    // First each target goes to the oldest policy that names it. Then each rule goes to its most specific target.
    let mut claimed: BTreeSet<Target> = BTreeSet::new();
    let mut targets = Vec::new();
    for Entry { loaded, spec } in context.index.traffic_policies.oldest_first() {
        for (field, target) in target_refs(spec).all(context.index, loaded) {
            match resolve(context, loaded, &target) {
                Ok(target) if claimed.contains(&target) => {
                    let expected = Expected::without_another("policy of this kind");
                    problems.push(loaded.problem(&field, excerpt(&target_label(&target)), expected));
                }
                Ok(target) => {
                    claimed.insert(target.clone());
                    targets.push((loaded.name.clone(), target));
                }
                // `part` is the invalid field within the reference, such as `.name`.
                Err((part, expected)) => {
                    problems.push(loaded.problem(&format!("{field}{part}"), excerpt(&target.name), expected));
                }
            }
        }
    }
    let to_claim = |(policy, target): (ResourceName, Target)| {
        let rules = context.rules.iter().filter(|rule| owner(&claimed, rule) == Some(&target));
        Claim { policy, label: target_label(&target), rules: rules.map(|rule| rule.index).collect() }
    };
    targets.into_iter().map(to_claim).collect()
}

/// Of the targets that policies have claimed, returns the most specific one that covers `rule`.
fn owner<'t>(claimed: &'t BTreeSet<Target>, rule: &Rule) -> Option<&'t Target> {
    let targets = Target::covering(&rule.route, rule.name.as_deref(), &rule.gateway);
    targets.iter().find_map(|target| claimed.get(target))
}

/// Resolves a target reference. Its `sectionName` may name a rule of a route, but not a listener of a Gateway.
fn resolve(context: &Context<'_, '_>, loaded: &Loaded, target: &PolicyTarget) -> Result<Target, TargetError> {
    if target.is_gateway() && target.section_name.is_some() {
        return Err((
            ".sectionName",
            "no sectionName (this policy cannot target a listener)".to_owned().into(),
        ));
    }
    let target = Target::resolve(context.index, loaded, target)?;
    if let Target::Route(name, section @ Some(_)) = &target
        && !context.rules.iter().any(|rule| rule.route == *name && rule.name == *section)
    {
        return Err((".sectionName", format!("the name of an active rule of {name}").into()));
    }
    Ok(target)
}

fn target_label(target: &Target) -> String {
    match target {
        Target::Gateway(name, _) => format!("gateway/{}", name.name),
        Target::Route(name, None) => format!("route/{}", name.name),
        Target::Route(name, Some(rule)) => format!("route/{}/{rule}", name.name),
    }
}
