//! The cost of a job: a batch or a background response. Its reservation is in the global quota state and not in a
//! node's wallet, so any node can settle it.
//!
//! A job passes three stages. `JobCost` adds up the most that its requests can cost, which is then reserved.
//! `JobCharges` is stored with the reservation while the provider works. When the job has ended, `JobMeter` prices its
//! responses and adds them up in a `JobUsage`, which settles the reservation.
//!
//! A `Row` has the requests, tokens and cost of one ledger entry, and its `RowKey` says whom they are attributed to.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_api::exchange::ResponseStats;
use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_cluster::member::Member;
use tollgate_config::ActiveConfig;
use tollgate_crds::{CompiledBudget, ReservationMode};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT, Unit};
use tollgate_ratelimit::window::{Period, Window};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::bill::{self, Bill, Outcome};
use super::post_charge::Charges;
use super::{Admission, meter};
use crate::billing::bill::RuleCandidate;
use crate::quota::usage_stats::UsageStatsRegistry;
use crate::quota::{self, Account, Delivery, Pricing, RequestBucket};
use crate::refusal::budget::{BudgetRefusal, Unavailable};
use crate::refusal::budget_state::BudgetState;

/// A budget whose rolling window is shorter than this (one hour) counts as a rate limit.
const MIN_WINDOW_MS: u64 = 3_600_000;

/// The max number of ledger rows of a job. Further responses are added to the row of the requested model.
const MAX_ROWS: usize = 64;

/// The max cost of a job.
#[derive(Clone, Default)]
pub(crate) struct JobCost {
    /// Each budget's bucket, and the amount to reserve from it.
    portions: Vec<(RequestBucket, Amount)>,
    models: Vec<ModelCharge>,
}

/// What is needed to charge a job. It is stored in the replicated state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JobCharges {
    /// The budget's name and the reserved amount, for each portion of the reservation.
    #[serde(rename = "parts")]
    portions: Vec<(String, Amount)>,
    pub(crate) models: Vec<ModelCharge>,
}

/// How a job's requests to one model are charged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ModelCharge {
    /// The model name that the client sent.
    pub(crate) requested: String,
    /// The model name that is sent to the backend.
    upstream: String,
    key: RowKey,
    /// The indexes of the portions that cover the model.
    #[serde(rename = "parts")]
    portions: Vec<usize>,
    /// The most that the job's requests to this model can use. It is charged if the actual usage stays unknown.
    #[serde(with = "super::stored_row")]
    max: Row,
    /// The max output tokens of a background response, if its model may reason without showing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_hidden_output: Option<u64>,
    /// The service tier that a background response requested, if that tier is one of OpenAI's *completion windows*: a
    /// discount for accepting a later result. It has nothing to do with a budget's window. It is stored because it
    /// affects the price, and the provider's response does not repeat it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    window: Option<String>,
}

impl ModelCharge {
    /// The tokens that the model usually generates in `time`, limited to what `seen_output` leaves of its max output.
    fn hidden_output(&self, account: &Account, time: Duration, seen_output: u64) -> u64 {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let tokens_per_second = account.usage_stats.model.rate();
        let max_added = self.max_hidden_output.unwrap_or(0).saturating_sub(seen_output);
        (tokens_per_second.saturating_mul(ms) / 1_000).min(max_added)
    }
}

/// What a job has cost.
pub(crate) struct JobUsage {
    /// The amount to charge for each portion.
    pub(crate) actual: Vec<Amount>,
    /// The total of each model, in the order of `JobCharges::models`.
    pub(crate) totals: Vec<Row>,
    /// The rows to write to the ledger.
    pub(crate) rows: Vec<(RowKey, Row)>,
}

impl JobUsage {
    /// Adds `row` under `key`, or under the key of `model` if there are too many rows.
    fn add_row(&mut self, key: &RowKey, row: &Row, model: &ModelCharge) {
        let has_room = self.rows.len() < MAX_ROWS || self.rows.iter().any(|(known, _)| known == key);
        let key = if has_room { key } else { &model.key };
        match self.rows.iter_mut().find(|(known, _)| known == key) {
            Some((_, sum)) => sum.merge(row),
            None => self.rows.push((key.clone(), *row)),
        }
    }
}

