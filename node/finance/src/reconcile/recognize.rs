//! Decides what each line of an invoice is: usage of a model, a fee, unrecognized, or excluded.
//!
//! A description is first matched with the ledger's models, and then with the catalog's. Only a model that one of them
//! has can be reported as traffic that bypassed the gateway.
//!
//! Models are compared by *family*: the name without a date or a version. The *catalog* is the built-in price list.
//! A line is *mapped* if an operator's rule was applied to it. A rule's model is in `hints.stands_for`.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::{HashMap, HashSet};
use tollgate_ratelimit::quota_state::rows::SEARCH;
use tollgate_ratelimit::selector::matches;

use super::invoice::{InvoiceLine, Item, ModelHints, divide};
use super::recorded::{Metered, Recorded};
use super::report::{CurrencyTotal, Rows};
use crate::currency::Currency;
use crate::names::{Finder, Found, family};

/// The max number of notes about mappings.
const MAX_NOTES: usize = 20;

/// The lines of an invoice that are not excluded.
#[derive(Debug, Default)]
pub(super) struct Charges {
    /// Usage, with the family of its model in `model`.
    pub(super) usage: Vec<InvoiceLine>,
    pub(super) fees: Vec<InvoiceLine>,
    pub(super) unrecognized: Vec<InvoiceLine>,
    pub(super) notes: BTreeSet<String>,
}

/// Finds the ledger's models for the lines of an invoice.
pub(super) struct LedgerModels<'a> {
    families: BTreeSet<&'a str>,
    finder: Finder<'a>,
    /// The result for each name, because most names occur on every day.
    cache: HashMap<(String, ModelHints), Found<'a>>,
}

impl<'a> LedgerModels<'a> {
    pub(super) fn new(recorded: &'a Recorded) -> Self {
        let families: BTreeSet<&str> =
            recorded.usage.keys().map(|(_, model)| model.as_str()).filter(|model| *model != SEARCH).collect();
        Self { finder: Finder::new(families.iter().copied()), families, cache: HashMap::new() }
    }

    /// The models that a line is for. There are none if the ledger lacks its model.
    pub(super) fn of(&mut self, line: &InvoiceLine) -> Found<'a> {
        let key = (line.model.clone(), line.hints.clone());
        if let Some(found) = self.cache.get(&key) {
            return found.clone();
        }
        let found = self.find(line);
        self.cache.insert(key, found.clone());
        found
    }

    /// Returns a note if the rule that mapped this line looks like a mistake: the ledger lacks the rule's model, or the
    /// line's own description names a different one.
    fn doubt_about_mapping(&mut self, line: &InvoiceLine) -> Option<String> {
        let stands_for = &line.hints.stands_for;
        // A correction's model may have been used only in an earlier period.
        if stands_for.is_empty() || line.corrects.is_some() {
            return None;
        }
        let mapped = self.of(line).closest;
        if mapped.is_empty() {
            return Some(format!(
                "a charge is mapped to {stands_for}, which the ledger lacks in this period"
            ));
        }
        let hints = ModelHints { stands_for: String::new(), ..line.hints.clone() };
        let named = self.of(&InvoiceLine { hints, ..line.clone() }).closest;
        if named.iter().any(|model| mapped.contains(model)) {
            return None;
        }
        let other = named.first()?;
        Some(format!("`{}` is mapped to {stands_for}, but seems to be for {other}", line.model))
    }

    /// Tries the stated model, then the exact ID of the model or the resource, and then a search of the description.
    fn find(&self, InvoiceLine { model, is_description, hints, .. }: &InvoiceLine) -> Found<'a> {
        let ModelHints { stands_for, resource, spellings } = hints;
        if !stands_for.is_empty() {
            let pattern = family(stands_for);
            let closest = self.families.iter().copied().filter(|known| matches(&pattern, known)).collect();
            return Found { closest, related: Vec::new() };
        }

        let id = if *is_description { resource } else { model };
        let has_id = !id.is_empty() || !is_description;
        if has_id && let Some(known) = self.families.get(family(id).as_str()) {
            Found { closest: vec![known], related: Vec::new() }
        } else if *is_description || !spellings.is_empty() {
            self.finder.find(model, spellings)
        } else {
            Found::default()
        }
    }
}

