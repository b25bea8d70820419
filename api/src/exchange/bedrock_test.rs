//! Tests Bedrock streams from frames to client output: independence of chunk boundaries, and how streams end.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::Value;

use super::streams_test::{MESSAGES, MESSAGES_END, MESSAGES_START, events, pass_at_every_split};
use super::{Mode, ResponseContext, ResponseProcessor};
use crate::canonical::Usage;
use crate::framing::aws_event_stream::frame;
use crate::wire::Wire;

/// Creates a response processor for a client format.
type Begin = fn(Wire) -> ResponseProcessor;

const EVENT_STREAM: &str = "application/vnd.amazon.eventstream";

fn converse(client: Wire) -> ResponseProcessor {
    let context = ResponseContext::new(client, Wire::Converse, true)
        .with_model("asked-model")
        .with_time(7)
        .with_id("req-1");
    context.begin_as(EVENT_STREAM)
}

/// Processes Anthropic events in AWS frames, for a client of any dialect.
fn invoke(client: Wire) -> ResponseProcessor {
    ResponseContext::new(client, Wire::Messages, true).begin_as(EVENT_STREAM)
}

fn event(name: &str, payload: &str) -> Vec<u8> {
    frame(&[(":message-type", "event"), (":event-type", name)], payload.as_bytes())
}

fn exception(name: &str) -> Vec<u8> {
    let payload = br#"{"message":"too much"}"#;
    frame(&[(":message-type", "exception"), (":exception-type", name)], payload)
}

