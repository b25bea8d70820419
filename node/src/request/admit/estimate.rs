//! Estimates the max cost of a request at one candidate. The body size gives a cheap upper bound on the input. The
//! tokens are counted only if that bound is too high for a budget.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tollgate_api::bound::{self, Bound};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::{self, Target};
use tollgate_api::limits;
use tollgate_api::searches::Searches;
use tollgate_cluster::wallet::Reservation;
use tollgate_crds::{BudgetRequest, CompiledBudget, Price};
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::response::tokens_in_flight;
use tollgate_runtime::clock;
use tollgate_upstream::StreamingSupport;

use super::active::ActiveReservation;
use super::bill::{self, AmountError, Bill};
use super::decision::{
    self, Amounts, Balance, Budgets, Demand, History, Limited, OutputControl, ReservationSize,
    ReservationSizes, longest_affordable,
};
use super::grow::ReservationGrowth;
use crate::quota::{self, Account, AllotmentError, Share};
use crate::request::accept::{Accepted, Kind};
use crate::request::gateway::Gateway;
use crate::request::meter;
use crate::request::refusal::Refusal;
use crate::request::refusal::budget::BudgetRefusal;
use crate::request::route::{Plan, Routed};
use crate::request::translate::{self, RequestOptions};

/// Larger bodies are tokenized on a blocking thread, so that other requests are not delayed.
const MAX_INLINE_COUNT_BYTES: usize = 16 * 1024;
static TOKENIZER_LOADED: AtomicBool = AtomicBool::new(false);
/// The assumed number of provider tokens per 1,000 tokens counted here, until the provider has reported a count. The
/// newest Claude models produce up to 50% more tokens than OpenAI's for the same text.
const DEFAULT_TOKENS_PER_1000: u64 = 1_500;
/// The p90 and the median, in thousandths: the quantiles of response length that size a reservation.
pub(super) const QUANTILES: [u64; 2] = [900, 500];

/// The assumed number of searches per response, until a request that allows searching has completed.
const DEFAULT_SEARCHES: u64 = 1;
/// The assumed input tokens per search. OpenAI bills this fixed amount for models where it does not count them.
/// <https://developers.openai.com/api/docs/pricing>
const TOKENS_PER_SEARCH: u64 = 8_000;

/// Looks up the budgets and the price that currently apply to the request at `candidate`.
pub(super) fn account(routed: Routed<'_>, candidate: usize) -> Result<Arc<Account>, Refusal> {
    let Routed { gateway, plan, accepted } = routed;
    let facts = BudgetRequest {
        consumer: plan.caller.consumer.authenticated(),
        api_key: plan.caller.api_key.as_deref(),
        model: &accepted.peek.model,
        rule: &plan.rule,
        candidate: &plan.rule.candidates[candidate],
        headers: &accepted.headers,
        method: &accepted.method,
        path: accepted.uri.path(),
        source: Some(accepted.source),
    };
    let hour = clock::unix_hour(clock::unix_ms());
    let region = gateway.history.is_detailed().then_some(&*gateway.member.node.member().region);
    quota::account(&gateway.member, &plan.config, &facts, quota::RowContext { hour, region }).map_err(
        |error| {
            Refusal::Budget(match error {
                AllotmentError::KeyTooLong { budget } => BudgetRefusal::KeyTooLong { budget },
                AllotmentError::NotInLedger { budget } => BudgetRefusal::NoQuorum {
                    budget: Some(budget),
                    reason: "the budget is not registered in the cluster yet",
                },
                AllotmentError::InvalidBudget { budget } => BudgetRefusal::InvalidBudget { budget },
                AllotmentError::TooManyBuckets { .. } => {
                    BudgetRefusal::NoQuorum { budget: None, reason: "this node has reached its bucket limit" }
                }
            })
        },
    )
}

/// The input tokens that search results add to the request.
fn search_result_tokens(searches: Searches) -> u64 {
    searches.web.saturating_add(searches.files).saturating_mul(TOKENS_PER_SEARCH)
}

/// How well the size of the input is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Bounded by the size of the body, which is cheap.
    UpperBound,
    /// Counted with a tokenizer, where that is possible.
    Counted,
}

/// The most that a request can cost at one backend.
pub(super) struct CostEstimate<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    accepted: &'a Accepted,
    candidate: usize,
    model: Cow<'a, str>,
    pub(super) account: Arc<Account>,
    pub(super) bound: Bound,
    /// The upper bound on input tokens, before counting.
    max_input: u64,
    /// Input tokens that the request references and the provider stores, such as files or an earlier response.
    referenced_tokens: u64,
    /// The max number of searches that the request allows.
    searches: Searches,
    /// Whether the input may contain audio or images that are priced separately.
    has_media: bool,
    /// The max length of one response, in tokens.
    pub(super) max_length: u64,
    /// The input tokens, as counted by the local tokenizer.
    counted_input: Option<u64>,
}

