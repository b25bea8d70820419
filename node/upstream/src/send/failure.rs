//! Classifies a request that got no response. Billing, failover and health all rely on this one decision.

use std::error::Error;
use std::iter;
use std::time::Duration;

use hyper_util::client::legacy::Error as ClientError;

use crate::connect::{ConnectFailure, Unread};

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// No connection could be opened.
    Connect(ConnectFailure),
    /// The server has turned the request away unread, which is routine: it recycles a connection or reloads.
    Declined,
    /// A new connection ended before the request was written.
    ClosedEarly,
    /// The connection or the stream ended after the request was written.
    Interrupted,
    /// The response headers did not arrive within this time.
    Timeout(Duration),
}

/// A request that got no response.
#[derive(Debug, thiserror::Error)]
#[error("{}", cause.reason())]
pub struct SendError {
    /// The classification.
    pub cause: Cause,
    /// The underlying errors, for the operator. They can contain addresses.
    pub detail: String,
    /// The debug form of the error's source, for the debug log.
    pub(super) inner: String,
}

impl Cause {
    /// Whether the server may have acted on the request. If not, sending it again is safe, and it costs nothing.
    pub const fn may_be_processed(self) -> bool {
        match self {
            Self::Connect(_) | Self::Declined | Self::ClosedEarly => false,
            Self::Interrupted | Self::Timeout(_) => true,
        }
    }

    /// Whether the same address will probably take the request on another connection.
    pub(super) const fn is_resent(self) -> bool {
        matches!(self, Self::Declined | Self::ClosedEarly | Self::Connect(ConnectFailure::Dropped))
    }

    /// The label in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Connect(failure) => failure.name(),
            Self::Declined => "declined",
            Self::ClosedEarly | Self::Interrupted => "closed",
            Self::Timeout(_) => "response_timeout",
        }
    }

    /// What a client may know. It names no address.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Connect(failure) => failure.reason(),
            Self::Declined => "it turned the request away without processing it",
            Self::ClosedEarly => "the connection closed before the request was sent",
            Self::Interrupted => "the connection closed before a response",
            Self::Timeout(_) => "it did not respond in time",
        }
    }

    fn of(error: &ClientError) -> Self {
        let is_in_chain = |matches: fn(&(dyn Error + 'static)) -> bool| causes(error).any(matches);
        let unread = Unread::of(error);
        if error.is_connect() {
            Self::Connect(ConnectFailure::of(error))
        } else if unread == Some(Unread::ExpectsTls) {
            Self::Connect(ConnectFailure::Tls("it expects TLS, but is configured for plain HTTP"))
        } else if unread == Some(Unread::Stale) || is_in_chain(is_declined_stream) {
            Self::Declined
        } else if is_in_chain(is_unstarted) {
            Self::ClosedEarly
        } else {
            Self::Interrupted
        }
    }
}

impl SendError {
    /// Describes `error`, which has this `cause`.
    pub fn new(cause: Cause, error: &(dyn Error + 'static)) -> Self {
        let messages: Vec<String> = causes(error).map(ToString::to_string).collect();
        Self { cause, detail: messages.join(": "), inner: format!("{:?}", error.source()) }
    }
}

impl From<ClientError> for SendError {
    fn from(error: ClientError) -> Self {
        Self::new(Cause::of(&error), &error)
    }
}

fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// HTTP/2 has two ways to say that a request was not processed (RFC 9113, section 8.7): `REFUSED_STREAM`, and a GOAWAY
/// whose last stream is an earlier one. `h2` reports a GOAWAY only to such later streams.
fn is_declined_stream(error: &(dyn Error + 'static)) -> bool {
    let Some(error) = error.downcast_ref::<h2::Error>() else { return false };
    error.is_remote() && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
}

/// hyper cancels a request that is still queued when its connection ends.
fn is_unstarted(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
}
