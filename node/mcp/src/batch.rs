//! JSON-RPC batches (MCP 2025-03-26, "Batching"). Each message is authorized, admitted, settled and logged like a
//! request of its own, one after the other, and the responses form one stream.

use std::sync::Arc;

use futures_util::StreamExt as _;
use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use tollgate_api::mcp::{BATCHING, JsonRpcError, Kind, Message};
use tollgate_telemetry::context::RequestContext;

use super::context::McpContext;
use super::message::describe;
use super::response::{ErrorFormat, empty_response, sse_event};
use super::response_stream::{Chunk, McpStream, Sink, generate};
use super::transport::is_event_stream;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::driver::Authorized;
use tollgate_pipeline::refusal::Refusal;

/// The messages of one POST request.
pub(crate) struct Batch {
    mcp: Arc<McpContext>,
    messages: Vec<Message>,
}

impl Batch {
    pub(super) fn new(mcp: Arc<McpContext>, messages: Vec<Message>) -> Result<Self, JsonRpcError> {
        if mcp.client.version != BATCHING {
            return Err(JsonRpcError::invalid(format!(
                "only MCP {BATCHING} has batches; send one message per request"
            )));
        } else if messages.iter().any(|message| message.method() == "initialize") {
            return Err(JsonRpcError::invalid("`initialize` must not be part of a batch"));
        }
        Ok(Self { mcp, messages })
    }

    /// Responds with a stream if the batch has a request, and otherwise with 202 once all messages are delivered.
    pub(super) async fn serve(
        self,
        authorized: Authorized,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        // The POST request is admitted only as a carrier, which skips the Guardrails. Each message passes them itself.
        let admitted = authorized.carrier().admit(context).await?;
        context.streamed = self.messages.iter().any(|message| matches!(message.kind(), Kind::Request { .. }));
        let contexts: Vec<RequestContext> = self.messages.iter().map(|_| context.for_part()).collect();

        let run = |out| self.run(authorized, contexts, out);
        let response = if context.streamed {
            McpStream::new(run).into_sse_response()
        } else {
            // The messages are served only while the stream is polled, so read it to its end.
            generate(run).count().await;
            empty_response(StatusCode::ACCEPTED)
        };
        Ok(admitted.respond(Ok(response), context).await?.into_inner())
    }

    /// Serves each message in turn, and sends its response to `out` as SSE events.
    async fn run(self, authorized: Authorized, contexts: Vec<RequestContext>, out: Sink<Chunk>) {
        for (message, mut context) in self.messages.into_iter().zip(contexts) {
            let is_request = matches!(message.kind(), Kind::Request { .. });
            context.mcp = Some(Box::new(describe(&message)));
            context.started = std::time::Instant::now();
            let served = Box::pin(self.mcp.serve_message(Some(message), authorized.fork(), &mut context));
            let response = self.mcp.gateway.drain.timed_out.unless_set(served).await;
            let response = response.unwrap_or(Err(Refusal::Draining));
            let refuse =
                |refusal| ErrorFormat::default().render(refusal, &mut context).map(ResponseBody::from_bytes);
            let response = response.unwrap_or_else(refuse);

            let (head, mut body) = context.finish(response).into_parts();
            // A stream is passed on as it arrives. A JSON body is collected and becomes one event.
            let mut json = Vec::new();
            while let Some(Ok(frame)) = body.frame().await {
                let bytes = frame.into_data().unwrap_or_default();
                if is_event_stream(&head.headers) {
                    out.send(Chunk { bytes, ..Chunk::default() }).await;
                } else {
                    json.extend(bytes);
                }
            }
            if is_request && !json.is_empty() {
                out.send(sse_event(json).into()).await;
            }
        }
    }
}