impl JobCost {
    /// Adds one request of the job. `requested` and `upstream` are its model's names at the client and at the backend.
    /// `portions` has the most that it can cost each budget, and the `Intent` has its max usage for the ledger.
    pub(crate) fn add_request<'a>(
        &mut self,
        requested: &str,
        upstream: &str,
        portions: impl Iterator<Item = (&'a RequestBucket, Amount)>,
        Intent { key, usage, cost_nano_usd, prices }: &Intent,
    ) {
        let model = self.find_or_add_model(requested, upstream, key);

        // This row is charged only if the actual usage stays unknown, so it also fills the columns for unknown usage.
        self.models[model].max.merge(&Row {
            requests: 1,
            usage: *usage,
            cost_nano_usd: *cost_nano_usd,
            prices: *prices,
            unknown_requests: 1,
            unknown_usage: *usage,
            ..Row::default()
        });

        for (bucket, amount) in portions {
            if limits_rate(&bucket.budget) {
                continue;
            }
            let portion = self.find_or_add_portion(bucket);
            let (_, total) = &mut self.portions[portion];
            *total = total.saturating_add(amount).min(MAX_AMOUNT);

            let model_portions = &mut self.models[model].portions;
            if !model_portions.contains(&portion) {
                model_portions.push(portion);
            }
        }
    }

    /// Returns the index of the model in `models`.
    fn find_or_add_model(&mut self, requested: &str, upstream: &str, key: &RowKey) -> usize {
        if let Some(index) = self.models.iter().position(|model| model.requested == requested) {
            return index;
        }
        self.models.push(ModelCharge {
            requested: requested.to_owned(),
            upstream: upstream.to_owned(),
            key: key.clone(),
            portions: Vec::new(),
            max: Row::default(),
            max_hidden_output: None,
            window: None,
        });
        self.models.len() - 1
    }

    /// Returns the index of the bucket's portion. A new portion starts with an amount of 0.
    fn find_or_add_portion(&mut self, bucket: &RequestBucket) -> usize {
        let name = bucket.local_bucket.name();
        if let Some(index) = self.portions.iter().position(|(known, _)| known.local_bucket.name() == name) {
            return index;
        }
        self.portions.push((bucket.clone(), 0));
        self.portions.len() - 1
    }

    /// Sets all amounts to 0, and keeps the budgets and the ledger keys. `jobs::unreserved` uses such a job, which
    /// reserves nothing, to charge usage that has already happened.
    pub(crate) fn emptied(mut self) -> Self {
        for (_, amount) in &mut self.portions {
            *amount = 0;
        }
        for model in &mut self.models {
            model.max = Row::default();
        }
        self
    }

    /// Gives an [emptied](Self::emptied) cost the budgets and the ledger key of `account`.
    pub(crate) fn move_to(&mut self, account: &Account) {
        let buckets = account.buckets.iter().filter(|bucket| !limits_rate(&bucket.budget));
        self.portions = buckets.map(|bucket| (bucket.clone(), 0)).collect();
        for model in &mut self.models {
            model.key = RowKey::clone(&account.key);
            model.portions = (0..self.portions.len()).collect();
        }
    }

    /// The buckets, and the amount to reserve from each.
    pub(crate) fn portions(&self) -> Vec<(BucketName, Amount)> {
        self.portions.iter().map(|(bucket, amount)| (bucket.local_bucket.name().clone(), *amount)).collect()
    }

    /// What to store with the reservation, so that any node can settle the job.
    pub(crate) fn charges(&self) -> JobCharges {
        let portions =
            self.portions.iter().map(|(bucket, amount)| (bucket.budget.budget.name.clone(), *amount));
        JobCharges { portions: portions.collect(), models: self.models.clone() }
    }

    /// Tries to do without the portion at index `refused`, whose budget cannot pay. Returns whether it was removed.
    ///
    /// Budgets can form a group of alternatives, of which only one has to pay. The portion is removed if every model
    /// that it covers is also covered by another budget of its group.
    pub(crate) fn use_alternative(&mut self, refused: usize) -> bool {
        let group_of = |portion: usize| {
            self.portions.get(portion).and_then(|(bucket, _)| bucket.budget.alternative_group)
        };
        let Some(group) = group_of(refused) else { return false };
        for model in self.models.iter().filter(|model| model.portions.contains(&refused)) {
            let has_alternative =
                model.portions.iter().any(|portion| *portion != refused && group_of(*portion) == Some(group));
            if !has_alternative {
                return false;
            }
        }

        // Removing the portion lowers the indexes of the later portions by one.
        self.portions.remove(refused);
        for ModelCharge { portions, .. } in &mut self.models {
            portions.retain(|portion| *portion != refused);
            for portion in portions {
                if *portion > refused {
                    *portion -= 1;
                }
            }
        }
        true
    }

    /// The refusal for the client when the budget of `portion` cannot pay. `wait` is set if the missing quota is only
    /// leased to nodes or regions, so that a retry after that time may succeed.
    pub(crate) fn refusal(&self, member: &Member, portion: usize, wait: Option<Duration>) -> BudgetRefusal {
        let Some((bucket, amount)) = self.portions.get(portion) else {
            return BudgetRefusal::Unavailable { budget: None, cause: Unavailable::Rejected };
        };
        let budget_status =
            quota::budget_status_of_key(member, &bucket.budget, &bucket.local_bucket.name().key.0);
        let remaining = quota::remaining_uncached(member, bucket);
        let state = Box::new(BudgetState::new(bucket, *amount, remaining, budget_status.unwrap_or_default()));
        match wait {
            Some(wait) => BudgetRefusal::Contended { state, wait },
            None if *amount > bucket.budget.budget.limit => BudgetRefusal::OverBudget(state),
            None => BudgetRefusal::Exhausted(state),
        }
    }
}

