//! *Failing open*: an operator's *order* to serve strict budgets without a quorum, for a stated time. A strict budget
//! normally refuses requests once the node has used up its leases and cannot reach the leader.
//!
//! Without a quorum, the order cannot go through the replicated log. Each node that it reaches therefore keeps its own
//! copy, in a file that survives a restart, and adds it to the audit log as soon as there is a quorum again. On each
//! node, the order *applies* only while that node's leader is silent.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::clock_check::TOLERANCE_MS;
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::clock::format_duration;

use super::{Node, RETRY_DELAY, WRITE_TIMEOUT};
use crate::clock;
use crate::raft::forward::Forward;
use crate::raft::replica::Replica;
use crate::state::Proposal;
use crate::state::history::{AuditEntry, Record};

/// The longest order. An outage that lasts longer needs `tollgate node recover`, or another order.
pub const MAX_FAIL_OPEN: Duration = Duration::from_hours(24);

const FILE: &str = "fail-open";
/// Begins the peer query that carries an order.
pub(super) const QUERY_PREFIX: &[u8] = b"fail-open:";
/// The response of a node that has stored the order. An older version responds with something else.
const ACCEPTED: &[u8] = b"accepted";
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// Max orders that wait for the audit log.
const MAX_UNAUDITED: usize = 1_000;
/// While a node fails open, it recomputes what its buckets have left at this interval, because a new window may have
/// begun.
const REFRESH_INTERVAL: Duration = Duration::from_mins(1);

/// An operator's order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FailOpenOrder {
    /// For how long strict budgets are served without a quorum. Zero ends an earlier order.
    pub duration: Duration,
    /// The operator, for the audit log.
    pub by: String,
}

/// The names of the nodes that an order has reached, and of those that it has not.
#[derive(Clone, Debug, Default)]
pub struct FailOpenReceipt {
    /// The nodes that have stored the order.
    pub reached: Vec<String>,
    /// The members that are down, cut off or too old.
    pub unreached: Vec<String>,
}

/// This node's copy of the latest order.
#[derive(Debug)]
pub struct FailOpen {
    path: PathBuf,
    /// This node's name, for the audit log.
    node: String,
    stored: Mutex<Stored>,
    /// Held while the file is written, so that `stored` stays readable meanwhile.
    writing: Mutex<()>,
    conditions: Mutex<Conditions>,
    /// See [`FailOpen::applies`].
    applies: AtomicBool,
    /// See [`FailOpen::changes`].
    changes: AtomicU64,
}

/// The inputs of `FailOpen::refresh`, besides the order itself.
#[derive(Debug)]
struct Conditions {
    is_leader_silent: bool,
    /// When `changes` last grew.
    changed_at: Instant,
}

/// The contents of the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Stored {
    /// When the latest order was given.
    from: Timestamp,
    /// When it ends.
    until: Timestamp,
    /// The orders that are not in the audit log yet, oldest first.
    unaudited: Vec<AuditEntry>,
}

impl FailOpen {
    /// Reads the order that is stored in a data directory. `node` is this node's name.
    pub fn load(data: &Path, node: &str) -> Self {
        let path = data.join(FILE);
        let stored = match fs::read(&path).map(|bytes| postcard::from_bytes(&bytes)) {
            Ok(Ok(stored)) => stored,
            Ok(Err(error)) => {
                tracing::error!("ignoring {}, which is damaged: {error}", path.display());
                Stored::default()
            }
            Err(_no_order_so_far) => Stored::default(),
        };
        Self {
            path,
            node: node.to_owned(),
            stored: Mutex::new(stored),
            writing: Mutex::new(()),
            conditions: Mutex::new(Conditions { is_leader_silent: false, changed_at: Instant::now() }),
            applies: AtomicBool::new(false),
            changes: AtomicU64::new(0),
        }
    }

    /// Whether there is an order, and the leader is silent. Costs one atomic load.
    pub(super) fn applies(&self) -> bool {
        self.applies.load(Ordering::Acquire)
    }

    /// A number that grows whenever the limits of local buckets must be recomputed: when failing open begins or ends,
    /// and every `REFRESH_INTERVAL` in between. Costs one atomic load.
    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Records whether the leader is silent. Call this regularly, because it also ends an order whose time is over.
    pub(super) fn observe_leader(&self, is_silent: bool) {
        self.conditions.lock().is_leader_silent = is_silent;
        self.refresh();
    }

    /// Updates `applies` and `changes`.
    fn refresh(&self) {
        let mut conditions = self.conditions.lock();
        let applies = conditions.is_leader_silent && !self.remaining().is_zero();
        let was_in_force = self.applies.swap(applies, Ordering::AcqRel);
        let is_refresh_due = applies && conditions.changed_at.elapsed() >= REFRESH_INTERVAL;
        if applies != was_in_force || is_refresh_due {
            conditions.changed_at = Instant::now();
            self.changes.fetch_add(1, Ordering::Release);
        }
    }

