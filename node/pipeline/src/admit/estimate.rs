//! Estimates the max cost of a request at one candidate. The body size gives a cheap upper bound on the input. The
//! tokens are counted only if that bound is too high for a budget.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_api::bound;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::{self, Target};
use tollgate_cluster::wallet::Reservation;
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::response::{lead_tokens, tokens_in_flight};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_upstream::StreamingSupport;

use super::decision::{
    self, Amounts, Balance, Budgets, Demand, History, Limited, OutputControl, ReservationSize,
    ReservationSizes, longest_affordable,
};
use super::prompt::Prompt;
use super::stream_lease;
use crate::billing::account::account;
use crate::billing::active::{ActiveReservation, Features};
use crate::billing::bill::RuleCandidate;
use crate::billing::bill::{self, AmountError, Bill};
use crate::billing::grow::ReservationGrowth;
use crate::billing::usage_bound::{ToolUses, UsageBound};
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::upstream_request::{self, InputCounter, RequestOptions};
use crate::quota::{self, Account, Share};
use crate::refusal::Refusal;
use crate::refusal::budget::BudgetRefusal;

/// The p90 and the median, in thousandths: the quantiles of response length that size a reservation.
pub(super) const QUANTILES: [u64; 2] = [900, 500];
/// The assumed number of calls to a hosted tool that has no `max_uses`, while budgets are ample. Providers document no
/// limit, but models rarely make more calls.
const MAX_TOOL_USES: u64 = 10;
/// The assumed number of calls under a scarce budget, until the consumer's responses have shown the usual number.
const DEFAULT_TOOL_USES: u64 = 1;
/// The default `max_tokens` of legacy completions, according to OpenAI's API description.
const COMPLETION_DEFAULT: u64 = 16;
/// The provider is asked to count a prompt of uncertain size if its bound takes more than 1/N of a balance.
const UNCERTAIN_SHARE: u64 = 8;
/// In a slow cluster, a reservation can grow only if its min lead takes at most 1/N of each unspent budget.
const MIN_LEAD_SHARE: u64 = 8;

/// How well the size of the input is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Bounded by the size of the body, which is cheap.
    UpperBound,
    /// Counted with a tokenizer, where that is possible.
    Counted {
        /// The longest response to consider. It is lowered when the cluster refuses a longer one, because the balance
        /// is lower than this node believed.
        max_length: u64,
    },
}

/// The most that a request can cost at one backend.
pub(crate) struct CostEstimate<'a> {
    routed: Routed<'a>,
    candidate: usize,
    /// The model name that is sent to the upstream.
    model: Cow<'a, str>,
    pub(crate) account: Arc<Account>,
    prompt: Prompt,
    bound: UsageBound,
    /// The max length of one response, in tokens.
    max_length: u64,
    /// Whether a budget requires the worst case to be reserved.
    is_full: bool,
    /// Whether `refine` has run.
    is_refined: bool,
}

impl<'a> CostEstimate<'a> {
    pub(super) fn new(routed: Routed<'a>, candidate: usize) -> Result<Self, Refusal> {
        let account = account(routed, candidate)?;
        let prompt = Prompt::new(routed.call, &account);
        let account = prompt.with_needed_budgets(account);
        let mut estimate = Self {
            routed,
            candidate,
            model: routed.plan.rule.candidates[candidate].model(&routed.call.peek.model),
            is_full: account.shares.iter().any(|share| bill::reserves_in_full(&share.budget)),
            account,
            prompt,
            bound: UsageBound::default(),
            max_length: 0,
            is_refined: false,
        };
        estimate.check_tools()?;
        estimate.bound.has_media = estimate.may_have_priced_media();
        estimate.update_bound();
        estimate.max_length = estimate.max_response_length();
        Ok(estimate)
    }

    /// Looks up the account again, after its budgets or their ledger have changed.
    pub(super) fn reload_account(&mut self) -> Result<(), Refusal> {
        self.account = self.prompt.with_needed_budgets(account(self.routed, self.candidate)?);
        Ok(())
    }

