//! Checks the content that a protocol has read itself, because it is not simply the call's body. Each function applies
//! the call's Guardrails and ContentLogs, and returns the only kind of value that can be sent.

use bytes::Bytes;
use tollgate_api::mcp::Message;
use tollgate_api::spans::Format;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;
use tollgate_telemetry::provider_error::MAX_PROMPT_BYTES;

use super::Authorized;
use crate::call::checked::{Checked, CheckedMessage};
use crate::refusal::Refusal;
use crate::steps::guardrails::Recipient;

/// An MCP message after its checks.
pub struct MessageCheck {
    pub message: CheckedMessage,
    /// Whether a Guardrail has changed the message, so that it must be validated again.
    pub is_masked: bool,
}

impl Authorized {
    /// Checks the JSON of a request about stored objects. That is no prompt, so no ContentLog records it.
    pub async fn check_json(
        &mut self,
        body: Bytes,
        context: &mut RequestContext,
    ) -> Result<Checked<Bytes>, Refusal> {
        let masked = self.0.inspect(&body, Format::API, context).await?;
        Ok(Checked::new(masked.unwrap_or(body)))
    }

    /// Checks an MCP message. Call it after [`Authorized::select_tool`], which decides the policies that apply.
    pub async fn check_message(
        &mut self,
        mut message: Message,
        context: &mut RequestContext,
    ) -> Result<MessageCheck, Refusal> {
        let state = &mut *self.0;
        let guard = state.request_guard(context)?;

        // A ContentLog gets the message with all its sensitive values masked. A rule may restore the real values for
        // tools, and then the server gets a version of its own.
        let json = message.to_json();
        // Each version is `None` if no Guardrail has changed the message.
        let for_log = state.inspect(&json, Format::API, context).await?;
        let for_server = if guard.is_some_and(|guard| guard.has_restoring_rule()) {
            state.inspect_for(Recipient::Tool, &json, Format::API, context).await?
        } else {
            for_log.clone()
        };
        state.record_request(for_log.as_deref().unwrap_or(&json), context).await?;

        if let Some(info) = &mut context.mcp {
            info.request = (json.len() <= MAX_PROMPT_BYTES).then_some(json);
        }

        let is_masked = for_server.is_some();
        if let Some(for_server) = for_server {
            let read = || Message::read(&for_server);
            message = state.call.memory.owner().run_sized(Effort::Parse, for_server.len(), read).await?;
        }
        Ok(MessageCheck { message: Checked::new(message), is_masked })
    }
}
