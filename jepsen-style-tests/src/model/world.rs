//! The state of the model: the quota state, the nodes, the batches in the network, and the actual spend.
//!
//! A *run* is the life of a node's process, and has one session. In all methods, `at` is the time on the leader's
//! clock, and `fault` is a deliberate bug that the check must find, or `None` in a normal search.

use serde::Serialize;
use tollgate_ratelimit::fault::PlantedFault;
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, Outcome, UnfinishedSession};
use tollgate_ratelimit::quota_state::{Behavior, OldRule};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Period;
use tollgate_ratelimit::{Command, QuotaState};

use super::node::{BatchKind, Journal, Node, Run, Tally};
use super::scopes::{Duplicates, Scope};
use super::shared_quota_state::SharedQuotaState;
use crate::fixtures::{short_window, strict_budget};

/// The length of the budget's window.
pub(super) const WINDOW_MS: u64 = 60_000;
/// The number of windows that the model distinguishes. Spend in a later window counts towards the last one.
pub(super) const WINDOWS: usize = 2;

/// The complete state of the model.
#[derive(Clone, Serialize)]
pub struct World {
    pub(super) quota_state: SharedQuotaState,
    pub(super) nodes: Vec<Node>,
    /// Batches that may be delivered repeatedly and in any order. A batch that is never delivered is lost.
    pub(super) network: Vec<Batch>,
    pub(super) truth: GroundTruth,
    /// The leader's clock, as an index into `Scope::times_ms`.
    pub(super) clock: usize,
    pub(super) counts: EventCounts,
    pub(super) violation: Option<TransitionError>,
}

/// The actual spend and the limits that applied.
#[derive(Clone, Default, Serialize)]
pub(super) struct GroundTruth {
    /// Spend per window, including the open reservations of crashed runs.
    pub(super) spent: [Amount; WINDOWS],
    /// The part of `spent` that no lease covered.
    pub(super) overran: [Amount; WINDOWS],
    /// The highest limit that was in force in each window.
    pub(super) highest: [Amount; WINDOWS],
    /// The current limit.
    pub(super) limit: Amount,
    /// The requests that have ended, including those that were in flight at a crash.
    pub(super) finished: Tally,
    /// Whether a session was closed without a final batch. Its leases then count as spent in full, and the quota state
    /// may lack some of its requests.
    pub(super) forfeited: bool,
}

/// How often each bounded event has occurred.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct EventCounts {
    pub(super) crashes: usize,
    /// The number of nodes that an operator has forgotten.
    pub(super) forgotten: usize,
    /// The number of limit changes.
    pub(super) limits: usize,
}

/// A violation that is visible only during a transition, and is therefore stored in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum TransitionError {
    /// An assertion in the quota state failed.
    Stopped,
    /// A duplicate batch changed the quota state.
    Reapplied,
    /// The quota state rejected a valid batch.
    ValidBatchRejected,
    /// A request for the current window got a lease in another window.
    Window,
    /// Cluster time ran backwards.
    Backwards,
}

/// The command that sets the model's only budget.
pub(super) fn budget(limit: Amount) -> Command {
    Command::SetBudget(Box::new(strict_budget("b", limit, short_window(Period::Minute))))
}

impl World {
    /// Creates the budget and starts the nodes.
    pub(super) fn new(scope: &Scope, at: Timestamp) -> Self {
        let &Scope { nodes, limit, .. } = scope;
        // The 0 only seeds a hash index.
        let mut quota_state = QuotaState::new(0);
        // Stored responses that no node can ask for would only multiply the states.
        if !scope.batch_kinds.contains(&BatchKind::FollowUp) {
            quota_state.set_behavior(Behavior::CURRENT.with(OldRule::OneBatchInFlight));
        }
        let mut world = Self {
            quota_state: SharedQuotaState::new(quota_state),
            nodes: vec![Node::default(); nodes],
            network: Vec::new(),
            truth: GroundTruth { highest: [limit; WINDOWS], limit, ..GroundTruth::default() },
            clock: 0,
            counts: EventCounts::default(),
            violation: None,
        };
        world.apply(&budget(limit), at, None);
        for node in 0..nodes {
            world.restart(node, at, None);
        }
        world
    }

    /// Applies a command to the quota state, with `fault` planted if it is given.
    pub(super) fn apply(&mut self, command: &Command, at: Timestamp, fault: Option<PlantedFault>) -> Outcome {
        let (quota_state, outcome) = self.quota_state.apply(command, at, fault);
        if quota_state.now() < self.quota_state.now() {
            self.violation = Some(TransitionError::Backwards);
        }
        self.quota_state = quota_state;
        // There is no outcome if the quota state panicked. The violation ends this path, so `Done` is a placeholder.
        outcome.unwrap_or_else(|| {
            self.violation = Some(TransitionError::Stopped);
            Outcome::Done
        })
    }

