//! Reconciles the ledger's budgets with the configured ones. Only the leader does this.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::clock;
use tollgate_crds::KeptBudget;
use tollgate_ratelimit::ledger::outcome::Outcome;
use tollgate_ratelimit::ledger::regions::RegionCommand;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, Ledger};

use super::{Active, Config};
use crate::member::Member;

/// Number of calendar window boundaries to precompute: over a year of daily windows.
const BOUNDARIES: usize = 400;
/// Interval between checks for a new configuration revision.
const LOOK: Duration = Duration::from_millis(200);
/// Budgets are reconciled this often even without a change, because the precomputed boundaries run out.
const EVEN_IF_QUIET: Duration = Duration::from_mins(1);
/// Timeout for one call to the cluster.
const TRY: Duration = Duration::from_secs(5);
/// Max commands in one Raft log entry.
const MOST_COMMANDS: usize = 1_000;

/// Returns the commands that make the ledger's budgets match `wanted`.
pub(crate) fn commands(wanted: &[KeptBudget], ledger: &Ledger, now: Timestamp) -> Vec<Command> {
    let now = now.max(ledger.now());
    // Skip budgets with an unknown time zone: `compile` has already reported them.
    let wanted = wanted.iter().filter_map(|kept| kept.definition(now, BOUNDARIES).ok());
    ledger.towards(wanted.collect(), now)
}

/// Returns the commands that update regional reserves. They must be applied after the commands for their budgets.
fn reserves(wanted: &[KeptBudget], ledger: &Ledger) -> impl Iterator<Item = Command> {
    let differs = |kept: &&KeptBudget| match ledger.budget(&kept.budget.name) {
        Some((id, known)) if let Some(reserved) = ledger.reserved(id) => {
            known.is_away() || *reserved != kept.reserved
        }
        Some(_) | None => !kept.reserved.is_empty(),
    };
    let command = |kept: &KeptBudget| {
        RegionCommand::Reserve { name: kept.budget.name.clone(), reserved: kept.reserved.clone() }.into()
    };
    wanted.iter().filter(differs).map(command)
}

/// Updates the ledger's budgets after each configuration change, while this node is the leader.
pub(crate) async fn keep(config: Config, member: Arc<Member>) {
    let mut last: Option<(u64, Instant)> = None;
    loop {
        tokio::time::sleep(LOOK).await;
        let active = config.latest();
        if active.revision == 0 || !member.node.leads() {
            last = None; // Another leader may change the budgets meanwhile.
            continue;
        }
        let is_known =
            last.is_some_and(|(revision, at)| revision == active.revision && at.elapsed() < EVEN_IF_QUIET);
        if is_known {
            continue;
        }
        let told = tell(&active, &member).await;
        last = told.then(|| (active.revision, Instant::now()));
    }
}

async fn tell(active: &Active, member: &Member) -> bool {
    // A new leader may not have applied all entries of the previous leader yet.
    if let Err(error) = member.node.forward().catch_up(TRY).await {
        tracing::info!("cannot catch up with the cluster, will retry the budget update: {error}");
        return false;
    }
    // The configuration must be as recent as the ledger. Otherwise newer budgets would be deleted.
    let Active { snapshot, standing, .. } = active;
    let due = member.node.replica().look(|state| {
        let is_newest = state.resources().revision() == standing.revision && standing.unread.is_empty();
        let wanted = snapshot.quota.budgets.all();
        is_newest.then(|| {
            let mut due = commands(wanted, state.quota(), clock::stamp());
            due.extend(reserves(wanted, state.quota()).filter(|_| state.knows_regions()));
            due
        })
    });
    let Some(due) = due else { return false };
    for some in due.chunks(MOST_COMMANDS) {
        let proposal = Proposal::Quota { at: clock::stamp(), commands: some.to_vec() };
        match member.node.forward().write(proposal, TRY).await {
            Ok(Written { applied: Applied::Quota(outcomes), .. }) => some.iter().zip(&outcomes).for_each(log),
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

fn log((command, outcome): (&Command, &Outcome)) {
    let name = match command {
        Command::SetBudget(budget) => &budget.name,
        Command::DeleteBudget { name } | Command::ExtendCalendar { name, .. } => name,
        Command::OpenSession { .. }
        | Command::Batches(_)
        | Command::CloseSession { .. }
        | Command::ForgetNode { .. }
        | Command::Adjust(_)
        | Command::Region(_)
        | Command::Tick => return,
    };
    match outcome {
        Outcome::Rejected(why) => tracing::error!(budget = name, "the ledger rejected the budget: {why:?}"),
        Outcome::Done | Outcome::BudgetSet { .. } | Outcome::SessionOpened { .. } | Outcome::Answers(_) => {
            tracing::info!(budget = name, "budget updated in the ledger");
        }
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

    fn kept(text: &str) -> Vec<KeptBudget> {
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
    fn what_differs_is_told_and_nothing_else() {
        let mut ledger = Ledger::new(1);
        let day = "{every: day, timeZone: Europe/Berlin}";
        let first = kept(&manifest(1_000, day));
        let told = commands(&first, &ledger, NOW);
        assert!(matches!(&told[..], [Command::SetBudget(_)]), "{told:?}");
        apply(&mut ledger, &told);
        assert_eq!(commands(&first, &ledger, NOW), [], "it is known");

        let later = NOW.plus(396 * 24 * 3_600_000);
        let told = commands(&first, &ledger, later);
        assert!(matches!(&told[..], [Command::ExtendCalendar { .. }]), "{told:?}");

        let raised = kept(&manifest(2_000, day));
        let told = commands(&raised, &ledger, NOW);
        assert!(matches!(&told[..], [Command::SetBudget(budget)] if budget.limit == 2_000), "{told:?}");

        let told = commands(&[], &ledger, NOW);
        assert!(matches!(&told[..], [Command::SetBudget(budget)] if budget.is_away()), "{told:?}");
        apply(&mut ledger, &told);
        let told = commands(&[], &ledger, NOW);
        assert!(matches!(&told[..], [Command::DeleteBudget { .. }]), "{told:?}");
        apply(&mut ledger, &told);
        assert_eq!(commands(&[], &ledger, NOW), [], "it is gone");
    }
}
