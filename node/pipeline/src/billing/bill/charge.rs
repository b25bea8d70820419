//! Turns a response into its cost and its ledger rows.
//!
//! `response_price` chooses the price, and this file applies it. A *stated* charge is a cost that the provider reports
//! in its response. A *provisioned* response used throughput that was paid for in advance. A request has *spilled
//! over* if Azure passed it from a provisioned deployment to one that is billed by tokens.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_api::endpoint::Schema;
use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_api::usage_details::UsageDetails;
use tollgate_crds::Price;
use tollgate_ratelimit::price::ExtraUsage;
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource, SEARCH};
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT};
use tollgate_ratelimit::{Certainty, Row, RowKey, Usage};
use tollgate_telemetry::billing;

use super::{Bill, PROVISIONED, SPILLOVER};
use crate::billing::meter::{self, MeteredUsage};
use crate::quota::{Billing, Circumstances, Delivery, source_of};

/// Max rows of a response besides the main one. Further calls are added to the main row.
const MAX_OTHER_ROWS: usize = 8;

/// What is known about an attempt that has ended.
#[derive(Clone, Copy)]
pub(crate) struct Outcome<'a> {
    pub(crate) counted: MeteredUsage,
    pub(crate) details: &'a UsageDetails,
    /// The model that the response names.
    pub(crate) model: Option<&'a str>,
    /// Which API key was used, and whether the request has spilled over.
    pub(crate) delivery: Delivery,
    /// The duration of the audio, if the response reports none.
    pub(crate) assumed_audio_ms: u64,
    /// Whether the request may also call models other than the main one, such as fallbacks.
    pub(crate) has_other_models: bool,
}

impl Outcome<'_> {
    /// Whether the provider ran a tool. Providers report tools as searches, or in usage fields of their own.
    fn used_hosted_tools(&self) -> bool {
        let is_about_tools = |name: &str| name.contains("tool") || name.contains("sources");
        self.counted.extra.searches != Searches::default()
            || self.details.unknown_fields.iter().any(|name| is_about_tools(name))
    }
}

/// The ledger rows of a response. Providers bill other models and searches as items of their own, so they get rows of
/// their own, which count no request.
pub(crate) struct Charge {
    pub(crate) key: Arc<RowKey>,
    pub(crate) main: Row,
    pub(crate) others: Vec<(RowKey, Row)>,
    pub(crate) is_priced: bool,
}

impl Charge {
    /// The sum of all rows.
    pub(crate) fn total(&self) -> Row {
        let mut total = self.main;
        for (_, row) in &self.others {
            total.merge(row);
        }
        Row { cost_nano_usd: total.cost_nano_usd.min(MAX_AMOUNT), ..total }
    }

    /// The sum of the rows of `models`, which are named inside the request. `None` if they did no work.
    pub(crate) fn total_of(&self, models: &[String]) -> Option<Row> {
        // A response may add a version to a model's name, so a row belongs to the longest name that it starts with.
        let matched_bytes =
            |key: &RowKey, name: &str| key.value(Column::BilledModel).starts_with(name).then_some(name.len());
        let as_other = |key: &RowKey| models.iter().filter_map(|name| matched_bytes(key, name)).max();
        let as_main = |key: &RowKey| matched_bytes(key, self.key.value(Column::ServedModel));

        // The main row is that of another model if a fallback has responded.
        let main = (as_other(&self.key) > as_main(&self.key)).then_some(&self.main);
        // A further row counts too if its name matches no model.
        let is_other =
            |key: &RowKey| key.value(Column::BilledModel) != SEARCH && as_other(key) >= as_main(key);
        let others = self.others.iter().filter(|(key, _)| is_other(key)).map(|(_, row)| row);
        let mut total = None;
        for row in others.chain(main) {
            total.get_or_insert_with(Row::default).merge(row);
        }
        total.map(|total| Row { cost_nano_usd: total.cost_nano_usd.min(MAX_AMOUNT), ..total })
    }

    /// Adds usage to the row of `model`, or to the main row if the model cannot have a row of its own.
    fn add(&mut self, model: Option<&str>, source: PriceSource, row: Row) {
        let Some(model) = model else {
            self.main.merge(&row);
            return;
        };
        let key = self.key.billed(None, model, source);
        if let Some((_, existing)) = self.others.iter_mut().find(|(known, _)| *known == key) {
            existing.merge(&row);
        } else if key != *self.key && self.others.len() < MAX_OTHER_ROWS {
            self.others.push((key, row));
        } else {
            self.main.merge(&row);
        }
    }
}

