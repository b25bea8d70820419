//! The owner of a log, and errors from opening one.

use std::fmt;
use std::io;
use std::path::PathBuf;

pub use super::marker::LogProgress;

/// The node that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster ID.
    pub cluster: u128,
    /// The node's Raft ID, which is never reused.
    pub node: u64,
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {:032x}", self.node, self.cluster)
    }
}

/// An error from opening a log.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log has lost data. The node must never vote under its ID again, and must rejoin as a new node.
    #[error(
        "{path}: the Raft log lost data: {}, found {}. This node must rejoin under a new ID: \
         remove its data folder, start it with --join, and remove the old node (tollgate node remove)",
        .expected.map_or("the marker file is missing".to_owned(), |expected| format!("expected {}", describe_progress(expected))),
        .found.map_or("no usable log".to_owned(), describe_progress)
    )]
    Lost {
        /// The log's directory.
        path: PathBuf,
        /// The minimum that the log must contain. `None` if the marker is missing.
        expected: Option<LogProgress>,
        /// What the log contains. `None` if the log or its marker is missing.
        found: Option<LogProgress>,
    },
    /// The stored data is corrupt.
    #[error("{path}: the Raft log is corrupt: {detail}")]
    Corrupt {
        /// The file or directory.
        path: PathBuf,
        /// The location, and the expected and actual values.
        detail: String,
    },
    /// The log was written by a newer version of Tollgate.
    #[error(
        "{path}: format {found} was written by a newer Tollgate; this version supports up to {supported}"
    )]
    Newer {
        /// The marker file.
        path: PathBuf,
        /// The marker's format version.
        found: u128,
        /// The newest supported format version.
        supported: u64,
    },
    /// The log belongs to another node or cluster.
    #[error("{path}: the Raft log belongs to {found}, expected {expected}")]
    Foreign {
        /// The marker file.
        path: PathBuf,
        /// The owner recorded in the marker.
        found: Owner,
        /// The node that tried to open the log.
        expected: Owner,
    },
    /// A new log cannot be created because one already exists.
    #[error("{path}: cannot create a Raft log because one already exists")]
    Exists {
        /// The log's directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

fn describe_progress(reached: LogProgress) -> String {
    let entries = reached.index.map_or("no entries".to_owned(), |index| format!("entries up to {index}"));
    format!("{entries} and {} saved votes", reached.votes)
}
