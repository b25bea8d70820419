//! Estimates the max cost of a request at one candidate. The body size gives a cheap upper bound on the input. The
//! tokens are counted only if that bound is too high for a budget.
//!
//! A *candidate* is one of the backends in the request's route rule. A *hosted tool* is one that the provider runs
//! and bills, such as web search. A *cap* is a max output length that is sent to the upstream. An *enforced* budget can
//! refuse requests. It is *ample* if it has far more left than the request's max cost, and *scarce* otherwise.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_api::bound;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::{self, Target};
use tollgate_crds::CompiledBudget;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::unit::Unit;
use tollgate_runtime::compute::Effort;

use super::decision::Amounts;
use super::prompt::Prompt;
use crate::billing::account::account;
use crate::billing::bill::RuleCandidate;
use crate::billing::bill::{self, AmountError, Bill, WorstCase};
use crate::billing::usage_bound::{ToolUses, UsageBound};
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::upstream_request::{self, InputCounter, RequestOptions};
use crate::quota::{self, Account, RequestBucket};
use crate::refusal::Refusal;
use crate::refusal::budget::BudgetRefusal;

/// The quantiles of response length that size a reservation, in thousandths.
pub(super) const P90: u64 = 900;
pub(super) const MEDIAN: u64 = 500;
/// The assumed number of calls to a hosted tool that has no `max_uses`, while budgets are ample. Providers document no
/// limit, but models rarely make more calls.
const MAX_TOOL_USES: u64 = 10;
/// The assumed number of calls under a scarce budget, until the consumer's responses have shown the usual number.
const DEFAULT_TOOL_USES: u64 = 1;
/// The default `max_tokens` of legacy completions, according to OpenAI's API description.
const COMPLETION_DEFAULT: u64 = 16;
/// The provider is asked to count a prompt of uncertain size if its bound takes more than 1/N of a balance.
const UNCERTAIN_DIVISOR: u64 = 8;
/// An input whose bound takes at most 1/N of every balance is not worth loading a tokenizer.
const NEGLIGIBLE_INPUT_DIVISOR: u64 = 500;
/// The divisor for `fits` that allows all of a balance.
pub(super) const WHOLE_BALANCE: u64 = 1;

/// How well the size of the input is known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Bounded by the size of the body, which is cheap.
    UpperBound,
    /// Counted with a tokenizer, where that is possible.
    Counted {
        /// A ceiling on the sizes to try, in addition to `CostEstimate::max_length`. It is lowered when the cluster
        /// refuses a longer one, because the balance is lower than this node believed.
        max_length: u64,
    },
}

/// The price of a request with a response of one length.
pub(crate) struct Quote {
    /// The max charge to each budget, in the order of the account's buckets.
    pub(crate) amounts: Amounts,
    /// What the journal records, in case this node crashes.
    pub(crate) intent: Intent,
}

/// The most that a request can cost at one backend.
pub(crate) struct CostEstimate<'a> {
    pub(super) routed: Routed<'a>,
    pub(super) candidate: usize,
    /// The model name that is sent to the upstream.
    pub(super) model: Cow<'a, str>,
    pub(crate) account: Arc<Account>,
    /// What is known about the request's input.
    pub(super) prompt: Prompt,
    /// The most that the request can use, apart from the output that `max_length` limits.
    pub(super) bound: UsageBound,
    /// The max length of one response, in tokens.
    pub(super) max_length: u64,
    /// Whether a budget is configured to reserve the worst case, which is called a *full* reservation.
    pub(super) is_full: bool,
    /// Whether `refine` has run, which happens only if the cheap upper bound was not reserved.
    is_refined: bool,
}

