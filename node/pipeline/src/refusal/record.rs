//! What the logs learn about a refusal.

use std::sync::Arc;
use std::time::Instant;

use tollgate_api::error::ApiError;
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::{EndReason, FailedAttempt, RequestContext, provider_error};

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
            context.client_message = self.to_string();
            context.provider_error =
                if context.pending_check.is_none() { self.provider_error() } else { None };
        }

        if let Self::ExpiredKey(client)
        | Self::Inactive(_, Some(client))
        | Self::Denied { client: Some(client), .. } = self
        {
            context.consumer = Some(Consumer::Authenticated(Arc::clone(&client.consumer)));
            context.api_key = if client.key.is_empty() { None } else { Some(Arc::clone(&client.key)) };
        }
    }

    /// Records that this refusal made the request skip `candidate`.
    pub(crate) fn record_failover(&self, candidate: usize, context: &mut RequestContext) {
        context.failed_attempts.push(FailedAttempt {
            at: Instant::now(),
            candidate,
            reason: self.name(),
            message: self.to_string(),
            provider_error: self.provider_error(),
            budget: self.budget(),
        });
    }

    fn provider_error(&self) -> Option<String> {
        let Self::Upstream { status, body, .. } = self else { return None };
        (!body.is_empty()).then(|| provider_error(&ApiError::from_response(*status, body)))
    }

    fn budget(&self) -> Option<String> {
        if let Self::Budget(refusal) = self { refusal.budget().map(str::to_owned) } else { None }
    }
}
