//! The network. It delays, loses and duplicates messages, and drops those of partitioned regions and cut-off nodes.

use tollgate_ratelimit::quota_state::command::Command;

use super::World;
use super::account::AccountRun;
use super::config::Jitter;
use super::event::{AccountEvent, Event, LeaderMessage, LogEvent};
use super::log::LogId;
use super::rng::Rng;

/// One end of a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Endpoint {
    /// The node with this index.
    Node(usize),
    /// The leader of this log.
    Leader(LogId),
}

impl Jitter {
    pub(super) fn draw_ms(self, rng: &mut Rng) -> u64 {
        match self {
            Self::None => 0,
            Self::Slight => rng.below(2),
            Self::LongTail { mean_ms } => {
                let outlier_ms = if rng.chance(1, 200) { 20 * mean_ms + 100 } else { 0 };
                rng.delay_ms(mean_ms) + outlier_ms
            }
        }
    }
}

impl World {
    /// Sends a command to the leader of an account's log, which responds to the account.
    pub(super) fn send_to_leader(&mut self, account: usize, command: Command) {
        let node = self.accounts[account].node;
        let log = self.accounts[account].log;
        let sender = Some(self.account_run(account));
        self.send(Endpoint::Node(node), Endpoint::Leader(log), command, |command| {
            Event::Log(log, LogEvent::Received { command, sender })
        });
    }

    /// Sends a command to the leader of a log, and expects no response.
    pub(super) fn send_command(&mut self, from: Endpoint, log: LogId, command: Command) {
        self.send(from, Endpoint::Leader(log), command, |command| {
            Event::Log(log, LogEvent::Received { command, sender: None })
        });
    }

    /// Sends a message to an account from the leader of its log.
    pub(super) fn send_to_account(&mut self, run: AccountRun, message: LeaderMessage) {
        let account = &self.accounts[run.account];
        self.send(Endpoint::Leader(account.log), Endpoint::Node(account.node), message, |message| {
            Event::Account(run, AccountEvent::Message(message))
        });
    }

    /// Sends a message. `arrival` creates the event for each copy that arrives.
    pub(super) fn send<M: Clone>(
        &mut self,
        from: Endpoint,
        to: Endpoint,
        message: M,
        arrival: impl Fn(M) -> Event,
    ) {
        let Some(latency_ms) = self.latency_ms(from, to) else { return };
        let network = self.config.network;
        if self.is_unlucky(network.lost_per_mille) {
            return;
        }

        let copies = if self.is_unlucky(network.duplicated_per_mille) { 2 } else { 1 };
        for copy in std::iter::repeat_n(message, copies) {
            let at_ms = self.now_ms + latency_ms + network.jitter.draw_ms(&mut self.rng);
            self.events.push(at_ms, arrival(copy));
        }
    }

    fn is_unlucky(&mut self, per_mille: u64) -> bool {
        per_mille > 0 && !self.is_healed && self.rng.chance(per_mille, 1_000)
    }

    /// The one-way latency without jitter, or `None` if messages do not get through.
    pub(super) fn latency_ms(&self, from: Endpoint, to: Endpoint) -> Option<u64> {
        let from = self.reachable_region(from)?;
        let to = self.reachable_region(to)?;
        if from == to {
            Some(self.config.network.local_ms)
        } else if self.partitioned.contains(&from) || self.partitioned.contains(&to) {
            None
        } else {
            Some(self.config.network.remote_ms)
        }
    }

    /// The region of an endpoint, or `None` for a node that is cut off and for a log that no longer exists.
    fn reachable_region(&self, endpoint: Endpoint) -> Option<usize> {
        match endpoint {
            Endpoint::Node(node) if self.is_cut_off(node) => None,
            Endpoint::Node(node) => Some(self.nodes[node].region),
            Endpoint::Leader(log) => Some(self.logs.get(&log)?.region),
        }
    }

    pub(super) fn is_cut_off(&self, node: usize) -> bool {
        self.nodes[node].cut_off_until > self.now_ms
    }
}