impl<'a> CostEstimate<'a> {
    pub(super) async fn new(routed: Routed<'a>, candidate: usize) -> Result<Self, Refusal> {
        let own_account = account(routed, candidate, &[])?;
        let call = routed.call;
        let measure = || Prompt::new(routed, &own_account);
        let prompt = call.memory.owner().run_sized(Effort::Skim, call.body.len(), measure).await;
        let other_models = budgeted_models(routed, &prompt)?;
        let account =
            if other_models.is_empty() { own_account } else { account(routed, candidate, &other_models)? };
        let account = account.with_needed_budgets(prompt.uses_other_models() || !other_models.is_empty());
        let mut estimate = Self {
            routed,
            candidate,
            model: routed.plan.rule.candidates[candidate].model(routed.call.model.name()),
            is_full: account.buckets.iter().any(|bucket| bill::reserves_in_full(&bucket.budget)),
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

    /// Looks up the account again, after its budgets or the wallet that pays for them have changed.
    pub(super) fn reload_account(&mut self) -> Result<(), Refusal> {
        let other_models = budgeted_models(self.routed, &self.prompt)?;
        let uses_other_models = self.prompt.uses_other_models() || !other_models.is_empty();
        self.account =
            account(self.routed, self.candidate, &other_models)?.with_needed_budgets(uses_other_models);
        Ok(())
    }

    /// Refuses a request whose cost has no bound: a hosted tool without `max_uses` under a full reservation, or a
    /// further model without a price under a cost budget.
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
        // Agents offer hosted tools in every request but rarely use them, so this consumer's history is a better guide.
        let usual_uses = || account.usage_stats.tool_uses(P90).unwrap_or(DEFAULT_TOOL_USES);
        // Completions, embeddings and rerank take several inputs, and the context window limits each input separately.
        let is_one_prompt = !matches!(
            self.routed.call.kind.endpoint(),
            Some(Endpoint::Completions | Endpoint::Embeddings | Endpoint::Rerank)
        );
        let max_prompt = if is_one_prompt { account.facts.max_prompt() } else { u64::MAX };
        let max_tokens = || prompt.max_tokens(model, account).min(max_prompt);
        // The input tokens and the hosted tool calls to assume. If no enforced budget counts usage, a rough value is
        // enough.
        let (tokens, uses) = if self.is_full {
            (max_tokens(), ToolUses::WorstCase)
        } else if self.counts_usage() {
            (max_tokens(), ToolUses::Assumed(if self.is_refined { usual_uses() } else { MAX_TOOL_USES }))
        } else {
            (request.input.saturating_add(request.attachments.tokens), ToolUses::Assumed(0))
        };
        let bound = UsageBound::new(request, [tokens, account.facts.context_window()], uses, &self.bill());
        // Models differ in how they bill searches. `has_media` was found once, in `new`, and is kept.
        let mut searches = bound.searches.billed_by(model);
        if let Some(percent) = self.bill().preview_search_percent().filter(|_| searches.web > 0)
            && tollgate_api::searches::has_preview_tool(&self.routed.call.body)
        {
            searches.web = searches.web.saturating_mul(percent).div_ceil(100);
        }
        self.bound = UsageBound { searches, has_media: self.bound.has_media, ..bound };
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

    pub(super) fn target(&self) -> Target<'_> {
        let candidate = &self.routed.plan.rule.candidates[self.candidate];
        upstream_request::target(candidate, &self.model, &self.account.rules, RequestOptions::default())
    }

    /// The endpoint of a model call that produces output tokens.
    pub(super) fn generating_endpoint(&self) -> Option<Endpoint> {
        self.routed.call.kind.endpoint().filter(|endpoint| endpoint.has_output())
    }

    fn max_response_length(&self) -> u64 {
        let Some(endpoint) = self.generating_endpoint() else { return 0 };
        let peek = &self.routed.call.peek;
        let facts = self.account.facts;
        if !self.limits_output() {
            // No budget depends on the length, so a typical one is enough.
            let typical = || self.account.usage_stats.length(P90).unwrap_or(0);
            return peek.output_cap.unwrap_or_else(typical);
        }
        // The catalog's max output may lower the client's cap, except in a full reservation, which relies only on a
        // limit that the upstream enforces.
        let known_max = if self.is_full { u64::MAX } else { facts.known_max_output().unwrap_or(u64::MAX) };
        match exchange::enforced_client_cap(endpoint, peek, &self.target()) {
            Some(client_cap) => client_cap.min(known_max),
            None if endpoint == Endpoint::Completions => COMPLETION_DEFAULT,
            None => facts.max_output(),
        }
    }

    /// Whether a cap must be sent to the upstream, because a full reservation needs a guaranteed `max_length`.
    pub(super) fn needs_cap(&self) -> bool {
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
        if matches!(self.routed.call.kind, Kind::BatchLine(_)) { bill.for_batch() } else { bill }
    }

    /// The max length of the response, and the cap that the upstream needs to guarantee it.
    pub(crate) fn longest(&self) -> (u64, Option<u64>) {
        (self.max_length, self.needs_cap().then_some(self.max_length))
    }

    pub(super) fn enforced(&self) -> impl Iterator<Item = &CompiledBudget> {
        self.account.buckets.iter().map(|bucket| &*bucket.budget).filter(|budget| bill::is_enforced(budget))
    }

    /// Whether an enforced budget counts usage, not just requests.
    pub(super) fn counts_usage(&self) -> bool {
        self.enforced().any(bill::counts_usage)
    }

    /// Whether an enforced budget limits the length of the response.
    pub(super) fn limits_output(&self) -> bool {
        self.generating_endpoint().is_some() && self.account.buckets.iter().any(bill::limits_output)
    }

    /// Whether counting the input tokens could lower the estimate.
    pub(super) fn can_refine(&self) -> bool {
        self.counts_usage() && !self.is_refined
    }

    /// Replaces the cheap bounds of the input with counts. `counter` asks the provider for its count, which takes
    /// effect when the caller next calls `update_bound`.
    pub(super) async fn refine(&mut self, counter: InputCounter) -> Result<(), Refusal> {
        self.is_refined = true;
        let Kind::Model(endpoint) = self.routed.call.kind else { return Ok(()) };
        // Counting is of no use for a full reservation or if no budget counts usage. A multipart form is not counted.
        if self.is_full || !self.counts_usage() || self.routed.call.peek.form.is_some() {
            return Ok(());
        }
        // Loading the tokenizer would delay the request by more than a round trip between regions.
        if !bound::is_tokenizer_loaded(&self.model) && self.fits(&self.bound, NEGLIGIBLE_INPUT_DIVISOR) {
            return Ok(());
        }
        self.prompt.count(self.routed, endpoint, &self.model, &self.account).await?;
        self.update_bound();
        let text = UsageBound {
            input: self.prompt.text_tokens(&self.model, &self.account),
            ..UsageBound::default()
        };
        // Asking the provider costs a round trip. It is worthwhile only if the uncertain bound takes a large part of a
        // budget, and the budgets can pay at least for the text.
        if self.prompt.is_uncertain()
            && !self.fits(&self.bound, UNCERTAIN_DIVISOR)
            && self.fits(&text, WHOLE_BALANCE)
        {
            self.prompt.reported = counter(self.routed, self.candidate).await;
        }
        Ok(())
    }

    /// Whether the input of `bound` costs at most `1 / divisor` of what each budget has left.
    pub(super) fn fits(&self, bound: &UsageBound, divisor: u64) -> bool {
        let mut enforced = self
            .account
            .buckets
            .iter()
            .filter(|bucket| bill::counts_usage(&bucket.budget) && bill::is_enforced(&bucket.budget));
        let bill = self.bill();
        let without_output = bill.worst_case(bound, 0);
        enforced.all(|bucket| {
            let input_cost = bill.max_charge(bucket, &without_output).unwrap_or(0);
            input_cost <= quota::unspent(&self.routed.gateway.member, bucket) / divisor
        })
    }

    /// Prices the request with a response of `length` tokens.
    pub(crate) fn quote(&self, length: u64) -> Result<Quote, Refusal> {
        let bill = self.bill();
        // A request can have several outputs of this length, for example one for each choice.
        let output = length.saturating_mul(self.bound.outputs);
        let worst_case = bill.worst_case(&self.bound, output);
        let intent = Intent {
            key: Arc::clone(&self.account.key),
            usage: self.bound.total_usage(output),
            cost_nano_usd: worst_case.cost.unwrap_or(0),
            prices: bill.price_version_hash(),
        };
        Ok(Quote { amounts: self.charges(&bill, &worst_case)?, intent })
    }

    /// Like [`Quote::amounts`], for comparing lengths.
    pub(crate) fn amounts(&self, length: u64) -> Result<Amounts, Refusal> {
        let bill = self.bill();
        self.charges(&bill, &bill.worst_case(&self.bound, length.saturating_mul(self.bound.outputs)))
    }

    fn charges(&self, bill: &Bill<'_>, worst_case: &WorstCase<'_>) -> Result<Amounts, Refusal> {
        let amount = |bucket @ RequestBucket { budget, .. }: &RequestBucket| match bill
            .max_charge(bucket, worst_case)
        {
            Ok(amount) => Ok(amount),
            Err(AmountError::NoPrice) => Err(self.no_price(budget, &self.model).into()),
            Err(AmountError::ExpressionFailed(reason)) => {
                tracing::warn!(budget = %budget.resource, %reason, "failed to evaluate a budget's cost expression");
                Err(BudgetRefusal::ExpressionFailed { budget: budget.resource.clone() }.into())
            }
        };
        self.account.buckets.iter().map(amount).collect()
    }

    fn no_price(&self, budget: &CompiledBudget, model: &str) -> BudgetRefusal {
        let backend = self.bill().candidate.backend.name.to_string();
        BudgetRefusal::NoPrice { budget: budget.resource.clone(), model: model.to_owned(), backend }
    }
}

/// The models inside the request that may come under budgets of their own.
fn budgeted_models(Routed { plan, .. }: Routed<'_>, prompt: &Prompt) -> Result<Vec<String>, Refusal> {
    if !plan.config.snapshot.quota.budgets.uses_model() {
        return Ok(Vec::new());
    }
    prompt.request.check_models_are_listed().map_err(Refusal::Malformed)?;
    // A Realtime session names its models in earlier events, so they are only in the plan.
    let mut models: Vec<String> = prompt.request.other_models().map(str::to_owned).collect();
    models.extend(plan.other_models.iter().cloned());
    models.sort_unstable();
    models.dedup();
    Ok(models)
}