    /// For how long the order still holds. If the clock was set back to before the order's start, the order counts as
    /// over, because it would otherwise last longer than stated.
    pub(crate) fn remaining(&self) -> Duration {
        let stored = self.stored.lock();
        let remaining_ms = stored.until.since(clock::stamp());
        let is_clock_behind = remaining_ms > stored.until.since(stored.from) + TOLERANCE_MS;
        if is_clock_behind { Duration::ZERO } else { Duration::from_millis(remaining_ms) }
    }

    /// Stores an order. It applies to every request that arrives after this returns. Blocks.
    fn accept(&self, order: &FailOpenOrder) -> io::Result<()> {
        let duration = order.duration.min(MAX_FAIL_OPEN);
        let now = clock::stamp();
        let detail = if duration.is_zero() {
            format!("ended on node {}", self.node)
        } else {
            format!("for {} on node {}", format_duration(duration), self.node)
        };
        tracing::warn!(by = order.by, "serving strict budgets without a quorum: {detail}");
        let action = "fail-open".to_owned();
        let entry =
            AuditEntry { at: now, by: order.by.clone(), action, resource: "budgets".to_owned(), detail };
        // With a full backlog, only an order that ends failing open is accepted. One such order still fits in below.
        if self.stored.lock().unaudited.len() >= MAX_UNAUDITED && !duration.is_zero() {
            return Err(io::Error::other(format!(
                "{MAX_UNAUDITED} earlier orders still wait for the audit log"
            )));
        }
        self.update(|stored| {
            stored.from = now;
            stored.until = now.plus(u64::try_from(duration.as_millis()).unwrap_or(0));
            if stored.unaudited.len() <= MAX_UNAUDITED {
                stored.unaudited.push(entry.truncated());
            }
        })?;
        self.refresh();
        Ok(())
    }

    /// Changes the order on disk, and then in memory. Blocks.
    fn update(&self, change: impl FnOnce(&mut Stored)) -> io::Result<()> {
        let _alone = self.writing.lock();
        let mut stored = self.stored.lock().clone();
        change(&mut stored);

        let draft = self.path.with_extension("new");
        let mut file = fs::File::create(&draft)?;
        file.write_all(&postcard::to_vec(&stored).map_err(io::Error::other)?)?;
        file.sync_all()?;
        fs::rename(&draft, &self.path)?;
        // A power cut can undo the rename until the directory is synced.
        self.path.parent().map_or(Ok(()), |directory| fs::File::open(directory)?.sync_all())?;
        *self.stored.lock() = stored;
        Ok(())
    }

    /// Responds to another node's query, whose `order` follows [`QUERY_PREFIX`]. Blocks.
    pub(super) fn respond(&self, order: &[u8]) -> io::Result<Bytes> {
        self.accept(&postcard::from_bytes(order).map_err(io::Error::other)?)?;
        Ok(Bytes::from_static(ACCEPTED))
    }

    /// Adds each order to the audit log. Runs for as long as the node does.
    pub(super) async fn audit(self: Arc<Self>, forward: Forward, replica: Replica) {
        loop {
            sleep(RETRY_DELAY).await;
            let Some(entry) = self.stored.lock().unaudited.first().cloned() else { continue };
            if forward.catch_up(WRITE_TIMEOUT).await.is_err() {
                continue;
            }
            // The entry is dropped only once this node sees it in the log, because the result of a write can get lost.
            let is_audited = replica.with_state(|state| {
                !state.keeps_history() || state.history().audit.iter().any(|known| **known == entry)
            });
            if !is_audited {
                let _checked_in_the_next_pass =
                    forward.write(Proposal::Record(Record::Audit(entry)), WRITE_TIMEOUT).await;
                continue;
            }
            let this = Arc::clone(&self);
            let drop_entry = move || this.update(|stored| stored.unaudited.retain(|other| *other != entry));
            let _repeated_in_the_next_pass = tokio::task::spawn_blocking(drop_entry).await;
        }
    }
}

impl Node {
    /// For how long this node may still serve strict budgets without a quorum. Zero unless an operator has ordered it.
    pub fn fail_open_remaining(&self) -> Duration {
        self.fail_open.remaining()
    }

    /// Gives an order to this node and to all that it can reach.
    pub fn order_fail_open(
        &self,
        order: FailOpenOrder,
    ) -> impl Future<Output = io::Result<FailOpenReceipt>> + use<> {
        let fail_open = Arc::clone(&self.fail_open);
        let peer_query = self.peer_query.clone();
        async move {
            let query = [QUERY_PREFIX, &postcard::to_vec(&order).map_err(io::Error::other)?].concat();
            let mut receipt =
                FailOpenReceipt { reached: vec![fail_open.node.clone()], unreached: Vec::new() };
            tokio::task::spawn_blocking(move || fail_open.accept(&order))
                .await
                .map_err(io::Error::other)??;
            for result in peer_query.query_all(query.into(), QUERY_TIMEOUT).await {
                if result.response.is_ok_and(|response| response == ACCEPTED) {
                    receipt.reached.push(result.name);
                } else {
                    receipt.unreached.push(result.name);
                }
            }
            Ok(receipt)
        }
    }
}
