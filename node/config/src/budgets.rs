//! Reconciles the quota state's budgets with the configured ones. Only the leader does this. After a change it looks
//! only at the changed budgets, and it reads the quota state in chunks, because a read delays Raft.
//!
//! A budget is *obsolete* if it is no longer configured. It is first *retired*: it matches no request, but keeps its
//! spend. It is deleted once its spend no longer matters, or when its place is needed.
//!
//! A *pass* compares the configured budgets with the quota state, and proposes the differences. The cluster's *data
//! format* is a version number that rises once all nodes support it. It determines which kinds of budgets may be
//! stored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::member::Member;
use tollgate_cluster::raft::forward::Written;
use tollgate_cluster::state::{Applied, Proposal, State};
use tollgate_cluster::wallet::clock;
use tollgate_crds::{BudgetTable, CompiledBudget, Snapshot};
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::quota_state::regions::RegionCommand;
use tollgate_ratelimit::{Command, QuotaState};
use tollgate_runtime::ticks::next_tick;

use super::calendars::Calendars;
use super::{ActiveConfig, Config, key_budgets};

/// Interval between checks whether this node has become the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// All budgets are reconciled this often, because each stores only a limited number of future window boundaries.
const RESYNC_INTERVAL: Duration = Duration::from_mins(1);
/// Timeout for one call to the cluster.
const RPC_TIMEOUT: Duration = Duration::from_secs(5);
/// For this long after a configuration change, readers wait for the quota state to follow it.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(5);
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Max budgets in one read of the quota state, and in one Raft log entry.
const CHUNK_BUDGETS: usize = 1_000;
/// If an entry has more commands, only their number is logged.
const MAX_LOGGED_COMMANDS: usize = 100;

/// The names of the budgets that changed within `RECONCILE_TIMEOUT`, with the time of each change.
#[derive(Clone, Default)]
pub(crate) struct RecentChanges(Vec<RecentChange>);

#[derive(Clone)]
struct RecentChange {
    at: Instant,
    names: Arc<[String]>,
}

impl RecentChanges {
    /// Returns the changes that are still recent, plus a change to `names`.
    pub(crate) fn with(&self, names: Vec<String>) -> Self {
        let mut changes = self.0.clone();
        changes.retain(|change| change.at.elapsed() < RECONCILE_TIMEOUT);
        if !names.is_empty() {
            changes.push(RecentChange { at: Instant::now(), names: names.into() });
        }
        Self(changes)
    }
}

/// The kinds of budgets that the cluster's data format allows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Supported {
    /// Whether a budget may have overrides (data format 7).
    overrides: bool,
    /// Whether the budgets that limit open sessions are allowed: capacity budgets, and budgets with an idle timeout
    /// (data format 8).
    sessions: bool,
}

impl Supported {
    fn of(state: &State) -> Self {
        Self { overrides: state.supports_overrides(), sessions: state.supports_sessions() }
    }
}

/// What this node has reconciled in its current term as the leader.
struct Reconciler {
    term: u64,
    supported: Supported,
    /// The store's revision when this node became the leader. The previous leader may have applied the budgets of that
    /// revision, so applying an older configuration would undo changes.
    min_revision: u64,
    /// The last pass, if it succeeded.
    last_pass: Option<Pass>,
    /// The budgets that the last pass retired. The next pass checks them again, because they may be ready for deletion.
    retired: Vec<String>,
    /// The obsolete budgets whose key is deleted too. Their spend no longer matters, and there may be very many.
    of_deleted_keys: BTreeSet<String>,
}

/// A successful reconciliation.
struct Pass {
    budgets: BudgetTable,
    /// When all budgets were last checked, and not only the changed ones.
    resynced_at: Instant,
}

/// The budgets that a pass checks.
enum Scope {
    /// A full pass.
    All { started_at: Instant },
    /// Only the budgets that have changed, or were just retired. `resynced_at` is the time of the last full pass.
    Changed { names: BTreeSet<String>, resynced_at: Instant },
}

/// A proposal may not have been applied. The cause has been logged, and the next pass checks all budgets.
struct WriteFailed;

/// Updates the quota state's budgets after each configuration change, while this node is the leader.
pub async fn reconcile(config: Config, member: Arc<Member>) {
    let mut reconciler: Option<Reconciler> = None;
    let mut revisions = config.revisions();
    loop {
        tokio::select! {
            Ok(()) = revisions.changed() => {}
            () = next_tick(POLL_INTERVAL) => {}
        }
        // Revision 0 is the empty configuration before the first load.
        if config.latest().revision == 0 || !member.node.is_leader() {
            continue;
        }

        let term = member.node.metrics().current_term;
        let supported = member.node.replica().with_state(Supported::of);
        let is_current =
            reconciler.as_ref().is_some_and(|known| known.term == term && known.supported == supported);
        if !is_current {
            reconciler = Reconciler::start(&member, term).await;
        }
        if let Some(reconciler) = &mut reconciler {
            reconciler.update(&config.latest(), &member).await;
        }
    }
}

