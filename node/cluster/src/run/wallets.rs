//! Selects the wallet that pays for new requests. A node always has a wallet for the global ledger. If its region has a
//! group, it has a second wallet, which is used while the group responds. A request keeps the wallet that it started
//! with.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::Heartbeats;

use super::Node;
use crate::clock;
use crate::regional::Groups;
use crate::wallet::{NodeWallet, NodeWalletStats};

const LOOK: Duration = Duration::from_millis(50);
/// How long a group may be unresponsive before the global wallet prepares (first value) and takes over (second value).
/// An election takes less time.
const SILENCE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
/// A wallet that is no longer needed is drained after it has been unused for this long.
const UNUSED: Duration = Duration::from_secs(1);

/// A node's global and regional wallets.
pub struct Wallets {
    world: NodeWallet,
    groups: Arc<Groups>,
    current: Mutex<NodeWallet>,
    changes: AtomicU64,
}

impl Wallets {
    /// Opens the global wallet. Returns once the global ledger has opened a session.
    pub async fn start(node: &Node, data: &Path) -> io::Result<Arc<Self>> {
        let (world, groups) = (node.open_wallet(data).await?, Arc::clone(&node.groups));
        let wallets =
            Arc::new(Self { current: Mutex::new(world.clone()), world, groups, changes: AtomicU64::new(0) });
        tokio::spawn(keep(Arc::downgrade(&wallets)));
        Ok(wallets)
    }

    /// Returns the current time on the monotonic clock that deadlines use.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// Returns the wallet that pays for new requests.
    pub fn current(&self) -> NodeWallet {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns how often the current wallet has changed. Costs one atomic load.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whether the current wallet is regional and its group is responsive.
    pub fn is_regional(&self) -> bool {
        let current = self.current();
        !current.is(&self.world) && answers(&current, SILENCE.1)
    }

    /// Returns the error that prevents this node from admitting requests, if any.
    pub fn failure(&self) -> Option<String> {
        self.all().find_map(|wallet| wallet.failure())
    }

    /// Returns the sum over all wallets, with the round-trip time of the current one.
    pub fn stats(&self) -> NodeWalletStats {
        let current = self.current();
        self.all()
            .filter(|other| !other.is(&current))
            .fold(current.stats(), |sum, other| sum.plus(&other.stats()))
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
        self.groups
            .parts()
            .into_iter()
            .filter_map(|part| part.wallet.get().cloned())
            .chain([self.world.clone()])
    }

    /// Selects the current wallet. If neither ledger responds, keeps the current one, which holds the leases.
    fn choose(&self) {
        let parts = self.groups.parts();
        let regional = parts.iter().filter(|part| part.is_wanted()).find_map(|part| part.wallet.get());
        let rests = regional.is_some_and(|wallet| answers(wallet, SILENCE.0));
        self.world.leases().beat(if rests { Heartbeats::WithLeases } else { Heartbeats::Always });
        let best = regional.into_iter().chain([&self.world]).find(|wallet| answers(wallet, SILENCE.1));
        if let Some(best) = best.filter(|best| !best.is(&self.current())) {
            tracing::info!(
                "leases come from the {}",
                if best.is(&self.world) { "cluster's leader" } else { "regional group" }
            );
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = best.clone();
            self.changes.fetch_add(1, Ordering::Release);
        }
    }
}

async fn keep(wallets: Weak<Wallets>) {
    let mut used_at = Instant::now();
    while let Some(wallets) = wallets.upgrade() {
        wallets.choose();
        let parts = wallets.groups.parts().into_iter();
        let unwanted: Vec<_> =
            parts.filter_map(|part| part.wallet.get().filter(|_| !part.is_wanted()).cloned()).collect();
        if unwanted.is_empty()
            || unwanted.iter().any(|one| one.is(&wallets.current()) || one.leases().is_in_use())
        {
            used_at = Instant::now();
        } else if used_at.elapsed() >= UNUSED {
            for wallet in unwanted {
                wallet.dismiss();
                if wallet.leases().drained() {
                    wallet.drain(Duration::ZERO).await; // Closes the wallet's session.
                }
            }
            used_at = Instant::now();
        }
        drop(wallets);
        sleep(LOOK).await;
    }
}

fn answers(wallet: &NodeWallet, within: Duration) -> bool {
    wallet.leases().is_valid(clock::now()) && wallet.unanswered() < within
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
        self.copies += other.copies;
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
