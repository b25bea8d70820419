//! The cost of a job: a batch or a background response. Its reservation is in the global quota state and not in a
//! node's wallet, so any node can settle it.
//!
//! A *part* of the reservation is the amount that it holds in one budget's bucket.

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
use super::{Admission, AttemptState, meter};
use crate::billing::bill::RuleCandidate;
use crate::quota::usage_stats::UsageStatsRegistry;
use crate::quota::{self, Account, Delivery, Pricing, RequestBucket};
use crate::refusal::budget::{BudgetRefusal, Unavailable};
use crate::refusal::budget_state::BudgetState;

/// A budget with a shorter window is a rate limit.
const MIN_WINDOW_MS: u64 = 3_600_000;

/// The max number of ledger rows of a job. Further responses are added to the row of the requested model.
const MAX_ROWS: usize = 64;

/// The max cost of a job.
#[derive(Clone, Default)]
pub(crate) struct JobCost {
    /// Each budget's bucket, and the amount to reserve from it.
    parts: Vec<(RequestBucket, Amount)>,
    models: Vec<ModelCharge>,
}

/// What is needed to charge a job. It is stored in the replicated state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JobCharges {
    /// The budget's name and the reserved amount, for each part of the reservation.
    parts: Vec<(String, Amount)>,
    pub(crate) models: Vec<ModelCharge>,
}

/// How a job's requests to one model are charged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ModelCharge {
    pub(crate) requested: String,
    upstream: String,
    key: RowKey,
    /// The indexes of the parts that cover the model.
    parts: Vec<usize>,
    /// The row if the usage stays unknown.
    max: Row,
    /// The max output tokens of a background response, if its model may reason without showing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_hidden_output: Option<u64>,
    /// The completion window of a background response, which the response does not repeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    window: Option<String>,
}

/// What a job has cost.
pub(crate) struct JobUsage {
    /// One amount per part.
    pub(crate) actual: Vec<Amount>,
    /// The total of each model.
    pub(crate) totals: Vec<Row>,
    pub(crate) rows: Vec<(RowKey, Row)>,
}

impl JobUsage {
    /// Adds `row` under `key`, or under the key of `model` if there are too many rows.
    fn add_row(&mut self, key: &RowKey, row: &Row, model: &ModelCharge) {
        let key = if self.rows.len() < MAX_ROWS || self.rows.iter().any(|(known, _)| known == key) {
            key
        } else {
            &model.key
        };
        match self.rows.iter_mut().find(|(known, _)| known == key) {
            Some((_, sum)) => sum.merge(row),
            None => self.rows.push((key.clone(), *row)),
        }
    }
}

impl JobCost {
    /// Adds one request, with the most that it can cost each budget.
    pub(crate) fn add_request<'a>(
        &mut self,
        requested: &str,
        upstream: &str,
        parts: impl Iterator<Item = (&'a RequestBucket, Amount)>,
        Intent { key, usage, cost_nano_usd, prices }: &Intent,
    ) {
        let at = self.models.iter().position(|model| model.requested == requested).unwrap_or_else(|| {
            let requested = requested.to_owned();
            let upstream = upstream.to_owned();
            let key = RowKey::clone(key);
            self.models.push(ModelCharge {
                requested,
                upstream,
                key,
                parts: Vec::new(),
                max: Row::default(),
                max_hidden_output: None,
                window: None,
            });
            self.models.len() - 1
        });
        let model = &mut self.models[at];

        let usage = *usage;
        let cost_nano_usd = *cost_nano_usd;
        let prices = *prices;
        let unknown = Row { unknown_requests: 1, unknown_usage: usage, ..Row::default() };
        model.max.merge(&Row { requests: 1, usage, cost_nano_usd, prices, ..unknown });

        for (bucket, amount) in parts.filter(|(bucket, _)| !limits_rate(&bucket.budget)) {
            let known = self
                .parts
                .iter()
                .position(|(known, _)| known.local_bucket.name() == bucket.local_bucket.name());
            let part = known.unwrap_or_else(|| {
                self.parts.push((bucket.clone(), 0));
                self.parts.len() - 1
            });
            let (_, total) = &mut self.parts[part];
            *total = total.saturating_add(amount).min(MAX_AMOUNT);
            if !model.parts.contains(&part) {
                model.parts.push(part);
            }
        }
    }

    /// Keeps the budgets and the ledger row, but reserves nothing.
    pub(crate) fn emptied(mut self) -> Self {
        for (_, amount) in &mut self.parts {
            *amount = 0;
        }
        for model in &mut self.models {
            model.max = Row::default();
        }
        self
    }

