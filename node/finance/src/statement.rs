//! Turns the teams' shares of some bills into one statement, in whole cents of one currency.
//!
//! A [`Share`] is one team's part of one kind of charge, as reconciliation has divided it. Amounts pass through three
//! units: nano-dollars in the shares, *micros* (millionths of the statement's currency) after conversion, and cents.
//!
//! Each bill is rounded on its own: first to the kinds of charges, then each kind to teams, and then a team's usage to
//! models. So the charges add up to the bill, and all teams' fees add up to the bill's fees.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::currency::{Currency, Money, Rates, micros};
use crate::reconcile::report::{Comparison, CurrencyTotal, Share, ShareKind, TeamUsage};

const NO_TEAM: &str = "(no team)";
/// The name in place of a team for the charges that no team pays.
const UNALLOCATED: &str = "(unallocated)";

/// An amount, and the teams' shares of it.
pub struct Bill {
    account: String,
    shares: Vec<Share>,
    total: Total,
}

enum Total {
    /// The shares add up to the total in USD. These parts of it were billed in other currencies.
    OfShares(Vec<CurrencyTotal>),
    /// An amount that the operator has stated. The shares are only its proportions.
    Stated(Money),
}

/// A bill in micros of one currency. The shares need not add up to the total yet.
struct Converted {
    total: i64,
    /// In the order of [`Bill::shares`].
    shares: Vec<i64>,
}

/// How a statement is made.
pub struct Settings {
    /// The statement's currency. Defaults to that of the bills, or to USD if they have several.
    pub currency: Option<Currency>,
    /// The rates for bills in other currencies.
    pub rates: Rates,
    /// The kinds of charges that no team pays.
    pub unallocated: Vec<ShareKind>,
}

/// What each team pays.
pub struct Statement {
    /// The currency of all cents.
    pub currency: Currency,
    /// One per team and account, ordered by team.
    pub parts: Vec<Part>,
}

/// One team's part of one bill.
#[derive(Debug)]
pub struct Part {
    /// The team's name.
    pub team: String,
    /// The bill's account.
    pub account: String,
    /// The charge in US cents. `None` if the bill is in another currency, and there is no rate.
    pub usd_cents: Option<i64>,
    /// What the charge consists of.
    pub lines: Vec<Line>,
}

/// One kind of charge, or the usage of one model.
#[derive(Debug)]
pub struct Line {
    /// The kind of charge.
    pub kind: ShareKind,
    /// For usage, the model.
    pub model: String,
    /// For usage, what the ledger has.
    pub usage: TeamUsage,
    /// The charge in the statement's currency.
    pub cents: i64,
}

impl Statement {
    /// Divides the bills. Fails if one of them cannot be converted to the statement's currency.
    pub fn new(bills: Vec<Bill>, settings: &Settings) -> Result<Self, String> {
        let currency = settings.currency.clone().unwrap_or_else(|| common_currency(&bills));
        let mut parts = Vec::new();
        for mut bill in bills {
            bill.leave_unallocated(&settings.unallocated);
            let cents = bill.cents(&currency, &settings.rates).map_err(|lacking| {
                format!("cannot convert {} to {currency}: {}", bill.account, lacking.rate_hint())
            })?;
            let usd_cents = bill.cents(&Currency::usd(), &settings.rates).ok();
            parts.extend(bill.into_parts(&cents, usd_cents.as_deref()));
        }
        parts.sort_by(|one, other| one.team.cmp(&other.team));
        Ok(Self { currency, parts })
    }

    /// Adds up each team's parts into one, whose account is `all`.
    pub fn combine_accounts(&mut self) {
        let mut combined = Vec::<Part>::new();
        for part in std::mem::take(&mut self.parts) {
            match combined.last_mut() {
                Some(last) if last.team == part.team => {
                    last.usd_cents = last.usd_cents.zip(part.usd_cents).map(|(one, other)| one + other);
                    last.lines.extend(part.lines);
                }
                Some(_) | None => combined.push(Part { account: "all".to_owned(), ..part }),
            }
        }
        for Part { lines, .. } in &mut combined {
            lines.sort_by(|one, other| (one.kind, &one.model).cmp(&(other.kind, &other.model)));
            lines.dedup_by(|next, kept| {
                let is_same = next.kind == kept.kind && next.model == kept.model;
                if is_same {
                    kept.cents += next.cents;
                    kept.usage.add(next.usage);
                }
                is_same
            });
        }
        self.parts = combined;
    }