impl Reconciler {
    async fn start(member: &Member, term: u64) -> Option<Self> {
        // A new leader may not have applied all entries of the previous leader yet.
        if let Err(error) = member.node.forward().catch_up(RPC_TIMEOUT).await {
            tracing::info!("cannot catch up with the cluster, will retry the budget update: {error}");
            return None;
        }
        let (min_revision, supported) =
            member.node.replica().with_state(|state| (state.resources().revision(), Supported::of(state)));
        Some(Self {
            term,
            supported,
            min_revision,
            last_pass: None,
            retired: Vec::new(),
            of_deleted_keys: BTreeSet::new(),
        })
    }

    /// Runs one pass: retires or deletes the obsolete budgets, then creates or updates the configured ones.
    async fn update(&mut self, ActiveConfig { snapshot, view, .. }: &ActiveConfig, member: &Member) {
        // An outdated or partly unreadable configuration may lack budgets, which would then be removed by mistake.
        if view.revision < self.min_revision || !view.unreadable.is_empty() {
            return;
        }
        let configured = &snapshot.quota.budgets;
        let (count, max) = member
            .node
            .replica()
            .with_state(|state| (state.quota().budget_count(), state.quota().max_budgets()));

        let Some(scope) = self.next_scope(configured, count, max) else { return };
        let resynced_at = scope.resynced_at();
        let to_update = scope.configured_budgets(configured);
        let obsolete = scope.into_obsolete_names(configured, member);
        // A new key that has the name of a deleted one must not continue its spend.
        let reused: Vec<String> =
            self.of_deleted_keys.iter().filter(|name| configured.get(name).is_some()).cloned().collect();
        let mut result = self.retire_or_delete(&reused, 0, member).await;
        self.find_deleted_keys(&obsolete, snapshot);

        // The number of obsolete budgets that must go so that all configured ones fit within the max number of budgets.
        let surplus = (configured.all().len() + obsolete.len()).saturating_sub(max);
        if result.is_ok() {
            result = self.retire_or_delete(&obsolete, surplus, member).await;
        }
        if result.is_ok() {
            result = self.create_or_update(&to_update, member).await;
        }
        self.last_pass = match result {
            Ok(()) => Some(Pass { budgets: configured.clone(), resynced_at }),
            Err(WriteFailed) => None,
        };
    }

    /// Chooses the budgets that the next pass checks, or returns `None` if no pass is needed. The quota state has
    /// `count` budgets, and allows `max`.
    fn next_scope(&mut self, configured: &BudgetTable, count: usize, max: usize) -> Option<Scope> {
        let all = Scope::All { started_at: Instant::now() };
        let Some(last) = &self.last_pass else { return Some(all) };
        if last.resynced_at.elapsed() >= RESYNC_INTERVAL {
            return Some(all);
        }
        let mut names: BTreeSet<String> =
            configured.changed_since(&last.budgets).map(str::to_owned).collect();
        if names.is_empty() {
            return None;
        }
        // The changes might exceed the max number of budgets. A full pass can delete any retired budget to make room.
        if count + names.len() > max {
            return Some(all);
        }
        names.extend(self.retired.drain(..));
        Some(Scope::Changed { names, resynced_at: last.resynced_at })
    }

    /// Updates `of_deleted_keys`. A retired budget no longer says whose it was, so the last pass is asked.
    fn find_deleted_keys(&mut self, obsolete: &[String], snapshot: &Snapshot) {
        let was_of_key = |name: &String| {
            let earlier = self.last_pass.as_ref().and_then(|last| last.budgets.get(name));
            earlier.is_some_and(|budget| key_budgets::is_of_deleted_key(budget, &snapshot.consumers))
        };
        let found = obsolete.iter().filter(|name| self.of_deleted_keys.contains(*name) || was_of_key(name));
        self.of_deleted_keys = found.cloned().collect();
    }

    /// Retires each obsolete budget or, if it is already retired, deletes it once its spend no longer matters. The
    /// first `surplus` budgets do not wait for that, to stay within the max number of budgets.
    async fn retire_or_delete(
        &mut self,
        names: &[String],
        mut surplus: usize,
        member: &Member,
    ) -> Result<(), WriteFailed> {
        for chunk in names.chunks(CHUNK_BUDGETS) {
            let commands: Vec<Command> = member.node.replica().with_state(|state| {
                let reconcile = |name: &String| {
                    if self.of_deleted_keys.contains(name) {
                        surplus = surplus.saturating_sub(1);
                        return state.quota().reconcile_obsolete(name, &mut 1);
                    }
                    state.quota().reconcile_obsolete(name, &mut surplus)
                };
                chunk.iter().filter_map(reconcile).collect()
            });
            // For an obsolete budget, `SetBudget` is the command that retires it.
            let retired = commands.iter().filter(|command| matches!(command, Command::SetBudget(_)));
            self.retired.extend(retired.filter_map(budget_name).map(str::to_owned));
            self.write(commands, member).await?;
        }
        Ok(())
    }

