//! Converts the times in a leader's response to this node's clock.
//!
//! Windows are in *cluster time*, which is the leader's clock. A node spends by *node time*, its own monotonic clock.
//! The node knows only that the leader applied the batch between its sending and the response, so a conversion has an
//! earliest and a latest result, one round trip apart.

use crate::time::{NodeTime, Span, Timestamp};

/// Relates the cluster time of a response to this node's clock.
#[derive(Clone, Copy)]
pub(super) struct Clocks {
    /// The cluster time at which the leader applied the batch.
    pub(super) at: Timestamp,
    /// When the batch was first sent.
    pub(super) sent_at: NodeTime,
    /// When the response arrived.
    pub(super) now: NodeTime,
}

/// The node times between which a lease may be spent.
#[derive(Clone, Copy)]
pub(super) struct UsablePeriod {
    pub(super) from: NodeTime,
    pub(super) until: NodeTime,
}

impl Clocks {
    /// Converts a window to node time. Without `wall_clock`, the result is certainly within the window. A share or a
    /// stock passes this node's own reading of the cluster time, which loses less of a short window.
    pub(super) fn period_of(self, window: Span, wall_clock: Option<Timestamp>) -> UsablePeriod {
        if window.end == Timestamp::NEVER {
            return UsablePeriod { from: self.latest(window.start), until: NodeTime(u64::MAX) };
        }
        match wall_clock {
            Some(time) => UsablePeriod {
                from: self.likeliest(window.start, time),
                until: self.likeliest(window.end, time),
            },
            None => UsablePeriod { from: self.latest(window.start), until: self.earliest(window.end) },
        }
    }

    /// The earliest node time at which cluster time can reach `moment`. Assumes that the batch was applied as soon as
    /// it was sent.
    pub(super) fn earliest(self, moment: Timestamp) -> NodeTime {
        self.sent_at.plus(moment.since(self.at))
    }

    /// The latest node time at which cluster time can reach `moment`. Assumes that the batch was applied just now.
    pub(super) fn latest(self, moment: Timestamp) -> NodeTime {
        self.now.plus(moment.since(self.at))
    }

    /// The node time at which cluster time probably reaches `moment`, if `wall_clock`, this node's own reading of the
    /// cluster time, is right. The result stays between `earliest` and `latest`. Those are a round trip apart, so with
    /// only them a distant node would lose most of a one-second window.
    fn likeliest(self, moment: Timestamp, wall_clock: Timestamp) -> NodeTime {
        let at = NodeTime((self.now.0 + moment.0).saturating_sub(wall_clock.0));
        at.max(self.earliest(moment)).min(self.latest(moment))
    }
}