impl<'a> CostEstimate<'a> {
    pub(super) fn new(routed: Routed<'a>, candidate: usize) -> Result<Self, Refusal> {
        let Routed { gateway, plan, accepted } = routed;
        let account = account(routed, candidate)?;
        let bound = match accepted.kind {
            // An upload is always inspected, because a file's size does not indicate its token count.
            Kind::Model(endpoint) if !account.shares.is_empty() || accepted.peek.form.is_some() => {
                bound::bound_peeked(endpoint, &accepted.peek, &accepted.body)
            }
            Kind::Model(_) => Bound::from_input(u64::try_from(accepted.body.len()).unwrap_or(u64::MAX)),
            Kind::Http | Kind::Mcp => Bound::from_input(0),
        };
        let mut estimate = Self {
            gateway,
            plan,
            accepted,
            candidate,
            model: plan.rule.candidates[candidate].model(&accepted.peek.model),
            account,
            bound,
            max_input: 0,
            referenced_tokens: 0,
            searches: Searches::default(),
            has_media: false,
            max_length: 0,
            counted_input: None,
        };
        estimate.searches = bound.searches.billed_by(estimate.model());
        estimate.bound.searches = estimate.searches;
        if estimate.counts_usage() {
            let has_prices = |price: &Arc<Price>| price.prices.rates.modalities.has_input();
            estimate.has_media = estimate.account.price.as_ref().is_some_and(has_prices)
                && (bound.has_references || bound.is_continuation || bound::may_have_media(&accepted.body));
            let context_window = limits::context_window(estimate.model());
            estimate.referenced_tokens = estimate.referenced_input().min(context_window);
            let external_tokens =
                estimate.referenced_tokens.saturating_add(search_result_tokens(estimate.searches));
            estimate.bound.input = bound.input.saturating_add(external_tokens).min(context_window);
        }
        estimate.max_input = estimate.bound.input;
        estimate.max_length = estimate.max_response_length();
        Ok(estimate)
    }

    /// The model name that is sent to the upstream.
    fn model(&self) -> &str {
        &self.model
    }

    /// The size of a previous response's conversation is known if this node served it. The size of a referenced file is
    /// never known. Returns `u64::MAX` for an unknown size.
    fn referenced_input(&self) -> u64 {
        let previous = || bound::previous_response(&self.accepted.body);
        let known = || self.account.usage_stats.conversation(&previous()?);
        match (self.bound.has_references, self.bound.is_continuation) {
            (true, _) => u64::MAX,
            (false, true) => known().unwrap_or(u64::MAX),
            (false, false) => 0,
        }
    }

