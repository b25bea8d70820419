//! Streams one server's response to the client, and decides from its messages whether the call is charged.
//!
//! A *stateless* client has no session. If a server needs its input, the call takes several *rounds*: each but the last
//! ends with `input_required`, and the client then repeats the request with the input.

use std::sync::Arc;

use futures_util::StreamExt as _;
use http_body_util::BodyExt as _;
use serde_json::value::RawValue;
use tollgate_api::mcp::{Block, EventCursor, LISTEN, Message, Outcome, REFUSED, Relay};
use tollgate_telemetry::context::EndReason;

use super::broker::{Event, Events, QuestionId};
use super::link::Link;
use super::response::{failure_event, sse_event};
use super::response_stream::{Chunk, McpStream, Sink};
use super::transport::Failure;
use super::watchdog;
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::driver::Watched;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::{AttemptState, Charge};

/// A response extension with the error code of a complete response, or `None` if the response is no error.
#[derive(Clone)]
pub(crate) struct ServerError(pub(crate) Option<String>);

/// A response on its way to the client.
pub(crate) struct Relayed {
    link: Link,
    /// Rewrites the server's messages for the client, and tracks the call's outcome.
    pub(super) relay: Relay,
    /// The last event ID, with which the client can resume the stream.
    cursor: EventCursor,
    /// `None` for a resumed stream.
    request: Option<RequestHead>,
}

/// What is kept of the client's request.
struct RequestHead {
    method: String,
    id: Box<RawValue>,
}

impl Relayed {
    pub(super) fn new(link: &Link, request: Option<&Message>) -> Self {
        let relay = link.relay(request.map_or("", Message::method), None);
        let request = request.map(|request| RequestHead {
            method: request.method().to_owned(),
            id: request.id_or_null().to_owned(),
        });
        Self {
            link: link.clone(),
            relay,
            cursor: EventCursor { is_response: true, ..EventCursor::default() },
            request,
        }
    }

    /// The method of the client's request. It is empty for a resumed stream.
    fn method(&self) -> &str {
        self.request.as_ref().map_or("", |request| &request.method)
    }

    /// Whether the stream answers a call, as opposed to being a resumed stream or a `subscriptions/listen`.
    fn is_call(&self) -> bool {
        !matches!(self.method(), "" | LISTEN)
    }

    /// Whether the server's final response has not been relayed yet.
    fn awaits_response(&self) -> bool {
        matches!(self.relay.outcome, Outcome::Pending | Outcome::Running)
    }

    /// Replaces the relay with one whose task IDs name `node`, which holds the connection to the server. This resets
    /// the relay's state, so it must precede the server's first message.
    pub(super) fn set_node(&mut self, node: u64) {
        self.relay = self.link.relay(self.method(), Some(node));
    }

    /// Relays a server's event stream.
    pub(super) fn stream_body(self, mut body: PermitBody) -> McpStream {
        self.stream(|mut this, out| async move {
            // This chunk has no bytes. It reports the charge before the server has sent anything.
            out.send(this.chunk(Vec::new())).await;
            while let Some(Ok(frame)) = body.frame().await {
                let chunk = frame.into_data().unwrap_or_default();
                let mut bytes = Vec::new();
                if let Err(malformed) = this.relay.feed(&chunk, &mut this.cursor, &mut bytes) {
                    return out.send(this.failure(Failure::Invalid(malformed.message))).await;
                }
                out.send(this.chunk(bytes)).await;
            }
            // The stream has ended. If a call still lacks its response, report a failure, unless the client has an
            // event ID with which it can resume the stream.
            let can_resume = !this.cursor.last_ids.is_empty();
            if this.is_call() && this.awaits_response() && !can_resume {
                out.send(
                    this.failure(Failure::Interrupted("the stream ended without a response".to_owned())),
                )
                .await;
            }
        })
    }

    /// Relays the events of a connection, up to the response.
    pub(super) fn stream_events(self, mut events: Events) -> McpStream {
        self.stream(|mut this, out| async move {
            while let Some(event) = events.next().await {
                let mut bytes = Vec::new();
                match event {
                    Event::Failed(failure) => return out.send(this.failure(failure)).await,
                    Event::Ready(node) => this.set_node(node),
                    Event::Sessionless | Event::Info(_) => {}
                    Event::Message(message) => {
                        this.relay.block(
                            Block { data: message.to_json(), ..Block::default() },
                            &mut this.cursor,
                            &mut bytes,
                        );
                    }
                }
                out.send(this.chunk(bytes)).await;
                if !this.awaits_response() {
                    return;
                }
            }
        })
    }

