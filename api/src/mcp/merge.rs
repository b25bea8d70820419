//! Merges the results of the same request from several MCP servers.

use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::fields::{Fields, raw};
use super::list_member;
use super::naming::Naming;

/// One page of a server's list result.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The entries, with client-facing names.
    pub entries: Vec<Box<RawValue>>,
    /// The cursor of the next page.
    pub next: Option<String>,
    /// How long the page may be cached, if the server specifies it.
    pub ttl_ms: Option<u64>,
    /// Whether the page may be cached across clients.
    pub is_public: bool,
}

impl Page {
    /// Parses a server's list result, keeping the entries that `is_visible` accepts. `is_visible` gets the name or URI
    /// that the server uses, before `naming` rewrites it for the client.
    pub fn read(method: &str, result: &Fields, naming: &Naming, is_visible: impl Fn(&str) -> bool) -> Self {
        // `list_member` names the member with the entries, such as `tools` for `tools/list`.
        let list = list_member(method).and_then(|member| result.list(member)).unwrap_or_default();
        let entries = list.into_iter().filter_map(|entry| {
            let mut entry = Fields::read(&entry)?;
            if !is_visible(&Naming::entry_name(method, &entry)) {
                return None;
            }
            naming.rewrite_entry(method, &mut entry);
            Some(raw(&entry))
        });
        Self {
            entries: entries.collect(),
            next: result.text("nextCursor").filter(|next| !next.is_empty()),
            ttl_ms: result.number("ttlMs"),
            is_public: result.text("cacheScope").as_deref() == Some("public"),
        }
    }
}

/// Merges pages into one list result. `is_complete` means that every server responded. `is_stateless` means that the
/// client uses MCP 2026-07-28, whose results also say how they may be cached.
pub fn merge_pages(method: &str, pages: Vec<Page>, (is_stateless, is_complete): (bool, bool)) -> Fields {
    let mut result = Fields::default();
    // A cursor is valid only at its own server, so it is passed on only if there is a single page.
    let next = if let [one] = &pages[..] { one.next.clone() } else { None };
    // The list may be cached as long as its shortest-lived page. An incomplete list must not be cached.
    let ttl_ms = if is_complete { pages.iter().map(|page| page.ttl_ms.unwrap_or(0)).min() } else { None };
    let is_public = !pages.is_empty() && pages.iter().all(|page| page.is_public);
    let entries: Vec<_> = pages.into_iter().flat_map(|page| page.entries).collect();
    if let Some(member) = list_member(method) {
        result.set(member, &entries);
    }
    if let Some(next) = next {
        result.set("nextCursor", &next);
    }
    if is_stateless {
        result.set("resultType", "complete");
        result.set("ttlMs", &ttl_ms.unwrap_or(0));
        result.set("cacheScope", if is_public { "public" } else { "private" });
    }
    result
}

/// Removes the `tasks.list` capability. The gateway does not offer it, because a server would list the tasks of all
/// users who share the gateway's credential.
pub fn remove_task_list(result: &mut Fields) {
    result.edit("capabilities", |capabilities| capabilities.edit("tasks", |tasks| tasks.remove("list")));
}

/// Merges the servers' `initialize` results into the result for the client. Each of `results` is paired with its
/// server's name.
pub fn initialize_result(version: &str, results: &[(&str, Fields)]) -> Fields {
    let mut result = Fields::default();
    result.set("protocolVersion", version);
    result.set("capabilities", &capabilities(results));
    result.set("serverInfo", &server_info());
    merge_instructions(results, &mut result);
    result
}

/// Merges the servers' results into a `server/discover` result.
pub fn discover_result(versions: &[String], results: &[(&str, Fields)]) -> Fields {
    let mut result = Fields::default();
    result.set("supportedVersions", versions);
    result.set("capabilities", &capabilities(results));
    merge_instructions(results, &mut result);
    result.set("resultType", "complete");
    let ttl_ms = results.iter().map(|(_, result)| result.number("ttlMs").unwrap_or(0)).min();
    result.set("ttlMs", &ttl_ms.unwrap_or(0));
    result.set("cacheScope", "private");
    result.set("_meta", &json!({"io.modelcontextprotocol/serverInfo": server_info()}));
    result
}

fn server_info() -> impl Serialize {
    json!({"name": "tollgate", "version": env!("CARGO_PKG_VERSION")})
}

