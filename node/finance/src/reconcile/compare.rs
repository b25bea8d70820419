//! Splits the difference between an invoice and the ledger by cause, for each day and model.
//!
//! Fees and the charges of other keys are set aside first. For the rest, the tokens that only one side has are valued at
//! the provider's prices. That is the difference in quantity, and what remains is one in price.
//!
//! The causes are the fields of [`Causes`]. *Bypass* is traffic that did not pass the gateway. A day is *open* while
//! the provider may still add usage to it. An *estimate* is usage that the ledger has for a request whose response
//! reported none.
//!
//! *Ours* is the ledger's side and *theirs* the provider's. A `PerType` has one value for each token type. A model's
//! *family* is its name without a date or a version. An *identity* is how the ledger names a credential: `key-` and the
//! last characters of an API key, or a cloud's project, resource or account.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tollgate_ratelimit::price::PerMillion;
use tollgate_ratelimit::quota_state::rows::SEARCH;

use super::invoice::{Day, Invoice, InvoiceLine, Item, PerType, date_of, scale};
use super::recognize::Charges;
use super::recorded::{Metered, Recorded};
use super::report::{Causes, ReportLine};

/// How many days later than the ledger a provider may bill the same usage. For example, a batch is recorded when it
/// starts, and billed when it runs.
const MAX_DELAY_DAYS: Day = 2;
const NO_KEY: &str = "(no key)";
/// No model costs more than 1,000 USD per million tokens, or less than 0.0001. These are nano-dollars.
const PLAUSIBLE_PRICES: RangeInclusive<u64> = 100_000..=1_000_000_000_000;
/// No tier, modality or discount changes a price by this factor, but a misread unit does.
const MAX_PRICE_FACTOR: u64 = 100;

/// Both sides of one day and model.
#[derive(Debug, Default)]
pub(super) struct Pair {
    /// What the ledger has recorded.
    pub(super) ours: Metered,
    /// What the provider has billed to keys that may be the gateway's.
    pub(super) theirs: Billed,
    /// What the provider has billed to other keys.
    pub(super) foreign_nano_usd: i64,
    /// Whether the provider's token counts were set aside, because they give an implausible price.
    pub(super) is_implausible: bool,
    /// The result of the comparison.
    pub(super) line: ReportLine,
}

/// The provider's side of one day and model.
#[derive(Debug, Default)]
pub(super) struct Billed {
    pub(super) nano_usd: PerType<i64>,
    pub(super) tokens: PerType<u64>,
    /// The charges that belong to no token type.
    other_nano_usd: i64,
    requests: u64,
    keys: BTreeSet<String>,
    /// Whether the bill may have several prices for one token type, as it has with batches.
    pub(super) may_mix_prices: bool,
}

/// The value of the ledger's tokens on one day of one model, in nano-dollars.
struct Worth {
    all: i64,
    /// The part of `all` that comes from estimates.
    estimated: i64,
}

/// All pairs, by model and day.
pub(super) type Pairs = BTreeMap<(String, Day), Pair>;

/// Compares both sides. `list_prices` values the token types that the provider has not billed at all.
pub(super) fn compare(
    recorded: &Recorded,
    invoice: &Invoice,
    charges: &Charges,
    list_prices: impl Fn(&Metered) -> PerType<PerMillion>,
) -> Pairs {
    let mut pairs = pair_up(recorded, invoice, charges);

    // Split each pair's difference. What was billed beyond the ledger is assigned afterwards, because that depends on
    // the days before.
    let mut excesses = BTreeMap::new();
    for ((model, day), pair) in &mut pairs {
        pair.line.day = date_of(*day).to_string();
        pair.line.model = model.clone();
        pair.line.amounts.ledger_nano_usd = pair.ours.nano_usd;
        let list = list_prices(&pair.ours);
        let is_open = *day >= invoice.open_from;
        // Costs and tokens from reports of different ages would give wrong prices, so only the costs are used.
        if invoice.is_skewed && is_open {
            pair.theirs.tokens = [0; _];
            pair.theirs.requests = 0;
        } else if pair.ours.tokens != [0; _] && !pair.theirs.has_plausible_prices(&pair.known_prices(list)) {
            pair.theirs.tokens = [0; _];
            pair.is_implausible = true;
        }
        excesses.insert((model.clone(), *day), pair.split(&list, is_open));
    }
    explain_excesses(&mut pairs, excesses);
    offset_unrecognized(&mut pairs, &charges.unrecognized);
    pairs
}