/// Whether the budget is a rate limit or a concurrency limit. A job reserves nothing from such a budget, because it
/// takes hours and the provider has separate rate limits for it.
fn limits_rate(budget: &CompiledBudget) -> bool {
    budget.reservation_mode == ReservationMode::Concurrency
        || match &budget.budget.window {
            Window::Fixed(fixed) => matches!(fixed.every, Period::Second | Period::Minute),
            Window::Rolling(rolling) => rolling.period_ms < MIN_WINDOW_MS,
            Window::Lifetime => false,
        }
}

impl Admission {
    /// Converts this request's reservation into the cost of a job. Returns `None` if nothing is reserved, or if one of
    /// the budgets needs this node to see the response end.
    pub(crate) fn as_job(&self, requested: &str) -> Option<JobCost> {
        // A job can take over any request count, and the max cost in a budget that is not a rate limit. It cannot take
        // over a token rate limit, a concurrency limit, or a budget that reserves one unit and charges the usage
        // afterwards.
        let is_movable = |RequestBucket { budget, .. }: &RequestBucket| match budget.reservation_mode {
            ReservationMode::MaxCost => budget.budget.unit == Unit::Requests || !limits_rate(budget),
            ReservationMode::OneUnit => budget.budget.unit == Unit::Requests,
            ReservationMode::Concurrency => false,
        };
        let buckets = &self.active.as_ref()?.account.buckets;
        if buckets.iter().all(is_movable) { self.job_cost(requested) } else { None }
    }

    /// Like `as_job`, but does not check that a job can take over every budget. Returns `None` if nothing is reserved.
    pub(crate) fn job_cost(&self, requested: &str) -> Option<JobCost> {
        let active = self.active.as_ref()?;
        let bill = Bill::new(
            RuleCandidate { rule: &self.rule, candidate: self.candidate },
            &active.account,
            &self.config.snapshot.quota.prices,
            self.terms,
        );
        let intent = Intent {
            key: Arc::clone(&active.account.key),
            usage: active.bound.total_usage(active.length),
            cost_nano_usd: bill.max_cost(&active.bound, active.length).unwrap_or(0),
            prices: bill.price_version_hash(),
        };
        let buckets = active.account.buckets.iter().enumerate();
        let portions = buckets.map(|(portion, bucket)| (bucket, active.reservation.amount(portion)));
        let mut cost = JobCost::default();
        cost.add_request(requested, &bill.candidate.model(requested), portions, &intent);

        // `add_request` has added the job's only model.
        let model = &mut cost.models[0];
        model.max_hidden_output = active.max_hidden_output;
        let is_completion_window = self.terms.tier.window_percent().is_some();
        if is_completion_window {
            model.window = Some(self.terms.tier.as_str().to_owned());
        }
        Some(cost)
    }

    /// Ends a reservation that the job from `as_job` has replaced. The request still counts toward rate limits.
    pub(crate) fn hand_over(mut self) {
        // Taking the reservation leaves nothing for `Admission::drop` to charge.
        let Some(active) = self.active.take() else { return };
        // `as_job` allows only rate limits that count requests, so each is charged 1. The other budgets are charged 0
        // now, and their actual amounts when the job is settled.
        let charge_now = |bucket: &RequestBucket| Amount::from(limits_rate(&bucket.budget));
        let actual: Charges = active.account.buckets.iter().map(charge_now).collect();
        active.reservation.settle(&actual, Arc::clone(&active.account.key), Row::default());
    }
}

/// Adds up the responses of a job.
pub(crate) struct JobMeter<'a> {
    pub(crate) usage_stats: &'a UsageStatsRegistry,
    pub(crate) config: &'a ActiveConfig,
    /// The route rule and the backend that ran the job.
    pub(crate) served_by: RuleCandidate<'a>,
    pub(crate) charges: &'a JobCharges,
    pub(crate) is_batch: bool,
    /// Which of the backend's API keys started the job.
    pub(crate) key: Option<u32>,
}

impl JobCharges {
    /// Zero usage. It is the usage of a job that the provider never ran, and the start value for adding up responses.
    pub(crate) fn nothing(&self) -> JobUsage {
        JobUsage {
            actual: vec![0; self.portions.len()],
            totals: vec![Row::default(); self.models.len()],
            rows: Vec::new(),
        }
    }

