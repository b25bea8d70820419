//! Bodies that repeat one element many times. Each test takes seconds if the body is read in linear time, and runs into
//! the test runner's timeout if the time is quadratic.

use bytes::Bytes;
use http::HeaderMap;
use tollgate_api::bound::{ImageRule, bound};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::prepare;
use tollgate_api::peek::Peek;

use super::exchanges;

const COUNT: usize = 200_000;

/// A list of `COUNT` elements, in each of which `@` is the element's number.
fn list(element: &str) -> String {
    (0..COUNT).map(|number| element.replace('@', &format!("{number:06}"))).collect::<Vec<_>>().join(",")
}

#[test]
fn other_model_calls_are_bounded_in_linear_time() {
    for fields in [
        format!(r#""fallbacks":[{}]"#, list(r#""m""#)),
        format!(r#""context_management":[{}]"#, list(r#"{"type":"compact"}"#)),
        list(r#""compaction":{}"#),
    ] {
        let body = format!(r#"{{{fields},"max_tokens":9}}"#);
        let hosted = bound(Endpoint::Messages, body.as_bytes(), ImageRule::UNKNOWN).hosted;
        assert_eq!(hosted[0].max_uses, Some(COUNT as u64));
    }
}

#[test]
fn tools_calls_and_schemas_are_translated_in_linear_time() {
    let tools = |tools: String| format!(r#"{{"model":"m","input":"Hi","tools":[{tools}]}}"#);
    let strict = |members: String| {
        let schema = format!(r#"{{"type":"object","additionalProperties":false,{members}}}"#);
        tools(format!(r#"{{"type":"function","name":"f","strict":true,"parameters":{schema}}}"#))
    };
    let required =
        strict(format!(r#""properties":{{{}}},"required":[{}]"#, list(r#""@":{}"#), list(r#""@""#)));
    let links = (0..COUNT / 50).map(|at| format!(r##""{at}":{{"$ref":"#/$defs/{}"}},"##, at + 1));
    let chain = strict(format!(r#""$defs":{{{}"{}":{{}}}}"#, links.collect::<Vec<_>>().concat(), COUNT / 50));
    let calls = format!(
        r#"{{"contents":[{{"role":"model","parts":[{}]}},{{"parts":[{}]}}]}}"#,
        list(r#"{"functionCall":{"name":"f"}}"#),
        list(r#"{"functionResponse":{"name":"f","response":{}}}"#),
    );
    for (endpoint, body) in [
        (Endpoint::Responses, tools(list(r#"{"type":"function","name":"@"}"#))),
        (Endpoint::Responses, required),
        (Endpoint::Responses, chain),
        (Endpoint::GenerateContent, calls),
    ] {
        let edits = BodyEdits::default();
        let peek = Peek { written_model: "m".to_owned(), ..Peek::default() };
        let target = exchanges::target(Schema::Anthropic, &edits, Some(9));
        prepare(endpoint, &HeaderMap::new(), &Bytes::from(body), &peek, &target).unwrap();
    }
}
