//! Compares each BillingAccount with the ledger once a day, and sends an alert to the webhook if they differ by more
//! than the account's threshold.
//!
//! Only the leader does this. Nothing is replicated, so a new leader compares again. It may then repeat an alert, with
//! the same ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_cluster::state::State;
use tollgate_crds::{BillingAccount, Snapshot, Threshold};
use tollgate_ledger::archiver::Archiver;
use tollgate_ledger::webhook::Webhook;
use tollgate_runtime::{clock, threads};
use tollgate_upstream::outbound;

use super::invoice::{Day, date_of, format_dollars, today};
use super::report::{AccountReport, Amounts, Causes, Comparison, ReportLine};
use super::{Reconciler, fetch};

/// How often the thread checks whether a comparison is due.
const INTERVAL: Duration = Duration::from_secs(2);
/// This many closed days are compared, in case the provider corrects them. A day is closed once the provider adds no
/// more usage to it.
const CHECKED_DAYS: Day = 7;
/// The delay before a failed comparison is repeated.
const RETRY_MS: u64 = 15 * 60_000;

/// The latest comparison of an account.
pub struct Check {
    account: BillingAccount,
    day: Day,
    /// When the comparison was made, in Unix milliseconds.
    pub at_ms: u64,
    /// The result.
    pub report: AccountReport,
}

/// The latest comparisons, by account. Empty on a node that is not the leader.
#[derive(Default)]
pub struct Checks(Mutex<BTreeMap<String, Arc<Check>>>);

/// The state of the comparison thread.
struct Checker {
    /// Gives access to the ledger and the cluster.
    archiver: Arc<Archiver>,
    webhook: Option<Arc<Webhook>>,
    checks: Arc<Checks>,
    /// The IDs of the alerts that were delivered: at most two per account and day.
    sent: BTreeSet<String>,
}

/// Starts the comparison thread. `snapshot` returns the current configuration.
pub fn start(
    archiver: Arc<Archiver>,
    webhook: Option<Arc<Webhook>>,
    snapshot: impl Fn() -> Snapshot + Send + 'static,
) -> Result<Arc<Checks>, String> {
    let checks = Arc::<Checks>::default();
    let mut checker = Checker { archiver, webhook, checks: Arc::clone(&checks), sent: BTreeSet::new() };
    threads::spawn_periodic("reconciliation", INTERVAL, move || checker.tick(&snapshot()))?;
    Ok(checks)
}

impl Checks {
    /// The latest comparison of each account.
    pub fn all(&self) -> Vec<Arc<Check>> {
        self.0.lock().values().cloned().collect()
    }

    /// The time and the report of each comparison, without its lines.
    pub fn summaries(&self) -> Vec<(u64, AccountReport)> {
        let summary = |check: &Arc<Check>| {
            let totals = |all: &Comparison| Comparison {
                amounts: all.amounts,
                open_from: all.open_from.clone(),
                notes: all.notes.clone(),
                ..Comparison::default()
            };
            let comparison = check.report.comparison.as_ref().map(totals);
            (check.at_ms, AccountReport { comparison, ..check.report.clone() })
        };
        self.all().iter().map(summary).collect()
    }
}

impl Checker {
    /// Compares each account that is due, and delivers the alerts. An account is due once per day, after its
    /// configuration has changed, and `RETRY_MS` after a failure.
    fn tick(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let is_leader = self.archiver.setup.cluster.node().is_leader();
        // `daily` is an account's alert threshold, and enables the comparison. A node that is not the leader has no
        // accounts to compare, so it drops all results.
        let accounts =
            || snapshot.billing_accounts.iter().filter(|account| is_leader && account.daily.is_some());
        self.checks.0.lock().retain(|_, check| accounts().any(|account| *account == check.account));

        for account in accounts() {
            let name = account.name.to_string();
            let day = today();
            let at_ms = clock::unix_ms();
            let is_current = |check: &Arc<Check>| {
                check.day == day && (check.report.error.is_none() || at_ms < check.at_ms + RETRY_MS)
            };
            if self.checks.0.lock().get(&name).is_some_and(is_current) {
                continue;
            }

            let reconciler = Reconciler { archiver: &self.archiver, snapshot };
            let end = fetch::open_from(account.provider);
            let report = outbound::runtime()?
                .block_on(reconciler.check_account(account, end.saturating_sub(CHECKED_DAYS)..end));
            if let Some(error) = &report.error {
                tracing::warn!(
                    account = name,
                    "cannot compare the ledger with the provider's reports: {error}"
                );
            }
            self.checks
                .0
                .lock()
                .insert(name, Arc::new(Check { account: account.clone(), day, at_ms, report }));
        }

        if is_leader { self.send_alerts() } else { Ok(()) }
    }

