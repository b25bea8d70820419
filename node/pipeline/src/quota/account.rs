//! The budgets, price and ledger row that a request is charged to.
//!
//! An `Account` here is the gateway's own record of how to charge a request. The ledger's `Account` column is something
//! else: the account at the provider that receives the bill.

use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_api::model_rules::ModelRules;
use tollgate_crds::{Backend, BudgetRequest, ModelFacts, Price, PriceOrigin, PriceTable};
use tollgate_identity::consumer::{ANONYMOUS, key_name};
use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::price::UsageBounds;
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource};
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::unit::Unit;

use super::request_buckets::RequestBuckets;
use crate::quota::usage_stats::{LearnedPrice, UsageStats, UsageStatsRegistry};

/// A token and search count that is large enough to have a non-zero cost at any non-zero price.
const LARGE_COUNT: u64 = 1 << 40;

/// How a request is recorded in the ledger.
#[derive(Clone, Copy)]
pub(crate) struct RowContext<'a> {
    /// The hour of the ledger row, counted from the Unix epoch.
    pub hour: u32,
    /// This node's region. It is `None` as long as the cluster uses an older data format, whose rows have only the
    /// consumer, the model and the backend.
    pub region: Option<&'a str>,
    /// Fallback prices do not apply to MCP tools and HTTPRoutes.
    pub(crate) is_model_call: bool,
}

/// How a request is charged. Shared by requests with the same consumer, key, model and backend.
#[derive(Clone)]
pub(crate) struct Account {
    /// The budgets that the request is charged to, each with its local bucket.
    pub(crate) buckets: Arc<RequestBuckets>,
    /// All budgets that cover the request. `buckets` is the same, except that it omits the cost budgets if the model is
    /// free.
    pub(crate) covering: Arc<RequestBuckets>,
    /// All budgets, if `buckets` lacks some: those that their homes have counted, or that a cache hit does not use.
    reported: Option<Arc<RequestBuckets>>,
    /// `None` if the model has no known price.
    pub price: Option<Arc<Price>>,
    /// What the model catalog knows about the model, apart from its price.
    pub facts: ModelFacts,
    /// What the model accepts in a request.
    pub(crate) rules: Arc<ModelRules>,
    /// The ledger row of a request that gets no response.
    pub key: Arc<RowKey>,
    /// A cache of the prices and ledger rows that this account's responses were billed with. Responses that are billed
    /// alike share one `RowKey`, so that their row is found without comparing strings.
    pub(crate) billings: Arc<Mutex<Vec<Arc<Billing>>>>,
    pub(crate) usage_stats: UsageStats,
    /// The token prices that were learned from responses that cost more than expected.
    pub(crate) learned: Arc<LearnedPrice>,
}

/// The price and the ledger row of the responses that have the same model and circumstances.
pub(crate) struct Billing {
    /// The model that the response names.
    pub(crate) model: Option<Box<str>>,
    pub(crate) circumstances: Circumstances,
    pub(crate) price: Option<Arc<Price>>,
    pub(crate) source: PriceSource,
    pub(crate) key: Arc<RowKey>,
}

/// What decides how a response is billed, apart from its model.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Circumstances {
    pub(crate) delivery: Delivery,
    /// The response states what the provider has charged for it.
    pub(crate) has_stated_charge: bool,
    /// The request was served by capacity that is paid for in advance, and not by tokens.
    pub(crate) is_provisioned: bool,
    /// The request has named fallback models, so the response's model has its own price.
    pub(crate) has_other_models: bool,
}

/// How an attempt has reached the provider.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delivery {
    /// Which of the backend's API keys was used.
    pub(crate) key: Option<u32>,
    /// Azure has passed it from a provisioned deployment to one that is billed by tokens.
    pub(crate) has_spilled: bool,
}

/// What a request's cost is estimated from.
#[derive(Clone, Copy)]
pub(crate) struct Pricing<'a> {
    pub(crate) prices: &'a PriceTable,
    pub(crate) usage_stats: &'a UsageStatsRegistry,
}

