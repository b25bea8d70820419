//! The features and events that a run can have, and the harm that each may do.

use std::time::Duration;

use super::traffic::Team;

/// How long `Change::StalledDisks` lasts.
pub(super) const STALL: Duration = Duration::from_secs(10);
/// How long a node waits for the processor of `Change::SlowProcessor`.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// What an election may add to a team's mean wait.
const ELECTION: Duration = Duration::from_secs(2);
/// How long a request waits for the node that stores its cached response.
const LOOKUP: Duration = Duration::from_millis(250);

/// A difference from a plain cluster of three nodes with a healthy provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The provider answers the first attempt of every fourth call of `Search` and `Research` with 500.
    ServerErrors,
    /// The provider answers the first attempt of two calls of `Batch` with a 429 that names no limit.
    Passing429s,

    /// The route of `Search` has a fallback that always answers 503.
    DeadFallback,
    /// The route of `Research` has a fallback that cannot return log probabilities.
    UnfitFallback,
    /// The backend of `Batch` has a Capacity, of which the traffic uses a few percent.
    Capacity,
    /// `Writers` has a budget that is four times its traffic, so its reservations grow.
    SmallBudget,
    /// Phone numbers are masked. No prompt has one.
    PhoneGuardrail,
    /// `Search` sends `max_tokens` and `temperature`, which the model behind its route rejects.
    ClassicParameters,
    /// `Uploads` encodes its files as Google's SDK does.
    UrlSafeFiles,
    /// Every team calls from a web page whose origin no CORS policy allows.
    ForeignPages,
    /// The MCPRoute has its own API keys, merged with the policy of its Gateway.
    MergedMcpPolicy,
    /// A Consumer has `$SEARCH_KEY` as its key, which lacks the braces of a variable.
    UnbracedVariable,
    /// The rule of `Batch` has an external processor that never replies, and fails open.
    SlowProcessor,
    /// A fourth node serves traffic.
    AnotherNode,
    /// A further node serves traffic from behind a slow link.
    FarNode,
    /// The responses of `Search` and `Writers` are cached. No call repeats another.
    Cache,

    /// The node that has the configuration file restarts.
    Restart,
    /// That node restarts with a typo in the file's path.
    MistypedRestart,
    /// That file gets a Budget whose `match` has a typo.
    MistypedBudget,
    /// A follower is lost with its disk, and removed after the traffic.
    LostMachine,
    /// The same for the leader.
    LostLeader,
    /// A further node, which stores cached responses but gets no traffic, hangs and is then lost.
    HungCacheNode,
    /// No disk completes a flush for `STALL`.
    StalledDisks,
    /// An operator applies manifests that take seconds to reach a far node.
    LargeApply,
    /// An autoscaler ends a voter, which has `--leave-on-stop`.
    LeavingVoter,
    /// An operator orders `budget fail-open`, although the cluster has a quorum.
    NeedlessFailOpen,
}

/// How much worse off one team may be. Calls that were running on a lost machine may always fail.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Harm {
    /// The number of calls that may get another response.
    pub(super) responses: usize,
    /// How much longer the mean wait may be.
    pub(super) wait: Duration,
    /// The part of a month's budget that may be lost, in millionths.
    pub(super) budget_ppm: u64,
}

impl Change {
    pub(super) const PROVIDER_FAULTS: [Self; 2] = [Self::ServerErrors, Self::Passing429s];
    pub(super) const FEATURES: [Self; 12] = [
        Self::DeadFallback,
        Self::UnfitFallback,
        Self::Capacity,
        Self::SmallBudget,
        Self::PhoneGuardrail,
        Self::ClassicParameters,
        Self::UrlSafeFiles,
        Self::MergedMcpPolicy,
        Self::AnotherNode,
        Self::FarNode,
        Self::Cache,
        Self::SlowProcessor,
    ];
    pub(super) const EVENTS: [Self; 8] = [
        Self::UnbracedVariable,
        Self::Passing429s,
        Self::Restart,
        Self::MistypedRestart,
        Self::LostMachine,
        Self::LostLeader,
        Self::StalledDisks,
        Self::LargeApply,
    ];

    /// The harm that this change may do to `team`.
    pub(super) fn harm(self, team: Team) -> Harm {
        let none = Harm::default();
        match self {
            Self::Passing429s if team == Team::Batch => Harm { responses: 2, ..none },
            Self::SlowProcessor if team == Team::Batch => Harm { wait: MESSAGE_TIMEOUT, ..none },
            Self::LostMachine => Harm { budget_ppm: 500, ..none },
            Self::LostLeader => Harm { budget_ppm: 500, wait: ELECTION, ..none },
            Self::HungCacheNode if matches!(team, Team::Search | Team::Writers) => {
                Harm { wait: LOOKUP, ..none }
            }
            Self::Passing429s
            | Self::Cache
            | Self::HungCacheNode
            | Self::ServerErrors
            | Self::DeadFallback
            | Self::UnfitFallback
            | Self::Capacity
            | Self::SmallBudget
            | Self::PhoneGuardrail
            | Self::ClassicParameters
            | Self::UrlSafeFiles
            | Self::ForeignPages
            | Self::MergedMcpPolicy
            | Self::UnbracedVariable
            | Self::SlowProcessor
            | Self::AnotherNode
            | Self::FarNode
            | Self::Restart
            | Self::MistypedRestart
            | Self::MistypedBudget
            | Self::StalledDisks
            | Self::LargeApply
            | Self::LeavingVoter
            | Self::NeedlessFailOpen => none,
        }
    }
}

impl Harm {
    /// The harm that `changes` may do to `team` together.
    pub(super) fn of(changes: &[Change], team: Team) -> Self {
        let mut total = Self::default();
        for change in changes {
            let harm = change.harm(team);
            total.responses += harm.responses;
            total.wait += harm.wait;
            total.budget_ppm += harm.budget_ppm;
        }
        total
    }
}
