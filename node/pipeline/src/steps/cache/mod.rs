//! Cache: decides whether a model call may share its response with identical ones, and what to ask of the cache.
//!
//! The *sources* of a call are the candidates whose responses it may store and get: its primaries, as far as the
//! ResponseCache covers them. A fallback's response would otherwise outlast the failure that caused it.

pub(crate) mod control;
mod key;
pub(crate) mod status;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::repeatable::{self, Unrepeatable};
use tollgate_cluster::formats;
use tollgate_crds::{Candidate, Guardrail, ResponseCache};
use tollgate_history::cache::{Lookup, Mode};
use tollgate_history::kept::provenance::Provenance;

use self::control::CacheControl;
use crate::call::headers;
use crate::call::kind::Step;
use crate::call::plan::Routed;

/// How long a stream waits for an identical request by default. It has no keep-alives yet, so this is below the common
/// idle timeout of 30 s.
const STREAM_WAIT: Duration = Duration::from_secs(25);
/// The same for a whole response. It is half of the timeout of OpenAI's and Anthropic's SDKs.
const WHOLE_RESPONSE_WAIT: Duration = Duration::from_mins(5);

/// A call's ResponseCache and sources.
pub(crate) struct Selection {
    pub(crate) policy: Arc<ResponseCache>,
    /// Indexes into the rule's candidates. It is never empty.
    pub(crate) sources: Vec<usize>,
    pub(crate) endpoint: Endpoint,
}

/// What the earlier steps know about a call, besides its plan.
pub(crate) struct Prepared<'a> {
    pub(crate) control: CacheControl,
    pub(crate) provenance: Provenance,
    pub(crate) guardrails: &'a [Arc<Guardrail>],
    /// The body before Guardrails changed it, if they have.
    pub(crate) unmasked_body: Option<&'a Bytes>,
}

/// Why a call that a ResponseCache covers does not use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bypass {
    NoStore,
    HostedTool,
    Reference,
    StoredObject,
    Tools,
    Messages,
    ClientKey,
    UnknownCaller,
    OlderFormat,
}

/// Finds the first ResponseCache that covers the call at one of its primaries.
pub(crate) fn select(routed @ Routed { plan, call, .. }: Routed<'_>) -> Option<Selection> {
    let endpoint = call.kind.endpoint().filter(|_| call.kind.passes(Step::Cache))?;
    let candidates = &plan.rule.candidates;
    // A disabled backend still counts here, so that its fallback does not become a primary.
    let is_usable = |candidate: &Candidate| !candidate.is_context_fallback && plan.caller.may_use(candidate);
    let best_priority = candidates.iter().filter(|one| is_usable(one)).map(|one| one.priority).min()?;
    let is_primary = |candidate: &Candidate| {
        is_usable(candidate) && candidate.priority == best_priority && plan.may_choose(candidate)
    };

    let snapshot = &plan.config.snapshot;
    snapshot.response_caches.iter().filter(|policy| policy.includes(endpoint)).find_map(|policy| {
        let is_source = |index: &usize| {
            is_primary(&candidates[*index])
                && policy.coverage.includes(&snapshot.quota, &routed.budget_request(*index))
        };
        let sources: Vec<usize> = (0..candidates.len()).filter(is_source).collect();
        (!sources.is_empty()).then(|| Selection { policy: Arc::clone(policy), sources, endpoint })
    })
}

impl Selection {
    /// Builds the call's lookup. This reads and hashes the whole body.
    pub(crate) fn lookup(&self, routed: Routed<'_>, prepared: Prepared<'_>) -> Result<Lookup, Bypass> {
        let control = prepared.control;
        if control.no_store {
            return Err(Bypass::NoStore);
        }
        self.check_caller(routed)?;
        self.check_content(routed)?;

        let ttl = self.policy.ttl;
        let max_age = control.max_age.unwrap_or(ttl).min(ttl.saturating_sub(control.min_fresh));
        let mode = if control.only_if_cached {
            Mode::ReadOnly
        } else if control.no_cache || max_age.is_zero() {
            Mode::Refresh
        } else {
            Mode::Normal
        };
        let (key, owner) = key::of(self, routed, &prepared);
        Ok(Lookup {
            key,
            policy: (&*self.policy).into(),
            owner,
            provenance: prepared.provenance,
            mode,
            max_age: if control.no_cache { Duration::ZERO } else { max_age },
            ttl,
            max_wait: self.max_wait(routed),
        })
    }

    fn check_caller(&self, Routed { gateway, plan, call }: Routed<'_>) -> Result<(), Bypass> {
        if !gateway.member.has_format(formats::RESPONSE_CACHE) {
            return Err(Bypass::OlderFormat);
        }
        // Only the provider can say whether the client's own key is still valid.
        let uses_client_key = |index: &usize| {
            let backend = &plan.rule.candidates[*index].backend;
            headers::has_client_credentials(backend, &call.headers)
                || headers::forwards_key(&plan.rule, backend, &call.headers)
        };
        if self.sources.iter().any(uses_client_key) {
            return Err(Bypass::ClientKey);
        }
        // An external authorization service may tell callers apart who all look anonymous here.
        let has_external_auth = plan.rule.access.as_ref().is_some_and(|access| access.external.is_some());
        if has_external_auth && plan.caller.consumer.authenticated().is_none() {
            return Err(Bypass::UnknownCaller);
        }
        Ok(())
    }

    fn check_content(&self, Routed { plan, call, .. }: Routed<'_>) -> Result<(), Bypass> {
        let conversation = repeatable::examine(self.endpoint, &call.peek, &call.body)?;
        let needs_account = plan.objects.as_deref().is_some_and(|(scope, _)| scope.pin.is_some());
        if needs_account || plan.pinned.is_some() {
            Err(Bypass::StoredObject)
        } else if conversation.has_tools && !self.policy.includes_tools {
            Err(Bypass::Tools)
        } else if conversation.messages > self.policy.max_messages {
            Err(Bypass::Messages)
        } else {
            Ok(())
        }
    }

    /// A request that waits in vain still has half of its rule's timeout for a call of its own.
    fn max_wait(&self, Routed { plan, call, .. }: Routed<'_>) -> Duration {
        let default = if call.peek.stream { STREAM_WAIT } else { WHOLE_RESPONSE_WAIT };
        let wait = self.policy.max_wait.unwrap_or(default);
        plan.rule.request_timeout.map_or(wait, |timeout| wait.min(timeout / 2))
    }
}

impl Bypass {
    /// The `detail` in `Cache-Status`.
    const fn name(self) -> &'static str {
        match self {
            Self::NoStore => "no-store",
            Self::HostedTool => "hosted-tool",
            Self::Reference => "reference",
            Self::StoredObject => "stored-object",
            Self::Tools => "tools",
            Self::Messages => "max-messages",
            Self::ClientKey => "client-key",
            Self::UnknownCaller => "unknown-caller",
            Self::OlderFormat => "data-format",
        }
    }
}

impl From<Unrepeatable> for Bypass {
    fn from(reason: Unrepeatable) -> Self {
        match reason {
            Unrepeatable::HostedTool => Self::HostedTool,
            Unrepeatable::Reference => Self::Reference,
            Unrepeatable::Stored => Self::StoredObject,
            Unrepeatable::Declined => Self::NoStore,
        }
    }
}
