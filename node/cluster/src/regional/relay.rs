//! Relays messages between the global log and a regional group's log. Runs on the group's leader. *Notices* go from the
//! global quota state to the group: they are read from the local replica of the global state and proposed to the group.
//! *Reports* go from the group to the global log. Both are committed state with sequence numbers, so two concurrent
//! leaders are harmless.
//!
//! `replica` and `forward` read and write the group's own state. `setup.global` and `setup.global_forward` do the same
//! for the cluster-wide state. `stamp()` is this node's cluster time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::sleep;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::regions::{Notices, RegionCommand, Report};
use tollgate_ratelimit::{Command, Outcome};

use super::{LocalGroup, PAIR_VOTERS, VOTERS};
use crate::clock::stamp;
use crate::consensus::Consensus;
use crate::formats;
use crate::raft::forward::Forward;
use crate::state::cluster::{Bootstrap, Secrets};
use crate::state::{Applied, Proposal, State};

/// Time between two checks for reports and notices while no entry is applied.
/// Larger: a report that is due by time is late. Smaller: the group's leader wakes more often.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Time between two checks whether this node leads the group.
/// Larger: a new leader reports later. Smaller: followers wake more often.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two checks for removed and dead nodes.
/// Larger: their leases and slots idle longer. Smaller: all sessions are scanned more often.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// A node counts as dead if gossip, which needs up to two seconds to notice, has not shown it for this long.
/// Larger: its slots idle longer. Smaller: a pause exceeds a concurrency limit.
const DEAD_AFTER: Duration = Duration::from_secs(2);
/// Min time between the reports of a closing group.
/// Larger: it closes later. Smaller: it floods the global log.
const CLOSING_REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a relayed command.
/// Larger: a lost one stalls the group. Smaller: a slow commit is proposed again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The changes to both states that a relay reads.
struct Updates {
    group: watch::Receiver<()>,
    global: watch::Receiver<()>,
}

impl Updates {
    fn of(local_group: &LocalGroup) -> Self {
        Self { group: local_group.consensus.replica.updates(), global: local_group.setup.global.updates() }
    }