/// Classifies the lines that are not excluded. `catalog` has the families that the account's backends are known to
/// offer.
pub(super) fn recognize(lines: &[InvoiceLine], recorded: &Recorded, catalog: &BTreeSet<String>) -> Charges {
    let mut charges = Charges::default();
    let mut ledger = LedgerModels::new(recorded);
    let mut usage = Vec::new();
    for line in lines.iter().filter(|line| !line.is_excluded) {
        if line.is_mapped && charges.notes.len() < MAX_NOTES {
            charges.notes.extend(ledger.doubt_about_mapping(line));
        }
        match line.item {
            Item::Fee => charges.fees.push(line.clone()),
            Item::Search => charges.usage.push(InvoiceLine { model: SEARCH.to_owned(), ..line.clone() }),
            Item::Input | Item::CachedInput | Item::CacheWrite | Item::Output | Item::OtherUsage => {
                usage.push((line, ledger.of(line)));
            }
        }
    }

    include_related_models(&mut usage);

    let catalog_finder = Finder::new(catalog.iter().map(String::as_str));
    let are_names_known = are_unbilled_models_in_catalog(&usage, recorded, &catalog_finder);
    let mut in_catalog = HashMap::new();
    for (line, found) in usage {
        if !found.closest.is_empty() {
            charges.usage.extend(share(line, &found.closest, recorded));
            continue;
        }
        // The ledger lacks this line's model. If the model can be named all the same, the line is still usage.
        let stands_for = &line.hints.stands_for;
        let model = if !stands_for.is_empty() {
            (line.is_mapped || are_names_known).then(|| family(stands_for))
        } else if !line.is_description {
            Some(family(&line.model))
        } else if are_names_known {
            let find = || catalog_finder.find(&line.model, &line.hints.spellings).closest.first().copied();
            in_catalog.entry(&line.model).or_insert_with(find).map(str::to_owned)
        } else {
            None
        };
        match model {
            Some(model) => charges.usage.push(InvoiceLine { model, ..line.clone() }),
            None => charges.unrecognized.push(line.clone()),
        }
    }
    charges
}

