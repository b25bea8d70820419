//! Passes a call through its external processors, between authentication and routing.
//!
//! ```text
//! identify ─▶ the processors of the rule's policy ─▶ identify the result ─▶ plan
//!                  ▲                                        │
//!                  └──── if its rule has another policy ────┘
//! ```
//!
//! The result is a new call with the client's own credentials, which no processor has seen or changed. So it passes
//! the authentication of its new rule, and every later step. It must still belong to the same caller. No policy sees a
//! call twice, and nothing is reserved until the last one has replied.

mod immediate;
mod result;

use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_crds::{Backend, BodyMode, Processor, ProcessorPolicy, Rule};
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::RequestContext;

use super::grants::rules_with;
use super::identify::{self, ExternalCheck, Identified};
use super::{Authorized, State};
use crate::call::caller::Caller;
use crate::call::kind::{Kind, Step};
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::refusal::processor::ProcessorRefusal;
use crate::steps::ext_proc::{self, RequestView, Session};
use crate::steps::relay::processed::ResponseProcessors;
use crate::steps::relay::steps::ResponseSteps;
use crate::steps::{authenticate, authorize, content, route};

/// The max number of policies that one call passes.
const MAX_POLICIES: usize = 4;

/// The processors that wait for a call's response. The first [`ResponseSteps`] takes them.
#[derive(Default)]
pub(super) struct Waiting(Option<Box<Mutex<Vec<Session>>>>);

/// A call on its way through processors.
struct Passage<'a> {
    ingress: Ingress<'a>,
    /// The client's request with its credentials, and with the processors' changes to headers and path.
    original: Call,
    call: Call,
    identified: Identified,
    passed: Vec<Arc<ProcessorPolicy>>,
    sessions: Vec<Session>,
}

impl Ingress<'_> {
    /// Identifies and plans a call, in a configuration that has processors.
    pub(super) async fn plan_processed(
        self,
        mut call: Call,
        context: &mut RequestContext,
    ) -> Result<Authorized, Refusal> {
        let original = call.without_body();
        let identified = identify::caller(self, &mut call, context).await?;
        let mut passage =
            Passage { ingress: self, original, call, identified, passed: Vec::new(), sessions: Vec::new() };
        while let Some(policy) = passage.next_policy() {
            let rule = passage.check_access(&policy, context).await?;
            if let Err(refusal) = passage.pass(policy, context).await {
                return Err(immediate::guard(passage, rule, refusal, context).await);
            }
        }

        let Passage { call, identified, sessions, .. } = passage;
        let mut authorized = self.plan(identified, call, context).await?;
        if !sessions.is_empty() {
            authorized.0.processors = Waiting(Some(Box::new(Mutex::new(sessions))));
        }
        Ok(authorized)
    }

    /// The policy whose processors a call of this `kind` must pass. `rule` is `None` if no rule matches the call.
    pub(super) fn processor_policy(self, kind: Kind, rule: Option<&Rule>) -> Option<Arc<ProcessorPolicy>> {
        // Without a rule, only a model call can still be served: a processor may choose another model.
        if !kind.passes(Step::Processors) || (rule.is_none() && !matches!(kind, Kind::Model(_))) {
            return None;
        }
        self.config.snapshot.processors.find(self.listener, rule).cloned()
    }

    /// Removes the rules with processors that cannot get a call of this `kind`. Fails if that leaves none.
    pub(super) fn remove_processed_rules(
        self,
        kind: Kind,
        rules: &mut Vec<Arc<Rule>>,
    ) -> Result<(), Refusal> {
        let mut refusal = None;
        rules.retain(|rule| {
            let Some(policy) = self.processor_policy(kind, Some(rule)) else { return true };
            refusal = check_kind(&policy, kind).err();
            refusal.is_none()
        });
        refusal.filter(|_| rules.is_empty()).map_or(Ok(()), Err)
    }
}

