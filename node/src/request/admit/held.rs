//! The reservation of an in-flight request, and estimates of its usage when the provider reports none.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::bound::Bound;
use tollgate_api::exchange::Seen;
use tollgate_api::searches::Searches;
use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::price::Aside;
use tollgate_ratelimit::{Certainty, Usage};

use super::grow::Growing;
use crate::quota::Account;
use crate::request::meter::{self, Counted};

/// A request's reservation at one candidate.
pub(super) struct Held {
    pub(super) reservation: Reservation,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// The output tokens that were reserved initially.
    pub(super) length: u64,
    /// The output token cap to send to the upstream.
    pub(super) cap: Option<u64>,
    /// Set if a budget limits the output.
    pub(super) growing: Option<Growing>,
    /// The input tokens, as counted by the local tokenizer.
    pub(super) counted: Option<u64>,
    /// Whether the request allows the provider to search.
    pub(super) may_search: bool,
}

impl Held {
    /// Whether the reservation grows with the response.
    pub(super) fn is_growing(&self) -> bool {
        self.growing.as_ref().is_some_and(|growing| !growing.is_told())
    }

    /// Whether a response of `output` tokens reached the cap that was sent to the upstream.
    pub(super) fn was_cut(&self, output: u64) -> bool {
        self.cap.is_some_and(|cap| output >= cap.saturating_mul(self.bound.answers))
    }

    /// Improves an estimated usage with the counted input and with the output that the provider generates before it
    /// notices a disconnect. The estimate does not grow beyond the reservation.
    pub(super) fn estimate(&self, counted: &mut Counted, seen: &Seen) {
        let usage = &mut counted.usage;
        if let (None, Some(tokens)) = (seen.usage, self.counted) {
            usage.input = tokens.min(self.bound.input);
        }
        if seen.works_on {
            usage.output = self.length; // A background response may use its whole reservation.
            counted.certainty = Certainty::Unknown;
        } else if let Some(growing) =
            self.growing.as_ref().filter(|growing| !growing.is_told() && !seen.written)
        {
            usage.output = growing.written().min(growing.held()).max(usage.output);
        }
        usage.total = usage.input.saturating_add(usage.output);
    }

    /// Estimates the usage of an attempt that reported none: the full input, plus output at the model's rate for
    /// `time`.
    pub(super) fn worked(&self, time: Duration, request_bytes: usize) -> Counted {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let written = self.account.habits.model.pace().saturating_mul(ms) / 1_000;
        let output = written.min(self.length);
        let input = self.counted.unwrap_or_else(|| meter::likely_input(request_bytes)).min(self.bound.input);
        let usage = Usage { input, output, total: input + output, ..Usage::default() };
        Counted { usage, aside: Aside::default(), certainty: Certainty::Estimated }
    }

    /// Adds a finished response to the usage statistics that size later reservations.
    pub(super) fn learn(&self, counted: &Counted, seen: &Seen, request_bytes: usize) {
        let (habits, Counted { usage, certainty, .. }) = (&self.account.habits, counted);
        // The output rate is valid even for a truncated response.
        if let Some(ms) = self.growing.as_ref().and_then(Growing::flowed_ms) {
            habits.model.learn_pace(habits.model.tokens(seen.output_bytes).max(seen.output_events), ms);
        }
        if *certainty != Certainty::Reported || usage.output == 0 {
            return;
        }
        if let Some(id) = &seen.response_id {
            habits.learn_conversation(id, usage.total);
        }
        // A response that reached its cap gives only a lower bound on the length.
        let length = usage.output / self.bound.answers.max(1);
        habits.learn_length(request_bytes, length, self.was_cut(usage.output));
        habits.model.learn_piece(usage.output, seen.output_events);
        habits.model.learn_density(usage.output.saturating_sub(usage.reasoning), seen.output_bytes);
        let searches = seen.searched.billed;
        if self.may_search {
            habits.learn_searches(searches.web.max(searches.files));
        }
        // Search results add input tokens that the local count does not include.
        if let Some(counted) = self.counted.filter(|_| searches == Searches::default()) {
            habits.model.learn_count(usage.input, counted);
        }
    }
}
