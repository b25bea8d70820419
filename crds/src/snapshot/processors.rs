//! The external processors of EnvoyExtensionPolicies, and the rules and listeners that they apply to.

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, StatusCode};

use super::{Backend, KeySource, ListenerId, ResourceName, Rule};

/// Finds the processors of a request. It is empty unless a policy has a processor.
#[derive(Debug, Default)]
pub struct ProcessorTable {
    /// By rule index, the policy that targets the rule or its route.
    pub(crate) by_rule: Vec<Option<Arc<ProcessorPolicy>>>,
    /// By listener ID, the policy that targets the listener or its Gateway.
    pub(crate) by_listener: Vec<Option<Arc<ProcessorPolicy>>>,
    /// Where any SecurityPolicy looks for a key or token. Processors do not see these.
    pub key_sources: Vec<KeySource>,
    /// The headers in which any SecurityPolicy names the client. Processors cannot change these.
    pub identity_headers: Vec<HeaderName>,
    /// The backends that take a client's own provider key. Processors do not see their headers.
    pub overridable_backends: Vec<Arc<Backend>>,
}

/// A compiled EnvoyExtensionPolicy.
#[derive(Debug)]
pub struct ProcessorPolicy {
    /// The resource's name.
    pub name: ResourceName,
    /// Whether it belongs to a tenant.
    pub is_tenant: bool,
    /// The processors, in the order in which a request passes them.
    pub processors: Vec<Arc<Processor>>,
}

/// A gRPC service that may change or answer requests.
#[derive(Debug)]
pub struct Processor {
    /// `namespace/policy/index`, for logs and metrics.
    pub name: String,
    /// The service's backends, which are tried in order. Not empty.
    pub backends: Vec<Arc<Backend>>,
    /// What it is sent.
    pub mode: ProcessingMode,
    /// Whether it may change `mode` for one request.
    pub allows_mode_override: bool,
    /// The max wait for the reply to one message.
    pub message_timeout: Duration,
    /// Whether requests continue when it fails.
    pub fails_open: bool,
    /// The response status when it fails.
    pub error_status: StatusCode,
}

/// What a processor is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessingMode {
    /// The parts of the request.
    pub request: DirectionMode,
    /// The parts of the response.
    pub response: DirectionMode,
}

/// What a processor is sent of a request, or of a response. The default is nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectionMode {
    /// Whether it is sent the headers.
    pub sends_headers: bool,
    /// How it is sent the body.
    pub body: BodyMode,
}

/// How a processor is sent a body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BodyMode {
    /// Not at all.
    #[default]
    None,
    /// In one message.
    Buffered,
    /// In one message for each chunk. Only a processor's mode override selects this, and only for a response.
    Streamed,
}

impl ProcessorTable {
    /// Whether no request has a processor.
    pub const fn is_empty(&self) -> bool {
        self.by_listener.is_empty()
    }

    /// The policy of a request, if it has processors. `rule` is `None` if no rule matches. The most specific policy
    /// replaces the others, so one without processors exempts a route from those of its Gateway.
    pub fn find(&self, listener: Option<ListenerId>, rule: Option<&Rule>) -> Option<&Arc<ProcessorPolicy>> {
        let own = rule.and_then(|rule| self.by_rule.get(rule.index)?.as_ref());
        let policy = own.or_else(|| self.by_listener.get(listener?)?.as_ref())?;
        if policy.processors.is_empty() { None } else { Some(policy) }
    }
}