    /// The sum of all charges.
    pub fn cents(&self) -> i64 {
        self.parts.iter().map(Part::cents).sum()
    }

    /// The sum of all charges in US cents, if there is a rate.
    pub fn usd_cents(&self) -> Option<i64> {
        self.parts.iter().map(|part| part.usd_cents).sum()
    }

    /// The sum of one kind of charge.
    pub fn cents_of(&self, kind: ShareKind) -> i64 {
        self.parts.iter().map(|part| part.cents_of(kind)).sum()
    }
}

impl Part {
    /// The team's charge.
    pub fn cents(&self) -> i64 {
        self.lines.iter().map(|line| line.cents).sum()
    }

    /// The part of the charge that is of one kind.
    pub fn cents_of(&self, kind: ShareKind) -> i64 {
        self.lines.iter().filter(|line| line.kind == kind).map(|line| line.cents).sum()
    }

    /// What the ledger has for the team.
    pub fn usage(&self) -> TeamUsage {
        let mut sum = TeamUsage::default();
        for line in &self.lines {
            sum.add(line.usage);
        }
        sum
    }
}

impl Bill {
    /// The bill of a provider account.
    pub fn of_account(account: String, comparison: Comparison) -> Self {
        // A node of version 0.2.0 sends no shares.
        if comparison.shares.is_empty() {
            let total =
                Money { currency: Currency::usd(), micros: comparison.amounts.provider_nano_usd / 1_000 };
            return Self::of_usage(account, &comparison.teams, total);
        }
        Self { account, shares: comparison.shares, total: Total::OfShares(comparison.currencies) }
    }

    /// A total that is divided by the teams' cost in the ledger, or by their tokens if all usage was free.
    pub fn of_usage(account: String, teams: &BTreeMap<String, TeamUsage>, total: Money) -> Self {
        let has_cost = teams.values().any(|usage| usage.nano_usd > 0);
        let share = |(team, usage): (&String, &TeamUsage)| {
            let weight = if has_cost { usage.nano_usd } else { usage.tokens };
            let nano_usd = weight.try_into().unwrap_or(i64::MAX);
            Share { team: Some(team.clone()), usage: *usage, nano_usd, ..Share::default() }
        };
        let mut shares: Vec<Share> = teams.iter().map(share).collect();
        if shares.iter().all(|share| share.nano_usd == 0) {
            shares = vec![Share { nano_usd: 1, ..Share::default() }];
        }
        Self { account, shares, total: Total::Stated(total) }
    }

    /// Moves these kinds of charges to no team, orders the shares by team, and merges those that are now alike.
    fn leave_unallocated(&mut self, kinds: &[ShareKind]) {
        for share in self.shares.iter_mut().filter(|share| kinds.contains(&share.kind)) {
            share.team = None;
        }
        self.shares.sort_by(|one, other| {
            (&one.team, one.kind, &one.model).cmp(&(&other.team, other.kind, &other.model))
        });
        self.shares.dedup_by(|next, kept| {
            let is_same = next.team == kept.team && next.kind == kept.kind && next.model == kept.model;
            if is_same {
                kept.nano_usd += next.nano_usd;
            }
            is_same
        });
    }

    /// The currencies in which something is billed.
    fn currencies(&self) -> Vec<Currency> {
        match &self.total {
            Total::Stated(total) => vec![total.currency.clone()],
            Total::OfShares(others) => {
                let billed = others.iter().filter(|other| other.usd_per_unit > 0.0);
                let mut all: Vec<Currency> = billed.map(|other| other.currency.clone()).collect();
                if self.nano_usd() != others.iter().map(|other| other.nano_usd).sum::<i64>() {
                    all.push(Currency::usd());
                }
                all
            }
        }
    }

