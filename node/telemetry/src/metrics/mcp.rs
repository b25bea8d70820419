//! MCP metrics, with the names and labels of Envoy AI Gateway. Clients can send any method name, so only the protocol's
//! own methods are used as label values.

use std::time::Duration;

use metrics::{Key, KeyName, Label, Recorder};
use metrics_exporter_prometheus::PrometheusRecorder;

use super::METADATA;
use crate::context::{EndReason, RequestContext};
use crate::extra_labels::ExtraLabels;
use crate::mcp::McpMessageInfo;

pub(super) const DURATION: &str = "mcp.request.duration";
const METHOD_COUNT: &str = "mcp.method.count";
pub(super) const INITIALIZATION: &str = "mcp.initialization.duration";
/// Envoy AI Gateway declares the unit `token` for these seconds.
pub(super) const SERVER_INITIALIZATION: &str = "mcp.initialization.duration.token";
const CAPABILITIES: &str = "mcp.capabilities.negotiated";
const PROGRESS: &str = "mcp.progress.notifications";

const DESCRIPTIONS: [(&str, &str); 3] = [
    (METHOD_COUNT, "MCP messages from clients, by method and outcome."),
    (CAPABILITIES, "Capabilities that MCP clients and servers declared at initialization."),
    (PROGRESS, "Progress notifications from MCP servers."),
];

const KNOWN_METHODS: [&str; 25] = [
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

pub(super) fn describe(recorder: &PrometheusRecorder) {
    for (name, help) in DESCRIPTIONS {
        recorder.describe_counter(KeyName::from_const_str(name), None, help.into());
    }
    let help = "Seconds from an MCP request's headers to the end of its response.";
    recorder.describe_histogram(KeyName::from_const_str(DURATION), None, help.into());
    let help = "Seconds taken to initialize a session with all MCP servers of a route.";
    recorder.describe_histogram(KeyName::from_const_str(INITIALIZATION), None, help.into());
    let help = "Seconds taken to initialize a session with one MCP server.";
    recorder.describe_histogram(KeyName::from_const_str(SERVER_INITIALIZATION), None, help.into());
}

/// Records a finished MCP request. `values` is the request's values of the operator's extra labels, in one string.
pub(super) fn record(
    recorder: &PrometheusRecorder,
    info: &McpMessageInfo,
    context: &RequestContext,
    (extra_labels, values): (&ExtraLabels, &str),
) {
    let method = KNOWN_METHODS.into_iter().find(|known| *known == info.method).unwrap_or("_other");
    let error = match context.end {
        EndReason::Complete | EndReason::ClientGone | EndReason::Truncated => None,
        EndReason::Refused(reason) => Some(reason),
        EndReason::UpstreamClosed | EndReason::UpstreamMalformed | EndReason::TimedOut => {
            Some(context.end.name())
        }
    };
    let backend = match &context.rule {
        Some(rule) if context.attempts > 0 => rule.name.clone(),
        _ => None,
    };
    // `admit` limits the number of label sets, and replaces the values beyond that limit with `_other`.
    let extra: Vec<Label> =
        extra_labels.labels(&extra_labels.admit(&(method, error, &backend), values, context)).collect();
    let key = |name: &'static str, labels: &[Label]| Key::from_parts(name, [labels, &extra].concat());
    let mut labels = vec![
        Label::from_static_parts("mcp.method.name", method),
        Label::from_static_parts("status", if error.is_none() { "success" } else { "error" }),
        Label::new("mcp.backend", backend.unwrap_or_default()),
    ];
    labels.extend(error.map(|reason| Label::from_static_parts("error.type", reason)));

    let count = |name, labels: &[Label], amount| {
        recorder.register_counter(&key(name, labels), &METADATA).increment(amount);
    };
    let observe = |name, labels: &[Label], duration: Duration| {
        recorder.register_histogram(&key(name, labels), &METADATA).record(duration);
    };

    count(METHOD_COUNT, &labels, 1);
    if info.progress > 0 {
        count(PROGRESS, &[], info.progress);
    }
    // A capability without a server was declared by the client.
    for (server, capability) in &info.capabilities {
        let mut labels = vec![
            Label::from_static_parts("capability.side", if server.is_some() { "server" } else { "client" }),
            Label::from_static_parts("capability.type", capability),
        ];
        labels.extend(server.clone().map(|name| Label::new("mcp.backend", name)));
        count(CAPABILITIES, &labels, 1);
    }
    for (server, duration) in &info.initialized {
        observe(SERVER_INITIALIZATION, &[Label::new("mcp.backend", server.clone())], *duration);
    }
    let duration = context.started.elapsed();
    observe(DURATION, &labels, duration);
    if method == "initialize" && error.is_none() {
        observe(INITIALIZATION, &[], duration);
    }
}
