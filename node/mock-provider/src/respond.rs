//! Handles one request, from reading its body to sending the response headers.
//!
//! A request is tried in this order: as a control request, a billing report, a request for a stored object, and a model
//! request. For the last, a *script* decides whether the request succeeds or how it fails. A *fault* is a failure in
//! the middle of a response. A *tracker* counts one request in the server's statistics and on its bill.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use serde_json::Value;

use super::bill::{Origin, Provider};
use super::connection::ResetFlag;
use super::error::{ApiError, html};
use super::generate::GenerationOptions;
use super::generate::Usage;
use super::hidden_work::insert_silence;
use super::playback::{Playback, PlaybackConfig};
use super::prepare::{AcceptedRequest, Prepared, ReplySource, prepare};
use super::reply::{HandlerContext, Payload, Reply, ResponseMeta};
use super::response_body::ResponseBody;
use super::route::{Dialect, Endpoint};
use super::script::{Action, FaultKind, ResponseOptions};
use super::server::Server;
use super::stats::{Outcome, RecordedRequest, RequestTracker};
use super::text::{fingerprint, mix};
use super::{
    accounts, anthropic, bedrock, cohere, control, count_tokens, embeddings, gemini, openai, reports, route,
    throttle, typesafe,
};

const MAX_BODY_BYTES: usize = 64 << 20;
/// The stats key for requests whose model could not be determined.
const NO_MODEL: &str = "-";
const JSON: &str = "application/json";

/// Handles a request. An error closes the connection without a response.
pub(crate) async fn respond(
    server: Arc<Server>,
    reset_flag: ResetFlag,
    request: Request<Incoming>,
) -> io::Result<Response<ResponseBody>> {
    let (head, body) = request.into_parts();
    if let Some((status, body)) = control::handle(&server, &head.method, &head.uri) {
        return Ok(plain(status, JSON, body));
    }

    let (body, too_long) = match Limited::new(body, MAX_BODY_BYTES).collect().await {
        Ok(body) => (body.to_bytes(), None),
        Err(error) if error.is::<LengthLimitError>() => {
            let error = ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "the body is over 64 MiB");
            (Bytes::new(), Some(error))
        }
        Err(error) => return Err(io::Error::other(error)),
    };
    let request = Arc::new(RecordedRequest {
        number: server.next_request_number.fetch_add(1, Relaxed),
        at_ms: u64::try_from(server.started.elapsed().as_millis()).unwrap_or(u64::MAX),
        method: head.method,
        uri: head.uri,
        version: head.version,
        headers: head.headers,
        body,
    });

    if let Some((status, body)) = server.bill.as_ref().and_then(|bill| reports::respond(bill, &request)) {
        let mut response = plain(status, JSON, body.to_string().into());
        if status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(http::header::RETRY_AFTER, HeaderValue::from(1));
        }
        return Ok(response);
    }

    server.stats.record(request.clone());
    let exchange = Exchange { server: &server, request: &request, reset_flag };
    if let Some(result) = exchange.stored_object() {
        return Ok(exchange.stored_object_response(result));
    }

    let prepared = match too_long {
        Some(error) => Err(error),
        None => prepare(&server, &request),
    };
    match prepared {
        Ok(Prepared::Models(body)) => Ok(plain(StatusCode::OK, JSON, body)),
        Ok(Prepared::Accepted(accepted)) => exchange.run_script(*accepted).await,
        Err(error) => {
            server.stats.track(NO_MODEL).end(Outcome::Failed);
            Ok(exchange.refusal(&error))
        }
    }
}

/// One request, and the state needed to respond to it.
struct Exchange<'a> {
    server: &'a Server,
    request: &'a RecordedRequest,
    /// Setting this makes the connection end with a TCP reset.
    reset_flag: ResetFlag,
}

