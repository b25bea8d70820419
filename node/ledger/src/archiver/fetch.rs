//! Runs on every node: fetches missing volumes from peers and verifies the local ones.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom as _;
use tollgate_cluster::state::archive::Volume;

use super::Setup;
use crate::cluster::Question;
use crate::folder::digest;
use crate::threads::gently;

/// Time limit for starting fetches in one tick, so that closing a volume is not starved.
const TURN: Duration = Duration::from_secs(3);
/// Interval at which all files are checked for presence and one file is verified against its digest.
const CHECK_EVERY: Duration = Duration::from_secs(30);

pub(super) struct Fetcher {
    is_lazy: bool,
    /// The number of volumes already checked for presence.
    seen: usize,
    /// Indexes of the missing volumes. The newest are fetched first, because most queries read them.
    wanted: BTreeSet<usize>,
    checked: (usize, Instant),
}

impl Fetcher {
    pub(super) fn new(setup: &Setup) -> Self {
        let checked = (rand::random::<u16>().into(), Instant::now());
        Self { is_lazy: setup.is_lazy, seen: 0, wanted: BTreeSet::new(), checked }
    }

    pub(super) const fn look_again(&mut self) {
        (self.is_lazy, self.seen) = (false, 0);
    }

    pub(super) fn round(&mut self, setup: &Setup) -> Result<(), String> {
        if self.is_lazy {
            return Ok(());
        }
        let (archive, folder, begun) = (setup.archive(), &setup.folder, Instant::now());
        let volumes = &archive.volumes;
        let mut outcome = archive.offered().map_or(Ok(()), |volume| fetch(setup, &volume));
        if self.checked.1.elapsed() >= CHECK_EVERY && !volumes.is_empty() {
            (self.checked, self.seen) = (((self.checked.0 + 1) % volumes.len(), begun), 0);
            let digest = volumes[self.checked.0].digest;
            if folder.find(digest).is_some()
                && let Err(error) = folder.verified(digest)
            {
                tracing::warn!("volume {digest}: {error}");
            }
        }
        // Finish a pass before starting the next, so that files that no node has do not block the others.
        if self.wanted.is_empty() {
            let is_in_place = |digest| folder.volume(digest).exists() && folder.summary(digest).exists();
            self.wanted.extend((self.seen..volumes.len()).filter(|at| !is_in_place(volumes[*at].digest)));
            self.seen = volumes.len();
        }
        let has_work = !self.wanted.is_empty();
        while begun.elapsed() < TURN
            && let Some(at) = self.wanted.pop_last()
        {
            let Some(volume) = volumes.get(at) else { continue };
            if let Err(why) = fetch(setup, volume).and_then(|()| commit(setup, volume)) {
                (outcome, self.seen) = (Err(why), 0);
            }
        }
        if has_work {
            sweep(setup);
        }
        outcome
    }
}

fn commit(Setup { folder, .. }: &Setup, Volume { digest, .. }: &Volume) -> Result<(), String> {
    gently(|| {
        folder
            .verified(*digest)
            .and_then(|_| folder.commit(*digest))
            .map_err(|error| format!("volume {digest}: {error}"))
    })
}

/// Removes uncommitted files. Catches up first, because a lagging replica may not know that a file counts toward a
/// quorum.
fn sweep(setup: &Setup) {
    if setup.cluster.catch_up().is_ok() {
        let archive = setup.archive();
        if archive.closing.is_none()
            && archive.volumes.iter().all(|one| setup.folder.volume(one.digest).exists())
        {
            setup.folder.sweep();
        }
    }
}

/// Fetches a volume from a peer. Prefers peers that are visible in gossip and, among those, peers in this region.
fn fetch(Setup { cluster, folder, .. }: &Setup, volume: &Volume) -> Result<(), String> {
    if folder.find(volume.digest).is_some() {
        return Ok(());
    }
    let here = cluster.node();
    let mut others: Vec<_> = cluster.look(|state| {
        state
            .nodes()
            .all()
            .filter(|(id, _)| *id != here.id())
            .map(|(id, node)| (id, node.member.clone()))
            .collect()
    });
    others.shuffle(&mut rand::rng());
    let heard = here.gossip().peers();
    others.sort_by_cached_key(|(id, member)| {
        (!heard.borrow().contains_key(id), member.region != here.member().region)
    });
    for (id, member) in others {
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < volume.bytes {
            let piece = cluster
                .fetch((id, member.address.clone()), &Question::Piece(volume.digest, bytes.len() as u64));
            let Some(piece) = piece.filter(|piece| !piece.is_empty()) else { break };
            bytes.extend_from_slice(&piece);
        }
        if digest(&bytes) == volume.digest {
            return folder
                .offer(volume.digest, &bytes)
                .map_err(|error| format!("cannot write volume: {error}"));
        }
    }
    Err(format!("no reachable node has volume {}", volume.digest))
}