    /// Runs `relay` until it ends, the client loses its access or the drain timeout expires.
    fn stream<F>(self, relay: impl FnOnce(Self, Sink<Chunk>) -> F + Send + 'static) -> McpStream
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mcp = Arc::clone(&self.link.context);
        let id = self.request.as_ref().map(|request| request.id.clone());
        // A listener has no call to cancel, so it just ends.
        let watched = if self.is_call() { Watched::Call } else { Watched::Listener };
        let drain_timeout = mcp.gateway.drain.timed_out.waiter();
        McpStream::new(move |out| async move {
            tokio::select! {
                biased;
                () = relay(self, out.clone()) => {}
                () = drain_timeout => out.send(drained(id.as_deref())).await,
                _ = watchdog::until_invalid(&mcp, watched) => {
                    if watched == Watched::Call && let Some(id) = id {
                        mcp.cancel(&id);
                        let response = Message::failure(&id, REFUSED, "your credential has been revoked");
                        out.send(Chunk::from(sse_event(response.to_json()))).await;
                    }
                }
            }
        })
    }

    /// Wraps bytes for the client with what the relay has learned since the last chunk.
    fn chunk(&mut self, bytes: Vec<u8>) -> Chunk {
        if std::mem::take(&mut self.relay.list_changed) {
            self.link.context.gateway.mcp.list_cache.invalidate(&self.link.server_key());
        }
        Chunk {
            charge: self.charge(),
            error: self.relay.error.take(),
            progress: std::mem::take(&mut self.relay.progress),
            ..bytes.into()
        }
    }

    /// Ends the stream with a response, so that the client does not wait for one.
    fn failure(&self, failure: Failure) -> Chunk {
        let charge = (!failure.may_have_run()).then_some(Charge::Waived(AttemptState::Rejected));
        let end = if matches!(failure, Failure::Timeout(_)) {
            EndReason::TimedOut
        } else {
            EndReason::UpstreamClosed
        };
        let refusal = self.link.refusal(failure);
        let response =
            self.request.as_ref().map(|request| failure_event(&request.method, &request.id, refusal));
        Chunk { charge, end: Some(end), ..response.unwrap_or_default().into() }
    }

    /// Whether the call must be paid for, as far as its messages show. A stateless server that needs input runs the
    /// call again, so only the last round is charged. A suspended call continues, so its first round is charged.
    pub(super) fn charge(&self) -> Option<Charge> {
        let mcp = &self.link.context;
        // A call is suspended if the gateway keeps it open on a session-based server while it asks the client for
        // input. The gateway has then issued the `requestState` itself.
        let is_suspended =
            |state: &String| QuestionId::of_request_state(&mcp.gateway.mcp.cipher, state).is_some();
        match &self.relay.outcome {
            // The client has capabilities with which it can give input, so this round may still end with
            // `input_required`. It is too early to decide.
            Outcome::Pending | Outcome::Running
                if mcp.client.is_stateless && !mcp.client.capabilities.is_empty() =>
            {
                None
            }
            // The server has sent nothing yet. The call is charged shortly, unless the server rejects it first.
            Outcome::Pending => Some(Charge::DueSoon),
            // The server itself wants input, and will run the call again in the next round.
            Outcome::InputRequired(state)
                if mcp.client.is_stateless && !state.as_ref().is_some_and(is_suspended) =>
            {
                Some(Charge::Waived(AttemptState::NotStarted))
            }
            Outcome::Running | Outcome::Completed | Outcome::InputRequired(_) => Some(Charge::Due),
            Outcome::Rejected => Some(Charge::Waived(AttemptState::Rejected)),
        }
    }
}

/// The end of a stream at the drain timeout. `id` is the ID of the client's request, which a resumed stream lacks.
fn drained(id: Option<&RawValue>) -> Chunk {
    let refusal = Refusal::Draining;
    let event = id.map(|id| sse_event(Message::failure(id, REFUSED, &refusal.to_string()).to_json()));
    Chunk { end: Some(EndReason::Refused(refusal.name())), ..event.unwrap_or_default().into() }
}
