//! Runs one `response.create` through the pipeline, and turns its server-sent events into messages. A *turn* is one
//! such request with its response, and a *lane* is the sequence of turns that have the same `stream_id`.

use std::sync::Arc;

use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::json;
use tokio::sync::mpsc;
use tollgate_api::error::ApiError;
use tollgate_api::sse::Splitter;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::pools::Permit;
use tollgate_pipeline::refusal::Refusal;
use tollgate_runtime::clock;
use tollgate_telemetry::context::RequestContext;

use super::history::{Conversation, History, LOCAL_PREFIX, PREVIOUS};
use super::{Create, Lane, OPERATION};
use crate::websocket::client::Client;
use crate::websocket::event::{Failure, Object};

/// What a turn reports to its connection.
pub(super) enum Output {
    Event(String),
    /// The conversation so far, for later turns to continue. It is sent before the response's final event, so that the
    /// connection has it by the time the client can refer to it.
    History(History),
    /// The turn has failed to continue the response with this ID, so the connection forgets that history.
    Evict(Lane, String),
    /// The turn is over. The failure, if any, has yet to be sent to the client.
    Ended(Lane, Option<Failure>),
}

/// A running turn.
pub(super) struct Turn<'a> {
    client: &'a Client,
    lane: Lane,
    outputs: mpsc::Sender<Output>,
    /// The turn's input and the memory that accounts for it, until the response ends.
    conversation: Option<(Conversation, Permit)>,
    /// Whether the request lets the provider store the response. A stored response needs no history here.
    may_be_stored: bool,
    status: Status,
    /// The output items that the response has finished so far.
    items: Vec<Object>,
    /// The stream's last `error` event. It is held back until the stream ends, because `response.failed` may follow,
    /// and a turn must have only one final event.
    held_error: Option<Failure>,
}

/// Whether the client has been sent the response's final event, and which.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    /// No final event yet.
    Unfinished,
    /// `response.completed` or `response.incomplete`.
    Succeeded,
    /// `response.failed`.
    Failed,
}

impl<'a> Turn<'a> {
    pub(super) fn new(client: &'a Client, lane: Lane, outputs: mpsc::Sender<Output>) -> Self {
        Self {
            client,
            lane,
            outputs,
            conversation: None,
            may_be_stored: false,
            status: Status::Unfinished,
            items: Vec::new(),
            held_error: None,
        }
    }

    /// Runs the turn to its end. `previous` is the history that it continues.
    pub(super) async fn run(mut self, create: Create, previous: Option<Arc<History>>) {
        let mut context = self.client.context(OPERATION);
        let continued_id: Option<String> = create.request.get(PREVIOUS);
        let failure = match self.start(create, previous, &mut context).await {
            Ok(response) => {
                self.relay(context.finish(response).into_body()).await;
                self.take_stream_failure()
            }
            Err(refusal) => Some(Failure::of_turn(refusal, context)),
        };
        if self.status != Status::Succeeded
            && let Some(id) = continued_id
        {
            self.send(Output::Evict(self.lane.clone(), id)).await;
        }
        self.send(Output::Ended(self.lane.clone(), failure)).await;
    }

    /// The error to send after the stream has ended. `None` if the client already has a final event.
    fn take_stream_failure(&mut self) -> Option<Failure> {
        if self.status != Status::Unfinished {
            return None;
        }
        let message = "the backend's stream ended before the response did";
        let ended_early = || Failure::with_code(StatusCode::BAD_GATEWAY, "upstream_error", message);
        Some(self.held_error.take().unwrap_or_else(ended_early))
    }

