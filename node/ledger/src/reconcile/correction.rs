//! Writes the PriceList that gives the provider's prices.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};
use tollgate_crds::{OwnPrices, Price, PriceOrigin, Snapshot};
use tollgate_ratelimit::price::{NANO_USD, PerMillion};

use super::compare::{Pair, Pairs, scale};
use super::invoice::{Day, PerType, date_of, format_dollars};
use super::recorded::Metered;

/// The token types, as a PriceList names them.
const FIELDS: PerType<&str> = ["input", "cachedInput", "cacheCreationInput", "output"];
/// Amounts that differ by less than 1/N are the same, because reports round.
const TOLERANCE: u64 = 1_000;
/// Prices are rounded to a millionth of a dollar per million tokens.
const PRICE_STEP: i64 = 1_000;
/// The limit of a PriceList for the backends and the models of an entry.
const MAX_NAMES: usize = 64;

/// The days of one model on which its price differs.
#[derive(Default)]
struct Sample {
    first_day: Option<Day>,
    ours: Metered,
    difference: i64,
    billed_nano_usd: PerType<i64>,
    billed_tokens: PerType<u64>,
}

/// The price that applies today to the usage.
pub(super) fn current_price(snapshot: &Snapshot, usage: &Metered, today: Day) -> Option<Arc<Price>> {
    usage.sources.iter().find_map(|[backend, sent, billed]| {
        let backend = snapshot.backends.iter().find(|known| known.name.to_string() == *backend)?;
        Some(snapshot.quota.prices.find_for_response(backend, (sent, billed), OwnPrices::Use, today)?.price)
    })
}

pub(super) fn base_prices(price: Option<&Price>) -> PerType<PerMillion> {
    let rates = price.map(|price| price.prices.rates).unwrap_or_default();
    [
        rates.input,
        rates.cached_input.unwrap_or(rates.input),
        rates.cache_creation_input.unwrap_or(rates.input),
        rates.output,
    ]
}

/// The YAML, or `None` if no price needs a change. Adds a note for each model whose prices cannot be derived.
pub(super) fn price_list(
    name: &str,
    pairs: &Pairs,
    (snapshot, today): (&Snapshot, Day),
    notes: &mut Vec<String>,
) -> Option<String> {
    let mut samples: BTreeMap<&str, Sample> = BTreeMap::new();
    for ((model, day), pair) in pairs {
        let cost = pair.ours.nano_usd;
        let difference = pair.line.amounts.difference_nano_usd.price;
        // The ledger rounds each request.
        if pair.theirs.has_prices()
            && difference.unsigned_abs() > (cost.unsigned_abs() / TOLERANCE).max(pair.ours.requests)
        {
            samples.entry(model).or_default().add(*day, pair);
        }
    }
    let exists = |name: &&String| snapshot.backends.iter().any(|known| known.name.to_string() == **name);
    let mut entries = Vec::new();
    for (model, sample) in &samples {
        let names = |index: usize| {
            sample.ours.sources.iter().map(move |names| &names[index]).collect::<BTreeSet<_>>().into_iter()
        };
        let backends: Vec<_> = names(0).filter(exists).take(MAX_NAMES).collect();
        let models: Vec<_> = names(1).filter(|name| !name.contains('*')).take(MAX_NAMES).collect();
        let price = current_price(snapshot, &sample.ours, today);
        match sample.change(price.as_deref()) {
            Some(Value::Null) => notes.push(format!("{model}: today's base price is already the provider's")),
            Some(mut entry) if !backends.is_empty() && !models.is_empty() => {
                entry["backends"] = json!(backends);
                entry["models"] = json!(models);
                entry["notBefore"] = json!(sample.first_day.map(|day| date_of(day).to_string()));
                entries.push(format!("  - {entry}\n"));
            }
            _ => notes
                .push(format!("{model}: no PriceList is suggested, because its usage had several prices")),
        }
    }
    let name: Vec<_> =
        name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let name = name.join("-").to_ascii_lowercase();
    // Its name differs from that of an earlier correction, which it would otherwise replace.
    let hash = hex::encode(&digest(&SHA256, entries.concat().as_bytes()).as_ref()[..4]);
    let head = format!(
        "apiVersion: tollgate.dev/v1alpha1\nkind: PriceList\nmetadata: {{name: reconciled-{name}-{hash}}}\nspec:\n  prices:\n"
    );
    (!entries.is_empty()).then(|| head + &entries.concat())
}

