//! The driver: the only code that runs the steps, and the only way to a backend. Start reading here.
//!
//! ```text
//! Call ─ Ingress::authorize ─▶ Authorized ─ admit ─▶ Admitted ─ call_model, proxy, … ─▶ Request, in the response
//! ```
//!
//! Each value can only be made from the one before it, so a protocol that skips a step does not compile. [`Kind`] has
//! the table of the steps that do not apply to a kind of call. Content that a protocol reads itself, such as an upload,
//! can be sent only as a [`Checked`] value.
//!
//! A *candidate* is one of the backends of a route rule. A *slot* is a permit under the node's limit on concurrent
//! requests.
//!
//! A future is as large as its largest branch, and is copied when it is created. Rare branches are therefore boxed.
//!
//! A *step* is one stage of request processing, such as authentication or admission. A *protocol* is the code above the
//! driver that handles one API. *Guardrails* are policies that check and mask content, and *ContentLogs* record it.

mod attempts;
mod batch;
mod cache;
mod check;
mod content;
mod dry_run;
mod grants;
mod guard;
mod identify;
mod kept;
mod model_call;
mod model_request;
mod named;
mod processors;
mod proxy;
mod realtime;
mod receipt;
mod sample;
mod session_guard;
mod subrequests;
mod token_count;
mod tools;
mod upload;
mod upload_part;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use tollgate_crds::{MatchedHttpRule, Rule};
use tollgate_telemetry::context::RequestContext;

use crate::billing::{Admission, AttemptState};
use crate::call::caller::Caller;
use crate::call::checked::Checked;
use crate::call::kind::Kind;
use crate::call::plan::{Matched, Plan, Routed};
use crate::call::{Call, CallContent, Ingress, choice};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::state::capacity::{Clearance, PickerHeaders};
use crate::state::gateway::Gateway;
use crate::steps::content::Recorder;
use crate::steps::relay::unmetered::Unmetered;
use crate::steps::relay::{ResponseBody, respond};
use crate::steps::{accept, admit, authorize, ext_auth, queue, route};
use guard::Guarding;
use identify::Identified;

pub use batch::{BatchCost, BatchFile};
pub use check::MessageCheck;
pub use dry_run::DryRun;
pub use grants::{Wanted, named_model};
pub use identify::ExternalCheck;
pub use named::Named;
pub use realtime::{
    EventPass, LinkLost, ProviderMessage, RealtimeLink, RealtimeTurn, TurnSize, session_content,
};
pub use sample::Sample;
pub use session_guard::ProviderEvent;
pub use upload::Upload;
pub use watch::{Verdict, Watch, Watched};

/// A call that has passed every check, but has reserved nothing.
pub struct Authorized(Box<State>);

/// A call that has its slot and its reservation, and may be sent.
pub struct Admitted {
    state: Box<State>,
    admission: Admission,
}

/// What the steps know about a call. It is boxed once.
struct State {
    gateway: Arc<Gateway>,
    call: Call,
    plan: Plan,
    /// Set for the calls of an HTTPRoute or an MCPRoute.
    http: Option<MatchedHttpRule>,
    /// For a call that names no model, all rules that it may use, in order of precedence.
    granted: Vec<Arc<Rule>>,
    guarding: Guarding,
    /// Set once the prompt is recorded.
    recorder: Option<Arc<Recorder>>,
    /// The body before Guardrails changed it. It is kept only for the key of the response cache.
    unmasked_body: Option<Bytes>,
    processors: processors::Waiting,
}