/// Lets each line also cover the models that are only related to its name, unless another line of the same token type
/// is the closest match for them.
fn include_related_models(usage: &mut [(&InvoiceLine, Found<'_>)]) {
    let has_own_line: HashSet<(&str, Item)> = usage
        .iter()
        .flat_map(|(line, found)| found.closest.iter().map(|model| (*model, line.item)))
        .collect();
    for (line, found) in usage {
        found.related.retain(|model| !has_own_line.contains(&(*model, line.item)));
        found.closest.append(&mut found.related);
    }
}

/// Whether the catalog knows every model that has a cost in the ledger but no line on the bill.
///
/// If not, the ledger has a model under a name that no bill uses, such as that of a deployment. Any unmatched line
/// could be for that model, so none is certain to have bypassed the gateway.
fn are_unbilled_models_in_catalog(
    usage: &[(&InvoiceLine, Found<'_>)],
    recorded: &Recorded,
    catalog: &Finder<'_>,
) -> bool {
    let billed: BTreeSet<&str> = usage.iter().flat_map(|(_, found)| found.closest.iter().copied()).collect();
    let paid =
        recorded.usage.iter().filter(|(_, usage)| usage.value() > 0).map(|((_, model), _)| model.as_str());
    let paid: BTreeSet<&str> = paid.filter(|model| *model != SEARCH).collect();
    let is_in_catalog = |model: &str| !catalog.find(model, &[model.to_owned()]).closest.is_empty();
    paid.difference(&billed).all(|model| is_in_catalog(model))
}

/// Divides a line among the models that it is for, by their usage in the ledger.
fn share(line: &InvoiceLine, models: &[&str], recorded: &Recorded) -> Vec<InvoiceLine> {
    if let [model] = models {
        return vec![InvoiceLine { model: (*model).to_owned(), ..line.clone() }];
    }
    let on_day = |model: &&str| recorded.usage.get(&(line.day, (*model).to_owned()));
    let tokens = |model| on_day(model).and_then(|usage| usage.tokens.get(line.item as usize).copied());
    let by_tokens: Vec<u64> = models.iter().map(|model| tokens(model).unwrap_or(0)).collect();
    let by_value: Vec<u64> = models.iter().map(|model| on_day(model).map_or(0, Metered::value)).collect();
    // On a day without usage, the first model takes the whole line.
    let weights = [by_tokens, by_value].into_iter().find(|weights| weights.iter().any(|weight| *weight > 0));
    let weights = weights.unwrap_or_else(|| vec![1]);

    let parts = |total: i64| divide(total, &weights).unwrap_or_default();
    let costs = parts(line.nano_usd);
    let counts = parts(line.tokens.try_into().unwrap_or(i64::MAX));
    let requests = parts(line.requests.try_into().unwrap_or(i64::MAX));
    let part = |index: usize| InvoiceLine {
        model: models[index].to_owned(),
        nano_usd: costs[index],
        tokens: counts[index].unsigned_abs(),
        requests: requests[index].unsigned_abs(),
        ..line.clone()
    };
    (0..weights.len()).filter(|index| weights[*index] > 0).map(part).collect()
}

/// Adds up what became of an invoice's lines.
pub(super) fn count_rows(lines: &[InvoiceLine], charges: &Charges) -> Rows {
    fn by_name<'l>(lines: impl Iterator<Item = &'l InvoiceLine>) -> BTreeMap<String, i64> {
        let mut sums = BTreeMap::<String, i64>::new();
        for line in lines {
            let sum = sums.entry(line.model.clone()).or_default();
            *sum = sum.saturating_add(line.nano_usd);
        }
        sums.retain(|_, sum| *sum != 0);
        sums
    }
    let total = |lines: &[InvoiceLine]| lines.iter().map(|line| line.nano_usd).fold(0, i64::saturating_add);
    let excluded = by_name(lines.iter().filter(|line| line.is_excluded));
    Rows {
        bill_nano_usd: total(lines),
        matched_nano_usd: total(&charges.usage) + total(&charges.fees),
        unrecognized_nano_usd: total(&charges.unrecognized),
        excluded_nano_usd: excluded.values().copied().fold(0, i64::saturating_add),
        unrecognized: by_name(charges.unrecognized.iter()),
        excluded,
    }
}

/// Adds up the lines that were not billed in USD.
#[expect(clippy::cast_precision_loss, reason = "a rate needs no more precision")]
pub(super) fn count_currencies(lines: &[InvoiceLine]) -> Vec<CurrencyTotal> {
    let mut by_currency = BTreeMap::<&Currency, Vec<(&InvoiceLine, i64)>>::new();
    for line in lines {
        if let Some(billed) = &line.billed {
            by_currency.entry(&billed.currency).or_default().push((line, billed.micros));
        }
    }

    let mut totals = Vec::new();
    for (currency, lines) in by_currency {
        let mut total = CurrencyTotal {
            currency: currency.clone(),
            micros: 0,
            nano_usd: 0,
            excluded_micros: 0,
            usd_per_unit: 0.0,
        };
        // The rate comes from amounts without their signs, because a credit can bring both totals to 0.
        let mut gross_units = 0.0;
        let mut gross_usd = 0.0;
        for (line, micros) in lines {
            if line.is_excluded {
                total.excluded_micros = total.excluded_micros.saturating_add(micros);
            } else {
                total.micros = total.micros.saturating_add(micros);
                total.nano_usd = total.nano_usd.saturating_add(line.nano_usd);
                gross_units += micros.unsigned_abs() as f64 / 1e6;
                gross_usd += line.nano_usd.unsigned_abs() as f64 / 1e9;
            }
        }
        if gross_units > 0.0 {
            total.usd_per_unit = gross_usd / gross_units;
        }
        totals.push(total);
    }
    totals
}
