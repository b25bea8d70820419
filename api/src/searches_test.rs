//! Tests the counting of searches that providers report in responses and stream events.

use super::*;
use crate::stats::ResponseStats;

fn counted(wire: Wire, parts: &[&str]) -> (u64, u64) {
    let mut stats = ResponseStats::default();
    for part in parts {
        record(wire, part.as_bytes(), &mut stats.searches);
    }
    let Searches { web, files } = stats.searches.billed;
    (web, files)
}

#[test]
fn anthropic_reports_a_cumulative_count() {
    let usage = |count: &str| {
        format!(
            r#"{{"input_tokens":9,"output_tokens":4,"server_tool_use":{{"web_search_requests":{count}}}}}"#
        )
    };
    let begun = format!(
        r#"{{"type":"message_start","message":{{"model":"claude-opus-5-5","usage":{}}}}}"#,
        usage("0")
    );
    let delta = |count: &str| format!(r#"{{"type":"message_delta","delta":{{}},"usage":{}}}"#, usage(count));
    let whole = format!(r#"{{"type":"message","content":[],"usage":{}}}"#, usage("3"));
    let fetched = r#"{"usage":{"server_tool_use":{"web_fetch_requests":2}}}"#;
    #[rustfmt::skip]
    let rows: [(&[&str], u64, &str); 6] = [
        (&[&whole],                               3, "whole"),
        (&[&begun, &delta("1"), &delta("2")], 2, "the last count, not the sum"),
        (&[&begun],                               0, "none yet"),
        (&[&delta("null")],                     0, "not reported"),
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
fn google_bills_per_query_or_per_request_by_model() {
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
fn search_models_bill_one_search_per_response() {
    #[rustfmt::skip]
    let rows = [
        ("gpt-5-search-api",            1),
        ("gpt-5-search-api-2025-10-14", 1),
        ("gpt-4o-mini-search-preview",  1),
        ("gpt-5.5",                     0),
        ("my-search-api",               0),
    ];
    for (model, web) in rows {
        let mut stats = ResponseStats::default();
        stats.record_model(model);
        assert_eq!(stats.searches.billed, Searches { web, files: 0 }, "{model}");
    }
}