    /// Refuses hosted tools whose cost has no bound.
    fn check_tools(&self) -> Result<(), BudgetRefusal> {
        let request = &self.prompt.request;
        if request.hosted.iter().any(|tool| tool.max_uses.is_none())
            && let Some(budget) = self.enforced().find(|budget| bill::reserves_in_full(budget))
        {
            return Err(BudgetRefusal::UnboundedTool { budget: budget.resource.clone() });
        }
        if let Some(model) = request.other_models().find(|model| self.bill().price(Some(model)).is_none())
            && let Some(budget) = self.enforced().find(|budget| budget.budget.unit == Unit::Cost)
        {
            return Err(self.no_price(budget, model));
        }
        Ok(())
    }

    /// Recomputes the bound from what is now known about the prompt, the model and the consumer.
    pub(super) fn update_bound(&mut self) {
        let Self { prompt, account, model, .. } = &*self;
        let request = &prompt.request;
        // Agents always offer hosted tools, but rarely use them.
        let usual_uses = || account.usage_stats.tool_uses(QUANTILES[0]).unwrap_or(DEFAULT_TOOL_USES);
        // Completions, embeddings and rerank take several inputs, and the context window limits each input separately.
        let is_one_prompt = !matches!(
            self.routed.call.kind.endpoint(),
            Some(Endpoint::Completions | Endpoint::Embeddings | Endpoint::Rerank)
        );
        let max_tokens = || {
            prompt.max_tokens(model, account).min(if is_one_prompt {
                account.facts.max_prompt()
            } else {
                u64::MAX
            })
        };
        let (tokens, uses) = if self.is_full {
            (max_tokens(), ToolUses::WorstCase)
        } else if self.counts_usage() {
            (max_tokens(), ToolUses::Assumed(if self.is_refined { usual_uses() } else { MAX_TOOL_USES }))
        } else {
            (request.input.saturating_add(request.attachments.tokens), ToolUses::Assumed(0))
        };
        let bound = UsageBound::new(request, [tokens, account.facts.context_window()], uses, &self.bill());
        self.bound = UsageBound {
            searches: bound.searches.billed_by(model),
            has_media: self.bound.has_media,
            ..bound
        };
    }

    /// Whether the input may contain audio or images that have their own price.
    fn may_have_priced_media(&self) -> bool {
        let request = &self.prompt.request;
        self.counts_usage()
            && self.account.price.as_ref().is_some_and(|price| price.prices.rates.modalities.has_input())
            && (self.routed.call.kind == Kind::Realtime
                || request.has_references
                || request.is_continuation
                || bound::may_have_media(&self.routed.call.body))
    }

