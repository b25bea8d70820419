//! Divides what a provider has billed among the teams, for their statements. Each part is a [`Share`].
//!
//! | charge | is divided by |
//! | --- | --- |
//! | usage | the teams' usage of that model |
//! | a fee or a credit that names a model | the same |
//! | a correction | the usage in the month that it corrects: of its model, or else of all |
//! | purchased capacity, unrecognized charges | the usage that the bill does not list, as far as that is plausible |
//! | anything else, such as traffic outside the gateway | all usage of the account |
//!
//! Usage is weighed by its *value*: what it costs at the provider's prices, or at the ledger's where those are unknown.
//! *Unlisted* usage is in the ledger but has no charge of its own on the bill, such as *prepaid* usage, which ran on
//! purchased capacity. A *pair* is the ledger's side (`ours`) and the bill's (`theirs`) of one day and model.

use std::collections::BTreeMap;

use tollgate_ratelimit::price::PerMillion;
use tollgate_ratelimit::quota_state::rows::SEARCH;

use super::compare::{Pair, Pairs};
use super::correction::is_near;
use super::invoice::{Day, InvoiceLine, PerType, divide, first_of_month, scale};
use super::recognize::{Charges, LedgerModels};
use super::recorded::{Metered, Recorded, cost_at};
use super::report::{Share, ShareKind, TeamUsage};
use crate::names::vocabulary::{has_any, words};

/// The words of fees for capacity that is bought in advance.
const CAPACITY: &[&str] = &["provisioned", "ptu", "reserved", "reservation", "scale"];
/// Usage that the bill does not list takes charges of up to this many times its value. Without a limit, one stray
/// request would make its team pay for all unrecognized charges.
const MAX_UNLISTED_FACTOR: u64 = 10;

/// A number for each team.
type Weights = BTreeMap<String, u64>;

/// The ledger's usage in the months that corrections are for, by their first day.
pub(super) type EarlierMonths = BTreeMap<Day, Recorded>;

/// Everything that a comparison has found.
pub(super) struct Books<'a> {
    pub(super) recorded: &'a Recorded,
    pub(super) charges: &'a Charges,
    pub(super) pairs: &'a Pairs,
    pub(super) earlier: &'a EarlierMonths,
}

/// The totals of one model over the whole period.
#[derive(Default)]
struct Model {
    usage: BTreeMap<String, TeamUsage>,
    /// The value of each team's usage that is billed by token.
    values: Weights,
    /// The value of each team's usage on purchased capacity.
    prepaid_values: Weights,
    /// What the provider has billed to keys that may be the gateway's.
    own_nano_usd: i64,
    /// What the provider has billed to other keys.
    foreign_nano_usd: i64,
    /// What the provider has billed beyond the ledger on some days, less what the ledger has beyond the bill on others.
    excess_nano_usd: i64,
}

/// The shares so far.
struct Shares {
    /// The value of all usage, or its tokens if it was free.
    all_usage: Weights,
    usage: Vec<Share>,
    /// The amounts of all other kinds, by team and kind. The team is `None` if no team has any usage.
    others: BTreeMap<(Option<String>, ShareKind), i64>,
}

/// Returns shares that add up to the provider's amount.
pub(super) fn allocate(
    books: &Books<'_>,
    list_prices: impl Fn(&Metered) -> PerType<PerMillion>,
) -> Vec<Share> {
    let models = by_model(books, list_prices);
    let mut all_usage = sum(models.values().flat_map(|model| [&model.values, &model.prepaid_values]));
    if is_empty(&all_usage) {
        all_usage = books.recorded.teams.iter().map(|(team, usage)| (team.clone(), usage.tokens)).collect();
    }
    let mut shares = Shares { all_usage, usage: Vec::new(), others: BTreeMap::new() };
    for (name, model) in &models {
        shares.add_model(name, model);
    }

    let capacity = add_fees(&mut shares, books, &models);
    let unlisted = unlisted_usage(&models);
    shares.add_up_to_limit(ShareKind::Fees, capacity, &unlisted);
    let unrecognized = books.charges.unrecognized.iter().map(|line| line.nano_usd).sum();
    shares.add_up_to_limit(ShareKind::Unrecognized, unrecognized, &unlisted);
    add_corrections(&mut shares, books);
    shares.into_list()
}