impl Ingress<'_> {
    /// Reads the call's body. If it is compressed or has more than one chunk, the client is authenticated before the
    /// rest is read, so that an unknown client cannot occupy much memory.
    pub async fn read_body(self, call: &mut Call) -> Result<(), Refusal> {
        if let Some(rest) = accept::begin(call, self.max_body_bytes()).await? {
            Box::pin(self.require_client(call)).await?;
            Box::pin(rest.read(call)).await?;
        }
        Ok(())
    }

    /// Authenticates the client, asks the external authorization service and the external processors, checks the
    /// client's permissions, and routes the call. A model call or batch line also passes its Guardrails and ContentLogs
    /// here. Any other call passes its Guardrails in [`Authorized::admit`].
    pub async fn authorize(self, call: Call, context: &mut RequestContext) -> Result<Authorized, Refusal> {
        let mut call = call.read_model()?;
        let mut authorized = if self.config.snapshot.processors.is_empty() {
            let identified = identify::caller(self, &mut call, context).await?;
            self.plan(identified, call, context).await?
        } else {
            Box::pin(self.plan_processed(call, context)).await?
        };
        let state = &mut *authorized.0;
        if (state.needs_guard() || state.has_content_logs())
            && matches!(state.call.kind, Kind::Model(_) | Kind::BatchLine(_))
        {
            Box::pin(state.pass_prompt(context)).await?;
        }
        Ok(authorized)
    }

    /// Authorizes an identified caller for its rule, and routes the call.
    async fn plan(
        self,
        Identified { caller, matched }: Identified,
        mut call: Call,
        context: &mut RequestContext,
    ) -> Result<Authorized, Refusal> {
        let matched = matched.ok_or_else(|| route::not_found(&call))?;
        context.set_rule(matched.rule());
        if context.span.is_some() {
            context.tags = Some(matched.rule().tags.to_json(&call.headers).into());
        }
        authorize::check(&caller, matched.rule(), &call)?;
        let mut plan = route::plan(self, caller, &matched, &mut call).await?;
        // Routing has added the items that the body refers to, which may name models too.
        plan.other_models = authorize::other_models(&plan, &call).await?;
        let http = if let Matched::Http(found) = matched { Some(found) } else { None };
        let state = State { http, ..State::new(self.gateway, call, plan) };
        Ok(Authorized(Box::new(state)))
    }
}

impl Authorized {
    /// Takes a slot, and reserves the call's cost from its budgets.
    pub async fn admit(mut self, context: &mut RequestContext) -> Result<Admitted, Refusal> {
        if self.0.needs_guard() {
            Box::pin(self.0.guard_body(context)).await?;
        }
        let admission = self.0.reserve(context).await?;
        Ok(Admitted { state: self.0, admission })
    }

    /// Replaces this call's content with `new` from the same client, such as the next line of a batch, and authorizes
    /// it. `head` is the original request, which still has the client's credentials.
    pub async fn authorize_next(
        &mut self,
        ingress: Ingress<'_>,
        head: &Call,
        new: CallContent,
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        let State { call, plan, guarding, .. } = &mut *self.0;
        // `new` has no alias resolved yet, so it is compared with the model as the client wrote it.
        let is_same_route =
            Arc::ptr_eq(&plan.config, ingress.config) && new.peek.written_model == call.model.written();
        let ext_auth_reads_body = ext_auth::max_body_bytes(plan.rule.access.as_ref()).is_some();
        // With the same configuration and model, authentication and routing would have the same result, so only the
        // checks of the content are repeated.
        if is_same_route && !ext_auth_reads_body {
            call.set_content(new)?;
            plan.terms = call.peek.terms;
            plan.caller.read_end_user(call);
            if plan.caller.end_user.is_some() {
                context.end_user.clone_from(&plan.caller.end_user);
            }
            authorize::check(&plan.caller, &plan.rule, call)?;
            let other_models = authorize::other_models(plan, call).await?;
            if other_models != plan.other_models {
                plan.other_models = other_models;
                *guarding = Guarding::Unselected;
            }
            // A Realtime session passes its events through Guardrails of its own.
            if call.kind != Kind::Realtime {
                Box::pin(self.0.pass_prompt(context)).await?;
            }
            return Ok(());
        }
        // Otherwise the content passes all steps as a new call.
        let mut next = head.without_body().of_kind(call.kind);
        next.listener = ingress.listener;
        next.set_content(new)?;
        *self = Box::pin(ingress.authorize(next, context)).await?;
        Ok(())
    }

    /// A copy without the body, for one of several messages or turns.
    #[must_use]
    pub fn fork(&self) -> Self {
        let State {
            gateway,
            call,
            plan,
            http,
            granted,
            guarding: _,
            recorder: _,
            unmasked_body: _,
            processors: _,
        } = &*self.0;
        let call = Call { peek: call.peek.clone(), ..call.of_same_model() };
        Self(Box::new(State {
            gateway: Arc::clone(gateway),
            call,
            plan: plan.clone(),
            http: http.clone(),
            granted: granted.clone(),
            guarding: Guarding::Unselected,
            recorder: None,
            unmasked_body: None,
            processors: processors::Waiting::default(),
        }))
    }

    /// Reads the body, and takes it out of the call. Its size is counted twice toward the memory limit until the call
    /// ends, to allow for one copy.
    pub async fn take_body(&mut self) -> Result<Bytes, Refusal> {
        self.0.read_body().await?;
        let call = &mut self.0.call;
        call.memory.grow(call.body.len())?;
        Ok(std::mem::take(&mut call.body))
    }

    /// The call, without the client's credentials.
    pub fn call(&self) -> &Call {
        &self.0.call
    }