impl Account {
    pub(super) fn new(
        covering: Arc<RequestBuckets>,
        Pricing { prices, usage_stats }: Pricing<'_>,
        request: &BudgetRequest<'_>,
        row: RowContext<'_>,
    ) -> Self {
        let backend = &request.candidate.backend;
        let model = request.upstream_model();
        let day = row.hour / 24;
        // A provisional price is the fallback price, which applies only to models.
        let price =
            prices.find(backend, &model, day).filter(|price| row.is_model_call || !price.is_provisional());
        let consumer = request.consumer.map_or(ANONYMOUS, |consumer| &consumer.full_name);
        let mut key = row_key(consumer, request, row);
        if row.is_model_call {
            // Add the columns for the provider's bill. The API key is not known yet, so it is `None`.
            key = key.billed(Some(&backend.account(None)), &model, source_of(price.as_deref()));
        }
        Self {
            buckets: charged(&covering, price.as_deref()),
            covering,
            reported: None,
            facts: prices.facts(backend, &model, day),
            rules: Arc::new(prices.rules(backend, &model, day)),
            key: Arc::new(key),
            billings: Arc::default(),
            usage_stats: usage_stats.get(consumer, &model),
            learned: usage_stats.learned_price((
                &backend.name,
                &model,
                price.as_ref().map(|price| &price.version),
            )),
            price,
        }
    }

    /// An account without budgets, for pricing usage that was admitted elsewhere. It uses the model's statistics across
    /// all consumers, which are kept under the empty consumer name.
    pub(crate) fn for_pricing(
        key: RowKey,
        Pricing { prices, usage_stats }: Pricing<'_>,
        backend: &Backend,
        model: &str,
    ) -> Self {
        let price = prices.find(backend, model, key.hour / 24);
        Self {
            buckets: Arc::default(),
            covering: Arc::default(),
            reported: None,
            facts: prices.facts(backend, model, key.hour / 24),
            rules: Arc::new(prices.rules(backend, model, key.hour / 24)),
            key: Arc::new(key),
            billings: Arc::default(),
            usage_stats: usage_stats.get("", model),
            learned: usage_stats.learned_price((
                &backend.name,
                model,
                price.as_ref().map(|price| &price.version),
            )),
            price,
        }
    }

    /// Replaces the budgets.
    pub(super) fn covered_by(self, covering: Arc<RequestBuckets>) -> Self {
        Self { buckets: charged(&covering, self.price.as_deref()), covering, ..self }
    }

    /// Returns a copy for a request that brings the client's own provider credential. Its ledger row names the client's
    /// account at the provider instead of the gateway's.
    pub(crate) fn for_client(&self, backend: &Backend) -> Self {
        let model = self.key.value(Column::BilledModel);
        let source = source_of(self.price.as_deref());
        let key = Arc::new(self.key.billed(Some(&backend.client_account()), model, source));
        Self { key, billings: Arc::default(), ..self.clone() }
    }

    /// Returns a copy for a request that the response cache answers. Only limits on requests apply, and its ledger row
    /// names no account at a provider.
    pub(crate) fn for_cache_hit(&self) -> Self {
        let counts_requests = |index: &usize| self.covering[*index].budget.budget.unit == Unit::Requests;
        let buckets = Arc::new(self.covering.only((0..self.covering.len()).filter(counts_requests)));
        Self {
            covering: Arc::clone(&buckets),
            buckets,
            reported: Some(Arc::clone(&self.buckets)),
            price: None,
            key: Arc::new(self.key.billed(Some(""), self.key.value(Column::BilledModel), PriceSource::Cache)),
            learned: Arc::default(),
            ..self.clone()
        }
    }

