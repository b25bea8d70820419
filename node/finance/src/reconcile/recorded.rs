//! The ledger's side of a comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tollgate_crds::{Backend, BackendScope, CLIENT_IDENTITY, Snapshot};
use tollgate_ledger::archiver::Archiver;
use tollgate_ledger::query::{Field, Period, Query};
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource};
use tollgate_ratelimit::{Row, Usage};

use super::invoice::{Day, PerType, date_of};
use super::models::family;
use super::report::TeamUsage;

/// The columns that the query groups by.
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
    pub(super) teams: BTreeMap<String, TeamUsage>,
    /// The identities of the credentials that have been used. `None` stands for an unknown one.
    pub(super) identities: BTreeSet<Option<String>>,
}

/// One day of one model.
#[derive(Clone, Debug, Default)]
pub(super) struct Metered {
    pub(super) nano_usd: i64,
    pub(super) requests: u64,
    pub(super) tokens: PerType<u64>,
    /// The part of `requests` whose usage the provider's response did not report, or whose outcome is unknown.
    pub(super) estimated_requests: u64,
    /// The part of `tokens` that was recorded for those requests.
    pub(super) estimated_tokens: PerType<u64>,
    pub(super) sources: BTreeSet<Source>,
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
        days: &Range<Day>,
    ) -> Result<Self, String> {
        let hours = (days.start.saturating_mul(24), days.end.saturating_mul(24));
        let query = Query {
            hours,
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
            let mut values = line.values();
            // These follow `COLUMNS`. The three model names are the one that the client requested, the one that was
            // sent to the backend, and the one that the provider billed. `source` says where the price came from.
            let [team, backend, account, requested, sent, billed, source] =
                COLUMNS.map(|_| values.next().unwrap_or_default());

            // An account is `vendor` or `vendor:identity`.
            let (mut vendor, identity) = match account.split_once(':') {
                Some((vendor, identity)) => (vendor, Some(identity)),
                None => (account, None),
            };
            let known = backends.get(backend);
            // A row without an account takes the vendor of its backend, if that is still configured.
            if vendor.is_empty() {
                vendor = known.and_then(|backend| backend.vendor()).unwrap_or_default();
            }
            // Requests that used the client's own credential are not billed to this account.
            if !scope.covers_name(backend, vendor) || identity == Some(CLIENT_IDENTITY) {
                continue;
            }

            // Rows from older versions have no sent or billed model, so each falls back to the name before it.
            let sent = if sent.is_empty() { requested } else { sent };
            let billed = if billed.is_empty() { sent } else { billed };

            let row = line.counters.row();
            // The query groups by day, so the line's start hour gives its day.
            let (first_hour, _) = line.hours;
            let day = first_hour / 24;
            let metered = recorded.usage.entry((day, family(billed))).or_default();
            // Provisioned throughput is paid in advance, so its requests and tokens are not on the invoice.
            metered.add(&row, source != PriceSource::Provisioned.name());
            metered.sources.insert(Source {
                backend: backend.to_owned(),
                sent_model: sent.to_owned(),
                billed_model: billed.to_owned(),
            });

            let of_team = recorded.teams.entry(team.to_owned()).or_default();
            of_team.nano_usd = of_team.nano_usd.saturating_add(row.cost_nano_usd);
            of_team.tokens = of_team.tokens.saturating_add(row.usage.total);

            // A row without an identity is attributed to the credentials that its backend has now.
            recorded.identities.extend(match (identity, known) {
                (None, Some(backend)) => backend.identities(),
                _ => vec![identity.map(str::to_owned)],
            });
        }
        Ok(recorded)
    }
}

impl Metered {
    /// `is_billed` is false for tokens that were paid in advance, and that an invoice does not list.
    fn add(&mut self, row: &Row, is_billed: bool) {
        self.nano_usd = self.nano_usd.saturating_add_unsigned(row.cost_nano_usd);
        if !is_billed {
            return;
        }
        self.requests += row.requests;
        self.estimated_requests += row.estimated_requests + row.unknown_requests;
        add_tokens(&mut self.tokens, row.usage);
        add_tokens(&mut self.estimated_tokens, row.estimated_usage.plus(row.unknown_usage));
    }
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
