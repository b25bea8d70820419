//! Builds a request's record for the request log, and decides whether it is an incident.

use std::borrow::Cow;
use std::cell::RefCell;
use std::time::Duration;

use tollgate_crds::ResourceName;
use tollgate_identity::consumer::{Consumer, key_name};
use tollgate_logs::incidents::message;
use tollgate_logs::requests::{self, GuardrailResult, Request, Tokens};
use tollgate_ratelimit::Certainty;
use tollgate_runtime::clock;

use super::capacity::CapacityWait;
use super::context::{CacheUse, EndReason, FailedAttempt, RequestContext, Residency};
use super::provider_error::ProviderError;
use super::text::truncate;

/// A shorter wait for capacity is no incident.
const MIN_WAIT: Duration = Duration::from_secs(1);
/// The max number of failed attempts in a record. If there are more, the first ones and the last are kept.
const MAX_ATTEMPTS: usize = 8;
/// The backend in the record of a request that the response cache has answered.
const CACHE_BACKEND: &str = "(cache)";

/// Why a request counts as an incident: its kind, and the first sentence of its message.
pub(super) struct Incident<'a> {
    kind: &'static str,
    summary: Cow<'a, str>,
}

/// Reused buffers for the names that a record borrows.
#[derive(Default)]
struct NameBuffers {
    route: String,
    backend: String,
}

/// Passes the request's record to `receive`. For most requests, this allocates nothing.
pub(super) fn with_record(
    context: &RequestContext,
    incident: Option<&Incident<'_>>,
    receive: impl FnOnce(&Request<'_>),
) {
    thread_local! {
        static NAMES: RefCell<NameBuffers> = RefCell::default();
    }
    NAMES.with_borrow_mut(|names| {
        write_name(&mut names.route, context.rule.as_ref().map(|rule| &rule.route));
        write_name(&mut names.backend, context.backend().map(|backend| &backend.name));
        if matches!(context.cache, Some(CacheUse::Hit(_))) {
            CACHE_BACKEND.clone_into(&mut names.backend);
        }
        receive(&record(context, incident, names));
    });
}

/// Replaces the text in `buffer` with `namespace/name`, or with nothing.
fn write_name(buffer: &mut String, name: Option<&ResourceName>) {
    buffer.clear();
    if let Some(name) = name {
        buffer.extend([&*name.namespace, "/", &name.name]);
    }
}

fn record<'a>(
    context: &'a RequestContext,
    incident: Option<&Incident<'_>>,
    NameBuffers { route, backend }: &'a NameBuffers,
) -> Request<'a> {
    let text = |text: Option<&'a str>| Cow::Borrowed(truncate(text.unwrap_or_default()));
    let consumer = context.consumer.as_ref().map_or("", Consumer::name);
    let attempts = &context.failed_attempts;
    let known = context.consumer.as_ref().and_then(Consumer::authenticated);

    // The budget that ended the request, or else the first one that made an attempt fail.
    let budget =
        context.budget.as_deref().or_else(|| attempts.iter().find_map(|attempt| attempt.budget.as_deref()));
    // Keep the first `MAX_ATTEMPTS - 1` attempts and the last one.
    let logged_attempts = attempts
        .iter()
        .enumerate()
        .filter(|(index, _)| index + 1 < MAX_ATTEMPTS || index + 1 == attempts.len());
    let results = context.guardrails.all().iter().map(|one| GuardrailResult {
        rule: one.rule.to_string(),
        phase: one.phase.to_owned(),
        result: one.result.to_owned(),
    });

    // An MCP server can report an error inside a response that is complete at the HTTP level.
    let tool_error = match &context.mcp {
        Some(message) if context.end == EndReason::Complete => {
            message.error.as_ref().map(|error| ProviderError::of_tool(error, message.request.as_deref()))
        }
        _ => None,
    };
    let message = if let Some(incident) = incident {
        incident.message(context).into()
    } else if let Some(error) = &tool_error {
        with_provider_error(context, "the MCP server reported an error", Some(error))
    } else {
        Cow::default()
    };

    Request {
        time_ms: clock::unix_ms(),
        request_id: context.request_id().into(),
        upstream_request_id: text(context.upstream_request_id.as_deref()),
        consumer: text(Some(consumer)),
        team: text(known.and_then(|known| known.team.as_deref())),
        user: text(known.and_then(|known| known.user.as_deref())),
        end_user: text(context.end_user.as_deref()),
        key: text(key_name(consumer, context.api_key.as_deref())),
        session: text(context.session_id()),
        model: text(Some(&context.original_model)),
        route: route.into(),
        backend: backend.into(),
        reason: if tool_error.is_some() { "mcp_error" } else { context.end.name() }.into(),
        kind: text(incident.map(|incident| incident.kind)),
        status: context.status.as_u16(),
        message,
        method: text(Some(context.method.as_str())),
        path: text(Some(&context.path)),
        client: Some(context.client.to_canonical()),
        served_model: text((context.attempts > 0).then(|| context.request_model())),
        budget: text(budget),
        streamed: context.streamed,
        has_content: context.has_content,
        duration_us: micros(context.started.elapsed()),
        first_token_us: context.timing.time_to_first(context.started).map(micros),
        admission_us: context.admission_duration.map(micros),
        queue_us: context.capacity_wait.as_ref().map(|wait| micros(wait.duration())),
        usage: context.usage.map(|(usage, certainty)| Tokens {
            input: usage.input,
            cached_input: usage.cached_input,
            cache_creation_input: usage.cache_creation_input,
            output: usage.output,
            reasoning: usage.reasoning,
            is_reported: certainty == Certainty::Reported,
        }),
        cost_nano_usd: context.cost_nano_usd,
        attempts: context.attempts,
        failed_attempts: logged_attempts.map(|(_, attempt)| failed_attempt(context, attempt)).collect(),
        guardrails: results.collect(),
    }
}

