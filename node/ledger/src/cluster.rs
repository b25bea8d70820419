//! The cluster as this crate's threads use it: calls that block, and the questions that nodes ask each other.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tollgate_cluster::run::Node;
use tollgate_cluster::state::archive::Digest;
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::{Applied, Proposal, State};

use crate::incidents::Search;

/// One call has this long.
const WITHIN: Duration = Duration::from_secs(5);
/// Tells these questions from others that nodes ask.
pub const PREFIX: &str = "ledger:";

/// A node, and the runtime where its connections live.
#[derive(Clone)]
pub struct Cluster {
    /// Whatever owns the node.
    pub member: Arc<dyn AsRef<Node> + Send + Sync>,
    /// Never blocked by anything here.
    pub runtime: Handle,
}

/// What one node asks another. An older program answers with an error, or with something else.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Whether it has this file on disk.
    Has(Digest),
    /// How many volumes it has, from the first on without a gap.
    Holds,
    /// A file's bytes from an offset on. None where it lacks the file.
    Piece(Digest, u64),
    /// Its incidents.
    Incidents(Search),
}

/// Another node's answer.
pub struct Answered<T> {
    /// Its id.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// What it said, or why nothing.
    pub answer: Result<T, String>,
}

impl Question {
    /// The encoding on the wire.
    pub fn bytes(&self) -> Bytes {
        format!("{PREFIX}{}", serde_json::json!(self)).into()
    }
}

impl Cluster {
    /// This node.
    pub fn node(&self) -> &Node {
        (*self.member).as_ref()
    }

    /// Looks at this node's replica. Nothing is applied meanwhile.
    pub fn look<T>(&self, at: impl FnOnce(&State) -> T) -> T {
        self.node().replica().look(at)
    }

    /// Adds to the history. Nothing is proposed that an older member could not read.
    pub fn record(&self, record: Record) -> Result<(), String> {
        if !self.look(State::keeps_history) {
            return Err(
                "the cluster has data format 1: some node is away, is older, or runs with --keep-format"
                    .to_owned(),
            );
        }
        self.write(Proposal::Record(record)).map(drop)
    }

    /// Proposes, and waits until the leader has applied it.
    pub fn write(&self, proposal: Proposal) -> Result<Applied, String> {
        let forward = self.node().forward().clone();
        let written = self.wait(async move { forward.write(proposal, WITHIN).await })?;
        let applied = written.map_err(|error| error.to_string())?.applied;
        if let Applied::Refused(why) = applied { Err(why.to_string()) } else { Ok(applied) }
    }

    /// Waits until this node has all that was written before.
    pub fn catch_up(&self) -> Result<(), String> {
        let forward = self.node().forward().clone();
        self.wait(async move { forward.catch_up(WITHIN).await })?.map_err(|error| error.to_string())
    }

    /// Asks all other nodes.
    pub fn ask<T: DeserializeOwned>(&self, question: &Question) -> Result<Vec<Answered<T>>, String> {
        let heard = self.wait(self.node().inquiry().clone().ask(question.bytes(), WITHIN))?;
        let read =
            |bytes: Bytes| serde_json::from_slice(&bytes).map_err(|_| "it runs another version".to_owned());
        let all = heard.into_iter().map(|one| Answered {
            node: one.node,
            name: one.name,
            answer: one.answer.map_err(|error| error.to_string()).and_then(read),
        });
        Ok(all.collect())
    }

    pub(crate) fn fetch(&self, from: (u64, String), question: &Question) -> Option<Bytes> {
        let (inquiry, question) = (self.node().inquiry().clone(), question.bytes());
        self.wait(async move { inquiry.fetch(from, question, 2 * WITHIN).await }).ok()?.ok()
    }

    fn wait<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Result<T, String> {
        let (done, result) = mpsc::sync_channel(1);
        self.runtime.spawn(async move { drop(done.send(task.await)) });
        result.recv().map_err(|_| "this node stops".to_owned())
    }
}
