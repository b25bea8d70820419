//! Identifies the client of a call. Each rule defines its own authentication, and authentication can select another
//! rule, so the two are resolved together.
//!
//! A *rule* is a route rule, and its `access` is the SecurityPolicy that protects it. *External authorization*
//! (`ext_auth`) is a service that a policy names. It can refuse a call or change its headers.

use std::sync::Arc;

use tollgate_crds::{ExtAuth, KeyRecord, RequestScope};
use tollgate_identity::consumer::{ANONYMOUS, Consumer};
use tollgate_telemetry::context::RequestContext;

use crate::call::caller::Caller;
use crate::call::kind::Kind;
use crate::call::plan::Matched;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::state::sessions;
use crate::steps::authenticate::{self, Authentication};
use crate::steps::ext_auth::{self, HeaderChanges};
use crate::steps::route;

/// A client, and the rule that it was authenticated for.
pub(super) struct Identified {
    pub(super) caller: Caller,
    /// None if no rule matches the call.
    pub(super) matched: Option<Matched>,
}

/// Authenticates the client, and asks the external authorization service. If no Consumer is defined and no
/// SecurityPolicy protects the rule, all clients share one anonymous identity.
pub(super) async fn caller(
    ingress: Ingress<'_>,
    call: &mut Call,
    context: &mut RequestContext,
) -> Result<Identified, Refusal> {
    let config = &**ingress.config;
    // MCP and HTTP calls can become long streams, which are authenticated again while they run. Keep a copy of the
    // request that still has the credentials.
    let original = matches!(call.kind, Kind::McpMessage | Kind::Http).then(|| Arc::new(call.without_body()));
    let (mut auth, mut matched) = authenticate_for_rule(ingress, call).await?;
    // An alias changes the model, which may select another rule with other authentication.
    if let Some(record) = &auth.identity
        && call.resolve_alias(&record.consumer)?
    {
        (auth, matched) = Box::pin(authenticate_for_rule(ingress, call)).await?;
        call.model.name().clone_into(&mut context.original_model);
    }

    let consumer = auth.identity.as_ref().map(|record| &record.consumer);
    // From here on, a refusal is logged with its consumer.
    context.consumer = Some(consumer.cloned().map_or(Consumer::Anonymous, Consumer::Authenticated));
    ingress.assign(call, consumer)?;

    // The service is asked before the credentials are removed, and its header changes are applied afterwards.
    let external = matched.as_ref().and_then(Matched::access).and_then(|access| access.external.clone());
    let changes = match &external {
        Some(settings) => Some(Box::pin(ingress.ask_ext_auth(settings, call)).await?),
        None => None,
    };
    auth.remove_credentials(config, call);
    if let Some(changes) = changes {
        changes.apply(&mut call.headers);
    }
    if let Some(settings) = external.filter(|settings| settings.recomputes_route) {
        matched = recompute_route(ingress, call, matched.as_ref(), &settings)?;
    }

    context.read_attributes(&call.headers); // The headers may now hold claims.
    let mut caller = auth.into_caller();

    context.api_key.clone_from(&caller.api_key);
    caller.consumer = authenticate::with_end_user(config, call, caller.consumer);
    caller.original = original;
    find_session(ingress, &mut caller, call).await;
    context.session.clone_from(&caller.session);
    caller.read_end_user(call);
    context.end_user.clone_from(&caller.end_user);
    context.residency = crate::steps::content::residency(ingress.gateway, &config.snapshot, &caller);
    // Nothing needed the agent session to be resolved, but the request log and the span show the one that the headers name.
    if caller.session.is_none() && (ingress.gateway.history.requests.is_on || context.span.is_some()) {
        context.named_session =
            sessions::named(&ingress.gateway.lineage, caller.consumer.name(), &call.headers);
    }
    Ok(Identified { caller, matched })
}

/// Routes the call again after the external authorization service has changed its headers. They may select another rule
/// than `before`, but not one for which the client was never authenticated.
fn recompute_route(
    ingress: Ingress<'_>,
    call: &Call,
    before: Option<&Matched>,
    settings: &ExtAuth,
) -> Result<Option<Matched>, Refusal> {
    let Some(after) = route::find(ingress.config, call) else { return Ok(None) };
    let scope = |rule: &Matched| (rule.access().map(Arc::as_ptr), rule.route().namespace.clone());
    if before.map(scope) != Some(scope(&after)) {
        tracing::warn!("extAuth.recomputeRoute selected a route of another SecurityPolicy or namespace");
        return Err(Refusal::ExternalAuthFailed { status: settings.error_status });
    }
    Ok(Some(after))
}

/// Adds the caller's agent session, which groups the requests of one run of an agent. It is looked up only if budgets
/// or spend alerts need it.
pub(super) async fn find_session(
    Ingress { gateway, config, .. }: Ingress<'_>,
    caller: &mut Caller,
    call: &Call,
) {
    // `history.sessions` is set if spend alerts are on.
    if config.snapshot.quota.uses_sessions() || gateway.history.sessions.is_some() {
        let consumer = caller.consumer.name();
        let session =
            Box::pin(sessions::resolve(&gateway.lineage, &gateway.member, consumer, &call.headers)).await;
        caller.session = Some(session);
    }
}