/// The union of the servers' capabilities. `listChanged` is always set, because a merged list changes whenever a server
/// fails or recovers.
fn capabilities(results: &[(&str, Fields)]) -> Value {
    let mut all = json!({});
    for (_, result) in results {
        let other = result.get("capabilities").and_then(|other| serde_json::from_str(other.get()).ok());
        merge_capabilities(&mut all, other.unwrap_or_default());
    }
    for list in ["tools", "prompts", "resources"] {
        if let Some(Value::Object(capability)) = all.get_mut(list) {
            capability.insert("listChanged".to_owned(), true.into());
        }
    }
    // Listing tasks is not offered, for the reason given at `remove_task_list`.
    if let Some(Value::Object(tasks)) = all.get_mut("tasks") {
        tasks.remove("list");
    }
    all
}

/// Merges objects recursively. For other values, the first one that is neither `null` nor `false` wins.
fn merge_capabilities(all: &mut Value, other: Value) {
    match (all, other) {
        (Value::Object(all), Value::Object(other)) => {
            for (name, value) in other {
                merge_capabilities(all.entry(name).or_insert(Value::Null), value);
            }
        }
        (all @ (Value::Null | Value::Bool(false)), other) if !other.is_null() => *all = other,
        _ => {}
    }
}

/// Sets `instructions`. With several servers, each server's text gets its name as a heading.
fn merge_instructions(results: &[(&str, Fields)], result: &mut Fields) {
    let texts = results.iter().filter_map(|(server, result)| Some((server, result.text("instructions")?)));
    let texts: Vec<_> = texts.filter(|(_, text)| !text.is_empty()).collect();
    let text = match &texts[..] {
        [] => return,
        [(_, text)] if results.len() == 1 => text.clone(),
        several => {
            let sections: Vec<_> =
                several.iter().map(|(server, text)| format!("# {server}\n{text}")).collect();
            sections.join("\n\n")
        }
    };
    result.set("instructions", &text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(text: &str) -> Fields {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn capabilities_are_the_union_of_all_servers() {
        let results = [
            (
                "a",
                fields(
                    r#"{"capabilities":{"tools":{"listChanged":false},"logging":{}},"instructions":"Be kind"}"#,
                ),
            ),
            (
                "b",
                fields(r#"{"capabilities":{"tools":{"listChanged":true},"resources":{"subscribe":true}}}"#),
            ),
            ("c", fields(r#"{"capabilities":{"tasks":{"list":{},"cancel":{}}}}"#)),
        ];
        let result = initialize_result("2025-11-25", &results);
        let value: Value = serde_json::to_value(&result).unwrap();
        let resources = json!({"subscribe": true, "listChanged": true});
        let want = json!({"tools": {"listChanged": true}, "logging": {}, "resources": resources, "tasks": {"cancel": {}}});
        assert_eq!(value["capabilities"], want);
        assert_eq!(value["instructions"], "# a\nBe kind");
    }

    #[test]
    fn merged_list_has_the_strictest_ttl_and_cache_scope() {
        let naming = Naming { server: "a".to_owned(), index: 0, is_prefixed: true, is_passthrough: false };
        let page = |text: &str| Page::read("tools/list", &fields(text), &naming, |name| name != "hidden");
        let long = page(r#"{"tools":[{"name":"x"},{"name":"hidden"}],"ttlMs":9000,"cacheScope":"public"}"#);
        let short = page(r#"{"tools":[{"name":"y"}],"ttlMs":500,"cacheScope":"private","nextCursor":"n"}"#);
        #[rustfmt::skip]
        let rows = [
            (vec![long.clone()],        true,  r#"{"tools":[{"name":"a__x"}],"resultType":"complete","ttlMs":9000,"cacheScope":"public"}"#),
            (vec![long.clone(), short], true,  r#"{"tools":[{"name":"a__x"},{"name":"a__y"}],"resultType":"complete","ttlMs":500,"cacheScope":"private"}"#),
            (vec![long],                false, r#"{"tools":[{"name":"a__x"}],"resultType":"complete","ttlMs":0,"cacheScope":"public"}"#),
        ];
        for (pages, is_complete, want) in rows {
            let result = merge_pages("tools/list", pages, (true, is_complete));
            assert_eq!(serde_json::to_string(&result).unwrap(), want);
        }
    }
}
