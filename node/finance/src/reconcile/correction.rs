//! Suggests a PriceList that corrects the ledger's prices to those that the provider has billed.
//!
//! Prices are in nano-dollars per million tokens.
//!
//! *Ours* is the ledger's side and *theirs* the provider's. `scale(a, b, c)` is `a * b / c`, rounded. `NANO_USD` is one
//! billion, and also serves as the denominator of factors in billionths.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};
use tollgate_crds::{Price, PriceOrigin, Snapshot};
use tollgate_ratelimit::price::NANO_USD;

use super::compare::{Pair, Pairs};
use super::invoice::{Day, PerType, date_of, format_dollars, scale};
use super::recorded::{Metered, base_prices, cost_at};

/// The token types, as a PriceList names them.
const FIELDS: PerType<&str> = ["input", "cachedInput", "cacheCreationInput", "output"];
/// Amounts count as equal if they differ by at most one part in this many (0.1%), because reports round.
const TOLERANCE: u64 = 1_000;
/// Prices are rounded to a millionth of a dollar per million tokens.
const PRICE_STEP: i64 = 1_000;
/// The max number of backends, and of models, that one entry of a PriceList may name.
const MAX_NAMES: usize = 64;

/// The sums over the days of one model on which its price differs.
#[derive(Default)]
struct Sample {
    first_day: Option<Day>,
    ours: Metered,
    /// The provider's price for the ledger's tokens minus the ledger's cost, in nano-dollars.
    difference: i64,
    billed_nano_usd: PerType<i64>,
    billed_tokens: PerType<u64>,
}

/// What a model's price needs.
enum Change {
    /// The current price is already the provider's.
    None,
    /// An entry with these price fields.
    Entry(Value),
    /// The right price cannot be derived.
    Unknown,
}

/// The price that the provider has billed for one token type.
struct BilledPrice {
    /// The index of the token type.
    index: usize,
    price: i64,
}

/// The price that applies today to the usage.
pub(super) fn current_price(snapshot: &Snapshot, usage: &Metered, today: Day) -> Option<Arc<Price>> {
    usage.sources.iter().find_map(|source| source.price(snapshot, today))
}

/// Returns the PriceList as YAML, or `None` if no price needs a change. Adds a note for each model that gets no entry.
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
        // The ledger rounds the cost of each request, so allow at least one nano-dollar per request.
        let tolerance = (cost.unsigned_abs() / TOLERANCE).max(pair.ours.requests);
        if pair.theirs.has_prices() && difference.unsigned_abs() > tolerance {
            samples.entry(model).or_default().add(*day, pair);
        }
    }

    let exists = |name: &&String| snapshot.backends.iter().any(|known| known.name.to_string() == **name);
    let mut entries = Vec::new();
    for (model, sample) in &samples {
        let sources = &sample.ours.sources;
        let backends: BTreeSet<_> = sources.iter().map(|source| &source.backend).collect();
        let backends: Vec<_> = backends.into_iter().filter(exists).take(MAX_NAMES).collect();
        let models: BTreeSet<_> = sources.iter().map(|source| &source.sent_model).collect();
        // A name with `*` is left out, because a PriceList would read it as a pattern.
        let models: Vec<_> = models.into_iter().filter(|name| !name.contains('*')).take(MAX_NAMES).collect();

        let price = current_price(snapshot, &sample.ours, today);
        match sample.change(price.as_deref()) {
            Change::None => notes.push(format!("{model}: today's base price is already the provider's")),
            Change::Entry(mut entry) if !backends.is_empty() && !models.is_empty() => {
                entry["backends"] = json!(backends);
                entry["models"] = json!(models);
                entry["notBefore"] = json!(sample.first_day.map(|day| date_of(day).to_string()));
                entries.push(format!("  - {entry}\n"));
            }
            Change::Entry(_) | Change::Unknown => notes
                .push(format!("{model}: no PriceList is suggested, because its usage had several prices")),
        }
    }
    if entries.is_empty() {
        return None;
    }

    Some(manifest(name, &entries))
}

/// The YAML of a PriceList with these entries, named after the account.
fn manifest(account: &str, entries: &[String]) -> String {
    let words: Vec<_> =
        account.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let name = words.join("-").to_ascii_lowercase();
    // The hash keeps this list from replacing an earlier correction of the same account.
    let hash = hex::encode(&digest(&SHA256, entries.concat().as_bytes()).as_ref()[..4]);
    let head = format!(
        "apiVersion: tollgate.dev/v1alpha1\nkind: PriceList\nmetadata: {{name: reconciled-{name}-{hash}}}\nspec:\n  prices:\n"
    );
    head + &entries.concat()
}

