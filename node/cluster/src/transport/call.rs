//! Errors of calls to other nodes, and whether a failed call may still have taken effect.

use std::error::Error as _;
use std::fmt::Display;
use std::time::Duration;

use tonic::Status;

use super::connect::DialError;
use super::refusal::Refusal;
use super::verify::ALERT_HINT;

/// The error of a call to another node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The connection failed, so nothing was sent.
    #[error("{reason}")]
    Unreachable {
        /// The connection error.
        reason: String,
    },
    /// The message exceeds the method's size limit, so nothing was sent.
    #[error("the message has {bytes} bytes, but the limit is {max}")]
    TooLarge {
        /// The message size in bytes.
        bytes: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The other node refused the call.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// No response arrived in time.
    #[error("no response within {within:?}")]
    TimedOut {
        /// The timeout that elapsed.
        within: Duration,
    },
    /// The connection broke, or the response was malformed.
    #[error("the call failed: {reason}")]
    Broken {
        /// The underlying error.
        reason: String,
    },
}

impl CallError {
    /// Whether the call definitely had no effect.
    pub fn is_definite_failure(&self) -> bool {
        match self {
            Self::Refused(refusal) => !matches!(refusal, Refusal::OutcomeUnknown { .. }),
            Self::Unreachable { .. } | Self::TooLarge { .. } => true,
            Self::TimedOut { .. } | Self::Broken { .. } => false,
        }
    }

    pub(crate) fn broken(reason: impl Display) -> Self {
        Self::Broken { reason: reason.to_string() }
    }

    /// Classifies a gRPC error as the peer's refusal, a failure to connect, or else a broken call.
    pub(super) fn from_status(status: &Status) -> Self {
        if let Some(refusal) = Refusal::from_status(status) {
            return Self::Refused(refusal);
        }
        let causes = || std::iter::successors(status.source(), |&error| error.source());
        if let Some(dial) = causes().find_map(|cause| cause.downcast_ref::<DialError>()) {
            return Self::Unreachable { reason: dial.to_string() };
        }
        let mut reason = status.message().to_owned();
        for cause in causes() {
            let cause = cause.to_string();
            if !reason.contains(&cause) {
                reason = format!("{reason}: {cause}");
            }
        }
        // hyper hides TLS errors that occur after the handshake, except for the alert's name.
        if reason.contains("received fatal alert") {
            reason = format!("{reason}: {ALERT_HINT}");
        }
        Self::Broken { reason }
    }
}

impl From<Refusal> for CallError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}
