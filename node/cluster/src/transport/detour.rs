//! Detours: tunnels through another member to a node that cannot be reached directly.
//!
//! ```text
//!  this node ──TLS──▶ member ──TCP──▶ target      the member forwards bytes
//!  this node ═════════════TLS═══════▶ target      encrypted end to end
//! ```
//!
//! All RPCs work over a detour, so Raft, wallets and reads keep working on a node that can reach a quorum but not the
//! leader. A detour has one hop: the intermediate member connects directly, and only to other members. The detour
//! closes when a direct connection is possible again.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::select_ok;
use futures_util::{FutureExt, StreamExt, stream};
use rand::seq::IteratorRandom;
use tokio::io::{AsyncWriteExt, DuplexStream, WriteHalf, duplex, split};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::io::ReaderStream;

use super::client::Answers;
use super::connect::reach;
use super::envelope::{pack, unpack};
use super::handlers::{Handlers, Messages};
use super::lane::{Lane, Target};
use super::{CallError, Method, Peers, Refusal};

/// Timeout for the intermediate member's connection to the target.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of members that are asked for a detour in parallel.
const MOST_ASKED: usize = 3;
/// If no member can reach the target, it is probably down, and no detour is tried for this long.
const AGAIN: Duration = Duration::from_secs(5);
/// Time between two checks whether a direct connection is possible again.
const LOOK: Duration = Duration::from_secs(10);
/// Maximum number of detours through one member.
const MOST_DETOURS: usize = 256;
/// Maximum size of a forwarded chunk.
pub(super) const MOST_BYTES: usize = 64 << 10;

/// Opens detours through other members.
pub(super) struct Detours {
    /// The client for intermediate members. It uses direct connections only.
    members: Peers,
    none_at: Mutex<BTreeMap<u64, Instant>>,
}

impl Detours {
    pub(super) fn new(members: Peers) -> Self {
        Self { members, none_at: Mutex::default() }
    }

    pub(super) const fn members(&self) -> &Peers {
        &self.members
    }

    /// Opens a detour to `node` through the first member that reaches it. `address` is probed to detect when the direct
    /// connection recovers.
    pub(super) async fn open(&self, (node, lane): (u64, Lane), address: &str) -> Option<DuplexStream> {
        if self.none_at().get(&node).is_some_and(|at| at.elapsed() < AGAIN) {
            return None;
        }
        let others = self.members.addresses().into_iter().filter(|(member, _)| *member != node);
        let asked: Vec<_> = others
            .sample(&mut rand::rng(), MOST_ASKED)
            .into_iter()
            .map(|(member, address)| self.ask(Target { node: member, address, lane }, node).boxed())
            .collect();
        let found = if asked.is_empty() { None } else { select_ok(asked).await.ok() };
        let Some(((through, answers, here, far), _others)) = found else {
            self.none_at().insert(node, Instant::now());
            return None;
        };
        self.none_at().remove(&node);
        tracing::info!(node, through, "no direct connection: connected through another member");
        tokio::spawn(hear(answers, far, address.to_owned()));
        Some(here)
    }

    async fn ask(&self, member: Target, node: u64) -> Result<Opened, CallError> {
        let (here, far) = duplex(MOST_BYTES);
        let (said, heard) = split(far);
        let said = ReaderStream::with_capacity(said, MOST_BYTES).filter_map(|read| ready(read.ok()));
        let messages = stream::once(ready(pack(&node))).chain(said);
        let answers = self.members.stream(&member, Method::Detour, messages, 2 * PATIENCE).await?;
        Ok((member.node, answers, here, heard))
    }

    fn none_at(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.none_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The intermediate member's id, its responses, the local end of the tunnel, and the writer that feeds that end.
type Opened = (u64, Answers, DuplexStream, WriteHalf<DuplexStream>);

/// Copies responses into the tunnel until either side closes it or a direct connection is possible again.
async fn hear(mut answers: Answers, mut to: WriteHalf<DuplexStream>, address: String) {
    let passed = async {
        while let Some(Ok(bytes)) = answers.next().await {
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = passed => {}
        () = direct(&address) => tracing::info!(address, "the direct connection is restored"),
    }
    let _the_end_is_gone = to.shutdown().await;
}

async fn direct(address: &str) {
    loop {
        sleep(LOOK).await;
        if let Ok(Ok(_reached)) = timeout(PATIENCE, reach(address)).await {
            return;
        }
    }
}

/// Registers the handler that makes this node an intermediate member for detours.
pub(crate) fn serve(handlers: &mut Handlers, peers: &Peers) {
    let (peers, places) = (peers.clone(), Arc::new(Semaphore::new(MOST_DETOURS)));
    handlers.streamed(Method::Detour, move |_caller, mut messages: Messages| {
        let (peers, places) = (peers.clone(), Arc::clone(&places));
        async move {
            let full =
                |_| Refusal::Busy { what: format!("{MOST_DETOURS} detours already go through this node") };
            let place = places.try_acquire_owned().map_err(full)?;
            let stream = asked_for(&peers, &mut messages).await?;
            let (heard, mut said) = stream.into_split();
            tokio::spawn(async move {
                while let Some(Ok(bytes)) = messages.next().await {
                    if said.write_all(&bytes).await.is_err() {
                        return;
                    }
                }
            });
            let answers = ReaderStream::with_capacity(heard, MOST_BYTES).map(move |read| {
                let _until_it_ends = &place;
                read.map_err(|why| Refusal::OutcomeUnknown { why: why.to_string() })
            });
            Ok(answers.boxed())
        }
    });
}

/// Connects to the node whose id is in the first message.
async fn asked_for(peers: &Peers, messages: &mut Messages) -> Result<TcpStream, Refusal> {
    let first = timeout(PATIENCE, messages.next()).await.ok().flatten();
    let node: u64 = unpack(&first.ok_or_else(|| Refusal::malformed("the detour request names no node"))??)?;
    let address = peers.addresses().remove(&node);
    let address = address.ok_or_else(|| Refusal::failed(format!("the address of node {node} is unknown")))?;
    match timeout(PATIENCE, reach(&address)).await {
        Ok(reached) => reached.map_err(|why| Refusal::failed(format!("cannot reach node {node}: {why}"))),
        Err(_elapsed) => Err(Refusal::failed(format!("cannot reach node {node} within {PATIENCE:?}"))),
    }
}

#[cfg(test)]
#[path = "detour_test.rs"]
mod tests;
