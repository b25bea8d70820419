//! Copies a refusal into the request's `RequestContext`, from which the logs are written. A refusal is either the
//! outcome of the request, or the reason why one attempt failed over to another backend.

use std::sync::Arc;
use std::time::Instant;

use tollgate_identity::consumer::Consumer;
use tollgate_logs::quotes;
use tollgate_telemetry::context::{EndReason, FailedAttempt, RequestContext};
use tollgate_telemetry::provider_error::ProviderError;

use super::Refusal;

impl Refusal {
    /// Records this refusal as the request's outcome.
    pub fn record(&self, context: &mut RequestContext) {
        context.end = EndReason::Refused(self.name());
        context.budget = self.budget().or(context.budget.take());

        // By now, a Guardrail may have restored masked values in the provider's error. The logs must not get those, so
        // they get the error as its attempt recorded it.
        let is_from_provider = matches!(self, Self::Upstream { .. } | Self::EarlyStreamError(_));
        let last = context.failed_attempts.iter().rfind(|attempt| attempt.candidate == context.candidate);
        if let Some(attempt) = last
            && is_from_provider
            && attempt.reason == self.name()
        {
            context.client_message = attempt.message.clone();
            context.provider_error = attempt.provider_error.clone();
        } else {
            context.client_message = self.logged_message();
            context.provider_error =
                if context.pending_check.is_none() { self.provider_error(None) } else { None };
        }

        // These refusals come from authentication, but they know the client, so the logs can name it.
        if let Self::ExpiredKey(client)
        | Self::Inactive(_, Some(client))
        | Self::Denied { client: Some(client), .. } = self
        {
            context.consumer = Some(Consumer::Authenticated(Arc::clone(&client.consumer)));
            context.api_key = if client.key.is_empty() { None } else { Some(Arc::clone(&client.key)) };
        }
    }

    /// Records that this refusal made the request skip `candidate`. `prompt` is the body that was sent, if any.
    pub(crate) fn record_failover(
        &self,
        candidate: usize,
        prompt: Option<&[u8]>,
        context: &mut RequestContext,
    ) {
        context.failed_attempts.push(FailedAttempt {
            at: Instant::now(),
            candidate,
            reason: self.name(),
            message: self.logged_message(),
            provider_error: self.provider_error(prompt),
            budget: self.budget(),
        });
    }

    /// The message for the logs. It omits a provider's error text, and marks any value that is quoted from a body.
    pub(crate) fn logged_message(&self) -> String {
        if matches!(self, Self::EarlyStreamError(_)) {
            return "the backend reported an error".to_owned();
        }
        if let Self::Processor(refusal) = self {
            return refusal.logged_message();
        }
        let message = self.to_string();
        // The JSON parser quotes the unexpected value in its errors, as in `invalid type: string "abc"`.
        if matches!(self, Self::Malformed(_) | Self::Untranslatable(_) | Self::InvalidResponse { .. })
            && let Some((before, rest)) = message.split_once('"')
        {
            let (quoted, after) = rest.rsplit_once('"').unwrap_or((rest, ""));
            return format!("{before}{}{after}", quotes::mark(quoted));
        }
        message
    }

    fn provider_error(&self, prompt: Option<&[u8]>) -> Option<Box<ProviderError>> {
        if let Self::EarlyStreamError(error) = self {
            return Some(Box::new(ProviderError::of(error, prompt)));
        }
        let Self::Upstream { status, body, .. } = self else { return None };
        (!body.is_empty()).then(|| Box::new(ProviderError::of_response(*status, body, prompt)))
    }

    fn budget(&self) -> Option<String> {
        if let Self::Budget(refusal) = self { refusal.budget().map(str::to_owned) } else { None }
    }
}
