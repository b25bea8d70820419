//! What a request holds while its answer comes, and what its budgets are told when it has ended, or when nobody can say how.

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

/// What is held of budgets for one candidate.
pub(super) struct Held {
    pub(super) reservation: Reservation,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// The longest that the answer may be by what was held first, in tokens.
    pub(super) length: u64,
    /// The cap on output tokens that the upstream must be told.
    pub(super) cap: Option<u64>,
    /// For one that is held for as it grows.
    pub(super) growing: Option<Growing>,
    /// Tokens of the input as they were counted here.
    pub(super) counted: Option<u64>,
    /// Whether the provider may search for the answer.
    pub(super) may_search: bool,
}

impl Held {
    /// Whether more is held as the answer grows.
    pub(super) fn is_growing(&self) -> bool {
        self.growing.as_ref().is_some_and(|growing| !growing.is_told())
    }

    /// Whether an answer of so many tokens is as long as the upstream was told that it may be.
    pub(super) fn was_cut(&self, output: u64) -> bool {
        self.cap.is_some_and(|cap| output >= cap.saturating_mul(self.bound.answers))
    }

    /// What is not known for sure, as near as can be told: the input as it was counted, and what the provider went on to write
    /// until it heard that it should not. Never more than is held.
    pub(super) fn estimate(&self, counted: &mut Counted, seen: &Seen) {
        let usage = &mut counted.usage;
        if let (None, Some(tokens)) = (seen.usage, self.counted) {
            usage.input = tokens.min(self.bound.input);
        }
        if seen.works_on {
            usage.output = self.length; // It may write all that it may.
            counted.certainty = Certainty::Unknown;
        } else if let Some(growing) =
            self.growing.as_ref().filter(|growing| !growing.is_told() && !seen.written)
        {
            usage.output = growing.written().min(growing.held()).max(usage.output);
        }
        usage.total = usage.input.saturating_add(usage.output);
    }

    /// What a provider can have done in this time, of which nobody tells: it has read the input, and written on.
    pub(super) fn worked(&self, time: Duration, request_bytes: usize) -> Counted {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let written = self.account.habits.model.pace().saturating_mul(ms) / 1_000;
        let output = written.min(self.length);
        let input = self.counted.unwrap_or_else(|| meter::likely_input(request_bytes)).min(self.bound.input);
        let usage = Usage { input, output, total: input + output, ..Usage::default() };
        Counted { usage, aside: Aside::default(), certainty: Certainty::Estimated }
    }

    /// An answer has ended: the next ones are held for by what it was like.
    pub(super) fn learn(&self, counted: &Counted, seen: &Seen, request_bytes: usize) {
        let (habits, Counted { usage, certainty, .. }) = (&self.account.habits, counted);
        // How fast it came is known also of one that was ended.
        if let Some(ms) = self.growing.as_ref().and_then(Growing::flowed_ms) {
            habits.model.learn_pace(habits.model.tokens(seen.output_bytes).max(seen.output_events), ms);
        }
        if *certainty != Certainty::Reported || usage.output == 0 {
            return;
        }
        if let Some(id) = &seen.response_id {
            habits.learn_conversation(id, usage.total);
        }
        // One that was cut says only that it would have been longer.
        let length = usage.output / self.bound.answers.max(1);
        habits.learn_length(request_bytes, length, self.was_cut(usage.output));
        habits.model.learn_piece(usage.output, seen.output_events);
        habits.model.learn_density(usage.output.saturating_sub(usage.reasoning), seen.output_bytes);
        let searches = seen.searched.billed;
        if self.may_search {
            habits.learn_searches(searches.web.max(searches.files));
        }
        // What was found came to the input, and was not counted here.
        if let Some(counted) = self.counted.filter(|_| searches == Searches::default()) {
            habits.model.learn_count(usage.input, counted);
        }
    }
}
