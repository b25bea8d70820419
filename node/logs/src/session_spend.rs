//! The agent sessions that have spent the most on this node in the current hour, and the spend alerts that were sent in
//! that hour. The leader sends a spend alert when a team, user or consumer spends far more than usual, and asks every
//! node for these sessions to list them in the alert.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_ratelimit::unit::Amount;
use tollgate_runtime::clock;

/// When there are this many sessions, the cheaper half is dropped.
const MAX_SESSIONS: usize = 10_000;
/// The sessions that a node reports for one subject.
const MAX_REPORTED: usize = 50;

/// Whose spend is watched.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// A team.
    Team(String),
    /// A user.
    User(String),
    /// A consumer that has no user.
    Consumer(String),
}

/// Who has sent a request. Unknown names are empty.
#[derive(Clone, Copy)]
pub struct Spender<'a> {
    /// The consumer and the session's ID.
    pub session: &'a Arc<str>,
    /// The team, the user and the consumer.
    pub names: [&'a str; 3],
}

/// The spend of this node's sessions in the current hour.
#[derive(Default)]
pub struct SessionSpend(Mutex<Hour>);

/// The state of one hour. It is dropped when the next hour begins.
#[derive(Default)]
struct Hour {
    /// Hours since the Unix epoch.
    number: u32,
    sessions: HashMap<Arc<str>, Session>,
    /// The subjects that have had their alert.
    alerted: BTreeSet<Subject>,
}

struct Session {
    /// Whom the session's spend counts for.
    subjects: Vec<Subject>,
    spent: Amount,
}

impl Subject {
    /// The subjects that a caller's spend counts for. Unknown names are empty.
    pub fn all([team, user, consumer]: [&str; 3]) -> impl Iterator<Item = Self> {
        let caller =
            if user.is_empty() { Self::Consumer(consumer.to_owned()) } else { Self::User(user.to_owned()) };
        let team = (!team.is_empty()).then(|| Self::Team(team.to_owned()));
        team.into_iter().chain([caller])
    }

    /// The ledger column that identifies the subject, and its value there.
    pub fn column(&self) -> (Column, &str) {
        match self {
            Self::Team(name) => (Column::Team, name),
            Self::User(name) => (Column::User, name),
            Self::Consumer(name) => (Column::Consumer, name),
        }
    }
}

impl SessionSpend {
    /// Adds the cost of a request.
    pub fn record(&self, Spender { session, names }: Spender<'_>, cost: Amount) {
        let sessions = &mut self.current().sessions;
        if sessions.len() >= MAX_SESSIONS {
            let mut amounts: Vec<Amount> = sessions.values().map(|session| session.spent).collect();
            let (_, median, _) = amounts.select_nth_unstable(MAX_SESSIONS / 2);
            sessions.retain(|_, session| session.spent > *median);
        }

        let new_session = || Session { subjects: Subject::all(names).collect(), spent: 0 };
        let session = sessions.entry(Arc::clone(session)).or_insert_with(new_session);
        session.spent = session.spent.saturating_add(cost);
    }

    /// The sessions of a subject that have spent the most, with their amounts.
    pub fn of(&self, subject: &Subject) -> Vec<(String, Amount)> {
        let current = self.current();
        let own = current.sessions.iter().filter(|(_, session)| session.subjects.contains(subject));
        let amounts = own.map(|(id, session)| (id.to_string(), session.spent)).collect();
        largest(amounts, MAX_REPORTED)
    }

    /// Records that the subject has had its alert.
    pub fn set_alerted(&self, subject: Subject) {
        self.current().alerted.insert(subject);
    }

    /// Whether the subject has had its alert in this hour.
    pub fn is_alerted(&self, subject: &Subject) -> bool {
        self.current().alerted.contains(subject)
    }

    fn current(&self) -> MutexGuard<'_, Hour> {
        let mut current = self.0.lock();
        let hour = clock::unix_hour(clock::unix_ms());
        if current.number != hour {
            *current = Hour { number: hour, ..Hour::default() };
        }
        current
    }
}

/// The `count` sessions that have spent the most, in descending order.
pub fn largest(mut sessions: Vec<(String, Amount)>, count: usize) -> Vec<(String, Amount)> {
    sessions.sort_by(|(id, spent), (other_id, other_spent)| {
        other_spent.cmp(spent).then_with(|| id.cmp(other_id))
    });
    sessions.truncate(count);
    sessions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expensive_session_outlasts_many_cheap_ones() {
        let table = SessionSpend::default();
        let record =
            |id: &str, cost| table.record(Spender { session: &id.into(), names: ["t", "", "c"] }, cost);
        record("runaway", 1_000);
        (0..100_000).for_each(|number| record(&number.to_string(), 1 + number % 7));
        assert!(table.current().sessions.len() <= MAX_SESSIONS);
        assert_eq!(table.of(&Subject::Team("t".to_owned()))[0], ("runaway".to_owned(), 1_000));
        assert_eq!(table.of(&Subject::User("c".to_owned())), []);
    }
}
