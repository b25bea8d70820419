//! The budgets, price and ledger row that a request is charged to.

use std::sync::Arc;

use tollgate_crds::{BudgetRequest, ModelFacts, Price, PriceTable};
use tollgate_identity::consumer::{ANONYMOUS, key_name};
use tollgate_member::usage_stats::{UsageStats, UsageStatsRegistry};
use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::ledger::rows::{Column, PROVISIONAL_TAG};
use tollgate_ratelimit::price::UsageBounds;
use tollgate_ratelimit::searches::Searches;

use super::shares::Shares;

/// A token and search count that is large enough to have a non-zero cost at any non-zero price.
const LARGE_COUNT: u64 = 1 << 40;

/// How a request is recorded in the ledger.
#[derive(Clone, Copy)]
pub(crate) struct RowContext<'a> {
    pub hour: u32,
    /// This node's region. `None` while the cluster's data format lacks the detailed ledger columns.
    pub region: Option<&'a str>,
    /// Fallback prices do not apply to MCP tools and HTTPRoutes.
    pub(crate) is_model_call: bool,
}

/// How a request is charged. Shared by requests with the same consumer, key, model and backend.
#[derive(Clone)]
pub(crate) struct Account {
    /// The budgets that the request is charged to, each with its allotment.
    pub(crate) shares: Arc<Shares>,
    /// Like `shares`, but includes the cost budgets even if the model is free.
    pub(crate) covering: Arc<Shares>,
    /// `None` if the model has no known price.
    pub price: Option<Arc<Price>>,
    /// What the model catalog knows about the model, apart from its price.
    pub facts: ModelFacts,
    /// Shared by the account's requests, so that the row is found without comparing strings.
    pub key: Arc<RowKey>,
    /// If `key` marks the price as provisional, the same key without that mark.
    unmarked_key: Option<Arc<RowKey>>,
    pub(crate) usage_stats: UsageStats,
}

/// What a request's cost is estimated from.
#[derive(Clone, Copy)]
pub(crate) struct Pricing<'a> {
    pub(crate) prices: &'a PriceTable,
    pub(crate) usage_stats: &'a UsageStatsRegistry,
}

impl Account {
    pub(super) fn new(
        covering: Arc<Shares>,
        Pricing { prices, usage_stats }: Pricing<'_>,
        request: &BudgetRequest<'_>,
        row: RowContext<'_>,
    ) -> Self {
        let (backend, model, day) = (&request.candidate.backend, request.upstream_model(), row.hour / 24);
        let price = prices
            .find(backend, &model, day)
            .filter(|price| row.is_model_call || !price.is_provisional)
            .cloned();
        let shares = Arc::clone(&covering);
        let consumer = request.consumer.map_or(ANONYMOUS, |consumer| &consumer.full_name);
        let key = |is_provisional| Arc::new(row_key(consumer, request, row, is_provisional));
        let is_provisional = price.as_ref().is_some_and(|price| price.is_provisional);
        Self {
            shares: if price.as_deref().is_some_and(is_free) { shares.without_cost() } else { shares },
            covering,
            price,
            facts: prices.facts(backend, &model, day),
            key: key(is_provisional),
            unmarked_key: is_provisional.then(|| key(false)),
            usage_stats: usage_stats.get(consumer, &model),
        }
    }

    /// An account without budgets, for pricing usage that was admitted elsewhere.
    pub(crate) fn for_pricing(
        key: RowKey,
        price: Option<Arc<Price>>,
        facts: ModelFacts,
        usage_stats: UsageStats,
    ) -> Self {
        let (shares, covering) = (Arc::default(), Arc::default());
        Self { shares, covering, price, facts, key: Arc::new(key), unmarked_key: None, usage_stats }
    }

    /// Returns a copy with a price that is not provisional.
    pub(crate) fn with_price(&self, price: Arc<Price>) -> Self {
        let key = Arc::clone(self.unmarked_key.as_ref().unwrap_or(&self.key));
        Self { price: Some(price), key, ..self.clone() }
    }

    /// Returns a copy with the cost budgets that a free model does not need.
    pub(crate) fn with_cost_budgets(&self) -> Self {
        Self { shares: Arc::clone(&self.covering), ..self.clone() }
    }

    /// Returns a copy without the budget at `index`.
    pub(crate) fn without(&self, index: usize) -> Self {
        Self { shares: Arc::new(self.shares.without(index)), ..self.clone() }
    }
}

/// Whether all usage is free at this price. Cost budgets do not apply to free models.
pub fn is_free(price: &Price) -> bool {
    let searches = Searches { web: LARGE_COUNT, files: LARGE_COUNT };
    price.prices.max_cost(&UsageBounds { input: LARGE_COUNT, output: LARGE_COUNT, searches, has_media: true })
        == 0
}

fn row_key(
    consumer: &str,
    request: &BudgetRequest<'_>,
    RowContext { hour, region, .. }: RowContext<'_>,
    is_provisional: bool,
) -> RowKey {
    let (key, backend) = (key_name(consumer, request.api_key), String::from(&request.candidate.backend.name));
    if region.is_none() {
        return RowKey { consumer: consumer.to_owned(), model: request.model.to_owned(), backend, hour };
    }
    let (route, mut tags) = (String::from(&request.rule.route), request.rule.tags.to_json(request.headers));
    if is_provisional {
        let (name, value) = PROVISIONAL_TAG;
        let start = tags.strip_suffix('}').map_or_else(|| "{".to_owned(), |others| format!("{others},"));
        tags = format!(r#"{start}"{name}":"{value}"}}"#);
    }
    let served_model = request.upstream_model();
    let value = |column| match column {
        Column::Consumer => Some(consumer),
        Column::Key => key,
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
    };
    RowKey::detailed(&Column::ALL.map(|column| value(column).unwrap_or_default()), hour)
}
