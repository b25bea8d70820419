//! Peer relays: tunnels through another member to a node that cannot be reached directly.
//!
//! ```text
//!  this node ──TLS──▶ member ──TCP──▶ target      the member forwards bytes
//!  this node ═════════════TLS═══════▶ target      encrypted end to end
//! ```
//!
//! All RPCs work over a peer relay, so Raft, wallets and reads keep working on a node that can reach a quorum but not
//! the leader. A peer relay has one hop: the intermediate member connects directly, and only to other members. The peer
//! relay closes when a direct connection is possible again.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use tokio::io::{AsyncWriteExt, DuplexStream, WriteHalf, duplex, split};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::io::ReaderStream;

use super::client::ResponseStream;
use super::connect::connect_tcp;
use super::envelope::{pack, unpack};
use super::handlers::{Handlers, Messages};
use super::lane::{Lane, Target};
use super::{CallError, Method, Peers, Refusal};

/// Timeout for the intermediate member's connection to the target.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of members that are asked for a peer relay in parallel.
const MAX_CANDIDATES: usize = 3;
/// If no member can reach the target, it is probably down, and no peer relay is tried for this long.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time between two checks whether a direct connection is possible again.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of peer relays through one member.
const MAX_PEER_RELAYS: usize = 256;
/// Maximum size of a forwarded chunk.
pub(super) const MAX_CHUNK_BYTES: usize = 64 << 10;

/// Opens peer relays through other members.
pub(super) struct PeerRelays {
    /// The client for intermediate members. It uses direct connections only.
    members: Peers,
    /// By target node: when the last attempt to open a peer relay failed.
    failed_at: Mutex<BTreeMap<u64, Instant>>,
}

impl PeerRelays {
    pub(super) fn new(members: Peers) -> Self {
        Self { members, failed_at: Mutex::default() }
    }

    pub(super) const fn members(&self) -> &Peers {
        &self.members
    }

    /// Opens a peer relay to `node` through the first member that reaches it. `address` is probed to detect when the
    /// direct connection recovers.
    pub(super) async fn open(&self, (node, lane): (u64, Lane), address: &str) -> Option<DuplexStream> {
        if self.failed_at.lock().get(&node).is_some_and(|at| at.elapsed() < RETRY_DELAY) {
            return None;
        }
        let others = self.members.addresses().into_iter().filter(|(member, _)| *member != node);
        let attempts: Vec<_> = others
            .sample(&mut rand::rng(), MAX_CANDIDATES)
            .into_iter()
            .map(|(member, address)| self.open_through(Target { node: member, address, lane }, node).boxed())
            .collect();
        let found = if attempts.is_empty() { None } else { select_ok(attempts).await.ok() };
        let Some((tunnel, _other_attempts)) = found else {
            self.failed_at.lock().insert(node, Instant::now());
            return None;
        };

        let OpenTunnel { through, responses, local_end, incoming } = tunnel;
        self.failed_at.lock().remove(&node);
        tracing::info!(node, through, "no direct connection: connected through another member");
        tokio::spawn(forward_responses(responses, incoming, address.to_owned()));
        Some(local_end)
    }

    /// Asks `member` for a tunnel to `node`. The tunnel is an in-memory pipe: what this node writes to `local_end` is
    /// sent to the member, and the member's responses are later written to `incoming`.
    async fn open_through(&self, member: Target, node: u64) -> Result<OpenTunnel, CallError> {
        let (local_end, remote_end) = duplex(MAX_CHUNK_BYTES);
        let (outgoing, incoming) = split(remote_end);
        let outgoing =
            ReaderStream::with_capacity(outgoing, MAX_CHUNK_BYTES).filter_map(|read| ready(read.ok()));
        // The first message names the target. All later ones are the tunnel's bytes.
        let messages = stream::once(ready(pack(&node))).chain(outgoing);
        let responses =
            self.members.stream(&member, Method::PeerRelay, messages, 2 * CONNECT_TIMEOUT).await?;
        Ok(OpenTunnel { through: member.node, responses, local_end, incoming })
    }
}

/// A tunnel that an intermediate member has accepted.
struct OpenTunnel {
    /// The intermediate member's id.
    through: u64,
    /// The bytes that the member forwards from the target.
    responses: ResponseStream,
    /// The end of the tunnel that this node uses as its connection.
    local_end: DuplexStream,
    /// The writer whose bytes arrive at `local_end`.
    incoming: WriteHalf<DuplexStream>,
}

/// Copies responses into the tunnel until either side closes it or a direct connection is possible again.
async fn forward_responses(mut responses: ResponseStream, mut to: WriteHalf<DuplexStream>, address: String) {
    let copy = async {
        while let Some(Ok(bytes)) = responses.next().await {
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = copy => {}
        () = wait_for_direct(&address) => tracing::info!(address, "the direct connection is restored"),
    }
    let _already_closed = to.shutdown().await;
}

async fn wait_for_direct(address: &str) {
    loop {
        sleep(PROBE_INTERVAL).await;
        if let Ok(Ok(_reached)) = timeout(CONNECT_TIMEOUT, connect_tcp(address)).await {
            return;
        }
    }
}

/// Registers the handler that makes this node an intermediate member for peer relays.
pub(crate) fn serve(handlers: &mut Handlers, peers: &Peers) {
    let state = (peers.clone(), Arc::new(Semaphore::new(MAX_PEER_RELAYS)));
    handlers.streaming_with(Method::PeerRelay, state, |(peers, permits), _caller, mut messages| async move {
        let full = |_| Refusal::busy(format!("{MAX_PEER_RELAYS} detours already go through this node"));
        let permit = permits.try_acquire_owned().map_err(full)?;
        let stream = connect_to_target(&peers, &mut messages).await?;
        let (reader, mut writer) = stream.into_split();
        tokio::spawn(async move {
            while let Some(Ok(bytes)) = messages.next().await {
                if writer.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        });
        let responses = ReaderStream::with_capacity(reader, MAX_CHUNK_BYTES).map(move |read| {
            // This moves the permit into the closure, so that it is released only when the stream is dropped.
            let _held_by_stream = &permit;
            read.map_err(Refusal::outcome_unknown)
        });
        Ok(responses.boxed())
    });
}

/// Connects to the node whose id is in the first message.
async fn connect_to_target(peers: &Peers, messages: &mut Messages) -> Result<TcpStream, Refusal> {
    let Ok(Some(first)) = timeout(CONNECT_TIMEOUT, messages.next()).await else {
        return Err(Refusal::malformed("the detour request names no node"));
    };
    let node: u64 = unpack(&first?)?;

    let address = peers.addresses().remove(&node);
    let address = address.ok_or_else(|| Refusal::failed(format!("the address of node {node} is unknown")))?;
    match timeout(CONNECT_TIMEOUT, connect_tcp(&address)).await {
        Ok(result) => result.map_err(|error| Refusal::failed(format!("cannot reach node {node}: {error}"))),
        Err(_elapsed) => Err(Refusal::failed(format!("cannot reach node {node} within {CONNECT_TIMEOUT:?}"))),
    }
}

#[cfg(test)]
#[path = "peer_relay_test.rs"]
mod tests;
