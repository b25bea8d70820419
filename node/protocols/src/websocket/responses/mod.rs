//! The Responses API over WebSocket. Each `response.create` becomes a streamed HTTP call, so any backend can serve it.
//!
//! A *turn* is one `response.create` with its response, and a `stream_id` names a *lane*. The turns of one lane run in
//! order, and different lanes run concurrently.

mod history;
mod turn;

use std::collections::VecDeque;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tollgate_pipeline::pools::Permit;
use tollgate_pipeline::refusal::Refusal;
use tollgate_runtime::compute::Effort;

use super::client::Client;
use super::event::{self, Failure, Object, invalid};
use super::socket::{Input, Socket};
use history::{Histories, PREVIOUS};
use turn::{Output, Turn};

/// The max number of running and waiting turns on one connection.
const MAX_TURNS: usize = 32;
/// The max length of a `stream_id`.
const MAX_LANE_BYTES: usize = 256;
/// The max number of events that wait for the client. Turns stop reading from their backends beyond that.
const MAX_QUEUED_EVENTS: usize = 16;
const OPERATION: &str = tollgate_api::endpoint::Endpoint::Responses.operation();

/// A `stream_id`, or `None` for the default lane.
type Lane = Option<String>;

/// A `response.create` event without its WebSocket fields.
struct Create {
    lane: Lane,
    request: Object,
    /// Accounts for the parsed event, and later for the conversation that the turn keeps.
    memory: Permit,
}

/// The state of one client's connection.
struct Connection<'a> {
    client: &'a Client,
    socket: Socket,
    waiting: VecDeque<Create>,
    /// The lanes that have a running turn.
    running: Vec<Lane>,
    /// The conversations that later turns can continue, and that no provider stores.
    histories: Histories,
    /// The error that closes the connection when no turn runs any more.
    ending: Option<Failure>,
}

/// Serves a connection until it closes. Dropping a turn has the effect of an HTTP client's disconnect.
pub(super) async fn serve(client: &Client, socket: Socket) {
    let mut connection = Connection {
        client,
        socket,
        waiting: VecDeque::new(),
        running: Vec::new(),
        histories: Histories::default(),
        ending: None,
    };
    let (sender, mut outputs) = mpsc::channel(MAX_QUEUED_EVENTS);
    let mut turns = FuturesUnordered::new();

    let failure = loop {
        while let Some(create) = connection.next_turn() {
            let previous = connection.histories.find(&create.request);
            turns.push(Turn::new(client, create.lane.clone(), sender.clone()).run(create, previous));
        }
        if connection.running.is_empty() && connection.ending.is_some() {
            break connection.ending.take();
        }
        tokio::select! {
            // This only drives the turns. They report through `outputs`.
            Some(()) = turns.next() => {}
            Some(output) = outputs.recv() => connection.apply(output).await,
            input = connection.socket.next() => match input {
                Input::Text(text) => connection.enqueue(&text).await,
                Input::Tick => connection.check().await,
                Input::Ending(failure) => _ = connection.ending.get_or_insert(failure),
                Input::Gone(failure) => break failure,
            },
        }
    };
    drop(turns);
    connection.socket.close(failure).await;
}

impl Connection<'_> {
    /// Takes the first waiting turn whose lane is free.
    fn next_turn(&mut self) -> Option<Create> {
        if self.ending.is_some() {
            return None;
        }
        let at = self.waiting.iter().position(|create| !self.running.contains(&create.lane))?;
        let create = self.waiting.remove(at)?;
        self.running.push(create.lane.clone());
        Some(create)
    }

    /// Queues the turn that a client's message requests, or reports why it cannot run.
    async fn enqueue(&mut self, text: &str) {
        let mut lane = None;
        let memory = match self.client.handshake.memory_to_parse(text.as_bytes()).await {
            Ok(memory) => memory,
            // Without parsing the event, its lane is not known, so all lanes must learn of the failure.
            Err(refusal) => {
                let failure = Failure::of_turn(refusal, self.client.context(OPERATION));
                self.report(failure.closing(CloseCode::Again), None).await;
                return;
            }
        };

        let parsed = memory.owner().run_sized(Effort::Parse, text.len(), || parse(text, &mut lane)).await;
        let failure = match parsed {
            Ok(request) if self.waiting.len() + self.running.len() < MAX_TURNS => {
                self.waiting.push_back(Create { lane, request, memory });
                return;
            }
            Ok(_) => {
                let message = format!("a connection can have at most {MAX_TURNS} unfinished responses");
                Failure::with_code(StatusCode::TOO_MANY_REQUESTS, "websocket_stream_limit_reached", message)
            }
            Err(refusal) => Failure::of_turn(refusal, self.client.context(OPERATION)),
        };
        // A turn that is refused counts as failed, so the history that it would have continued is forgotten.
        if let Some(id) = Object::parse_event(text).ok().and_then(|(_, event)| event.get::<String>(PREVIOUS))
        {
            self.histories.evict(&lane, &id);
        }
        self.report(failure, lane).await;
    }

    /// Handles one output of a running turn.
    async fn apply(&mut self, output: Output) {
        match output {
            Output::Event(text) => self.socket.send(text).await,
            Output::History(history) => self.histories.insert(history),
            Output::Evict(lane, id) => self.histories.evict(&lane, &id),
            Output::Ended(lane, failure) => {
                self.running.retain(|running| *running != lane);
                if let Some(failure) = failure {
                    self.report(failure, lane).await;
                }
            }
        }
    }

    /// Sends an error to the client. One that closes the connection is held back until the running turns have ended.
    async fn report(&mut self, mut failure: Failure, lane: Lane) {
        if let Some(lane) = lane {
            failure.event["stream_id"] = lane.into();
        }
        if failure.close.is_some() && self.ending.is_none() {
            self.ending = Some(failure);
        } else {
            self.socket.send(failure.event.to_string()).await;
        }
    }

    /// Runs once a second. Ends a connection that is idle, or whose credential is no longer valid, unless a turn is
    /// running.
    async fn check(&mut self) {
        self.socket.keep_alive().await;
        if !self.running.is_empty() {
            return;
        }
        self.ending = self.socket.idle_failure();
        if self.socket.is_check_due() {
            let mut context = self.client.context(OPERATION);
            match self.client.authenticate(&mut context).await {
                Err(refusal) if event::is_unauthenticated(&refusal) => {
                    self.ending = Some(Failure::of_turn(refusal, context));
                }
                // This was not a client's request, so it is not logged.
                Ok(()) | Err(_) => context.discard(),
            }
        }
    }
}

/// Returns the request of a `response.create` event. `lane` is set even if the event is refused.
fn parse(text: &str, lane: &mut Lane) -> Result<Object, Refusal> {
    let (kind, mut request) = Object::parse_event(text)?;
    *lane = request.get::<String>("stream_id").filter(|lane| lane.len() <= MAX_LANE_BYTES);
    if lane.is_none() && request.raw("stream_id").is_some() {
        return Err(invalid(
            "stream_id",
            format!("`stream_id` must be a string of at most {MAX_LANE_BYTES} bytes"),
        ));
    }
    if kind != "response.create" {
        // The error quotes only the start of the client's text.
        let kind: String = kind.chars().take(64).collect();
        return Err(invalid("type", format!("unsupported event type `{kind}`; expected `response.create`")));
    }
    if request.get("background") == Some(true) {
        return Err(invalid(
            "background",
            "background responses are not supported over WebSocket; use HTTP POST",
        ));
    }

    for name in ["type", "stream_id", "event_id"] {
        request.remove(name);
    }
    request.set("stream", &true);
    Ok(request)
}