    /// The whole reservation as usage. It is charged for a job whose outcome is unknown.
    pub(crate) fn everything(&self) -> JobUsage {
        let rows = self.models.iter().map(|model| (model.key.clone(), model.max)).collect();
        let totals = self.models.iter().map(|model| model.max).collect();
        JobUsage { actual: self.portions.iter().map(|(_, amount)| *amount).collect(), totals, rows }
    }

    /// The index of the model that a response names. The names need not be equal: a request for `gpt-4o` may be
    /// answered by `gpt-4o-2024-08-06`.
    fn model_of(&self, named: &str) -> usize {
        // The longest common prefix wins. On a tie, a model whose whole name is that prefix is preferred.
        let likeness = |ModelCharge { upstream, .. }: &ModelCharge| {
            let common = upstream.bytes().zip(named.bytes()).take_while(|(one, other)| one == other).count();
            (common, common == upstream.len())
        };
        (0..self.models.len()).max_by_key(|index| likeness(&self.models[*index])).unwrap_or(0)
    }
}

impl JobMeter<'_> {
    /// The usage of a background response that has ended after running for `time`.
    ///
    /// A cancelled response reports no usage (OpenAI's API description, `cancelResponse`). It is charged the output
    /// that the model usually generates in `time`. If one of its budgets is configured to reserve the worst case, it is
    /// charged the whole reservation instead.
    pub(crate) fn background_usage(&self, stats: &ResponseStats, time: Duration) -> JobUsage {
        let budgets = &self.config.snapshot.quota.budgets;
        let mut job_budgets = self.charges.portions.iter().filter_map(|(name, _)| budgets.get(name));
        // A `free` response only counts tokens, and has no usage to report.
        let is_unreported = stats.usage.is_none() && !stats.free;
        if is_unreported && job_budgets.any(|budget| bill::reserves_in_full(budget)) {
            return self.charges.everything();
        }
        let mut total = self.charges.nothing();
        // Output is estimated from the time only if the response neither reported its usage nor failed.
        let hidden_time = if is_unreported && !stats.failed { time } else { Duration::ZERO };
        self.add_response(stats, hidden_time, &mut total);
        total
    }

    /// Adds one response. Each is priced alone, because a long prompt may have a higher price.
    pub(crate) fn add(&self, stats: &ResponseStats, total: &mut JobUsage) {
        self.add_response(stats, Duration::ZERO, total);
    }

    /// Prices one response and adds it to `total`. `hidden_time` is how long the model may have generated output that
    /// the response does not report.
    fn add_response(&self, stats: &ResponseStats, hidden_time: Duration, total: &mut JobUsage) {
        let named = stats.response_model.as_deref().unwrap_or_default();
        let index = self.charges.model_of(named);
        let Some(model) = self.charges.models.get(index) else { return };
        let backend = &self.served_by.rule.candidates[self.served_by.candidate].backend;
        let quota = &self.config.snapshot.quota;
        let pricing = Pricing { prices: &quota.prices, usage_stats: self.usage_stats };
        let account = Account::for_pricing(model.key.clone(), pricing, backend, &model.upstream);
        // The terms that the response reports decide the price. It reports the default tier for a completion window, so
        // the stored window is applied. An empty name is the default tier.
        let tier = TermValue::new(model.window.as_deref().unwrap_or_default());
        let terms = BillingTerms { tier, ..BillingTerms::default() }.billed(stats.terms);
        let bill = Bill::new(self.served_by, &account, &quota.prices, terms);
        let bill = if self.is_batch { bill.for_batch() } else { bill };

        // If the response does not report its input, the average of the model's reserved input is assumed.
        let typical_input = model.max.usage.input / model.max.requests.max(1);
        let mut counted = meter::count(stats, typical_input);

        let output = model.hidden_output(&account, hidden_time, counted.usage.output);
        counted.usage = counted.usage.plus(Usage { output, total: output, ..Usage::default() });

        let charge = bill.charge(&Outcome {
            counted,
            details: &stats.details,
            model: stats.response_model.as_deref(),
            delivery: Delivery { key: self.key, has_spilled: false },
            assumed_audio_ms: 0,
            has_other_models: false,
        });
        let row = charge.total();
        total.totals[index].merge(&row);
        // The ledger gets one row for the main model, and one for each other model that the response has used.
        total.add_row(&charge.key, &charge.main, model);
        for (key, row) in &charge.others {
            total.add_row(key, row, model);
        }

        for &portion in &model.portions {
            let (name, reserved) = &self.charges.portions[portion];
            let amount = quota.budgets.get(name).and_then(|budget| bill.actual_charge(budget, &row));
            total.actual[portion] = match amount {
                Some(amount) => total.actual[portion].saturating_add(amount),
                // The amount is unknown, for example because the budget was deleted or its cost expression failed. The
                // portion's reservation is charged instead. It covers the whole job, so it replaces the sum so far.
                None => *reserved,
            };
        }
    }
}