    fn nano_usd(&self) -> i64 {
        self.shares.iter().map(|share| share.nano_usd).fold(0, i64::saturating_add)
    }

    /// The cents of each share. The error is the currency whose rate is lacking.
    fn cents(&self, currency: &Currency, rates: &Rates) -> Result<Vec<i64>, Currency> {
        let mut converted = self.convert(currency, rates)?;
        let total_cents = currency.to_cents(converted.total);
        let micros_per_cent = currency.micros_per_cent();
        self.spread_remainder(&mut converted.shares, total_cents.saturating_mul(micros_per_cent));
        Ok(self.round_shares(&converted.shares, micros_per_cent, total_cents))
    }

    /// Adds what the converted shares lack of `total_micros` to them, in proportion to their size in USD.
    fn spread_remainder(&self, converted: &mut [i64], total_micros: i64) {
        let gross: i128 = self.shares.iter().map(|share| i128::from(share.nano_usd).abs()).sum();
        let remainder = total_micros.saturating_sub(converted.iter().copied().fold(0, i64::saturating_add));
        for (amount, share) in converted.iter_mut().zip(&self.shares) {
            let part = (i128::from(remainder) * i128::from(share.nano_usd).abs()).div_euclid(gross.max(1));
            *amount = amount.saturating_add(part.try_into().unwrap_or(0));
        }
    }

    /// Rounds the shares, given in micros, to cents that add up to `total`: first by kind, then by team, then by model.
    fn round_shares(&self, exact: &[i64], micros_per_cent: i64, total: i64) -> Vec<i64> {
        // The positions of the shares, by kind and team.
        let mut kinds = BTreeMap::<_, BTreeMap<_, Vec<usize>>>::new();
        for (index, share) in self.shares.iter().enumerate() {
            kinds.entry(share.kind).or_default().entry(&share.team).or_default().push(index);
        }
        let sum = |lines: &Vec<usize>| lines.iter().map(|index| exact[*index]).fold(0, i64::saturating_add);
        let of_kinds: Vec<i64> =
            kinds.values().map(|teams| teams.values().map(sum).fold(0, i64::saturating_add)).collect();

        let mut cents = vec![0; exact.len()];
        for (teams, kind_total) in kinds.values().zip(round(&of_kinds, micros_per_cent, total)) {
            let of_teams: Vec<i64> = teams.values().map(sum).collect();
            for (lines, team_total) in teams.values().zip(round(&of_teams, micros_per_cent, kind_total)) {
                let of_lines: Vec<i64> = lines.iter().map(|index| exact[*index]).collect();
                for (index, line_total) in lines.iter().zip(round(&of_lines, micros_per_cent, team_total)) {
                    cents[*index] = line_total;
                }
            }
        }
        cents
    }

    /// Converts the bill to `currency`. The error is the currency whose rate is lacking.
    fn convert(&self, currency: &Currency, rates: &Rates) -> Result<Converted, Currency> {
        match &self.total {
            Total::OfShares(billed) => self.convert_shares(billed, currency, rates),
            // These shares are only proportions. They start at 0, and `spread_remainder` divides the whole total.
            Total::Stated(total) => Ok(Converted {
                total: convert_money(total, currency, rates)?,
                shares: vec![0; self.shares.len()],
            }),
        }
    }

    /// Converts shares in USD. `billed` has the parts of the bill that were in other currencies.
    fn convert_shares(
        &self,
        billed: &[CurrencyTotal],
        currency: &Currency,
        rates: &Rates,
    ) -> Result<Converted, Currency> {
        let shares_at = |rate: f64| -> Vec<i64> {
            self.shares.iter().map(|share| from_usd(share.nano_usd, rate)).collect()
        };

        // The part that was billed in this currency is taken as it is, and only the rest is converted.
        if let Some(native) = billed.iter().find(|part| part.currency == *currency && part.usd_per_unit > 0.0)
        {
            let rate = stated_rate(currency, rates).unwrap_or(native.usd_per_unit);
            let rest = from_usd(self.nano_usd() - native.nano_usd, rate);
            let total = native.micros.saturating_add(rest);
            return Ok(Converted { total, shares: shares_at(native.usd_per_unit) });
        }
        // A bill of zero needs no rate.
        if self.shares.iter().all(|share| share.nano_usd == 0) {
            return Ok(Converted { total: 0, shares: vec![0; self.shares.len()] });
        }
        let rate = stated_rate(currency, rates)?;
        Ok(Converted { total: from_usd(self.nano_usd(), rate), shares: shares_at(rate) })
    }

