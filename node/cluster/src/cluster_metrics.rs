//! Cluster metrics of a node. Gauges and totals are read at scrape time. Other metrics are recorded where the event
//! happens, and are only described here.

use std::fmt::Write as _;
use std::time::Duration;

use metrics::{counter, gauge};
use openraft::Instant as _;

use crate::gossip::{run as gossiping, socket};
use crate::run::{Node, Wallets};
use crate::wallet::NodeWalletStats;
use crate::wallet::metric_names::{COMMIT, COUNTED, DENIED, FLUSH, GRANTED, RECALLED, ROUND_TRIP, WAIT};

/// After this long without a response, a leader or a quorum counts as lost. An election takes less time.
const MAX_SILENCE: Duration = Duration::from_secs(5);

const RECORDS: &str = "tollgate.journal.records";

const MISSING: &str = "tollgate.gossip.missing";

const TERM: &str = "tollgate.raft.term";
const LEADS: &str = "tollgate.raft.leads";
const LEADER: &str = "tollgate.raft.leader";
const VOTERS: &str = "tollgate.raft.voters";
const LAST: &str = "tollgate.raft.last_entry";
const APPLIED: &str = "tollgate.raft.applied_entry";
const SNAPSHOT: &str = "tollgate.raft.snapshot_entry";
const LAG: &str = "tollgate.raft.lag_entries";
const FOLLOWER_LAG: &str = "tollgate.raft.follower_lag_entries";
const FOLLOWER_LAG_HELP: &str = "Log entries not yet replicated to a follower (leader only).";
const QUORUM_AGE: &str = "tollgate.raft.quorum_age";
const PROPOSED: &str = "tollgate.batches.entries";
const CARRIED: &str = "tollgate.batches.carried";
const SENT: &str = "tollgate.batches.sent";
const RESENT: &str = "tollgate.batches.resent";
const ITEMS: &str = "tollgate.batches.items";
const REJECTED: &str = "tollgate.batches.items_rejected";
const RECONNECTS: &str = "tollgate.batches.reconnects";
const LEASES: &str = "tollgate.leases.open";
const BUCKETS: &str = "tollgate.leases.buckets";
const HELD: &str = "tollgate.leases.held";
const FREE: &str = "tollgate.leases.free";
const REGIONAL: &str = "tollgate.leases.regional";
const WAITING: &str = "tollgate.leases.waiting";
const WAITED: &str = "tollgate.leases.waited";
const REFUSED: &str = "tollgate.leases.refused";
const BYTES: &str = "tollgate.journal.bytes";
const FLUSHES: &str = "tollgate.journal.flushes";
const FAILS: &str = "tollgate.journal.fails";
const FAIL_OPEN: &str = "tollgate.fail_open.seconds_left";

/// The name and help text of each metric.
pub const DESCRIPTIONS: [(&str, &str); 45] = [
    (COMMIT, "Seconds from proposing batches to applying them (leader only)."),
    (FLUSH, "Journal flush duration in seconds."),
    (ROUND_TRIP, "Batch round-trip time in seconds."),
    (WAIT, "Seconds spent waiting for a lease, for requests that had to wait."),
    (GRANTED, "Leases granted to this node or increased."),
    (RECALLED, "Leases partly recalled from this node."),
    (DENIED, "Denied lease requests, by reason."),
    (COUNTED, "Requests of other nodes that this node admitted as the home of a small rate limit."),
    (RECORDS, "Records written to the journal."),
    (TERM, "The current Raft term."),
    (LEADS, "1 on the leader."),
    (LEADER, "The leader's ID, or 0 if this node has no leader with a quorum."),
    (VOTERS, "Number of voters."),
    (LAST, "Index of this node's last log entry."),
    (APPLIED, "Index of the last applied entry."),
    (SNAPSHOT, "Index of the last entry in the newest snapshot."),
    (LAG, "Log entries not yet applied."),
    (FOLLOWER_LAG, FOLLOWER_LAG_HELP),
    (QUORUM_AGE, "Seconds since the last contact with a quorum (leader only)."),
    (PROPOSED, "Raft entries that this node proposed for batches as leader."),
    (CARRIED, "Batches in the Raft entries that this node proposed."),
    (SENT, "Batches sent to the leader."),
    (RESENT, "Batch retries."),
    (ITEMS, "Items in sent batches."),
    (REJECTED, "Items rejected by the ledger. More than a few indicate a bug in Tollgate."),
    (RECONNECTS, "Connections opened to a leader."),
    (LEASES, "Leases on this node."),
    (BUCKETS, "Buckets known to this node."),
    (HELD, "Amount reserved by in-flight requests, in budget units."),
    (FREE, "Amount leased but not reserved."),
    (WAITING, "Requests currently waiting for a lease."),
    (WAITED, "Requests that waited for a lease."),
    (REFUSED, "Requests refused by budgets."),
    (BYTES, "Journal file size in bytes."),
    (FLUSHES, "Journal flushes."),
    (gossiping::PEERS, "Live nodes, including this one."),
    (
        MISSING,
        "Cluster members that gossip does not report as live, except learners that have stopped cleanly.",
    ),
    (gossiping::RESTARTS, "Gossip restarts."),
    (socket::SENT, "Gossip datagrams sent."),
    (socket::UNSENT, "Gossip datagrams that could not be sent."),
    (socket::RECEIVED, "Gossip datagrams accepted."),
    (socket::DROPPED, "Gossip datagrams dropped as unauthenticated, replayed or too old."),
    (REGIONAL, "1 while leases come from the regional group."),
    (FAILS, "1 while journal writes fail."),
    (FAIL_OPEN, "Seconds for which this node may still serve strict budgets without a quorum."),
];

