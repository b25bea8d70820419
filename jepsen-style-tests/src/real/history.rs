//! The history of a run, as plain data for the properties and the report. Times are in milliseconds since the start of
//! the run.
//!
//! During a run, clients send requests through real nodes to a mock provider, while faults are injected. A simulated
//! operator regularly raises the limit of the `scarce` budget, and switches the `swing` budget and the guest's API key
//! off and on. [`Budget`] describes all test budgets.

use std::collections::BTreeMap;

use serde::Serialize;

/// Everything that was recorded during a run.
#[derive(Clone, Debug, Default, Serialize)]
pub struct History {
    /// The number of nodes, which are indexed from 0.
    pub nodes: usize,
    /// The start of the run, in Unix milliseconds.
    pub began_ms: u64,
    /// The duration of the load.
    pub lasted_ms: u64,
    /// The injected faults, sorted by start time.
    pub faults: Vec<FaultRecord>,
    /// The clients' requests.
    pub requests: Vec<Request>,
    /// The number of batch jobs (`/v1/batches`) that nodes accepted.
    pub batches: u64,
    /// The number of attempts to upload the input file of a batch.
    pub uploads: u64,
    /// Each attempt to change the scarce budget's limit. The first element is the initial limit.
    pub changes: Vec<LimitChange>,
    /// Each attempt to disable or enable the guest key (an API key that is periodically revoked) or the swing budget.
    pub switches: Vec<Switch>,
    /// The attempts to use keys that were revoked.
    pub revoked_key_uses: Vec<RevokedKeyUse>,
    /// The results of `/readyz` and `/healthz`.
    pub probes: Vec<Probe>,
    /// The leaders that nodes reported.
    pub leaders: Vec<LeaderSample>,
    /// Reads of the configuration revision and of the ledger.
    pub reads: Vec<Read>,
    /// Periodic samples of the provider's token count.
    pub spendings: Vec<SpendSample>,
    /// The provider's usage per model, which is the ground truth for the ledger. Each combination of budget, node and
    /// time slice has its own model name, such as `scarce.2.17`.
    pub truth: BTreeMap<String, ProviderUsage>,
    /// The ledger's usage per model at the end of the run.
    pub ledger: BTreeMap<String, LedgerUsage>,
    /// Each node's limit for the scarce budget at the end of the run, or `None` if the node did not respond.
    pub limits: Vec<Option<u64>>,
    /// The log lines that contain a secret.
    pub secrets: Vec<String>,
    /// Resource usage, sampled once a minute.
    pub footprints: Vec<Footprint>,
    /// The one-way latency between regions, or 0 for a single region.
    pub distance_ms: u64,
    /// By budget, the tokens that nobody could spend at the end of the run. They were forfeited (counted as spent) by
    /// lost nodes, or withheld for lost regional groups.
    pub stranded: BTreeMap<String, u64>,
    /// The nodes that should lease from an open regional group at the end of the run, but do not.
    pub without_group: Vec<usize>,
}

/// The highest resource usage of any node.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Footprint {
    /// Resident memory.
    pub memory_kib: u64,
    /// The size of the data directory.
    pub data_kib: u64,
}

/// A fault that was injected.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FaultRecord {
    /// When the fault started.
    pub from_ms: u64,
    /// When the fault was repaired.
    pub until_ms: u64,
    /// A description of the fault.
    pub what: String,
    /// The affected nodes.
    pub nodes: Vec<usize>,
    /// Whether the processes of those nodes were paused or down for part of the time.
    pub stops: bool,
    /// Whether those nodes lost data that was not replicated yet.
    pub lost_data: bool,
    /// Whether the fault kept nodes from calling each other.
    pub partitions: bool,
    /// Set if the fault was a firewall rule.
    pub firewall: Option<FirewallRecord>,
}

/// What a firewall rule has blocked, apart from gossip.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FirewallRecord {
    /// The voters when the rule was added. Empty if no node could tell.
    pub voters: Vec<usize>,
    /// The calls that it dropped, as `(caller, callee)`.
    pub blocked_calls: Vec<(usize, usize)>,
    /// The nodes that it cut off from the provider.
    pub without_provider: Vec<usize>,
}

/// A request under a strict budget, with a key that was revoked.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct RevokedKeyUse {
    /// The node that it was sent to.
    pub node: usize,
    /// When it was sent.
    pub sent_ms: u64,
    /// The time from which that node must refuse the key, according to the response to the revocation.
    pub deadline_ms: u64,
    /// Whether it got a complete response.
    pub is_served: bool,
}

/// The test budget that pays for a request. Each budget has a consumer and a user with the same name as the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Budget {
    /// A strict organization budget whose limit is below demand and is raised regularly.
    Scarce,
    /// A budget that is never exhausted.
    Ample,
    /// A strict budget for one user in the scarce budget's organization. Requests are charged to both budgets.
    Inner,
    /// A budget that each node may exceed by a fixed amount.
    Bounded,
    /// A strict per-minute budget.
    Brief,
    /// A budget whose limit is periodically lowered to almost zero.
    Swing,
}

/// The outcome of a request, as the client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum RequestOutcome {
    /// A complete response with this many tokens.
    Served(u64),
    /// Refused because the budget is exhausted.
    Refused,
    /// Any other status code.
    Failed(u16),
    /// No response, or an incomplete one.
    Lost,
    /// The client disconnected on purpose before the response ended.
    Left,
}

