//! Decides which requests are incidents and builds their records.

use tollgate_identity::consumer::{Consumer, key_name};
use tollgate_ledger::incidents::Incident;
use tollgate_runtime::clock;

use super::capacity::CapacityWait;
use super::context::{EndReason, RequestContext};

/// Messages repeat names that clients choose, so longer texts are truncated.
const MAX_TEXT_BYTES: usize = 500;
/// A shorter wait for capacity is only in the access log.
const MIN_WAIT: std::time::Duration = std::time::Duration::from_secs(1);

/// Builds the incident for a request. Returns `None` if the first backend served it without delay or finding, to the end or until the client
/// disconnected.
pub(super) fn from_request(context: &RequestContext) -> Option<Incident> {
    let skipped = skipped_backend_message(context);
    let wait = context.capacity_wait.as_deref().filter(|wait| wait.duration() >= MIN_WAIT);
    let flagged = context.guardrails.flagged();
    let (kind, reason, summary) = match context.end {
        EndReason::Complete | EndReason::ClientGone
            if flagged.is_some() && context.failed_attempts.is_empty() =>
        {
            ("flagged", "guardrail", "")
        }
        EndReason::Complete | EndReason::ClientGone if let Some(text) = &skipped => {
            ("failed_over", "unhealthy", &**text)
        }
        EndReason::Complete | EndReason::ClientGone
            if wait.is_some() && context.failed_attempts.is_empty() =>
        {
            ("waited", "capacity", "")
        }
        EndReason::Complete | EndReason::ClientGone => {
            ("failed_over", context.failed_attempts.first()?.reason, "")
        }
        EndReason::Refused(reason) => ("refused", reason, &*context.client_message),
        EndReason::Truncated => ("cut", context.end.name(), &*context.client_message),
        EndReason::UpstreamClosed => ("cut", context.end.name(), "the backend's response was cut off"),
        EndReason::UpstreamMalformed => ("cut", context.end.name(), "the backend sent a malformed response"),
        EndReason::TimedOut => ("cut", context.end.name(), "a route timeout expired"),
    };
    let attempts = &context.failed_attempts;
    let earlier = attempts.iter().filter(|attempt| attempt.message != summary).filter_map(|attempt| {
        Some(format!("{} did not serve: {}", context.backend_of(attempt.candidate)?.name, attempt.message))
    });
    let message: Vec<String> = (!summary.is_empty())
        .then(|| summary.to_owned())
        .into_iter()
        .chain(wait.map(CapacityWait::describe))
        .chain(flagged)
        .chain(earlier)
        .collect();
    let consumer = context.consumer.as_ref().map_or("", Consumer::name);
    let team = context.consumer.as_ref().and_then(|consumer| consumer.authenticated()?.team.as_deref());
    let budget =
        context.budget.as_ref().or_else(|| attempts.iter().find_map(|attempt| attempt.budget.as_ref()));
    Some(Incident {
        time_ms: clock::unix_ms(),
        kind: kind.to_owned(),
        reason: reason.to_owned(),
        message: truncate(&message.join("; ")).to_owned(),
        status: context.status.as_u16(),
        request_id: context.request_id().to_owned(),
        consumer: truncate(consumer).to_owned(),
        team: truncate(team.unwrap_or_default()).to_owned(),
        key: key_name(consumer, context.api_key.as_deref()).unwrap_or_default().to_owned(),
        model: truncate(&context.original_model).to_owned(),
        route: context.rule.as_ref().map(|rule| rule.route.to_string()).unwrap_or_default(),
        backend: context.backend().map(|backend| backend.name.to_string()).unwrap_or_default(),
        budget: budget.cloned().unwrap_or_default(),
        count: 1,
    })
}

/// Returns a message if a lower-priority backend served the request and the first backend was not tried.
fn skipped_backend_message(context: &RequestContext) -> Option<String> {
    let candidates = &context.rule.as_ref()?.candidates;
    let (first, served) = (candidates.first()?, candidates.get(context.candidate)?);
    (context.failed_attempts.is_empty() && served.priority > first.priority)
        .then(|| format!("{} did not serve: it recently failed or was overloaded", first.backend.name))
}

pub(super) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}
