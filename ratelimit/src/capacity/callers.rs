//! Limits how long a request waits for provider capacity, so that its caller is still there for the response.
//!
//! A request that is sent too late buys a response that nobody receives. If the caller states a timeout, the wait must
//! leave room for the response. Other callers reveal their timeout only by disconnecting, which is a *departure*. After
//! several departures, the wait is capped at half of what the last caller waited. That cap is the *patience*.
//!
//! Both are tracked per *flow*: the requests of one class and one owner, such as a team.

use std::collections::BTreeMap;

use super::{DURATION_SMOOTHING, Flow, MAX_FLOWS, MINUTE_MS, Timing, real, whole};
use crate::time::NodeTime;

/// A response is expected to take at most the mean duration plus this many mean deviations.
/// Larger: requests give up the queue early. Smaller: more are sent too late to finish.
const DEVIATIONS: f64 = 2.5;
/// The time that is left for a response besides that: for the network, and for a stream to begin.
/// Larger: requests give up the queue early. Smaller: clients time out on paid responses.
const MARGIN_MS: f64 = 250.0;
/// However long responses take, a request may wait for this fraction of its timeout.
/// Larger: requests are sent too late to finish. Smaller: those with long responses cannot wait at all.
const MIN_WAIT_SHARE: f64 = 0.1;
/// A flow's wait is shortened if this many of its last 16 callers who waited have left.
/// Larger: the queue keeps callers who will leave. Smaller: the few who always leave shorten everyone's wait.
const MIN_DEPARTURES: u32 = 4;
/// Departures never shorten the wait below this.
/// Larger: impatient callers get no early refusal. Smaller: departures for another cause end all queueing.
const MIN_PATIENCE_MS: f64 = 1_000.0;
/// A shortened wait grows by this factor per minute.
/// Larger: it soon exceeds the callers' patience again. Smaller: new, patient callers are refused.
const GROWTH_PER_MINUTE: f64 = 1.2;

/// What is known about the callers of each flow on this node.
#[derive(Debug, Default)]
pub(super) struct Callers {
    by_flow: BTreeMap<Flow, Caller>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Caller {
    /// The mean duration of the responses that are not streamed, or 0 until one has ended.
    duration_ms: f64,
    /// The mean deviation from that.
    deviation_ms: f64,
    /// One bit for each of the last 16 callers who waited, with the newest lowest. It is set for a departure.
    departures: u16,
    patience: Option<Patience>,
}

/// The cap on a flow's waits, and when it was set. It grows from then on.
#[derive(Clone, Copy, Debug)]
struct Patience {
    wait_ms: f64,
    at: NodeTime,
}

impl Callers {
    /// How long a request may wait.
    pub(super) fn allowed_wait_ms(&self, flow: &Flow, timing: Timing, now: NodeTime) -> u64 {
        let caller = self.by_flow.get(flow).copied().unwrap_or_default();
        let mut allowed_ms = real(timing.max_wait_ms).min(caller.patience_ms(now));
        if let Some(timeout_ms) = timing.timeout_ms.map(real) {
            let response_ms =
                if timing.is_streamed { 0.0 } else { caller.duration_ms + DEVIATIONS * caller.deviation_ms };
            let spare_ms = timeout_ms - response_ms - MARGIN_MS;
            allowed_ms = allowed_ms.min(spare_ms.max(timeout_ms * MIN_WAIT_SHARE));
        }
        whole(allowed_ms)
    }

    /// Records how long a response took that was not streamed.
    pub(super) fn record_duration(&mut self, flow: &Flow, duration_ms: u64) {
        let caller = self.entry(flow);
        let error_ms = real(duration_ms) - caller.duration_ms;
        // Update the moving averages. The first response sets the mean outright.
        if caller.duration_ms > 0.0 {
            caller.duration_ms += error_ms * DURATION_SMOOTHING;
            caller.deviation_ms += (error_ms.abs() - caller.deviation_ms) * DURATION_SMOOTHING;
        } else {
            caller.duration_ms = real(duration_ms);
        }
    }

    /// Records that a request which had waited was served.
    pub(super) fn record_served(&mut self, flow: &Flow) {
        self.entry(flow).departures <<= 1;
    }

    /// Records that a caller has left without a response, after its request had waited for `waited_ms`.
    pub(super) fn record_departure(&mut self, flow: &Flow, waited_ms: u64, now: NodeTime) {
        let caller = self.entry(flow);
        caller.departures = (caller.departures << 1) | 1;
        if caller.departures.count_ones() >= MIN_DEPARTURES {
            let wait_ms = (real(waited_ms) / 2.0).max(MIN_PATIENCE_MS).min(caller.patience_ms(now));
            caller.patience = Some(Patience { wait_ms, at: now });
        }
    }

    fn entry(&mut self, flow: &Flow) -> &mut Caller {
        if self.by_flow.len() >= MAX_FLOWS && !self.by_flow.contains_key(flow) {
            // All flows are forgotten at once, so that a full table does not cost a scan per request.
            self.by_flow.clear();
        }
        self.by_flow.entry(flow.clone()).or_default()
    }
}

impl Caller {
    /// The longest wait that the flow's departures allow now.
    fn patience_ms(&self, now: NodeTime) -> f64 {
        let Some(Patience { wait_ms, at }) = self.patience else { return f64::INFINITY };
        wait_ms * GROWTH_PER_MINUTE.powf(real(now.since(at)) / real(MINUTE_MS))
    }
}
