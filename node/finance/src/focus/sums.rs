//! Adds up the rows of billing exports, and turns the sums into one invoice per provider.
//!
//! The file readers pass each row to [`Sums::add`]. Rows for models are added up by day and [`Charge`]. All other rows
//! are *excluded*: they are not compared with the ledger, but are added up by service, so that the invoice still has
//! the bill's total. [`Sums::into_exports`] then builds the invoices.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;

use super::charge::Charge;
use super::columns::{self, Column, NAMES, Positions, Record, truncate};
use super::costs::{Cost, Costs};
use super::numbers::Decimals;
use super::periods::{Calendar, Coverage, When};
use super::services::{self, Service};
use super::{Export, MAX_CHARGES, Options, tokens};
use crate::currency::{Currency, Money, micros};
use crate::reconcile::invoice::{Day, Invoice, InvoiceLine, Item, ProviderKey, date_of, month_of, whole};

/// The max number of billing accounts that a report names.
const MAX_ACCOUNTS: usize = 10;
/// The max number of notes about single rows or charges.
const MAX_NOTES: usize = 20;
/// Separates the values of a charge in a map key.
const SEPARATOR: char = '\u{1f}';
/// The name of the excluded charge that makes amortized costs add up to the bill.
const PREPAID: &str = "reservations: the amount paid, less the part that is amortized in this period";
/// The provider key of all excluded rows, whose real keys are not read. It is marked as opaque, so that a row that a
/// BillMapping brings back into the comparison does not look like the usage of somebody else's key.
const UNREAD_KEY: &str = "(any key)";
const UNKNOWN_SEPARATOR: &str = "numbers such as 1,500 or 1.500 can be read in two ways, and no other number \
    shows the decimal separator; save the file without thousands separators, and with two or four decimal places";
const MIXED_SEPARATORS: &str = "earlier rows have numbers such as 1.234 that were read with another decimal \
    separator; save the file without thousands separators";

/// The sums of the rows so far.
pub(super) struct Sums<'a> {
    options: &'a Options,
    calendar: Calendar,
    providers: BTreeMap<String, Provider>,
    /// The first spelling of each provider, by its lower-case letters and digits.
    spellings: HashMap<String, String>,
    /// The totals of model services. Their names are the joined values of a [`Charge`].
    charges: HashMap<SumKey, Total>,
    /// The totals of excluded rows. Their names are a provider and a service, joined.
    excluded: HashMap<SumKey, Cost>,
    /// The months of the rows that were skipped because they are on another invoice, by provider.
    other_months: BTreeMap<String, BTreeSet<Day>>,
    pub(super) rows: u64,
    notes: BTreeSet<String>,
}

/// What the rows of one sum have in common.
#[derive(PartialEq, Eq, Hash)]
struct SumKey {
    day: Day,
    /// For a correction, the day of the usage that it corrects.
    corrects: Option<Day>,
    currency: Currency,
    /// Several values in one string: see `join`.
    name: String,
}

/// The sum of a charge's rows.
#[derive(Clone, Copy, Default)]
struct Total {
    cost: Cost,
    tokens: f64,
    /// Whether the quantity of a row contradicts its cost and unit price.
    is_miscounted: bool,
}

/// What one provider's rows cover.
struct Provider {
    coverage: Coverage,
    accounts: BTreeSet<String>,
    /// The currencies that were converted at the operator's rate.
    stated_rates: BTreeSet<Currency>,
    /// The excluded rows whose amount is not known in USD.
    unreadable_rows: u64,
}

