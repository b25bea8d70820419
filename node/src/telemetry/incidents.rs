//! Decides which requests are incidents and builds their records.

use tollgate_ledger::incidents::Incident;
use tollgate_runtime::clock;

use super::context::{End, Trail};
use crate::identity::consumer::Consumer;
use crate::identity::consumer::key_name;

/// Messages repeat names that clients choose, so longer texts are truncated.
const MAX_TEXT_BYTES: usize = 500;

/// Builds the incident for a request. Returns `None` if the first backend served it to the end or until the client
/// disconnected.
pub(super) fn of(trail: &Trail) -> Option<Incident> {
    let skipped = skipped(trail);
    let (kind, reason, said) = match trail.end {
        End::Whole | End::ClientGone if let Some(why) = &skipped => ("failed_over", "unhealthy", &**why),
        End::Whole | End::ClientGone => ("failed_over", trail.setbacks.first()?.reason, ""),
        End::Refused(reason) => ("refused", reason, &*trail.said),
        End::Landed => ("cut", trail.end.name(), &*trail.said),
        End::UpstreamCut => ("cut", trail.end.name(), "the backend's response was cut off"),
        End::UpstreamBroken => ("cut", trail.end.name(), "the backend sent a malformed response"),
        End::TimedOut => ("cut", trail.end.name(), "a route timeout expired"),
    };
    let earlier = trail.setbacks.iter().filter(|one| one.message != said).filter_map(|one| {
        Some(format!("{} did not serve: {}", trail.backend_of(one.candidate)?.name, one.message))
    });
    let message: Vec<String> =
        (!said.is_empty()).then(|| said.to_owned()).into_iter().chain(earlier).collect();
    let consumer = trail.consumer.as_ref().map_or("", Consumer::name);
    let team = trail.consumer.as_ref().and_then(|consumer| consumer.known()?.team.as_deref());
    let budget = trail.budget.as_ref().or_else(|| trail.setbacks.iter().find_map(|one| one.budget.as_ref()));
    Some(Incident {
        time_ms: clock::unix_ms(),
        kind: kind.to_owned(),
        reason: reason.to_owned(),
        message: beginning(&message.join("; ")).to_owned(),
        status: trail.status.as_u16(),
        request_id: trail.request_id().to_owned(),
        consumer: beginning(consumer).to_owned(),
        team: beginning(team.unwrap_or_default()).to_owned(),
        key: key_name(consumer, trail.api_key.as_deref()).unwrap_or_default().to_owned(),
        model: beginning(&trail.original_model).to_owned(),
        route: trail.rule.as_ref().map(|rule| rule.route.to_string()).unwrap_or_default(),
        backend: trail.backend().map(|backend| backend.name.to_string()).unwrap_or_default(),
        budget: budget.cloned().unwrap_or_default(),
        count: 1,
    })
}

/// Returns a message if a lower-priority backend served the request and the first backend was not tried.
fn skipped(trail: &Trail) -> Option<String> {
    let candidates = &trail.rule.as_ref()?.candidates;
    let (first, served) = (candidates.first()?, candidates.get(trail.candidate)?);
    (trail.setbacks.is_empty() && served.priority > first.priority)
        .then(|| format!("{} did not serve: it recently failed or was overloaded", first.backend.name))
}

pub(super) fn beginning(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_TEXT_BYTES)]
}