    /// Proposes the commands that make the quota state's copies of `budgets` match the configuration.
    async fn create_or_update(
        &self,
        budgets: &[&Arc<CompiledBudget>],
        member: &Member,
    ) -> Result<(), WriteFailed> {
        let mut calendars =
            Calendars::new(member.node.replica().with_state(|state| clock::stamp().max(state.quota().now())));
        for chunk in budgets.chunks(CHUNK_BUDGETS) {
            // Skip budgets with an unknown time zone: `compile` has already reported them.
            let definitions: Vec<_> = chunk
                .iter()
                .filter_map(|compiled| Some((calendars.with_boundaries(&compiled.budget)?, compiled)))
                .collect();
            let commands = member.node.replica().with_state(|state| {
                let quota_state = state.quota();
                let mut commands = Vec::new();
                for (budget, compiled) in definitions {
                    if !self.supported.sessions && (budget.is_capacity() || budget.idle_ms().is_some()) {
                        tracing::warn!("{} needs data format 8", compiled.resource);
                        continue;
                    }
                    if !self.supported.overrides && !compiled.overrides.is_empty() {
                        tracing::warn!("the overrides of {} need data format 7", compiled.resource);
                    }
                    // `None` leaves the budget's overrides as they are.
                    let overrides = self.supported.overrides.then_some(&*compiled.overrides);
                    quota_state.reconcile_desired(budget, overrides, calendars.now, &mut commands);
                    if state.supports_regions() {
                        commands.extend(reserve_command(compiled, quota_state));
                    }
                }
                commands
            });
            self.write(commands, member).await?;
        }
        Ok(())
    }

    /// Proposes commands as the leader.
    async fn write(&self, commands: Vec<Command>, member: &Member) -> Result<(), WriteFailed> {
        if commands.is_empty() {
            // Without a write, a pass over many chunks would never yield to other tasks.
            tokio::task::yield_now().await;
            return Ok(());
        }
        let proposal = Proposal::Quota { at: clock::stamp(), commands: commands.clone() };
        match member.node.forward().write_as_leader(proposal, self.term, RPC_TIMEOUT).await {
            Ok(Written { applied: Applied::Quota(outcomes), .. }) => {
                log_outcomes(&commands, &outcomes);
                return Ok(());
            }
            Ok(written) => tracing::error!("the cluster rejected the budget update: {:?}", written.applied),
            Err(error) => tracing::info!("budget update failed, will retry: {error}"),
        }
        Err(WriteFailed)
    }
}

impl Scope {
    /// When the last full pass started, counting this one.
    const fn resynced_at(&self) -> Instant {
        match self {
            Self::All { started_at } => *started_at,
            Self::Changed { resynced_at, .. } => *resynced_at,
        }
    }

    /// The configured budgets in this scope.
    fn configured_budgets<'c>(&self, configured: &'c BudgetTable) -> Vec<&'c Arc<CompiledBudget>> {
        let mut budgets: Vec<_> = match self {
            Self::All { .. } => configured.all().collect(),
            Self::Changed { names, .. } => names.iter().filter_map(|name| configured.get(name)).collect(),
        };
        // Budgets are listed by ID, and get their IDs in order of creation. So create them in the order of the files.
        budgets.sort_by(|one, other| one.cmp_position(other));
        budgets
    }

    /// The names in this scope that are no longer configured.
    fn into_obsolete_names(self, configured: &BudgetTable, member: &Member) -> Vec<String> {
        let mut names = match self {
            Self::All { .. } => names_in_quota_state(member),
            Self::Changed { names, .. } => names.into_iter().collect(),
        };
        names.retain(|name| configured.get(name).is_none());
        names
    }
}

/// The command that updates a budget's regional reserves, if they differ or the budget comes back from retirement. It
/// must follow the budget's own commands.
fn reserve_command(compiled: &CompiledBudget, quota_state: &QuotaState) -> Option<Command> {
    let differs = match quota_state.budget(&compiled.budget.name) {
        Some((id, current)) if let Some(reserved) = quota_state.reserved(id) => {
            current.is_retired() || *reserved != compiled.reserved
        }
        Some(_) | None => !compiled.reserved.is_empty(),
    };
    differs.then(|| {
        RegionCommand::Reserve { name: compiled.budget.name.clone(), reserved: compiled.reserved.clone() }
            .into()
    })
}