impl Sample {
    fn add(&mut self, day: Day, Pair { ours, theirs, line }: &Pair) {
        self.first_day.get_or_insert(day);
        self.ours.nano_usd = self.ours.nano_usd.saturating_add(ours.nano_usd);
        self.ours.sources.extend(ours.sources.iter().cloned());
        self.difference = self.difference.saturating_add(line.amounts.difference_nano_usd.price);
        for index in 0..FIELDS.len() {
            self.ours.tokens[index] = self.ours.tokens[index].saturating_add(ours.tokens[index]);
            self.billed_tokens[index] = self.billed_tokens[index].saturating_add(theirs.tokens[index]);
            self.billed_nano_usd[index] += theirs.nano_usd[index];
        }
    }

    /// The price fields of the entry. Null if the current price is right, and `None` if the right one is unknown.
    fn change(&self, price: Option<&Price>) -> Option<Value> {
        let known = price.filter(|price| !price.is_provisional());
        let list = base_prices(known).map(|price| i64::try_from(price).unwrap_or(i64::MAX));
        let billed = (0..FIELDS.len())
            .filter(|index| self.billed_tokens[*index] > 0 && self.billed_nano_usd[*index] > 0)
            .map(|index| {
                (index, rounded(scale(self.billed_nano_usd[index], 1_000_000, self.billed_tokens[index])))
            });
        let billed: Vec<(usize, i64)> = billed.collect();
        let differing =
            || billed.iter().filter(|(index, price)| known.is_none() || !is_near(*price, list[*index]));
        if differing().next().is_none() {
            return Some(Value::Null);
        }
        let cost = self.ours.nano_usd;
        let factor = scale(cost.saturating_add(self.difference), NANO_USD, cost.unsigned_abs());
        let at_list = list
            .iter()
            .zip(self.ours.tokens)
            .map(|(price, tokens)| scale(*price, tokens, 1_000_000))
            .fold(0, i64::saturating_add);
        // Batches, long prompts and service tiers make the provider's prices averages.
        let is_mixed = known.is_some() && !is_near(at_list, cost);
        let is_even = billed.len() > 1
            && billed
                .iter()
                .all(|(index, price)| is_near(*price, scale(list[*index], factor.unsigned_abs(), NANO_USD)));
        let has_list_price = known.is_some_and(|price| price.origin == PriceOrigin::Catalog);
        if has_list_price && (is_mixed || is_even) && (1..1_000_000_000).contains(&factor) {
            let percent = scale(1_000_000_000 - factor, 1, 10_000) * 1_000_000;
            return Some(json!({"discountPercent": format_dollars(percent)}));
        }
        if let Some(rates) =
            known.filter(|_| has_list_price && is_mixed && factor > 0).map(|price| price.prices.rates)
        {
            let all = [
                Some(rates.input),
                rates.cached_input,
                rates.cache_creation_input,
                Some(rates.output),
                rates.hour_cache_input,
            ];
            let scaled = |(name, price): (&str, Option<PerMillion>)| {
                Some((name.to_owned(), json!(format_dollars(rounded(scale(factor, price?, NANO_USD))))))
            };
            let prices: Map<_, _> =
                FIELDS.into_iter().chain(["hourCacheInput"]).zip(all).filter_map(scaled).collect();
            return Some(json!({"inherit": true, "perMillionTokens": prices}));
        }
        let prices: Map<_, _> = differing()
            .map(|(index, price)| (FIELDS[*index].to_owned(), json!(format_dollars(*price))))
            .collect();
        let is_valid = !is_mixed && (known.is_some() || prices.contains_key("input"));
        is_valid.then(|| {
            if known.is_some() {
                json!({"inherit": true, "perMillionTokens": prices})
            } else {
                json!({"perMillionTokens": prices})
            }
        })
    }
}

fn rounded(price: i64) -> i64 {
    scale(price, 1, PRICE_STEP.unsigned_abs()).saturating_mul(PRICE_STEP)
}

fn is_near(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= one.unsigned_abs().max(other.unsigned_abs()) / TOLERANCE
}