    /// Builds the HTTP request from the event and the history, and returns the streamed response.
    async fn start(
        &mut self,
        mut create: Create,
        previous: Option<Arc<History>>,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let request = &mut create.request;
        // A warmup calls no model. It only records its input, so that a later turn can continue from it.
        let is_warmup = request.get("generate") == Some(false);
        request.remove("generate");
        self.may_be_stored = !is_warmup && request.get("store") != Some(false);
        // The earlier items are copied into the conversation, and from there into the request.
        create.memory.grow(2 * previous.as_ref().map_or(0, |history| history.bytes()))?;
        let is_continued = previous.is_some();
        let conversation = Conversation::expand(request, previous.as_deref())?;
        let body = request.to_json().into();
        // After `expand`, this can only name a response that the provider has stored.
        let stored_id = request.get::<String>(PREVIOUS);
        let mut memory = create.memory;
        // Only the conversation is kept while the response streams, so free the rest and shrink the memory permit.
        drop((create.request, previous));
        memory.shrink_to(conversation.bytes());
        self.conversation = Some((conversation, memory));

        let authorized = match self.client.authorize(body, context).await {
            // The event itself was within the limit, or it would not have been read.
            Err(Refusal::TooLarge { limit }) if is_continued => Err(Refusal::ConversationTooLong { limit }),
            result => result,
        }?;
        if is_warmup {
            context.operation = "responses_warmup";
            return Ok(warmup_response(authorized.call().model.name()));
        }
        let response = authorized.call_model(context).await;
        response.map_err(|refusal| match stored_id {
            // Report the missing response as an unknown object, because only that error makes a client send its history
            // again after it has reconnected.
            Some(id) if is_previous_missing(&refusal) => Refusal::unknown_object(&id, Some(PREVIOUS)),
            Some(_) | None => refusal,
        })
    }

    /// Reads the body to its end, which settles the turn. The pipeline limits the size of an event.
    async fn relay(&mut self, mut body: ResponseBody) {
        let mut events = Splitter::new();
        while let Some(Ok(frame)) = body.frame().await {
            let Ok(chunk) = frame.into_data() else { continue };
            // The position in `chunk`, which `next` advances.
            let mut at = 0;
            while let Ok(Some(event)) = events.next(&chunk, &mut at) {
                self.on_event(&event.data).await;
            }
        }
    }

    /// Passes one server-sent event to the client, and records what it says about the response.
    async fn on_event(&mut self, data: &[u8]) {
        let Ok(mut event) = serde_json::from_slice::<Object>(data) else { return };
        // After the final event, the client would take any other for an event of its next turn.
        if self.status != Status::Unfinished {
            return;
        }
        match event.get::<String>("type").as_deref() {
            Some("error") | None => {
                self.held_error = Some(Failure::new(&ApiError::from_event(data)));
                return;
            }
            Some("response.output_item.done") => self.items.extend(event.get::<Object>("item")),
            Some("response.completed" | "response.incomplete") => {
                self.status = Status::Succeeded;
                if let Some(history) = event.get("response").and_then(|response| self.take_history(&response))
                {
                    self.send(Output::History(history)).await;
                }
            }
            Some("response.failed") => self.status = Status::Failed,
            Some(_) => {}
        }
        if let Some(lane) = &self.lane {
            event.set("stream_id", lane);
        }
        self.send(Output::Event(event.to_json())).await;
    }

    /// The conversation including `response`. Returns `None` if the provider has stored the response.
    fn take_history(&mut self, response: &Object) -> Option<History> {
        let is_stored = self.may_be_stored && response.get("store") != Some(false);
        // The turn's memory permit is released, because `into_history` takes one of its own.
        let (mut conversation, _) = self.conversation.take()?;
        if is_stored {
            return None;
        }

        let mut items = std::mem::take(&mut self.items);
        if items.is_empty() {
            items = response.get("output").unwrap_or_default();
        }
        conversation.extend(items);
        conversation.into_history(self.lane.clone(), response.get("id")?, &self.client.handshake.memory)
    }

    async fn send(&self, output: Output) {
        let _the_connection_outlives_its_turns = self.outputs.send(output).await;
    }
}

/// Whether a refusal means that the backend does not have the response that the turn continues.
fn is_previous_missing(refusal: &Refusal) -> bool {
    if let Refusal::Untranslatable(error) = refusal {
        return error.param.as_deref() == Some(PREVIOUS);
    }
    matches!(refusal, Refusal::Upstream { status: StatusCode::NOT_FOUND, .. })
}

/// The stream for `generate: false`: an empty response that a later turn can continue.
fn warmup_response(model: &str) -> Response<ResponseBody> {
    let id = format!("{LOCAL_PREFIX}{:032x}", rand::random::<u128>());
    let now_s = clock::unix_ms() / 1_000;
    let mut response = tollgate_api::exchange::empty_response(&id, model, now_s);
    let events = [(0, "response.created", "in_progress"), (1, "response.completed", "completed")];
    let events = events.map(|(number, kind, status)| {
        response["status"] = status.into();
        response["completed_at"] = (status == "completed").then_some(now_s).into();
        format!("data: {}\n\n", json!({"type": kind, "sequence_number": number, "response": response})).into()
    });
    Response::new(ResponseBody::from_chunks(events.into()))
}