/// Divides the fees and credits, except for corrections. Fees for purchased capacity are divided differently, so their
/// sum is returned instead.
fn add_fees(shares: &mut Shares, books: &Books<'_>, models: &BTreeMap<&str, Model>) -> i64 {
    // Fees with the same models are added up first, so that the work does not grow with days times teams.
    let mut ledger = LedgerModels::new(books.recorded);
    let mut by_models = BTreeMap::<(ShareKind, Vec<&str>), i64>::new();
    let mut capacity = 0;
    for line in books.charges.fees.iter().filter(|line| line.corrects.is_none()) {
        let named = ledger.of(line).closest;
        if named.is_empty() && line.nano_usd > 0 && has_any(&words(&line.model), CAPACITY) {
            capacity += line.nano_usd;
        } else {
            let kind = if line.nano_usd < 0 { ShareKind::Credits } else { ShareKind::Fees };
            *by_models.entry((kind, named)).or_default() += line.nano_usd;
        }
    }
    for ((kind, named), amount) in by_models {
        let named = named.into_iter().filter_map(|name| models.get(name));
        shares.add(kind, amount, &sum(named.flat_map(|model| [&model.values, &model.prepaid_values])));
    }
    capacity
}

/// Adds up the charges and the usage of each model over all days.
fn by_model<'a>(
    books: &Books<'a>,
    list_prices: impl Fn(&Metered) -> PerType<PerMillion>,
) -> BTreeMap<&'a str, Model> {
    let mut models = BTreeMap::<&str, Model>::new();
    for line in &books.charges.usage {
        models.entry(&line.model).or_default().own_nano_usd += line.nano_usd;
    }
    for ((name, _), pair) in books.pairs {
        // A pair without usage on either side is a fee or an unrecognized charge.
        let has_usage = !pair.ours.teams.is_empty() || models.contains_key(name.as_str());
        if !has_usage {
            continue;
        }
        let model = models.entry(name).or_default();
        let causes = pair.line.amounts.difference_nano_usd;
        // The usage charges above include those of other keys.
        model.own_nano_usd -= pair.foreign_nano_usd;
        model.foreign_nano_usd += pair.foreign_nano_usd;
        // Bypass on the gateway's own keys is billed beyond the ledger. Negative causes are missing from the bill.
        model.excess_nano_usd += causes.bypass - pair.foreign_nano_usd;
        model.excess_nano_usd += causes.unexplained.min(0) + causes.open.min(0) + causes.unrecognized.min(0);

        for (team, value) in values(pair, &list_prices(&pair.ours)) {
            add(&mut model.values, team, value);
        }
        for (team, metered) in &pair.ours.teams {
            model.usage.entry(team.clone()).or_default().add(metered.usage);
            add(&mut model.prepaid_values, team, metered.prepaid_value);
        }
    }
    models
}

/// The value of each team's usage on one day of one model.
fn values<'p>(Pair { ours, theirs, .. }: &'p Pair, list: &PerType<PerMillion>) -> Vec<(&'p str, u64)> {
    let teams = ours.teams.iter().map(|(team, metered)| (team.as_str(), metered));
    if !theirs.has_prices() {
        return teams.map(|(team, metered)| (team, metered.value)).collect();
    }
    // With batches or long prompts, the bill gives only an average price. The ledger knows whose tokens cost less.
    let has_tiers = theirs.may_mix_prices && !is_near(cost_at(*list, ours.tokens), ours.nano_usd);
    if has_tiers && !ours.lacks_prices && ours.value() > 0 {
        let worth = theirs.value(ours.tokens, list).max(0);
        return teams
            .map(|(team, metered)| (team, scale(worth, metered.value, ours.value()).unsigned_abs()))
            .collect();
    }
    teams.map(|(team, metered)| (team, theirs.value(metered.tokens, list).max(0).unsigned_abs())).collect()
}

/// The value of each team's usage that the bill does not list by token.
fn unlisted_usage(models: &BTreeMap<&str, Model>) -> Weights {
    let mut unlisted = sum(models.values().map(|model| &model.prepaid_values));
    for model in models.values() {
        let all_teams = total(&model.values);
        let is_billed = model.own_nano_usd != 0;
        let shortfall = model.excess_nano_usd.min(0).unsigned_abs();
        let unbilled = if is_billed { shortfall.min(all_teams) } else { all_teams };
        for (team, value) in &model.values {
            let part = scale((*value).try_into().unwrap_or(i64::MAX), unbilled, all_teams);
            add(&mut unlisted, team, part.unsigned_abs());
        }
    }
    unlisted
}