    /// The buckets, and the amount to reserve from each.
    pub(crate) fn parts(&self) -> Vec<(BucketName, Amount)> {
        self.parts.iter().map(|(bucket, amount)| (bucket.local_bucket.name().clone(), *amount)).collect()
    }

    pub(crate) fn charges(&self) -> JobCharges {
        let parts = self.parts.iter().map(|(bucket, amount)| (bucket.budget.budget.name.clone(), *amount));
        JobCharges { parts: parts.collect(), models: self.models.clone() }
    }

    /// Removes a part that cannot pay, if each of its models has another budget in the same group of alternatives.
    pub(crate) fn use_alternative(&mut self, refused: usize) -> bool {
        let group =
            |part: usize| self.parts.get(part).and_then(|(bucket, _)| bucket.budget.alternative_group);
        let has_other = |model: &ModelCharge| {
            model.parts.iter().any(|part| *part != refused && group(*part) == group(refused))
        };
        if group(refused).is_none()
            || !self.models.iter().filter(|model| model.parts.contains(&refused)).all(has_other)
        {
            return false;
        }

        self.parts.remove(refused);
        for ModelCharge { parts, .. } in &mut self.models {
            parts.retain(|part| *part != refused);
            for part in parts {
                if *part > refused {
                    *part -= 1;
                }
            }
        }
        true
    }

    /// The refusal by a part. `wait` is set if other requests have reserved what is missing.
    pub(crate) fn refusal(&self, member: &Member, part: usize, wait: Option<Duration>) -> BudgetRefusal {
        let Some((bucket, amount)) = self.parts.get(part) else {
            return BudgetRefusal::Unavailable { budget: None, cause: Unavailable::Rejected };
        };
        let budget_status =
            quota::budget_status_of_key(member, &bucket.budget, &bucket.local_bucket.name().key.0);
        let remaining = quota::remaining_uncached(member, bucket);
        let state =
            Box::new(BudgetState::new(&bucket.budget, *amount, remaining, budget_status.unwrap_or_default()));
        match wait {
            Some(wait) => BudgetRefusal::Contended { state, wait },
            None if *amount > bucket.budget.budget.limit => BudgetRefusal::OverBudget(state),
            None => BudgetRefusal::Exhausted(state),
        }
    }
}

/// Jobs take hours and have their own rate limits at the provider, so the gateway's do not apply.
fn limits_rate(budget: &CompiledBudget) -> bool {
    budget.reservation_mode == ReservationMode::Concurrency
        || match &budget.budget.window {
            Window::Fixed(fixed) => matches!(fixed.every, Period::Second | Period::Minute),
            Window::Rolling(rolling) => rolling.period_ms < MIN_WINDOW_MS,
            Window::Lifetime => false,
        }
}

impl Admission {
    /// The reservation as a job. `None` if a limit needs this node to see the response end.
    pub(crate) fn as_job(&self, requested: &str) -> Option<JobCost> {
        // A job can take over reservations of max cost, and request counts. Token rate limits, limits that charge usage
        // only afterwards, and concurrency limits need the end of the response.
        let is_movable = |RequestBucket { budget, .. }: &RequestBucket| match budget.reservation_mode {
            ReservationMode::MaxCost => budget.budget.unit == Unit::Requests || !limits_rate(budget),
            ReservationMode::OneUnit => budget.budget.unit == Unit::Requests,
            ReservationMode::Concurrency => false,
        };
        let buckets = &self.active.as_ref()?.account.buckets;
        if buckets.iter().all(is_movable) { self.job_cost(requested) } else { None }
    }

    /// The reservation as a job, whatever its limits. `None` if nothing is reserved.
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
        let parts = buckets.map(|(part, bucket)| (bucket, active.reservation.amount(part)));
        let mut cost = JobCost::default();
        cost.add_request(requested, &bill.candidate.model(requested), parts, &intent);
        cost.models[0].max_hidden_output = active.max_hidden_output;
        cost.models[0].window = self.terms.tier.window_percent().map(|_| self.terms.tier.as_str().to_owned());
        Some(cost)
    }

    /// Ends a reservation that a job has replaced. The request still counts toward rate limits.
    pub(crate) fn hand_over(mut self) {
        self.attempt = AttemptState::NotStarted;
        let Some(active) = self.active.take() else { return };
        // Each rate limit is charged 1, and every other budget 0.
        let actual: Charges =
            active.account.buckets.iter().map(|bucket| Amount::from(limits_rate(&bucket.budget))).collect();
        active.reservation.settle(&actual, Arc::clone(&active.account.key), Row::default());
    }
}

