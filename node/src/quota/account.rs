//! The budgets, price and ledger row that a request is charged to.

use std::sync::Arc;

use tollgate_crds::{Price, PriceTable, RequestFacts};
use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::ledger::rows::Column;
use tollgate_ratelimit::price::Most;
use tollgate_ratelimit::searches::Searches;

use super::shares::Shares;
use crate::identity::consumer::{ANONYMOUS, key_name};
use crate::usage_stats::{AllHabits, Habits};

/// A token and search count that is large enough to have a non-zero cost at any non-zero price.
const MANY: u64 = 1 << 40;

/// The hour and region under which a request is recorded in the ledger.
#[derive(Clone, Copy)]
pub(crate) struct Booking<'a> {
    pub(crate) hour: u32,
    /// This node's region. `None` while the cluster's data format lacks the detailed ledger columns.
    pub(crate) region: Option<&'a str>,
}

/// How a request is charged. Shared by requests with the same consumer, key, model and backend.
#[derive(Clone)]
pub(crate) struct Account {
    pub(crate) shares: Arc<Shares>,
    /// `None` if the model has no known price.
    pub(crate) price: Option<Arc<Price>>,
    /// Shared by the account's requests, so that the row is found without comparing strings.
    pub(crate) key: Arc<RowKey>,
    pub(crate) habits: Habits,
}

impl Account {
    pub(super) fn new(
        shares: Arc<Shares>,
        (prices, habits): (&PriceTable, &AllHabits),
        facts: &RequestFacts<'_>,
        booking: Booking<'_>,
    ) -> Self {
        let backend = &facts.candidate.backend;
        let price = prices.find(backend, &facts.upstream_model(), booking.hour / 24).cloned();
        let shares = if price.as_deref().is_some_and(is_free) { shares.without_cost() } else { shares };
        let consumer = facts.consumer.map_or(ANONYMOUS, |consumer| &consumer.full_name);
        let key = row_key(consumer, facts, booking);
        let habits = habits.of(consumer, &facts.upstream_model());
        Self { shares, price, key: Arc::new(key), habits }
    }

    /// Returns a copy without the budget at `index`.
    pub(crate) fn without(&self, part: usize) -> Self {
        Self { shares: Arc::new(self.shares.without(part)), ..self.clone() }
    }
}

/// Whether all usage is free at this price. Cost budgets do not apply to free models.
pub(crate) fn is_free(price: &Price) -> bool {
    let searches = Searches { web: MANY, files: MANY };
    price.prices.bound(&Most { input: MANY, output: MANY, searches, has_media: true }) == 0
}

fn row_key(consumer: &str, facts: &RequestFacts<'_>, Booking { hour, region }: Booking<'_>) -> RowKey {
    let (key, backend) = (key_name(consumer, facts.api_key), String::from(&facts.candidate.backend.name));
    if region.is_none() {
        return RowKey { consumer: consumer.to_owned(), model: facts.model.to_owned(), backend, hour };
    }
    let (route, tags) = (String::from(&facts.rule.route), facts.rule.tags.of(facts.headers));
    let served_model = facts.upstream_model();
    let value = |column| match column {
        Column::Consumer => Some(consumer),
        Column::Key => key,
        Column::User => facts.consumer?.user.as_deref(),
        Column::EndUser => facts.consumer?.end_user.as_deref(),
        Column::Organization => facts.consumer?.organization.as_deref(),
        Column::Team => facts.consumer?.team.as_deref(),
        Column::Model => Some(facts.model),
        Column::Backend => Some(&*backend),
        Column::ServedModel => Some(&*served_model),
        Column::Route => Some(&*route),
        Column::Region => region,
        Column::Tags => Some(&*tags),
    };
    RowKey::detailed(&Column::ALL.map(|column| value(column).unwrap_or_default()), hour)
}
