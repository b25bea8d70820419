//! Chooses the backend of a session, connects to it, and admits the session's turns there.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tollgate_api::endpoint::Dialect;
use tollgate_api::error::Untranslatable;
use tollgate_api::objects::routes::RealtimeProtocol;
use tollgate_crds::{Candidate, ResourceName};
use tollgate_ratelimit::budget::OnExhausted;
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::keys::KeyAffinity;

use super::turn::{Demand, MAX_CAP, Turn};
use crate::billing::Admission;
use crate::call::plan::{Plan, Routed};
use crate::call::{Call, choice};
use crate::objects;
use crate::protocols::websocket::BETA_HEADER;
use crate::protocols::websocket::client::Client;
use crate::protocols::websocket::event::{Failure, invalid};
use crate::refusal::Refusal;
use crate::send::account::AccountClient;
use crate::send::websocket::ProviderSocket;

pub(super) const OPERATION: &str = "realtime";

/// The model and the backend of a session. They never change.
pub(crate) struct Link {
    /// The name that the client used.
    pub(super) model: String,
    /// The name that the backend got.
    pub(super) backend_model: String,
    backend: ResourceName,
}

impl Link {
    /// Connects to the first backend that accepts the session, and whose budgets could pay for a short turn.
    pub(crate) async fn open(
        client: &Client,
        context: &mut RequestContext,
    ) -> Result<(Self, ProviderSocket), Refusal> {
        let (gateway, model) = (&client.gateway, requested_model(&client.handshake)?);
        let (mut plan, call) = plan(client, &model, Demand::SMALLEST, context).await?;
        let lacks_api = |candidate: &Candidate| {
            candidate.is_context_fallback || !objects::api(&candidate.backend).serves(Dialect::OpenAi)
        };
        let mut tried: Vec<bool> = plan.rule.candidates.iter().map(lacks_api).collect();
        let message = "the Realtime API needs a backend with OpenAI's API, and this model's route has none";
        let mut refusal = Refusal::Untranslatable(Untranslatable::at("model", message));
        while let Some(index) = choice::choose(gateway, &plan, &model, &tried) {
            tried[index] = true;
            refusal = match Admission::at_candidate(gateway, (&mut plan, &call), index, context).await {
                Err((refusal, OnExhausted::Refuse)) => return Err(refusal),
                Err((refusal, _)) => refusal,
                Ok(admission) => {
                    drop(admission);
                    context.begin_attempt(&plan.rule, index, &model);
                    match connect(client, (&plan, &call), index).await {
                        Ok(connected) => return Ok(connected),
                        Err(refusal) => refusal,
                    }
                }
            };
            refusal.record_failover(index, context);
        }
        context.failed_attempts.pop();
        Err(refusal)
    }

    /// Authenticates the client again, and reserves for one response.
    pub(super) async fn admit(&self, client: &Client, demand: Demand) -> Result<Turn, Failure> {
        let mut context = client.context(OPERATION);
        let admitted = async {
            let (mut plan, mut call, index) = self.authorize(client, demand, &mut context).await?;
            let routed = Routed { gateway: &client.gateway, plan: &plan, call: &call };
            let scarce = Admission::scarce_budget(routed, index, MAX_CAP).await?;
            call.peek.output_cap = scarce.map(|_| MAX_CAP).or(demand.output_tokens);
            let admission = Admission::at_candidate(&client.gateway, (&mut plan, &call), index, &mut context);
            let mut admission = admission.await.map_err(|(refusal, _)| refusal)?;
            scarce.inspect(|budget| admission.record_cap(*budget));
            context.begin_attempt(&plan.rule, index, &self.model);
            Ok(admission)
        };
        match admitted.await {
            Ok(admission) => Ok(Turn::new(admission, context, demand)),
            Err(refusal) => Err(Failure::of_turn(refusal, context)),
        }
    }

    /// Checks that the client may still use the session's model and backend. Returns the backend's index in the plan.
    pub(super) async fn authorize(
        &self,
        client: &Client,
        demand: Demand,
        context: &mut RequestContext,
    ) -> Result<(Plan, Call, usize), Refusal> {
        let (plan, call) = plan(client, &self.model, demand, context).await?;
        let index = plan.rule.candidates.iter().position(|candidate| {
            candidate.backend.name == self.backend && candidate.model(&self.model) == self.backend_model
        });
        let reason = "the route no longer has it; open a new connection";
        let index =
            index.ok_or_else(|| Refusal::Unreachable { backend: self.backend.to_string(), reason })?;
        Ok((plan, call, index))
    }
}

/// The conversation is at the provider, so a turn is admitted as a Responses request that only states its size.
async fn plan(
    client: &Client,
    model: &str,
    demand: Demand,
    context: &mut RequestContext,
) -> Result<(Plan, Call), Refusal> {
    // The word `audio` makes admission assume the price of audio input.
    let body =
        json!({"model": model, "input": "audio", "stream": true, "max_output_tokens": demand.output_tokens});
    let (plan, mut call) = client.plan(Bytes::from(body.to_string()), context).await?;
    call.session_tokens = Some(demand.input_tokens);
    Ok((plan, call))
}

/// Azure's SDKs name the model `deployment`.
fn requested_model(handshake: &Call) -> Result<String, Refusal> {
    let query = form_urlencoded::parse(handshake.uri.query().unwrap_or_default().as_bytes());
    let find = |wanted: &str| { query }.find(|(name, _)| name == wanted).map(|(_, value)| value.into_owned());
    if let Some(name) = ["call_id", "intent"].into_iter().find(|name| find(name).is_some()) {
        return Err(invalid(name, format!("the query parameter `{name}` is not supported")));
    }
    find("model")
        .or_else(|| find("deployment"))
        .ok_or_else(|| invalid("model", "the query parameter `model` is required"))
}

/// A client chooses the preview with OpenAI's beta header, or with Azure's dated path.
fn protocol(Call { headers, uri, .. }: &Call) -> RealtimeProtocol {
    let mut betas = headers.get_all(BETA_HEADER).iter().filter_map(|list| list.to_str().ok());
    let is_dated = !uri.path().contains("/v1/")
        && uri.query().unwrap_or_default().split('&').any(|pair| pair.starts_with("api-version="));
    if is_dated || betas.any(|list| list.contains("realtime=v1")) {
        RealtimeProtocol::Preview
    } else {
        RealtimeProtocol::Current
    }
}

async fn connect(
    client: &Client,
    (plan, call): (&Plan, &Call),
    index: usize,
) -> Result<(Link, ProviderSocket), Refusal> {
    let (candidate, model) = (&plan.rule.candidates[index], call.peek.model.clone());
    let (backend, backend_model) = (&candidate.backend, candidate.model(&model).into_owned());
    let path = objects::api(backend).realtime_path(&backend_model, protocol(&client.handshake));
    let path = path.map_err(Refusal::Untranslatable)?;
    let keys = plan.config.upstream(candidate).and_then(|upstream| upstream.auth.keys.as_ref());
    let key = keys
        .and_then(|keys| keys.choose_with(KeyAffinity::None, &backend_model, client.gateway.elapsed_ms()));
    let account = AccountClient {
        gateway: Arc::clone(&client.gateway),
        config: Arc::clone(&plan.config),
        rule: Arc::clone(&plan.rule),
        candidate: index,
        key: key.map_or(0, |key| key.number()),
        headers: call.headers.clone(),
    };
    let socket = account.open_websocket(&path).await?;
    Ok((Link { model, backend_model, backend: backend.name.clone() }, socket))
}
