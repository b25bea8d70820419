//! Spend alerts. The leader compares what each user and team has spent in this hour with its usual hour, and tells the
//! webhook which sessions spent the most.
//!
//! Nothing is replicated. The leader tells the other nodes about each alert, so that its successor does not repeat it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_ratelimit::time::HOUR_MS;
use tollgate_ratelimit::unit::Amount;
use tollgate_runtime::clock;

use crate::archiver::Archiver;
use crate::cluster::{Cluster, LedgerRequest};
use crate::query::{Field, Filter, Line, Period, Query};
use crate::session_spend::largest;
pub use crate::session_spend::{SessionSpend, Spender, Subject};
use crate::threads;
use crate::webhook::Webhook;

const INTERVAL: Duration = Duration::from_secs(5);
/// After a check, the thread sleeps this many times as long as the check took, up to a minute.
const SLEEP_FACTOR: u32 = 20;
/// The usual hour is the average of the hours with any spend within this many.
const HISTORY_HOURS: u32 = 7 * 24;
/// The sessions that an alert lists.
const MAX_SESSIONS: usize = 5;

/// When an alert is sent.
#[derive(Clone, Copy, Debug)]
pub struct SpikeRule {
    /// The hour's spend must be more than this many times the usual one,
    pub factor: u32,
    /// and at least this.
    pub min_nano_usd: Amount,
}

struct Watcher {
    cluster: Cluster,
    archiver: Arc<Archiver>,
    webhook: Arc<Webhook>,
    rule: SpikeRule,
    sessions: Arc<SessionSpend>,
    /// The hour that `usual` is for.
    hour: u32,
    usual: BTreeMap<Subject, Amount>,
}

/// Starts the thread. Returns the table in which this node's requests are to be recorded.
pub fn start(
    cluster: Cluster,
    archiver: Arc<Archiver>,
    webhook: Arc<Webhook>,
    rule: SpikeRule,
) -> Result<Arc<SessionSpend>, String> {
    let sessions = Arc::default();
    let usual = BTreeMap::new();
    let mut watcher =
        Watcher { cluster, archiver, webhook, rule, sessions: Arc::clone(&sessions), hour: 0, usual };
    threads::spawn_periodic("spend alerts", INTERVAL, move || watcher.check())?;
    Ok(sessions)
}

impl Watcher {
    fn check(&mut self) -> Result<(), String> {
        if !self.cluster.node().is_leader() {
            return Ok(());
        }
        let hour = clock::unix_hour(clock::unix_ms());
        let started = Instant::now();
        if std::mem::replace(&mut self.hour, hour) != hour {
            self.usual.clear();
        }
        let group_by = [Column::Team, Column::User, Column::Consumer].map(Field::Column).into();
        let mut spent: BTreeMap<Subject, Amount> = BTreeMap::new();
        for line in self.run(Query { hours: (hour, hour + 1), group_by, ..Query::default() })? {
            let mut values = line.values();
            for subject in Subject::all(std::array::from_fn(|_| values.next().unwrap_or_default())) {
                *spent.entry(subject).or_default() += line.counters.row().cost_nano_usd;
            }
        }
        let delay = (started.elapsed() * SLEEP_FACTOR).min(Duration::from_mins(1));
        spent.retain(|subject, spent| *spent >= self.rule.min_nano_usd && !self.sessions.is_alerted(subject));
        for (subject, spent) in spent {
            let usual = self.usual(&subject)?;
            if spent > usual.saturating_mul(self.rule.factor.into()) {
                self.webhook.deliver(&self.body(&subject, (spent, usual))?)?;
                self.sessions.set_alerted(subject.clone());
                self.cluster.broadcast::<Value>(&LedgerRequest::Alerted(subject))?;
            }
        }
        std::thread::sleep(delay);
        Ok(())
    }

    fn usual(&mut self, subject: &Subject) -> Result<Amount, String> {
        if let Some(usual) = self.usual.get(subject) {
            return Ok(*usual);
        }
        let (column, name) = subject.column();
        let lines = self.run(Query {
            hours: (self.hour.saturating_sub(HISTORY_HOURS), self.hour),
            filters: vec![Filter { field: Field::Column(column), pattern: name.to_owned() }],
            group_by: vec![Field::Column(column)],
            period: Some(Period::Hour),
            ..Query::default()
        })?;
        // A name used as a pattern may also match others.
        let own = lines.iter().filter(|line| line.values().eq([name]));
        let usual = average(own.map(|line| line.counters.row().cost_nano_usd));
        self.usual.insert(subject.clone(), usual);
        Ok(usual)
    }

    fn run(&self, query: Query) -> Result<Vec<Line>, String> {
        let result = Query { allow_partial: true, ..query }.run(&self.archiver);
        result.map(|result| result.lines).map_err(|error| error.to_string())
    }

    fn body(&self, subject: &Subject, (spent, usual): (Amount, Amount)) -> Result<Value, String> {
        let others =
            self.cluster.broadcast::<Vec<(String, Amount)>>(&LedgerRequest::Sessions(subject.clone()))?;
        let mut sums: BTreeMap<String, Amount> = BTreeMap::new();
        for (session, spent) in others
            .into_iter()
            .filter_map(|peer| peer.response.ok())
            .flatten()
            .chain(self.sessions.of(subject))
        {
            *sums.entry(session).or_default() += spent;
        }
        let sessions = largest(sums.into_iter().collect(), MAX_SESSIONS);
        let (column, name) = subject.column();
        let name = format!("{}={name}", column.name());
        let top = sessions
            .first()
            .map(|(session, spent)| format!(". Session {session} has spent {}", format_usd(*spent)));
        let usually = if usual == 0 {
            "and nothing in the week before".to_owned()
        } else {
            format!("against {} in its usual hour", format_usd(usual))
        };
        let text = format!(
            "{name} has spent {} in this hour, {usually}{}",
            format_usd(spent),
            top.unwrap_or_default()
        );
        let cluster =
            u128::from_be_bytes(self.cluster.with_state(tollgate_cluster::state::State::cluster_id));
        let hash = u64::from_be_bytes(
            *digest(&SHA256, name.as_bytes()).as_ref().first_chunk().expect("a digest has 32 bytes"),
        );
        let sessions: Vec<_> =
            sessions.iter().map(|(session, spent)| json!({"session": session, "spent": spent})).collect();
        Ok(json!({
            "id": format!("{cluster:032x}-spike-{}-{hash:016x}", self.hour), "type": "spend_spike",
            "text": Webhook::plain_text(&text), "at_ms": clock::unix_ms(), "since_ms": u64::from(self.hour) * HOUR_MS,
            "for": name, "counts": "cost", "spent": spent, "usual": usual, "sessions": sessions,
        }))
    }
}

/// The average of the amounts that are not 0.
fn average(amounts: impl Iterator<Item = Amount>) -> Amount {
    let (sum, count) = amounts
        .filter(|amount| *amount > 0)
        .fold((0, 0), |(sum, count): (Amount, u64), amount| (sum.saturating_add(amount), count + 1));
    sum.checked_div(count).unwrap_or(0)
}
