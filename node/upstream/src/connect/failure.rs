//! Says why a connection could not be opened, so that an operator can tell the causes apart.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter;

use rustls::CertificateError;
use tokio::time::{Instant, timeout_at};
use tollgate_runtime::files;

use super::CONNECT_TIMEOUT;

/// Why a connection could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectFailure {
    /// The host name has no address, or the resolver did not respond.
    Dns,
    /// Nothing listens on the port.
    Refused,
    /// The host did not respond.
    Timeout,
    /// The proxy could not be reached, or did not open a tunnel.
    Proxy,
    /// The server's certificate is rejected for this reason.
    Certificate(&'static str),
    /// The TLS handshake failed for this other reason.
    Tls(&'static str),
    /// The server accepted the connection, but closed it before it was ready for a request.
    Dropped,
    /// This node has no file descriptor to spare.
    FileLimit,
    /// Any other error, such as a missing route.
    Other,
}

/// A part of opening a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Dns,
    Socket,
    Proxy,
    Tls,
}

/// An error and the stage at which it occurred. It prints as the error alone.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
struct StageError {
    stage: Stage,
    error: io::Error,
}

impl Stage {
    /// Runs this stage until `deadline`, and marks its error for [`ConnectFailure::of`].
    pub(super) async fn run<T>(
        self,
        deadline: Instant,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let timed_out = |_elapsed| {
            let message = format!("connection timed out after {} s", CONNECT_TIMEOUT.as_secs());
            Err(io::Error::new(ErrorKind::TimedOut, message))
        };
        let result = timeout_at(deadline, work).await.unwrap_or_else(timed_out);
        result.map_err(|error| io::Error::new(error.kind(), StageError { stage: self, error }))
    }
}

impl ConnectFailure {
    /// Classifies an error of the [`super::Connector`], or one that has such an error as its source.
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        let mut causes = iter::successors(Some(error), |&error| error.source());
        // `io::Error` does not return the error that it wraps from `source()`.
        let marked = causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref());
        let Some(StageError { stage, error }) = marked else { return Self::Other };
        match stage {
            _ if files::is_shortage(error) => Self::FileLimit,
            Stage::Dns => Self::Dns,
            Stage::Proxy => Self::Proxy,
            Stage::Socket | Stage::Tls if is_closed(error) => Self::Dropped,
            Stage::Tls => tls_failure(error),
            Stage::Socket if error.kind() == ErrorKind::ConnectionRefused => Self::Refused,
            Stage::Socket if error.kind() == ErrorKind::TimedOut => Self::Timeout,
            Stage::Socket => Self::Other,
        }
    }

    /// The label in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dns => "dns",
            Self::Refused => "refused",
            Self::Timeout => "connect_timeout",
            Self::Proxy => "proxy",
            Self::Certificate(_) | Self::Tls(_) => "tls",
            Self::Dropped => "closed",
            Self::FileLimit => "file_limit",
            Self::Other => "connect",
        }
    }

    /// What a client may know. It names no address.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Dns => "its host name could not be resolved",
            Self::Refused => "the connection was refused",
            Self::Timeout => "the connection timed out",
            Self::Proxy => "the connection through the proxy failed",
            Self::Certificate(reason) | Self::Tls(reason) => reason,
            Self::Dropped => "the server closed the connection during the handshake",
            Self::FileLimit => "this node has too many open connections",
            Self::Other => "the connection failed",
        }
    }
}

fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof)
}

fn tls_failure(error: &io::Error) -> ConnectFailure {
    if error.kind() == ErrorKind::TimedOut {
        return ConnectFailure::Tls("the TLS handshake timed out");
    }
    let tls_error = error.get_ref().and_then(|wrapped| wrapped.downcast_ref());
    let Some(rustls::Error::InvalidCertificate(invalid)) = tls_error else {
        return ConnectFailure::Tls("the TLS handshake failed");
    };
    ConnectFailure::Certificate(describe_certificate(invalid))
}

fn describe_certificate(invalid: &CertificateError) -> &'static str {
    let is_name_mismatch = matches!(
        invalid,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
    );
    if matches!(invalid, CertificateError::Expired | CertificateError::ExpiredContext { .. }) {
        "its certificate is expired"
    } else if is_name_mismatch {
        "its certificate is for a different host name"
    } else if *invalid == CertificateError::UnknownIssuer {
        "its certificate is not signed by a trusted CA"
    } else {
        "its certificate is not valid"
    }
}
