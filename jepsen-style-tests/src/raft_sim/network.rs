//! The simulated Raft network. Messages are delayed, may be lost, and do not cross partitions or firewalls. A run is
//! the life of a node's process from start to crash; no message travels to or from a run that has crashed.

use std::error::Error;
use std::fmt::Display;
use std::future::{Future, pending};
use std::io::{Read, Write};
use std::time::Duration;

use openraft::alias::VoteOf;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tollgate_cluster::raft::types::{Member, StateSnapshot};
use tollgate_cluster::snapshots::SnapshotFile;

use super::types::SimTypes;
use super::world::{RunningNode, World, sleep, with_timeout};

type CallError = RPCError<SimTypes>;

/// How much longer than a round trip `append_entries` waits for its response.
const RETRANSMIT_MARGIN: Duration = Duration::from_millis(75);
/// Snapshots are transferred at 10 MB/s.
const SNAPSHOT_BYTES_PER_MS: u64 = 10_000;
/// The longest time that the transfer and installation of a snapshot may take.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The network endpoint of one run of a node.
#[derive(Clone)]
pub(super) struct NetworkEndpoint {
    pub(super) world: World,
    pub(super) node: u64,
    pub(super) run: u64,
}

/// A connection to one other node.
pub(super) struct Link {
    endpoint: NetworkEndpoint,
    to: u64,
}

impl RaftNetworkFactory<SimTypes> for NetworkEndpoint {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _node: &Member) -> Link {
        self.link_to(target)
    }
}

impl NetworkEndpoint {
    pub(super) fn link_to(&self, to: u64) -> Link {
        Link { endpoint: self.clone(), to }
    }
}

impl Link {
    /// Performs an RPC: transmits the request, runs `handler` on the target node, and transmits the response. A lost
    /// message makes the call wait until `timeout`.
    pub(super) async fn call<T: Send, E: Error, F>(
        &self,
        timeout: Duration,
        handler: impl FnOnce(RunningNode) -> F + Send,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, E>> + Send,
    {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let result = with_timeout(timeout_ms, async {
            self.transmit(self.endpoint.node, self.to).await;
            if !self.endpoint.world.can_call(self.endpoint.node, self.to) {
                pending::<()>().await;
            }
            let Some(running) = self.endpoint.world.running(self.to) else {
                return Err(unreachable("the target is not running"));
            };
            let run = running.run;
            let response = handler(running).await.map_err(|error| network_error(&error))?;
            if !self.endpoint.world.is_running(self.to, run) {
                return Err(unreachable("the target crashed"));
            }
            self.transmit(self.to, self.endpoint.node).await;
            Ok(response)
        });
        result.await.unwrap_or_else(|| Err(network_error(&"the request timed out")))
    }

    /// Waits for a message to arrive. Never returns if the message is lost or this endpoint's run has crashed.
    async fn transmit(&self, from: u64, to: u64) {
        let arrives = self.endpoint.world.transmit(from, to).await;
        if !arrives || !self.endpoint.world.is_running(self.endpoint.node, self.endpoint.run) {
            pending::<()>().await;
        }
    }
}

fn network_error(reason: &(impl Display + ?Sized)) -> CallError {
    RPCError::Network(NetworkError::from_string(reason))
}

fn unreachable(reason: &str) -> CallError {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

impl RaftNetworkV2<SimTypes> for Link {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<SimTypes>,
        option: RPCOption,
    ) -> Result<AppendResult<SimTypes>, CallError> {
        // `soft_ttl` is the timeout that openraft suggests. On a real network, TCP would retransmit a lost message much
        // sooner. The simulated network does not, so the call fails early and Raft sends the entries again.
        let timeout = option.soft_ttl().min(self.endpoint.world.round_trip() + RETRANSMIT_MARGIN);
        self.call(timeout, |target| async move { target.raft.append_entries(rpc).await }).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<SimTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimTypes>, CallError> {
        self.call(option.soft_ttl(), |target| async move { target.raft.vote(rpc).await }).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<SimTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<SimTypes>, CallError> {
        self.call(option.soft_ttl(), |target| async move { target.raft.pre_vote(rpc).await }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<SimTypes>,
        snapshot: StateSnapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<SimTypes>, StreamingError<SimTypes>> {
        let Snapshot { meta, snapshot: mut file } = snapshot;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(|error| network_error(&error))?;
        let handler = |target: RunningNode| async move {
            sleep(bytes.len() as u64 / SNAPSHOT_BYTES_PER_MS).await;
            // The target writes the bytes to a new file in its snapshot store, and then installs that file.
            let received = target.snapshots.begin().and_then(|mut partial_file| {
                partial_file.write_all(&bytes)?;
                partial_file.finish()
            });
            let snapshot = received.map_err(|error| network_error(&error))?;
            let installed = target.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
            installed.map_err(|error| network_error(&error))
        };
        Ok(self.call(option.soft_ttl().min(SNAPSHOT_TIMEOUT), handler).await?)
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<SimTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<SimTypes>, CallError> {
        self.call(option.soft_ttl(), |target| async move { target.raft.handle_transfer_leader(rpc).await })
            .await
    }
}
