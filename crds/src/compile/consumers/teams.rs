//! Compiles Team resources. A Team sets labels, model aliases and limits for all Consumers that name its team.
//!
//! An invalid Team fails closed: the requests of its team are refused, because its limits are unknown.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::selector::Dimension;

use super::ConsumerCheck;
use super::consumer::{add_concurrency_limit, aliases, allowed};
use crate::compile::index::{Entry, Index};
use crate::compile::tenants;
use crate::load::Loaded;
use crate::problem::{Problem, ProblemKind, excerpt};
use crate::resources::TeamSpec;
use crate::snapshot::{Allowlist, BudgetBuilder, Team, TeamTable};

/// Compiles all Teams. The budgets that enforce `requestsAtOnce` are added to `budgets`.
pub(in crate::compile) fn compile(
    index: &Index<'_>,
    budgets: &mut BudgetBuilder,
    checks: &mut Vec<ConsumerCheck>,
    problems: &mut Vec<Problem>,
) -> TeamTable {
    let mut table = TeamTable::default();
    let mut entries: Vec<_> = index.teams.iter().collect();
    entries.sort_by_key(|entry| index.precedence(entry.loaded));
    for Entry { loaded, spec } in entries {
        let TeamSpec { name, labels, model_aliases, limited_to } = spec;
        let field = if name.is_some() { "spec.name" } else { "metadata.name" };
        let name = tenants::qualify(index, loaded, name.as_deref().unwrap_or(&loaded.name.name));
        if name.contains('*') {
            problems.push(loaded.problem(field, excerpt(&name), "the name of one team, without wildcards"));
            continue;
        }
        if let Some(owner) = table.get(&name) {
            let expected = format!("a team without a Team (it already has Team {})", owner.resource);
            let expected = ProblemKind::TakenBy(owner.resource.to_string()).expecting(expected);
            problems.push(loaded.problem(field, excerpt(&name), expected));
            continue;
        }

        checks.extend(ConsumerCheck::for_team(index, loaded, field, &name));
        if let Some(max) = limited_to.requests_at_once {
            // No Consumer's name has a colon, so this budget's name cannot collide with a Consumer's.
            let owner = format!("team:{}", loaded.name);
            add_concurrency_limit(loaded, &owner, (Dimension::Team, name.clone()), max, budgets, problems);
        }
        let labels =
            labels.iter().map(|(label, value)| (label.clone(), tenants::qualify(index, loaded, value)));
        let team = Team {
            resource: loaded.name.clone(),
            labels: labels.collect(),
            model_aliases: aliases(loaded, model_aliases, problems),
            allowlist: allowed(loaded, "spec", limited_to, problems),
            is_invalid: false,
        };
        let is_allowed = |name: &str| team.allowlist.allows_model(name);
        for (alias, model) in &team.model_aliases {
            if is_allowed(alias) || is_allowed(model) {
                continue;
            }
            let field = format!("spec.modelAliases[{}]", excerpt(alias));
            problems.push(loaded.ignored(&field, "an alias or a model that limitedTo.models allows"));
        }
        table.by_name.insert(name, Arc::new(team));
    }

    for loaded in index.all().filter(|loaded| loaded.kind == "Team" && loaded.is_rejected()) {
        add_invalid(index, loaded, &mut table);
    }
    table
}

/// Adds a Team that failed schema validation, so that its team's requests are refused. A valid Team for the same team
/// takes precedence.
fn add_invalid(index: &Index<'_>, loaded: &Loaded, table: &mut TeamTable) {
    let team = Arc::new(Team {
        resource: loaded.name.clone(),
        labels: BTreeMap::new(),
        model_aliases: BTreeMap::new(),
        allowlist: Allowlist::default(),
        is_invalid: true,
    });
    let object = loaded.to_json();
    let name = object["spec"]["name"].as_str().unwrap_or(&loaded.name.name);
    if name.is_empty() {
        // The team is unknown. A tenant's mistake must not refuse the requests of others, so it is ignored.
        if !index.is_tenant(loaded) {
            table.unnamed = Some(team);
        }
        return;
    }
    table.by_name.entry(tenants::qualify(index, loaded, name)).or_insert_with(|| Arc::clone(&team));
    // A resource's name cannot have capitals. If they are the mistake, the team that was meant is the lower-case one.
    if name == loaded.name.name {
        table.by_name.entry(tenants::qualify(index, loaded, &name.to_lowercase())).or_insert(team);
    }
}
