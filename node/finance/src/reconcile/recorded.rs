//! Reads the ledger's side of a comparison with an invoice: usage and cost by day, model and team.
//!
//! Reconciliation compares these totals with the provider's charges, and divides each charge among the teams in
//! proportion to the *value* of their usage. The value is the recorded cost, or an estimate if there was no real price.
//!
//! Models are grouped by *family*, the name without a date or a version. An *identity* names the credential with which
//! a request was sent to the provider.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tollgate_crds::{Backend, BackendScope, CLIENT_IDENTITY, OwnPrices, Price, Snapshot};
use tollgate_ledger::archiver::Archiver;
use tollgate_ledger::query::{Field, Line, Period, Query};
use tollgate_ratelimit::price::PerMillion;
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource};
use tollgate_ratelimit::{Row, Usage};

use super::invoice::{Day, PerType, date_of, scale, today};
use super::report::TeamUsage;
use crate::names::family;

/// The price that values the tokens of a model without any price: $5 per million.
const GUESSED_PRICE: PerMillion = 5_000_000_000;

/// The columns that the query groups by, in the order in which `LineKey::parse` reads them.
const COLUMNS: [Column; 7] = [
    Column::Team,
    Column::Backend,
    Column::Account,
    Column::Model,
    Column::ServedModel,
    Column::BilledModel,
    Column::PriceSource,
];

/// What the ledger has for some backends and days.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    /// By day and model family.
    pub(super) usage: BTreeMap<(Day, String), Metered>,
    /// Each team's total over all days and models.
    pub(super) teams: BTreeMap<String, TeamUsage>,
    /// The identities of the credentials that have been used. `None` stands for an unknown one.
    pub(super) identities: BTreeSet<Option<String>>,
    pub(super) backends: BTreeSet<String>,
}

/// One day of one model.
#[derive(Clone, Debug, Default)]
pub(super) struct Metered {
    /// The recorded cost.
    pub(super) nano_usd: i64,
    /// The requests that a bill would list. Like `tokens`, this excludes provisioned throughput.
    pub(super) requests: u64,
    pub(super) tokens: PerType<u64>,
    /// The part of `requests` whose usage the provider's response did not report, or whose outcome is unknown.
    pub(super) estimated_requests: u64,
    /// The part of `tokens` that was recorded for those requests.
    pub(super) estimated_tokens: PerType<u64>,
    pub(super) sources: BTreeSet<Source>,
    /// Whether some requests had no price, or only a fallback price.
    pub(super) lacks_prices: bool,
    pub(super) teams: BTreeMap<String, TeamMetered>,
}

/// One team's part of one day of one model.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TeamMetered {
    pub(super) usage: TeamUsage,
    /// The tokens that a bill would list.
    pub(super) tokens: PerType<u64>,
    /// Their recorded cost in nano-dollars. Tokens that had no price are valued at the model's current price.
    pub(super) value: u64,
    /// The value of the tokens that ran on provisioned throughput, which is paid in advance.
    pub(super) prepaid_value: u64,
}

/// A backend and the model names that some usage had there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) backend: String,
    pub(super) sent_model: String,
    pub(super) billed_model: String,
}

impl Recorded {
    /// Queries the ledger for the usage of the backends in `scope`.
    pub(super) fn read(
        archiver: &Archiver,
        snapshot: &Snapshot,
        scope: &BackendScope,
        hours: Range<u32>,
    ) -> Result<Self, String> {
        let query = Query {
            hours: (hours.start, hours.end),
            group_by: COLUMNS.map(Field::Column).into(),
            period: Some(Period::Day),
            ..Query::default()
        };
        let found = query.run(archiver).map_err(|error| format!("cannot read the ledger: {error}"))?;
        if let Some(hour) = found.expired_before {
            return Err(format!(
                "the ledger's retention has deleted its rows before {}",
                date_of(hour.div_ceil(24))
            ));
        }

        let backends: BTreeMap<String, &Backend> =
            snapshot.backends.iter().map(|one| (one.name.to_string(), &**one)).collect();
        let mut recorded = Self::default();
        for line in &found.lines {
            let key = LineKey::parse(line);
            // No provider has seen the requests that the response cache answered.
            if key.price_source == PriceSource::Cache.name() {
                continue;
            }
            let configured = backends.get(key.backend).copied();
            // A row without an account takes the vendor of its backend, if that is still configured.
            let vendor = if key.vendor.is_empty() {
                configured.and_then(Backend::vendor).unwrap_or_default()
            } else {
                key.vendor
            };
            // Requests that used the client's own credential are not billed to this account.
            if !scope.covers_name(key.backend, vendor) || key.identity == Some(CLIENT_IDENTITY) {
                continue;
            }

            recorded.add_line(&key, line, snapshot);
            // A row without an identity is attributed to the credentials that its backend has now.
            recorded.identities.extend(match (key.identity, configured) {
                (None, Some(backend)) => backend.identities(),
                _ => vec![key.identity.map(str::to_owned)],
            });
        }
        Ok(recorded)
    }

