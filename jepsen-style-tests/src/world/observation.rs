//! What a scenario sees of the world. Scenarios compute their measurements, and the properties that depend on their
//! traffic, from these observations.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::wallet::Refused;

use super::action::Request;
use super::capacity::ProviderCall;
use super::log::LogId;

/// Something that has just happened.
#[derive(Debug)]
pub enum Observation {
    /// A request has begun to wait for a lease.
    Queued {
        /// Whether the node lacks a lease for the last budget. Otherwise the request waits only for earlier ones.
        lacks_last_budget: bool,
    },
    /// A request was admitted.
    Admitted {
        /// The request.
        arrival: Arrival,
        /// The window of the first lease that pays for it, if any does.
        window: Option<Span>,
    },
    /// A request was refused for good.
    Refused(Arrival, Refused),
    /// An admitted request has ended.
    Ended {
        /// The request.
        request: Request,
        /// When it was admitted.
        admitted_ms: u64,
    },
    /// A request has reached the provider.
    ReachedProvider {
        /// The request.
        call: ProviderCall,
        /// The tokens that the provider counted, or `None` if it responded with 429.
        tokens: Option<u64>,
        /// The time until its response ends.
        duration_ms: u64,
    },
    /// The capacity queue or the provider has refused a request for good.
    NoCapacity(ProviderCall),
    /// A quota state has applied a command.
    Applied {
        /// The command's log.
        log: LogId,
        /// The command.
        command: Command,
        /// Its outcome.
        outcome: Outcome,
    },
    /// A graceful stop has ended.
    Stopped {
        /// The node's index.
        node: usize,
        /// When the stop began.
        since_ms: u64,
    },
}

/// A request that is being admitted.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// The request.
    pub request: Request,
    /// When it reached its node.
    pub arrived_ms: u64,
    /// Whether it has waited for a lease.
    pub has_waited: bool,
    /// Whether another node has sent it here, to the home of its limit.
    pub(super) is_at_home: bool,
    /// When it was first refused and retried.
    pub(super) retries_since_ms: Option<u64>,
}

/// Event counts of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Requests admitted.
    pub admitted: u64,
    /// Requests refused.
    pub refused: u64,
    /// Requests that waited for a lease, whether admitted or refused.
    pub waited: u64,
    /// Requests sent to a node that was not serving.
    pub unserved: u64,
    /// Reservation extensions granted to streams.
    pub extensions: u64,
    /// Streams truncated because no more could be reserved.
    pub truncated: u64,
    /// Batches applied. A batch is a wallet's message to the leader.
    pub batches: u64,
    /// Items in those batches. Each requests or reports on one lease.
    pub items: u64,
    /// Processes that died.
    pub deaths: u64,
    /// Wallets that resumed with a new session.
    pub resumed: u64,
    /// Leader failures.
    pub leaders: u64,
    /// Power failures that hit a node with a journal for a regional group.
    pub power_losses_in_groups: u64,
    /// Sessions with a regional group that were settled from a journal.
    pub replays_in_groups: u64,
    /// Requests that a regional group paid for while its region was partitioned.
    pub admitted_in_partitions: u64,
    /// Draws of provider capacity that a regional group paid for.
    pub draws_from_groups: u64,
    /// Processes that died with requests in their capacity queue.
    pub deaths_with_queue: u64,
    /// Nodes that booted with a wrong clock while their region had a group.
    pub wrong_clocks_in_groups: u64,
    /// Commands that wrote off an absent node.
    pub write_offs: u64,
    /// Pairs that one member finished alone.
    pub sealed_pairs: u64,
    /// Buckets to which an operator returned a forfeited amount.
    pub returned_forfeits: u64,
}

impl RunStats {
    /// Adds the counts of another run.
    pub const fn add(&mut self, other: Self) {
        self.admitted += other.admitted;
        self.refused += other.refused;
        self.waited += other.waited;
        self.unserved += other.unserved;
        self.extensions += other.extensions;
        self.truncated += other.truncated;
        self.batches += other.batches;
        self.items += other.items;
        self.deaths += other.deaths;
        self.resumed += other.resumed;
        self.leaders += other.leaders;
        self.power_losses_in_groups += other.power_losses_in_groups;
        self.replays_in_groups += other.replays_in_groups;
        self.admitted_in_partitions += other.admitted_in_partitions;
        self.draws_from_groups += other.draws_from_groups;
        self.deaths_with_queue += other.deaths_with_queue;
        self.wrong_clocks_in_groups += other.wrong_clocks_in_groups;
        self.write_offs += other.write_offs;
        self.sealed_pairs += other.sealed_pairs;
        self.returned_forfeits += other.returned_forfeits;
    }
}
