//! Compiled Guardrails: rules that block, mask or report the content of requests and responses.
//!
//! A phase is the request or the response. A finding is a piece of text that a rule matches. A built-in rule is checked
//! by the gateway's own scanner instead of an external service.

use std::sync::Arc;
use std::time::Duration;

use tollgate_guardrails::service::Protocol;
use tollgate_guardrails::{Phase, Role, Scanner};

use super::{Coverage, SpecVersion};
use crate::resources::{ApplyTo, GuardrailAction, Scanners, Unreadable};
use crate::snapshot::{Backend, Sensitive};

/// A list of rules, and the requests that they apply to.
#[derive(Debug)]
pub struct Guardrail {
    /// The Guardrail's name, as `namespace/name`.
    pub name: Arc<str>,
    /// Responses that were cached under another version are not served.
    pub version: SpecVersion,
    /// The rules. Empty if the Guardrail is invalid, in which case the requests that it covers are refused.
    pub rules: Vec<Arc<GuardrailRule>>,
    /// The scanner for the built-in rules of each phase.
    pub(crate) scanners: Scanners,
    /// The requests that the Guardrail applies to.
    pub coverage: Coverage,
}

/// A rule of a Guardrail.
#[derive(Debug)]
pub struct GuardrailRule {
    /// The rule's name, as `namespace/guardrail/rule`.
    pub name: Arc<str>,
    /// What happens to a finding.
    pub action: GuardrailAction,
    /// Masking replaces a value in a request with a placeholder. If this is set, the value is put back wherever the
    /// response repeats the placeholder.
    pub restores: bool,
    /// What happens to content that cannot be read or masked.
    pub unreadable: Unreadable,
    /// The labels in the placeholders of a built-in rule.
    pub labels: Vec<&'static str>,
    /// The roles of the texts that the rule reads. If empty, it reads all but `Role::Parameter`.
    pub(crate) roles: Vec<Role>,
    /// The service that checks the content. `None` for a built-in rule.
    pub service: Option<GuardrailService>,
    pub(crate) apply_to: ApplyTo,
}

/// An external service that checks content.
#[derive(Debug)]
pub struct GuardrailService {
    /// The service's API and settings.
    pub protocol: Protocol,
    /// The backend at which the service is called.
    pub backend: Arc<Backend>,
    /// Whether `backend` is an AIServiceBackend, and not just a URL.
    pub has_resource: bool,
    /// Whether the rule names categories or entities that the service is not known to support, and may ignore.
    pub has_unknown_names: bool,
    /// The URL path of the calls.
    pub path: String,
    /// An API key that is sent in addition to the backend's credentials.
    pub api_key: Option<Sensitive>,
    /// The max time for all calls about one body, or about one part of a stream that is checked at once.
    pub timeout: Duration,
    /// Whether content passes if the service fails.
    pub fails_open: bool,
    /// A fingerprint of the settings that the service's verdicts depend on.
    pub identity: String,
}

impl Guardrail {
    /// The scanner for the built-in rules of a phase. Its findings have the indexes of `rules`.
    pub const fn scanner(&self, phase: Phase) -> Option<&Arc<Scanner>> {
        self.scanners[phase as usize].as_ref()
    }
}

impl GuardrailRule {
    /// Whether the rule reads the content of this phase.
    pub const fn applies_to(&self, phase: Phase) -> bool {
        self.apply_to.includes(phase)
    }

    /// Whether the rule reads texts with this role.
    pub fn reads(&self, role: Role) -> bool {
        if self.roles.is_empty() { role != Role::Parameter } else { self.roles.contains(&role) }
    }

    /// Whether the rule replaces what it finds.
    pub const fn masks(&self) -> bool {
        matches!(self.action, GuardrailAction::Mask | GuardrailAction::Withhold)
    }
}

impl ApplyTo {
    pub(crate) const fn includes(self, phase: Phase) -> bool {
        matches!(
            (self, phase),
            (Self::Both, _) | (Self::Requests, Phase::Request) | (Self::Responses, Phase::Response)
        )
    }
}
