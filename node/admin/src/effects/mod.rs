//! Predicts what callers would notice of a change, by comparing the active configuration with the one that the change
//! would lead to.

mod access;
mod budgets;
mod models;
mod policies;
mod replay;
mod spending;

use std::sync::Arc;

use tollgate_admin_types::effects::{Effects, LostAccess, PredictedRefusal, Replay};
use tollgate_admin_types::resources::{BudgetEffect, ChangeResult};
use tollgate_config::ActiveConfig;
use tollgate_config::edit::Edits;
use tollgate_config::store::StoreView;
use tollgate_crds::Snapshot;
use tollgate_identity::consumer::ANONYMOUS;

use super::Admin;
use policies::Snapshots;

/// How many losses of access a response lists.
const MAX_LOSSES: usize = 1_000;
/// How many sentences of each kind the summary has.
const MAX_SENTENCES: usize = 20;

/// The configurations to compare.
#[derive(Clone, Copy)]
struct Configs<'a> {
    old: &'a Arc<ActiveConfig>,
    new: &'a Arc<ActiveConfig>,
}

/// Adds the effects of `edits`, which were computed from `view`, to `result`. Blocks.
pub(super) async fn predict(admin: &Admin, edits: &Edits, view: &StoreView, result: &mut ChangeResult) {
    let old = admin.gateway.config.latest();
    let new = Arc::new(old.after(edits, &admin.store, view));
    let configs = Configs { old: &old, new: &new };

    let changed_budgets = budgets::Changed::find(admin, edits, configs);
    result.budgets = changed_budgets.effects();
    let mut lost_access = access::losses(edits, configs);
    let lost_access_total = lost_access.len();
    lost_access.truncate(MAX_LOSSES);
    let mut effects = Effects {
        summary: Vec::new(),
        models_added: models::only_in(&admin.gateway, &new, &old).await,
        models_removed: models::only_in(&admin.gateway, &old, &new).await,
        lost_access,
        lost_access_total,
        lifted_policies: policies::lifted(edits, Snapshots { old: &old.snapshot, new: &new.snapshot }),
        replay: replay::last_hour(admin, configs, &changed_budgets).await,
    };
    effects.summary = summarize(&effects, &result.budgets);
    if new.snapshot.consumers.allows_anonymous() && !old.snapshot.consumers.allows_anonymous() {
        effects.summary.insert(0, "Requests would need no API key.".to_owned());
    }
    result.effects = Some(effects);
}

/// Warnings about the policies that a stored change has lifted without editing them.
pub(super) fn lifted_policy_warnings(edits: &Edits, old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let mut lifted = policies::lifted(edits, Snapshots { old, new });
    lifted.retain(|policy| !policy.is_edited);
    policies::describe(&lifted, "does not apply")
}

fn summarize(effects: &Effects, budgets: &[BudgetEffect]) -> Vec<String> {
    let mut lines = policies::describe(&effects.lifted_policies, "would not apply");
    for (verb, models) in [("appear", &effects.models_added), ("disappear", &effects.models_removed)] {
        if !models.is_empty() {
            lines.push(format!("These models would {verb}: {}.", models.join(", ")));
        }
    }

    for LostAccess { caller, loses } in effects.lost_access.iter().take(MAX_SENTENCES) {
        lines.push(format!("The caller {caller} would lose {loses}."));
    }
    if effects.lost_access_total > MAX_SENTENCES {
        lines.push(format!("There are {} more losses of access.", effects.lost_access_total - MAX_SENTENCES));
    }

    lines.extend(budgets.iter().filter_map(budgets::describe_exhaustion).take(MAX_SENTENCES));
    lines.extend(describe_replay(&effects.replay));
    lines
}

fn describe_replay(Replay { judged, not_judged, gaps, refusals }: &Replay) -> Vec<String> {
    let mut lines = Vec::new();
    for PredictedRefusal { team, consumer, requests, status, reason } in refusals.iter().take(MAX_SENTENCES) {
        let whose = match (team, consumer) {
            (Some(team), _) => format!("team {team}'s"),
            (None, Some(consumer)) if consumer != ANONYMOUS => format!("{consumer}'s"),
            (None, _) => "the anonymous".to_owned(),
        };
        lines.push(format!("{requests} of {whose} requests in the last hour would get {status}: {reason}."));
    }
    if refusals.len() > MAX_SENTENCES {
        let more: usize = refusals[MAX_SENTENCES..].iter().map(|refusal| refusal.requests).sum();
        lines.push(format!("{more} more requests would be refused."));
    } else if refusals.is_empty() && *judged > 0 {
        lines.push(format!("No request of the last hour would be refused ({judged} judged)."));
    }
    if *not_judged > 0 {
        lines.push(format!(
            "The request log says too little to judge {not_judged} of the last hour's requests."
        ));
    }
    lines.extend(gaps.iter().map(|gap| format!("Some requests were not judged: {gap}.")));
    lines
}