fn start_events() -> Vec<u8> {
    [
        event("messageStart", r#"{"role":"assistant","p":"abc"}"#),
        event("contentBlockDelta", r#"{"contentBlockIndex":0,"delta":{"text":"H\u00e9"}}"#),
        event("contentBlockStop", r#"{"contentBlockIndex":0}"#),
    ]
    .concat()
}

fn stop_event() -> Vec<u8> {
    event("messageStop", r#"{"stopReason":"max_tokens"}"#)
}

fn usage_event() -> Vec<u8> {
    event(
        "metadata",
        r#"{"usage":{"inputTokens":5,"outputTokens":4,"totalTokens":9,"cacheReadInputTokens":3,"cacheWriteInputTokens":1}}"#,
    )
}

/// Each of Anthropic's events in a frame of its own.
fn chunks(stream: &str) -> Vec<u8> {
    let data =
        stream.split_terminator("\n\n").filter_map(|event| event.lines().nth(1)?.strip_prefix("data: "));
    data.flat_map(|data| event("chunk", &format!(r#"{{"bytes":"{}"}}"#, BASE64_STANDARD.encode(data))))
        .collect()
}

const USAGE: Usage = Usage {
    input: 9,
    cached_input: 3,
    cache_creation_input: 1,
    hour_cache_input: 0,
    output: 4,
    reasoning: 0,
    total: 13,
};

#[test]
fn converse_stream_is_translated_for_the_client() {
    let stream = [start_events(), stop_event(), usage_event()].concat();
    let (out, stats, ended) = pass_at_every_split(|| converse(Wire::ChatCompletions), &stream);
    assert_eq!((ended, stats.usage, stats.complete), (Ok(()), Some(USAGE), true));
    assert_eq!((stats.output_bytes, stats.output_events, stats.response_model), (3, 1, None));
    let chunks = events(&[Bytes::from(out)]);
    let first = &chunks[0].1;
    assert_eq!(
        (&first["id"], &first["model"], &first["created"]),
        (&"req-1".into(), &"asked-model".into(), &7.into())
    );
    assert_eq!(chunks.last().map(|(_, data)| data.clone()), Some(Value::from("[DONE]")));

    let (out, _, ended) = pass_at_every_split(|| converse(Wire::Messages), &stream);
    let messages = events(&[Bytes::from(out)]);
    assert_eq!((ended, messages[0].1["message"]["id"].as_str()), (Ok(()), Some("req-1")));
    assert_eq!(messages.last().map(|(name, _)| name.as_str()), Some("message_stop"));
}

#[test]
fn anthropic_events_pass_through_unchanged() {
    let stream = [MESSAGES_START, MESSAGES, MESSAGES_END].concat();
    let (out, stats, ended) = pass_at_every_split(|| invoke(Wire::Messages), &chunks(&stream));
    assert_eq!((out, ended), (stream.clone(), Ok(())));
    assert_eq!((stats.usage, stats.complete, stats.output_events), (Some(USAGE), true, 2));

    let (out, stats, ended) = pass_at_every_split(|| invoke(Wire::ChatCompletions), &chunks(&stream));
    assert!(out.ends_with("data: [DONE]\n\n") && ended.is_ok(), "{out}");
    assert_eq!(stats.usage, Some(USAGE));
}

#[test]
fn how_streams_end() {
    let chat = Wire::ChatCompletions;
    let messages = Wire::Messages;
    let start = chunks(&[MESSAGES_START, MESSAGES].concat());
    let cut = |mut stream: Vec<u8>| {
        stream.truncate(stream.len() - 1);
        stream
    };
    let damaged = |mut stream: Vec<u8>| {
        *stream.last_mut().unwrap() ^= 1;
        stream
    };
    #[rustfmt::skip]
    let cases: [(Begin, Wire, Vec<u8>, bool, bool, bool); 13] = [
        // from    to        stream                                                    complete failed ended well
        (converse, chat,     [start_events(), stop_event(), usage_event()].concat(),                 true,    false, true),
        (converse, chat,     [start_events(), stop_event()].concat(),                            true,    false, true),  // only the usage is missing
        (converse, chat,     start_events(),                                                  false,   false, false), // cut between frames
        (converse, chat,     cut(start_events()),                                             false,   false, false), // cut inside one
        (converse, chat,     [start_events(), cut(stop_event())].concat(),                       false,   false, false),
        (converse, chat,     [start_events(), stop_event(), cut(usage_event())].concat(),            false,   false, false),
        (converse, chat,     [start_events(), damaged(stop_event())].concat(),                   false,   false, false),
        (converse, messages, [start_events(), exception("modelStreamErrorException")].concat(), false, true,  true),  // the client received the error
        (converse, chat,     [start_events(), stop_event(), usage_event(), vec![7; 40]].concat(),    true,    false, true),  // data after the end is ignored
        (converse, chat,     Vec::new(),                                               false,   false, false),
        (invoke,   messages, start.clone(),                                            false,   false, false),
        (invoke,   messages, [start.clone(), exception("throttlingException")].concat(), false, true,  true),
        (invoke,   messages, cut(start),                                               false,   false, false),
    ];
    for (from, to, stream, complete, failed, ends_ok) in cases {
        let (out, stats, ended) = pass_at_every_split(|| from(to), &stream);
        assert_eq!(
            (stats.complete, stats.failed, ended.is_ok()),
            (complete, failed, ends_ok),
            "{to:?} → {out}"
        );
        let has_terminal_event = out.contains("[DONE]") || out.contains("message_stop");
        assert_eq!(has_terminal_event, complete, "only a complete response has a terminal event: {out}");
        assert_eq!(out.contains("too much"), failed, "{out}");
    }
}

#[test]
fn malformed_tool_use_fails_the_response_and_is_metered() {
    let end = event("messageStop", r#"{"stopReason":"malformed_tool_use"}"#);
    let (out, stats, _) = pass_at_every_split(
        || converse(Wire::ChatCompletions),
        &[start_events(), end, usage_event()].concat(),
    );
    assert!(out.contains("malformed_tool_use") && !out.contains("[DONE]"), "{out}");
    assert_eq!((stats.failed, stats.usage), (true, Some(USAGE)));
}

#[test]
fn full_responses_get_id_and_model_and_are_metered() {
    let context = ResponseContext::new(Wire::Messages, Wire::Converse, false)
        .with_model("asked-model")
        .with_id("req-1");
    let mut reply = context.begin_as("application/json");
    assert_eq!(reply.mode(), Mode::Collect);
    let response = r#"{"output":{"message":{"role":"assistant","content":[{"reasoningContent":{"reasoningText":{"text":"hm","signature":"s"}}},{"text":"Hello"},{"toolUse":{"toolUseId":"t","name":"f","input":{"a":"bc"}}}]}},"stopReason":"tool_use","usage":{"inputTokens":5,"outputTokens":4,"totalTokens":9,"cacheReadInputTokens":3,"cacheWriteInputTokens":1},"metrics":{"latencyMs":1}}"#;
    let mut out = Vec::new();
    reply.feed(Bytes::from(response), &mut out).unwrap();
    reply.finish(&mut out).unwrap();
    let message: Value = serde_json::from_slice(&out.concat()).unwrap();
    assert_eq!((&message["id"], &message["model"]), (&"req-1".into(), &"asked-model".into()));
    assert_eq!(
        (reply.stats().output_bytes, reply.stats().usage, reply.stats().complete),
        (9, Some(USAGE), true)
    );
}

#[test]
fn content_type_selects_the_framing() {
    #[rustfmt::skip]
    let cases = [
        ("application/vnd.amazon.eventstream",   Mode::Stream),
        ("text/event-stream; charset=utf-8",     Mode::Stream),
        (" text/event-stream",                   Mode::Stream),
        ("application/json",                     Mode::Collect),
        ("",                                     Mode::Collect),
    ];
    for (content_type, mode) in cases {
        let context = ResponseContext::new(Wire::Messages, Wire::Converse, false);
        assert_eq!(context.begin_as(content_type).mode(), mode, "{content_type}");
    }
}
