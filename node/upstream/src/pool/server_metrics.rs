//! Parses the load metrics of model servers: waiting requests, running requests and KV cache usage.

// The metric names of vLLM, SGLang, llama.cpp and TGI.
const WAITING: [&str; 4] =
    ["vllm:num_requests_waiting", "sglang:num_queue_reqs", "llamacpp:requests_deferred", "tgi_queue_size"];
const RUNNING: [&str; 4] = [
    "vllm:num_requests_running",
    "sglang:num_running_reqs",
    "llamacpp:requests_processing",
    "tgi_batch_current_size",
];
const CACHE_USED: [&str; 4] = [
    "vllm:kv_cache_usage_perc",
    "vllm:gpu_cache_usage_perc", // Older vLLM versions.
    "sglang:token_usage",
    "llamacpp:kv_cache_usage_ratio",
];

/// The load that a model server reports.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ServerMetrics {
    pub(super) waiting: f64,
    pub(super) running: f64,
    /// KV cache usage, from 0 to 1.
    pub(super) cache_used: f64,
}

/// Parses the Prometheus text format. Returns `None` if no known metric is present.
pub(super) fn parse(text: &str) -> Option<ServerMetrics> {
    let mut metrics: Option<ServerMetrics> = None;
    // A server with several engines reports one sample per engine. Requests are summed, and the fullest cache counts.
    for (name, value) in text.lines().filter_map(sample) {
        if WAITING.contains(&name) {
            metrics.get_or_insert_default().waiting += value;
        } else if RUNNING.contains(&name) {
            metrics.get_or_insert_default().running += value;
        } else if CACHE_USED.contains(&name) {
            let metrics = metrics.get_or_insert_default();
            metrics.cache_used = metrics.cache_used.max(value.min(1.0));
        }
    }
    metrics
}

/// Parses a line into a metric name and value.
fn sample(line: &str) -> Option<(&str, f64)> {
    if line.starts_with('#') {
        return None;
    }
    let name = &line[..line.find(['{', ' '])?];
    let rest = line.rfind('}').map_or(&line[name.len()..], |end| &line[end + 1..]);
    let value: f64 = rest.split_ascii_whitespace().next()?.parse().ok()?;
    (value.is_finite() && value >= 0.0 && !name.is_empty()).then_some((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_of_known_servers_are_parsed() {
        let metrics = |waiting, running, cache_used| Some(ServerMetrics { waiting, running, cache_used });
        #[rustfmt::skip]
        let rows = [
            ("# HELP vllm:num_requests_waiting x\nvllm:num_requests_waiting{model_name=\"a b}\"} 3.0\n\
              vllm:num_requests_running{model_name=\"m\"} 2\nvllm:kv_cache_usage_perc 0.25\n", metrics(3.0, 2.0, 0.25), "vLLM"),
            ("vllm:num_requests_waiting{engine=\"0\"} 1\nvllm:num_requests_waiting{engine=\"1\"} 2\n\
              vllm:gpu_cache_usage_perc{engine=\"0\"} 0.1\nvllm:gpu_cache_usage_perc{engine=\"1\"} 0.5", metrics(3.0, 0.0, 0.5), "of two engines"),
            ("sglang:num_queue_reqs 1 1700000000\nsglang:token_usage 7", metrics(1.0, 0.0, 1.0), "SGLang; never more than all"),
            ("llamacpp:requests_deferred 4\nllamacpp:requests_processing 1", metrics(4.0, 1.0, 0.0), "llama.cpp"),
            ("vllm:num_requests_waiting NaN\n{x} 1\nvllm:num_requests_waiting\n\n", None, "nonsense"),
            ("process_cpu_seconds_total 1", None, "of something else"),
        ];
        for (text, want, why) in rows {
            assert_eq!(parse(text), want, "{why}");
        }
    }
}
