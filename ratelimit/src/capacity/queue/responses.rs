//! Updates a capacity queue when the provider responds to an admitted request.
//!
//! The request was charged a prediction on each *meter*, a per-minute limit such as tokens. Its real usage corrects
//! that charge. Rate limit headers show how much of each limit is left. A 429 can pause a limit and, if the provider
//! sends no such headers, lets the queue estimate the limit from the traffic that was accepted.

use super::super::counting::{Amounts, Ending, Meter};
use super::super::provider::RateLimitStatus;
use super::super::throttles::{Meaning, Throttle};
use super::super::volume::Sent;
use super::super::{Request, real, whole};
use super::{Admission, Queue};
use crate::capacity::DURATION_SMOOTHING;
use crate::time::NodeTime;
use crate::usage::Usage;

/// The requests for which the budgets may save up during a pause. The rest of the refill is discarded.
/// Larger: the pause ends in a burst. Smaller: nothing can be sent when it ends.
const RESUMING_REQUESTS: f64 = 2.0;

impl Queue {
    /// Stops counting a request as running, updates the averages, and corrects its charge to what it really used.
    #[expect(clippy::needless_pass_by_value, reason = "an admission must be finished only once")]
    pub fn finish(&mut self, admission: Admission, ending: Ending, now: NodeTime) {
        self.advance(now);
        self.remove_running(admission.at);
        self.reserved_tokens = (self.reserved_tokens - admission.reserved_tokens).max(0.0);
        self.update_averages(&admission, ending, now);

        let counted = counted_by_provider(&admission, ending);
        if ending == Ending::NotSent {
            self.refund(&admission);
        } else {
            // Charge the difference from the prediction, which is negative if the request used less.
            let Admission { charged, markup, .. } = admission;
            self.charge(std::array::from_fn(|meter| (counted[meter] - charged[meter]) * markup));
        }
        self.correct_traffic(&admission, ending, counted);
    }

    /// Records the rate limit headers of the response to an admitted request.
    pub fn record_status(
        &mut self,
        admission: &Admission,
        meter: Meter,
        status: RateLimitStatus,
        now: NodeTime,
    ) {
        self.advance(now);
        // The status applies to the whole queue. It is ignored if the queue sends to several limits, such as those of
        // different models, because one of them must not slow down the others.
        if !self.throttles.has_other_than(admission.request.limit, now) {
            self.provider.record_status(meter, status, now.since(admission.at));
        }
    }

    /// Whether a 429 means only that this request is too large, so that other requests need not pause. If so, finish
    /// the request with [`Ending::NotSent`].
    pub fn is_too_large(&self, admission: &Admission) -> bool {
        Meter::ALL.into_iter().any(|meter| {
            // Compare with what the provider has just stated as remaining, or else with its whole limit.
            let room = self.provider.room(meter).or(self.provider.limit(meter, &self.settings));
            meter != Meter::Requests && room.is_some_and(|room| admission.charged[meter as usize] > room)
        })
    }

    /// Like [`Queue::finish`], for a request that got a 429 which is not about its size.
    pub fn finish_throttled(&mut self, admission: Admission, mut throttle: Throttle, now: NodeTime) {
        let limit = admission.request.limit;
        let tokens = admission.charged[Meter::Tokens as usize];
        throttle.is_used_up |= self.provider.is_window_used_up(Meter::Tokens, tokens);
        let meaning = self.throttles.record_throttle(limit, throttle, admission.is_probe, now);
        // Brief contention at the provider uses none of the limit, so the request is refunded.
        if meaning == Meaning::Passing {
            self.finish(admission, Ending::NotSent, now);
            return;
        }

        // Refund the charge on the request meter. If the provider counts refused requests, the pause makes up for it.
        let request_ms = admission.charged_ms[Meter::Requests as usize];
        self.finish(admission, Ending::Rejected, now);
        self.balances[Meter::Requests as usize].add(request_ms);
        // The rest affects the whole queue, so it is skipped if the queue sends to other limits too.
        if self.throttles.has_other_than(limit, now) {
            return;
        }

        let meter = if throttle.is_about_requests { Meter::Requests } else { Meter::Tokens };
        if meaning == Meaning::Exceeded
            && let Some(accepted) = self.accepted_per_minute(meter)
        {
            self.provider.record_excess(meter, accepted);
        }
        self.discard_bursts();
        let resuming_ms = whole(RESUMING_REQUESTS * request_ms);
        self.drained_until = now.plus(self.pause_ms(limit).saturating_sub(resuming_ms));
    }

