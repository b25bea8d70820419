//! The HTTP client for MCP servers. It knows nothing of the gateway's own clients.

mod client;
pub(crate) mod negotiate;
mod outgoing;
mod reader;
mod target;

use std::time::Duration;

use http::StatusCode;
use serde::{Deserialize, Serialize};
use tollgate_api::mcp::Message;

use tollgate_pipeline::refusal::Refusal;

pub(crate) use client::{HttpClient, SERVER_TTL, ServerCaches};
pub(crate) use outgoing::{
    METHOD_HEADER, NAME_HEADER, Outgoing, SESSION_HEADER, VERSION_HEADER, decode_header_value,
    encode_header_value, header_str,
};
pub(crate) use reader::{EventReader, MAX_RESPONSE_BYTES, is_event_stream, read_body, read_response};
pub(crate) use target::Target;

/// The timeout for requests that a server should answer at once, such as `initialize` and lists.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for other requests. Tools can be slow; Envoy AI Gateway uses the same value.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_mins(30);

/// Why an MCP server gave no response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    /// The request was not sent.
    NotSent(String),
    /// The connection or the process ended before the response.
    Interrupted(String),
    NoEndpoint,
    /// The server rejected the gateway's credential, not the client's.
    CredentialRejected,
    /// The server wants another token from the client: status 401 or 403, and its `WWW-Authenticate` header.
    Challenge(u16, String),
    /// The user has not signed in to the server, or not with the scopes that the request needs.
    SignIn(SignInNeed),
    /// The server does not know the session, so it did not run the request.
    SessionLost,
    Timeout(Duration),
    /// An HTTP error without a JSON-RPC response.
    Status(u16),
    Invalid(String),
    /// The server's error response to `initialize` or to a list request.
    Rejected(Message),
}

/// What a client lacks for a server at which each user signs in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum SignInNeed {
    /// The client is not a person.
    User,
    /// The user has not connected, or must do so again.
    Grant,
    /// The user's token lacks these scopes.
    Scope(String),
}

impl Failure {
    /// Whether the request counts as possibly run, and so is charged. Status 504 is a proxy's timeout. An interrupted
    /// request does not count, although the server may have started on it.
    pub(super) const fn may_have_run(&self) -> bool {
        matches!(self, Self::Timeout(_) | Self::Invalid(_) | Self::Status(504))
    }

    /// The error for the client.
    pub(super) fn into_refusal(self, backend: String) -> Refusal {
        let reason = match self {
            Self::NotSent(reason) => return Refusal::McpUnreachable { backend, reason },
            Self::Interrupted(reason) => return Refusal::Interrupted { backend, reason },
            Self::NoEndpoint => return Refusal::NoEndpoint { backend },
            Self::CredentialRejected => return Refusal::CredentialRejected { backend },
            Self::Challenge(status, challenge) => {
                let status = StatusCode::from_u16(status).unwrap_or(StatusCode::UNAUTHORIZED);
                return Refusal::McpChallenge { backend, status, challenge };
            }
            Self::Timeout(timeout) => return Refusal::UpstreamTimeout { backend, timeout },
            Self::SignIn(_) => "it needs the user to sign in".to_owned(),
            Self::SessionLost => "it does not recognize the session that it just created".to_owned(),
            Self::Status(status) => format!("status {status}"),
            Self::Invalid(reason) => reason,
            Self::Rejected(response) => response
                .error()
                .and_then(|error| error.text("message"))
                .unwrap_or_else(|| "an error".to_owned()),
        };
        Refusal::InvalidResponse { backend, reason }
    }
}

/// Limits the time that `work` may take.
pub(crate) async fn within<T>(
    timeout: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::time::timeout(timeout, work).await.unwrap_or(Err(Failure::Timeout(timeout)))
}

/// The delays between attempts to reach a server: from 1 s, doubling up to 15 s.
pub(crate) struct Backoff(Duration);

impl Backoff {
    const MAX: Duration = Duration::from_secs(15);

    pub(super) const fn new() -> Self {
        Self(Duration::from_secs(1))
    }

    /// Waits before the next attempt. An attempt that `lasted` long was a success, so the delays start over.
    pub(super) async fn wait(&mut self, lasted: Duration) {
        if lasted >= Self::MAX {
            *self = Self::new();
        }
        tokio::time::sleep(self.0).await;
        self.0 = (self.0 * 2).min(Self::MAX);
    }
}
