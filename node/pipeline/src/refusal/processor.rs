//! The ways in which an external processor ends a request.

use bytes::Bytes;
use http::{Response, StatusCode};
use tollgate_api::error::ErrorKind;
use tollgate_crds::ResourceName;

use super::{Refusal, Retry};

/// Why a request that has an external processor gets no response from a backend. `Display` is for the client.
#[derive(Debug, thiserror::Error)]
pub enum ProcessorRefusal {
    /// The processor's *immediate response*, which may be a success.
    #[error("an external processor responded with status {}", .0.status())]
    Responded(Response<Bytes>),
    /// Only the logs get the `cause`.
    #[error("an external processor failed")]
    Failed { status: StatusCode, cause: String },
    #[error("an external processor did not respond in time")]
    TimedOut { cause: String },
    /// `what` is a kind of call, in the plural.
    #[error(
        "the external processor of EnvoyExtensionPolicy {policy} must see this request, but cannot get {what}"
    )]
    Unsupported { policy: ResourceName, what: &'static str },
    #[error(
        "the external processor of EnvoyExtensionPolicy {policy} must see this request, and the caller's \
         `limitedTo.backendLabels` forbids that"
    )]
    Forbidden { policy: ResourceName },
}

impl From<ProcessorRefusal> for Refusal {
    fn from(refusal: ProcessorRefusal) -> Self {
        Self::Processor(Box::new(refusal))
    }
}

impl Refusal {
    /// The response that an external processor has written for the client.
    pub fn immediate_response(&self) -> Option<&Response<Bytes>> {
        if let Self::Processor(refusal) = self
            && let ProcessorRefusal::Responded(response) = &**refusal
        {
            return Some(response);
        }
        None
    }
}

impl ProcessorRefusal {
    pub(super) fn logged_message(&self) -> String {
        match self {
            Self::Failed { cause, .. } | Self::TimedOut { cause } => cause.clone(),
            Self::Responded(_) | Self::Unsupported { .. } | Self::Forbidden { .. } => self.to_string(),
        }
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Responded(_) => "ext_proc_response",
            Self::Failed { .. } | Self::TimedOut { .. } => "ext_proc_failed",
            Self::Unsupported { .. } => "ext_proc_unsupported",
            Self::Forbidden { .. } => "barred",
        }
    }

    pub(super) fn status_kind_and_retry(&self) -> (StatusCode, ErrorKind, Retry) {
        match self {
            Self::Responded(response) => {
                // A WebSocket turn cannot pass the response on. It reports an error, which needs an error's status.
                let is_error = response.status().is_client_error() || response.status().is_server_error();
                let status = if is_error { response.status() } else { StatusCode::BAD_GATEWAY };
                (status, ErrorKind::from_status(status), Retry::ByStatus)
            }
            Self::Failed { status, .. } => (*status, ErrorKind::from_status(*status), Retry::ByStatus),
            Self::TimedOut { .. } => (StatusCode::GATEWAY_TIMEOUT, ErrorKind::Timeout, Retry::ByStatus),
            Self::Unsupported { .. } | Self::Forbidden { .. } => {
                (StatusCode::FORBIDDEN, ErrorKind::Permission, Retry::Never)
            }
        }
    }
}