impl Sample {
    fn add(&mut self, day: Day, Pair { ours, theirs, line, .. }: &Pair) {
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

    /// Compares the provider's prices with `price`, which is the current one.
    fn change(&self, price: Option<&Price>) -> Change {
        // A fallback price is only a guess, so it counts as no price.
        let known = price.filter(|price| !price.is_provisional());
        let list = base_prices(known).map(|price| i64::try_from(price).unwrap_or(i64::MAX));
        let billed = self.billed_prices();
        let differing: Vec<_> =
            billed.iter().filter(|one| known.is_none() || !is_near(one.price, list[one.index])).collect();
        if differing.is_empty() {
            return Change::None;
        }

        // The usage is mixed if the base prices do not give the ledger's cost, as with batches, long prompts and
        // service tiers. The billed prices are then averages, and only the overall factor can be used.
        let is_mixed =
            known.is_some() && !is_near(cost_at(base_prices(known), self.ours.tokens), self.ours.nano_usd);
        // A price from the built-in catalog can be corrected as a whole, by a discount or by scaling all its prices.
        if let Some(catalog) = known
            && catalog.origin == PriceOrigin::Catalog
        {
            let factor = self.factor();
            let is_discount = (1..1_000_000_000).contains(&factor);
            if is_discount && (is_mixed || differ_evenly(&billed, &list, factor)) {
                return Change::Entry(json!({"discountPercent": discount_percent(factor)}));
            }
            if is_mixed && factor > 0 {
                let prices = scaled_prices(catalog, factor);
                return Change::Entry(json!({"inherit": true, "perMillionTokens": prices}));
            }
        }
        if is_mixed {
            return Change::Unknown;
        }

        let mut prices = Map::new();
        // List each price that differs. With `inherit`, the other prices stay as they are. A model without a known
        // price has nothing to inherit, and needs at least the input price.
        for BilledPrice { index, price } in differing {
            prices.insert(FIELDS[*index].to_owned(), json!(format_dollars(*price)));
        }
        if known.is_some() {
            Change::Entry(json!({"inherit": true, "perMillionTokens": prices}))
        } else if prices.contains_key("input") {
            Change::Entry(json!({"perMillionTokens": prices}))
        } else {
            Change::Unknown
        }
    }

    /// The provider's amount divided by the ledger's, in billionths.
    fn factor(&self) -> i64 {
        let cost = self.ours.nano_usd;
        scale(cost.saturating_add(self.difference), NANO_USD, cost.unsigned_abs())
    }

    /// The provider's price for each token type that it has billed.
    fn billed_prices(&self) -> Vec<BilledPrice> {
        let mut prices = Vec::new();
        for (index, (nano_usd, tokens)) in
            self.billed_nano_usd.into_iter().zip(self.billed_tokens).enumerate()
        {
            if tokens > 0 && nano_usd > 0 {
                prices.push(BilledPrice { index, price: rounded(scale(nano_usd, 1_000_000, tokens)) });
            }
        }
        prices
    }
}

/// Whether several token types were billed, each at its `list` price times the same `factor`.
fn differ_evenly(billed: &[BilledPrice], list: &PerType<i64>, factor: i64) -> bool {
    let has_factor =
        |one: &BilledPrice| is_near(one.price, scale(list[one.index], factor.unsigned_abs(), NANO_USD));
    billed.len() > 1 && billed.iter().all(has_factor)
}

/// The discount that a factor in billionths amounts to, to a thousandth of a percent: 850,000,000 gives `15.00`.
fn discount_percent(factor: i64) -> String {
    let milli_percent = scale(1_000_000_000 - factor, 1, 10_000);
    // `format_dollars` prints any number of billionths as a decimal number.
    format_dollars(milli_percent * 1_000_000)
}

/// All token prices of `price`, multiplied by `factor` billionths.
fn scaled_prices(price: &Price, factor: i64) -> Map<String, Value> {
    let rates = price.prices.rates;
    let fields = [
        ("input", Some(rates.input)),
        ("cachedInput", rates.cached_input),
        ("cacheCreationInput", rates.cache_creation_input),
        ("output", Some(rates.output)),
        ("hourCacheInput", rates.hour_cache_input),
    ];

    let mut prices = Map::new();
    for (name, rate) in fields {
        if let Some(rate) = rate {
            let scaled = rounded(scale(factor, rate, NANO_USD));
            prices.insert(name.to_owned(), json!(format_dollars(scaled)));
        }
    }
    prices
}

fn rounded(price: i64) -> i64 {
    scale(price, 1, PRICE_STEP.unsigned_abs()).saturating_mul(PRICE_STEP)
}

/// Whether two amounts are equal within [`TOLERANCE`].
pub(super) fn is_near(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= one.unsigned_abs().max(other.unsigned_abs()) / TOLERANCE
}
