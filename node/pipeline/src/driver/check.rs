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

        // A ContentLog gets every placeholder. The server gets the real values where a rule restores them.
        let json = message.to_json();
        let masked = state.inspect(&json, Format::API, context).await?;
        let changed = if guard.is_some_and(|guard| guard.has_restoring_rule()) {
            state.inspect_for(Recipient::Tool, &json, Format::API, context).await?
        } else {
            masked.clone()
        };
        state.record_request(masked.as_deref().unwrap_or(&json), context).await?;

        if let Some(info) = &mut context.mcp {
            info.request = (json.len() <= MAX_PROMPT_BYTES).then_some(json);
        }

        let is_masked = changed.is_some();
        if let Some(changed) = changed {
            let read = || Message::read(&changed);
            message = state.call.memory.owner().run_sized(Effort::Parse, changed.len(), read).await?;
        }
        Ok(MessageCheck { message: Checked::new(message), is_masked })
    }
}
