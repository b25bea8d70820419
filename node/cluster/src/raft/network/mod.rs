//! Implements openraft's network on the cluster transport: selects the connection for each RPC and maps errors.
//!
//! ```text
//!  replication ── Append, a stream ──▶  Log         pipelined requests
//!  heartbeats ─── AppendOnce ────────▶  Heartbeat ◀── Vote, PreVote, TransferLeader
//!  snapshots ──── Offer, Fetch ──────▶  Snapshot
//! ```
//!
//! The middle column has the RPC methods. The right one has the *lanes*: separate connections to the same node, so that
//! large messages cannot delay heartbeats and votes.
//!
//! openraft gives each RPC two time limits. It may cancel the RPC at `hard_ttl`, so calls use the shorter `soft_ttl` as
//! their timeout.

mod append;
mod chunks;
mod fetch;
mod offer;
mod serve;
mod snapshot;
mod wire;

use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::serve::{HandlerContext, serve};
use self::wire::{WireAppendResponse, WireVoteRequest};
use super::types::{Member, Types};
use crate::snapshots::SnapshotFile;
use crate::transport::envelope::{pack, unpack};
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// Delays between attempts to reach an unreachable node; the last value repeats. They are short enough that a recovered
/// node gets its entries quickly, and long enough that a dead node costs little.
const BACKOFF_MS: [u64; 4] = [20, 50, 100, 200];

/// Creates the clients that openraft uses to call other nodes.
#[derive(Clone, Debug)]
pub struct Network {
    peers: Peers,
}

/// The Raft RPC client for one node and one lane.
#[derive(Clone, Debug)]
pub struct RaftClient {
    peers: Peers,
    target: Target,
}

impl Network {
    /// Creates a network that uses the connections of `peers`.
    pub fn new(peers: Peers) -> Self {
        Self { peers }
    }

    fn client(&self, node: u64, member: &Member, lane: Lane) -> RaftClient {
        let target = Target { node, address: member.address.clone(), lane };
        RaftClient { peers: self.peers.clone(), target }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, node: &Member) -> RaftClient {
        self.client(target, node, Lane::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> RaftClient {
        self.client(target, node, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> RaftClient {
        self.client(target, node, Lane::Snapshot)
    }
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl RaftClient {
    /// Sends a small message on the heartbeat lane, where it cannot queue behind a large one.
    async fn call_urgent<Q: Serialize, A: DeserializeOwned>(
        &self,
        rpc_id: RpcId,
        message: &Q,
        option: RPCOption,
    ) -> RpcResult<A> {
        let target = Target { lane: Lane::Heartbeat, ..self.target.clone() };
        self.call(&target, rpc_id, pack(message), option.soft_ttl()).await
    }

    async fn call<A: DeserializeOwned>(
        &self,
        target: &Target,
        rpc_id: RpcId,
        message: Bytes,
        within: Duration,
    ) -> RpcResult<A> {
        let response = self.peers.call(target, rpc_id.method, message, within).await;
        let response = response.map_err(|error| self.to_rpc_error(rpc_id.kind, error))?;
        unpack(&response).map_err(|error| NetworkError::from_string(error).into())
    }

    /// Maps a call error to openraft's error type. openraft retries `Timeout` and `Network` immediately, and
    /// `Unreachable` after a backoff.
    fn to_rpc_error(&self, action: RPCTypes, error: CallError) -> RPCError<Types> {
        match error {
            CallError::TimedOut { within } => {
                let id = self.peers.local_id();
                let target = self.target.node;
                Timeout { action, id, target, timeout: within }.into()
            }
            CallError::Broken { reason } => NetworkError::from_string(reason).into(),
            CallError::Unreachable { .. } | CallError::TooLarge { .. } | CallError::Refused(_) => {
                Unreachable::from_string(error).into()
            }
        }
    }
}

/// An RPC's identifiers in the transport and in openraft.
#[derive(Clone, Copy)]
struct RpcId {
    method: Method,
    kind: RPCTypes,
}

impl RaftNetworkV2<Types> for RaftClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let rpc_id = RpcId { method: Method::AppendOnce, kind: RPCTypes::AppendEntries };
        let response: WireAppendResponse =
            self.call(&self.target, rpc_id, pack(&rpc), option.soft_ttl()).await?;
        let result = response.into_result(rpc.prev_log_id, rpc.last_log_id());
        result.map_err(|error| NetworkError::from_string(error).into())
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, RpcResult<BoxStream<'_, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        match self.target.lane {
            // A heartbeat stream has a single message, so a unary call is cheaper.
            Lane::Heartbeat => stream_append_sequential(self, input, option),
            Lane::Log | Lane::Snapshot | Lane::Control | Lane::Relay(_) | Lane::Cache => {
                // For a replication stream, `hard_ttl` is one heartbeat interval. `append::stream` waits several of
                // these for each response.
                let responses = append::stream(self, input, option.hard_ttl());
                Box::pin(std::future::ready(Ok(responses)))
            }
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> RpcResult<VoteResponse<Types>> {
        let rpc_id = RpcId { method: Method::Vote, kind: RPCTypes::Vote };
        self.call_urgent(rpc_id, &WireVoteRequest::from(rpc), option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        let rpc_id = RpcId { method: Method::PreVote, kind: RPCTypes::PreVote };
        self.call_urgent(rpc_id, &WireVoteRequest::from(rpc), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        // An offer only tells the follower how new its snapshot must be. The follower then downloads one itself.
        let offer = offer::Offer { vote, meta: snapshot.meta.clone() };
        let sent = async {
            match offer::send(self, &offer).await {
                // The follower runs an older version without offers, so the snapshot is pushed to it.
                Err(CallError::Refused(Refusal::NoSuchCall { .. })) => {
                    snapshot::send(self, vote, snapshot, option).await
                }
                // Report any error as `Unreachable`, so that openraft backs off before retrying.
                result => result.map_err(|error| Unreachable::from_string(error).into()),
            }
        };
        tokio::select! {
            sent = sent => sent,
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        let rpc_id = RpcId { method: Method::TransferLeader, kind: RPCTypes::TransferLeader };
        self.call_urgent(rpc_id, &rpc, option).await
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        Some(Backoff::new(BACKOFF_MS.into_iter().chain(std::iter::repeat(last)).map(Duration::from_millis)))
    }
}