/// Groups both sides by model and day. Fees, unrecognized charges and those of other keys get their cause at once.
fn pair_up(recorded: &Recorded, invoice: &Invoice, charges: &Charges) -> Pairs {
    let pair = |ours: &Metered| Pair { ours: ours.clone(), ..Pair::default() };
    let mut pairs: Pairs =
        recorded.usage.iter().map(|((day, model), ours)| ((model.clone(), *day), pair(ours))).collect();

    let is_foreign = foreign_keys(recorded, invoice);
    for line in &charges.usage {
        let pair = pair_of(&mut pairs, line);
        if is_foreign(&line.key) {
            pair.foreign_nano_usd += line.nano_usd;
            pair.line.add_bypass(label(invoice, &line.key), line.nano_usd);
        } else {
            pair.theirs.add(line);
            if line.nano_usd != 0 {
                pair.theirs.keys.insert(label(invoice, &line.key));
            }
        }
    }
    for line in &charges.fees {
        pair_of(&mut pairs, line).line.amounts.difference_nano_usd.fees += line.nano_usd;
    }
    for line in &charges.unrecognized {
        pair_of(&mut pairs, line).line.amounts.difference_nano_usd.unrecognized += line.nano_usd;
    }
    pairs
}

/// Adds a line's amount to the provider's side of its pair, and returns that pair.
fn pair_of<'p>(pairs: &'p mut Pairs, line: &InvoiceLine) -> &'p mut Pair {
    let pair = pairs.entry((line.model.clone(), line.day)).or_default();
    pair.line.amounts.provider_nano_usd += line.nano_usd;
    pair
}

/// Usage that seems to be missing from the bill may be in the unrecognized charges of its day. Up to their amount, it
/// counts as unrecognized too.
fn offset_unrecognized(pairs: &mut Pairs, unrecognized: &[InvoiceLine]) {
    let mut by_day = BTreeMap::<Day, i64>::new();
    for line in unrecognized {
        *by_day.entry(line.day).or_default() += line.nano_usd;
    }
    for ((_, day), pair) in pairs {
        let Some(left) = by_day.get_mut(day) else { continue };
        let causes = &mut pair.line.amounts.difference_nano_usd;
        for missing in [&mut causes.unexplained, &mut causes.open] {
            let moved = (-*missing).min(*left).max(0);
            *missing += moved;
            causes.unrecognized -= moved;
            *left -= moved;
        }
    }
}

/// Returns a test for *foreign* keys: the invoice's keys that the gateway has certainly not used. If the identities of
/// the two sides cannot be compared, no key counts as foreign.
fn foreign_keys<'a>(recorded: &'a Recorded, invoice: &'a Invoice) -> impl Fn(&str) -> bool + use<'a> {
    let identity = |key: &str| invoice.keys.get(key).and_then(|key| key.identity.clone());
    let billed: BTreeSet<_> = invoice
        .lines
        .iter()
        .filter(|line| line.nano_usd != 0 && !line.is_excluded)
        .filter_map(|line| identity(&line.key))
        .collect();
    // If the invoice has all of the gateway's identities, both sides evidently name credentials in the same way.
    let is_found = |own: &Option<String>| own.as_ref().is_some_and(|own| billed.contains(own));
    let are_all_found = recorded.identities.iter().all(is_found);

    // An API key has the same kind of identity on both sides, so it is comparable even if the invoice lacks the
    // gateway's own keys.
    let is_key =
        |identity: &Option<String>| identity.as_ref().is_some_and(|identity| identity.starts_with("key-"));
    let are_all_keys = recorded.identities.iter().all(is_key);
    move |key| {
        if invoice.keys.get(key).is_some_and(|key| key.is_opaque) {
            return false;
        }
        let identity = identity(key);
        let is_comparable = are_all_found || (are_all_keys && is_key(&identity));
        is_comparable && !recorded.identities.contains(&identity)
    }
}

/// How a report names a provider's key.
fn label(invoice: &Invoice, key: &str) -> String {
    if key.is_empty() {
        return NO_KEY.to_owned();
    }
    match invoice.keys.get(key) {
        Some(known) if !known.name.is_empty() => format!("{key} ({})", known.name),
        _ => key.to_owned(),
    }
}

/// Assigns each excess, which is what the provider has billed beyond the ledger on one day. If the ledger had more than
/// the invoice on one of the days before, that much was only billed late and counts as timing. The rest is bypass.
fn explain_excesses(pairs: &mut Pairs, excesses: BTreeMap<(String, Day), i64>) {
    for (key, mut excess) in excesses.into_iter().filter(|(_, excess)| *excess > 0) {
        let mut delayed = 0;
        let (model, day) = &key;
        let earliest = (model.clone(), day.saturating_sub(MAX_DELAY_DAYS));
        for (_, earlier) in pairs.range_mut(earliest..key.clone()) {
            let Causes { unexplained, open, timing, .. } = &mut earlier.line.amounts.difference_nano_usd;
            for missing in [unexplained, open] {
                // `missing` is negative if the ledger had more than the invoice on the earlier day. The amount that the
                // excess covers becomes timing on both days: negative on the earlier one, positive on this one.
                let moved = (-*missing).clamp(0, excess);
                *missing += moved;
                *timing -= moved;
                excess -= moved;
                delayed += moved;
            }
        }
        if let Some(Pair { theirs, line, .. }) = pairs.get_mut(&key) {
            line.amounts.difference_nano_usd.timing += delayed;
            line.add_bypass(theirs.keys.iter().map(String::as_str).collect::<Vec<_>>().join(" or "), excess);
        }
    }
}

