//! Lists the models that a caller may use, and sends a trial prompt to one, for the web console.
//!
//! Both endpoints act as an ordinary client of the gateway, because a role in the admin API gives no access to a model.
//! Their credential is the API key in `x-tollgate-key`, or else a short-lived token for the person who has signed in.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderMap, HeaderValue, Uri, header};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::models::{Model, ModelList, Prices, Trial, TrialRequest};
use tollgate_api::models::ListedModel;
use tollgate_crds::{Candidate, InboundPort, Listener, ListenerAddress, Protocol, Rule, Snapshot};
use tollgate_pipeline::call;
use tollgate_pipeline::driver::Sample;
use tollgate_pipeline::session_token::{TokenCipher, TokenKind};
use tollgate_protocols::console::ConsoleCall;
use tollgate_routing::health::{Reason, State, Summary};
use tollgate_runtime::clock;
use tollgate_runtime::compute;

use super::admin_request::AdminRequest;
use super::backend_health;
use super::principal::Credential;
use super::reply::{Json, JsonResult};

const KEY_HEADER: &str = "x-tollgate-key";
const MODEL_TOKEN_LIFETIME_MS: u64 = 60_000;
const TIMEOUT: Duration = Duration::from_mins(2);

/// How clients reach the gateway.
pub struct ClientPort {
    /// The value of `--client-url`.
    pub url: Option<Uri>,
    /// The port of `--listen`.
    pub port: u16,
}

/// Handles `/v1/models`.
pub(super) async fn list(request: AdminRequest) -> JsonResult<ModelList> {
    // Listing sends no chat request, so the model and the prompt are placeholders. The same call without a credential
    // tells whether clients need a key.
    let (call, url) = console_call(&request, "any".to_owned(), String::new())?;
    let (mut anonymous, _) = console_call(&request, "any".to_owned(), String::new())?;
    anonymous.sample.headers.remove(header::AUTHORIZATION);
    // If the call is refused, an admin or read-only caller who sent no key still gets the list of all models.
    let sees_all = request.principal.scope().is_none() && !request.headers.contains_key(KEY_HEADER);
    let is_url_configured = request.admin.client_port.url.is_some();

    let retirements = if request.principal.scope().is_none() {
        super::retirements::recent_warnings(&request.admin).await
    } else {
        Vec::new()
    };

    let list = on_worker(&request, async move {
        let needs_key = anonymous.models().await.is_err();
        let listed = call.models().await;
        let refused = listed.as_ref().err().map(ToString::to_string);
        let listed = listed.unwrap_or_else(|_| if sees_all { all_models(&call) } else { Vec::new() });
        let models = listed.into_iter().map(|listed| model(&call, listed)).collect();
        ModelList { url, is_url_configured, needs_key, refused, models, retirements }
    });
    list.await.map(Json)
}

/// Handles `/v1/models/try`.
pub(super) async fn trial(mut request: AdminRequest) -> JsonResult<Trial> {
    let TrialRequest { model, prompt } = request.body.take().json().await?;
    let (call, _) = console_call(&request, model, prompt)?;
    let started = Instant::now();
    let response = on_worker(&request, async move { call.chat().await }).await?;

    let text = |name| Some(response.headers().get(name)?.to_str().ok()?.to_owned());
    let body =
        response.body().as_ref().ok_or_else(|| ApiError::unavailable("the model's response broke off"))?;
    Ok(Json(Trial {
        status: response.status().as_u16(),
        request_id: text("x-tollgate-request-id").unwrap_or_default(),
        duration_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        cost_usd: text("x-tollgate-cost-usd"),
        body: serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into()),
    }))
}

/// Runs a task on a worker thread, because the workers own the connections to backends and to authorization services.
fn on_worker<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    request: &AdminRequest,
    task: F,
) -> impl Future<Output = Result<T, ApiError>> + use<T, F> {
    let spawned = request
        .admin
        .gateway
        .workers
        .next()
        .spawn(compute::movable(async { tokio::time::timeout(TIMEOUT, task).await }));
    async {
        let result = spawned.await.map_err(|_| ApiError::unavailable("this node is shutting down"))?;
        result.map_err(|_| ApiError::unavailable("there was no response within two minutes"))
    }
}

/// Builds a model request on behalf of the web console, as it would arrive at the port for clients. Also returns the
/// URL at which clients reach that port.
fn console_call(
    request: &AdminRequest,
    model: String,
    prompt: String,
) -> Result<(ConsoleCall, String), ApiError> {
    let AdminRequest { admin, headers, uri, .. } = request;
    let ClientPort { url, port, .. } = &admin.client_port;
    let config = admin.gateway.config.latest();
    let host = call::host_of(url.as_ref().unwrap_or(uri), headers).into_owned();
    let inbound = inbound_port(&admin.client_port, &config.snapshot, &host);
    let scheme = if inbound.protocol == Protocol::Https { "https" } else { "http" };
    let address = match url {
        Some(url) => url.to_string().trim_end_matches('/').to_owned(),
        None => format!("{scheme}://{host}:{port}{}", admin.gateway.reverse_proxy.path_prefix),
    };

    let invalid = |_| ApiError::bad_request(format!("{KEY_HEADER}: expected an API key"));
    let mut headers = HeaderMap::new();
    headers.insert(header::HOST, HeaderValue::from_bytes(host.as_bytes()).map_err(invalid)?);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if let Some(key) = model_key(request, &config.snapshot) {
        headers.insert(
            header::AUTHORIZATION,
            HeaderValue::try_from(format!("Bearer {key}").into_bytes()).map_err(invalid)?,
        );
    }

    let sample = Sample { model, prompt, host, headers, source: request.client };
    Ok((ConsoleCall { gateway: Arc::clone(&admin.gateway), config, port: inbound, sample }, address))
}

