//! Bounds the number of searches that a request allows. Searches are billed separately, and their results add input
//! tokens.

use memchr::memmem;

use crate::searches::Searches;
use crate::slice;
use crate::walk::Walk;

/// The assumed limit if the request sets none. Providers document no limit, but reasoning models rarely exceed this
/// one.
const USUAL_MOST: u64 = 10;

/// What a provider's search tool searches.
#[derive(Clone, Copy)]
enum Place {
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
    let mut tools = Walk::before(tools);
    let mut take = |tool: &mut Walk<'_>| match searcher(tool) {
        Some((Place::Web, most)) => searches.web = searches.web.max(most),
        Some((Place::Files, most)) => searches.files = searches.files.max(most),
        None => {}
    };
    if tools.first() == Some(b'[') {
        tools.elements(take);
    } else {
        take(&mut tools);
    }
    searches
}

/// Returns the source and max uses of a provider's search tool, or `None` for any other tool.
fn searcher(tool: &mut Walk<'_>) -> Option<(Place, u64)> {
    if tool.first() != Some(b'{') {
        tool.pass();
        return None;
    }
    let (mut place, mut most) = (None, USUAL_MOST);
    tool.members(|name, value| {
        let json = value.pass();
        match name {
            "type" => {
                let kind = slice::string(json).unwrap_or_default();
                if kind.starts_with("web_search") {
                    place = Some(Place::Web);
                } else if kind == "file_search" {
                    place = Some(Place::Files);
                }
            }
            "googleSearch" | "google_search" | "googleSearchRetrieval" | "google_search_retrieval" => {
                place = Some(Place::Web);
            }
            "max_uses" => most = json.parse().unwrap_or(most),
            _ => {}
        }
    });
    place.map(|place| (place, most))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_of_the_providers_search() {
        #[rustfmt::skip]
        let rows = [
            (r#"[{"type":"web_search_20250305","name":"web_search","max_uses":3}]"#,            3,  0,  "Anthropic's, with its limit"),
            (r#"[{"type":"web_search_20250305","name":"web_search"}]"#,                         10, 0,  "without one"),
            (r#"[{"type":"function","name":"f"},{"type":"web_search"},{"type":"file_search"}]"#, 10, 10, "OpenAI's"),
            (r#"[{"type":"web_search","external_web_access":false}]"#,                          10, 0,  "in pages that OpenAI keeps: billed alike"),
            (r#"[{"googleSearch":{}}]"#,                                                        10, 0,  "Google's"),
            (r#"{"google_search":{}}"#,                                                         10, 0,  "one alone"),
            (r#"[{"name":"web_search","input_schema":{}}]"#,                                    0,  0,  "the client's own"),
            (r#"[{"type":"function","function":{"name":"file_search"}}]"#,                      0,  0,  "the client's own"),
            (r#"[{"type":"tool_search"},7]"#,                                                   0,  0,  "it looks for tools"),
            ("null",                                                                            0,  0,  "no tools"),
        ];
        for (tools, web, files, why) in rows {
            assert_eq!(allowed(tools), Searches { web, files }, "{why}: {tools}");
        }
    }
}