    pub fn caller(&self) -> &Caller {
        &self.0.plan.caller
    }

    pub fn rule(&self) -> &Arc<Rule> {
        &self.0.plan.rule
    }
}

impl Admitted {
    /// Responds to a call that has no tokens. It is charged as one request if a backend may have run it.
    pub async fn respond(
        mut self,
        response: Result<Response<Unmetered>, Refusal>,
        context: &mut RequestContext,
    ) -> Result<Checked<Response<ResponseBody>>, Refusal> {
        let steps = self.response_steps(context);
        let response = match response {
            Ok(response) => Ok(respond::unmetered(response, self.into_request(context))),
            Err(refusal) => {
                respond::record_refusal(&refusal, &mut self.admission);
                drop(self);
                Err(refusal)
            }
        };
        steps.apply(response).await
    }

    /// Records that the call is being sent, for a protocol that sends it in several requests.
    pub fn start_attempt(&mut self) {
        self.admission.start_attempt();
    }

    /// Records that the call got no response. `state` says how far the backend got with it.
    pub fn fail_attempt(&mut self, state: AttemptState) {
        self.admission.fail_attempt(state);
    }

    /// The call, without the client's credentials.
    pub fn call(&self) -> &Call {
        &self.state.call
    }

    /// The index of the candidate that the reservation is for.
    pub const fn candidate(&self) -> usize {
        self.admission.candidate
    }

    /// Releases the call's content, and returns what lasts until the response ends.
    fn into_request(self, context: &mut RequestContext) -> Box<Request> {
        let State { gateway, plan, .. } = *self.state;
        Request::new(&gateway, plan, self.admission, context)
    }
}

/// Waits in the queue of the reserved candidate until the provider has capacity. Returns the headers for the backend's
/// endpoint picker, if it needs any. See [`queue::enter`] for `returning`.
async fn take_clearance(
    entry: queue::Entry<'_>,
    returning: &mut Option<Box<Clearance>>,
    admission: &mut Admission,
    context: &mut RequestContext,
) -> Result<Option<PickerHeaders>, Refusal> {
    let picker_headers = queue::enter(entry, returning, admission, context).await?;
    // The wait may have released the reservation. If so, this reserves again at the same candidate.
    admit::switch_candidate(admission, entry.routed, admission.candidate, token_count::count_input).await?;
    Ok(picker_headers)
}

impl State {
    /// The state of a call that has a plan, and has not passed its Guardrails or ContentLogs.
    fn new(gateway: &Arc<Gateway>, call: Call, plan: Plan) -> Self {
        Self {
            gateway: Arc::clone(gateway),
            call,
            plan,
            http: None,
            granted: Vec::new(),
            guarding: Guarding::Unselected,
            recorder: None,
            unmasked_body: None,
            processors: processors::Waiting::default(),
        }
    }

    fn routed(&self) -> Routed<'_> {
        Routed { gateway: &self.gateway, plan: &self.plan, call: &self.call }
    }

    /// Reserves for the best candidate. If the rule's primary backends are unhealthy, its fallbacks are tried first. If
    /// none of those is admitted, the call goes to an unhealthy primary, as it would in a rule without fallbacks.
    async fn reserve(&mut self, context: &mut RequestContext) -> Result<Admission, Refusal> {
        let avoids_primaries =
            self.plan.pinned.is_none() && choice::avoids_primaries(&self.gateway, &self.plan, &self.call);
        match admit::reserve(self.routed(), token_count::count_input, context).await {
            Err(Refusal::Budget(_) | Refusal::NoBackend { .. } | Refusal::Disabled { .. })
                if avoids_primaries => {}
            reserved => return reserved,
        }

        // No fallback was admitted. Choose again as if all backends were healthy, and keep the refused fallbacks out of
        // the log.
        context.failed_attempts.clear();
        self.plan.affinity.ignores_health = true;
        let reserved = Box::pin(admit::reserve(self.routed(), token_count::count_input, context)).await;
        self.plan.affinity.ignores_health = false;
        reserved
    }

    /// Passes the call's body through its Guardrails, and then writes the masked body to its ContentLogs.
    async fn pass_prompt(&mut self, context: &mut RequestContext) -> Result<(), Refusal> {
        self.guard_body(context).await?;
        self.record_request(&self.call.body.clone(), context).await
    }

    async fn read_body(&mut self) -> Result<(), Refusal> {
        let ingress =
            Ingress { gateway: &self.gateway, config: &self.plan.config, listener: self.call.listener };
        ingress.read_body(&mut self.call).await
    }
}
