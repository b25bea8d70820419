//! What the mock provider charges, by day, API key and model. The usage and cost reports in `reports` are read from
//! this bill, so that tests can reconcile the gateway's ledger with them.
//!
//! To create a discrepancy, a test posts a JSON object to `/simulate/bill`:
//!
//! | Field | Effect |
//! | --- | --- |
//! | `prices` | By model, the USD per million input, cached, cache write and output tokens |
//! | `add` | Usage that no request made: `days_ago`, `key`, `model`, `requests`, and `tokens` in the same order |
//! | `fees` | `days_ago`, `name` and `usd` |
//! | `late` | If true, the reports leave out the requests that arrive from now on. If false, they catch up |
//! | `fail` | The statuses of the next report requests. 200 stands for one that succeeds |
//!
//! Every array of four values has the order of `prices`: uncached input, cached input, cache writes and output.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;

use super::generate::Usage;

/// The USD per million tokens of a model that has no prices of its own.
const DEFAULT_PRICES: [f64; 4] = [1.0, 0.1, 1.25, 4.0];
/// The max number of combinations of day, key and model. Further combinations are not billed.
const MAX_METERS: usize = 10_000;

/// The bill, which all requests share.
#[derive(Debug, Default)]
pub(crate) struct Bill(Mutex<Books>);

/// The content of the bill.
#[derive(Debug, Default)]
pub(crate) struct Books {
    meters: BTreeMap<MeterName, Arc<Meter>>,
    /// The prices by model, in USD per million tokens.
    prices: BTreeMap<String, [f64; 4]>,
    /// The charges that are not for tokens.
    pub(crate) fees: Vec<Fee>,
    /// Whether the reports are late, so that they leave out new usage.
    is_late: bool,
    /// The statuses of the next report requests.
    pub(crate) statuses: VecDeque<u16>,
}

/// Identifies the usage that one meter counts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MeterName {
    day: i64,
    key: String,
    model: String,
    origin: Origin,
    /// Whether the usage arrived while the reports were late. It stays hidden until they catch up.
    is_late: bool,
}

/// How usage has reached the provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    /// The provider whose reports show the usage. If `None`, both do.
    pub(crate) provider: Option<Provider>,
    /// Batches cost half.
    pub(crate) is_batch: bool,
}

/// Counts requests and tokens.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    requests: AtomicU64,
    tokens: [AtomicU64; 4],
}

/// A fixed charge on one day.
#[derive(Debug)]
pub(crate) struct Fee {
    pub(crate) day: i64,
    pub(crate) name: String,
    pub(crate) usd: f64,
}

/// A provider that serves reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Provider {
    OpenAi,
    Anthropic,
}

/// A row of the reports: the usage and cost of one key and model on one day.
pub(crate) struct Charge<'a> {
    pub(crate) day: i64,
    pub(crate) key: &'a str,
    pub(crate) model: &'a str,
    pub(crate) requests: u64,
    pub(crate) tokens: [u64; 4],
    pub(crate) usd: [f64; 4],
}

/// The body of `POST /simulate/bill`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Change {
    prices: BTreeMap<String, [f64; 4]>,
    add: Vec<Addition>,
    fees: Vec<AddedFee>,
    late: Option<bool>,
    fail: Vec<u16>,
}

#[derive(Deserialize)]
struct Addition {
    days_ago: u16,
    key: String,
    model: String,
    requests: u64,
    tokens: [u64; 4],
}

#[derive(Deserialize)]
struct AddedFee {
    days_ago: u16,
    name: String,
    usd: f64,
}

/// Returns the number of days since 1970-01-01, in UTC.
pub(crate) fn today() -> i64 {
    jiff::Timestamp::now().as_second() / 86_400
}

impl Bill {
    pub(crate) fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock()
    }

    /// Bills a request and its input. Its output is added as it is generated.
    pub(crate) fn open(&self, key: &str, model: &str, origin: Origin, usage: &Usage) -> Arc<Meter> {
        let meter = self.books().meter(today(), key, model, origin);
        let uncached = usage.input.saturating_sub(usage.cached + usage.cache_written);
        meter.add(1, [uncached, usage.cached, usage.cache_written, 0]);
        meter
    }
}

impl Meter {
    pub(crate) fn add_output(&self, tokens: u64) {
        self.add(0, [0, 0, 0, tokens]);
    }

    fn add(&self, requests: u64, tokens: [u64; 4]) {
        self.requests.fetch_add(requests, Relaxed);
        for (sum, count) in self.tokens.iter().zip(tokens) {
            sum.fetch_add(count, Relaxed);
        }
    }
}

impl Books {
    /// Returns the meter for this usage. Beyond `MAX_METERS`, a new meter is not part of the bill.
    fn meter(&mut self, day: i64, key: &str, model: &str, origin: Origin) -> Arc<Meter> {
        let name =
            MeterName { day, key: key.to_owned(), model: model.to_owned(), origin, is_late: self.is_late };
        if self.meters.len() >= MAX_METERS {
            self.meters.get(&name).cloned().unwrap_or_default()
        } else {
            Arc::clone(self.meters.entry(name).or_default())
        }
    }

    pub(crate) fn apply(&mut self, Change { prices, add, fees, late, fail }: Change) {
        self.prices.extend(prices);
        for Addition { days_ago, key, model, requests, tokens } in add {
            self.meter(today() - i64::from(days_ago), &key, &model, Origin::default()).add(requests, tokens);
        }
        for AddedFee { days_ago, name, usd } in fees {
            self.fees.push(Fee { day: today() - i64::from(days_ago), name, usd });
        }
        self.is_late = late.unwrap_or(self.is_late);
        self.statuses = fail.into();
    }

    /// Returns the rows that the provider's reports show.
    pub(crate) fn charges(&self, provider: Provider) -> impl Iterator<Item = Charge<'_>> {
        let shown = self.meters.iter().filter(move |(name, _)| {
            let is_withheld = self.is_late && name.is_late;
            !is_withheld && name.origin.provider.is_none_or(|own| own == provider)
        });
        shown.map(|(name, meter)| self.charge(name, meter))
    }

    #[expect(clippy::cast_precision_loss, reason = "the reports have floats")]
    fn charge<'a>(&self, name: &'a MeterName, meter: &Meter) -> Charge<'a> {
        let MeterName { day, key, model, origin, .. } = name;
        let tokens = meter.tokens.each_ref().map(|count| count.load(Relaxed));
        let prices = self.prices.get(model).unwrap_or(&DEFAULT_PRICES);
        let factor = if origin.is_batch { 0.5 } else { 1.0 };
        let usd = std::array::from_fn(|index| tokens[index] as f64 * prices[index] * factor / 1e6);
        Charge { day: *day, key, model, requests: meter.requests.load(Relaxed), tokens, usd }
    }
}
