//! What nodes gossip about the health of a model or an address, and how their evidence adds up.
//!
//! Each node's `detector` keeps a *score* that faults raise and successes lower, and requests move away from a target
//! whose score reaches `LIMIT`. Adding the scores lets a region detect a fault that each node sees only rarely.
//!
//! Only the nodes of one region hear each other, because they share a network path. The findings of a single node never
//! move another node's requests, because that node's own connection may be what is broken.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::detector::{Evidence, LIMIT, SUCCESS_CREDIT};
use super::{CallerId, Fault, ModelId};

/// The most that one node adds to the region's score. It is below the limit, so a second node must see a fault too.
const MAX_NODE_SCORE: f32 = LIMIT - 2.5;
/// Scores travel as whole numbers of this unit.
const SCORE_UNIT: f32 = 0.125;

/// What a node has found about one model or address. It travels by gossip, so new variants and fields need a new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// The node has seen faults that successes have not made up for yet.
    Faults {
        /// The last fault.
        fault: Fault,
        /// The node's score.
        score: u8,
        /// The number of outcomes since the first fault.
        outcomes: u8,
        /// The consumer with the most faults.
        caller: CallerId,
        /// That consumer's part of the score.
        caller_score: u8,
    },
    /// The node keeps requests away.
    Avoided {
        /// The reason.
        fault: Fault,
        /// Whose requests.
        caller: CallerId,
        /// The number of cooldowns so far.
        cooldowns: u8,
        /// Whether all recent attempts have failed.
        is_down: bool,
        /// Whether its cooldown or a probe is running.
        holds_probes: bool,
    },
    /// The node's requests have returned, and succeed.
    Recovered {
        /// Whose requests.
        caller: CallerId,
    },
}

/// A finding of another node in the region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerFinding {
    /// The node's ID.
    pub node: u64,
    /// The model that it is about.
    pub model: ModelId,
    /// What the node has found.
    pub finding: Finding,
}

impl Finding {
    /// The finding's priority. If not all findings fit into a message, those with the highest are sent.
    pub const fn urgency(&self) -> u16 {
        match *self {
            Self::Avoided { caller: CallerId::ANY, holds_probes, .. } => 1_000 + holds_probes as u16,
            Self::Faults { score, .. } => score as u16,
            // This equals the score of about three faults.
            Self::Avoided { .. } | Self::Recovered { .. } => 80,
        }
    }

    /// Encodes this node's evidence for gossip.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
    pub(super) fn of(Evidence { fault, score, outcomes, caller, caller_score }: Evidence) -> Self {
        Self::Faults {
            fault,
            score: (score / SCORE_UNIT) as u8,
            outcomes: u8::try_from(outcomes).unwrap_or(u8::MAX),
            caller,
            caller_score: (caller_score / SCORE_UNIT) as u8,
        }
    }

    /// What the finding adds to the region's score.
    pub(super) fn evidence(&self) -> Option<Evidence> {
        match *self {
            Self::Faults { fault, score, outcomes, caller, caller_score } => Some(Evidence {
                fault,
                score: f32::from(score) * SCORE_UNIT,
                outcomes: outcomes.into(),
                caller,
                caller_score: f32::from(caller_score) * SCORE_UNIT,
            }),
            // A node that is cooling down or probing counts as having reached the limit.
            Self::Avoided { fault, caller, holds_probes: true, .. } => {
                let caller_score = if caller == CallerId::ANY { 0.0 } else { LIMIT };
                Some(Evidence { fault, score: LIMIT, outcomes: 1, caller, caller_score })
            }
            Self::Avoided { .. } | Self::Recovered { .. } => None,
        }
    }
}

/// Adds up the evidence of several nodes, as if one node had seen all their attempts.
///
/// A node without faults sends nothing. It is assumed to have had as many successes as the others had outcomes.
/// Otherwise, the ordinary faults of a large region would add up to an incident.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
pub(super) fn add_up(nodes: &[Evidence], region_size: usize) -> Option<Evidence> {
    let strongest = nodes.iter().max_by(|one, other| one.score.total_cmp(&other.score))?;
    let mut total = Evidence { fault: strongest.fault, ..Evidence::default() };
    let mut by_caller: BTreeMap<CallerId, f32> = BTreeMap::new();
    for node in nodes {
        let score = node.score.min(MAX_NODE_SCORE);
        // The cap is taken off the worst consumer's part first.
        let others_score = (node.score - node.caller_score).min(score);
        total.score += score;
        total.outcomes += node.outcomes;
        *by_caller.entry(node.caller).or_default() += score - others_score;
    }
    let silent_nodes = region_size.saturating_sub(nodes.len()) as f32;
    let assumed_successes = silent_nodes * total.outcomes as f32 / nodes.len() as f32;
    total.score -= assumed_successes * SUCCESS_CREDIT;
    (total.caller, total.caller_score) =
        by_caller.into_iter().max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    Some(total)
}