impl Passage<'_> {
    fn next_policy(&self) -> Option<Arc<ProcessorPolicy>> {
        let rule = self.identified.matched.as_ref().map(|matched| &**matched.rule());
        let policy = self.ingress.processor_policy(self.call.kind, rule)?;
        let is_new = !self.passed.iter().any(|passed| Arc::ptr_eq(passed, &policy));
        is_new.then_some(policy)
    }

    /// Checks that the call, as it is now, may reach the policy's processors. Returns the rule that allows it.
    async fn check_access(
        &mut self,
        policy: &ProcessorPolicy,
        context: &mut RequestContext,
    ) -> Result<Arc<Rule>, Refusal> {
        let Some(matched) = &self.identified.matched else {
            return self.check_unrouted(policy, context).await;
        };
        context.set_rule(matched.rule());
        authorize::check(&self.identified.caller, matched.rule(), &self.call)?;
        check_kind(policy, self.call.kind)?;
        let reads_bodies = policy.processors.iter().any(|processor| {
            processor.mode.request.body != BodyMode::None || processor.mode.response.body != BodyMode::None
        });
        if self.call.upgrade.is_some() && reads_bodies {
            let what = "the content of upgraded connections";
            return Err(ProcessorRefusal::Unsupported { policy: policy.name.clone(), what }.into());
        }
        Ok(Arc::clone(matched.rule()))
    }

    /// Like `check_access`, for a model that no rule serves. No SecurityPolicy has applied yet, so the client must pass
    /// that of some rule, and must be allowed to name this model there.
    async fn check_unrouted(
        &mut self,
        policy: &ProcessorPolicy,
        context: &mut RequestContext,
    ) -> Result<Arc<Rule>, Refusal> {
        let Self { ingress, original, call, identified: Identified { caller, .. }, .. } = self;
        let snapshot = &ingress.config.snapshot;
        if let Some(identity) = ingress.authenticate(original, ExternalCheck::Now).await?
            && caller.consumer.authenticated().is_none()
        {
            ingress.assign(call, Some(&identity.consumer))?;
            context.consumer = Some(Consumer::Authenticated(Arc::clone(&identity.consumer)));
            *caller = Caller::new(Some(identity));
            caller.consumer = authenticate::with_end_user(ingress.config, call, caller.consumer.clone());
            caller.read_end_user(call);
            context.api_key.clone_from(&caller.api_key);
            context.end_user.clone_from(&caller.end_user);
            context.residency = content::residency(ingress.gateway, snapshot, caller);
        }
        // No authentication has replaced these, so they would be the client's own claims.
        for name in &snapshot.processors.identity_headers {
            call.headers.remove(name);
        }
        let is_usable = |rule: &Arc<Rule>| {
            let is_foreign =
                snapshot.tenants.has_route(&rule.route) && rule.route.namespace != policy.name.namespace;
            !is_foreign && authorize::check(caller, rule, call).is_ok()
        };
        rules_with(*ingress, &call.host, |_| true)
            .into_iter()
            .find(is_usable)
            .ok_or_else(|| route::not_found(call))
    }

    /// Shows the call to each of the policy's processors, and then takes over their changes.
    async fn pass(
        &mut self,
        policy: Arc<ProcessorPolicy>,
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        let ingress = self.ingress;
        if self.passed.len() == MAX_POLICIES {
            return Err(failure(&policy, &format!("the request has already passed {MAX_POLICIES} policies")));
        }
        self.passed.push(Arc::clone(&policy));

        let allowed = allowed_processors(&policy, &self.identified.caller)?;
        let mut view = RequestView::new(&ingress.config.snapshot.processors, &self.call);
        for (processor, backends) in allowed {
            let mut session = Session::new(ingress, processor, backends, &self.call);
            session.pass_request(ingress, &mut view, &mut self.call).await?;
            if session.wants_response() {
                self.sessions.push(session);
            }
        }
        if view.is_changed() { self.accept(&policy, &view, context).await } else { Ok(()) }
    }
}

impl State {
    /// Takes the processors that want the call's response.
    pub(super) fn take_processors(&self, context: &mut RequestContext) -> Option<Box<ResponseProcessors>> {
        let sessions = std::mem::take(&mut *self.processors.0.as_ref()?.lock());
        (!sessions.is_empty()).then(|| Box::new(ResponseProcessors::new(sessions, context)))
    }
}

impl Authorized {
    /// The processors of the response, for a protocol that builds one response from several calls, or from none.
    pub fn processor_steps(&self, context: &mut RequestContext) -> ResponseSteps {
        ResponseSteps { processors: self.0.take_processors(context), ..ResponseSteps::default() }
    }
}

/// The policy's processors that the caller's content may go to, each with its allowed backends. One that fails open is
/// left out if it has none.
pub(super) fn allowed_processors<'p>(
    policy: &'p ProcessorPolicy,
    caller: &Caller,
) -> Result<Vec<AllowedProcessor<'p>>, Refusal> {
    let is_allowed =
        |backend: &&Arc<Backend>| caller.allowlists().all(|allowed| allowed.allows_place(&backend.labels));
    let mut allowed = Vec::new();
    for processor in &policy.processors {
        let backends: Vec<_> = processor.backends.iter().filter(is_allowed).cloned().collect();
        if !backends.is_empty() {
            allowed.push((processor, backends));
        } else if !processor.fails_open {
            return Err(ProcessorRefusal::Forbidden { policy: policy.name.clone() }.into());
        }
    }
    Ok(allowed)
}

/// A processor, and those of its backends that one caller may use.
type AllowedProcessor<'p> = (&'p Arc<Processor>, Vec<Arc<Backend>>);

/// Fails if processors cannot get this kind of call.
fn check_kind(policy: &ProcessorPolicy, kind: Kind) -> Result<(), Refusal> {
    match kind.unprocessable() {
        Some(what) => Err(ProcessorRefusal::Unsupported { policy: policy.name.clone(), what }.into()),
        None => Ok(()),
    }
}

/// The failure of a policy's processors together. It is recorded for the last one, which has passed the result on.
fn failure(policy: &ProcessorPolicy, reason: &str) -> Refusal {
    ext_proc::failure(policy.processors.last().expect("a policy without processors is never found"), reason)
}
