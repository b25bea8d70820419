//! Turns a response into its cost and its ledger rows.
//!
//! The cost comes from the first of these that exists:
//! 1. The operator's own price, from a PriceList.
//! 2. The *stated* charge: a cost that the provider reports in its response.
//! 3. The built-in catalog's price for the *served* model, which is the one that the response names.
//! 4. The catalog's price for the requested model.
//! 5. A fallback price.
//!
//! A *provisioned* response used throughput that was paid for in advance. A request has *spilled over* if Azure passed
//! it from a provisioned deployment to one that is billed by tokens.
//!
//! `self.account` holds what requests of one consumer for one model and backend have in common. It is unrelated to the
//! *provider account*, a ledger column that says which credential paid.

use std::borrow::Cow;
use std::sync::{Arc, PoisonError};

use tollgate_api::endpoint::Schema;
use tollgate_api::terms::{BillingTerms, TermValue};
use tollgate_api::usage_details::UsageDetails;
use tollgate_crds::{CLIENT_IDENTITY, FoundPrice, OwnPrices, Price};
use tollgate_ratelimit::price::{ExtraUsage, PerMillion, UsageBounds};
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource, SEARCH};
use tollgate_ratelimit::searches::Searches;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT};
use tollgate_ratelimit::{Certainty, Row, RowKey, Usage};
use tollgate_telemetry::billing;

use super::Bill;
use crate::billing::meter::{self, MeteredUsage};
use crate::quota::{Billing, Circumstances, Delivery, source_of};

/// Service tiers that a PriceList can define. Providers do not report them as tiers, so the gateway selects them.
const PROVISIONED: &str = "provisioned";
const SPILLOVER: &str = "spillover";
/// The max number of price lookups that an account caches. It needs a limit, because upstreams choose the model names.
const MAX_BILLINGS: usize = 32;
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
        let stated = details
            .stated
            .filter(|stated| stated.is_unit_known || self.candidate.backend.vendor() == Some("openrouter"));
        let circumstances = Circumstances {
            delivery,
            has_stated_charge: stated.is_some(),
            is_provisioned: details.is_provisioned,
            has_other_models,
        };
        let billing = self.billing(model, circumstances);

        let has_spillover_tier =
            || billing.price.as_ref().is_some_and(|price| price.has_term(TermValue::new(SPILLOVER)));
        let tier = if details.is_provisioned {
            TermValue::new(PROVISIONED)
        } else if delivery.has_spilled && has_spillover_tier() {
            TermValue::new(SPILLOVER)
        } else {
            self.terms.tier
        };
        // From here on, `bill` has the price and the tier of the response, while `self` has those of the request.
        let bill =
            Bill { price: billing.price.as_ref(), terms: BillingTerms { tier, ..self.terms }, ..*self };
        // The operator's own price and provisioned throughput take precedence over a stated charge.
        let stated = match stated {
            Some(stated) if billing.source == PriceSource::Provider => Some(stated.nano_usd),
            _ => None,
        };

        // Learn from the response, unless its cost may be that of another model.
        if !has_other_models {
            // A stated charge includes the fees of hosted tools, so it shows the price of tokens only if no tool ran.
            // Providers report tools as searches, or in usage fields with names like these.
            let is_about_tools = |name: &str| name.contains("tool") || name.contains("sources");
            let has_tools = counted.extra.searches != Searches::default()
                || details.unknown_fields.iter().any(|name| is_about_tools(name));
            bill.learn(&counted.usage, if has_tools { None } else { stated });
        }
        bill.rows(outcome, &billing, stated)
    }

    /// Returns the `Billing` of a response that names `model`: its price, that price's source, and the key of its
    /// ledger row. The account caches the result.
    fn billing(&self, model: Option<&str>, circumstances: Circumstances) -> Arc<Billing> {
        let mut known = self.account.billings.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same =
            |one: &&Arc<Billing>| one.model.as_deref() == model && one.circumstances == circumstances;
        if let Some(billing) = known.iter().find(is_same) {
            return Arc::clone(billing);
        }
        let billing = Arc::new(self.new_billing(model, circumstances));
        if known.len() < MAX_BILLINGS {
            known.push(Arc::clone(&billing));
        }
        billing
    }

    /// Chooses the price of a response, records where that price comes from, and builds the key of its ledger row.
    fn new_billing(&self, model: Option<&str>, circumstances: Circumstances) -> Billing {
        let Circumstances { delivery, has_stated_charge, is_provisioned, .. } = circumstances;
        let own_key = &self.account.key;
        let requested = self.candidate.model(&self.account.key.model);
        // A provisional price is only the operator's guess, so the request's price is used instead.
        let found =
            self.find_price(&requested, model, circumstances).filter(|found| !found.price.is_provisional());
        // Whether the price is that of the model that the response names.
        let is_by_served = found.as_ref().is_some_and(|found| Some(found.model) == model);
        let price = match found {
            // If the prices are equal, keep the request's own `Arc`, because `learn` compares prices by address.
            Some(found) if Some(&found.price) != self.price => Some(found.price),
            _ => self.price.cloned(),
        };

        let listed = source_of(price.as_deref());
        let source = if is_provisioned {
            PriceSource::Provisioned
        } else if has_stated_charge && listed != PriceSource::PriceList {
            PriceSource::Provider
        } else if is_by_served && listed == PriceSource::CatalogRequested {
            PriceSource::CatalogServed
        } else {
            listed
        };

        let mut key = Arc::clone(own_key);
        let own_account = own_key.value(Column::Account);
        // Only the rows of model calls have a provider account. Their key gets the served model, the price's source
        // and, unless the client has paid with its own credential, the API key that was used.
        if !own_account.is_empty() {
            let is_client_paid = own_account.ends_with(CLIENT_IDENTITY);
            let account = match delivery.key {
                Some(number) if !is_client_paid => Some(self.candidate.backend.account(Some(number))),
                _ => None,
            };
            let billed = own_key.billed(account.as_deref(), model.unwrap_or(&requested), source);
            if billed != **own_key {
                key = Arc::new(billed);
            }
        }
        Billing { model: model.map(Into::into), circumstances, price, source, key }
    }

    /// Looks up the price of a response from the requested and the served model. `None` means that the request's price
    /// applies.
    fn find_price<'m>(
        &self,
        requested: &'m str,
        served: Option<&'m str>,
        circumstances: Circumstances,
    ) -> Option<FoundPrice<'m>> {
        let find = |names, own| {
            self.prices.find_for_response(&self.candidate.backend, names, own, self.account.key.hour / 24)
        };
        let has_spillover_tier = self.price.is_some_and(|price| price.has_term(TermValue::new(SPILLOVER)));
        if circumstances.delivery.has_spilled && !has_spillover_tier {
            // The operator's price is for the provisioned deployment, which did not serve this request. Use the
            // catalog.
            return find((requested, served.unwrap_or(requested)), OwnPrices::Skip);
        }
        let served = served?;
        if served == requested {
            return self.price.map(|price| FoundPrice { price: Arc::clone(price), model: served });
        }
        // A fallback model must not get the operator's price for the requested model, so look up only its own name.
        let requested = if circumstances.has_other_models { served } else { requested };
        find((requested, served), OwnPrices::Use)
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
            let fees = self.price.map_or(0, |price| search_fees(price, searches));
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
        let prepaid = (source == PriceSource::Provisioned && !price.has_term(self.terms.tier)).then_some(0);
        let window = self.window_factor(&price);
        let mut prices = price.for_terms(self.terms);
        for factor in [prepaid, window, price.off_peak_factor(self.account.key.hour)].into_iter().flatten() {
            prices = Cow::Owned(prices.times(factor));
        }

        let full = prices.cost(&counted.usage, &counted.extra);
        let cached_input = counted.usage.cached_input;
        // Apply the batch discount, unless the price or a completion window already includes a discount.
        let token_cost = if window.is_some() || !self.lacks_discount(&price) {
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

    /// Records the token prices of a response if they exceed those that its reservation was based on, so that later
    /// reservations cover them. Otherwise records 0, which lets earlier, higher prices decay.
    fn learn(&self, usage: &Usage, stated: Option<Amount>) {
        let requested = self.account.price.as_ref();
        let learned = &self.account.learned;
        // Whether the response was billed at the price that admission assumed.
        let is_expected = self.price.map(Arc::as_ptr) == requested.map(Arc::as_ptr)
            && stated.is_none()
            && self.terms.tier.as_str() != SPILLOVER;
        if usage.total == 0 || self.is_batch || (is_expected && learned.is_empty()) {
            return;
        }

        // Each pair below is input, then output. The counts are at least 1, because `token_prices` divides by them.
        let tokens = [usage.input.max(1), usage.output.max(1)];
        let mut prices = token_prices(self.price, self.terms, tokens);
        if let Some(stated) = stated {
            prices = raise_to_cover(prices, tokens, usage.total, stated);
        }

        // Admission cannot know that a request will spill over, so it has assumed the default tier.
        let tier = if self.terms.tier.as_str() == SPILLOVER { TermValue::default() } else { self.terms.tier };
        let expected = token_prices(requested, BillingTerms { tier, ..self.terms }, tokens);
        let exceeds_expected = prices.iter().zip(expected).any(|(price, expected)| *price > expected);
        learned.record(if exceeds_expected { prices } else { [0; 2] });
    }
}

