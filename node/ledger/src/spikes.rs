//! Spend alerts. The leader compares what each user and team has spent in this hour with its usual hour, and tells the
//! webhook which sessions spent the most.
//!
//! Nothing is replicated. The leader tells the other nodes about each alert, so that its successor does not repeat it.
//!
//! A *subject* is a team, a user, or a consumer that has no user. A *session* is a client's agent session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_cluster::state::State;
use tollgate_logs::session_spend::{SessionSpend, Subject, largest};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_ratelimit::time::HOUR_MS;
use tollgate_ratelimit::unit::Amount;
use tollgate_runtime::{clock, threads};

use crate::archiver::Archiver;
use crate::cluster::{Cluster, LedgerRequest};
use crate::query::{Field, Filter, Line, Period, Query};
use crate::webhook::Webhook;

const INTERVAL: Duration = Duration::from_secs(5);
/// After a check, the thread sleeps this many times as long as the check took, up to a minute.
const SLEEP_FACTOR: u32 = 20;
/// How far back the usual spend looks. It is the average of those hours in which anything was spent.
const HISTORY_HOURS: u32 = 7 * 24;
/// The number of sessions that an alert lists.
const MAX_SESSIONS: usize = 5;

/// When an alert is sent.
#[derive(Clone, Copy, Debug)]
pub struct SpikeRule {
    /// The hour's spend must be more than this many times the usual spend.
    pub factor: u32,
    /// The hour's spend must also reach this amount.
    pub min_nano_usd: Amount,
}

/// The state of the alert thread.
struct Watcher {
    cluster: Cluster,
    archiver: Arc<Archiver>,
    webhook: Arc<Webhook>,
    rule: SpikeRule,
    sessions: Arc<SessionSpend>,
    /// The hour that `usual` is for.
    hour: u32,
    /// Caches the usual hourly spend of each subject.
    usual: BTreeMap<Subject, Amount>,
}

/// Starts the alert thread. Returns this node's table of spend per session, which the caller must fill as requests end.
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
    /// On the leader, sends an alert for each team, user or consumer whose spend in this hour breaks the rule.
    fn check(&mut self) -> Result<(), String> {
        if !self.cluster.node().is_leader() {
            return Ok(());
        }
        let hour = clock::unix_hour(clock::unix_ms());
        let started = Instant::now();
        if self.hour != hour {
            self.hour = hour;
            self.usual.clear();
        }

        let group_by = [Column::Team, Column::User, Column::Consumer].map(Field::Column).into();
        let mut spent: BTreeMap<Subject, Amount> = BTreeMap::new();
        for line in self.run(Query { hours: (hour, hour + 1), group_by, ..Query::default() })? {
            // The values are the team, the user and the consumer, in the order of `group_by`. A line counts for up to
            // two subjects: its team, and its user or else its consumer.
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
                self.webhook.deliver(&self.body(&subject, spent, usual)?)?;
                self.sessions.set_alerted(subject.clone());
                // The responses are ignored. At worst, a peer that missed this repeats the alert as leader, with the
                // same ID.
                self.cluster.broadcast::<Value>(&LedgerRequest::Alerted(subject))?;
            }
        }
        std::thread::sleep(delay);
        Ok(())
    }

    /// The subject's average spend in the hours of the last week in which it spent anything.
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

    /// The subject's most expensive sessions, added up over all nodes.
    fn top_sessions(&self, subject: &Subject) -> Result<Vec<(String, Amount)>, String> {
        let request = LedgerRequest::Sessions(subject.clone());
        let peers = self.cluster.broadcast::<Vec<(String, Amount)>>(&request)?;
        let remote = peers.into_iter().flat_map(|peer| peer.response.unwrap_or_default());

        let mut sums: BTreeMap<String, Amount> = BTreeMap::new();
        for (session, spent) in remote.chain(self.sessions.of(subject)) {
            *sums.entry(session).or_default() += spent;
        }
        Ok(largest(sums.into_iter().collect(), MAX_SESSIONS))
    }

    /// The JSON body of an alert.
    fn body(&self, subject: &Subject, spent: Amount, usual: Amount) -> Result<Value, String> {
        let sessions = self.top_sessions(subject)?;
        let (column, name) = subject.column();
        let name = format!("{}={name}", column.name());

        let usually = if usual == 0 {
            "and nothing in the week before".to_owned()
        } else {
            format!("against {} in its usual hour", format_usd(usual))
        };
        let top = match sessions.first() {
            Some((session, spent)) => format!(". Session {session} has spent {}", format_usd(*spent)),
            None => String::new(),
        };
        let text = format!("{name} has spent {} in this hour, {usually}{top}", format_usd(spent));

        let cluster = u128::from_be_bytes(self.cluster.with_state(State::cluster_id));
        // The ID depends only on the cluster, the hour and the subject, so a repeated alert has the same one.
        let hash = hex::encode(&digest(&SHA256, name.as_bytes()).as_ref()[..8]);
        let sessions: Vec<_> =
            sessions.iter().map(|(session, spent)| json!({"session": session, "spent": spent})).collect();
        Ok(json!({
            "id": format!("{cluster:032x}-spike-{}-{hash}", self.hour),
            "type": "spend_spike",
            "text": Webhook::plain_text(&text),
            "at_ms": clock::unix_ms(),
            "since_ms": u64::from(self.hour) * HOUR_MS,
            "for": name,
            "counts": "cost",
            "spent": spent,
            "usual": usual,
            "sessions": sessions,
        }))
    }
}

/// The average of the amounts that are not 0.
fn average(amounts: impl Iterator<Item = Amount>) -> Amount {
    let mut sum: Amount = 0;
    let mut count = 0;
    for amount in amounts.filter(|amount| *amount > 0) {
        sum = sum.saturating_add(amount);
        count += 1;
    }
    sum.checked_div(count).unwrap_or(0)
}
