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
    /// A response about models, which is not counted or scripted.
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
    Preparer { server, request }.prepare()
}

struct Preparer<'a> {
    server: &'a Server,
    request: &'a RecordedRequest,
}

impl Preparer<'_> {
    fn prepare(&self) -> Result<Prepared, ApiError> {
        let Self { server, request } = self;
        let behaviour = &server.behaviour;
        let route = route::find(behaviour.dialects, &request.method, &request.uri, &request.headers)?;
        validate::check(behaviour.auth, &route, request.uri.path(), &request.headers)?;
        let is_bedrock = route.dialect == Dialect::Amazon || request.uri.path().contains("/openai/v1/");
        if let Some(key) = behaviour.aws_key.as_ref().filter(|_| is_bedrock) {
            key.check(request)?;
        }
        if let Some(list) = self.models_response(&route)? {
            return Ok(Prepared::Models(list));
        }
        let prebuilt = server.canned.as_ref().and_then(|canned| canned.find(&route.endpoint, &request.body));
        if let Some(reply) = prebuilt {
            let (schedule, seed) = self.schedule(None)?;
            return Ok(Prepared::Accepted(Box::new(AcceptedRequest {
                model: canned::MODEL.to_owned(),
                schedule,
                seed,
                source: ReplySource::Prebuilt(reply.clone()),
            })));
        }
        let body = match multipart::read(&request.headers, &request.body)? {
            Some(form) => form,
            None => parse_json_object(&request.body)?,
        };
        if route.dialect == Dialect::Anthropic {
            validate::check_sampling(&request.headers, &body)?;
            validate::check_version(&route, &body)?;
        }
        let named = match (route.deployment.as_ref().or(route.model.as_ref()), body["model"].as_str()) {
            (Some(_), Some(_)) if route.model.is_some() => {
                return Err(ApiError::field("model", "no model: the path names it"));
            }
            (Some(named), _) => named.as_str(),
            (None, Some(model)) if !model.is_empty() => model,
            (None, _) => return Err(ApiError::field("model", "the name of a model")),
        };
        let (model, suffix) = match named.split_once(SCRIPT_SUFFIX) {
            Some((model, suffix)) => (model, Some(suffix)),
            None => (named, None),
        };
        self.check_model_exists(model)?;
        if behaviour.is_strict {
            strict::check(&route.endpoint, model, &body)?;
        }
        let (schedule, seed) = self.schedule(suffix)?;
        Ok(Prepared::Accepted(Box::new(AcceptedRequest {
            model: model.to_owned(),
            schedule,
            seed,
            source: ReplySource::Generated { endpoint: route.endpoint, body },
        })))
    }

    /// Returns the response to a model list or model lookup, or `None` for other endpoints.
    fn models_response(&self, route: &Route) -> Result<Option<Bytes>, ApiError> {
        let default = ["simulated-model".to_owned()];
        let names = self.server.behaviour.models.as_deref().unwrap_or(&default);
        let created_s = self.server.started_unix_s;
        let response = match (&route.endpoint, route.dialect) {
            (Endpoint::Models, Dialect::OpenAi | Dialect::Cohere) => openai::models(names, created_s),
            (Endpoint::Models, Dialect::Anthropic) => anthropic::models(names),
            // Amazon lists models through a different API.
            (Endpoint::Models, Dialect::Gemini | Dialect::Amazon) => gemini::models(names),
            (Endpoint::Model(name), dialect) => {
                self.check_model_exists(name)?;
                match dialect {
                    Dialect::OpenAi | Dialect::Cohere => openai::model(name, created_s),
                    Dialect::Anthropic => anthropic::model(name),
                    Dialect::Gemini | Dialect::Amazon => gemini::model(name),
                }
            }
            (
                Endpoint::Chat
                | Endpoint::Completions
                | Endpoint::Embeddings
                | Endpoint::Embed(_)
                | Endpoint::Responses
                | Endpoint::Messages
                | Endpoint::CountTokens
                | Endpoint::Images
                | Endpoint::InputTokens
                | Endpoint::Tokenize
                | Endpoint::CountContents
                | Endpoint::CountConverse
                | Endpoint::Rerank
                | Endpoint::CohereChat
                | Endpoint::Speech
                | Endpoint::Transcriptions
                | Endpoint::Translations
                | Endpoint::ImageEdits
                | Endpoint::ImageVariations
                | Endpoint::SystemOne
                | Endpoint::Generate { .. }
                | Endpoint::Converse { .. }
                | Endpoint::Invoke { .. },
                _,
            ) => return Ok(None),
        };
        Ok(Some(Bytes::from(response.to_string())))
    }

    fn check_model_exists(&self, model: &str) -> Result<(), ApiError> {
        match &self.server.behaviour.models {
            Some(models) if !models.iter().any(|known| known == model) => {
                let message = format!("The model {model:?} does not exist, these do: {models:?}");
                Err(ApiError::new(StatusCode::NOT_FOUND, message).code("model_not_found"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the request's schedule and seed. The script comes from the header, the model suffix or the server, in
    /// that order.
    fn schedule(&self, suffix: Option<&str>) -> Result<(Arc<Schedule>, u64), ApiError> {
        let seed = self.server.behaviour.generation.seed;
        let header = match self.request.headers.get(SCRIPT_HEADER) {
            Some(value) => Some(String::from_utf8_lossy(value.as_bytes())),
            None => suffix.map(Into::into),
        };
        match header {
            None => Ok((self.server.schedule(), seed)),
            Some(text) => match text.parse::<Script>() {
                Ok(script) => Ok((Arc::new(Schedule::new(script)), mix(seed, self.request.number))),
                Err(error) => Err(ApiError::new(StatusCode::BAD_REQUEST, error.to_string())),
            },
        }
    }
}

fn parse_json_object(body: &[u8]) -> Result<Value, ApiError> {
    let bad_request = |message: String| ApiError::new(StatusCode::BAD_REQUEST, message);
    match serde_json::from_slice(body) {
        Ok(Value::Object(object)) => Ok(Value::Object(object)),
        Ok(_) => Err(bad_request("the body: expected a JSON object".to_owned())),
        Err(error) => Err(bad_request(format!("the body is not valid JSON: {error}"))),
    }
}