impl<'a> Sums<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        Self {
            options,
            calendar: Calendar::default(),
            providers: BTreeMap::new(),
            spellings: HashMap::new(),
            charges: HashMap::new(),
            excluded: HashMap::new(),
            other_months: BTreeMap::new(),
            rows: 0,
            notes: BTreeSet::new(),
        }
    }

    /// Finds the columns in a file's header. Fails if a required one is missing, and adds a note if a useful one is.
    pub(super) fn positions(&mut self, header: &[&str]) -> Result<Positions, String> {
        let positions = columns::positions(header);
        let missing = columns::missing(&positions);
        if !missing.is_empty() {
            return Err(format!("the header lacks the FOCUS column {}", missing.join(", ")));
        }
        for column in [Column::ChargeDescription, Column::PricingQuantity, Column::PricingUnit] {
            if positions[column as usize].is_none() {
                let name = NAMES[column as usize][0];
                self.note(format!("the export lacks the column {name}, so differences may be unexplained"));
            }
        }
        Ok(positions)
    }

    /// Adds a note to the invoices of all providers.
    pub(super) fn note(&mut self, note: String) {
        if self.notes.len() < MAX_NOTES {
            self.notes.insert(note);
        }
    }

    /// Reports that a file does not show its decimal separator. That is an error, except for a bill in USD, which only
    /// gets a note, for compatibility with version 0.2.0.
    pub(super) fn note_guessed_separator(&mut self) -> Result<(), String> {
        if self.charges.keys().any(|key| !key.currency.is_usd()) {
            return Err(UNKNOWN_SEPARATOR.to_owned());
        }
        self.note(UNKNOWN_SEPARATOR.to_owned());
        Ok(())
    }

    /// Adds one row. A row of another month than the requested one is skipped.
    pub(super) fn add(&mut self, record: &Record<'_>, decimals: &mut Decimals) -> Result<(), String> {
        let when = self.calendar.when(record)?;
        for column in
            [Column::BilledCost, Column::PricingQuantity, Column::ListUnitPrice, Column::BilledCostInUsd]
        {
            if !decimals.observe(record.get(column)) {
                return Err(MIXED_SEPARATORS.to_owned());
            }
        }
        self.rows += 1;

        let name = &self.provider_name(record);
        // The limit only bounds memory, in case the column has arbitrary values.
        if self.spellings.len() > MAX_CHARGES {
            return Err(record.invalid(Column::Provider, "one of a few providers"));
        }
        let service = services::of(record);
        if self.options.month.is_some_and(|month| month != when.month) {
            if matches!(service, Service::Models) {
                self.other_months.entry(name.clone()).or_default().insert(when.month);
            }
            return Ok(());
        }
        let provider = self.providers.entry(name.clone()).or_insert_with(|| Provider {
            coverage: Coverage::of(when),
            accounts: BTreeSet::new(),
            stated_rates: BTreeSet::new(),
            unreadable_rows: 0,
        });
        provider.coverage.extend(when);

        if let Service::Other(service) = service {
            // A fault in the rest of a cloud's bill must not stop the comparison.
            let mut own_decimals = *decimals;
            match Costs::read(record, &mut own_decimals, &self.options.rates) {
                Ok(Costs { currency, billed, .. }) => {
                    self.exclude(name, &service, (when.day, currency), billed);
                }
                Err(_) => provider.unreadable_rows += 1,
            }
            return Ok(());
        }

        let account = truncate(record.get(Column::BillingAccountId));
        if !account.is_empty() && provider.accounts.len() < MAX_ACCOUNTS {
            provider.accounts.insert(account.to_owned());
        }
        let costs = Costs::read(record, decimals, &self.options.rates)?;
        if costs.has_stated_rate {
            provider.stated_rates.insert(costs.currency.clone());
        }
        self.add_charge(record, when, costs, decimals)
    }

    /// The row's provider, in the spelling that was seen first. `AWS` and `aws` must give one invoice, because two
    /// would each be compared with all of the provider's usage.
    fn provider_name(&mut self, record: &Record<'_>) -> String {
        let name = truncate(record.get(Column::Provider));
        let plain = name.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        self.spellings.entry(plain).or_insert_with(|| name.to_owned()).clone()
    }

    /// Adds a cost to the excluded total of a service.
    fn exclude(&mut self, provider: &str, service: &str, (day, currency): (Day, Currency), cost: Cost) {
        let service = if self.excluded.len() < MAX_CHARGES { service } else { "(other services)" };
        let key = SumKey { day, corrects: None, currency, name: join(&[provider, service]) };
        self.excluded.entry(key).or_default().add(cost);
    }

    /// Adds the cost and the tokens of a row to the total of its day and charge.
    fn add_charge(
        &mut self,
        record: &Record<'_>,
        when: When,
        Costs { currency, billed, amortized, .. }: Costs,
        decimals: &mut Decimals,
    ) -> Result<(), String> {
        let quantity = match record.get(Column::PricingQuantity) {
            "" => 0.0,
            text => {
                decimals.parse(text).ok_or_else(|| record.invalid(Column::PricingQuantity, "a number"))?
            }
        };
        let provider = self.provider_name(record);
        let mut charge = Charge::of(record);
        charge.provider = &provider;
        // Usage from before its billing period counts as a correction too, because this period's ledger lacks it.
        let is_correction =
            record.is(Column::ChargeClass, "correction") || (when.is_late && charge.is_usage());
        if !is_correction && self.calendar.spans_days(record, when) && charge.item().is_tokens() {
            return Err("the charge spans several days; export the costs by day or by hour".to_owned());
        }

        let cost = if self.options.amortizes { amortized.unwrap_or(billed) } else { billed };
        if cost.nano_usd != billed.nano_usd {
            self.exclude(charge.provider, PREPAID, (when.day, currency.clone()), billed.minus(cost));
        }
        let corrects = is_correction.then_some(when.charge_day);
        let key = SumKey { day: when.day, corrects, currency, name: join(&charge.to_values()) };
        let total = self.charges.entry(key).or_default();
        total.cost.add(cost);
        match tokens::count(record, quantity, *decimals) {
            Some(tokens) => total.tokens += tokens,
            None => total.is_miscounted = true,
        }

        if self.charges.len() > MAX_CHARGES {
            return Err(format!(
                "more than {MAX_CHARGES} combinations of day, description and key; export a shorter period"
            ));
        }
        Ok(())
    }

    /// Builds one export for each provider. Fails if one has no charges for models in the requested month.
    pub(super) fn into_exports(mut self, today: Day) -> Result<Vec<Export>, String> {
        let mut invoices = self.take_invoices();
        for (provider, months) in &self.other_months {
            let has_model_charges = invoices
                .get(provider)
                .is_some_and(|invoice| invoice.lines.iter().any(|line| !line.is_excluded));
            if !has_model_charges {
                let months: Vec<_> =
                    months.iter().map(|month| date_of(*month).strftime("%Y-%m").to_string()).collect();
                return Err(format!(
                    "the export of {provider} has only other billing periods: {}",
                    months.join(", ")
                ));
            }
        }

        let mut exports = Vec::new();
        for (provider, Provider { coverage, accounts, stated_rates, unreadable_rows }) in self.providers {
            let Some(mut invoice) = invoices.remove(&provider) else { continue };
            let days = coverage.days(today);
            invoice.open_from = coverage.open_from(today);
            invoice.hours = coverage.hours();
            invoice.has_stated_rate = !stated_rates.is_empty();

            invoice.notes.extend(self.notes.iter().cloned());
            for (currency, rate) in
                self.options.rates.iter().filter(|(currency, _)| stated_rates.contains(currency))
            {
                invoice.notes.push(format!("1 {currency} counts as {rate} USD"));
            }
            if unreadable_rows > 0 {
                invoice
                    .notes
                    .push(format!("{unreadable_rows} excluded rows have no amount in USD, and count as 0"));
            }
            if let Some(month) = self.options.month.map(month_of)
                && (month.start < days.start || days.end < month.end.min(today + 1))
            {
                let [first, last] = [days.start, days.end - 1].map(date_of);
                invoice.notes.push(format!("the export covers only the days from {first} to {last}"));
            }
            let accounts = accounts.into_iter().collect();
            exports.push(Export { provider, accounts, days: [days.start, days.end], invoice });
        }
        Ok(exports)
    }

    /// Turns the sums into invoice lines, by provider.
    fn take_invoices(&mut self) -> BTreeMap<String, Invoice> {
        let mut invoices = BTreeMap::<String, Invoice>::new();
        self.move_charges_to(&mut invoices);
        self.move_excluded_to(&mut invoices);
        // A fixed order gives the same rounding each time.
        for Invoice { lines, .. } in invoices.values_mut() {
            lines.sort_by(|one, other| {
                (one.day, &one.model, &one.key).cmp(&(other.day, &other.model, &other.key))
            });
        }
        invoices
    }

    /// Adds a line for each charge, and a note for those whose token count is unreliable.
    fn move_charges_to(&mut self, invoices: &mut BTreeMap<String, Invoice>) {
        let mut miscounted = BTreeSet::new();
        for (key, total) in self.charges.drain() {
            let mut values = key.name.split(SEPARATOR);
            let charge = Charge::from_values(std::array::from_fn(|_| values.next().unwrap_or_default()));
            // A correction says nothing about this period's prices, so it counts as a fee.
            let item = if key.corrects.is_some() { Item::Fee } else { charge.item() };
            let tokens = if total.is_miscounted { 0 } else { whole(total.tokens) };
            if total.is_miscounted && item.is_tokens() {
                miscounted.insert((charge.provider.to_owned(), charge.full_description()));
            }
            let line = key.with_amounts(InvoiceLine { tokens, ..charge.line(item) }, total.cost);

            let invoice = invoices.entry(charge.provider.to_owned()).or_default();
            invoice.keys.insert(line.key.clone(), charge.provider_key());
            invoice.lines.push(line);
        }
        for (provider, name) in miscounted.into_iter().take(MAX_NOTES) {
            let note = format!(
                "{name}: the quantity contradicts the cost and the unit price, so only the cost is compared"
            );
            invoices.entry(provider).or_default().notes.push(note);
        }
    }

    /// Adds a line for each excluded service.
    fn move_excluded_to(&mut self, invoices: &mut BTreeMap<String, Invoice>) {
        for (key, cost) in self.excluded.drain() {
            let mut values = key.name.split(SEPARATOR).map(str::to_owned);
            let provider = values.next().unwrap_or_default();
            let service = values.next().unwrap_or_default();
            let line = InvoiceLine {
                model: service,
                key: UNREAD_KEY.to_owned(),
                is_description: true,
                is_excluded: true,
                ..InvoiceLine::default()
            };
            let invoice = invoices.entry(provider).or_default();
            invoice.keys.insert(line.key.clone(), ProviderKey { is_opaque: true, ..ProviderKey::default() });
            invoice.lines.push(key.with_amounts(line, cost));
        }
    }
}

impl SumKey {
    fn with_amounts(&self, line: InvoiceLine, Cost { units, nano_usd }: Cost) -> InvoiceLine {
        let billed = (!self.currency.is_usd())
            .then(|| Money { currency: self.currency.clone(), micros: micros(units) });
        InvoiceLine { day: self.day, corrects: self.corrects, nano_usd, billed, ..line }
    }
}

/// Joins values for a map key. Any separator within a value is removed.
fn join(values: &[&str]) -> String {
    let mut joined = String::new();
    for value in values {
        joined.extend(truncate(value).split(SEPARATOR));
        joined.push(SEPARATOR);
    }
    joined
}