    /// Adds the cost budgets back if a request may cost something although its model is free. That is so if it also
    /// uses other models, or if earlier responses of this model had a cost.
    pub(crate) fn with_needed_budgets(self: Arc<Self>, uses_other_models: bool) -> Arc<Self> {
        // For a free model, `buckets` is `covering` without the cost budgets. Otherwise both are the same `Arc`.
        let is_free = !Arc::ptr_eq(&self.buckets, &self.covering);
        let may_cost = uses_other_models || !self.learned.is_empty();
        if is_free && may_cost {
            Arc::new(Self { buckets: Arc::clone(&self.covering), ..Self::clone(&self) })
        } else {
            self
        }
    }

    /// Returns a copy that is charged only to `local`, because the homes of the rest have counted the request.
    pub(crate) fn charged_locally(&self, local: RequestBuckets) -> Self {
        Self { buckets: Arc::new(local), reported: Some(Arc::clone(self.reported_buckets())), ..self.clone() }
    }

    /// The budgets that the response's headers report on.
    pub(crate) fn reported_buckets(&self) -> &Arc<RequestBuckets> {
        self.reported.as_ref().unwrap_or(&self.buckets)
    }

    /// Returns a copy without the budget at `index`.
    pub(crate) fn without(&self, index: usize) -> Self {
        Self { buckets: Arc::new(self.buckets.without(index)), ..self.clone() }
    }
}

/// The budgets among `covering` that a request at this price is charged to.
fn charged(covering: &Arc<RequestBuckets>, price: Option<&Price>) -> Arc<RequestBuckets> {
    let buckets = Arc::clone(covering);
    if price.is_some_and(is_free) { buckets.without_cost() } else { buckets }
}

/// Whether all usage is free at this price. Cost budgets do not apply to free models.
pub fn is_free(price: &Price) -> bool {
    let searches = Searches { web: LARGE_COUNT, files: LARGE_COUNT };
    let bounds = UsageBounds { input: LARGE_COUNT, output: LARGE_COUNT, searches, has_media: true };
    price.prices.max_cost(&bounds) == 0 && price.audio_cost(LARGE_COUNT) == 0
}

/// The source of a price that was found by the requested name.
pub(crate) fn source_of(price: Option<&Price>) -> PriceSource {
    price.map_or(PriceSource::None, |price| match price.origin {
        PriceOrigin::Own => PriceSource::PriceList,
        PriceOrigin::Discount => PriceSource::Discount,
        PriceOrigin::Catalog => PriceSource::CatalogRequested,
        PriceOrigin::Fallback => PriceSource::Fallback,
    })
}

/// The ledger row of a request, without the columns for the provider's bill.
fn row_key(
    consumer: &str,
    request: &BudgetRequest<'_>,
    RowContext { hour, region, .. }: RowContext<'_>,
) -> RowKey {
    let api_key = key_name(consumer, request.api_key);
    let backend = String::from(&request.candidate.backend.name);
    // The cluster's data format has only the basic ledger columns (see `RowContext::region`).
    if region.is_none() {
        return RowKey { consumer: consumer.to_owned(), model: request.model.to_owned(), backend, hour };
    }
    let route = String::from(&request.rule.route);
    let tags = request.rule.tags.to_json(request.headers);
    let served_model = request.upstream_model();
    let value = |column| match column {
        Column::Consumer => Some(consumer),
        Column::Key => api_key,
        Column::User => request.consumer?.user.as_deref(),
        Column::EndUser => request.consumer?.end_user.as_deref(),
        Column::Organization => request.consumer?.organization.as_deref(),
        Column::Team => request.consumer?.team.as_deref(),
        Column::Model => Some(request.model),
        Column::Backend => Some(&*backend),
        Column::ServedModel => Some(&*served_model),
        Column::Route => Some(&*route),
        Column::Region => region,
        Column::Tags => Some(&*tags),
        // `RowKey::billed` fills these in.
        Column::Account | Column::BilledModel | Column::PriceSource => None,
    };
    RowKey::detailed(&Column::ALL.map(|column| value(column).unwrap_or_default()), hour)
}
