//! Why a Guardrail refuses a request or ends a response. It names the rule, and never the content.

use std::fmt;
use std::sync::Arc;

use http::StatusCode;
use tollgate_api::error::ErrorKind;
use tollgate_guardrails::Phase;

use super::{Refusal, Retry};

/// A request or a response that a Guardrail does not let pass.
#[derive(Debug)]
pub struct GuardrailRefusal {
    /// The rule, or the Guardrail if it is invalid.
    pub(crate) name: Arc<str>,
    pub(crate) phase: Phase,
    pub(crate) cause: Cause,
    /// Which line of a batch it is about.
    pub place: Option<String>,
}

/// Why the content may not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A blocking rule has found something.
    Found,
    /// The content cannot be read, and the rule blocks such content.
    Unreadable,
    /// A value must be masked, but the content cannot be changed.
    Unmaskable,
    /// The rule's external service gave no decision.
    ServiceFailed,
    /// The Guardrail's configuration is invalid.
    Invalid,
}

impl GuardrailRefusal {
    pub(crate) fn of(name: &Arc<str>, phase: Phase, cause: Cause) -> Refusal {
        Refusal::Guardrail(Box::new(Self { name: Arc::clone(name), phase, cause, place: None }))
    }

    /// Whether the content is at fault, and not the Guardrail.
    pub(crate) const fn is_block(&self) -> bool {
        !matches!(self.cause, Cause::ServiceFailed | Cause::Invalid)
    }

    pub(super) const fn reason(&self) -> &'static str {
        if self.is_block() { "guardrail_blocked" } else { "guardrail_failed" }
    }

    /// Agents take 403 for a failed sign-in, so a block has 400, as at Azure OpenAI and LiteLLM.
    pub(super) const fn status_kind_and_retry(&self) -> (StatusCode, ErrorKind, Retry) {
        if self.is_block() {
            (StatusCode::BAD_REQUEST, ErrorKind::InvalidRequest, Retry::Never)
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, ErrorKind::Overloaded, Retry::ByStatus)
        }
    }
}

impl fmt::Display for GuardrailRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let phase = self.phase.name();
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        let why = match self.cause {
            Cause::Found => "",
            Cause::Unreadable => {
                ", because it has content that cannot be checked, such as an image or a binary file"
            }
            Cause::Unmaskable => ", because it has a value that cannot be masked there",
            Cause::ServiceFailed => {
                return write!(f, "guardrail rule {name} could not check the {phase}; try again");
            }
            Cause::Invalid => return write!(f, "Guardrail {name} is invalid; contact the gateway operator"),
        };
        write!(f, "guardrail rule {name} blocked the {phase}{why}")
    }
}