/// A chat request that a client sent.
#[derive(Clone, Debug, Serialize)]
pub struct Request {
    /// When it was sent.
    pub from_ms: u64,
    /// When it ended.
    pub until_ms: u64,
    /// The node that it was sent to.
    pub node: usize,
    /// The budget that pays.
    pub budget: Budget,
    /// Whether it used the guest key instead of the key of the budget's own consumer.
    pub by_guest: bool,
    /// The model name under which the provider and the ledger count it.
    pub model: String,
    /// The outcome.
    pub end: RequestOutcome,
}

/// An attempt to change a limit.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LimitChange {
    /// When it was sent.
    pub from_ms: u64,
    /// When it was answered or timed out.
    pub until_ms: u64,
    /// The new limit.
    pub limit: u64,
    /// The configuration revision from the response. `None` means that the change was not acknowledged: it may have
    /// taken effect, may take effect later, or may be lost.
    pub revision: Option<u64>,
}

/// What the operator disables and enables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SwitchTarget {
    /// The guest's key.
    Key,
    /// The swing budget's limit.
    Limit,
}

/// An attempt to disable or enable a key or a budget.
#[derive(Clone, Debug, Serialize)]
pub struct Switch {
    /// When it was sent.
    pub from_ms: u64,
    /// When it was acknowledged. `None` means that it was not, so it may or may not have taken effect.
    pub acknowledged_ms: Option<u64>,
    /// What was switched.
    pub what: SwitchTarget,
    /// Whether requests are allowed afterwards.
    pub on: bool,
}

/// One probe of `/readyz` and `/healthz`.
#[derive(Clone, Debug, Serialize)]
pub struct Probe {
    /// When it was answered or timed out.
    pub at_ms: u64,
    /// The node that was probed.
    pub node: usize,
    /// Whether `/readyz` returned 200.
    pub ready: bool,
    /// Whether `/healthz` returned 503, which requests a restart.
    pub sick: bool,
}

/// The leader, as one node reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct LeaderSample {
    /// When it was reported.
    pub at_ms: u64,
    /// The Raft term.
    pub term: u64,
    /// The leader's index.
    pub node: usize,
}

/// Which value a read asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ReadKind {
    /// The configuration's revision.
    Revision,
    /// The total tokens in the ledger, from a linearizable read.
    Ledger,
    /// The same total from the node's local replica, which may be stale.
    Replica,
}

/// A successful read of a value that never decreases.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Read {
    /// When it was sent.
    pub from_ms: u64,
    /// When it was answered.
    pub until_ms: u64,
    /// The node that was read.
    pub node: usize,
    /// What was read.
    pub about: ReadKind,
    /// The result.
    pub value: u64,
}

/// A sample of the provider's token count.
#[derive(Clone, Debug, Serialize)]
pub struct SpendSample {
    /// When the sample was received.
    pub at_ms: u64,
    /// Input and output tokens for the scarce budget.
    pub tokens: u64,
}

/// The provider's usage for one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ProviderUsage {
    /// Requests received.
    pub requests: u64,
    /// Input and output tokens.
    pub tokens: u64,
}

/// The ledger's usage for one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LedgerUsage {
    /// Requests, including those with unknown usage.
    pub requests: u64,
    /// Tokens, including those of requests with unknown usage.
    pub tokens: u64,
    /// Interrupted requests whose usage the node estimated. They may never have reached the provider.
    pub estimated_requests: u64,
    /// Requests whose node died before it recorded their usage.
    pub unknown_requests: u64,
    /// The tokens charged for those requests: their maximum possible usage.
    pub unknown_tokens: u64,
}

impl Budget {
    /// All budgets.
    pub const ALL: [Self; 6] =
        [Self::Scarce, Self::Ample, Self::Inner, Self::Bounded, Self::Brief, Self::Swing];

    /// The budget's name, which is also the prefix of its model names.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scarce => "scarce",
            Self::Ample => "ample",
            Self::Inner => "inner",
            Self::Bounded => "bounded",
            Self::Brief => "brief",
            Self::Swing => "swing",
        }
    }

    /// The organization of the budget's consumer.
    pub const fn organization(self) -> &'static str {
        match self {
            Self::Inner => Self::Scarce.name(),
            Self::Scarce | Self::Ample | Self::Bounded | Self::Brief | Self::Swing => self.name(),
        }
    }

    /// Whether this budget pays for requests to `model`. A model's name starts with the name of its client's budget.
    /// The scarce budget also pays for the inner budget's requests, because that user is in its organization.
    pub fn pays(self, model: &str) -> bool {
        let is_named = |budget: Self| model.split('.').next() == Some(budget.name());
        is_named(self) || (self == Self::Scarce && is_named(Self::Inner))
    }
}

impl Request {
    /// Whether the client got a definite result: a complete response, or a refusal for an exhausted budget.
    pub fn is_answered(&self) -> bool {
        matches!(self.end, RequestOutcome::Served(_) | RequestOutcome::Refused)
    }
}

impl History {
    /// Whether a firewall kept a node from reaching the provider during the interval.
    pub fn lacks_provider(&self, node: usize, (from_ms, until_ms): (u64, u64)) -> bool {
        let during =
            self.faults.iter().filter(|fault| fault.from_ms <= until_ms && from_ms <= fault.until_ms);
        during.filter_map(|fault| fault.firewall.as_ref()).any(|rule| rule.without_provider.contains(&node))
    }

    /// Whether a node's process was paused or down during the interval. A fault counts as lasting `recovery_ms` beyond
    /// its repair.
    pub fn is_stopped(&self, node: usize, (from_ms, until_ms): (u64, u64), recovery_ms: u64) -> bool {
        let mut stops = self.faults.iter().filter(|fault| fault.stops && fault.nodes.contains(&node));
        stops.any(|fault| fault.from_ms <= until_ms && from_ms <= fault.until_ms + recovery_ms)
    }
}
