//! Reconciles the ledger's budgets with the configured ones. Only the leader does this.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::state::{Applied, Proposal, State};
use tollgate_cluster::wallet::clock;
use tollgate_crds::CompiledBudget;
use tollgate_member::Member;
use tollgate_ratelimit::ledger::outcome::Outcome;
use tollgate_ratelimit::ledger::regions::RegionCommand;
use tollgate_ratelimit::overrides::Definition;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, Ledger};

use super::{ActiveConfig, Config};

/// Number of calendar window boundaries to precompute: over a year of daily windows.
const CALENDAR_BOUNDARIES: usize = 400;
/// Interval between checks for a new configuration revision.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Budgets are reconciled this often even without a change, because the precomputed boundaries run out.
const RESYNC_INTERVAL: Duration = Duration::from_mins(1);
/// Timeout for one call to the cluster.
const RPC_TIMEOUT: Duration = Duration::from_secs(5);
/// For this long after a configuration change, readers wait for the ledger to follow it.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(5);
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Max commands in one Raft log entry.
const MAX_COMMANDS: usize = 1_000;

/// Returns the commands that make the ledger's budgets match `wanted`.
pub fn commands(wanted: &[CompiledBudget], ledger: &Ledger, now: Timestamp) -> Vec<Command> {
    let now = now.max(ledger.now());
    // Skip budgets with an unknown time zone: `compile` has already reported them.
    let wanted = wanted.iter().filter_map(|compiled| compiled.definition(now, CALENDAR_BOUNDARIES).ok());
    ledger.reconcile(wanted.collect(), now)
}

/// Like [`commands`], but for the overrides too.
fn commands_with_overrides(wanted: &[CompiledBudget], ledger: &Ledger, now: Timestamp) -> Vec<Command> {
    let now = now.max(ledger.now());
    let definition = |compiled: &CompiledBudget| {
        let budget = compiled.definition(now, CALENDAR_BOUNDARIES).ok()?;
        Some(Definition { budget, overrides: (*compiled.overrides).clone() })
    };
    ledger.reconcile_definitions(wanted.iter().filter_map(definition).collect(), now)
}

/// Returns the commands that update regional reserves. They must be applied after the commands for their budgets.
fn reserve_commands(wanted: &[CompiledBudget], ledger: &Ledger) -> impl Iterator<Item = Command> {
    let differs = |compiled: &&CompiledBudget| match ledger.budget(&compiled.budget.name) {
        Some((id, current)) if let Some(reserved) = ledger.reserved(id) => {
            current.is_retired() || *reserved != compiled.reserved
        }
        Some(_) | None => !compiled.reserved.is_empty(),
    };
    let command = |compiled: &CompiledBudget| {
        RegionCommand::Reserve { name: compiled.budget.name.clone(), reserved: compiled.reserved.clone() }
            .into()
    };
    wanted.iter().filter(differs).map(command)
}

/// Updates the ledger's budgets after each configuration change, while this node is the leader.
pub async fn reconcile(config: Config, member: Arc<Member>) {
    let mut last: Option<((u64, bool), Instant)> = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let active = config.latest();
        if active.revision == 0 || !member.node.is_leader() {
            last = None; // Another leader may change the budgets meanwhile.
            continue;
        }
        let inputs = (active.revision, member.node.replica().with_state(State::supports_overrides));
        let is_up_to_date = last.is_some_and(|(known, at)| known == inputs && at.elapsed() < RESYNC_INTERVAL);
        if is_up_to_date {
            continue;
        }
        let updated = update_ledger(&active, &member).await;
        last = updated.then(|| (inputs, Instant::now()));
    }
}

/// Waits until this node's replica has the configured budgets and limits, so that a client sees the change that it has
/// just made. The timeout starts with the change, so a budget that the ledger never accepts does not delay every call.
pub async fn wait_until_reconciled(config: &Config, member: &Member) {
    let Some(changed_at) = config.latest().published_at else { return };
    while changed_at.elapsed() < RECONCILE_TIMEOUT {
        let active = config.latest();
        let wanted = active.snapshot.quota.budgets.all();
        if member.node.replica().with_state(|state| has_limits(state.quota(), wanted)) {
            return;
        }
        tokio::time::sleep(WAIT_POLL_INTERVAL).await;
    }
}

/// Whether the ledger has exactly these budgets, with their limits. This is much cheaper than [`commands`].
fn has_limits(ledger: &Ledger, wanted: &[CompiledBudget]) -> bool {
    let has_limit = |CompiledBudget { budget, .. }: &CompiledBudget| {
        ledger
            .budget(&budget.name)
            .is_some_and(|(_, known)| !known.is_retired() && known.limit == budget.limit)
    };
    wanted.iter().all(has_limit)
        && ledger.budgets().filter(|(_, known)| !known.is_retired()).count() == wanted.len()
}