    fn target(&self) -> Target<'_> {
        let candidate = &self.routed.plan.rule.candidates[self.candidate];
        upstream_request::target(candidate, &self.model, RequestOptions::default())
    }

    /// The endpoint of a model call that produces output tokens.
    fn generating_endpoint(&self) -> Option<Endpoint> {
        self.routed.call.kind.endpoint().filter(|endpoint| endpoint.has_output())
    }

    fn max_response_length(&self) -> u64 {
        let Some(endpoint) = self.generating_endpoint() else { return 0 };
        let peek = &self.routed.call.peek;
        let facts = self.account.facts;
        if !self.limits_output() {
            let typical = || self.account.usage_stats.length(QUANTILES[0]).unwrap_or(0);
            return peek.output_cap.unwrap_or_else(typical);
        }
        let known_max = facts.known_max_output().filter(|_| !self.is_full).unwrap_or(u64::MAX);
        match exchange::enforced_client_cap(endpoint, peek, &self.target()) {
            Some(client_cap) => client_cap.min(known_max),
            None if endpoint == Endpoint::Completions => COMPLETION_DEFAULT,
            None => facts.max_output(),
        }
    }

    /// Whether a cap must be sent to the upstream, because a full reservation needs a guaranteed `max_length`.
    fn needs_cap(&self) -> bool {
        let has_client_cap = |endpoint| {
            exchange::enforced_client_cap(endpoint, &self.routed.call.peek, &self.target()).is_some()
        };
        self.is_full && self.limits_output() && !self.generating_endpoint().is_some_and(has_client_cap)
    }

    fn bill(&self) -> Bill<'_> {
        let plan = self.routed.plan;
        let prices = &plan.config.snapshot.quota.prices;
        let bill = Bill::new(
            RuleCandidate { rule: &plan.rule, candidate: self.candidate },
            &self.account,
            prices,
            plan.terms,
        );
        if matches!(self.routed.call.kind, Kind::BatchLine(_)) { bill.for_batch(&self.model) } else { bill }
    }

    /// The max length of the response, and the cap that the upstream needs to guarantee it.
    pub(crate) fn longest(&self) -> (u64, Option<u64>) {
        (self.max_length, self.needs_cap().then_some(self.max_length))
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
        self.counts_usage() && !self.is_refined
    }

    /// Replaces the cheap bounds of the input with counts.
    pub(super) async fn refine(&mut self, counter: InputCounter) -> Result<(), Refusal> {
        self.is_refined = true;
        let Kind::Model(endpoint) = self.routed.call.kind else { return Ok(()) };
        if self.is_full || !self.counts_usage() || self.routed.call.peek.form.is_some() {
            return Ok(());
        }
        self.prompt.count(self.routed, endpoint, &self.model, &self.account).await?;
        self.update_bound();
        let text = UsageBound {
            input: self.prompt.text_tokens(&self.model, &self.account),
            ..UsageBound::default()
        };
        if self.prompt.is_uncertain() && !self.fits(&self.bound, UNCERTAIN_SHARE) && self.fits(&text, 1) {
            self.prompt.reported = counter(self.routed, self.candidate).await;
        }
        Ok(())
    }

    /// Whether the input of `bound` costs at most `1 / divisor` of what each budget has left.
    fn fits(&self, bound: &UsageBound, divisor: u64) -> bool {
        let mut enforced = self
            .account
            .shares
            .iter()
            .filter(|share| bill::counts_usage(&share.budget) && bill::is_enforced(&share.budget));
        enforced.all(|share| {
            self.bill().max_charge(&share.budget, bound, 0).unwrap_or(0)
                <= quota::unspent(&self.routed.gateway.member, share) / divisor
        })
    }

    /// Returns the reservation sizes to try, in order, by collecting the inputs of [`decision::decide`].
    pub(super) fn decide(&self, stage: Stage) -> ReservationSizes {
        let member = &self.routed.gateway.member;
        let shares = &self.account.shares;
        let demand = Demand {
            max_length: self.max_length,
            is_streamed: self.routed.call.peek.stream,
            limits: match (self.counts_usage(), self.limits_output()) {
                (false, _) => Limited::Requests,
                (true, false) => Limited::Input,
                (true, true) => Limited::Output,
            },
            history: if let Stage::Counted { max_length } = stage {
                Some(self.history(max_length))
            } else {
                None
            },
        };
        let balance = |index: usize, balance| {
            let share = &shares[index];
            bill::is_enforced(&share.budget).then(|| match balance {
                Balance::Leased => share.local_bucket.avail(member.wallet.now()),
                Balance::NodeShare => quota::available(member, share, 0) / member.node_count(),
                Balance::Available => quota::available(member, share, 0),
                Balance::Limit => share.budget.budget.limit,
                Balance::Unspent => quota::unspent(member, share),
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

    fn history(&self, ceiling: u64) -> History {
        let usage_stats = &self.account.usage_stats;
        let [p90, median] = QUANTILES.map(|thousandths| usage_stats.length(thousandths));
        let is_stoppable = self.is_stoppable();
        let request = &self.prompt.request;
        let has_loose_input = self.prompt.is_uncertain()
            || !request.hosted.is_empty()
            || request.attachments.tokens > request.attachments.typical_tokens;
        // A consumer's first few responses may all be short.
        let longest = usage_stats.length(1_000).max(usage_stats.model.length_quantile(QUANTILES[0]));
        let similar = usage_stats.length_by_request_size(self.routed.call.body.len());
        History {
            typical_lengths: [p90, similar.or(median)],
            longest,
            has_uniform_lengths: usage_stats.has_uniform_lengths(),
            has_loose_input,
            ceiling,
            // Some chunks are longer than the average one.
            tokens_in_flight: tokens_in_flight(
                usage_stats.model.rate(),
                usage_stats.model.chunk_tokens() + 1,
            ),
            lead_tokens: lead_tokens(usage_stats.model.rate()),
            min_lead_tokens: self.min_lead_tokens(),
            is_stoppable,
            has_large_reservations: self.has_large_reservations(),
            is_alone: self.is_alone(),
        }
    }

    /// Whether this request or a recent one reserves far more of its budgets than it is likely to use.
    pub(super) fn has_large_reservations(&self) -> bool {
        let large = &self.routed.gateway.large_reservations;
        let is_large =
            !self.is_stoppable() || self.prompt.is_uncertain() || !self.prompt.request.hosted.is_empty();
        // Record this before the reservation is granted. Otherwise streams admitted meanwhile would reserve too little.
        // A dry run, or a request whose input exceeds the balance, will reserve nothing, so it is not recorded.
        if is_large && !self.routed.plan.is_dry_run && self.fits(&self.bound, 1) {
            large.record(self.enforced().filter(|budget| bill::counts_usage(budget)));
        }
        is_large || large.has_recent(self.enforced())
    }

    /// Whether other requests have reserved far more than they use, for another reason than a slow cluster.
    pub(super) fn has_large_competitors(&self) -> bool {
        self.can_grow() && self.has_large_reservations()
    }

    /// The output tokens that the model generates while a slow cluster grants a lease. Zero if the cluster is fast.
    fn min_lead_tokens(&self) -> u64 {
        let lease_time = self.routed.gateway.slow_lease_time().unwrap_or_default();
        let lease_ms = u64::try_from(lease_time.as_millis()).unwrap_or(u64::MAX);
        self.account.usage_stats.model.rate().saturating_mul(lease_ms).div_ceil(1_000)
    }

    /// Whether a reservation can be extended in time. A slow cluster prevents that only near the end of a budget.
    pub(super) fn can_grow(&self) -> bool {
        let min_lead = self.min_lead_tokens();
        if min_lead == 0 {
            return true;
        }
        let (Ok(without_lead), Ok(with_lead)) = (self.amounts(0), self.amounts(min_lead)) else {
            return false;
        };
        self.account.shares.iter().enumerate().all(|(index, share)| {
            let cost = with_lead[index].saturating_sub(without_lead[index]);
            !bill::is_enforced(&share.budget)
                || cost <= quota::unspent(&self.routed.gateway.member, share) / MIN_LEAD_SHARE
        })
    }

    /// Whether no other request on this node has reserved or is waiting for the same budgets.
    pub(super) fn is_alone(&self) -> bool {
        !self
            .account
            .shares
            .iter()
            .any(|share| share.local_bucket.is_held() || share.local_bucket.wanted() > 0)
    }

    /// Whether the gateway will see all billed output as it is generated, can extend its reservation in time, and can stop it.
    fn is_stoppable(&self) -> bool {
        let peek = &self.routed.call.peek;
        let is_visible = self.account.facts.is_stoppable() && !self.prompt.request.has_hidden_output;
        is_visible
            && self.account.learned.is_empty() // Otherwise another model may serve, of which the facts say nothing.
            && self.can_grow()
            && !self.is_full
            && !peek.background
            && (peek.stream || self.can_force_stream())
    }

    fn can_force_stream(&self) -> bool {
        let upstream = self.routed.plan.config.upstream(&self.routed.plan.rule.candidates[self.candidate]);
        self.generating_endpoint().is_some_and(|endpoint| exchange::can_be_gathered(endpoint, &self.target()))
            && upstream
                .is_some_and(|upstream| upstream.capabilities.streaming_support() == StreamingSupport::Yes)
    }

    /// What the journal records for a request with a response of `length`, in case this node crashes.
    pub(crate) fn intent(&self, length: u64) -> Intent {
        let bill = self.bill();
        let output = length.saturating_mul(self.bound.outputs);
        Intent {
            key: Arc::clone(&self.account.key),
            usage: self.bound.total_usage(output),
            cost_nano_usd: bill.max_cost(&self.bound, output).unwrap_or(0),
            prices: bill.price_version_hash(),
        }
    }

    pub(crate) fn amounts(&self, length: u64) -> Result<Amounts, Refusal> {
        let bill = self.bill();
        let output = length.saturating_mul(self.bound.outputs);
        let amount = |Share { budget, .. }: &Share| match bill.max_charge(budget, &self.bound, output) {
            Ok(amount) => Ok(amount),
            Err(AmountError::NoPrice) => Err(self.no_price(budget, &self.model).into()),
            Err(AmountError::ExpressionFailed(reason)) => {
                tracing::warn!(budget = %budget.resource, %reason, "failed to evaluate a budget's cost expression");
                Err(BudgetRefusal::ExpressionFailed { budget: budget.resource.clone() }.into())
            }
        };
        self.account.shares.iter().map(amount).collect()
    }

    fn no_price(&self, budget: &CompiledBudget, model: &str) -> BudgetRefusal {
        let backend = self.bill().candidate.backend.name.to_string();
        BudgetRefusal::NoPrice { budget: budget.resource.clone(), model: model.to_owned(), backend }
    }

    /// The index of the budget with the smallest balance relative to the cost of a max-length response.
    fn scarcest(&self) -> Option<usize> {
        let amounts = self.amounts(self.max_length).ok()?;
        let costs = self.account.shares.iter().zip(amounts).enumerate();
        let enforced = costs.filter(|(_, (share, _))| bill::is_enforced(&share.budget)).map(
            |(index, (share, amount))| {
                let remaining = quota::remaining_uncached(&self.routed.gateway.member, share).amount;
                (index, u128::from(amount), u128::from(remaining))
            },
        );
        enforced
            .max_by_key(|(_, amount, remaining)| amount * 1_000 / (remaining + 1))
            .map(|(index, ..)| index)
    }

    /// Caps a growing response at what the cluster has not spent, if the gateway might stop it too late. A model whose
    /// output rate is unknown might send its whole response at once, and a slow cluster refuses an extension late.
    fn cap_of_growing_response(&self, reserved: u64) -> Option<u64> {
        if self.account.usage_stats.model.has_rate() && self.routed.gateway.slow_lease_time().is_none() {
            return None;
        }
        let unspent = |share: &Share| {
            if bill::is_enforced(&share.budget) {
                quota::unspent(&self.routed.gateway.member, share)
            } else {
                Amount::MAX
            }
        };
        let balances: Amounts = self.account.shares.iter().map(unspent).collect();
        let can_afford = |length| {
            self.amounts(length)
                .unwrap_or_default()
                .iter()
                .zip(&balances)
                .all(|(amount, balance)| amount <= balance)
        };
        (!can_afford(self.max_length)).then(|| longest_affordable(reserved..=self.max_length, can_afford))
    }

    /// Combines a granted reservation with the state that enforces it.
    pub(super) fn activate(
        &self,
        reservation: Reservation,
        ReservationSize { length, control, .. }: ReservationSize,
    ) -> ActiveReservation {
        let account = Arc::clone(&self.account);
        let bound = self.bound;
        let cap = match control {
            OutputControl::Capped => Some(length),
            OutputControl::Growing => self.cap_of_growing_response(length),
            OutputControl::Full => self.needs_cap().then_some(length),
        };
        let max_length = cap.unwrap_or(self.max_length);
        let [reserved, max_length] = [length, max_length].map(|tokens| tokens.saturating_mul(bound.outputs));
        let member = &self.routed.gateway.member;
        let growing = match control {
            OutputControl::Growing => {
                let mut growing = ReservationGrowth::new(member, reserved, max_length, &account.usage_stats);
                growing.wait_tokens = self.min_lead_tokens();
                growing.expected = stream_lease::expect_growth(self, length);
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
        let request = &self.prompt.request;
        let facts = account.facts;
        let unlimited = self.routed.call.peek.output_cap.unwrap_or(facts.max_output());
        let may_reason = facts.may_hide_reasoning() && self.generating_endpoint().is_some();
        ActiveReservation {
            reservation,
            bound,
            choices: request.choices,
            length: reserved,
            max_hidden_output: may_reason.then(|| if self.limits_output() { reserved } else { unlimited }),
            cap,
            growing,
            typical_input: self.prompt.typical_tokens(),
            typical_audio_ms: request.audio.typical_ms,
            counted_input: self.prompt.counted_tokens(),
            features: Features {
                is_full: self.is_full,
                has_unknown_input: self.counts_usage() && self.prompt.is_unknown(),
                is_background: self.routed.call.peek.background,
                is_thread: request.is_thread,
                has_hosted_tools: !request.hosted.is_empty(),
                has_other_models: request.other_models().next().is_some(),
            },
            account,
        }
    }
}