impl Bill<'_> {
    /// Prices a response. If it costs more than the requested model's price allows for, later reservations grow.
    pub(crate) fn charge(&self, outcome: &Outcome<'_>) -> Charge {
        let Outcome { counted, details, model, delivery, has_other_models, .. } = *outcome;
        // A charge without a unit is trusted only from OpenRouter, where it is in dollars.
        let trusted_charge = details
            .stated
            .filter(|stated| stated.is_unit_known || self.candidate.backend.vendor() == Some("openrouter"));
        let circumstances = Circumstances {
            delivery,
            has_stated_charge: trusted_charge.is_some(),
            is_provisioned: details.is_provisioned,
            has_other_models,
        };
        let billing = self.billing(model, circumstances);
        // The operator's own price and provisioned throughput take precedence over a stated charge.
        let stated = match trusted_charge {
            Some(charge) if billing.source == PriceSource::Provider => Some(charge.nano_usd),
            _ => None,
        };

        let terms = BillingTerms { tier: self.response_tier(&billing), ..self.terms };
        let response_bill = Bill { price: billing.price.as_ref(), terms, ..*self };

        // Learn from the response, unless its cost may be that of another model.
        if !has_other_models {
            // A stated charge includes the fees of hosted tools, so it shows the price of tokens only if no tool ran.
            let stated_for_tokens = if outcome.used_hosted_tools() { None } else { stated };
            response_bill.learn(&counted.usage, stated_for_tokens);
        }
        response_bill.rows(outcome, &billing, stated)
    }

    /// The service tier at which a response is priced.
    fn response_tier(&self, billing: &Billing) -> TermValue {
        let Billing { circumstances, price, .. } = billing;
        if circumstances.is_provisioned {
            return TermValue::new(PROVISIONED);
        }
        if circumstances.delivery.has_spilled
            && price.as_ref().is_some_and(|price| price.has_term(TermValue::new(SPILLOVER)))
        {
            return TermValue::new(SPILLOVER);
        }
        self.terms.tier
    }

    /// Builds the rows of the main call, of each other model call, and of the search fees. If the provider has `stated`
    /// a charge, the main row gets all of it.
    fn rows(&self, outcome: &Outcome<'_>, billing: &Billing, stated: Option<Amount>) -> Charge {
        let Outcome { mut counted, details, assumed_audio_ms, .. } = *outcome;
        let key = Arc::clone(&billing.key);
        let source = billing.source;
        // `charge` calls this on the response's bill, so `self.price` is `billing.price`.
        let is_priced = self.price.is_some() || stated.is_some();
        // A row's `prices` identifies the price version, and 0 means that the cost is unknown. A stated charge without
        // a price has no version, so it is recorded as 1.
        let prices = if stated.is_some() && self.price.is_none() { 1 } else { self.price_version_hash() };
        let certainty = counted.certainty;
        // Usage that the provider did not report also goes into the ledger's columns for estimated or unknown usage.
        let row = |usage, cost_nano_usd| {
            let row = Row { usage, cost_nano_usd, prices, ..Row::default() };
            match certainty {
                Certainty::Reported => row,
                Certainty::Estimated => Row { estimated_usage: usage, ..row },
                Certainty::Unknown => Row { unknown_usage: usage, ..row },
            }
        };
        // Searches get their own row, so take them out of the main call's usage.
        let searches = std::mem::take(&mut counted.extra.searches);
        // If `details.calls` includes the main call, the loop below adds its usage. Start from zero then, so that it is
        // not counted twice.
        if details.includes_main_call {
            counted.usage = Usage::default();
            counted.extra = ExtraUsage::default();
        }
        let audio_ms = details.audio_ms.unwrap_or(assumed_audio_ms);
        let main = Row {
            requests: 1,
            estimated_requests: u64::from(certainty == Certainty::Estimated),
            unknown_requests: u64::from(certainty == Certainty::Unknown),
            ..row(counted.usage, stated.unwrap_or_else(|| self.cost(None, &counted, audio_ms, source)))
        };
        let mut charge = Charge { key, main, others: Vec::new(), is_priced };

        for call in &details.calls {
            let model = call.model.as_deref();
            let counted = meter::count_call(call);
            if stated.is_some() {
                // The stated charge in the main row already includes this call's cost.
                charge.add(model, source, row(counted.usage, 0));
                continue;
            }
            let own_price = if model.is_some() { self.price(model) } else { None };
            let source = own_price.map_or(source, |price| source_of(Some(&price)));
            let cost = self.cost(model, &counted, call.audio_ms, source);
            charge.add(model, source, row(counted.usage, cost));
        }

        if stated.is_none() {
            self.report_unknown(details, source);
            let mut fees = self.price.map_or(0, |price| search_fees(price, searches));
            if let Some((price, percent)) = self.price.zip(self.preview_search_percent())
                && details.has_preview_search
            {
                let web = search_fees(price, Searches { files: 0, ..searches });
                fees = (fees - web).saturating_add(web.saturating_mul(percent) / 100).min(MAX_AMOUNT);
            }
            if fees > 0 {
                charge.add(Some(SEARCH), source, row(Usage::default(), fees));
            }
        }
        charge
    }

    /// The cost of one model call in nano-dollars. `model` is `None` for the main model. A model without a price is
    /// charged at the main model's price, or 0 if that is missing too.
    fn cost(
        &self,
        model: Option<&str>,
        counted: &MeteredUsage,
        audio_ms: u64,
        source: PriceSource,
    ) -> Amount {
        let price = self.price(model);
        if price.is_none() && counted.usage.total > 0 {
            let main = self.candidate.model(&self.account.key.model);
            billing::record_unpriced(&self.candidate.backend.name, model.unwrap_or(&main));
        }
        let Some(price) = price.or(self.price(None)) else { return 0 };

        // Up to three factors multiply the price: for prepaid throughput, for OpenAI's discounted completion windows,
        // and for off-peak hours. Provisioned throughput is paid in advance, so its factor is 0, unless the price has a
        // tier for it: <https://cloud.google.com/vertex-ai/generative-ai/docs/provisioned-throughput>
        let is_prepaid = source == PriceSource::Provisioned && !price.has_term(self.terms.tier);
        let prepaid = is_prepaid.then_some(0);
        let window = self.window_factor(&price);
        let mut prices = price.for_terms(self.terms);
        for factor in [prepaid, window, price.off_peak_factor(self.account.key.hour)].into_iter().flatten() {
            prices = Cow::Owned(prices.times(factor));
        }

        let full = prices.cost(&counted.usage, &counted.extra);
        let cached_input = counted.usage.cached_input;
        // A batch may cost half, unless the price or a completion window already includes a discount.
        let skips_batch_discount = window.is_some() || !self.lacks_discount(&price);
        let token_cost = if skips_batch_discount {
            full
        } else if self.candidate.backend.schema == Schema::Anthropic {
            // Anthropic halves everything.
            full.div_ceil(2)
        } else {
            // Other providers halve everything but the cached input.
            let cached = Usage { input: cached_input, cached_input, total: cached_input, ..Usage::default() };
            // The midpoint is `cached + (full - cached) / 2`.
            full.midpoint(prices.cost(&cached, &ExtraUsage::default()))
        };
        token_cost.saturating_add(price.audio_cost(audio_ms)).min(MAX_AMOUNT)
    }

    /// Reports the parts of a response's usage that no price covers.
    fn report_unknown(&self, details: &UsageDetails, source: PriceSource) {
        // The service tier is unpriced if the price has no rates for it, and none of the discounts in `cost` applies.
        let is_unpriced = self.price.is_some_and(|price| {
            !price.has_term(self.terms.tier)
                && source != PriceSource::Provisioned
                && !self.lacks_discount(price)
                && self.window_factor(price).is_none()
        });
        let tier = is_unpriced.then(|| format!("service_tier={}", self.terms.tier.as_str()));
        for field in details.unknown_fields.iter().chain(&tier) {
            billing::record_unknown_usage(&self.candidate.backend.name, field);
        }
    }
}

/// The fees for searches. Service tiers and factors do not affect them.
fn search_fees(price: &Price, searches: Searches) -> Amount {
    if searches == Searches::default() {
        return 0;
    }
    let extra = ExtraUsage { searches, ..ExtraUsage::default() };
    // `cost` includes the fee per request, which the main row already has.
    price.prices.cost(&Usage::default(), &extra).saturating_sub(price.prices.request)
}
