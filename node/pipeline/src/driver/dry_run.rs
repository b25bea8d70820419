//! Runs a sample request through the pipeline's own steps, up to the point where it would reserve budget and go
//! upstream. Nothing is charged or logged.
//!
//! A *candidate* is one of the matched rule's backends. A *Capacity* is a queue that keeps requests within a provider's
//! rate limits.

use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderMap;
use tollgate_api::endpoint::Dialect;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Candidate, ProcessorPolicy, Rule};
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::RequestContext;

use super::identify::{self, Identified};
use super::named::{self, Named};
use super::sample::Sample;
use super::{Authorized, processors, token_count};
use crate::call::headers;
use crate::call::plan::Routed;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::steps::admit::preview::{self, Unpaid};
use crate::steps::queue::{self, Preview};
use crate::steps::route;

/// What the steps of a dry run have found. A step that the request would not reach leaves its fields empty.
#[derive(Default)]
pub struct DryRun {
    pub rule: Option<Arc<Rule>>,
    /// The policy whose external processors would get the request. A dry run does not call them.
    pub processors: Option<Arc<ProcessorPolicy>>,
    /// The model, after the caller's aliases.
    pub model: String,
    /// The consumer, and the name of its key.
    pub caller: Option<(Consumer, Option<Arc<str>>)>,
    /// The name of the agent session, qualified by its consumer. Set only if anything depends on sessions.
    pub session: Option<Arc<str>>,
    /// For each of the rule's candidates, the Capacities that cover it.
    pub capacities: Vec<Vec<Preview>>,
    /// The headers after authentication.
    pub headers: HeaderMap,
    /// The verdict of the budgets for each of the rule's candidates.
    pub verdicts: Vec<Result<(), Unpaid>>,
    /// The index of the candidate whose verdict decides what the client would get.
    deciding: Option<usize>,
    refusal: Option<Refusal>,
    /// Whether the run ends before the budgets and Capacities.
    skips_limits: bool,
}

impl DryRun {
    /// Runs `sample`. If `named` is set, it runs as that key or consumer, whose secret is not needed. Otherwise it is
    /// authenticated by its own credentials.
    pub async fn of(
        gateway: &Arc<Gateway>,
        config: &Arc<ActiveConfig>,
        sample: &Sample,
        named: Option<&Named>,
    ) -> Self {
        Self::default().run(gateway, config, sample, named).await
    }

    /// Like [`DryRun::of`], but ends before the budgets and Capacities. `config` need not be the active configuration.
    pub async fn without_limits(
        gateway: &Arc<Gateway>,
        config: &Arc<ActiveConfig>,
        sample: &Sample,
        named: Option<&Named>,
    ) -> Self {
        Self { skips_limits: true, ..Self::default() }.run(gateway, config, sample, named).await
    }

    async fn run(
        self,
        gateway: &Arc<Gateway>,
        config: &Arc<ActiveConfig>,
        sample: &Sample,
        named: Option<&Named>,
    ) -> Self {
        // The steps need a request context. This one has no real request or port, and is discarded without a record.
        let peer = SocketAddr::new(sample.source, 0);
        let mut context =
            RequestContext::new(&gateway.telemetry, &http::Request::new(()), peer, Dialect::OpenAi);
        let mut run = Self { headers: sample.headers.clone(), ..self };
        run.refusal = match arrive(gateway, config, sample) {
            Ok((ingress, call)) => run.serve(ingress, call, named, &mut context).await.err(),
            Err(refusal) => Some(refusal),
        };
        context.discard();
        run
    }

    /// The refusal that the client would get, or `None` if the request would go upstream.
    pub fn refusal(&self) -> Option<&Refusal> {
        if let Some(refusal) = &self.refusal {
            return Some(refusal);
        }
        // No step has refused the request, but the budgets of the deciding candidate may.
        let (refusal, _on_exhausted) = self.verdicts[self.deciding?].as_ref().err()?;
        Some(refusal)
    }

    /// Runs the steps, and records what each has found. Returns the refusal of the first step that has one.
    async fn serve(
        &mut self,
        ingress @ Ingress { config, .. }: Ingress<'_>,
        mut call: Call,
        named: Option<&Named>,
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        // The rule is noted now, so that it is shown even if authentication fails. Authentication can add headers that
        // select another rule, so it is noted again afterwards.
        self.rule = route::find(config, &call).map(|matched| Arc::clone(matched.rule()));
        let identified = match named {
            Some(named) => named::caller(ingress, named, &mut call, context).await?,
            None => identify::caller(ingress, &mut call, context).await?,
        };
        let Identified { caller, matched } = &identified;
        self.rule = matched.as_ref().map(|matched| Arc::clone(matched.rule()));
        self.caller = Some((caller.consumer.clone(), caller.api_key.clone()));
        self.session.clone_from(&caller.session);
        self.headers.clone_from(&call.headers);
        call.model.name().clone_into(&mut self.model);
        self.processors = ingress.processor_policy(call.kind, self.rule.as_deref());
        if let Some(policy) = &self.processors {
            processors::allowed_processors(policy, caller)?;
        }

        let Authorized(mut state) = ingress.plan(identified, call, context).await?;
        state.plan.is_dry_run = true;
        // A dry run does not run the Guardrails, but selecting them can already refuse the call.
        state.select_guard(&[], context)?;
        let routed @ Routed { plan, call, .. } = state.routed();
        if self.skips_limits {
            let is_usable = |one: &Candidate| plan.may_choose(one);
            return if plan.rule.candidates.iter().any(is_usable) { Ok(()) } else { Err(plan.no_backend()) };
        }
        for candidate in 0..plan.rule.candidates.len() {
            self.capacities.push(queue::preview(routed, candidate)?);
            self.verdicts.push(preview::check(routed, candidate, token_count::count_input).await);
        }

        let candidate =
            preview::deciding_candidate(routed, &self.verdicts).ok_or_else(|| plan.no_backend())?;
        self.deciding = Some(candidate);
        if self.verdicts[candidate].is_ok() {
            headers::check_credential(&plan.rule.candidates[candidate].backend, &call.headers)?;
        }
        Ok(())
    }
}

/// Accepts the sample at the first listener that has a rule for it, or else at the first that serves its host.
fn arrive<'a>(
    gateway: &'a Arc<Gateway>,
    config: &'a Arc<ActiveConfig>,
    sample: &Sample,
) -> Result<(Ingress<'a>, Call), Refusal> {
    let mut arrivals = Vec::new();
    for port in config.snapshot.listeners.iter().filter_map(tollgate_crds::Listener::inbound) {
        let ingress =
            Ingress { gateway, config, listener: config.snapshot.find_listener(port, &sample.host) };
        arrivals.push((ingress, sample.accept(ingress, port)?.read_model()?));
    }
    // `false` sorts before `true`, and the first of equal keys wins.
    let best = arrivals
        .into_iter()
        .min_by_key(|(ingress, call)| (route::find(config, call).is_none(), ingress.listener.is_none()));
    best.ok_or_else(|| Refusal::UnknownModel { model: sample.model.clone() })
}
