//! Why a Guardrail refuses a request or ends a response. It names the rule and the place, and never the content.

use std::fmt;
use std::sync::Arc;

use http::StatusCode;
use tollgate_api::error::ErrorKind;
use tollgate_guardrails::{Phase, Role};

use super::{Refusal, Retry};

/// A request or a response that a Guardrail does not let pass.
#[derive(Debug)]
pub struct GuardrailRefusal {
    /// The rule, or the Guardrail if it is invalid.
    pub(crate) name: Arc<str>,
    pub(crate) phase: Phase,
    pub(crate) cause: Cause,
    /// The line of a batch that was refused, if the request is a batch.
    pub place: Option<String>,
    pub(crate) location: Option<Location>,
}

/// Where in a body a rule has matched.
#[derive(Debug, Default)]
pub(crate) struct Location {
    /// The kind of value, such as `EMAIL`.
    pub(crate) label: Option<String>,
    /// The line within the text, counted from 1.
    pub(crate) line: Option<usize>,
    /// The path of the JSON value.
    pub(crate) path: Option<String>,
    pub(crate) role: Role,
}

/// Why the content may not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A blocking rule has found something.
    Found,
    /// The content cannot be read, and the rule blocks such content.
    Unreadable,
    /// A document exceeds a limit, so that only a part was read, and the rule blocks unread content.
    TooLarge,
    /// A value must be masked, but the content cannot be changed.
    Unmaskable,
    /// A tool would get a placeholder instead of its value.
    Unrestorable,
    /// The caller's content may not go to the rule's external service.
    ServiceForbidden,
    /// The rule's external service gave no decision.
    ServiceFailed,
    /// The Guardrail's configuration is invalid.
    Invalid,
}

impl GuardrailRefusal {
    pub(crate) fn of(name: &Arc<str>, phase: Phase, cause: Cause) -> Refusal {
        Self::at(name, phase, cause, None)
    }

    pub(crate) fn at(name: &Arc<str>, phase: Phase, cause: Cause, location: Option<Location>) -> Refusal {
        Refusal::Guardrail(Box::new(Self { name: Arc::clone(name), phase, cause, place: None, location }))
    }

    /// The request's field that is at fault.
    pub(super) fn param(&self) -> Option<String> {
        self.location.as_ref().filter(|_| self.phase == Phase::Request)?.path.clone()
    }

    /// Whether the content is at fault, and not the Guardrail.
    pub(crate) const fn is_block(&self) -> bool {
        !matches!(self.cause, Cause::ServiceFailed | Cause::ServiceForbidden | Cause::Invalid)
    }

    pub(super) const fn reason(&self) -> &'static str {
        if self.is_block() { "guardrail_blocked" } else { "guardrail_failed" }
    }

    /// Blocked content gets 400, as at Azure OpenAI and LiteLLM, because agents treat 403 as a failed sign-in.
    pub(super) const fn status_kind_and_retry(&self) -> (StatusCode, ErrorKind, Retry) {
        if self.is_block() {
            (StatusCode::BAD_REQUEST, ErrorKind::InvalidRequest, Retry::Never)
        } else if matches!(self.cause, Cause::ServiceForbidden) {
            (StatusCode::FORBIDDEN, ErrorKind::Permission, Retry::Never)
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
            Cause::TooLarge => ", because it has a file that is too large to check",
            Cause::Unmaskable => ", because it has a value that cannot be masked there",
            Cause::Unrestorable => {
                ", because a tool would get a placeholder whose value is no longer known; send the value again"
            }
            Cause::ServiceForbidden => {
                return write!(
                    f,
                    "guardrail rule {name} would send the {phase} to a service that the caller's `limitedTo.backends` or \
                     `limitedTo.backendLabels` forbid; contact the gateway operator"
                );
            }
            Cause::ServiceFailed => {
                return write!(f, "guardrail rule {name} could not check the {phase}; try again");
            }
            Cause::Invalid => return write!(f, "Guardrail {name} is invalid; contact the gateway operator"),
        };
        write!(f, "guardrail rule {name} blocked the {phase}{why}")?;
        self.location.as_ref().map_or(Ok(()), |location| write!(f, ": {location}"))
    }
}

/// Such as `EMAIL in line 3 of a tool result, at messages[4].content`.
impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(label) = &self.label {
            write!(f, "{label} ")?;
        }
        f.write_str("in ")?;
        if let Some(line) = self.line {
            write!(f, "line {line} of ")?;
        }
        f.write_str(self.role.description())?;
        self.path.as_ref().map_or(Ok(()), |path| write!(f, ", at {path}"))
    }
}
