//! Metrics of servers of tools: names and labels of Envoy AI Gateway. Methods are told by name if the protocol has them; a client
//! may invent others.

use std::time::Duration;

use metrics::{Key, KeyName, Label, Recorder};
use metrics_exporter_prometheus::PrometheusRecorder;
use serde_json::value::RawValue;

use super::context::{End, Trail};
use super::metrics::METADATA;

pub(super) const DURATION: &str = "mcp.request.duration";
const METHODS: &str = "mcp.method.count";
pub(super) const INITIALIZATION: &str = "mcp.initialization.duration";
const CAPABILITIES: &str = "mcp.capabilities.negotiated";
const PROGRESS: &str = "mcp.progress.notifications";

const DESCRIPTIONS: [(&str, &str); 3] = [
    (METHODS, "Messages of clients to servers of tools, by method and outcome."),
    (CAPABILITIES, "What clients and servers said that they can do, when a session began."),
    (PROGRESS, "Notices of progress that servers of tools sent."),
];

const KNOWN: [&str; 25] = [
    "completion/complete",
    "initialize",
    "logging/setLevel",
    "notifications/cancelled",
    "notifications/initialized",
    "notifications/progress",
    "notifications/roots/list_changed",
    "ping",
    "prompts/get",
    "prompts/list",
    "resources/list",
    "resources/read",
    "resources/subscribe",
    "resources/templates/list",
    "resources/unsubscribe",
    "server/discover",
    "subscriptions/listen",
    "tasks/cancel",
    "tasks/get",
    "tasks/list",
    "tasks/result",
    "tasks/update",
    "tools/call",
    "tools/list",
    "response",
];

/// What a client told servers of tools, for metrics and logs.
#[derive(Debug, Default)]
pub(crate) struct Said {
    /// Such as `tools/call`; `response` where it answers a server.
    pub(crate) method: String,
    /// The JSON-RPC id, which an error response repeats.
    pub(crate) id: Option<Box<RawValue>>,
    /// Notices of progress that came back.
    pub(crate) progress: u64,
    /// What each side can do, where a session began.
    pub(crate) capabilities: Vec<(&'static str, String)>,
}

pub(super) fn describe(recorder: &PrometheusRecorder) {
    for (name, text) in DESCRIPTIONS {
        recorder.describe_counter(KeyName::from_const_str(name), None, text.into());
    }
    let text = "Seconds from a message's head to the end of its answer.";
    recorder.describe_histogram(KeyName::from_const_str(DURATION), None, text.into());
    let text = "Seconds until a session with all servers of a route began.";
    recorder.describe_histogram(KeyName::from_const_str(INITIALIZATION), None, text.into());
}

/// Counts a message that is over.
pub(super) fn record(recorder: &PrometheusRecorder, said: &Said, trail: &Trail) {
    let method = KNOWN.into_iter().find(|known| *known == said.method).unwrap_or("_other");
    let error = match trail.end {
        End::Whole | End::ClientGone | End::Landed => None,
        End::Refused(reason) => Some(reason),
        End::UpstreamCut | End::UpstreamBroken | End::TimedOut => Some(trail.end.name()),
    };
    let backend = trail.rule.as_ref().and_then(|rule| rule.name.clone()).filter(|_| trail.attempts > 0);
    let mut labels = vec![
        Label::from_static_parts("mcp.method.name", method),
        Label::from_static_parts("status", if error.is_none() { "success" } else { "error" }),
        Label::new("mcp.backend", backend.unwrap_or_default()),
    ];
    labels.extend(error.map(|reason| Label::from_static_parts("error.type", reason)));
    let count =
        |name, labels, by| recorder.register_counter(&Key::from_parts(name, labels), &METADATA).increment(by);
    count(METHODS, labels.clone(), 1);
    if said.progress > 0 {
        count(PROGRESS, Vec::new(), said.progress);
    }
    for (side, capability) in &said.capabilities {
        let labels = vec![
            Label::from_static_parts("capability.side", side),
            Label::new("capability.type", capability.clone()),
        ];
        count(CAPABILITIES, labels, 1);
    }
    let took: Duration = trail.started.elapsed();
    recorder.register_histogram(&Key::from_parts(DURATION, labels), &METADATA).record(took);
    if method == "initialize" && error.is_none() {
        recorder.register_histogram(&Key::from_static_name(INITIALIZATION), &METADATA).record(took);
    }
}