/// Divides each correction by the usage in the month that it corrects.
fn add_corrections(shares: &mut Shares, books: &Books<'_>) {
    let mut by_month = BTreeMap::<Day, Vec<&InvoiceLine>>::new();
    for line in &books.charges.fees {
        if let Some(day) = line.corrects {
            by_month.entry(first_of_month(day)).or_default().push(line);
        }
    }
    for (month, lines) in by_month {
        // If the ledger has nothing for that month, this period's usage is the best guess.
        let earlier = books.earlier.get(&month).filter(|earlier| !earlier.usage.is_empty());
        let recorded = earlier.unwrap_or(books.recorded);
        let mut ledger = LedgerModels::new(recorded);
        let mut by_models = BTreeMap::<Vec<&str>, i64>::new();
        for line in lines {
            *by_models.entry(ledger.of(line).closest).or_default() += line.nano_usd;
        }

        for (named, amount) in by_models {
            let mut weights = Weights::new();
            for ((_, model), metered) in &recorded.usage {
                if named.is_empty() || named.contains(&model.as_str()) {
                    for (team, of_team) in &metered.teams {
                        add(&mut weights, team, of_team.value);
                    }
                }
            }
            shares.add(ShareKind::Corrections, amount, &weights);
        }
    }
}

impl Shares {
    /// Divides a model's charges among the teams that used it. Traffic outside the gateway is divided by all usage.
    fn add_model(&mut self, name: &str, model: &Model) {
        let by_tokens = || model.usage.iter().map(|(team, usage)| (team.clone(), usage.tokens)).collect();
        let weights = if is_empty(&model.values) { by_tokens() } else { model.values.clone() };
        let bypass = model.excess_nano_usd.min(model.own_nano_usd).max(0);
        let amount = if is_empty(&weights) { 0 } else { model.own_nano_usd - bypass };

        let parts = split(amount, &weights).unwrap_or_default();
        self.usage.extend(model.usage.iter().map(|(team, usage)| Share {
            team: Some(team.clone()),
            kind: ShareKind::Usage,
            model: name.to_owned(),
            usage: *usage,
            nano_usd: parts.get(team.as_str()).copied().unwrap_or(0),
        }));

        // The ledger may have no price for searches, so a charge for them does not show that they bypassed the gateway.
        let kind = if name == SEARCH { ShareKind::Fees } else { ShareKind::Outside };
        self.add(kind, model.own_nano_usd - amount, &Weights::new());
        self.add(ShareKind::Outside, model.foreign_nano_usd, &Weights::new());
    }

    /// Divides an amount by `weights`, or by all usage if they are empty.
    fn add(&mut self, kind: ShareKind, amount: i64, weights: &Weights) {
        if amount == 0 {
            return;
        }
        match split(amount, weights).or_else(|| split(amount, &self.all_usage)) {
            Some(parts) => {
                for (team, part) in parts {
                    *self.others.entry((Some(team.to_owned()), kind)).or_default() += part;
                }
            }
            None => *self.others.entry((None, kind)).or_default() += amount,
        }
    }

    /// Divides an amount by the `unlisted` usage, and what exceeds the limit for that by all usage.
    fn add_up_to_limit(&mut self, kind: ShareKind, amount: i64, unlisted: &Weights) {
        let limit = i64::try_from(total(unlisted).saturating_mul(MAX_UNLISTED_FACTOR)).unwrap_or(i64::MAX);
        let plausible = amount.clamp(-limit, limit);
        self.add(kind, plausible, unlisted);
        self.add(kind, amount - plausible, &Weights::new());
    }

    fn into_list(self) -> Vec<Share> {
        let others = self.others.into_iter().filter(|(_, nano_usd)| *nano_usd != 0);
        let others =
            others.map(|((team, kind), nano_usd)| Share { team, kind, nano_usd, ..Share::default() });
        self.usage.into_iter().chain(others).collect()
    }
}

/// Each team's part of an amount. `None` if no team has any weight.
fn split(amount: i64, weights: &Weights) -> Option<BTreeMap<&str, i64>> {
    let parts = divide(amount, &weights.values().copied().collect::<Vec<_>>())?;
    Some(weights.keys().map(String::as_str).zip(parts).collect())
}

fn add(weights: &mut Weights, team: &str, weight: u64) {
    let sum = weights.entry(team.to_owned()).or_default();
    *sum = sum.saturating_add(weight);
}

fn sum<'w>(all: impl Iterator<Item = &'w Weights>) -> Weights {
    let mut sums = Weights::new();
    for (team, weight) in all.flatten() {
        add(&mut sums, team, *weight);
    }
    sums
}

fn total(weights: &Weights) -> u64 {
    weights.values().copied().fold(0, u64::saturating_add)
}

fn is_empty(weights: &Weights) -> bool {
    total(weights) == 0
}

#[cfg(test)]
#[path = "allocate_test.rs"]
mod tests;
