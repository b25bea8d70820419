//! Selects the wallet that pays for new requests. A node always has a wallet for the global ledger. If its region has a
//! group, it has a second wallet, which is used while the group responds. A request keeps the wallet that it started
//! with.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::Heartbeats;

use super::Node;
use crate::clock;
use crate::regional::Groups;
use crate::sync::lock;
use crate::wallet::{NodeWallet, NodeWalletStats};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a regional group may be unresponsive before the global wallet starts its heartbeats to prepare for a
/// failover (first value), and before the global wallet takes over (second value). An election in the group takes less
/// time.
const FAILOVER_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
/// A wallet that is no longer needed is drained after it has been unused for this long.
const DRAIN_AFTER_IDLE: Duration = Duration::from_secs(1);

/// A node's global and regional wallets.
pub struct Wallets {
    global: NodeWallet,
    groups: Arc<Groups>,
    current: Mutex<NodeWallet>,
    /// How many times `current` has changed.
    changes: AtomicU64,
}

impl Wallets {
    /// Opens the global wallet. Returns once the global ledger has opened a session.
    pub async fn start(node: &Node, data: &Path) -> io::Result<Arc<Self>> {
        let (global, groups) = (node.open_wallet(data).await?, Arc::clone(&node.groups));
        let current = Mutex::new(global.clone());
        let wallets = Arc::new(Self { global, groups, current, changes: AtomicU64::new(0) });
        tokio::spawn(run(Arc::downgrade(&wallets)));
        Ok(wallets)
    }

    /// Returns the current time on the monotonic clock that deadlines use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the wallet that pays for new requests.
    pub fn current(&self) -> NodeWallet {
        lock(&self.current).clone()
    }

    /// Returns how many times the current wallet has changed. Costs one atomic load.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whether the current wallet is regional and its group is responsive.
    pub fn is_regional(&self) -> bool {
        let current = self.current();
        !current.ptr_eq(&self.global) && is_responsive(&current, FAILOVER_DELAYS.1)
    }

    /// Returns the error that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        self.all().find_map(|wallet| wallet.failure())
    }

    /// Returns the sum over all wallets, with the round-trip time of the current one.
    pub fn stats(&self) -> NodeWalletStats {
        let current = self.current();
        let others = self.all().filter(|other| !other.ptr_eq(&current));
        others.fold(current.stats(), |sum, other| sum.plus(&other.stats()))
    }

    /// Drains all wallets. See [`NodeWallet::drain`].
    pub async fn drain(&self, within: Duration) -> bool {
        let drained = self.all().map(async |wallet| wallet.drain(within).await);
        join_all(drained).await.into_iter().all(|is_drained| is_drained)
    }

    /// Stops all wallets immediately. See [`NodeWallet::abandon`].
    pub async fn abandon(&self) {
        join_all(self.all().map(async |wallet| wallet.abandon().await)).await;
    }

    fn all(&self) -> impl Iterator<Item = NodeWallet> {
        let local_groups = self.groups.local_groups().into_iter();
        local_groups.filter_map(|local_group| local_group.wallet.get().cloned()).chain([self.global.clone()])
    }

    /// Selects the current wallet. If neither ledger responds, keeps the current one, which holds the leases.
    fn select_current(&self) {
        let local_groups = self.groups.local_groups();
        let mut wanted = local_groups.iter().filter(|local_group| local_group.is_wanted());
        let regional = wanted.find_map(|local_group| local_group.wallet.get());
        let is_global_idle = regional.is_some_and(|wallet| is_responsive(wallet, FAILOVER_DELAYS.0));
        let heartbeats = if is_global_idle { Heartbeats::WithLeases } else { Heartbeats::Always };
        self.global.leases().set_heartbeats(heartbeats);
        let mut candidates = regional.into_iter().chain([&self.global]);
        let best = candidates.find(|wallet| is_responsive(wallet, FAILOVER_DELAYS.1));
        if let Some(best) = best.filter(|best| !best.ptr_eq(&self.current())) {
            let source = if best.ptr_eq(&self.global) { "cluster's leader" } else { "regional group" };
            tracing::info!("leases come from the {source}");
            *lock(&self.current) = best.clone();
            self.changes.fetch_add(1, Ordering::Release);
        }
    }
}

async fn run(wallets: Weak<Wallets>) {
    let mut used_at = Instant::now();
    while let Some(wallets) = wallets.upgrade() {
        wallets.select_current();
        let local_groups = wallets.groups.local_groups().into_iter();
        let unwanted: Vec<_> = local_groups
            .filter_map(|local_group| local_group.wallet.get().filter(|_| !local_group.is_wanted()).cloned())
            .collect();
        let is_in_use =
            |wallet: &NodeWallet| wallet.ptr_eq(&wallets.current()) || wallet.leases().is_in_use();
        if unwanted.is_empty() || unwanted.iter().any(is_in_use) {
            used_at = Instant::now();
        } else if used_at.elapsed() >= DRAIN_AFTER_IDLE {
            for wallet in unwanted {
                wallet.start_drain();
                if wallet.leases().drained() {
                    wallet.drain(Duration::ZERO).await; // Closes the wallet's session.
                }
            }
            used_at = Instant::now();
        }
        drop(wallets);
        sleep(POLL_INTERVAL).await;
    }
}

fn is_responsive(wallet: &NodeWallet, within: Duration) -> bool {
    wallet.leases().is_valid(clock::now()) && wallet.pending_for() < within
}

impl NodeWalletStats {
    const fn plus(mut self, other: &Self) -> Self {
        self.wallet.allotments += other.wallet.allotments;
        self.wallet.leases += other.wallet.leases;
        self.wallet.avail = self.wallet.avail.saturating_add(other.wallet.avail);
        self.wallet.held = self.wallet.held.saturating_add(other.wallet.held);
        self.wallet.waiting += other.wallet.waiting;
        self.wallet.rejected += other.wallet.rejected;
        self.wallet.unsure_rows += other.wallet.unsure_rows;
        self.batches += other.batches;
        self.resends += other.resends;
        self.items += other.items;
        self.waits += other.waits;
        self.refused += other.refused;
        self.reconnects += other.reconnects;
        self.journal_bytes += other.journal_bytes;
        self.journal_flushes += other.journal_flushes;
        self.journal_records += other.journal_records;
        self
    }
}
