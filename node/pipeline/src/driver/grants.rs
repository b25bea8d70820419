//! Authorizes calls that name no model, such as those about stored objects. Such a call may use any rule that has the
//! right backend and whose authentication it passes.
//!
//! A *grant* is the call, authorized for a group of such rules that have the same SecurityPolicy and namespace.
//!
//! A *candidate* is one of a rule's backends. A *tenant* is a namespace whose routes and consumers are kept apart from
//! those of other tenants.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::{Candidate, Forbidden, ObjectIds, Rule, Snapshot};
use tollgate_telemetry::context::RequestContext;

use super::identify::{self, ExternalCheck, Identified};
use super::{Admitted, Authorized, State};
use crate::call::kind::Kind;
use crate::call::plan::Plan;
use crate::call::{Call, Ingress, MODEL_HEADER};
use crate::refusal::Refusal;
use crate::state::objects;
use crate::state::objects::ids::BackendId;
use crate::steps::send::account::AccountClient;
use crate::steps::{authorize, ext_auth};

/// The rules that a call could use.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// A rule needs a candidate for which this is true.
    pub is_suitable: &'a (dyn Fn(&Candidate) -> bool + Sync),
    /// The backend of the object that the call names.
    pub stored_at: Option<BackendId>,
}

impl Wanted<'_> {
    /// Every rule of the host.
    pub const ALL: Self = Self { is_suitable: &|_| true, stored_at: None };
}

impl Ingress<'_> {
    /// Authorizes the call once for each group of rules, and returns the grants. The result is empty if the client is
    /// known but may use none of the rules. The grants have no body: it stays with `call`.
    pub async fn grants(
        self,
        call: &mut Call,
        wanted: Wanted<'_>,
        context: &mut RequestContext,
    ) -> Result<Vec<Authorized>, Refusal> {
        let mut rules = rules_with(self, &call.host, wanted.is_suitable);
        remove_other_tenants(self, call, wanted.stored_at, &mut rules).await;
        let mut grants = Vec::new();
        let mut refusal = None;
        while let Some(first) = rules.first().cloned() {
            // Take out all rules that have the same SecurityPolicy (`access`) and namespace as the first one.
            let scope = |rule: &Rule| (rule.access.as_ref().map(Arc::as_ptr), rule.route.namespace.clone());
            let group = rules.extract_if(.., |rule| scope(rule) == scope(&first)).collect();
            // The group's external authorization service wants to see the body.
            if let Some(limit) = ext_auth::max_body_bytes(first.access.as_ref()) {
                if let Err(too_large) = ext_auth::check_declared_size(call, limit) {
                    refusal.get_or_insert(too_large);
                    continue;
                }
                // A failure here ends the whole call, because a partly read body is of no use to the other groups
                // either.
                self.read_body(call).await?;
            }
            match self.grant(call, group, wanted, context).await {
                Ok(grant) => grants.extend(grant),
                Err(error) => {
                    refusal.get_or_insert(error);
                }
            }
        }

        if grants.is_empty() {
            // An unknown client gets an authentication error. A known one gets the first refusal, if it may see that.
            self.authenticate(call, ExternalCheck::Skipped).await?;
            if let Some(refusal) = refusal
                && may_be_shown(&refusal)
            {
                return Err(refusal);
            }
        }
        Ok(grants)
    }

    /// Authorizes a copy of `original` for one group of rules. Returns `None` if the client may use none of them.
    async fn grant(
        self,
        original: &mut Call,
        mut granted: Vec<Arc<Rule>>,
        wanted: Wanted<'_>,
        context: &mut RequestContext,
    ) -> Result<Option<Authorized>, Refusal> {
        let mut call =
            Call { rule: Some(granted[0].index), body: original.body.clone(), ..original.without_body() };
        let Identified { caller, .. } = identify::caller(self, &mut call, context).await?;
        // Only external authorization needed the body.
        call.body = Bytes::new();
        // Count the original call's connection and memory toward its consumer's limits.
        self.assign(original, caller.consumer.authenticated())?;

        // Authentication sets and removes the headers that stand for claims, so conditions are checked after it.
        let routes = &self.config.snapshot.routes;
        let matching = self.listener.map(|id| routes.rules_of_host(id, &call.host, Some(&call.headers)));
        let matching: hashbrown::HashSet<usize> = matching.iter().flatten().map(|rule| rule.index).collect();
        granted.retain(|rule| matching.contains(&rule.index));

        // A lookup is answered by the gateway itself, so it needs no backend.
        if call.kind != Kind::Lookup {
            // The caller needs the right to use at least one of the suitable backends.
            let candidates = granted.iter().flat_map(|rule| &rule.candidates);
            let suitable = candidates.filter(|candidate| (wanted.is_suitable)(candidate));
            let verdicts = suitable.map(|candidate| caller.authorize_backend(candidate));
            // This fails only if there are suitable backends, and all of them are forbidden.
            verdicts.reduce(Result::or).unwrap_or(Ok(()))?;
        }
        granted.retain(|rule| authorize::may_use(&self.config.snapshot, &caller, rule, &call));
        self.remove_processed_rules(call.kind, &mut granted)?;
        let Some(rule) = granted.first().cloned() else { return Ok(None) };
        let plan = Plan::new(Arc::clone(self.config), rule, caller);
        let state = State { granted, ..State::new(self.gateway, call, plan) };
        Ok(Some(Authorized(Box::new(state))))
    }
}

