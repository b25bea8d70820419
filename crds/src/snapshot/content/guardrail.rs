//! Compiled Guardrails.

use std::sync::Arc;
use std::time::Duration;

use tollgate_guardrails::service::Protocol;
use tollgate_guardrails::{Phase, Scanner};

use super::Coverage;
use crate::resources::{ApplyTo, GuardrailAction, Scanners};
use crate::snapshot::{Backend, Sensitive};

/// A Guardrail.
#[derive(Debug)]
pub struct Guardrail {
    /// As `namespace/name`.
    pub name: Arc<str>,
    /// Empty if it is invalid, and so refuses what it covers.
    pub rules: Vec<Arc<GuardrailRule>>,
    pub(crate) scanners: Scanners,
    /// Its requests.
    pub coverage: Coverage,
}

/// A rule of a Guardrail.
#[derive(Debug)]
pub struct GuardrailRule {
    /// As `namespace/guardrail/rule`.
    pub name: Arc<str>,
    /// What happens to a finding.
    pub action: GuardrailAction,
    /// Whether a response gets the masked values of its request back.
    pub restores: bool,
    /// Whether content that cannot be read or masked is blocked.
    pub blocks_unreadable: bool,
    /// Set for an external check.
    pub service: Option<GuardrailService>,
    pub(crate) apply_to: ApplyTo,
}

/// An external check.
#[derive(Debug)]
pub struct GuardrailService {
    /// Its API and settings.
    pub protocol: Protocol,
    /// Where it is.
    pub backend: Arc<Backend>,
    /// The path of its calls.
    pub path: String,
    /// A key besides the backend's credentials.
    pub api_key: Option<Sensitive>,
    /// The time for all calls about one body or window.
    pub timeout: Duration,
    /// Whether content passes if it fails.
    pub fails_open: bool,
    /// Changes with everything that its verdicts depend on.
    pub identity: String,
}

impl Guardrail {
    /// The scanner for the built-in rules of a phase. Its findings have the indexes of `rules`.
    pub const fn scanner(&self, phase: Phase) -> Option<&Arc<Scanner>> {
        self.scanners[phase as usize].as_ref()
    }
}

impl GuardrailRule {
    /// Whether it reads the content of this phase.
    pub const fn applies_to(&self, phase: Phase) -> bool {
        self.apply_to.includes(phase)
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