    /// Delivers the alerts that this node has not delivered yet.
    fn send_alerts(&mut self) -> Result<(), String> {
        let Some(webhook) = &self.webhook else { return Ok(()) };
        let cluster = self.archiver.setup.cluster.with_state(State::cluster_id);
        for alert in self.checks.all().iter().flat_map(|check| check.alerts(cluster)) {
            let id = alert["id"].as_str().unwrap_or_default();
            if !self.sent.contains(id) {
                webhook.deliver(&alert)?;
                self.sent.insert(id.to_owned());
            }
        }
        Ok(())
    }
}

impl Check {
    /// Builds one alert for a failed comparison, or one for each day whose difference exceeds the threshold.
    fn alerts(&self, cluster: [u8; 16]) -> Vec<Value> {
        let AccountReport { account, error, comparison, .. } = &self.report;
        let alert = |kind: &str, day: &str, text: String| {
            let hash = digest(&SHA256, format!("{cluster:?} {kind} {account} {day}").as_bytes());
            json!({
                "id": hex::encode(&hash.as_ref()[..16]),
                "type": kind,
                "account": account,
                "day": day,
                "at_ms": self.at_ms,
                "text": Webhook::plain_text(&text),
            })
        };
        let Some((comparison, threshold)) = comparison.as_ref().zip(self.account.daily) else {
            let text = format!(
                "The ledger was not compared with {account}: {}",
                error.as_deref().unwrap_or_default()
            );
            return vec![alert("reconciliation_failed", &date_of(self.day).to_string(), text)];
        };

        let days = comparison.lines.chunk_by(|one, other| one.day == other.day);
        let alerts = days.filter(|lines| exceeds(threshold, lines)).map(|lines| {
            let day = &lines[0].day;
            let amounts = Amounts::sum(lines.iter().map(|line| line.amounts));
            let causes = amounts.difference_nano_usd.named().into_iter().filter(|(_, amount)| *amount != 0);
            let causes: Vec<_> =
                causes.map(|(cause, amount)| format!("{cause} {}", format_dollars(amount))).collect();
            let provider = format_dollars(amounts.provider_nano_usd);
            let ledger = format_dollars(amounts.ledger_nano_usd);
            let text = format!(
                "On {day}, {account} billed {provider} USD and the ledger has {ledger} USD ({}).",
                causes.join(", ")
            );
            let mut alert = alert("reconciliation_difference", day, text);
            alert["amounts"] = json!(amounts);
            alert
        });
        alerts.collect()
    }
}

/// Whether a day's difference exceeds both the amount and the percentage of the threshold.
///
/// Differences count without their signs, so that two faults cannot hide each other.
fn exceeds(Threshold { nano_percent, nano_usd }: Threshold, lines: &[ReportLine]) -> bool {
    // Usage that is not reported yet, or was billed on another day, is no fault.
    let causes = lines.iter().flat_map(|line| {
        Causes { open: 0, timing: 0, unrecognized: 0, ..line.amounts.difference_nano_usd }.named()
    });
    let total = Amounts::sum(lines.iter().map(|line| line.amounts));
    // Unrecognized charges count only as far as the ledger has no usage that they could be for.
    let amounts = causes.map(|(_, amount)| amount).chain([total.difference_nano_usd.unrecognized]);
    let difference: u128 = amounts.map(|amount| u128::from(amount.unsigned_abs())).sum();
    let cost = u128::from(total.provider_nano_usd.max(total.ledger_nano_usd).unsigned_abs());
    // The second test is `difference / cost > percent / 100`, with the percentage in billionths.
    difference > u128::from(nano_usd) && difference * 100_000_000_000 > cost * u128::from(nano_percent)
}
