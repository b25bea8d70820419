//! Converts `litellm_settings.cache` and its `cache_params` (`caching/caching.py`, `types/caching.py`).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Import;
use super::fields::{Fields, scalar, texts};

/// LiteLLM's default for `max_messages`.
const DEFAULT_MAX_MESSAGES: u32 = 4;
/// How long LiteLLM keeps an entry without a `ttl`, in seconds: in memory, and in Redis.
const LOCAL_TTL_S: f64 = 600.0;
const REDIS_TTL_S: f64 = 60.0;
/// The largest count in a ResponseCache's `ttl`.
const MAX_TTL_COUNT: f64 = 99_999.0;
/// LiteLLM's call types for each operation. The proxy makes only these asynchronous calls.
const OPERATIONS: [(&str, &[&str]); 4] = [
    ("Chat", &["acompletion", "aresponses", "aanthropic_messages", "anthropic_messages"]),
    ("Completions", &["atext_completion"]),
    ("Embeddings", &["aembedding"]),
    ("Rerank", &["arerank"]),
];

/// Writes a ResponseCache if LiteLLM caches responses without being asked by the request.
pub(super) fn write(import: &mut Import<'_>, library: &mut Fields<'_>) {
    let path = library.path_of("cache");
    let is_on = library.flag("cache");
    // `Fields` takes a null for an absent field, but here it switches the limit off.
    let limits_messages =
        library.peek("cache_params").and_then(|params| params.get("max_messages")) != Some(&Value::Null);
    let mut params = library.child("cache_params");
    if !is_on {
        return;
    }
    if params.text("mode").as_deref() == Some("default_off") {
        let reason = "A request cannot switch the cache on. Write a ResponseCache that matches the callers who want it";
        return import.report.dropped(path, reason);
    }
    let operations = operations(&mut params);
    // An empty list is how LiteLLM is told to use Redis only for its own state.
    if operations.is_empty() {
        return import.report.dropped(path, "It covers no kind of request that Tollgate caches");
    }

    let store = params.text("type").unwrap_or_else(|| "redis".to_owned());
    if store.contains("semantic") {
        import.report.changed(params.path_of("type"), "Only identical requests get a cached response");
    }
    let is_shared = params.text("exact_cache_scope").as_deref() == Some("team");
    let spec = json!({
        "ttl": ttl(&mut params, library, &store),
        "sharing": is_shared.then_some("Team"),
        "operations": (operations.len() < OPERATIONS.len()).then_some(operations),
        "maxMessages": limits_messages.then(|| max_messages(&mut params)),
        "generation": params.text("namespace").map(|text| text.chars().take(256).collect::<String>()),
    });
    import.manifests.add("ResponseCache", "litellm", spec);
    let reason = "Conversations with tools, and requests with a `cache` field, are not cached. \
                  Clients control the cache with Cache-Control";
    import.report.changed(path, reason);
    for name in params.names() {
        import
            .report
            .dropped(params.path_of(&name), "Tollgate keeps exact matches in the memory of its nodes");
    }
}

/// The operations of which LiteLLM caches any call type, and excludes none.
fn operations(params: &mut Fields<'_>) -> BTreeSet<&'static str> {
    let supported = params.take_if("supported_call_types", texts);
    let excluded = params.texts("excluded_call_types");
    let has_any =
        |listed: &[String], call_types: &[&str]| listed.iter().any(|one| call_types.contains(&one.as_str()));
    let is_cached = |call_types: &[&str]| {
        supported.as_ref().is_none_or(|listed| has_any(listed, call_types)) && !has_any(&excluded, call_types)
    };
    OPERATIONS.into_iter().filter(|(_, call_types)| is_cached(call_types)).map(|(name, _)| name).collect()
}

/// The time for which LiteLLM keeps an entry in this kind of store. `None` if it sets no limit.
fn ttl(params: &mut Fields<'_>, library: &mut Fields<'_>, store: &str) -> Option<String> {
    let general = params.number("ttl");
    let seconds = if store == "local" {
        params.number("default_in_memory_ttl").or(general).unwrap_or(LOCAL_TTL_S)
    } else if store.starts_with("redis") || store.starts_with("valkey") {
        let own = params.number("default_in_redis_ttl").or(general);
        own.or_else(|| library.number("default_redis_ttl")).unwrap_or(REDIS_TTL_S)
    } else {
        general?
    };
    let units = [("s", 1.0), ("m", 60.0), ("h", 3_600.0)];
    let (unit, length) =
        units.into_iter().find(|(_, length)| seconds / length <= MAX_TTL_COUNT).unwrap_or(("d", 86_400.0));
    Some(format!("{}{unit}", (seconds / length).floor().clamp(1.0, MAX_TTL_COUNT)))
}

fn max_messages(params: &mut Fields<'_>) -> u32 {
    let count = params.take_if("max_messages", |value| scalar(value)?.parse().ok());
    count.unwrap_or(DEFAULT_MAX_MESSAGES).max(1)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::tests::import;

    #[test]
    fn the_cache_keeps_its_time_scope_and_call_types() {
        #[rustfmt::skip]
        let rows = [
            ("cache: true",                                                        json!({"ttl": "60s", "maxMessages": 4})),
            ("cache: True, cache_params: {type: local, max_messages: 9}",          json!({"ttl": "600s", "maxMessages": 9})),
            ("cache: true, cache_params: {type: s3, max_messages: null}",          json!({})),
            ("cache: true, cache_params: {ttl: 604800, exact_cache_scope: team}",  json!({"ttl": "10080m", "sharing": "Team", "maxMessages": 4})),
            ("cache: true, cache_params: {ttl: 5, default_in_redis_ttl: 0.5, namespace: v2}",
                json!({"ttl": "1s", "generation": "v2", "maxMessages": 4})),
            ("cache: true, cache_params: {supported_call_types: [aembedding, arerank], excluded_call_types: [arerank]}",
                json!({"ttl": "60s", "operations": ["Embeddings"], "maxMessages": 4})),
            ("cache: true, cache_params: {supported_call_types: []}",              Value::Null),
            ("cache: true, cache_params: {mode: default_off}",                     Value::Null),
            ("cache: false, cache_params: {ttl: 5}",                               Value::Null),
        ];
        for (settings, want) in rows {
            let imported =
                import(&[("config.yaml", &format!("litellm_settings: {{{settings}}}"))], &[], None).unwrap();
            assert_eq!(*imported.spec("ResponseCache", "litellm"), want, "{settings}");
            assert_eq!(
                imported.report.contains("litellm_settings.cache\n"),
                !settings.contains("false"),
                "{settings}"
            );
        }
    }
}