/// Updates all gauges and totals to their current values.
#[expect(clippy::cast_precision_loss, reason = "gauges are floats, and the values are far below 2^52")]
pub fn observe(node: &Node, wallets: &Wallets) {
    let set = |name: &'static str, value: u64| gauge!(name).set(value as f64);
    let raft = node.metrics();
    let applied = raft.last_applied.as_ref().map_or(0, |at| at.index);
    let last = raft.last_log_index.unwrap_or(0);
    set(TERM, raft.current_term);
    set(LEADS, u64::from(raft.current_leader == Some(node.id())));
    set(LEADER, working_leader(node, wallets).unwrap_or(0));
    set(VOTERS, raft.membership_config.membership().voter_ids().count() as u64);
    set(LAST, last);
    set(APPLIED, applied);
    set(SNAPSHOT, raft.snapshot.as_ref().map_or(0, |at| at.index));
    set(LAG, last.saturating_sub(applied));
    if let Some(at) = raft.last_quorum_acked {
        gauge!(QUORUM_AGE).set(at.elapsed().as_secs_f64());
    }
    set(MISSING, missing_members(node) as u64);
    let batcher = node.batcher().stats();
    counter!(PROPOSED).absolute(batcher.entries);
    counter!(CARRIED).absolute(batcher.batches);

    let NodeWalletStats {
        wallet,
        batches,
        resends,
        items,
        waits,
        refused,
        reconnects,
        journal_bytes,
        journal_flushes,
        journal_records,
    } = wallets.stats();
    counter!(SENT).absolute(batches);
    counter!(RESENT).absolute(resends);
    counter!(ITEMS).absolute(items);
    counter!(REJECTED).absolute(wallet.rejected);
    counter!(RECONNECTS).absolute(reconnects);
    set(LEASES, wallet.leases as u64);
    set(BUCKETS, wallet.local_buckets as u64);
    set(HELD, wallet.held);
    set(FREE, wallet.avail);
    set(WAITING, wallet.waiting as u64);
    counter!(WAITED).absolute(waits);
    counter!(REFUSED).absolute(refused);
    set(BYTES, journal_bytes);
    counter!(RECORDS).absolute(journal_records);
    counter!(FLUSHES).absolute(journal_flushes);
    set(REGIONAL, u64::from(wallets.is_regional()));
    set(FAIL_OPEN, node.fail_open_remaining().as_secs());
    set(FAILS, u64::from(wallets.failure().is_some()));
}

/// Renders each follower's lag in the Prometheus text format. A gauge would keep the series of every node that was ever
/// a follower.
pub fn render_followers(node: &Node) -> String {
    let raft = node.metrics();
    // Only the leader has replication metrics.
    let Some(followers) = &raft.replication else { return String::new() };
    let name = FOLLOWER_LAG.replace('.', "_");
    let mut text = format!("# HELP {name} {FOLLOWER_LAG_HELP}\n# TYPE {name} gauge\n");
    for (follower, matched) in followers.iter().filter(|(follower, _)| !node.is_stopped_learner(**follower)) {
        // `matched` is the last entry that the follower is known to have.
        let lag = raft.last_log_index.unwrap_or(0).saturating_sub(matched.as_ref().map_or(0, |at| at.index));
        let _infallible = writeln!(text, "{name}{{node=\"{follower}\"}} {lag}");
    }
    text + "\n"
}

/// The number of members that gossip does not see. A learner that has stopped cleanly is not missed.
fn missing_members(node: &Node) -> usize {
    let live = node.gossip().peers().borrow().clone();
    let members = node.metrics().membership_config;
    members.nodes().filter(|(id, _)| !live.contains_key(*id) && !node.is_stopped_learner(**id)).count()
}

/// The leader, if it can commit this node's writes. Raft itself names the last leader until a new term begins, which
/// never happens without a quorum.
fn working_leader(node: &Node, wallets: &Wallets) -> Option<u64> {
    let raft = node.metrics();
    let leader = raft.current_leader?;
    let is_working = if leader == node.id() {
        let is_only_voter = raft.membership_config.voter_ids().all(|voter| voter == leader);
        is_only_voter || raft.last_quorum_acked.is_some_and(|at| at.elapsed() < MAX_SILENCE)
    } else {
        // Heartbeats prove nothing, because a leader without a quorum still sends them.
        node.quorum_problem().is_none() && wallets.leader_silence() < MAX_SILENCE
    };
    is_working.then_some(leader)
}
