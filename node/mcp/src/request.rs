//! Serves one HTTP request to an MCP endpoint: authenticates it, and reads its session and its messages.

use std::sync::Arc;

use http::{Method, Response};
use tollgate_api::json::{forwarded_message_bytes, parsed_bytes};
use tollgate_api::mcp::Message;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::kind::Kind as CallKind;
use tollgate_pipeline::call::{Call, Incoming, Ingress};
use tollgate_pipeline::refusal::Refusal;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::batch::Batch;
use super::context::{McpClient, McpContext, Sender, check_audience, verified_user};
use super::message::describe;
use super::state::McpGateway;
use crate::naming::namings;

/// Serves one request to an MCP endpoint.
pub async fn serve(
    gateway: &Arc<McpGateway>,
    ingress: Ingress<'_>,
    incoming: Incoming,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let mut authorized =
        ingress.authorize(Call::new(ingress, incoming, CallKind::McpMessage), context).await?;
    let servers = authorized.tool_servers().expect("an MCP message has an MCPRoute");
    let route = Arc::clone(servers.route());
    check_audience(&route, authorized.caller(), authorized.call())?;

    // A POST has either one message or a batch. GET and DELETE have neither.
    let mut message = None;
    let mut batch = None;
    if authorized.call().method == Method::POST {
        let body = authorized.take_body().await?;
        context.request_bytes = body.len();
        // Reserve memory for the parsed body. It takes more if authorization rules have to parse a tool's arguments.
        let estimate = if route.authorization.is_some() { parsed_bytes } else { forwarded_message_bytes };
        let memory = authorized.call().memory_for(&body, estimate).await?;
        let parse = || {
            batch = Message::read_batch(&body).transpose()?;
            if batch.is_none() {
                message = Some(Message::read(&body)?);
            }
            Ok::<_, Refusal>(())
        };
        memory.owner().run_sized(Effort::Parse, body.len(), parse).await?;
        context.mcp = message.as_ref().map(describe).map(Box::new);
    }

    let caller = authorized.caller();
    let head = authorized.call();
    let mcp = Arc::new(McpContext {
        client: McpClient::new(gateway, &route, Sender { caller, head }, message.as_ref())?,
        gateway: Arc::clone(gateway),
        revision: ingress.config.revision,
        namings: namings(&route),
        user: verified_user(gateway, &route, caller),
        route,
        servers,
        caller: caller.clone(),
        head: head.without_body(),
    });
    let processors = authorized.processor_steps(context);
    let response = match batch {
        Some(messages) => Box::pin(Batch::new(mcp, messages)?.serve(authorized, context)).await,
        None => mcp.serve_message(message, authorized, context).await,
    };
    Ok(processors.apply(response).await?.into_inner())
}