/// The names of the quota state's budgets, oldest first.
pub(crate) fn names_in_quota_state(member: &Member) -> Vec<String> {
    member
        .node
        .replica()
        .with_state(|state| state.quota().budgets().map(|(_, budget)| budget.name.clone()).collect())
}

/// Waits until this node's replica has the configured budgets and limits, so that a client sees the change that it has
/// just made. The timeout starts with the change, so a budget that the quota state never accepts does not delay every
/// call.
pub async fn wait_until_reconciled(config: &Config, member: &Member) {
    let RecentChanges(recent) = config.latest().recent_budgets.clone();
    for change in recent {
        for chunk in change.names.chunks(CHUNK_BUDGETS) {
            while change.at.elapsed() < RECONCILE_TIMEOUT && !are_reconciled(chunk, &config.latest(), member)
            {
                tokio::time::sleep(WAIT_POLL_INTERVAL).await;
            }
        }
    }
}

/// Whether this node's replica has the configured limit for each of these budgets. A budget that is no longer
/// configured must be retired or absent.
fn are_reconciled(names: &[String], active: &ActiveConfig, member: &Member) -> bool {
    member.node.replica().with_state(|state| {
        names.iter().all(|name| {
            let actual = match state.quota().budget(name) {
                Some((_, budget)) if !budget.is_retired() => Some(budget.limit),
                Some(_) | None => None,
            };
            actual == active.snapshot.quota.budgets.get(name).map(|configured| configured.budget.limit)
        })
    })
}

fn log_outcomes(commands: &[Command], outcomes: &[Outcome]) {
    let is_detailed = commands.len() <= MAX_LOGGED_COMMANDS;
    for (command, outcome) in commands.iter().zip(outcomes) {
        let Some(name) = budget_name(command) else { continue };
        if let Outcome::Rejected(reason) = outcome {
            tracing::error!(budget = name, "the ledger rejected the budget: {reason}");
        } else if is_detailed {
            tracing::info!(budget = name, "budget updated in the ledger");
        }
    }
    if !is_detailed {
        tracing::info!(commands = commands.len(), "budgets updated in the ledger");
    }
}

fn budget_name(command: &Command) -> Option<&str> {
    match command {
        Command::SetBudget(budget) => Some(&budget.name),
        Command::Define(definition) => Some(&definition.budget.name),
        Command::DeleteBudget { name } | Command::ExtendCalendar { name, .. } => Some(name),
        Command::OpenSession { .. }
        | Command::Batches(_)
        | Command::CloseSession { .. }
        | Command::ForgetNode { .. }
        | Command::WriteOff { .. }
        | Command::ReleaseSlots { .. }
        | Command::ReturnForfeits { .. }
        | Command::Rewind { .. }
        | Command::Adjust(_)
        | Command::Job(_)
        | Command::Region(_)
        | Command::Tick => None,
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::time::Timestamp;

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
        snapshot.quota.budgets.all().map(|budget| CompiledBudget::clone(budget)).collect()
    }

    fn commands(wanted: &[CompiledBudget], quota_state: &QuotaState, now: Timestamp) -> Vec<Command> {
        let mut calendars = Calendars::new(now);
        quota_state.reconcile(
            wanted.iter().filter_map(|compiled| calendars.with_boundaries(&compiled.budget)).collect(),
            now,
        )
    }

    fn apply(quota_state: &mut QuotaState, commands: &[Command]) {
        for command in commands {
            let applied = quota_state.apply(command, NOW);
            assert!(!matches!(applied.outcome, Outcome::Rejected(_)), "{command:?}: {applied:?}");
        }
    }

    #[test]
    fn commands_are_issued_only_for_differences() {
        let mut quota_state = QuotaState::new(1);
        let day = "{every: day, timeZone: Europe/Berlin}";
        let first = compile_budgets(&manifest(1_000, day));
        let issued = commands(&first, &quota_state, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(_)]), "{issued:?}");
        apply(&mut quota_state, &issued);
        assert_eq!(commands(&first, &quota_state, NOW), [], "it is known");

        let later = NOW.plus(58 * 24 * 3_600_000);
        let issued = commands(&first, &quota_state, later);
        assert!(matches!(&issued[..], [Command::ExtendCalendar { .. }]), "{issued:?}");

        let raised = compile_budgets(&manifest(2_000, day));
        let issued = commands(&raised, &quota_state, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(budget)] if budget.limit == 2_000), "{issued:?}");

        let issued = commands(&[], &quota_state, NOW);
        assert!(matches!(&issued[..], [Command::SetBudget(budget)] if budget.is_retired()), "{issued:?}");
        apply(&mut quota_state, &issued);
        let issued = commands(&[], &quota_state, NOW);
        assert!(matches!(&issued[..], [Command::DeleteBudget { .. }]), "{issued:?}");
        apply(&mut quota_state, &issued);
        assert_eq!(commands(&[], &quota_state, NOW), [], "it is gone");
    }
}
