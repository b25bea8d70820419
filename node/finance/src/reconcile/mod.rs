//! Compares the ledger with what providers have billed. It never changes a row.
//!
//! ```text
//!  fetch: OpenAI, Anthropic ─┬▶ Invoice ─┬▶ compare ─▶ correction ─▶ AccountReport ─▶ daily: metrics, webhook
//!  focus: a billing export ──┘           │
//!  query ───────────────────▶ Recorded ──┘
//! ```

mod compare;
mod correction;
pub mod daily;
mod fetch;
pub mod invoice;
pub(crate) mod models;
mod recorded;
pub mod report;

use std::ops::Range;

use tollgate_crds::{BackendScope, BillingAccount, Snapshot};
use tollgate_ledger::archiver::Archiver;

use self::invoice::{Day, Invoice, date_of, today};
use self::recorded::Recorded;
use self::report::{AccountReport, Amounts, Comparison};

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
        let gross =
            invoice.lines.iter().map(|line| line.nano_usd.unsigned_abs()).fold(0, u64::saturating_add);
        if gross > compare::MAX_NANO_USD.unsigned_abs() {
            return Err("the charges add up to more than a billion dollars".to_owned());
        }

        let recorded = Recorded::read(archiver, snapshot, scope, days)?;
        let today = today();
        let list_prices =
            |usage: &_| correction::base_prices(correction::current_price(snapshot, usage, today).as_deref());
        let pairs = compare::compare(&recorded, &invoice, list_prices);

        let mut notes = invoice.notes;
        if recorded.usage.is_empty() && !snapshot.backends.iter().any(|backend| scope.covers(backend)) {
            notes.push(
                "no backend belongs to this account: name them with `backends` or --backend".to_owned(),
            );
        }
        let price_list = correction::price_list(name, &pairs, (snapshot, today), &mut notes);

        let mut lines: Vec<_> = pairs.into_values().map(|pair| pair.line).collect();
        lines.sort_by(|one, other| one.day.cmp(&other.day));
        Ok(Comparison {
            amounts: Amounts::sum(lines.iter().map(|line| line.amounts)),
            open_from: date_of(invoice.open_from).to_string(),
            lines,
            price_list,
            teams: recorded.teams,
            notes,
        })
    }
}
