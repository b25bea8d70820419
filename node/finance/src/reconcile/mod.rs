//! Compares the ledger with what providers have billed. It never changes a row.
//!
//! ```text
//!  fetch: OpenAI, Anthropic ─┬▶ Invoice ─┬▶ recognize ─▶ compare ─┬▶ correction ─┬▶ AccountReport ─▶ daily
//!  focus: a billing export ──┘           │                        └▶ allocate ───┘
//!  query ───────────────────▶ Recorded ──┘
//! ```

mod allocate;
mod compare;
mod correction;
pub mod daily;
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
        let included = invoice.lines.iter().filter(|line| !line.is_excluded);
        let gross = included.map(|line| line.nano_usd.unsigned_abs()).fold(0, u64::saturating_add);
        if gross > compare::MAX_NANO_USD.unsigned_abs() {
            return Err("the charges add up to more than a billion dollars".to_owned());
        }

        let [first_hour, end_hour] = invoice.hours.unwrap_or([0, u32::MAX]);
        let whole_days = hours_of(days);
        let hours = whole_days.start.max(first_hour)..whole_days.end.min(end_hour);
        let recorded =
            Recorded::read(archiver, snapshot, scope, if hours.is_empty() { whole_days } else { hours })?;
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
        let implausible = pairs.iter().filter(|(_, pair)| pair.is_implausible).map(|((model, _), _)| model);
        notes.extend(implausible.collect::<BTreeSet<_>>().into_iter().map(|model| {
            format!(
                "{model}: the bill's token counts give an implausible price, so only its costs are compared"
            )
        }));
        let mut price_list = correction::price_list(name, &pairs, (snapshot, today), &mut notes);
        if invoice.has_stated_rate && price_list.take().is_some() {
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

const fn hours_of(days: &Range<Day>) -> Range<u32> {
    days.start.saturating_mul(24)..days.end.saturating_mul(24)
}