impl Authorized {
    /// The rules that a call without a model may use, in order of precedence.
    pub fn granted(&self) -> &[Arc<Rule>] {
        &self.0.granted
    }

    /// Gives up the rules for which `keep` is false.
    pub fn retain_granted(&mut self, keep: impl FnMut(&Arc<Rule>) -> bool) {
        self.0.granted.retain(keep);
    }

    /// Chooses where the call will be sent. `rule` is an index into [`Authorized::granted`], and `candidate` is an
    /// index into that rule's candidates.
    pub fn select(&mut self, rule: usize, candidate: usize) {
        let State { plan, granted, .. } = &mut *self.0;
        plan.rule = Arc::clone(&granted[rule]);
        plan.pinned = Some(candidate);
    }
}

impl Admitted {
    /// A client for the provider account that consists of the selected candidate and its API key number `key`.
    pub fn account(&self, key: u32, context: &mut RequestContext) -> AccountClient {
        let State { gateway, call, plan, .. } = &*self.state;
        let candidate = self.admission.candidate;
        context.set_rule(&plan.rule);
        // The model name is empty, because the call names no model.
        context.begin_attempt(&plan.rule, candidate, "");
        AccountClient::new(gateway, plan, call, candidate, key)
    }

    /// A client for each provider account (a backend and one of its API keys) that can have the caller's objects of
    /// this dialect. Rules that pass the provider's IDs on unchanged are left out.
    pub fn accounts(&self, dialect: Dialect) -> Vec<AccountClient> {
        let State { gateway, call, plan, granted, .. } = &*self.state;
        let mut accounts = Vec::new();
        let mut seen = hashbrown::HashSet::new();
        for rule in granted.iter().filter(|rule| rule.objects.ids != ObjectIds::Provider) {
            for (index, candidate) in rule.candidates.iter().enumerate() {
                let is_usable =
                    objects::api(&candidate.backend).serves(dialect) && plan.caller.may_use(candidate);
                if !is_usable {
                    continue;
                }
                let is_new = seen.insert(&candidate.backend.name);
                if !is_new {
                    continue;
                }
                let Some(upstream) = plan.config.upstream(candidate) else { continue };
                let key_numbers = match &upstream.auth.keys {
                    Some(keys) => keys.numbers().collect(),
                    // The number 0 stands for a backend without API keys.
                    None => vec![0],
                };
                for key in key_numbers {
                    accounts.push(AccountClient {
                        rule: Arc::clone(rule),
                        ..AccountClient::new(gateway, plan, call, index, key)
                    });
                }
            }
        }
        accounts
    }
}

/// Whether a known client may see why a rule refused it. Other refusals would tell it that the object exists.
fn may_be_shown(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::ExternalAuthFailed { .. }
            | Refusal::ExternalAuthDenied { .. }
            | Refusal::Processor(_)
            | Refusal::JwksUnavailable { .. }
            | Refusal::Forbidden { scope: Forbidden::Backend, .. }
            | Refusal::TooLarge { .. }
            | Refusal::Full(_)
    )
}

/// The rules of the request's host that have a suitable candidate.
pub(crate) fn rules_with(
    Ingress { config, listener, .. }: Ingress<'_>,
    host: &str,
    is_suitable: impl Fn(&Candidate) -> bool,
) -> Vec<Arc<Rule>> {
    let mut rules = listener.map_or_default(|id| config.snapshot.routes.rules_of_host(id, host, None));
    rules.retain(|rule| rule.candidates.iter().any(&is_suitable));
    rules
}

/// Removes the rules of other tenants, so that their backends and authorization services do not get the client's files
/// or credentials. Such a rule stays only if the client has chosen it, by naming a model that it serves or an object
/// that is stored at its backend.
pub(crate) async fn remove_other_tenants(
    ingress @ Ingress { gateway, config, listener }: Ingress<'_>,
    call: &Call,
    stored_at: Option<BackendId>,
    rules: &mut Vec<Arc<Rule>>,
) {
    let Snapshot { tenants, routes, .. } = &config.snapshot;
    if !rules.iter().any(|rule| tenants.has_route(&rule.route)) {
        return;
    }

    let identity = ingress.authenticate(call, ExternalCheck::Skipped).await;
    let tenant = identity.ok().flatten().map(|record| record.consumer).filter(|consumer| consumer.is_tenant);
    let model_rule = named_model(call).zip(listener).and_then(|(model, listener)| {
        routes.find_including_protected(listener, &call.host, &model, &call.headers)
    });
    rules.retain(|rule| {
        let namespace = &rule.route.namespace;
        let has_object = |Candidate { backend, .. }: &Candidate| {
            backend.name.namespace == *namespace && stored_at == Some(gateway.cipher().backend(&backend.name))
        };
        let is_shared = !tenants.has_route(&rule.route);
        let is_own = tenant.as_ref().is_some_and(|tenant| tenant.name.namespace == *namespace);
        let serves_named_model = model_rule.is_some_and(|model_rule| Arc::ptr_eq(model_rule, rule));
        is_shared || is_own || serves_named_model || rule.candidates.iter().any(has_object)
    });
}

/// The model in the query string or in the routing header.
pub fn named_model(call: &Call) -> Option<Cow<'_, str>> {
    let mut pairs = form_urlencoded::parse(call.uri.query().unwrap_or_default().as_bytes());
    let in_query = pairs.find(|(name, _)| name == "model").map(|(_, model)| model);
    in_query.or_else(|| call.headers.get(MODEL_HEADER)?.to_str().ok().map(Cow::Borrowed))
}
