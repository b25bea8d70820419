//! Which wallet pays. A node always has one of the world's ledger. Where its region has a group it has a second, which pays while
//! the group answers. A request stays with the wallet that it began with.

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
/// When a group is silent for so long the world's wallet gets ready, and then takes over. An election is shorter.
const SILENCE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
/// A wallet that is not wanted any more is drained once no request has used it for so long.
const UNUSED: Duration = Duration::from_secs(1);

/// See the file's purpose.
pub struct Wallets {
    world: NodeWallet,
    groups: Arc<Groups>,
    current: Mutex<NodeWallet>,
    changes: AtomicU64,
}

impl Wallets {
    /// Returns once the world's ledger has opened a session.
    pub async fn start(node: &Node, data: &Path) -> io::Result<Arc<Self>> {
        let (world, groups) = (node.open_wallet(data).await?, Arc::clone(&node.groups));
        let wallets =
            Arc::new(Self { current: Mutex::new(world.clone()), world, groups, changes: AtomicU64::new(0) });
        tokio::spawn(keep(Arc::downgrade(&wallets)));
        Ok(wallets)
    }

    /// The clock that deadlines are told by.
    pub fn now(&self) -> NodeTime {
        clock::now()
    }

    /// The one that pays for new requests.
    pub fn current(&self) -> NodeWallet {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How often that has become another one. One load.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Whether the region's group pays, and answers.
    pub fn is_regional(&self) -> bool {
        let current = self.current();
        !current.is(&self.world) && answers(&current, SILENCE.1)
    }

    /// Why this node may not admit, if so.
    pub fn failure(&self) -> Option<String> {
        self.all().find_map(|wallet| wallet.failure())
    }

    /// Of all together, with the round trip of the one that pays.
    pub fn stats(&self) -> NodeWalletStats {
        let current = self.current();
        self.all()
            .filter(|other| !other.is(&current))
            .fold(current.stats(), |sum, other| sum.plus(&other.stats()))
    }

    /// See [`NodeWallet::drain`].
    pub async fn drain(&self, within: Duration) -> bool {
        let drained = self.all().map(async |wallet| wallet.drain(within).await);
        join_all(drained).await.into_iter().all(|is_drained| is_drained)
    }

    /// See [`NodeWallet::abandon`].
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

    /// Where neither ledger answers, the one stays that has the leases.
    fn choose(&self) {
        let parts = self.groups.parts();
        let regional = parts.iter().filter(|part| part.is_wanted()).find_map(|part| part.wallet.get());
        let rests = regional.is_some_and(|wallet| answers(wallet, SILENCE.0));
        self.world.leases().beat(if rests { Heartbeats::WithLeases } else { Heartbeats::Always });
        let best = regional.into_iter().chain([&self.world]).find(|wallet| answers(wallet, SILENCE.1));
        if let Some(best) = best.filter(|best| !best.is(&self.current())) {
            tracing::info!(
                "leases come from the {}",
                if best.is(&self.world) { "cluster's leader" } else { "region's group" }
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
                    wallet.drain(Duration::ZERO).await; // Closes its session.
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