    /// The sequence number of the session's last applied batch, or `None` if the session is not open.
    fn last_sequence(&self, session: SessionId) -> Option<u64> {
        // Each entry is (session, node, incarnation, last sequence number, is inactive).
        self.quota_state.sessions().find(|(id, ..)| *id == session).map(|(_, _, _, sequence, _)| sequence)
    }

    /// Applies a batch and returns its response. Also checks that a duplicate, or a batch of a session that is no
    /// longer open, is not applied.
    pub(super) fn apply_batch(
        &mut self,
        batch: &Batch,
        at: Timestamp,
        fault: Option<PlantedFault>,
    ) -> Option<BatchResponse> {
        let is_new = self.last_sequence(batch.session).is_some_and(|last| batch.sequence > last);
        let expected = if is_new { None } else { Some(self.fingerprint_if_ignored(batch, at, fault)) };
        let outcome = self.apply(&Command::Batches(vec![batch.clone()]), at, fault);
        if expected.is_some_and(|fingerprint| fingerprint != self.quota_state.fingerprint) {
            self.violation = Some(TransitionError::Reapplied);
        }
        if let Outcome::Answers(mut responses) = outcome { responses.pop() } else { None }
    }

    /// The fingerprint (hash) that the quota state must have after it has ignored `batch`. Only its time may change,
    /// unless an operator has forgotten the sender. In that case, the batch closes the sender's session.
    fn fingerprint_if_ignored(&self, batch: &Batch, at: Timestamp, fault: Option<PlantedFault>) -> [u64; 2] {
        let is_forgotten = self.quota_state.forgotten().any(|(session, ..)| session == batch.session);
        let equivalent = if is_forgotten {
            Command::CloseSession { session: batch.session }
        } else {
            Command::Batches(Vec::new())
        };
        let (quota_state, _outcome) = self.quota_state.apply(&equivalent, at, fault);
        quota_state.fingerprint
    }

    /// Delivers a batch to the quota state and queues the response for the run that awaits it.
    pub(super) fn deliver(&mut self, index: usize, at: Timestamp, fault: Option<PlantedFault>) {
        let batch = self.network[index].clone();
        let Some(response) = self.apply_batch(&batch, at, fault) else { return };
        let awaits_response = |run: &&mut Run| {
            run.session == response.session
                && run.in_flight.as_ref().is_some_and(|flight| flight.sequence == response.sequence)
        };
        let mut runs = self.nodes.iter_mut().filter_map(|node| node.run.as_mut());
        if let Some(run) = runs.find(awaits_response)
            && !run.replies.contains(&response)
        {
            run.replies.push(response);
        }
    }

    /// Delivers a response to a node. This removes the node's earlier batches from the network, and also the answered
    /// batch unless late duplicates are enabled.
    pub(super) fn receive(&mut self, node: usize, reply: usize, duplicates: Duplicates) {
        let Some(run) = self.nodes[node].run.as_mut() else { return };
        let response = run.replies[reply].clone();
        let min_sequence = match duplicates {
            Duplicates::Late => response.sequence,
            Duplicates::UntilResponse => response.sequence + 1,
        };
        self.network.retain(|batch| batch.session != response.session || batch.sequence >= min_sequence);
        match run.receive(&response) {
            // The session is still open.
            Ok(true) => {}
            // The quota state has closed the session, so the run ends.
            Ok(false) => {
                self.charge_open_reservations(node);
                self.nodes[node].run = None;
            }
            Err(error) => self.violation = Some(error),
        }
    }

    /// Ends a request and records its actual cost.
    pub(super) fn finish(&mut self, node: usize, lease: usize, cost: Amount) {
        let Some(run) = self.nodes[node].run.as_mut() else { return };
        let tally = Tally { requests: 1, cost };
        run.rows.add(tally);
        let lease = &mut run.leases[lease];
        let window = lease.window.min(WINDOWS - 1);
        let overrun = lease.finish(cost);
        self.truth.overran[window] += overrun;
        self.truth.spent[window] += cost;
        self.truth.finished.add(tally);
    }

    /// Crashes a process and keeps its journal. In-flight requests count as having cost their full reservation.
    pub(super) fn crash(&mut self, node: usize) {
        self.counts.crashes += 1;
        self.charge_open_reservations(node);
        let node = &mut self.nodes[node];
        node.journal = node.run.take().map(|run| {
            // The responses that were on their way to the process are lost.
            let run = Run { replies: Vec::new(), ..run };
            Journal { run, applied: None, resent: false }
        });
    }