    fn target(&self) -> Target<'_> {
        let candidate = &self.plan.rule.candidates[self.candidate];
        translate::target(candidate, self.model(), RequestOptions::default())
    }

    /// The endpoint of a model call that produces output tokens.
    fn generating_endpoint(&self) -> Option<Endpoint> {
        match self.accepted.kind {
            Kind::Model(endpoint) => endpoint.has_output().then_some(endpoint),
            Kind::Http | Kind::Mcp => None,
        }
    }

    fn max_response_length(&self) -> u64 {
        let Some(endpoint) = self.generating_endpoint() else { return 0 };
        let peek = &self.accepted.peek;
        if !self.limits_output() {
            let typical = || self.account.usage_stats.length(QUANTILES[0]).unwrap_or(0);
            return peek.output_cap.unwrap_or_else(typical);
        }
        match exchange::enforced_client_cap(endpoint, peek, &self.target()) {
            Some(client_cap) => client_cap.min(limits::max_output(self.model())),
            None => limits::default_max_output(endpoint, self.model()),
        }
    }

    pub(super) fn bill(&self) -> Bill<'_> {
        let priced = (self.candidate, self.account.price.as_ref());
        let bill = Bill::new(&self.plan.rule, &self.accepted.peek.model, priced).with_terms(self.plan.terms);
        bill.with_extras(meter::to_priced_searches(self.bound.searches), self.has_media)
    }

    fn enforced(&self) -> impl Iterator<Item = &CompiledBudget> {
        self.account.shares.iter().map(|share| &*share.budget).filter(|budget| bill::is_enforced(budget))
    }

    /// Whether an enforced budget counts usage, not just requests.
    fn counts_usage(&self) -> bool {
        self.enforced().any(bill::counts_usage)
    }

    /// Whether an enforced budget limits the length of the response.
    pub(super) fn limits_output(&self) -> bool {
        self.generating_endpoint().is_some() && self.enforced().any(bill::counts_output)
    }

    /// Whether counting the input tokens could lower the estimate.
    pub(super) fn can_refine(&self) -> bool {
        self.counts_usage() && self.counted_input.is_none()
    }

    /// Counts the input tokens, which are far fewer than the input bytes.
    pub(super) async fn count_input(&mut self) -> Result<(), Refusal> {
        let Kind::Model(endpoint) = self.accepted.kind else { return Ok(()) };
        if !self.counts_usage() || self.accepted.peek.form.is_some() {
            return Ok(());
        }
        let (body, model) = (self.accepted.body.clone(), self.model());
        // The first count loads the vocabularies, so it also runs on a blocking thread.
        let counted = if body.len() <= MAX_INLINE_COUNT_BYTES && TOKENIZER_LOADED.load(Ordering::Relaxed) {
            bound::count(endpoint, &body, model)
        } else {
            let model = model.to_owned();
            let counting = tokio::task::spawn_blocking(move || bound::count(endpoint, &body, &model));
            let reason = "counting the input tokens failed";
            counting.await.map_err(|_| BudgetRefusal::NoQuorum { budget: None, reason })?
        };
        TOKENIZER_LOADED.store(true, Ordering::Relaxed);
        self.counted_input = Some(counted.input);
        Ok(())
    }

    /// Recomputes the input bound from the token count. Usage that the provider reported for other requests may have
    /// changed the ratio between its tokens and ours.
    pub(super) fn update_input_bound(&mut self) {
        if let Some(counted) = self.counted_input {
            let default_ratio = if bound::is_exact(self.model()) { 1_000 } else { DEFAULT_TOKENS_PER_1000 };
            let tokens = self.account.usage_stats.model.calibrate_input(counted, default_ratio);
            self.bound.searches = self.typical_searches();
            let external_tokens =
                self.referenced_tokens.saturating_add(search_result_tokens(self.bound.searches));
            self.bound.input = self.max_input.min(tokens.saturating_add(external_tokens));
        }
    }

    /// The p90 number of searches per response. Agents always allow searching but rarely use it.
    fn typical_searches(&self) -> Searches {
        let typical = self.account.usage_stats.searches(QUANTILES[0]).unwrap_or(DEFAULT_SEARCHES);
        Searches { web: self.searches.web.min(typical), files: self.searches.files.min(typical) }
    }

    /// Returns the reservation sizes to try, in order, by collecting the inputs of [`decision::decide`].
    pub(super) fn decide(&self, stage: Stage) -> ReservationSizes {
        let (member, shares) = (&self.gateway.member, &self.account.shares);
        let demand = Demand {
            max_length: self.max_length,
            is_streamed: self.accepted.peek.stream,
            limits: match (self.counts_usage(), self.limits_output()) {
                (false, _) => Limited::Requests,
                (true, false) => Limited::Input,
                (true, true) => Limited::Output,
            },
            history: (stage == Stage::Counted).then(|| self.history()),
        };
        let balance = |index: usize, balance| {
            let share = &shares[index];
            bill::is_enforced(&share.budget).then(|| match balance {
                Balance::Leased => share.allotment.avail(member.wallet.now()),
                Balance::Spare => quota::available(member, share),
                Balance::Remaining => quota::remaining_uncached(member, share).amount,
            })
        };
        let budgets = Budgets {
            // If the cost cannot be computed, the request is refused later, when it is reserved.
            cost: &|length| self.amounts(length).unwrap_or_default(),
            balance: &balance,
            counts_usage: &|index| bill::counts_usage(&shares[index].budget),
        };
        decision::decide(&demand, &budgets)
    }

    fn history(&self) -> History {
        let Account { usage_stats, shares, .. } = &*self.account;
        let [p90, median] = QUANTILES.map(|thousandths| usage_stats.length(thousandths));
        History {
            typical_lengths: [p90, usage_stats.length_by_request_size(self.accepted.body.len()).or(median)],
            // Some chunks are longer than the average one.
            tokens_in_flight: tokens_in_flight(
                usage_stats.model.rate(),
                usage_stats.model.chunk_tokens() + 1,
            ),
            is_stoppable: self.is_stoppable(),
            is_alone: !shares.iter().any(|share| share.allotment.is_held() || share.allotment.wanted() > 0),
        }
    }

    /// Whether the upstream will stream its response, even if the client did not request a stream.
    fn is_stoppable(&self) -> bool {
        let peek = &self.accepted.peek;
        !peek.background && (peek.stream || self.can_force_stream())
    }

    fn can_force_stream(&self) -> bool {
        let upstream = self.plan.config.upstream(&self.plan.rule.candidates[self.candidate]);
        self.generating_endpoint().is_some_and(|endpoint| exchange::can_be_gathered(endpoint, &self.target()))
            && upstream
                .is_some_and(|upstream| upstream.capabilities.streaming_support() == StreamingSupport::Yes)
    }

    pub(super) fn max_usage(&self, length: u64) -> Usage {
        bill::max_usage(self.bound, length.saturating_mul(self.bound.choices))
    }

    pub(super) fn amounts(&self, length: u64) -> Result<Amounts, Refusal> {
        let (bill, max_usage) = (self.bill(), self.max_usage(length));
        let amount = |share: &Share| {
            bill.max_charge(&share.budget, &max_usage)
                .map_err(|error| self.amount_refusal(&share.budget, error))
        };
        self.account.shares.iter().map(amount).collect()
    }

    fn amount_refusal(&self, budget: &CompiledBudget, error: AmountError) -> Refusal {
        let budget = budget.resource.clone();
        match error {
            AmountError::NoPrice => {
                let backend = self.bill().candidate.backend.name.to_string();
                BudgetRefusal::NoPrice { budget, model: self.model().to_owned(), backend }.into()
            }
            AmountError::ExpressionFailed(reason) => {
                tracing::warn!(%budget, %reason, "failed to evaluate a budget's cost expression");
                BudgetRefusal::ExpressionFailed { budget }.into()
            }
        }
    }

    /// The index of the budget with the smallest balance relative to the cost of a max-length response.
    fn scarcest(&self) -> Option<usize> {
        let amounts = self.amounts(self.max_length).ok()?;
        let costs = self.account.shares.iter().zip(amounts).enumerate();
        let enforced = costs.filter(|(_, (share, _))| bill::is_enforced(&share.budget)).map(
            |(index, (share, amount))| {
                let remaining = quota::remaining_uncached(&self.gateway.member, share).amount;
                (index, u128::from(amount), u128::from(remaining))
            },
        );
        enforced
            .max_by_key(|(_, amount, remaining)| amount * 1_000 / (remaining + 1))
            .map(|(index, ..)| index)
    }

    /// Until a model's output rate is known, it might send its whole response at once, too fast to be stopped. So its
    /// output is capped at what the reservation and the remaining balance cover together.
    fn cap_if_rate_unknown(&self, reserved: u64) -> Option<u64> {
        if self.account.usage_stats.model.has_rate() {
            return None;
        }
        let before = self.amounts(reserved).ok()?;
        let can_afford = |length: u64| {
            let amounts = self.amounts(length).unwrap_or_default();
            let mut shares = self.account.shares.iter().zip(before.iter().zip(amounts));
            shares.all(|(share, (before, amount))| {
                let extra = amount.saturating_sub(*before);
                !bill::is_enforced(&share.budget)
                    || extra <= quota::remaining_uncached(&self.gateway.member, share).amount
            })
        };
        (!can_afford(self.max_length)).then(|| longest_affordable(reserved..=self.max_length, can_afford))
    }

    /// Combines a granted reservation with the state that enforces it.
    pub(super) fn activate(
        &self,
        reservation: Reservation,
        ReservationSize { length, control }: ReservationSize,
    ) -> ActiveReservation {
        let (account, bound) = (Arc::clone(&self.account), self.bound);
        let cap = match control {
            OutputControl::Capped => Some(length),
            OutputControl::Growing => self.cap_if_rate_unknown(length),
            OutputControl::Full => None,
        };
        let max_length = cap.unwrap_or(self.max_length);
        let [reserved, max_length] = [length, max_length].map(|tokens| tokens.saturating_mul(bound.choices));
        let member = &self.gateway.member;
        let growing = match control {
            OutputControl::Growing => {
                let mut growing = ReservationGrowth::new(
                    member,
                    (reserved, max_length),
                    (&account.usage_stats, self.model()),
                );
                growing.exhausted_budget = cap.and_then(|_| self.scarcest());
                Some(growing)
            }
            OutputControl::Capped | OutputControl::Full if self.limits_output() => {
                let mut capped = ReservationGrowth::capped(member, reserved, &account.usage_stats);
                capped.exhausted_budget =
                    (control == OutputControl::Capped).then(|| self.scarcest()).flatten();
                Some(capped)
            }
            OutputControl::Capped | OutputControl::Full => None,
        };
        ActiveReservation {
            reservation,
            account,
            bound,
            length: reserved,
            cap,
            growing,
            counted_input: self.counted_input.filter(|_| self.referenced_tokens == 0),
            may_search: self.searches != Searches::default(),
        }
    }
}