impl ReportLine {
    fn add_bypass(&mut self, key: String, nano_usd: i64) {
        if nano_usd != 0 {
            self.amounts.difference_nano_usd.bypass += nano_usd;
            *self.bypass_by_key.entry(key).or_default() += nano_usd;
        }
    }
}

impl Billed {
    fn add(&mut self, InvoiceLine { item, tokens, requests, nano_usd, .. }: &InvoiceLine) {
        self.requests = self.requests.saturating_add(*requests);
        if item.is_tokens() {
            let index = *item as usize;
            // The prices differ if this line costs over 1% more or less than the earlier lines predict.
            let expected = scale(self.nano_usd[index], *tokens, self.tokens[index]);
            let is_other_price =
                self.tokens[index] > 0 && expected.abs_diff(*nano_usd) > nano_usd.unsigned_abs() / 100;
            // A cost without a count may be a sum of several prices.
            let lacks_count = *nano_usd != 0 && *tokens == 0;
            self.may_mix_prices |= is_other_price || lacks_count;
            self.nano_usd[index] += nano_usd;
            self.tokens[index] = self.tokens[index].saturating_add(*tokens);
        } else {
            self.other_nano_usd += nano_usd;
        }
    }

    fn total_nano_usd(&self) -> i64 {
        self.nano_usd.iter().sum::<i64>() + self.other_nano_usd
    }

    /// Whether each charge has its tokens, so that its price is known. Tokens without any charge are not taken as free.
    pub(super) fn has_prices(&self) -> bool {
        let is_counted = self.nano_usd.iter().zip(self.tokens).all(|(cost, tokens)| *cost == 0 || tokens > 0);
        is_counted && self.other_nano_usd == 0 && self.nano_usd != [0; _]
    }

    /// Whether the costs and the counts give prices that a model can have. `list` has its known prices, or zeros.
    fn has_plausible_prices(&self, list: &PerType<PerMillion>) -> bool {
        let mut priced = (0..list.len()).filter(|index| self.nano_usd[*index] > 0 && self.tokens[*index] > 0);
        priced.all(|index| {
            let price = scale(self.nano_usd[index], 1_000_000, self.tokens[index]).unsigned_abs();
            let known = list[index];
            if known == 0 {
                PLAUSIBLE_PRICES.contains(&price)
            } else {
                (known / MAX_PRICE_FACTOR..=known.saturating_mul(MAX_PRICE_FACTOR)).contains(&price)
            }
        })
    }

    /// What these tokens cost at the provider's prices. A token type that it has not billed is valued at the `list`
    /// price.
    pub(super) fn value(&self, tokens: PerType<u64>, list: &PerType<PerMillion>) -> i64 {
        let value = |index: usize| match self.tokens[index] {
            0 => scale(tokens[index].try_into().unwrap_or(i64::MAX), list[index], 1_000_000),
            billed => scale(self.nano_usd[index], tokens[index], billed),
        };
        (0..tokens.len()).map(value).fold(0, i64::saturating_add).clamp(-MAX_NANO_USD, MAX_NANO_USD)
    }
}

/// An invoice's charges may add up to this, without their signs. Sums and differences then cannot overflow.
pub(super) const MAX_NANO_USD: i64 = 1_000_000_000_000_000_000;

impl Pair {
    /// The `list` prices that a bill's can be checked against, and 0 for the others.
    const fn known_prices(&self, mut list: PerType<PerMillion>) -> PerType<PerMillion> {
        // A fallback price is only a guess, and so is the input price where it stands in for that of cached input.
        if self.ours.lacks_prices {
            return [0; _];
        }
        if list[Item::CachedInput as usize] == list[Item::Input as usize] {
            list[Item::CachedInput as usize] = 0;
        }
        list
    }

