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
