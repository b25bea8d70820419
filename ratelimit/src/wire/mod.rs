//! The encoding of messages between cluster members and in the replicated log: a kind byte, a version byte, and the
//! value in postcard, a compact binary format for serde.
//!
//! A *command* is an entry of the log, and an *outcome* is its result. A *response* answers one *batch*, which is a
//! node's report of its spend and lease requests. A *notification* tells a node that one of its leases needs attention.
//!
//! To change a type while keeping old logs and members readable:
//! 1. Copy the old types into `wire/v<n>.rs`, with a `From` conversion to the current types that fills in what is new.
//! 2. In the codec's `versions`, make the old version's reader decode the old type and convert it:
//!    `|body| bytes::read::<v<n>::Command>(body).map(Command::from)`. Then append the new version to the list.
//! 3. Regenerate the golden files (`UPDATE_GOLDEN=1`). Keep the old ones as `<name>.v<n>.txt`; they must stay readable.
//!
//! A codec reads all versions in its list, and writes the last one. So far every codec has only version 1. Before a
//! second is added, the choice must depend on the cluster's version: a member may write a new version only after all
//! members can read it.

pub(crate) mod bytes;
pub mod snapshot;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::bytes::DecodeError;
use crate::quota_state::command::Command;
use crate::quota_state::outcome::{BatchResponse, LeaseNotification, Outcome};

/// Max size of a command: far more than the largest log entry of batches, yet small enough to keep many commands in
/// memory.
pub const MAX_COMMAND_BYTES: usize = 16 << 20;
/// Max size of a response, which is at most a few times as large as its command.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// Max size of a notification, which has only a few small numbers.
const MAX_NOTIFICATION_BYTES: usize = 64;

const COMMAND: Codec<Command> =
    Codec { kind: b'C', name: "command", max_bytes: MAX_COMMAND_BYTES, versions: &[(1, bytes::read)] };
const OUTCOME: Codec<Outcome> =
    Codec { kind: b'O', name: "outcome", max_bytes: MAX_RESPONSE_BYTES, versions: &[(1, bytes::read)] };
// `A` stands for answer.
const RESPONSE: Codec<BatchResponse> =
    Codec { kind: b'A', name: "response", max_bytes: MAX_RESPONSE_BYTES, versions: &[(1, bytes::read)] };
const NOTIFICATION: Codec<LeaseNotification> = Codec {
    kind: b'N',
    name: "notification",
    max_bytes: MAX_NOTIFICATION_BYTES,
    versions: &[(1, bytes::read)],
};

/// Encodes a command.
pub fn encode_command(command: &Command) -> Result<Vec<u8>, WireError> {
    COMMAND.encode(command)
}

/// Decodes a command.
pub fn decode_command(input: &[u8]) -> Result<Command, WireError> {
    COMMAND.decode(input)
}

/// Encodes an outcome.
pub fn encode_outcome(outcome: &Outcome) -> Result<Vec<u8>, WireError> {
    OUTCOME.encode(outcome)
}

/// Decodes an outcome.
pub fn decode_outcome(input: &[u8]) -> Result<Outcome, WireError> {
    OUTCOME.decode(input)
}

/// Encodes a batch response.
pub fn encode_response(response: &BatchResponse) -> Result<Vec<u8>, WireError> {
    RESPONSE.encode(response)
}

/// Decodes a batch response.
pub fn decode_response(input: &[u8]) -> Result<BatchResponse, WireError> {
    RESPONSE.decode(input)
}

/// Encodes a lease notification.
pub fn encode_notification(notification: &LeaseNotification) -> Result<Vec<u8>, WireError> {
    NOTIFICATION.encode(notification)
}

/// Decodes a lease notification.
pub fn decode_notification(input: &[u8]) -> Result<LeaseNotification, WireError> {
    NOTIFICATION.decode(input)
}

/// A message that cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The message is too short to contain its kind and version.
    #[error("expected a kind and a version byte, got {bytes} bytes")]
    TooShort {
        /// The message size.
        bytes: usize,
    },
    /// The message exceeds the size limit of its kind.
    #[error("{name} of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLong {
        /// The kind of message.
        name: &'static str,
        /// The message size.
        bytes: usize,
        /// The size limit.
        max: usize,
    },
    /// The message is of another kind.
    #[error("expected message kind {expected}, got {got:#04x}")]
    Kind {
        /// The expected kind.
        expected: &'static str,
        /// The kind byte received.
        got: u8,
    },
    /// The version is not supported.
    #[error("unsupported {name} version {got}, expected one of {known:?}")]
    Version {
        /// The kind of message.
        name: &'static str,
        /// The supported versions.
        known: Vec<u8>,
        /// The version received.
        got: u8,
    },
    /// The version is supported, but the body does not decode.
    #[error("cannot decode {name} version {version}: {reason}")]
    Unreadable {
        /// The kind of message.
        name: &'static str,
        /// The message's version.
        version: u8,
        /// The decoding error.
        reason: DecodeError,
    },
}

/// Decodes the body of one version into the current type.
type Reader<T> = fn(&[u8]) -> Result<T, DecodeError>;

/// The encoding of one message type.
struct Codec<T: 'static> {
    /// The first byte, which distinguishes message types.
    kind: u8,
    name: &'static str,
    max_bytes: usize,
    /// All readable versions. The last one is written.
    versions: &'static [(u8, Reader<T>)],
}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    /// Enforces the same size limit as `decode`, because a log entry that no member can read would stop them all.
    fn encode(&self, value: &T) -> Result<Vec<u8>, WireError> {
        let (version, _) = self.versions.last().expect("every codec has a version");
        let mut out = vec![self.kind, *version];
        bytes::append(value, &mut out);
        self.check_size(&out)?;
        Ok(out)
    }

    fn decode(&self, input: &[u8]) -> Result<T, WireError> {
        self.check_size(input)?;
        let [kind, version, body @ ..] = input else {
            return Err(WireError::TooShort { bytes: input.len() });
        };
        if *kind != self.kind {
            return Err(WireError::Kind { expected: self.name, got: *kind });
        }
        let Some((_, read)) = self.versions.iter().find(|(known, _)| known == version) else {
            let known = self.versions.iter().map(|(known, _)| *known).collect();
            return Err(WireError::Version { name: self.name, known, got: *version });
        };
        read(body).map_err(|reason| WireError::Unreadable { name: self.name, version: *version, reason })
    }

    fn check_size(&self, bytes: &[u8]) -> Result<(), WireError> {
        if bytes.len() > self.max_bytes {
            return Err(WireError::TooLong { name: self.name, bytes: bytes.len(), max: self.max_bytes });
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "migration_test.rs"]
mod tests;
