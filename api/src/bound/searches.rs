//! Bounds the number of searches that a request allows. Searches are billed separately, and their results add input
//! tokens.

use memchr::memmem;

use crate::cursor::JsonCursor;
use crate::searches::Searches;
use crate::slice;

/// The assumed limit if the request sets none. Providers document no limit, but reasoning models rarely exceed this
/// one.
const DEFAULT_MAX_SEARCHES: u64 = 10;

/// What a provider's search tool searches.
#[derive(Clone, Copy)]
enum SearchSource {
    Web,
    Files,
}

/// The max number of searches that `tools`, the request's raw JSON, allows.
pub(super) fn allowed(tools: &str) -> Searches {
    let mut searches = Searches::default();
    let names = [&b"_search"[..], b"oogleSearch"];
    if names.iter().all(|name| memmem::find(tools.as_bytes(), name).is_none()) {
        return searches;
    }
    let mut tools = JsonCursor::new(tools);
    let mut add_tool = |tool: &mut JsonCursor<'_>| match search_tool(tool) {
        Some((SearchSource::Web, max_uses)) => searches.web = searches.web.max(max_uses),
        Some((SearchSource::Files, max_uses)) => searches.files = searches.files.max(max_uses),
        None => {}
    };
    if tools.peek_byte() == Some(b'[') {
        tools.elements(add_tool);
    } else {
        add_tool(&mut tools);
    }
    searches
}

/// Returns the source and max uses of a provider's search tool, or `None` for any other tool.
fn search_tool(tool: &mut JsonCursor<'_>) -> Option<(SearchSource, u64)> {
    if tool.peek_byte() != Some(b'{') {
        tool.take_raw();
        return None;
    }
    let (mut source, mut max_uses) = (None, DEFAULT_MAX_SEARCHES);
    tool.members(|name, value| {
        let json = value.take_raw();
        match name {
            "type" => {
                let kind = slice::string(json).unwrap_or_default();
                if kind.starts_with("web_search") {
                    source = Some(SearchSource::Web);
                } else if kind == "file_search" {
                    source = Some(SearchSource::Files);
                }
            }
            "googleSearch" | "google_search" | "googleSearchRetrieval" | "google_search_retrieval" => {
                source = Some(SearchSource::Web);
            }
            "max_uses" => max_uses = json.parse().unwrap_or(max_uses),
            _ => {}
        }
    });
    source.map(|source| (source, max_uses))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_searches_allowed_by_hosted_tools() {
        #[rustfmt::skip]
        let rows = [
            (r#"[{"type":"web_search_20250305","name":"web_search","max_uses":3}]"#,            3,  0,  "Anthropic's, with its limit"),
            (r#"[{"type":"web_search_20250305","name":"web_search"}]"#,                         10, 0,  "without one"),
            (r#"[{"type":"function","name":"f"},{"type":"web_search"},{"type":"file_search"}]"#, 10, 10, "OpenAI's"),
            (r#"[{"type":"web_search","external_web_access":false}]"#,                          10, 0,  "cached pages are billed the same"),
            (r#"[{"googleSearch":{}}]"#,                                                        10, 0,  "Google's"),
            (r#"{"google_search":{}}"#,                                                         10, 0,  "one alone"),
            (r#"[{"name":"web_search","input_schema":{}}]"#,                                    0,  0,  "the client's own"),
            (r#"[{"type":"function","function":{"name":"file_search"}}]"#,                      0,  0,  "the client's own"),
            (r#"[{"type":"tool_search"},7]"#,                                                   0,  0,  "tool search is not counted"),
            ("null",                                                                            0,  0,  "no tools"),
        ];
        for (tools, web, files, why) in rows {
            assert_eq!(allowed(tools), Searches { web, files }, "{why}: {tools}");
        }
    }
}