    /// Adds one line of the query's result to the totals of its day, model and team.
    fn add_line(&mut self, key: &LineKey<'_>, line: &Line, snapshot: &Snapshot) {
        let row = line.counters.row();
        let source = Source {
            backend: key.backend.to_owned(),
            sent_model: key.sent_model.to_owned(),
            billed_model: key.billed_model.to_owned(),
        };
        let usage = TeamUsage {
            nano_usd: row.cost_nano_usd,
            tokens: row.usage.total,
            unpriced_requests: line.counters.unpriced_requests(),
        };
        // Provisioned throughput is paid in advance, so its requests and tokens are not on the invoice.
        let is_prepaid = key.price_source == PriceSource::Provisioned.name();
        let lacks_price = usage.unpriced_requests > 0 || key.price_source == PriceSource::Fallback.name();
        let value = if lacks_price || is_prepaid {
            estimate_value(source.price(snapshot, today()).as_deref(), &row)
        } else {
            row.cost_nano_usd
        };

        let metered = self.usage.entry((key.day, family(key.billed_model))).or_default();
        metered.nano_usd = metered.nano_usd.saturating_add_unsigned(row.cost_nano_usd);
        metered.lacks_prices |= lacks_price;
        metered.sources.insert(source);
        let of_team = metered.teams.entry(key.team.to_owned()).or_default();
        of_team.usage.add(usage);
        if is_prepaid {
            of_team.prepaid_value = of_team.prepaid_value.saturating_add(value);
        } else {
            metered.add_billed(key.team, &row, value);
        }
        self.teams.entry(key.team.to_owned()).or_default().add(usage);
        self.backends.insert(key.backend.to_owned());
    }
}

/// The values by which a line of the query's result is grouped.
struct LineKey<'a> {
    day: Day,
    team: &'a str,
    backend: &'a str,
    /// Empty if the row has no account.
    vendor: &'a str,
    identity: Option<&'a str>,
    /// The model name that was sent to the backend.
    sent_model: &'a str,
    /// The model name that the provider billed.
    billed_model: &'a str,
    /// The name of a [`PriceSource`], which says where the price came from.
    price_source: &'a str,
}

impl<'a> LineKey<'a> {
    fn parse(line: &'a Line) -> Self {
        let mut values = line.values();
        let [team, backend, account, requested_model, sent_model, billed_model, price_source] =
            COLUMNS.map(|_| values.next().unwrap_or_default());

        // An account is `vendor` or `vendor:identity`.
        let (vendor, identity) = match account.split_once(':') {
            Some((vendor, identity)) => (vendor, Some(identity)),
            None => (account, None),
        };
        // Rows from older versions have no sent or billed model, so each falls back to the name before it.
        let sent_model = if sent_model.is_empty() { requested_model } else { sent_model };
        let billed_model = if billed_model.is_empty() { sent_model } else { billed_model };
        // The query groups by day, so the line's start hour gives its day.
        let (first_hour, _) = line.hours;
        Self { day: first_hour / 24, team, backend, vendor, identity, sent_model, billed_model, price_source }
    }
}

impl Source {
    /// The price that applies to this usage on a day. `None` if the backend no longer exists.
    pub(super) fn price(&self, snapshot: &Snapshot, day: Day) -> Option<Arc<Price>> {
        let backend = snapshot.backends.iter().find(|known| known.name.to_string() == self.backend)?;
        let names = (self.sent_model.as_str(), self.billed_model.as_str());
        Some(snapshot.quota.prices.find_for_response(backend, names, OwnPrices::Use, day)?.price)
    }
}

impl Metered {
    /// Adds usage that a bill would list.
    fn add_billed(&mut self, team: &str, row: &Row, value: u64) {
        self.requests += row.requests;
        self.estimated_requests += row.estimated_requests + row.unknown_requests;
        add_tokens(&mut self.tokens, row.usage);
        add_tokens(&mut self.estimated_tokens, row.estimated_usage.plus(row.unknown_usage));

        let of_team = self.teams.entry(team.to_owned()).or_default();
        add_tokens(&mut of_team.tokens, row.usage);
        of_team.value = of_team.value.saturating_add(value);
    }

    /// The value of all teams' tokens that a bill would list.
    pub(super) fn value(&self) -> u64 {
        self.teams.values().map(|team| team.value).fold(0, u64::saturating_add)
    }
}

/// The price of each token type, without tiers. All are 0 if there is no price.
pub(super) fn base_prices(price: Option<&Price>) -> PerType<PerMillion> {
    let rates = price.map_or_default(|price| price.prices.rates);
    [
        rates.input,
        rates.cached_input.unwrap_or(rates.input),
        rates.cache_creation_input.unwrap_or(rates.input),
        rates.output,
    ]
}

/// What tokens cost at these prices, in nano-dollars.
pub(super) fn cost_at(prices: PerType<PerMillion>, tokens: PerType<u64>) -> i64 {
    let cost =
        |(price, tokens): (PerMillion, u64)| scale(price.try_into().unwrap_or(i64::MAX), tokens, 1_000_000);
    prices.into_iter().zip(tokens).map(cost).fold(0, i64::saturating_add)
}

/// Values a row that was recorded without its real price. `price` is the one that its model has now.
fn estimate_value(price: Option<&Price>, row: &Row) -> u64 {
    let prices = match price {
        Some(_) => base_prices(price),
        None if row.cost_nano_usd > 0 => return row.cost_nano_usd,
        None => [GUESSED_PRICE; _],
    };
    cost_at(prices, by_type(row.usage)).unsigned_abs()
}

fn add_tokens(sums: &mut PerType<u64>, usage: Usage) {
    for (sum, count) in sums.iter_mut().zip(by_type(usage)) {
        *sum = sum.saturating_add(count);
    }
}

/// Splits usage into token types that do not overlap. The ledger's `input` includes cache reads and writes.
const fn by_type(Usage { input, cached_input, cache_creation_input, output, .. }: Usage) -> PerType<u64> {
    [
        input.saturating_sub(cached_input).saturating_sub(cache_creation_input),
        cached_input,
        cache_creation_input,
        output,
    ]
}
