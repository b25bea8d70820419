//! Tests that non-streaming responses pass through unchanged and are metered once complete.

use bytes::Bytes;

use super::{Mode, ResponseContext, ResponseStats};
use crate::canonical::Usage;
use crate::wire::Wire;

/// Returns the output, the stats, and whether `finish` succeeded.
fn pass(wire: Wire, body: &str, cut: usize) -> (String, ResponseStats, bool) {
    let mut reply = ResponseContext::new(wire, wire, false).begin(false);
    assert_eq!(reply.mode(), Mode::Pass);
    let mut out = Vec::new();
    for chunk in [&body[..cut], &body[cut..]] {
        reply.feed(Bytes::copy_from_slice(chunk.as_bytes()), &mut out).unwrap();
    }
    let ended = reply.finish(&mut out).is_ok();
    (String::from_utf8(out.concat()).unwrap(), reply.stats().clone(), ended)
}

#[test]
fn whole_bodies_are_metered() {
    #[rustfmt::skip]
    let cases = [
        // wire                 input output bytes  body
        (Wire::ChatCompletions, 9,    4,     10,    r#"{"model":"m","choices":[{"index":0,"message":{"role":"assistant","content":"Hello","reasoning":"hm","tool_calls":[{"id":"t","function":{"name":"f","arguments":"{1}"}}]},"finish_reason":"stop"}],"usage":{"prompt_tokens":9,"completion_tokens":4}}"#),
        (Wire::Completions,     9,    4,     3,     r#"{"model":"m","choices":[{"text":"abc"}],"usage":{"prompt_tokens":9,"completion_tokens":4}}"#),
        (Wire::Embeddings,      9,    0,     0,     r#"{"model":"m","data":[{"embedding":[0.1,-2e-3]},{"embedding":"AAAA"}],"usage":{"prompt_tokens":9,"total_tokens":9}}"#),
        (Wire::Responses,       9,    4,     10,    r#"{"model":"m","error":null,"output":[{"type":"reasoning","summary":[{"text":"hm"}]},{"type":"message","content":[{"type":"output_text","text":"Hello"}]},{"arguments":"{1}"}],"usage":{"input_tokens":9,"output_tokens":4}}"#),
        (Wire::Messages,        9,    4,     8,     r#"{"model":"m","content":[{"type":"thinking","thinking":"hm"},{"type":"text","text":"Hello"},{"type":"tool_use","input":{"k":"v"}}],"usage":{"input_tokens":7,"cache_read_input_tokens":2,"output_tokens":4}}"#),
    ];
    for (wire, input, output, bytes, body) in cases {
        let whole = pass(wire, body, 0);
        let usage = whole.1.usage.unwrap_or_default();
        assert_eq!((&*whole.0, whole.2, whole.1.complete), (body, true, true));
        assert_eq!((usage.input, usage.output, whole.1.output_bytes), (input, output, bytes), "{body}");
        assert_eq!(whole.1.response_model.as_deref(), Some("m"), "{body}");
        for cut in 0..body.len() {
            assert_eq!(pass(wire, body, cut), whole, "cut at {cut}");
        }
    }
}

#[test]
fn unrecognized_bodies_pass_and_truncated_bodies_fail() {
    #[rustfmt::skip]
    let cases = [
        // body                         whole  why
        ("{}",                          true),
        ("[]",                          true),  // not validated
        ("hello",                       true),
        (r#"{"usage":{"prompt_tok"#,    false), // ends early
        ("",                            false),
    ];
    for (body, whole) in cases {
        let (out, stats, ended) = pass(Wire::ChatCompletions, body, 0);
        assert_eq!((&*out, ended, stats.complete), (body, whole, whole), "{body}");
        assert_eq!(stats.usage, None::<Usage>);
    }
}

#[test]
fn a_null_content_does_not_hide_the_usage() {
    let body = r#"{"content":null,"usage":{"input_tokens":1,"output_tokens":2}}"#;
    assert_eq!(pass(Wire::Messages, body, 0).1.usage.map(|usage| usage.total), Some(3));
}

#[test]
fn a_reply_can_move_between_threads() {
    fn is_send<T: Send>(_: &T) {}
    is_send(&ResponseContext::new(Wire::Messages, Wire::ChatCompletions, true).begin(true));
}

/// 2,048 vectors of 3,072 numbers are over 100 MB as OpenAI formats them.
#[test]
fn a_body_too_large_to_keep_is_metered_from_its_end() {
    let mut reply = ResponseContext::new(Wire::Embeddings, Wire::Embeddings, false).begin(false);
    let numbers = std::iter::repeat_n(Bytes::from("0.1,".repeat(250_000)), 130);
    let end = [r#"0]}],"model":"m","usa"#, r#"ge":{"prompt_tokens":9,"total_tokens":9}}"#].map(Bytes::from);
    let mut out = Vec::new();
    for chunk in [Bytes::from(r#"{"data":[{"embedding":["#)].into_iter().chain(numbers).chain(end) {
        reply.feed(chunk, &mut out).unwrap();
    }
    reply.finish(&mut out).unwrap();
    assert_eq!((out.len(), reply.stats().usage.map(|usage| usage.input)), (133, Some(9)));
}
