//! What a stopping node does with its logs: it finishes the content export, and if it leaves the cluster, passes all
//! files to other nodes of its region. [`super::inherit`] is the receiving side.
//!
//! Files are passed in *bundles*, and each bundle goes to one peer.
//!
//! Only responses between nodes may be large, not queries. So this node tells the receiver which chunk is next,
//! and the receiver fetches it. One chunk is in memory at a time, and every step has a timeout.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::run::Node;
use tollgate_logs::bundle::{Bundle, Origin};
use tollgate_logs::handover::OpenBundle;

use super::{History, eraser, export_content};
use crate::peer::{ChunkQuery, HandoverReply, HandoverRequest, HandoverStep, PeerRequest};

/// How long a node that stops waits for its export. A node that leaves waits this long for each upload.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a node, this one or the receiver, that is pseudonymizing its logs.
const BUSY_TIMEOUT: Duration = Duration::from_secs(15);
/// The handover ends if no step has succeeded for this long.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(45);
/// After this many failures with one bundle, a peer gets no more bundles.
const ATTEMPTS: usize = 2;
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The progress of a handover.
struct Sender {
    history: Arc<History>,
    /// Puts the peers into a random but fixed order. One node's files stay together, and those of many are spread.
    order: RandomState,
    failed_peers: BTreeSet<u64>,
    /// The names of the peers that have taken a bundle.
    receivers: BTreeSet<String>,
    /// When a step last succeeded.
    progressed: Instant,
    /// The most recent reason why a bundle was not taken.
    problem: String,
}

struct Peer {
    id: u64,
    name: String,
    address: String,
}

/// Why an attempt to send a bundle has failed.
enum SendError {
    /// This node cannot read the bundle.
    Unreadable(io::Error),
    /// The peer cannot take this bundle, but may take others.
    Declined(String),
    Failed(String),
}

impl History {
    /// Passes on the kept turns, and finishes the content export. If the node is leaving the cluster, also passes its
    /// logs to another node. Call this after the last request has ended, and before `Member::stop`. Logs failures.
    pub async fn finish(self: &Arc<Self>) {
        let history = Arc::clone(self);
        let task = self.member.runtime().spawn(async move {
            history.kept.hand_over(history.eraser.applied()).await;
            finish_export(&history).await;
            if history.member.is_leaving() {
                Sender::new(history).run().await;
            }
        });
        if let Err(error) = task.await {
            tracing::error!("cannot finish the logs, which are still in the data directory: {error}");
        }
    }

    /// Responds with a chunk of the bundle that is being sent, or with nothing if that fails.
    pub fn handover_chunk(&self, query: ChunkQuery) -> Vec<u8> {
        let outgoing = self.outgoing().clone();
        match outgoing {
            Some(open) if open.offer.transfer == query.transfer => open.read(query.chunk).unwrap_or_default(),
            Some(_) | None => Vec::new(),
        }
    }

    fn outgoing(&self) -> MutexGuard<'_, Option<Arc<OpenBundle>>> {
        self.outgoing.lock()
    }
}

async fn finish_export(history: &Arc<History>) {
    let exporter = Arc::clone(history);
    let mut export = spawn_blocking(move || export_content(&exporter.content, &exporter.eraser));
    let result = loop {
        let uploads = history.content.uploads();
        if let Ok(finished) = timeout(EXPORT_TIMEOUT, &mut export).await {
            break finished.unwrap_or_else(|panic| Err(io::Error::other(panic)));
        }
        // A leaving node keeps waiting for as long as uploads make progress.
        let should_wait = history.member.is_leaving() && history.content.uploads() != uploads;
        if !should_wait {
            break Err(io::ErrorKind::TimedOut.into());
        }
    };
    history.content.stop_export();
    if let Err(error) = result {
        tracing::warn!(
            "the content export is unfinished, and continues on the node that has the files: {error}"
        );
    }
}

impl Sender {
    fn new(history: Arc<History>) -> Self {
        Self {
            history,
            order: RandomState::new(),
            failed_peers: BTreeSet::new(),
            receivers: BTreeSet::new(),
            progressed: Instant::now(),
            problem: "no other node of this region is serving".to_owned(),
        }
    }

    async fn run(mut self) {
        let history = Arc::clone(&self.history);
        let bundles = match blocking(move || Ok(close_and_list(&history))).await {
            Ok(bundles) => bundles,
            Err(error) => {
                tracing::error!("cannot list the logs, which are still in the data directory: {error}");
                return;
            }
        };
        if bundles.is_empty() {
            return;
        }

        let count = bundles.len();
        tracing::info!(files = count, "passing the logs to another node");
        let discovery_deadline = Instant::now() + Node::DISCOVERY_TIMEOUT;
        self.progressed = Instant::now();
        let mut unplaced = 0_usize;
        for bundle in bundles {
            if !self.place(&bundle, discovery_deadline).await {
                unplaced += 1;
            } else if let Err(error) = blocking(move || bundle.delete()).await {
                tracing::warn!("cannot delete a log file that another node has taken: {error}");
            }
        }
        *self.history.outgoing() = None;

        if unplaced == 0 {
            let receivers = Vec::from_iter(self.receivers).join(", ");
            tracing::info!(files = count, "passed the logs to {receivers}");
        } else {
            self.history.member.keep_last_logs();
            tracing::error!(
                "no other node has taken {unplaced} of {count} log files ({}); they are still in the data directory, \
                 in requests/, incidents/ and content/",
                self.problem
            );
        }
    }

