//! Tests the counting of searches that providers report in responses and stream events.

use super::*;

fn counted(wire: Wire, parts: &[&str]) -> (u64, u64) {
    let mut seen = ResponseStats::default();
    for part in parts {
        record(wire, part.as_bytes(), &mut seen);
    }
    let Searches { web, files } = seen.searches.billed;
    (web, files)
}

#[test]
fn anthropic_says_how_many_there_were_so_far() {
    let usage = |count: &str| {
        format!(
            r#"{{"input_tokens":9,"output_tokens":4,"server_tool_use":{{"web_search_requests":{count}}}}}"#
        )
    };
    let begun = format!(
        r#"{{"type":"message_start","message":{{"model":"claude-opus-5-5","usage":{}}}}}"#,
        usage("0")
    );
    let went_on =
        |count: &str| format!(r#"{{"type":"message_delta","delta":{{}},"usage":{}}}"#, usage(count));
    let whole = format!(r#"{{"type":"message","content":[],"usage":{}}}"#, usage("3"));
    let fetched = r#"{"usage":{"server_tool_use":{"web_fetch_requests":2}}}"#;
    #[rustfmt::skip]
    let rows: [(&[&str], u64, &str); 6] = [
        (&[&whole],                               3, "whole"),
        (&[&begun, &went_on("1"), &went_on("2")], 2, "the last count, not the sum"),
        (&[&begun],                               0, "none yet"),
        (&[&went_on("null")],                     0, "not reported"),
        (&[fetched],                              0, "fetches are free"),
        (&[r#"{"type":"content_block_delta","delta":{"text":"{\"web_search_requests\":7}"}}"#], 0, "the keyword appears only in text"),
    ];
    for (parts, web, why) in rows {
        assert_eq!(counted(Wire::Messages, parts), (web, 0), "{why}");
    }
}

#[test]
fn openai_lists_its_calls() {
    const SEARCH: &str =
        r#"{"type":"web_search_call","status":"completed","action":{"type":"search","queries":["a","b"]}}"#;
    const OPEN: &str = r#"{"type":"web_search_call","action":{"type":"open_page","url":"https://a/b"}}"#;
    const FIND: &str = r#"{"type":"web_search_call","action":{"type":"find_in_page","pattern":"x"}}"#;
    const OLD: &str = r#"{"type":"web_search_call","status":"completed"}"#;
    const FILES: &str = r#"{"type":"file_search_call","queries":["a"],"results":null}"#;
    const IMAGE: &str = r#"{"type":"image_generation_call","action":"generate"}"#;
    let event = |kind: &str, item: &str| format!(r#"{{"type":"response.output_item.{kind}","item":{item}}}"#);
    let whole = |items: &[&str]| format!(r#"{{"object":"response","output":[{}]}}"#, items.join(","));
    let last = |items: &[&str]| format!(r#"{{"type":"response.completed","response":{}}}"#, whole(items));
    #[rustfmt::skip]
    let rows: [(&[&str], (u64, u64), &str); 7] = [
        (&[&whole(&[SEARCH, OPEN, FIND, SEARCH, FILES, IMAGE])],                   (2, 1), "opening pages is free"),
        (&[&whole(&[OLD])],                                                        (1, 0), "without an action"),
        (&[&event("added", SEARCH), &event("done", SEARCH), &event("done", OPEN)], (1, 0), "each once"),
        (&[&event("done", SEARCH), &event("done", FILES), &last(&[SEARCH, FILES])], (1, 1), "the last event repeats them"),
        (&[&event("done", SEARCH), &last(&[])],                                    (1, 0), "the last event omits them"),
        (&[&last(&[SEARCH, SEARCH])],                                              (2, 0), "only the last event has them"),
        (&[&whole(&[r#"{"type":"message","content":[{"text":"\"web_search_call\""}]}"#])], (0, 0), "the keyword appears only in text"),
    ];
    for (parts, expected, why) in rows {
        assert_eq!(counted(Wire::Responses, parts), expected, "{why}");
    }
}

#[test]
fn google_is_paid_by_the_query_and_was_paid_by_the_request() {
    let chunk = |model: &str, queries: &str| {
        let grounding = format!(r#"{{"webSearchQueries":[{queries}],"groundingChunks":[]}}"#);
        format!(r#"{{"candidates":[{{"groundingMetadata":{grounding}}}],"modelVersion":"{model}"}}"#)
    };
    let new = |queries: &str| chunk("gemini-3.8-flash", queries);
    #[rustfmt::skip]
    let rows: [(&[&str], u64, &str); 6] = [
        (&[&new(r#""a","b","","a""#)],                    2, "each once, and no empty ones"),
        (&[&new(r#""a""#), &new(r#""a","b""#)],           2, "repeated in a stream"),
        (&[&new(r#""a""#), &new(r#""b""#)],               2, "one after the other"),
        (&[&new("")],                                     0, "none was needed"),
        (&[&chunk("gemini-2.5-pro", r#""a","b""#)],       1, "one for the request"),
        (&[&chunk("gemini-2.5-pro", "")],                 0, "nothing was searched for"),
    ];
    for (parts, web, why) in rows {
        assert_eq!(counted(Wire::GenerateContent, parts), (web, 0), "{why}");
    }
}

#[test]
fn some_models_search_for_each_answer() {
    #[rustfmt::skip]
    let rows = [
        ("gpt-5-search-api",            1),
        ("gpt-5-search-api-2025-10-14", 1),
        ("gpt-4o-mini-search-preview",  1),
        ("gpt-5.5",                     0),
        ("my-search-api",               0),
    ];
    for (model, web) in rows {
        let mut seen = ResponseStats::default();
        seen.record_model(model);
        assert_eq!(seen.searches.billed, Searches { web, files: 0 }, "{model}");
    }
}
