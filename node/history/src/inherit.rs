//! The receiving side of two handovers from another node of the region.
//!
//! - A node that leaves the cluster passes on its log files (`leave` is the sending side). It sends one request for
//!   each step: begin, fetch a chunk, install.
//! - A node that stops passes on the Responses API conversations that it keeps in memory (`kept`).
//!
//! Both go through `Eraser::inherit`, which refuses data that may still name a person whom this node has erased.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tollgate_logs::handover::{Chunk, Offer};

use super::History;
use super::eraser::InheritError;
use crate::peer::{ChunkQuery, HandoverReply, HandoverRequest, HandoverStep, KeptOffer, PeerRequest};

/// The timeout for one chunk. It is shorter than that of the node that waits for the step.
const FETCH_TIMEOUT: Duration = Duration::from_secs(8);

impl History {
    /// Takes one step of a handover, and returns the encoded reply. Blocks.
    pub fn inherit(&self, request: &HandoverRequest) -> Vec<u8> {
        let reply = match self.take_step(request) {
            Ok(reply) => reply,
            Err(error @ InheritError::Busy) => HandoverReply::Busy(error.to_string()),
            Err(error @ (InheritError::Closed | InheritError::Outdated | InheritError::Io(_))) => {
                HandoverReply::Failed(error.to_string())
            }
        };
        serde_json::to_vec(&reply).unwrap_or_default()
    }

    /// Fetches the conversations that a stopping node offers, and returns whether this node has them all. Blocks.
    pub(crate) fn take_over_kept(&self, KeptOffer { from, erasures, transfer }: KeptOffer) -> bool {
        let kept = Arc::clone(&self.kept);
        let eraser = Arc::clone(&self.eraser);
        // `take_over` calls this for each page. The eraser runs `store_page` only if the data is acceptable.
        let install = move |store_page: &mut dyn FnMut()| {
            let result = eraser.inherit(erasures, || {
                store_page();
                Ok(())
            });
            result.is_ok()
        };
        if !self.has_applied_erasures() {
            return false;
        }
        self.block_on(async move { kept.take_over(from, transfer, install).await }).unwrap_or(false)
    }

    /// Fetches new entries that another node may not keep, and returns whether this node has them all. Erasures treat
    /// them like the entries of this node's own responses. Blocks.
    pub(crate) fn keep_for(&self, from: u64, transfer: u64) -> bool {
        let kept = Arc::clone(&self.kept);
        let install = |store_page: &mut dyn FnMut()| {
            store_page();
            true
        };
        self.block_on(async move { kept.take_over(from, transfer, install).await }).unwrap_or(false)
    }

    fn take_step(&self, request: &HandoverRequest) -> Result<HandoverReply, InheritError> {
        let HandoverRequest { from, erasures, offer, step } = request;
        // This node may be leaving too, which the sender may not know from gossip yet.
        if self.member.is_leaving() {
            return Err(InheritError::Closed);
        }
        match step {
            HandoverStep::Begin => {
                if let Some(why) = self.logs.reason_to_decline(offer) {
                    return Ok(HandoverReply::Declined(why.to_owned()));
                }
                self.logs.begin(offer)?;
            }
            HandoverStep::Fetch(chunk) => self.fetch_chunk(*from, offer, *chunk)?,
            HandoverStep::Install => self.eraser.inherit(*erasures, || self.logs.install(offer))?,
        }
        Ok(HandoverReply::Done)
    }

    fn fetch_chunk(&self, from: u64, offer: &Offer, chunk: Chunk) -> io::Result<()> {
        let address = self.cluster.with_state(|state| Some(state.nodes().node(from)?.member.address.clone()));
        let address = address.ok_or_else(|| io::Error::other("it does not know the sender as a member"))?;

        let peer_query = self.member.node.peer_query().clone();
        let query = PeerRequest::HandoverChunk(ChunkQuery { transfer: offer.transfer, chunk }).encode();
        let fetched =
            self.block_on(async move { peer_query.fetch((from, address), query, FETCH_TIMEOUT).await })?;
        self.logs.write(offer, chunk, &fetched.map_err(io::Error::other)?)
    }
}
