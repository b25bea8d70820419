//! Routes and validates a request, and determines its endpoint, model and failure script.

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use serde_json::Value;

use super::error::ApiError;
use super::reply::Reply;
use super::route::{Dialect, Endpoint, Route};
use super::script::{Schedule, Script};
use super::server::Server;
use super::stats::RecordedRequest;
use super::text::mix;
use super::{anthropic, canned, gemini, multipart, openai, route, strict, validate};

/// The header that sets the script for a single request.
const SCRIPT_HEADER: &str = "x-simulate";
/// Separates a model name from the script for that request.
const SCRIPT_SUFFIX: &str = "+fail:";

pub(crate) enum Prepared {
    /// The response to a model list or model lookup. It is not counted, and the failure script does not apply.
    Models(Bytes),
    Accepted(Box<AcceptedRequest>),
}

/// A request that passed validation.
pub(crate) struct AcceptedRequest {
    pub(crate) model: String,
    pub(crate) schedule: Arc<Schedule>,
    /// The seed for the schedule's random steps.
    pub(crate) seed: u64,
    pub(crate) source: ReplySource,
}

pub(crate) enum ReplySource {
    Prebuilt(Reply),
    Generated { endpoint: Endpoint, body: Value },
}

pub(crate) fn prepare(server: &Server, request: &RecordedRequest) -> Result<Prepared, ApiError> {
    let behaviour = &server.behaviour;
    let route = route::find(behaviour.dialects, &request.method, &request.uri, &request.headers)?;
    validate::check(behaviour.auth, &route, request.uri.path(), &request.headers)?;
    // `/openai/v1/` is Bedrock's OpenAI-compatible API.
    let is_bedrock = route.dialect == Dialect::Amazon || request.uri.path().contains("/openai/v1/");
    if is_bedrock && let Some(key) = &behaviour.aws_key {
        key.check(request)?;
    }
    if let Some(list) = models_response(server, &route)? {
        return Ok(Prepared::Models(list));
    }

    let prebuilt = server.canned.as_ref().and_then(|canned| canned.find(&route.endpoint, &request.body));
    if let Some(reply) = prebuilt {
        let (schedule, seed) = schedule(server, request, None)?;
        let model = canned::MODEL.to_owned();
        let source = ReplySource::Prebuilt(reply.clone());
        return Ok(Prepared::Accepted(Box::new(AcceptedRequest { model, schedule, seed, source })));
    }

    let body = match multipart::read(&request.headers, &request.body)? {
        Some(form) => form,
        None => parse_json_object(&request.body)?,
    };
    if route.dialect == Dialect::Anthropic {
        validate::check_sampling(&request.headers, &body)?;
        validate::check_version(&route, &body)?;
    }

    let named = requested_model(&route, &body)?;
    let (model, suffix) = match named.split_once(SCRIPT_SUFFIX) {
        Some((model, suffix)) => (model, Some(suffix)),
        None => (named, None),
    };
    check_model_exists(server, model)?;
    if behaviour.is_strict {
        strict::check(&route.endpoint, model, &body)?;
    }

    let (schedule, seed) = schedule(server, request, suffix)?;
    let model = model.to_owned();
    let source = ReplySource::Generated { endpoint: route.endpoint, body };
    Ok(Prepared::Accepted(Box::new(AcceptedRequest { model, schedule, seed, source })))
}

/// Returns the model name, including any script suffix. It comes from an Azure deployment, a Google or Amazon path, or
/// the body. Only Azure accepts a name in both the path and the body.
fn requested_model<'a>(route: &'a Route, body: &'a Value) -> Result<&'a str, ApiError> {
    let in_body = body["model"].as_str();
    if route.model.is_some() && in_body.is_some() {
        return Err(ApiError::field("model", "no model in the body, because the path has one"));
    }
    if let Some(in_path) = route.deployment.as_deref().or(route.model.as_deref()) {
        return Ok(in_path);
    }
    in_body.filter(|model| !model.is_empty()).ok_or_else(|| ApiError::field("model", "the name of a model"))
}

/// Returns the response to a model list or model lookup, or `None` for other endpoints.
fn models_response(server: &Server, route: &Route) -> Result<Option<Bytes>, ApiError> {
    let default = ["simulated-model".to_owned()];
    let names = server.behaviour.models.as_deref().unwrap_or(&default);
    let created_s = server.started_unix_s;
    let response = if route.endpoint == Endpoint::Models {
        match route.dialect {
            Dialect::OpenAi | Dialect::Cohere => openai::models(names, created_s),
            Dialect::Anthropic => anthropic::models(names),
            // Amazon lists models through a different API.
            Dialect::Gemini | Dialect::Amazon => gemini::models(names),
        }
    } else if let Endpoint::Model(name) = &route.endpoint {
        check_model_exists(server, name)?;
        match route.dialect {
            Dialect::OpenAi | Dialect::Cohere => openai::model(name, created_s),
            Dialect::Anthropic => anthropic::model(name),
            Dialect::Gemini | Dialect::Amazon => gemini::model(name),
        }
    } else {
        return Ok(None);
    };
    Ok(Some(Bytes::from(response.to_string())))
}

fn check_model_exists(server: &Server, model: &str) -> Result<(), ApiError> {
    match &server.behaviour.models {
        Some(models) if !models.iter().any(|known| known == model) => {
            let message = format!("The model {model:?} does not exist. Available models: {models:?}");
            Err(ApiError::new(StatusCode::NOT_FOUND, message).code("model_not_found"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Returns the request's schedule and seed. The script comes from the header, the model suffix or the server, in
/// that order.
fn schedule(
    server: &Server,
    request: &RecordedRequest,
    suffix: Option<&str>,
) -> Result<(Arc<Schedule>, u64), ApiError> {
    let seed = server.behaviour.generation.seed;
    let header = request.headers.get(SCRIPT_HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let Some(text) = header.as_deref().or(suffix) else { return Ok((server.schedule(), seed)) };
    let script = text.parse::<Script>().map_err(|error| ApiError::bad_request(error.to_string()))?;
    // A request's own script starts afresh, so its seed includes the request's number to vary the random steps.
    Ok((Arc::new(Schedule::new(script)), mix(seed, request.number)))
}

fn parse_json_object(body: &[u8]) -> Result<Value, ApiError> {
    match serde_json::from_slice(body) {
        Ok(Value::Object(object)) => Ok(Value::Object(object)),
        Ok(_) => Err(ApiError::bad_request("the body: expected a JSON object")),
        Err(error) => Err(ApiError::bad_request(format!("the body is not valid JSON: {error}"))),
    }
}
