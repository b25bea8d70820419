//! Exports the histograms that Envoy AI Gateway names differently under Tollgate's names, Envoy's, or both. Each is
//! recorded once, and the text of `/metrics` is rewritten at each scrape.

/// Tollgate's names, to which Envoy AI Gateway appends `_seconds`.
const WITH_SECONDS: [&str; 3] = [
    "gen_ai_server_request_duration",
    "gen_ai_server_time_to_first_token",
    "gen_ai_server_time_per_output_token",
];
/// Tollgate's histogram of MCP initialization times, with one value for each session.
const INIT_PER_SESSION: &str = "mcp_initialization_duration";
/// Envoy AI Gateway's counterpart, with one value for each server. It is recorded separately, so it is only filtered.
const INIT_PER_SERVER: &str = "mcp_initialization_duration_token";

/// Which names are exported where the two differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetricNames {
    #[default]
    Both,
    Tollgate,
    Envoy,
}

impl MetricNames {
    /// Rewrites the text exposition format, in which the exporter ends each metric with an empty line.
    pub fn apply(self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        for metric in text.split_inclusive("\n\n") {
            let name = metric.split(' ').nth(2).unwrap_or_default(); // After `# HELP` or `# TYPE`.
            let has_envoy_name = WITH_SECONDS.contains(&name);
            let keeps_original = match self {
                Self::Both => true,
                Self::Tollgate => name != INIT_PER_SERVER,
                Self::Envoy => !has_envoy_name && name != INIT_PER_SESSION,
            };
            if keeps_original {
                out.push_str(metric);
            }
            if has_envoy_name && self != Self::Tollgate {
                push_envoy_copy(&mut out, metric, name);
            }
        }
        out
    }
}

/// Appends a copy of a metric as Envoy AI Gateway exports it: with `_seconds`, and `unknown` for an empty model.
fn push_envoy_copy(out: &mut String, metric: &str, name: &str) {
    for line in metric.split_inclusive('\n') {
        let Some((before, after)) = line.split_once(name) else {
            out.push_str(line);
            continue;
        };
        let after = after.replacen(r#",gen_ai_response_model="""#, r#",gen_ai_response_model="unknown""#, 1);
        out.extend([before, name, "_seconds", &after]);
    }
}
