//! Checks the content that a protocol has read itself, because it is not simply the call's body. Each function applies
//! the call's Guardrails and ContentLogs, and returns the only kind of value that can be sent.

use bytes::Bytes;
use tollgate_api::mcp::Message;
use tollgate_api::spans::Format;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::Authorized;
use crate::call::checked::{Checked, CheckedMessage};
use crate::refusal::Refusal;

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
        let mut is_masked = false;
        if state.request_guard(context)?.is_some()
            && let Some(masked) = state.inspect(&message.to_json(), Format::API, context).await?
        {
            let read = || Message::read(&masked);
            message = state.call.memory.owner().run_sized(Effort::Parse, masked.len(), read).await?;
            is_masked = true;
        }
        if state.has_content_logs() {
            state.record_request(&message.to_json(), context).await?;
        }
        Ok(MessageCheck { message: Checked::new(message), is_masked })
    }
}
