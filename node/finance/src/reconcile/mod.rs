//! Compares the ledger with what providers have billed. It never changes a row.
//!
//! ```text
//!  fetch: OpenAI, Anthropic ─┬▶ Invoice ─┬▶ recognize ─▶ compare ─┬▶ correction ─┬▶ AccountReport ─▶ daily
//!  focus: a billing export ──┘           │                        └▶ allocate ───┘
//!  query ───────────────────▶ Recorded ──┘
//! ```
//!
//! `recognize` finds the model of each charge. `compare` splits the difference by cause, for each day and model.
//! `correction` suggests better prices, and `allocate` divides the bill among the teams.

mod allocate;
mod arithmetic;
mod compare;
mod correction;
pub mod daily;
mod days;
mod fetch;
pub mod invoice;
mod recognize;
mod recorded;
pub mod report;

use std::collections::BTreeSet;
use std::ops::Range;

use tollgate_crds::{BackendScope, BillingAccount, Snapshot};
use tollgate_ledger::archiver::Archiver;

use self::allocate::{Books, EarlierMonths};
use self::compare::Pairs;
use self::invoice::{Day, Invoice, InvoiceLine, date_of, first_of_month, month_of, today};
use self::recorded::{Recorded, base_prices};
use self::report::{AccountReport, Amounts, Comparison};
use crate::names::family;

/// Corrections are traced back to this many months, because each needs a query of the ledger.
const MAX_EARLIER_MONTHS: usize = 3;
/// The longest period that can be compared.
pub const MAX_DAYS: Day = 400;

/// Compares invoices with the ledger.
#[derive(Clone, Copy)]
pub struct Reconciler<'a> {
    /// Gives access to the ledger.
    pub archiver: &'a Archiver,
    /// The current configuration, for its backends and prices.
    pub snapshot: &'a Snapshot,
}

impl Reconciler<'_> {
    /// Fetches the provider's reports and compares them. Blocks while it reads the ledger.
    pub async fn check_account(self, account: &BillingAccount, days: Range<Day>) -> AccountReport {
        let invoice = fetch::invoice(account, &days).await;
        self.check(&account.name.to_string(), &account.scope, &days, invoice)
    }

    /// Compares the ledger's rows for some backends with an invoice.
    pub fn check(
        self,
        name: &str,
        scope: &BackendScope,
        days: &Range<Day>,
        invoice: Result<Invoice, String>,
    ) -> AccountReport {
        AccountReport::new(name, days, invoice.and_then(|invoice| self.compare(name, scope, days, invoice)))
    }

    fn compare(
        self,
        name: &str,
        scope: &BackendScope,
        days: &Range<Day>,
        mut invoice: Invoice,
    ) -> Result<Comparison, String> {
        let Self { archiver, snapshot } = self;
        invoice.lines.retain(|line| days.contains(&line.day));
        for line in &mut invoice.lines {
            line.apply_first(&snapshot.bill_rules);
        }
        check_total(&invoice)?;

        let recorded = Recorded::read(archiver, snapshot, scope, billed_hours(&invoice, days))?;
        let backends = || snapshot.backends.iter().filter(|backend| scope.covers(backend));
        let catalog = backends()
            .flat_map(|backend| snapshot.quota.prices.catalog_models(backend))
            .map(family)
            .collect();
        let charges = recognize::recognize(&invoice.lines, &recorded, &catalog);

        let today = today();
        let list_prices =
            |usage: &_| base_prices(correction::current_price(snapshot, usage, today).as_deref());
        let pairs = compare::compare(&recorded, &invoice, &charges, list_prices);
        let earlier = self.earlier_months(scope, &charges.fees);
        let books = Books { recorded: &recorded, charges: &charges, pairs: &pairs, earlier: &earlier };
        let shares = allocate::allocate(&books, list_prices);

        let mut notes = invoice.notes;
        notes.extend(charges.notes.iter().cloned());
        if recorded.usage.is_empty() && backends().next().is_none() {
            notes.push(
                "no backend belongs to this account: name them with `backends` or --backend".to_owned(),
            );
        }
        notes.extend(implausible_price_notes(&pairs));
        let mut price_list = correction::price_list(name, &pairs, (snapshot, today), &mut notes);
        if invoice.has_stated_rate && price_list.is_some() {
            price_list = None;
            notes.push(
                "no PriceList is suggested, because the prices depend on the rate that you stated".to_owned(),
            );
        }

        let mut lines: Vec<_> = pairs.into_values().map(|pair| pair.line).collect();
        lines.retain(|line| line.amounts != Amounts::default());
        lines.sort_by(|one, other| one.day.cmp(&other.day));
        Ok(Comparison {
            amounts: Amounts::sum(lines.iter().map(|line| line.amounts)),
            open_from: date_of(invoice.open_from).to_string(),
            lines,
            price_list,
            notes,
            rows: recognize::count_rows(&invoice.lines, &charges),
            currencies: recognize::count_currencies(&invoice.lines),
            shares,
            teams: recorded.teams,
            backends: recorded.backends.into_iter().collect(),
        })
    }

    /// Reads the usage of the latest months that `fees` correct. A month that the ledger no longer has is left out.
    fn earlier_months(self, scope: &BackendScope, fees: &[InvoiceLine]) -> EarlierMonths {
        let months: BTreeSet<Day> =
            fees.iter().filter_map(|line| line.corrects).map(first_of_month).collect();
        let read = |month: Day| {
            let recorded =
                Recorded::read(self.archiver, self.snapshot, scope, hours_of(&month_of(month))).ok()?;
            Some((month, recorded))
        };
        months.into_iter().rev().take(MAX_EARLIER_MONTHS).filter_map(read).collect()
    }
}

/// Refuses an invoice whose amounts are so large that sums of them could overflow.
fn check_total(invoice: &Invoice) -> Result<(), String> {
    let included = invoice.lines.iter().filter(|line| !line.is_excluded);
    let gross = included.map(|line| line.nano_usd.unsigned_abs()).fold(0, u64::saturating_add);
    if gross > compare::MAX_NANO_USD.unsigned_abs() {
        return Err("the charges add up to more than a billion dollars".to_owned());
    }
    Ok(())
}

/// The hours of `days` that the invoice's billing periods cover, or all of them if the periods cover none.
fn billed_hours(invoice: &Invoice, days: &Range<Day>) -> Range<u32> {
    let [first_hour, end_hour] = invoice.hours.unwrap_or([0, u32::MAX]);
    let whole_days = hours_of(days);
    let covered = whole_days.start.max(first_hour)..whole_days.end.min(end_hour);
    if covered.is_empty() { whole_days } else { covered }
}

/// One note for each model whose billed token counts were ignored.
fn implausible_price_notes(pairs: &Pairs) -> Vec<String> {
    let implausible = pairs.iter().filter(|(_, pair)| pair.is_implausible);
    let models: BTreeSet<&String> = implausible.map(|((model, _), _)| model).collect();
    let note = |model: &String| {
        format!("{model}: the bill's token counts give an implausible price, so only its costs are compared")
    };
    models.into_iter().map(note).collect()
}

const fn hours_of(days: &Range<Day>) -> Range<u32> {
    days.start.saturating_mul(24)..days.end.saturating_mul(24)
}