    /// Returns when either state has changed, and at the latest after `POLL_INTERVAL`.
    async fn next(&mut self) {
        tokio::select! {
            Ok(()) = self.group.changed() => {}
            Ok(()) = self.global.changed() => {}
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Runs for as long as this node takes part in the group.
pub(super) async fn run(local_group: Arc<LocalGroup>) {
    tokio::join!(relay_notices(&local_group), relay_reports(&local_group), maintain(&local_group));
}

/// Proposes the global quota state's notices to the group. Applying notices also makes the group prepare its next
/// report, so an empty list is proposed if a report is due.
async fn relay_notices(local_group: &LocalGroup) {
    let LocalGroup { setup, consensus: Consensus { replica, forward, .. }, .. } = local_group;
    let mut updates = Updates::of(local_group);
    loop {
        wait_until_leader(local_group, updates.next()).await;
        // A new group's log must begin with a bootstrap entry.
        if replica.with_state(|state| state.cluster().is_none()) {
            let cluster = setup.global.with_state(State::cluster_id);
            let first = setup.member.clone();
            let bootstrap = Bootstrap {
                cluster,
                format: formats::REGIONS,
                first,
                voters: 3,
                secrets: Secrets::default(),
            };
            let _retried = forward.write(Proposal::Bootstrap(Box::new(bootstrap)), WRITE_TIMEOUT).await;
            continue;
        }

        // The group's time never goes backwards, so it may be ahead of this node's.
        let now = stamp().max(replica.with_state(|state| state.quota().now()));
        // A group without any state has received no notices, and its first report is due.
        let (received, is_due) = local_group
            .with_borrower(|borrower| (borrower.notices_applied, borrower.is_due(now)))
            .unwrap_or((0, true));
        // `pending` has the notices after the first `received`. It is empty if the global state does not know the
        // group, or if one of the two replicas is out of date.
        let pending = local_group.with_global_record(|group| group.notices(received));
        let pending = pending.flatten().unwrap_or(Notices::none(received));
        if is_due || !pending.notices.is_empty() {
            write(forward, vec![RegionCommand::ApplyNotices(pending).into()]).await;
        }
    }
}

/// Proposes the group's reports to the global log, without waiting for the earlier ones to commit.
async fn relay_reports(local_group: &LocalGroup) {
    // The sequence number of the last report that this node has proposed.
    let mut sent = 0;
    let propose = |sequence: u64, commands| async move {
        (sequence, write_report(&local_group.setup.global_forward, commands).await)
    };
    let mut writes = FuturesUnordered::new();
    let mut updates = Updates::of(local_group);
    loop {
        tokio::select! {
            () = wait_until_leader(local_group, updates.next()) => {}
            Some(written) = writes.next() => {
                let (sequence, is_applied): (u64, bool) = written;
                if !is_applied {
                    sent = u64::min(sent, sequence - 1);
                }
                continue;
            }
        }
        while let Some((sequence, commands)) = next_report(local_group, sent) {
            sent = sequence;
            writes.push(propose(sequence, commands));
        }
        if writes.is_empty() && local_group.with_borrower(|borrower| borrower.is_closing) == Some(true) {
            sleep(CLOSING_REPORT_INTERVAL).await;
        }
    }
}

/// The number of the first pending report after `sent`, and the commands that deliver it.
fn next_report(local_group: &LocalGroup, sent: u64) -> Option<(u64, Vec<Command>)> {
    let LocalGroup { id, setup, consensus, .. } = local_group;
    let is_new = |report: &&Report| report.sequence > sent;
    let sequence = local_group
        .with_borrower(|borrower| borrower.pending_reports().find(is_new).map(|report| report.sequence))??;
    // Hold back the first report until the group has all its voters. The global quota state answers that report with
    // the group's advances, which must never be stored on only one node.
    let voters = local_group.voters();
    let has_all_voters =
        || voters.len() >= VOTERS || (voters.len() == PAIR_VOTERS && local_group.may_be_pair());
    if sequence == 1 && !has_all_voters() {
        return None;
    }

    consensus.replica.with_state(|state| {
        let quota_state = state.quota();
        let borrower = quota_state.borrower()?;
        let report = borrower.pending_reports().find(|report| report.sequence == sequence)?;
        // If a node has returned after its forfeit was reported, a command that takes the forfeit back goes first.
        let mut commands: Vec<_> = quota_state.command_before_report(*id, sequence).into_iter().collect();
        commands.push(borrower.report_command(*id, voters, report));
        // Nodes that were unreachable still have usage rows in their journals. With this list, `recovery` can tell
        // which of those rows the group has never applied. It needs data format 4, in which `rules()` is `Some`.
        if quota_state.rules().is_some() && borrower.has_closed() {
            let by = NodeId(setup.peers.local_id());
            commands.push(RegionCommand::ListSessions {
                group: *id,
                by,
                sessions: quota_state.last_sequences(),
            });
        }
        Some((sequence, commands.into_iter().map(Command::from).collect()))
    })
}

/// Proposes a report. Returns `false` if it must be proposed again, as after it has overtaken the previous one.
async fn write_report(forward: &Forward, commands: Vec<Command>) -> bool {
    let follow_up = commands.iter().position(is_follow_up);
    let Some(outcomes) = write(forward, commands).await else { return false };
    follow_up.is_none_or(|position| outcomes.get(position) == Some(&Outcome::Done))
}

fn is_follow_up(command: &Command) -> bool {
    let Command::Region(command) = command else { return false };
    matches!(**command, RegionCommand::FollowUp { .. })
}

/// Periodically frees the leases of nodes that are gone, and checks the group's time.
async fn maintain(local_group: &LocalGroup) {
    let mut unseen = BTreeMap::new();
    loop {
        wait_until_leader(local_group, sleep(MAINTENANCE_INTERVAL)).await;
        forget_removed_nodes(local_group).await;
        release_dead_slots(local_group, &mut unseen).await;
        write_off_expired_nodes(local_group).await;
        close_if_time_is_ahead(local_group).await;
    }
}

/// Ends the sessions of nodes that were removed from the cluster or, in a closing group, no longer respond.
async fn forget_removed_nodes(local_group: &LocalGroup) {
    let LocalGroup { setup, consensus: Consensus { replica, forward, .. }, .. } = local_group;
    let forgotten: BTreeSet<u64> =
        setup.global.with_state(|state| state.nodes().forgotten().map(|(id, _)| id).collect());
    let gone = replica.with_state(|state| state.quota().nodes_to_forget(|node| forgotten.contains(&node.0)));
    for node in gone {
        write(forward, vec![Command::ForgetNode { node }]).await;
    }
}

/// Releases the *slots* (leases on concurrency limits) of the nodes that gossip has not shown for `DEAD_AFTER`.
/// `unseen` has the time since which each node with slots is missing.
async fn release_dead_slots(local_group: &LocalGroup, unseen: &mut BTreeMap<NodeId, Instant>) {
    let LocalGroup { setup, consensus: Consensus { replica, forward, .. }, .. } = local_group;
    if !setup.global.with_state(|state| state.has_format(formats::RELEASE_SLOTS)) {
        return;
    }
    let seen: BTreeSet<u64> = setup.gossip.peers().borrow().keys().copied().collect();
    let holders = replica.with_state(|state| state.quota().dead_slot_holders(|node| !seen.contains(&node.0)));
    unseen.retain(|node, _| holders.contains(node));
    for node in holders {
        let since = *unseen.entry(node).or_insert_with(Instant::now);
        if since.elapsed() >= DEAD_AFTER {
            write(forward, vec![Command::ReleaseSlots { node }]).await;
        }
    }
}

/// Forfeits the leases of nodes that the cluster has removed for their long absence. A node's return undoes this.
async fn write_off_expired_nodes(local_group: &LocalGroup) {
    let LocalGroup { setup, consensus: Consensus { replica, forward, .. }, .. } = local_group;
    let silent = replica.with_state(|state| state.quota().nodes_to_write_off(|_| true));
    for node in silent {
        // `WriteOff` needs no check of the data format: nodes expire only in a format that all members understand.
        if setup.global.with_state(|state| state.nodes().is_expired(node.0)) {
            write(forward, vec![Command::WriteOff { node }]).await;
        }
    }
}

/// Closes the group if a wrong clock has moved its time far ahead, so that a new group replaces it.
async fn close_if_time_is_ahead(local_group: &LocalGroup) {
    let LocalGroup { id, setup, consensus: Consensus { replica, .. }, .. } = local_group;
    // Notices move the group's time up to that of the global state. So the group's time is wrong only if it is ahead of
    // both that time and this node's.
    let now = stamp().max(setup.global.with_state(|state| state.quota().now()));
    // A group that is no longer open needs no replacement.
    if local_group.is_wanted() && replica.with_state(|state| state.quota().is_ahead_of(now)) {
        tracing::error!(
            group = id.0,
            "replacing the regional group, because a wrong clock has moved its time ahead"
        );
        write(&setup.global_forward, vec![RegionCommand::Close { group: *id }.into()]).await;
    }
}

/// Sleeps for `pause`, then waits until this node is the group's leader.
async fn wait_until_leader(local_group: &LocalGroup, pause: impl Future<Output = ()>) {
    pause.await;
    while !local_group.consensus.is_leader() {
        sleep(FOLLOWER_POLL_INTERVAL).await;
    }
}

/// Proposes idempotent commands. Returns their outcomes if they are known to have been applied.
async fn write(forward: &Forward, commands: Vec<Command>) -> Option<Vec<Outcome>> {
    let proposal = Proposal::Quota { at: stamp(), commands };
    let written = forward.write_idempotent(proposal, WRITE_TIMEOUT).await;
    let written =
        written.inspect_err(|error| tracing::info!("cannot relay a regional group command: {error}"));
    if let Applied::Quota(outcomes) = written.ok()?.applied { Some(outcomes) } else { Some(Vec::new()) }
}