    /// Empties the buckets of this queue's budgets. The provider has no burst left, so the nodes must not send one.
    pub(super) fn discard_bursts(&mut self) {
        for meter in Meter::ALL {
            if self.provider.limit(meter, &self.settings).is_some() {
                self.balances[meter as usize].discard_burst(self.settings.burst_ms(meter));
            }
        }
    }

    /// The requests or tokens that the provider has accepted from all nodes in the last minute. `None` if that says
    /// nothing about its limit, because a part of the cluster is cut off or the traffic was not steady.
    fn accepted_per_minute(&self, meter: Meter) -> Option<f64> {
        let is_cut_off =
            self.peers.has_lost_one(self.now) || self.balances.iter().any(|balance| balance.is_unreachable);
        if is_cut_off || !self.volume.is_steady(self.now) {
            return None;
        }
        let mut total = self.volume.last_minute(self.now);
        for report in self.peers.reports() {
            // A node of version 0.2.0 reports only its tokens.
            if meter == Meter::Requests && report.volume > 0.0 && report.requests == 0 {
                return None;
            }
            total.tokens += report.volume;
            total.requests += real(report.requests);
        }
        Some(if meter == Meter::Requests { total.requests } else { total.tokens })
    }

    /// Adds a finished request to the averages that predict the duration and usage of later ones.
    fn update_averages(&mut self, admission: &Admission, ending: Ending, now: NodeTime) {
        let duration_ms = now.since(admission.at);
        if was_accepted(ending) {
            // The first request sets the moving average outright.
            let weight = if self.duration_ms > 0.0 { DURATION_SMOOTHING } else { 1.0 };
            self.duration_ms += (real(duration_ms) - self.duration_ms) * weight;
        }

        let Ending::Used(usage) = ending else { return };
        let Request { flow, size, timing, .. } = &admission.request;
        self.volume.record_served(now);
        if admission.has_waited {
            self.callers.record_served(flow);
        }
        if !timing.is_streamed {
            self.callers.record_duration(flow, duration_ms);
        }
        self.typical.record(*size, usage.into());
    }

    /// Gives back exactly what the request's charge took from each balance.
    fn refund(&mut self, admission: &Admission) {
        for (balance, ms) in self.balances.iter_mut().zip(admission.charged_ms) {
            balance.add(ms);
        }
    }

    /// Corrects the tokens that the request's flow has received, and the traffic that this node has sent. Both were
    /// counted from the prediction at admission.
    fn correct_traffic(&mut self, admission: &Admission, ending: Ending, counted: Amounts) {
        // A rejected request has served nobody, even if the provider counts it.
        let served_tokens = if ending == Ending::Rejected { 0.0 } else { counted[Meter::Tokens as usize] };
        let extra_tokens = served_tokens - admission.charged[Meter::Tokens as usize];
        let extra_ms = self.longest_ms(counted) - self.longest_ms(admission.charged);
        self.service.add(&admission.request.flow, extra_tokens, extra_ms);

        let extra_requests = if was_accepted(ending) { 0.0 } else { -1.0 };
        self.volume.add(admission.at, Sent { requests: extra_requests, tokens: extra_tokens });
    }

    /// Stops counting a request as running.
    fn remove_running(&mut self, admitted_at: NodeTime) {
        let count = self.started.entry(admitted_at).or_insert(1);
        *count -= 1;
        if *count == 0 {
            self.started.remove(&admitted_at);
        }
        self.running -= 1;
    }
}

/// Whether the provider has worked on the request.
const fn was_accepted(ending: Ending) -> bool {
    matches!(ending, Ending::Unknown | Ending::Used(_))
}

/// What the provider has really counted on each meter.
fn counted_by_provider(admission: &Admission, ending: Ending) -> Amounts {
    let Request { counting, size, .. } = admission.request;
    match ending {
        Ending::NotSent => Amounts::default(),
        // Some providers count a failed request by its estimate.
        Ending::Rejected => counting.count(size, Usage::default().into()),
        Ending::Unknown => admission.charged,
        Ending::Used(usage) => counting.count(size, usage.into()),
    }
}