impl Exchange<'_> {
    /// Responds to a request about stored objects. Returns `None` for other paths.
    fn stored_object(&self) -> Option<Result<Bytes, ApiError>> {
        let accounts = self.server.accounts.as_ref()?;
        let batch =
            self.server.batches.respond(accounts, self.request, &|path, body| self.run_in_batch(path, body));
        batch.or_else(|| accounts.respond(self.request))
    }

    fn stored_object_response(&self, result: Result<Bytes, ApiError>) -> Response<ResponseBody> {
        let mut response = match result {
            Ok(body) => plain(StatusCode::OK, JSON, body),
            Err(error) => self.refusal(&error),
        };
        // Google's resumable upload takes two requests. The first gets the URL, and the second the final status.
        let url = accounts::upload_url(self.request).and_then(|url| HeaderValue::try_from(url).ok());
        if let Some(url) = url {
            response.headers_mut().insert("x-goog-upload-url", url);
        }
        if self.request.uri.query().is_some_and(|query| query.starts_with("upload_id=")) {
            response.headers_mut().insert("x-goog-upload-status", HeaderValue::from_static("final"));
        }
        response
    }

    /// Counts and bills the input of a request.
    fn record_input(&self, tracker: &mut RequestTracker, model: &str, usage: &Usage, is_batch: bool) {
        tracker.record_input(usage);

        let Some(bill) = &self.server.bill else { return };
        let provider = if self.request.uri.path().contains("/messages") {
            Provider::Anthropic
        } else {
            Provider::OpenAi
        };
        let origin = Origin { provider: Some(provider), is_batch };
        tracker.meter = Some(bill.open(reports::key_of(self.request), model, origin, usage));
    }

    /// Runs and bills one request of a batch, with the headers of the request that creates the batch.
    fn run_in_batch(&self, path: &str, body: &Value) -> Result<Value, ApiError> {
        let invalid = || ApiError::bad_request("invalid request in a batch");
        let uri = path.parse().map_err(|_| invalid())?;
        let body = body.to_string().into();
        let method = self.request.method.clone();
        let headers = self.request.headers.clone();
        let request = RecordedRequest { method, uri, headers, body, ..*self.request };
        let Prepared::Accepted(accepted) = prepare(self.server, &request)? else { return Err(invalid()) };
        let exchange =
            Exchange { server: self.server, request: &request, reset_flag: self.reset_flag.clone() };
        let reply = exchange.reply(&accepted, &accepted.schedule.script.options)?;
        let Payload::Json(response) = &reply.payload else { return Err(invalid()) };
        let mut tracker = self.server.stats.track(&accepted.model);
        self.record_input(&mut tracker, &accepted.model, &reply.usage, true);
        tracker.record_output(&reply.usage);
        tracker.end(Outcome::Completed);
        serde_json::from_slice(response).map_err(|_| invalid())
    }

    /// Takes the script's next action for the request: responds normally, or fails in the scripted way.
    async fn run_script(&self, accepted: AcceptedRequest) -> io::Result<Response<ResponseBody>> {
        let options = accepted.schedule.script.options.clone();
        let mut tracker = self.server.stats.track(options.counted_as.as_ref().unwrap_or(&accepted.model));
        let fault = match accepted.schedule.next(accepted.seed) {
            Action::Respond => None,
            Action::Fault(fault) => Some(*fault),
            Action::Drop => {
                tracker.end(Outcome::Failed);
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            // The tracker stays alive until the client disconnects.
            Action::Hang => std::future::pending().await,
            Action::Refuse(refusal) => {
                self.delay(&options, Duration::ZERO).await;
                tracker.end(Outcome::Failed);
                return Ok(self.refusal(&ApiError::scripted(refusal)));
            }
            Action::Html(status) => {
                self.delay(&options, Duration::ZERO).await;
                tracker.end(Outcome::Failed);
                return Ok(plain(*status, "text/html", html(*status)));
            }
        };

        let throttled = self.reply(&accepted, &options).and_then(|reply| {
            let headers = self.apply_rate_limit(&accepted, &options, &reply.usage)?;
            Ok((headers, reply))
        });
        let (headers, reply) = match throttled {
            Ok(headers_and_reply) => headers_and_reply,
            Err(error) => {
                tracker.end(Outcome::Failed);
                return Ok(self.refusal(&error));
            }
        };

        self.record_input(&mut tracker, &accepted.model, &reply.usage, false);
        // Some providers finish and bill a response even if the client disconnects.
        if options.ignores_disconnect {
            tracker.bill_in_advance(&reply.usage);
        }
        let config = PlaybackConfig {
            tracker,
            reset_flag: self.reset_flag.clone(),
            token_interval: self.server.behaviour.token_interval,
            options,
            fault,
        };
        let mut response = self.send(reply, config).await;
        response.headers_mut().extend(headers);
        Ok(response)
    }

    /// Applies `--rate-limit`, and returns the response's rate limit headers. Prebuilt replies are exempt.
    fn apply_rate_limit(
        &self,
        accepted: &AcceptedRequest,
        options: &ResponseOptions,
        usage: &Usage,
    ) -> Result<Vec<(HeaderName, HeaderValue)>, ApiError> {
        let ReplySource::Generated { body, .. } = &accepted.source else {
            return Ok(Vec::new());
        };
        let behaviour = &self.server.behaviour;
        let output = u32::try_from(usage.output).unwrap_or(u32::MAX);
        let duration =
            options.latency.unwrap_or(behaviour.latency) + behaviour.token_interval.saturating_mul(output);
        throttle::apply(self.server, body, usage, duration)
    }

    /// Builds the whole reply, without sending or counting it.
    fn reply(&self, accepted: &AcceptedRequest, options: &ResponseOptions) -> Result<Reply, ApiError> {
        let (endpoint, body) = match &accepted.source {
            ReplySource::Prebuilt(reply) => return Ok(reply.clone()),
            ReplySource::Generated { endpoint, body } => (endpoint, body),
        };
        let generation = GenerationOptions {
            tokens: options.tokens.unwrap_or(self.server.behaviour.generation.tokens),
            hidden: options.hidden,
            ..self.server.behaviour.generation
        };
        let context = HandlerContext {
            body,
            model: &accepted.model,
            fingerprint: fingerprint(&self.request.body),
            generation: &generation,
            meta: ResponseMeta {
                number: self.request.number,
                created_s: self.server.started_unix_s + self.request.at_ms / 1000,
            },
            cache: &self.server.cache,
        };
        if let Some(accounts) = &self.server.accounts {
            accounts.check(self.request, body)?;
        }

        match endpoint {
            Endpoint::Chat => openai::chat::reply(&context),
            Endpoint::Completions => openai::completions::reply(&context),
            Endpoint::Embeddings => openai::embeddings::reply(&context),
            Endpoint::Embed(api) => embeddings::reply(&context, *api),
            Endpoint::Responses => {
                let mut reply = openai::responses::reply(&context)?;
                if let Some(accounts) = &self.server.accounts {
                    accounts.store_response(self.request, body, &mut reply);
                }
                Ok(reply)
            }
            Endpoint::Rerank => cohere::reply(&context),
            Endpoint::CohereChat => cohere::chat::reply(&context),
            Endpoint::Images => openai::images::generation(&context),
            Endpoint::ImageEdits => openai::images::edit(&context),
            Endpoint::ImageVariations => openai::images::variation(&context),
            Endpoint::Speech => openai::audio::speech(&context),
            Endpoint::Transcriptions => openai::audio::transcription(&context),
            Endpoint::Translations => openai::audio::translation(&context),
            Endpoint::SystemOne => typesafe::reply(&context),
            Endpoint::InputTokens => openai::count_tokens::input_tokens(&context),
            Endpoint::Tokenize => openai::count_tokens::tokenize(&context),
            Endpoint::CountContents => count_tokens::google(&context),
            Endpoint::CountConverse => count_tokens::amazon(&context),
            Endpoint::Messages => anthropic::reply(&context),
            Endpoint::CountTokens => anthropic::count_tokens(&context),
            Endpoint::Generate { stream } => gemini::reply(&context, *stream),
            Endpoint::Converse { stream } => bedrock::reply(&context, *stream),
            Endpoint::Invoke { stream: false } if context.model.contains("embed") => {
                embeddings::invoke(&context)
            }
            Endpoint::Invoke { stream } => bedrock::invoke(&context, *stream),
            // Not reached: `prepare` responds to these endpoints.
            Endpoint::Models | Endpoint::Model(_) => {
                Err(ApiError::new(StatusCode::NOT_FOUND, "no such path"))
            }
        }
    }

    /// Sends a reply at the configured rate, with the fault in `config`, if any.
    async fn send(&self, reply: Reply, mut config: PlaybackConfig) -> Response<ResponseBody> {
        let (bytes, content_type) = match reply.payload {
            Payload::Events(mut events) => {
                // Hidden reasoning takes time, during which the stream sends nothing.
                insert_silence(&mut events, reply.usage.silent);
                self.delay(&config.options, Duration::ZERO).await;
                let content_type = events.content_type;
                let body = ResponseBody::Playback(Box::new(Playback::events(events, config)));
                return self.ok(content_type, body);
            }
            Payload::Json(bytes) => (bytes, JSON),
            Payload::Text(bytes) => (bytes, "text/plain; charset=utf-8"),
        };
        let output = u32::try_from(reply.usage.output).unwrap_or(u32::MAX);
        self.delay(&config.options, config.token_interval.saturating_mul(output)).await;
        // A body that is not streamed has no events, so each fault takes another form here.
        match config.fault.map(|fault| fault.kind) {
            Some(FaultKind::Error) => {
                config.tracker.end(Outcome::Failed);
                self.refusal(&ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "simulated failure"))
            }
            // Half of the body is sent as if it were complete, so it is not valid JSON.
            Some(FaultKind::Garbage) => {
                config.tracker.record_output(&reply.usage);
                config.tracker.end(Outcome::Failed);
                let half = bytes.slice(..bytes.len() / 2);
                self.ok(content_type, ResponseBody::Plain(Full::new(half)))
            }
            // The normal case: no fault, and the body is sent in one piece.
            None if config.options.chunk_bytes.is_none() => {
                let body = ResponseBody::Complete { bytes, usage: reply.usage, tracker: config.tracker };
                let mut response = self.ok(content_type, body);
                if self.dialect() == Dialect::Amazon {
                    let name = HeaderName::from_static("x-amzn-bedrock-input-token-count");
                    response.headers_mut().insert(name, reply.usage.input.into());
                }
                response
            }
            Some(FaultKind::Reset | FaultKind::Cut | FaultKind::Stall) | None => {
                let playback = Playback::in_halves(&bytes, &reply.usage, config);
                let mut response = self.ok(content_type, ResponseBody::Playback(Box::new(playback)));
                response.headers_mut().insert(CONTENT_LENGTH, bytes.len().into());
                response
            }
        }
    }

    /// Sleeps for the configured time to first byte, plus `extra`.
    async fn delay(&self, options: &ResponseOptions, extra: Duration) {
        let delay = options.latency.unwrap_or(self.server.behaviour.latency) + extra;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    fn ok(&self, content_type: &'static str, body: ResponseBody) -> Response<ResponseBody> {
        let mut response = Response::new(body);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        self.add_request_id(&mut response);
        response
    }

    fn refusal(&self, error: &ApiError) -> Response<ResponseBody> {
        let body = error.body(self.dialect(), &self.request_id());
        let mut response = plain(error.status, JSON, body);
        response.headers_mut().extend(error.headers.iter().cloned());
        if self.dialect() == Dialect::Amazon {
            let kind = HeaderValue::from_static(super::error::amazon_type(error.status.as_u16()));
            response.headers_mut().insert(HeaderName::from_static("x-amzn-errortype"), kind);
        }
        self.add_request_id(&mut response);
        response
    }

    fn add_request_id(&self, response: &mut Response<ResponseBody>) {
        let name = match self.dialect() {
            Dialect::OpenAi => HeaderName::from_static("x-request-id"),
            Dialect::Anthropic => HeaderName::from_static("request-id"),
            Dialect::Gemini => HeaderName::from_static("x-goog-request-id"),
            Dialect::Cohere => HeaderName::from_static("x-debug-trace-id"),
            Dialect::Amazon => HeaderName::from_static("x-amzn-requestid"),
        };
        let id = self.request_id().parse().expect("a hex request id is a valid header value");
        response.headers_mut().insert(name, id);
    }

    fn dialect(&self) -> Dialect {
        let request = self.request;
        route::infer_dialect(self.server.behaviour.dialects, request.uri.path(), &request.headers)
    }

    fn request_id(&self) -> String {
        format!("req_{:016x}", mix(self.server.behaviour.generation.seed, self.request.number))
    }
}

fn plain(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::Plain(Full::new(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
