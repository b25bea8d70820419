//! Tests Responses API clients against backends of other formats: independence of chunk boundaries, and how
//! streams end.
#![expect(clippy::disallowed_methods, reason = "the streams are those of the golden pairs")]

use std::path::Path;

use bytes::Bytes;

use super::ResponseContext;
use super::streams_test::{CHAT, CHAT_TOKENS, events, pass_at_every_split};
use crate::error::{ApiError, ErrorKind};
use crate::wire::Wire;

fn from(upstream: Wire) -> super::ResponseProcessor {
    ResponseContext::new(Wire::Responses, upstream, false).begin(true)
}

#[test]
fn output_is_independent_of_chunk_boundaries() {
    let upstreams = [
        ("responses_to_openai", Wire::ChatCompletions),
        ("responses_to_anthropic", Wire::Messages),
        ("responses_to_gemini", Wire::GenerateContent),
        ("responses_to_converse", Wire::Converse),
    ];
    let cases = [
        ("tools", "response.completed"),
        ("reasoning", "response.completed"),
        ("stop_length", "response.incomplete"),
        ("stream_error", "response.failed"),
    ];
    for (directory, upstream) in upstreams {
        for (case, end) in cases {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(directory).join(case);
            let stream = std::fs::read_to_string(path.join("upstream_stream.sse")).unwrap();
            let (out, stats, ended) = pass_at_every_split(|| from(upstream), &stream);
            let failed = end == "response.failed";
            assert_eq!(
                (ended, stats.complete, stats.failed),
                (Ok(()), !failed, failed),
                "{directory} {case}"
            );
            let events = events(&[Bytes::from(out)]);
            assert_eq!(events.last().unwrap().0, end, "{directory} {case}");
            for (number, (name, data)) in events.iter().enumerate() {
                assert_eq!(
                    (&data["sequence_number"], &data["type"]),
                    (&number.into(), &name.as_str().into())
                );
            }
        }
    }
}

#[test]
fn gateway_can_fail_or_truncate_streams() {
    let begun: String = CHAT.split_inclusive("\n\n").take(2).collect();
    let ended = |end: &dyn Fn(&mut super::ResponseProcessor, &mut Vec<Bytes>)| {
        let mut reply = from(Wire::ChatCompletions);
        let mut out = Vec::new();
        reply.feed(Bytes::from(begun.clone()), &mut out).unwrap();
        end(&mut reply, &mut out);
        events(&out)
    };
    let truncated = ended(&|reply, out| reply.truncate(&CHAT_TOKENS, out));
    let (name, data) = truncated.last().unwrap();
    let response = &data["response"];
    assert_eq!(name, "response.incomplete");
    assert_eq!(response["incomplete_details"]["reason"], "max_output_tokens");
    assert_eq!(response["output"][1]["content"][0]["text"], "Hé\n", "the output so far: {response}");
    assert_eq!(response["usage"]["output_tokens"], 4);

    let error = ApiError::from_kind(ErrorKind::Upstream, "gone".to_owned());
    let failed = ended(&|reply, out| reply.fail(&error, "r", out));
    let last: Vec<&str> = failed[failed.len() - 2..].iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(last, ["error", "response.failed"]);
    assert_eq!(failed.last().unwrap().1["sequence_number"], failed.len() - 1);
}
