//! The cost of recorded usage before discounts, for the FOCUS column `ListCost`.
//!
//! The ledger records only the cost that applied. The list cost is derived from it, with the ratio between the
//! catalog's price and the price that the PriceLists give for that day. A ratio keeps the effects of service tiers and
//! long prompts, which a row's token counts do not show.
//!
//! The *list* price is the one in the built-in catalog. The *own* price is the one that the operator pays.

use std::collections::BTreeMap;

use tollgate_crds::{Backend, OwnPrices, Price, PriceOrigin, Snapshot};
use tollgate_ratelimit::Row;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_ratelimit::quota_state::rows::{PriceSource, SEARCH};

use crate::reconcile::invoice::Day;

/// Derives list costs from a configuration's prices.
pub struct ListCosts<'a> {
    snapshot: &'a Snapshot,
    backends: BTreeMap<String, &'a Backend>,
}

/// The columns of a ledger row that decide its price.
#[derive(Clone, Copy)]
pub struct Priced<'a> {
    /// The backend, as `namespace/name`.
    pub backend: &'a str,
    /// The model that was sent to the backend.
    pub sent_model: &'a str,
    /// The model that the provider billed.
    pub billed_model: &'a str,
    /// The ledger's `price_source`.
    pub source: &'a str,
    /// The day of the usage.
    pub day: Day,
}

impl<'a> ListCosts<'a> {
    /// Indexes the backends of a configuration.
    pub fn new(snapshot: &'a Snapshot) -> Self {
        let backends =
            snapshot.backends.iter().map(|backend| (backend.name.to_string(), &**backend)).collect();
        Self { snapshot, backends }
    }

    /// The row's cost before discounts, in nano-dollars. It is never below the recorded cost.
    pub fn of(&self, priced: Priced<'_>, row: &Row) -> u64 {
        self.derive(priced, row).unwrap_or(0).max(row.cost_nano_usd)
    }

    /// `None` if the row had no discount, or if the catalog lacks its model.
    fn derive(&self, priced: Priced<'_>, row: &Row) -> Option<u64> {
        let Priced { backend, sent_model, billed_model, source, day } = priced;
        let may_be_lower = [PriceSource::Discount, PriceSource::PriceList, PriceSource::Provisioned];
        if !may_be_lower.iter().any(|known| known.name() == source) {
            return None;
        }
        let backend = self.backends.get(backend)?;
        let is_search = billed_model == SEARCH;
        // Prices are looked up by the sent and the served model. A search row has no served model of its own.
        let names =
            (sent_model, if is_search || billed_model.is_empty() { sent_model } else { billed_model });
        let table = &self.snapshot.quota.prices;
        let list = table.find_list_price(backend, names, day)?;
        // A discounted row was priced from the catalog, so ignore any price that a PriceList has set for it since.
        let own_prices =
            if source == PriceSource::Discount.name() { OwnPrices::Skip } else { OwnPrices::Use };
        let own = table.find_for_response(backend, names, own_prices, day)?.price;

        let at_list = base_cost(&list, row);
        let at_own = base_cost(&own, row);
        if is_search {
            return scaled(row.cost_nano_usd, list.prices.searches.web, own.prices.searches.web);
        }
        // The row's tokens cost nothing, so it can only have been billed by the minute of audio.
        if at_list == 0 {
            return scaled(row.cost_nano_usd, list.per_audio_minute?, own.per_audio_minute?);
        }
        // There is no ratio for free usage, or if the row's PriceList was deleted. Price its tokens directly.
        if row.cost_nano_usd == 0 || own.origin == PriceOrigin::Catalog {
            return Some(at_list);
        }
        scaled(row.cost_nano_usd, at_list, at_own)
    }
}

/// What a row's tokens cost at the base rates. The row is a sum of requests, so long-prompt tiers do not apply.
fn base_cost(price: &Price, row: &Row) -> u64 {
    let mut prices = price.prices.clone();
    prices.tiers.clear();
    let per_request = std::mem::take(&mut prices.request);
    prices.cost(&row.usage, &ExtraUsage::default()).saturating_add(per_request.saturating_mul(row.requests))
}

/// Returns `cost * list / own`, or `None` if `own` is 0 or the result overflows.
fn scaled(cost: u64, list: u64, own: u64) -> Option<u64> {
    let product = u128::from(cost) * u128::from(list);
    product.checked_div(u128::from(own))?.try_into().ok()
}