fn failed_attempt(context: &RequestContext, attempt: &FailedAttempt) -> requests::FailedAttempt {
    let message = with_provider_error(context, &attempt.message, attempt.provider_error.as_deref());
    requests::FailedAttempt {
        backend: context.backend_of(attempt.candidate).map_or_default(|backend| backend.name.to_string()),
        after_us: micros(attempt.at.saturating_duration_since(context.started)),
        reason: attempt.reason.to_owned(),
        message: truncate(&message).to_owned(),
    }
}

impl<'a> Incident<'a> {
    /// Returns `None` if the first backend served the request without delay or finding, to the end or until the client
    /// disconnected.
    pub(super) fn of(context: &'a RequestContext) -> Option<Self> {
        let explained = |summary| with_provider_error(context, summary, context.provider_error.as_deref());
        // An empty summary means that the details which `message` adds are the whole explanation.
        let (kind, summary) = match context.end {
            EndReason::Complete | EndReason::ClientGone => {
                if !context.failed_attempts.is_empty() {
                    ("failed_over", "".into())
                } else if context.guardrails.flagged().is_some() {
                    ("flagged", "".into())
                } else if let Some(text) = skipped_backend_message(context) {
                    ("failed_over", text.into())
                } else if long_wait(context).is_some() {
                    ("waited", "".into())
                } else {
                    return None;
                }
            }
            EndReason::Refused(_) => ("refused", explained(&context.client_message)),
            EndReason::Truncated => ("cut", context.client_message.as_str().into()),
            EndReason::UpstreamClosed => ("cut", explained("the backend's response was cut off")),
            EndReason::UpstreamMalformed => ("cut", "the backend sent a malformed response".into()),
            EndReason::TimedOut => ("cut", "a route timeout expired".into()),
        };
        Some(Self { kind, summary })
    }

    /// The summary, followed by a long wait, the flagged rules and the earlier attempts.
    fn message(&self, context: &RequestContext) -> String {
        let mut clauses = Vec::new();
        if !self.summary.is_empty() {
            clauses.push(self.summary.to_string());
        }
        clauses.extend(long_wait(context).map(CapacityWait::describe));
        clauses.extend(context.guardrails.flagged());
        for attempt in &context.failed_attempts {
            let attempt = failed_attempt(context, attempt);
            if attempt.message != truncate(&self.summary) {
                clauses.push(message::failed_attempt(&attempt.backend, &attempt.message));
            }
        }
        truncate(&message::join(&clauses)).to_owned()
    }
}

/// A provider may quote the prompt or the output, so its text is left out where that must not be stored.
fn with_provider_error<'a>(
    context: &RequestContext,
    message: &'a str,
    error: Option<&ProviderError>,
) -> Cow<'a, str> {
    let Some(error) = error else { return message.into() };
    let reason_to_omit = if context.guardrails.has_exposed_finding() {
        Some("it may quote what a guardrail has found")
    } else if error.may_quote() && context.residency == Residency::Forbidden {
        Some("it may quote content that this node must not store")
    } else {
        None
    };
    error.describe(message, reason_to_omit).into()
}

fn long_wait(context: &RequestContext) -> Option<&CapacityWait> {
    context.capacity_wait.as_deref().filter(|wait| wait.duration() >= MIN_WAIT)
}

/// Returns a message if a lower-priority backend served the request and the first backend was not tried.
fn skipped_backend_message(context: &RequestContext) -> Option<String> {
    let candidates = &context.rule.as_ref()?.candidates;
    let first = candidates.first()?;
    let served = candidates.get(context.candidate)?;
    // A higher number is a lower priority.
    (served.priority > first.priority).then(|| {
        message::failed_attempt(&first.backend.name.to_string(), "it recently failed or was overloaded")
    })
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
