//! Writes the ledger as CSV in FOCUS, the FinOps Foundation's format for cost and usage data:
//! <https://focus.finops.org/>. It follows version 1.2, and has the provider columns of version 1.3 as well. Columns
//! that the standard does not define start with `x_`.

use jiff::tz::TimeZone;
use serde_json::{Map, Value, json};
use tollgate_finance::list_cost::{ListCosts, Priced};
use tollgate_finance::reconcile::invoice::format_dollars;
use tollgate_ledger::counters::Counters;
use tollgate_ledger::query::{Field, Line, Period, Query, time};
use tollgate_ledger::spreadsheet::quoted;
use tollgate_ratelimit::quota_state::rows::{Column, SEARCH};

/// The ledger columns that each row is grouped by, in the order in which `cells` reads them.
const GROUPS: [Column; 11] = [
    Column::Organization,
    Column::Team,
    Column::User,
    Column::Consumer,
    Column::Tags,
    Column::Backend,
    Column::Account,
    Column::Model,
    Column::ServedModel,
    Column::BilledModel,
    Column::PriceSource,
];

/// The columns and their values.
type Cells = Vec<(&'static str, String)>;

/// Makes a query return the rows of the dataset: one per UTC day or hour.
pub(super) fn prepare(query: &mut Query) {
    query.group_by = GROUPS.map(Field::Column).into();
    // Periods are ordered by length, so an hour stays and a month becomes a day.
    query.period = Some(query.period.unwrap_or(Period::Day).min(Period::Day));
    query.zone = TimeZone::UTC;
    query.top = None;
}

/// The line with the names of the columns.
pub(super) fn header() -> String {
    // The names do not depend on the values, so an empty row supplies them.
    cells(Default::default(), (0, 0), &Counters::default(), None)
        .into_iter()
        .map(|(name, _)| name)
        .collect::<Vec<_>>()
        .join(",")
}

pub(super) fn row(line: &Line, list_costs: &ListCosts<'_>) -> String {
    let mut values = line.values();
    let cells = cells(
        GROUPS.map(|_| values.next().unwrap_or_default()),
        line.hours,
        &line.counters,
        Some(list_costs),
    );
    cells.into_iter().map(|(_, value)| quoted(&value)).collect::<Vec<_>>().join(",")
}

/// Builds one row from the values of `GROUPS`, the row's first hour and the hour after its last, and its totals.
fn cells(
    values: [&str; GROUPS.len()],
    (first, end): (u32, u32),
    counters: &Counters,
    list_costs: Option<&ListCosts<'_>>,
) -> Cells {
    let [organization, team, user, consumer, tags, backend, account, requested, sent, billed, source] =
        values;
    // Prefer the model that the provider billed, then the one sent to it, then the one that the client requested.
    let model = [billed, sent, requested].into_iter().find(|name| !name.is_empty()).unwrap_or("unknown");
    let account = [account, backend].into_iter().find(|name| !name.is_empty()).unwrap_or("unknown");
    // An account is named `VENDOR:IDENTITY`.
    let provider = account.split(':').next().unwrap_or_default();

    let row = counters.row();
    let instant = |hour| time::local(hour, &TimeZone::UTC).timestamp().to_string();
    let (month_start, month_end) = Period::Month.bounds(first, &TimeZone::UTC);
    let cost = format_dollars(row.cost_nano_usd.try_into().unwrap_or(i64::MAX));
    let sent_model = if sent.is_empty() { requested } else { sent };
    let priced = Priced { backend, sent_model, billed_model: billed, source, day: first / 24 };
    let list_cost = list_costs.map_or(0, |list_costs| list_costs.of(priced, &row));
    let list_cost = format_dollars(list_cost.try_into().unwrap_or(i64::MAX));
    let (quantity, unit, what) = if model == SEARCH {
        // These rows hold the fees for a provider's searches, and count as one unit.
        (1, "Units", "fees")
    } else if row.usage.total == 0 {
        (row.requests, "Requests", "requests")
    } else {
        (row.usage.total, "Tokens", "tokens")
    };

    let mut tags: Map<String, Value> = serde_json::from_str(tags).unwrap_or_default();
    let attributes = [("organization", organization), ("team", team), ("user", user), ("consumer", consumer)];
    tags.extend(
        attributes
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (format!("tollgate/{name}"), json!(value))),
    );

    // Each value goes into all the columns that are listed with it.
    let columns: [(&[&'static str], &str); 25] = [
        (&["BilledCost", "EffectiveCost"], &cost),
        (&["ListCost"], &list_cost),
        (&["ContractedCost"], &cost),
        (&["BillingAccountId", "BillingAccountName"], account),
        (&["BillingCurrency"], "USD"),
        (&["BillingPeriodStart"], &instant(month_start)),
        (&["BillingPeriodEnd"], &instant(month_end)),
        (&["ChargeCategory"], "Usage"),
        (&["ChargeClass"], ""),
        (&["ChargeDescription"], &format!("{model} {what}")),
        (&["ChargeFrequency"], "Usage-Based"),
        (&["ChargePeriodStart"], &instant(first)),
        (&["ChargePeriodEnd"], &instant(end)),
        (&["PricingQuantity", "ConsumedQuantity"], &format!("{quantity}.0")),
        (&["PricingUnit", "ConsumedUnit"], unit),
        (&["ServiceCategory"], "AI and Machine Learning"),
        (&["ServiceSubcategory"], "Generative AI"),
        (&["ServiceName"], "Model inference"),
        (
            &[
                "InvoiceIssuerName",
                "ProviderName",
                "PublisherName",
                "ServiceProviderName",
                "HostProviderName",
            ],
            provider,
        ),
        (&["InvoiceId"], ""),
        (&["SubAccountId", "SubAccountName"], team),
        (&["Tags"], &Value::Object(tags).to_string()),
        (&["x_Model"], model),
        (&["x_Backend"], backend),
        (&["x_PriceSource"], source),
    ];

    let attribution = [
        ("x_Organization", organization),
        ("x_Team", team),
        ("x_User", user),
        ("x_Consumer", consumer),
        ("x_RequestedModel", requested),
    ];
    let mut all = Cells::new();
    for (names, value) in columns {
        all.extend(names.iter().map(|name| (*name, value.to_owned())));
    }
    all.extend(attribution.map(|(name, value)| (name, value.to_owned())));
    all.extend(counts(counters).map(|(name, count)| (name, count.to_string())));
    all
}

fn counts(counters: &Counters) -> [(&'static str, u64); 7] {
    let row = counters.row();
    [
        ("x_Requests", row.requests),
        ("x_EstimatedRequests", row.estimated_requests + row.unknown_requests),
        ("x_UnpricedRequests", counters.unpriced_requests()),
        ("x_InputTokens", row.usage.input),
        ("x_CachedInputTokens", row.usage.cached_input),
        ("x_CacheCreationInputTokens", row.usage.cache_creation_input),
        ("x_OutputTokens", row.usage.output),
    ]
}