/// Finds the call's rule and applies its authentication.
pub(super) async fn authenticate_for_rule(
    ingress: Ingress<'_>,
    call: &mut Call,
) -> Result<(Authentication, Option<Matched>), Refusal> {
    let mut matched = route::find(ingress.config, call);
    let access = matched.as_ref().and_then(Matched::access);
    let scope = RequestScope { listener: call.listener, route: matched.as_ref().map(Matched::route) };
    let mut auth = authenticate::verify(ingress, access, scope, call).await?;
    // Authentication can set headers, for example from a token's claims. Rules match on headers, so the rule is looked
    // up again.
    if !auth.headers.is_empty() {
        authenticate::set_headers(&mut call.headers, &auth.headers);
        let rematched = route::find(ingress.config, call);
        let new_access = rematched.as_ref().and_then(Matched::access);
        let new_scope = RequestScope { route: rematched.as_ref().map(Matched::route), ..scope };
        let namespace = |scope: RequestScope<'_>| scope.route.map(|route| route.namespace.clone());
        if new_access.map(Arc::as_ptr) != access.map(Arc::as_ptr) || namespace(new_scope) != namespace(scope)
        {
            // The added headers select a rule with different authentication requirements.
            auth = Box::pin(authenticate::verify(ingress, new_access, new_scope, call)).await?;
            authenticate::set_headers(&mut call.headers, &auth.headers);
        }
        matched = rematched;
    }
    Ok((auth, matched))
}

/// Whether the external authorization service is asked about a call whose rule is not known.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ExternalCheck {
    /// It is asked as a part of this authentication.
    Now,
    /// It is not asked here, because it will be once the rule is known, or has been already.
    Skipped,
}

impl Ingress<'_> {
    /// Accepts a client that meets the requirements of any model rule on the listener. This is for calls whose rule is
    /// not known, for example because the body has not been read yet. It gives no access to a backend.
    pub async fn authenticate(self, call: &Call, check: ExternalCheck) -> Result<Option<KeyRecord>, Refusal> {
        let Self { config, listener, .. } = self;
        let requirements =
            listener.map_or(&[][..], |listener| config.snapshot.routes.auth_requirements(listener));
        let mut refusal = None;
        let scope = RequestScope { listener, route: None };
        // The first policy that accepts the client decides. If none does, the last refusal is returned.
        for access in requirements {
            let mut result = authenticate::verify(self, access.as_ref(), scope, call).await;
            let external = access.as_ref().and_then(|access| access.external.as_ref());
            if let Some(settings) = external
                && result.is_ok()
                && check == ExternalCheck::Now
            {
                // Only the service's refusal matters here. Its header changes are dropped.
                result = ext_auth::check(self, settings, &call.without_body()).await.and(result);
            }
            match result {
                Ok(auth) => return Ok(auth.identity),
                Err(error) => refusal = Some(error),
            }
        }
        match refusal {
            Some(refusal) => Err(refusal),
            // The listener has no requirements to try, so authenticate as for a rule without a policy.
            None => authenticate::verify(self, None, scope, call).await.map(|auth| auth.identity),
        }
    }

    /// Adds the client's consumer and key to the log record of a call that is refused before its rule is known, so that
    /// the client can find that record.
    pub async fn attribute(self, call: &Call, context: &mut RequestContext) {
        if let Ok(Some(KeyRecord { consumer, key, .. })) =
            self.authenticate(call, ExternalCheck::Skipped).await
        {
            context.consumer = Some(Consumer::Authenticated(consumer));
            context.api_key = if key.is_empty() { None } else { Some(key) }; // A token has no key name.
        }
    }

    /// Asks the external authorization service, after reading the body if the service wants it.
    pub(super) async fn ask_ext_auth(
        self,
        settings: &ExtAuth,
        call: &mut Call,
    ) -> Result<HeaderChanges, Refusal> {
        if let Some(limit) = settings.max_body_bytes {
            ext_auth::check_declared_size(call, limit)?;
            self.read_body(call).await?;
        }
        ext_auth::check(self, settings, call).await
    }

    /// Refuses an unknown client before its call takes memory or CPU.
    pub async fn require_client(self, call: &mut Call) -> Result<(), Refusal> {
        if !call.is_authenticated {
            let identity = self.authenticate(call, ExternalCheck::Skipped).await?;
            self.assign(call, identity.as_ref().map(|record| &record.consumer))?;
        }
        Ok(())
    }

    /// Marks the call as authenticated, and counts its connection, memory and slot toward its consumer's portion of the
    /// node's limits.
    pub(super) fn assign(
        self,
        call: &mut Call,
        consumer: Option<&Arc<tollgate_crds::Consumer>>,
    ) -> Result<(), Refusal> {
        call.is_authenticated = true;
        let connection = call.connection.take();
        if consumer.is_none() && !self.has_known_clients() {
            return Ok(());
        }
        // A principal holds the counters of one consumer. All anonymous clients share one.
        let principal = self.gateway.principals.get(consumer.map_or(ANONYMOUS, |known| &known.full_name));
        if let Some(connection) = connection {
            connection.claim(&principal)?;
        }
        Ok(call.memory.assign(&principal)?)
    }

    /// Whether any client can authenticate. If none can, anonymous clients may use the node's limits in full.
    fn has_known_clients(self) -> bool {
        let snapshot = &self.config.snapshot;
        let policies = self.listener.map_or(&[][..], |listener| snapshot.routes.auth_requirements(listener));
        snapshot.consumers.all().len() > 0
            || snapshot.sign_in.is_some()
            || policies.iter().flatten().any(|access| access.jwt.is_some() || access.api_keys.is_some())
    }
}