    /// Assigns the difference to its causes, except for the excess: what the provider has billed for usage that the
    /// ledger lacks. Returns the excess, for `explain_excesses`.
    fn split(&mut self, list: &PerType<PerMillion>, is_open: bool) -> i64 {
        let worth = self.worth(list);
        let quantity = self.theirs.total_nano_usd().saturating_sub(worth.all);
        let may_be_incomplete = is_open && !self.has_all_requests();
        let causes = &mut self.line.amounts.difference_nano_usd;
        causes.price = worth.all.saturating_sub(self.ours.nano_usd);

        // The rest of the difference is one in quantity. It is negative if the ledger has more than the invoice.
        if quantity < 0 && may_be_incomplete {
            causes.open = quantity;
        } else if self.line.model == SEARCH {
            self.explain_searches(quantity);
        } else if quantity < 0 {
            // The ledger has too much. Its estimates explain that, up to their own value.
            causes.estimates = quantity.max(-worth.estimated.max(0));
            causes.unexplained = quantity - causes.estimates;
        } else {
            return self.explain_higher_bill(quantity, worth.estimated, is_open);
        }
        0
    }

    /// Values the ledger's tokens at the provider's prices. If those are unknown, the ledger's own cost is used.
    fn worth(&self, list: &PerType<PerMillion>) -> Worth {
        let Self { ours, theirs, .. } = self;
        if theirs.has_prices() {
            return Worth {
                all: theirs.value(ours.tokens, list),
                estimated: theirs.value(ours.estimated_tokens, list),
            };
        }
        let estimated_tokens = ours.estimated_tokens.into_iter().fold(0, u64::saturating_add);
        let all_tokens = ours.tokens.into_iter().fold(0, u64::saturating_add);
        Worth { all: ours.nano_usd, estimated: scale(ours.nano_usd, estimated_tokens, all_tokens) }
    }

    /// Whether the provider has reported a cost, and at least as many requests as the ledger has.
    fn has_all_requests(&self) -> bool {
        let Self { ours, theirs, .. } = self;
        theirs.total_nano_usd() != 0 && theirs.requests > 0 && theirs.requests >= ours.requests
    }

    /// The ledger has no count of searches, so price and quantity cannot be told apart. The difference is a fee if the
    /// ledger has no cost for them, and otherwise one in price.
    const fn explain_searches(&mut self, quantity: i64) {
        let causes = &mut self.line.amounts.difference_nano_usd;
        if self.ours.nano_usd == 0 {
            causes.fees += quantity;
        } else {
            causes.price += quantity;
        }
        self.line.is_approximate = self.ours.nano_usd != 0 && quantity != 0;
    }

    /// Assigns `quantity`, the amount by which the bill exceeds the value of the ledger's tokens. `estimated` is the
    /// value of the ledger's estimates. Returns the excess.
    fn explain_higher_bill(&mut self, quantity: i64, estimated: i64, is_open: bool) -> i64 {
        let ours = &self.ours;
        let theirs = &self.theirs;
        let has_tokens = ours.tokens != [0; _];
        let has_estimates = ours.estimated_tokens != [0; _];
        let may_get_counts = is_open && theirs.other_nano_usd == 0;

        // If neither side has a price, nothing shows how much the ledger's usage has cost.
        if has_tokens && ours.lacks_prices && !theirs.has_prices() {
            let causes = &mut self.line.amounts.difference_nano_usd;
            if may_get_counts {
                causes.open = quantity;
            } else {
                causes.unexplained = quantity;
            }
            return 0;
        }
        if has_estimates {
            return self.explain_low_estimates(quantity, estimated);
        }
        let shows_more_usage = theirs.has_prices() || !has_tokens || theirs.requests > ours.requests;
        if shows_more_usage {
            return quantity;
        }

        let causes = &mut self.line.amounts.difference_nano_usd;
        if may_get_counts && theirs.requests == 0 {
            // The provider has reported a cost, but not yet the usage that would explain it.
            causes.open = quantity;
        } else {
            causes.unexplained = quantity;
        }
        0
    }

    /// The ledger's estimates may be too low. Divides `quantity` by count between the estimated requests and those
    /// that only the provider has seen. Returns the second part, which is the excess.
    fn explain_low_estimates(&mut self, quantity: i64, estimated: i64) -> i64 {
        let unseen_requests = self.theirs.requests.saturating_sub(self.ours.requests);
        let estimated_requests = self.ours.estimated_requests.max(1);
        let explained = if self.theirs.requests == 0 {
            // Without request counts, assume that the real usage was at most twice the estimate.
            quantity.min(estimated.max(0))
        } else {
            scale(quantity, estimated_requests, estimated_requests.saturating_add(unseen_requests))
        };
        let has_same_requests = self.has_all_requests() && unseen_requests == 0;
        self.line.amounts.difference_nano_usd.estimates = explained;
        self.line.is_approximate = quantity > 0 && !has_same_requests;
        quantity - explained
    }
}

#[cfg(test)]
#[path = "compare_test.rs"]
mod tests;