async fn update_ledger(active: &ActiveConfig, member: &Member) -> bool {
    // A new leader may not have applied all entries of the previous leader yet.
    if let Err(error) = member.node.forward().catch_up(RPC_TIMEOUT).await {
        tracing::info!("cannot catch up with the cluster, will retry the budget update: {error}");
        return false;
    }
    // The configuration must be as recent as the ledger. Otherwise newer budgets would be deleted.
    let ActiveConfig { snapshot, view, .. } = active;
    let pending = member.node.replica().with_state(|state| {
        let is_newest = state.resources().revision() == view.revision && view.unreadable.is_empty();
        let wanted = snapshot.quota.budgets.all();
        is_newest.then(|| {
            let mut pending = if state.supports_overrides() {
                commands_with_overrides(wanted, state.quota(), clock::stamp())
            } else {
                for budget in wanted.iter().filter(|budget| !budget.overrides.is_empty()) {
                    tracing::warn!("the overrides of {} need data format 7", budget.resource);
                }
                commands(wanted, state.quota(), clock::stamp())
            };
            pending.extend(reserve_commands(wanted, state.quota()).filter(|_| state.supports_regions()));
            pending
        })
    });
    let Some(pending) = pending else { return false };
    for chunk in pending.chunks(MAX_COMMANDS) {
        let proposal = Proposal::Quota { at: clock::stamp(), commands: chunk.to_vec() };
        match member.node.forward().write(proposal, RPC_TIMEOUT).await {
            Ok(Written { applied: Applied::Quota(outcomes), .. }) => {
                for (command, outcome) in chunk.iter().zip(&outcomes) {
                    log_outcome(command, outcome);
                }
            }
            Ok(written) => {
                tracing::error!("the cluster rejected the budget update: {:?}", written.applied);
                return false;
            }
            Err(error) => {
                tracing::info!("budget update failed, will retry: {error}");
                return false;
            }
        }
    }
    true
}

fn log_outcome(command: &Command, outcome: &Outcome) {
    let name = match command {
        Command::SetBudget(budget) => &budget.name,
        Command::Define(definition) => &definition.budget.name,
        Command::DeleteBudget { name } | Command::ExtendCalendar { name, .. } => name,
        Command::OpenSession { .. }
        | Command::Batches(_)
        | Command::CloseSession { .. }
        | Command::ForgetNode { .. }
        | Command::Adjust(_)
        | Command::Job(_)
        | Command::Region(_)
        | Command::Tick => return,
    };
    if let Outcome::Rejected(reason) = outcome {
        tracing::error!(budget = name, "the ledger rejected the budget: {reason}");
    } else {
        tracing::info!(budget = name, "budget updated in the ledger");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);

    fn manifest(limit: u64, window: &str) -> String {
        format!(
            "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: all}}\nspec:\n  unit: totalTokens\n  \
             limit: {limit}\n  window: {window}\n"
        )
    }

    fn compile_budgets(text: &str) -> Vec<CompiledBudget> {
        let (loaded, problems) = tollgate_crds::parse("test", text, &|_| None);
        assert!(problems.is_empty(), "{problems:?}");
        let loaded: Vec<_> = loaded.into_iter().map(Arc::new).collect();
        let (snapshot, _) = tollgate_crds::compile(&loaded);
        snapshot.quota.budgets.all().to_vec()
    }

    fn apply(ledger: &mut Ledger, commands: &[Command]) {
        for command in commands {
            let applied = ledger.apply(command, NOW);
            assert!(!matches!(applied.outcome, Outcome::Rejected(_)), "{command:?}: {applied:?}");
        }
    }

    #[test]
    fn commands_are_issued_only_for_differences() {
        let mut ledger = Ledger::new(1);
        let day = "{every: day, timeZone: Europe/Berlin}";
        let first = compile_budgets(&manifest(1_000, day));
        let issued = commands(&first, &ledger, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(_)]), "{issued:?}");
        apply(&mut ledger, &issued);
        assert_eq!(commands(&first, &ledger, NOW), [], "it is known");

        let later = NOW.plus(396 * 24 * 3_600_000);
        let issued = commands(&first, &ledger, later);
        assert!(matches!(&issued[..], [Command::ExtendCalendar { .. }]), "{issued:?}");

        let raised = compile_budgets(&manifest(2_000, day));
        let issued = commands(&raised, &ledger, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(budget)] if budget.limit == 2_000), "{issued:?}");

        let issued = commands(&[], &ledger, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(budget)] if budget.is_retired()), "{issued:?}");
        apply(&mut ledger, &issued);
        let issued = commands(&[], &ledger, NOW);
        assert!(matches!(&issued[..], [Command::DeleteBudget { .. }]), "{issued:?}");
        apply(&mut ledger, &issued);
        assert_eq!(commands(&[], &ledger, NOW), [], "it is gone");
    }
}