    /// Records the node's in-flight requests as having cost their full reservation, because their run has ended.
    fn charge_open_reservations(&mut self, node: usize) {
        for (window, cost) in self.nodes[node].run.iter().flat_map(Run::open_reservations) {
            self.truth.spent[window.min(WINDOWS - 1)] += cost;
            self.truth.finished.add(Tally { requests: 1, cost });
        }
    }

    /// Starts a node's next run with a new session. If the node has a journal from a crash, this notes in it which
    /// batch the quota state applied last, for `settle`.
    pub(super) fn restart(&mut self, node: usize, at: Timestamp, fault: Option<PlantedFault>) {
        self.nodes[node].incarnation += 1;
        let Some((session, earlier)) = self.open_session(node, at, fault) else { return };
        let node = &mut self.nodes[node];
        node.run = Some(Run::new(session));

        let Some(journal) = &mut node.journal else { return };
        let unfinished = earlier.iter().find(|unfinished| unfinished.session == journal.run.session);
        match unfinished {
            Some(unfinished) => journal.applied = Some(unfinished.last_sequence),
            None => node.journal = None, // An operator has closed the session.
        }
    }

    /// Opens the session of the node's current run. Returns it, and the node's earlier sessions that were never closed.
    fn open_session(
        &mut self,
        node: usize,
        at: Timestamp,
        fault: Option<PlantedFault>,
    ) -> Option<(SessionId, Vec<UnfinishedSession>)> {
        let command =
            Command::OpenSession { node: NodeId(node as u64), incarnation: self.nodes[node].incarnation };
        match self.apply(&command, at, fault) {
            Outcome::SessionOpened { session, earlier } => Some((session, earlier)),
            Outcome::Done | Outcome::BudgetSet { .. } | Outcome::Answers(_) | Outcome::Rejected(_) => None,
        }
    }

    /// Performs one step of crash recovery. If the batch that was in flight at the crash was never applied, the first
    /// call resends it. The next call sends the final batch and closes the crashed run's session.
    pub(super) fn settle(&mut self, node: usize, at: Timestamp, fault: Option<PlantedFault>) {
        let Some(journal) = self.nodes[node].journal.clone() else { return };
        // With this planted bug, the node skips the resend and repeats the batch's usage in its final batch.
        let may_resend = !journal.resent && fault != Some(PlantedFault::RowsSentTwice);
        if may_resend && let Some(batch) = journal.resend() {
            self.apply_batch(&batch, at, fault);
            if let Some(journal) = &mut self.nodes[node].journal {
                journal.resent = true;
            }
            return;
        }

        // Opening the current session again changes nothing, but returns the latest state of the earlier sessions.
        let earlier = self.open_session(node, at, fault).map_or_default(|(_, earlier)| earlier);
        let session = journal.run.session;
        if let Some(unfinished) = earlier.iter().find(|unfinished| unfinished.session == session) {
            self.apply_batch(&journal.final_batch(unfinished, fault), at, fault);
            self.apply(&Command::CloseSession { session }, at, fault);
        }
        self.nodes[node].journal = None;
    }

    /// Closes the previous session without a final batch, because its journal is lost.
    pub(super) fn forfeit(&mut self, node: usize, at: Timestamp, fault: Option<PlantedFault>) {
        self.truth.forfeited = true;
        if let Some(journal) = self.nodes[node].journal.take() {
            self.apply(&Command::CloseSession { session: journal.run.session }, at, fault);
        }
    }

    /// Removes a node from the cluster as an operator would, whether or not it is still alive. Its leases count as
    /// spent.
    pub(super) fn forget(&mut self, node: usize, at: Timestamp, fault: Option<PlantedFault>) {
        self.counts.forgotten += 1;
        self.truth.forfeited = true;
        self.apply(&Command::ForgetNode { node: NodeId(node as u64) }, at, fault);
    }

    /// Sets the limit for the current window and all later ones.
    pub(super) fn set_limit(&mut self, limit: Amount, at: Timestamp, fault: Option<PlantedFault>) {
        self.counts.limits += 1;
        self.apply(&budget(limit), at, fault);
        self.truth.limit = limit;
        let current = self.window();
        // The current window may already have spent up to the old limit. Later windows only ever see the new one.
        for (window, highest) in self.truth.highest.iter_mut().enumerate().skip(current) {
            *highest = if window == current { limit.max(*highest) } else { limit };
        }
    }

    /// The index of the current window in cluster time.
    pub(super) fn window(&self) -> usize {
        let window = usize::try_from(self.quota_state.now().0 / WINDOW_MS).unwrap_or(usize::MAX);
        window.min(WINDOWS - 1)
    }
}
