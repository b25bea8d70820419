//! The result of routing a call: its route rule, its caller, and what limits the choice of backend.
//!
//! The route step makes a [`Plan`], and the admit and send steps read it. A *candidate* is one of the rule's backends,
//! and is identified by its index in the rule.

use std::sync::Arc;

use tollgate_api::model_rules::ModelRules;
use tollgate_api::terms::BillingTerms;
use tollgate_cluster::wallet::clock;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Access, BudgetRequest, Candidate, MatchedHttpRule, Rule};
use tollgate_history::kept::recorder::NewTurn;

use super::Call;
use super::caller::Caller;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::affinity::Affinity;
use crate::state::objects::scope::{Involvement, Scope};

/// The matched rule and the caller, from which the later steps choose a backend.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) config: Arc<ActiveConfig>,
    pub(crate) rule: Arc<Rule>,
    pub(crate) caller: Caller,
    /// The billing options that the client requested, such as a service tier.
    pub(crate) terms: BillingTerms,
    /// The only candidate that can serve the call, because it has the session or the object.
    pub(crate) pinned: Option<usize>,
    /// Set for a dry run, which must not influence real requests.
    pub(crate) is_dry_run: bool,
    /// The backend and key that the call prefers or needs, for its conversation or its stored objects.
    pub(crate) affinity: Affinity,
    /// A recovering backend gets only some of the calls. This random number decides whether this call is among them,
    /// so that all its attempts get the same answer.
    pub(crate) draw: u32,
    /// Set for a model call that may use or create objects that the provider stores, such as files. `Scope` translates
    /// their IDs for this caller.
    pub(crate) objects: Option<Box<(Scope, Involvement)>>,
    /// Set for a request of the Responses API. If the backend stores no responses, the gateway stores this turn of the
    /// conversation itself.
    pub(crate) turn: Option<Box<NewTurn>>,
    /// The models that the call names besides its own, such as an advisor. They are looked for only if an allowlist, a
    /// Guardrail or a ContentLog depends on them. Admission finds those of a body by itself.
    pub(crate) other_models: Vec<String>,
}

impl Plan {
    /// The refusal if no candidate can be chosen at all.
    /// If a backend is forbidden for the caller, that is given as the reason.
    pub(crate) fn no_backend(&self) -> Refusal {
        let forbidden =
            self.rule.candidates.iter().find_map(|candidate| self.caller.authorize_backend(candidate).err());
        let route = self.rule.route.to_string();
        let is_disabled = |candidate: &Candidate| self.config.disabled.contains(&candidate.backend.name);
        match forbidden {
            Some(forbidden) => forbidden,
            None if self.rule.candidates.iter().any(is_disabled) => Refusal::Disabled { route },
            None => Refusal::NoBackend { route },
        }
    }

    /// A plan without billing terms, affinity or stored objects.
    pub(crate) fn new(config: Arc<ActiveConfig>, rule: Arc<Rule>, caller: Caller) -> Self {
        let terms = BillingTerms::default();
        let affinity = Affinity::default();
        Self {
            config,
            rule,
            caller,
            terms,
            pinned: None,
            is_dry_run: false,
            affinity,
            draw: rand::random(),
            objects: None,
            turn: None,
            other_models: Vec::new(),
        }
    }

    /// Whether new calls of this caller may go to the candidate.
    pub(crate) fn may_choose(&self, candidate: &Candidate) -> bool {
        candidate.weight > 0
            && self.caller.may_use(candidate)
            && !self.config.disabled.contains(&candidate.backend.name)
    }

    /// What the call's model accepts at a candidate.
    pub(crate) fn model_rules(&self, call: &Call, candidate: usize) -> ModelRules {
        let candidate = &self.rule.candidates[candidate];
        let model = candidate.model(call.model.name());
        self.config.snapshot.quota.prices.rules(&candidate.backend, &model, clock::stamp().day())
    }
}

/// A request with its plan: the input of the admit and send steps.
#[derive(Clone, Copy)]
pub(crate) struct Routed<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) plan: &'a Plan,
    pub(crate) call: &'a Call,
}

impl<'a> Routed<'a> {
    /// Looks up what a candidate's model accepts. A reservation's account has the result cached.
    pub(crate) fn model_rules(self, candidate: usize) -> ModelRules {
        self.plan.model_rules(self.call, candidate)
    }

    /// The request as budgets and Capacities match it.
    pub(crate) fn budget_request(self, candidate: usize) -> BudgetRequest<'a> {
        let Self { plan, call, .. } = self;
        BudgetRequest {
            consumer: plan.caller.consumer.authenticated(),
            api_key: plan.caller.api_key.as_deref(),
            session: plan.caller.session.as_deref(),
            model: call.model.name(),
            rule: &plan.rule,
            candidate: &plan.rule.candidates[candidate],
            headers: &call.headers,
            method: &call.method,
            path: call.uri.path(),
            source: Some(call.remote.address),
        }
    }
}

/// A rule that matches a request.
pub enum Matched {
    Model(Arc<Rule>),
    /// A rule of an HTTPRoute or an MCPRoute.
    Http(MatchedHttpRule),
    /// A rule with a backend that stores objects.
    Object(Arc<Rule>),
}

impl Matched {
    /// The authentication that the rule requires.
    pub(crate) fn access(&self) -> Option<&Arc<Access>> {
        self.rule().access.as_ref()
    }

    pub(crate) fn route(&self) -> &tollgate_crds::ResourceName {
        &self.rule().route
    }

    pub(crate) fn rule(&self) -> &Arc<Rule> {
        match self {
            Self::Model(rule) | Self::Object(rule) => rule,
            Self::Http(found) => &found.rule.rule,
        }
    }
}