/// Adds up the responses of a job.
pub(crate) struct JobMeter<'a> {
    pub(crate) usage_stats: &'a UsageStatsRegistry,
    pub(crate) config: &'a ActiveConfig,
    pub(crate) served_by: RuleCandidate<'a>,
    pub(crate) charges: &'a JobCharges,
    pub(crate) is_batch: bool,
    /// The number of the API key that started the job.
    pub(crate) key: Option<u32>,
}

impl JobCharges {
    /// The usage of a job that the provider never ran.
    pub(crate) fn nothing(&self) -> JobUsage {
        JobUsage {
            actual: vec![0; self.parts.len()],
            totals: vec![Row::default(); self.models.len()],
            rows: Vec::new(),
        }
    }

    /// The usage of a job whose outcome is unknown.
    pub(crate) fn everything(&self) -> JobUsage {
        let rows = self.models.iter().map(|model| (model.key.clone(), model.max)).collect();
        let totals = self.models.iter().map(|model| model.max).collect();
        JobUsage { actual: self.parts.iter().map(|(_, amount)| *amount).collect(), totals, rows }
    }

    /// The index of the model that a response names. A response may have a dated name where the request had an alias.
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
    /// The usage of a background response that has ended after running for `time`. A cancelled one reports none
    /// (OpenAI's API description, `cancelResponse`), so it is charged like a broken stream: what the model writes in
    /// that time, or everything if a budget reserves in full.
    pub(crate) fn background_usage(&self, stats: &ResponseStats, time: Duration) -> JobUsage {
        let budgets = &self.config.snapshot.quota.budgets;
        let mut charged = self.charges.parts.iter().filter_map(|(name, _)| budgets.get(name));
        let is_unreported = stats.usage.is_none() && !stats.free;
        if is_unreported && charged.any(|budget| bill::reserves_in_full(budget)) {
            return self.charges.everything();
        }
        let mut total = self.charges.nothing();
        let hidden_time = if is_unreported && !stats.failed { time } else { Duration::ZERO };
        self.add_with(stats, hidden_time, &mut total);
        total
    }

    /// Adds one response. Each is priced alone, because a long prompt may have a higher price.
    pub(crate) fn add(&self, stats: &ResponseStats, total: &mut JobUsage) {
        self.add_with(stats, Duration::ZERO, total);
    }

    /// `hidden_time` is how long the model may have reasoned without reporting it.
    fn add_with(&self, stats: &ResponseStats, hidden_time: Duration, total: &mut JobUsage) {
        let named = stats.response_model.as_deref().unwrap_or_default();
        let index = self.charges.model_of(named);
        let Some(model) = self.charges.models.get(index) else { return };
        let backend = &self.served_by.rule.candidates[self.served_by.candidate].backend;
        let quota = &self.config.snapshot.quota;
        let pricing = Pricing { prices: &quota.prices, usage_stats: self.usage_stats };
        let account = Account::for_pricing(model.key.clone(), pricing, backend, &model.upstream);
        let tier = TermValue::new(model.window.as_deref().unwrap_or_default());
        let terms = BillingTerms { tier, ..BillingTerms::default() }.billed(stats.terms);
        let bill = Bill::new(self.served_by, &account, &quota.prices, terms);
        let bill = if self.is_batch { bill.for_batch(&model.upstream) } else { bill };

        let typical_input = model.max.usage.input / model.max.requests.max(1);
        let mut counted = meter::count(stats, typical_input);
        let ms = u64::try_from(hidden_time.as_millis()).unwrap_or(u64::MAX);
        // Add what the model usually generates in `hidden_time`, up to its max output.
        let room = model.max_hidden_output.unwrap_or(0).saturating_sub(counted.usage.output);
        let output = (account.usage_stats.model.rate().saturating_mul(ms) / 1_000).min(room);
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
        total.add_row(&charge.key, &charge.main, model);
        for (key, row) in &charge.others {
            total.add_row(key, row, model);
        }
        for part in &model.parts {
            let (name, reserved) = &self.charges.parts[*part];
            let budget = quota.budgets.get(name);
            let actual = budget.and_then(|budget| bill.actual_charge(budget, &row));
            total.actual[*part] =
                actual.map_or(*reserved, |actual| total.actual[*part].saturating_add(actual));
        }
    }
}