    /// Groups the shares by team. `cents` and `usd_cents` have one amount for each share.
    fn into_parts(self, cents: &[i64], usd_cents: Option<&[i64]>) -> Vec<Part> {
        let mut parts = Vec::new();
        let mut start = 0;
        for shares in self.shares.chunk_by(|one, other| one.team == other.team) {
            let range = start..start + shares.len();
            start = range.end;
            let line = |(share, cents): (&Share, &i64)| Line {
                kind: share.kind,
                model: share.model.clone(),
                usage: share.usage,
                cents: *cents,
            };
            let mut lines: Vec<Line> = shares.iter().zip(&cents[range.clone()]).map(line).collect();
            lines.retain(|line| line.cents != 0 || line.kind == ShareKind::Usage);

            let usd_cents = usd_cents.map(|all| all[range].iter().sum());
            let is_zero = lines.iter().all(|line| line.cents == 0) && usd_cents.unwrap_or(0) == 0;
            let team = match shares[0].team.as_deref() {
                None if is_zero => continue,
                None => UNALLOCATED,
                Some("") => NO_TEAM,
                Some(team) => team,
            };
            parts.push(Part { team: team.to_owned(), account: self.account.clone(), usd_cents, lines });
        }
        parts
    }
}

/// The dollars per unit of a currency, as the operator has stated them. The error is the currency, if it has no rate.
fn stated_rate(currency: &Currency, rates: &Rates) -> Result<f64, Currency> {
    if currency.is_usd() { Ok(1.0) } else { rates.get(currency).copied().ok_or_else(|| currency.clone()) }
}

/// Converts an amount to micros of `currency`, by way of USD.
#[expect(clippy::cast_precision_loss, reason = "amounts have fewer than 16 significant digits")]
fn convert_money(amount: &Money, currency: &Currency, rates: &Rates) -> Result<i64, Currency> {
    if amount.currency == *currency {
        return Ok(amount.micros);
    }
    let usd = amount.micros as f64 / 1e6 * stated_rate(&amount.currency, rates)?;
    Ok(micros(usd / stated_rate(currency, rates)?))
}

/// Converts nano-dollars to micros of the currency that has this rate.
#[expect(clippy::cast_precision_loss, reason = "amounts have fewer than 16 significant digits")]
fn from_usd(nano_usd: i64, usd_per_unit: f64) -> i64 {
    micros(nano_usd as f64 / 1e9 / usd_per_unit)
}

/// The currency that all bills are in, or USD if they have several.
fn common_currency(bills: &[Bill]) -> Currency {
    let mut all = bills.iter().flat_map(Bill::currencies);
    match all.next() {
        Some(first) if all.all(|other| other == first) => first,
        Some(_) | None => Currency::usd(),
    }
}

/// Rounds millionths to cents that add up to `total`, by the largest remainder method: each amount is rounded down, and
/// the cents that are left over go to the largest remainders.
fn round(exact: &[i64], micros_per_cent: i64, total: i64) -> Vec<i64> {
    let mut cents: Vec<i64> = exact.iter().map(|micros| micros.div_euclid(micros_per_cent)).collect();
    let mut order: Vec<usize> = (0..exact.len()).collect();
    order.sort_by_key(|index| Reverse(exact[*index].rem_euclid(micros_per_cent)));
    let left = usize::try_from(total.saturating_sub(cents.iter().sum())).unwrap_or(0);
    for index in order.into_iter().take(left) {
        cents[index] += 1;
    }
    cents
}

#[cfg(test)]
#[path = "statement_test.rs"]
mod tests;