/// Scales the prices of input and of output up until `tokens` cost the `stated` charge. For example, if they cost 2
/// cents and the provider has stated 3, both prices are multiplied by 1.5.
fn raise_to_cover(
    prices: [PerMillion; 2],
    tokens: [u64; 2],
    total_tokens: u64,
    stated: Amount,
) -> [PerMillion; 2] {
    // Prices are per million tokens, so both sides of the comparison are a million times the cost.
    let charged = u128::from(stated) * 1_000_000;
    let covered: u128 =
        prices.iter().zip(tokens).map(|(price, count)| u128::from(*price) * u128::from(count)).sum();
    if charged <= covered {
        return prices;
    }
    prices.map(|price| {
        // Prices of 0 cannot be scaled, so the charge is then spread evenly over all tokens.
        let raised = if covered == 0 {
            charged.div_ceil(u128::from(total_tokens))
        } else {
            charged.saturating_mul(u128::from(price)).div_ceil(covered)
        };
        PerMillion::try_from(raised).unwrap_or(PerMillion::MAX)
    })
}

/// The highest prices of input and of output in a request with so many tokens.
fn token_prices(
    price: Option<&Arc<Price>>,
    terms: BillingTerms,
    [input, output]: [u64; 2],
) -> [PerMillion; 2] {
    let Some(prices) = price.map(|price| price.for_terms(terms)) else { return [0; 2] };
    let max_cost = |output| prices.max_cost(&UsageBounds { input, output, ..UsageBounds::default() });
    let per_million = |cost: Amount, count| cost.saturating_mul(1_000_000).div_ceil(count);
    let input_cost = max_cost(0);
    let output_cost = max_cost(output) - input_cost;
    [per_million(input_cost, input), per_million(output_cost, output)]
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
