//! Whose log this is, and why one could not be opened.

use std::fmt;
use std::io;
use std::path::PathBuf;

pub use super::marker::Reached;

/// Whose log this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster's id.
    pub cluster: u128,
    /// The node's Raft id, which is never used again.
    pub node: u64,
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {:032x}", self.node, self.cluster)
    }
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log has lost what it held. This node must not vote under its id again: it joins anew, as a new node.
    #[error(
        "{path}: the log was lost: {}, and now {}. This node must come back under a new id: \
         remove its data folder, start it with --join, and forget the old one (tollgate node forget)",
        .held.map_or("its marker is gone".to_owned(), |held| format!("it held {}", what(held))),
        .found.map_or("there is none".to_owned(), what)
    )]
    Lost {
        /// The log's folder.
        path: PathBuf,
        /// What it held at least; None where the marker that would tell is gone too.
        held: Option<Reached>,
        /// What was found; None where there is no log at all.
        found: Option<Reached>,
    },
    /// What lies there is not what was written.
    #[error("{path}: the log is damaged: {what}")]
    Corrupt {
        /// The file or folder.
        path: PathBuf,
        /// Where in it, what was expected, and what came.
        what: String,
    },
    /// A newer Tollgate has written it.
    #[error("{path}: format {found} was written by a newer Tollgate; this one knows up to {known}")]
    Newer {
        /// The marker.
        path: PathBuf,
        /// Its format.
        found: u128,
        /// The newest format that is understood here.
        known: u64,
    },
    /// It belongs to another node or another cluster.
    #[error("{path}: a log of {expected} was expected, it is of {found}")]
    Foreign {
        /// The marker.
        path: PathBuf,
        /// Whose it is.
        found: Owner,
        /// Who asked.
        expected: Owner,
    },
    /// There is a log where a new one was to be made.
    #[error("{path}: an empty place for a new log was expected, there is a log")]
    Exists {
        /// The log's folder.
        path: PathBuf,
    },
    /// The disk said no.
    #[error("{path}: {source}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// What it said.
        source: io::Error,
    },
}

fn what(reached: Reached) -> String {
    let entries = reached.index.map_or("no entry".to_owned(), |index| format!("entries up to {index}"));
    format!("{entries} and {} saved votes", reached.votes)
}