    /// Returns whether a peer has the bundle on disk. If none takes it, waits until `discovery_deadline` for the nodes
    /// that gossip does not show yet.
    async fn place(&mut self, bundle: &Bundle, discovery_deadline: Instant) -> bool {
        loop {
            // This is read first, so that a node which gossip shows during the offers gets an offer too.
            let node = &self.history.member.node;
            let has_unseen_neighbor = !node.unseen_members(Some(&node.member().region)).is_empty();
            if self.offer(bundle).await {
                return true;
            }
            if !has_unseen_neighbor || Instant::now() >= discovery_deadline {
                return false;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Offers a bundle to one peer after another. Returns whether one has it on disk.
    async fn offer(&mut self, bundle: &Bundle) -> bool {
        'peers: for peer in self.peers() {
            for _ in 0..ATTEMPTS {
                if self.progressed.elapsed() > PROGRESS_TIMEOUT {
                    return false;
                }
                match self.send(bundle, &peer).await {
                    Ok(()) => {
                        self.receivers.insert(peer.name);
                        return true;
                    }
                    Err(SendError::Unreadable(error)) => {
                        self.problem = format!("cannot read a file: {error}");
                        return false;
                    }
                    Err(SendError::Declined(why)) => {
                        self.problem = format!("node {}: {why}", peer.name);
                        continue 'peers;
                    }
                    Err(SendError::Failed(why)) => self.problem = format!("node {}: {why}", peer.name),
                }
                sleep(RETRY_DELAY).await;
            }
            self.failed_peers.insert(peer.id);
        }
        false
    }

    /// The nodes that may take the logs. Content must not leave its region.
    fn peers(&self) -> Vec<Peer> {
        let node = &self.history.member.node;
        let view = node.gossip().peers();
        let mut peers = Vec::new();
        for (id, peer) in &*view.borrow() {
            let member = &peer.info.member;
            let is_eligible =
                peer.status.serving_state == ServingState::Serving && member.region == node.member().region;
            if is_eligible && *id != node.id() && !self.failed_peers.contains(id) {
                peers.push(Peer { id: *id, name: member.name.clone(), address: member.address.clone() });
            }
        }
        peers.sort_by_key(|peer| self.order.hash_one(peer.id));
        peers
    }

    async fn send(&mut self, bundle: &Bundle, peer: &Peer) -> Result<(), SendError> {
        // Wait until this node has applied all erasures. After a timeout, send anyway: the receiver refuses the bundle
        // if it has applied more.
        let deadline = Instant::now() + BUSY_TIMEOUT;
        while !self.history.eraser.is_current() && Instant::now() < deadline {
            sleep(eraser::POLL_INTERVAL).await;
        }
        // The number is read before the files are opened, so that they have at least this many erasures applied.
        let erasures = self.history.eraser.applied();
        let bundle = bundle.clone();
        let Some(open) = blocking(move || bundle.open()).await.map_err(SendError::Unreadable)? else {
            // The bundle has expired meanwhile, so there is nothing to send.
            return Ok(());
        };
        let offer = open.offer.clone();
        *self.history.outgoing() = Some(Arc::new(open));

        let mut steps = vec![HandoverStep::Begin];
        steps.extend(offer.chunks().into_iter().map(HandoverStep::Fetch));
        steps.push(HandoverStep::Install);
        let from = self.history.member.node.id();
        for step in steps {
            self.call(peer, HandoverRequest { from, erasures, offer: offer.clone(), step }).await?;
            self.progressed = Instant::now();
        }
        Ok(())
    }

    /// Has the peer take one step.
    async fn call(&self, peer: &Peer, request: HandoverRequest) -> Result<(), SendError> {
        let query = PeerRequest::Handover(request).encode();
        let peer_query = self.history.member.node.peer_query();
        let deadline = Instant::now() + BUSY_TIMEOUT;
        loop {
            let response =
                peer_query.query((peer.id, peer.address.clone()), query.clone(), STEP_TIMEOUT).await;
            let response = response.map_err(|error| SendError::Failed(error.to_string()))?;
            let Ok(reply) = serde_json::from_slice::<HandoverReply>(&response) else {
                return Err(SendError::Failed("it runs another version".to_owned()));
            };
            match reply {
                HandoverReply::Done => return Ok(()),
                HandoverReply::Declined(why) => return Err(SendError::Declined(why)),
                HandoverReply::Busy(_) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
                HandoverReply::Busy(why) | HandoverReply::Failed(why) => return Err(SendError::Failed(why)),
            }
        }
    }
}

/// Stops inheriting files, so that none arrives after the list is made, and lists the bundles. Blocks.
fn close_and_list(history: &History) -> Vec<Bundle> {
    history.eraser.close();
    if let Err(error) = history.logs.close() {
        tracing::error!(
            "cannot pass on the newest requests; some may still be in the data directory: {error}"
        );
    }
    let node = &history.member.node;
    history.logs.bundles(&Origin { node: node.id(), name: node.member().name.clone() })
}

/// Accesses the disk without delaying consensus, which runs on the same threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}