/// The first port at which a listener serves `host`. It tries the port of `--client-url`, then that of `--listen`, and
/// then those of Gateways with an address of their own.
fn inbound_port(ClientPort { url, port, .. }: &ClientPort, snapshot: &Snapshot, host: &str) -> InboundPort {
    let of_url = url.as_ref().map(|url| {
        let (protocol, default) =
            if url.scheme_str() == Some("https") { (Protocol::Https, 443) } else { (Protocol::Http, 80) };
        InboundPort { port: url.port_u16().unwrap_or(default), protocol, is_node_address: false }
    });
    let plain = InboundPort { port: *port, protocol: Protocol::Http, is_node_address: true };
    let with_tls = InboundPort { protocol: Protocol::Https, ..plain };
    let with_own_address =
        snapshot.listeners.iter().filter(|listener| listener.address != ListenerAddress::Shared);
    let of_gateways = with_own_address.filter_map(Listener::inbound);

    let mut candidates = of_url.into_iter().chain([plain, with_tls]).chain(of_gateways);
    candidates.find(|port| snapshot.find_listener(*port, host).is_some()).unwrap_or(plain)
}

/// The credential for the client port: the key that the caller has sent, or else a short-lived token for their session.
fn model_key(request: &AdminRequest, snapshot: &Snapshot) -> Option<String> {
    if let Some(key) = request.headers.get(KEY_HEADER) {
        return Some(key.to_str().unwrap_or_default().trim().to_owned());
    }
    let Credential::Session { person, .. } = &request.principal.credential else { return None };
    let cipher = TokenCipher::new(&request.admin.gateway.member, snapshot.sign_in.as_ref()?);
    Some(cipher.encrypt(TokenKind::Model, person, clock::unix_ms() + MODEL_TOKEN_LIFETIME_MS))
}

/// All models that the call's listener and host serve, regardless of who may use them.
fn all_models(call: &ConsoleCall) -> Vec<ListedModel> {
    let snapshot = &call.config.snapshot;
    let host = &call.sample.host;
    let Some(listener) = call.ingress().listener else { return Vec::new() };
    let mut models = snapshot.routes.models(listener, host);
    let mut seen: BTreeSet<String> = models.iter().map(|model| model.id.clone()).collect();

    // A rule with a wildcard adds the known models that it would serve.
    let rules = snapshot.routes.rules_of_host(listener, host, None);
    for rule in rules.iter().filter(|rule| snapshot.routes.is_listed(rule)) {
        let is_served = |id: &str| rule_of(call, id).is_some_and(|found| found.index == rule.index);
        for id in snapshot.wildcard_models(rule, is_served) {
            if seen.insert(id.clone()) {
                models.push(snapshot.routes.model(rule, id));
            }
        }
    }

    for model in &mut models {
        if let Some(rule) = rule_of(call, &model.id) {
            model.details =
                snapshot.model_details(rule, &model.id, tollgate_cluster::wallet::clock::stamp().day());
        }
    }
    models
}

/// The route rule that serves `model` for the call's listener and host, even if a SecurityPolicy protects it.
fn rule_of<'c>(call: &'c ConsoleCall, model: &str) -> Option<&'c Rule> {
    let routes = &call.config.snapshot.routes;
    routes
        .find_including_protected(call.ingress().listener?, &call.sample.host, model, &HeaderMap::new())
        .map(|rule| &**rule)
}

/// Describes a model, with the health of its backends.
fn model(call: &ConsoleCall, ListedModel { id, details, .. }: ListedModel) -> Model {
    let candidates = rule_of(call, &id).map_or(&[][..], |rule| &rule.candidates);
    let summary_of = |candidate: &Candidate| {
        let backend = &candidate.backend.name;
        if call.config.disabled.contains(backend) {
            return Summary { reason: Some(Reason::Disabled), ..Summary::UNUSABLE };
        }
        backend_health::summary(&call.config, backend, Some(&candidate.model(&id)), call.gateway.elapsed_ms())
    };
    let summaries: Vec<Summary> = candidates.iter().map(summary_of).collect();
    let combined =
        if candidates.is_empty() { Summary::UNUSABLE } else { Summary::of_parts(summaries.iter().copied()) };
    let health = if summaries.iter().any(backend_health::is_usable) {
        match combined.state {
            State::Degraded | State::Down => "degraded",
            State::Unknown | State::Healthy => "available",
        }
    } else {
        "unavailable"
    };

    // The model's requests go to the usable backends of the best priority, so the errors of the others are not its own.
    let usable =
        || candidates.iter().zip(&summaries).filter(|(_, summary)| backend_health::is_usable(summary));
    let best = usable().map(|(candidate, _)| candidate.priority).min();
    let serving =
        usable().filter(|(candidate, _)| Some(candidate.priority) == best).map(|(_, summary)| *summary);
    let serving = if best.is_some() { Summary::of_parts(serving) } else { combined };
    let mut condition = backend_health::health(&Summary { state: combined.state, ..serving });
    if combined.state > serving.state.max(State::Healthy) {
        let is_fault = matches!(combined.reason, Some(Reason::Fault(_) | Reason::NoSuccess));
        let reason =
            if is_fault { Some("one of its backends fails") } else { combined.reason.map(Reason::text) };
        condition.reason = reason.map(str::to_owned);
    }

    Model {
        mode: details.mode.name().to_owned(),
        context_window: details.context_window,
        max_output_tokens: details.max_output,
        prices: details.prices.map(|prices| Prices {
            input: prices.input,
            cached_input: prices.cache_read,
            output: prices.output,
        }),
        health: health.to_owned(),
        condition,
        id,
    }
}
