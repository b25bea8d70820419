//! The workload of a run: clients (`chats`, `batches`), an operator (`operator`, `leaked_keys`) and monitoring
//! (`pollers`, `footprint`). Each task records what it observes until the run ends.
//!
//! The constants below are the limits of the test budgets, which `history::Budget` describes.

pub(super) mod batches;
pub(super) mod chats;
pub(super) mod footprint;
pub(super) mod leaked_keys;
pub(super) mod operator;
pub(super) mod pollers;

use super::faults::Clock;
use super::history::Budget;

/// The scarce budget's initial limit, and the amount by which it is raised each time. Like all limits here, they are in
/// tokens. The increases cover about half of the demand.
pub(super) const INITIAL_LIMIT: u64 = 2_000;
const LIMIT_INCREMENT: u64 = 400;
/// The limit of the ample budget, which no run reaches.
pub(super) const AMPLE_LIMIT: u64 = 1_000_000_000;
/// The limit of the swing budget, which no run reaches either. The operator periodically lowers it to almost zero.
pub(super) const SWING_LIMIT: u64 = 1_000_000;
/// The limit of one user within the scarce budget.
pub(super) const INNER_LIMIT: u64 = 3_000;
/// The limit of the per-minute budget, which is exhausted a few seconds into each minute.
pub(super) const BRIEF_LIMIT: u64 = 3_000;
/// The bounded budget's limit, and the amount by which a node may exceed it each time that it is started.
pub(super) const BOUNDED_LIMIT: u64 = 5_000;
pub(super) const PER_NODE: u64 = 500;
/// The maximum number of model names in a run. The provider keeps separate counters for at most 1,000 models.
const MAX_MODELS: u64 = 900;

/// The parameters that all workload tasks share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) clock: Clock,
    pub(super) nodes: usize,
    /// When the tasks stop, in milliseconds since the start of the run.
    pub(super) end_ms: u64,
    pub(super) seed: u64,
}

impl Run {
    fn is_active(self) -> bool {
        self.clock.now_ms() < self.end_ms
    }

    /// The model name for a request sent now. The name encodes the node and the time slice, so that a wrong count shows
    /// where and when the error occurred. For example, `scarce.2.17` is the scarce budget at node 2 in slice 17.
    fn model(self, budget: Budget, node: usize) -> String {
        // Requests that disconnect use separate model names, which doubles the number of names.
        let models_per_slice = 2 * Budget::ALL.len() as u64 * self.nodes as u64;
        // The slices are as short as `MAX_MODELS` allows, but at least a second long.
        let slice_ms = (self.end_ms * models_per_slice / MAX_MODELS).max(1_000);
        format!("{}.{node}.{}", budget.name(), self.clock.now_ms() / slice_ms)
    }
}
