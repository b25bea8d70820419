//! Applies commands to the quota state. Only registered nodes may open sessions, and the quota state checks everything
//! else.
//!
//! This file also lists the *data format* in which each quota feature first appeared. The cluster's data format is a
//! version number that rises once all nodes support the next one, and a feature may be used only from its format on.

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::command::{Command, NodeId};
use tollgate_ratelimit::quota_state::outcome::{LeaseNotification, Outcome, Rejected};
use tollgate_ratelimit::time::Timestamp;

use super::nodes::Nodes;
use super::refused::Refused;

/// The maximum number of commands per entry. Each command has its own size limits.
pub const MAX_COMMANDS: usize = 10_000;

/// The first data format with regional groups and reserves.
pub const REGIONS_FORMAT: u32 = 3;
/// The first data format with rules for regional groups, and with standing shares.
pub const RULES_FORMAT: u32 = 4;
/// The first data format with jobs.
pub const JOBS_FORMAT: u32 = 6;
/// The first data format with overrides of budgets.
pub const OVERRIDES_FORMAT: u32 = 7;
/// The first data format in which a rolling bucket keeps its spend when its limit changes.
pub const RESIZING_FORMAT: u32 = 8;
/// The first data format with budgets per session, and with the budgets of `Capacity` resources.
pub const SESSIONS_FORMAT: u32 = 8;
/// The first data format with the current limits on budgets and resources.
pub const LARGE_LIMITS_FORMAT: u32 = 8;
/// The first data format that records a job's refund to a reopened bucket.
pub const LATE_REFUNDS_FORMAT: u32 = 9;
/// The first data format that can undo forfeits.
pub const FORFEITS_FORMAT: u32 = 9;
/// The first data format in which cluster time keeps running while it is ahead, and can be set back.
pub const REWIND_FORMAT: u32 = 9;
/// The first data format with exact leases, which are taken per request for limits that are too small to divide.
pub const EXACT_LEASES_FORMAT: u32 = 9;
/// The first data format that can release the concurrency slots of a dead node.
pub const SLOTS_FORMAT: u32 = 9;
/// The first data format in which refused requests do not keep a budget's shared session (`none`) from expiring.
pub const SHARED_SESSIONS_FORMAT: u32 = 9;
/// The first data format in which the shares of a limit on requests get their margins only from what no node needs.
pub const MARGINS_LAST_FORMAT: u32 = 9;
/// The first data format in which buckets keep their top-ups, and each kind of adjustment has its own IDs.
pub const TOP_UPS_FORMAT: u32 = 10;

/// Applies commands in order. Returns their outcomes, and the lease notifications for sessions on any node.
pub(super) fn apply(
    quota_state: &mut QuotaState,
    nodes: &Nodes,
    at: Timestamp,
    commands: &[Command],
) -> Result<(Vec<Outcome>, Vec<LeaseNotification>), Refused> {
    if commands.len() > MAX_COMMANDS {
        return Err(Refused::full("commands in one entry", MAX_COMMANDS));
    }

    let mut outcomes = Vec::with_capacity(commands.len());
    let mut notifications = Vec::new();
    for command in commands {
        // This code also runs for regional groups, whose quota state has a `borrower`. Only the global state has a
        // node registry.
        let is_global = quota_state.borrower().is_none();
        if is_global && let Some(rejected) = check_against_registry(command, nodes) {
            outcomes.push(Outcome::Rejected(rejected));
            continue;
        }

        let applied = quota_state.apply(command, at);
        outcomes.push(applied.outcome);
        notifications.extend(applied.notifications);
    }
    Ok((outcomes, notifications))
}

/// Closes the sessions of a removed node.
pub(super) fn forget(quota_state: &mut QuotaState, node: u64, at: Timestamp) -> Vec<LeaseNotification> {
    // The outcome is ignored: if the node never opened a session, the quota state does not know it and has nothing to
    // close.
    quota_state.apply(&Command::ForgetNode { node: NodeId(node) }, at).notifications
}

/// Rejects commands that the global quota state must not see: sessions for unregistered nodes, and a `ForgetNode` that
/// bypasses the node registry.
fn check_against_registry(command: &Command, nodes: &Nodes) -> Option<Rejected> {
    match command {
        Command::OpenSession { node, .. } if nodes.node(node.0).is_none() => Some(Rejected::UnknownNode),
        Command::ForgetNode { .. } => Some(Rejected::Invalid {
            field: "command".to_owned(),
            expected: "a `Forget` proposal, which also unregisters the node".to_owned(),
        }),
        Command::OpenSession { .. }
        | Command::SetBudget(_)
        | Command::DeleteBudget { .. }
        | Command::ExtendCalendar { .. }
        | Command::Batches(_)
        | Command::CloseSession { .. }
        | Command::WriteOff { .. }
        | Command::ReleaseSlots { .. }
        | Command::ReturnForfeits { .. }
        | Command::Rewind { .. }
        | Command::Adjust(_)
        | Command::Job(_)
        | Command::Define(_)
        | Command::Region(_)
        | Command::Tick => None,
    }
}
