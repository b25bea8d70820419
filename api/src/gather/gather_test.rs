//! Tests the assembly of upstream streams into non-streaming responses.

use serde_json::{Value, json};

use super::*;

fn events(events: &[Value]) -> String {
    events.iter().fold(String::new(), |text, event| {
        let name = event["type"].as_str().map_or_default(|name| format!("event: {name}\n"));
        text + &name + "data: " + &event.to_string() + "\n\n"
    })
}

/// Assembles a response from a stream fed in fixed-size chunks. Truncates the response if a usage is given.
fn gathered(
    wire: Wire,
    stream: &str,
    piece: usize,
    truncated_usage: Option<Usage>,
) -> (Value, ResponseStats) {
    let mut gather = Gather::new(wire).unwrap();
    let mut stats = ResponseStats::default();
    for piece in stream.as_bytes().chunks(piece) {
        gather.feed(piece, &mut stats).unwrap();
    }
    if let Some(usage) = truncated_usage {
        gather.truncate(&usage, &mut stats).unwrap();
    }
    let assembled = gather.finish(&mut stats).unwrap();
    (serde_json::from_slice(&assembled).unwrap(), stats)
}

fn chat() -> String {
    let chunk = |choices: Value| json!({"id": "c1", "object": "chat.completion.chunk", "created": 7, "model": "m", "system_fingerprint": "f", "choices": choices, "usage": null});
    let delta =
        |delta: Value| chunk(json!([{"index": 0, "delta": delta, "logprobs": null, "finish_reason": null}]));
    let mut usage = chunk(json!([]));
    usage["usage"] = json!({"prompt_tokens": 3, "completion_tokens": 5, "total_tokens": 8});
    events(&[
        delta(json!({"role": "assistant", "content": "", "refusal": null})),
        delta(json!({"content": "He"})),
        delta(json!({"content": "llo", "citations_of_a_server": ["a"]})),
        delta(
            json!({"tool_calls": [{"index": 0, "id": "t", "type": "function", "function": {"name": "f", "arguments": ""}}]}),
        ),
        delta(json!({"tool_calls": [{"index": 0, "function": {"arguments": "{\"a\""}}]})),
        delta(
            json!({"tool_calls": [{"index": 0, "id": "t", "function": {"arguments": ":1}"}}, {"index": 1, "id": "u", "type": "function", "function": {"name": "g", "arguments": "{}"}}]}),
        ),
        chunk(json!([{"index": 0, "delta": {}, "finish_reason": "tool_calls"}])),
        usage,
    ]) + "data: [DONE]\n\n"
}

#[test]
fn assembles_chat_stream_at_any_chunk_size() {
    let want = json!({
        "id": "c1", "object": "chat.completion", "created": 7, "model": "m", "system_fingerprint": "f",
        "choices": [{"index": 0, "finish_reason": "tool_calls", "logprobs": null, "message": {
            "role": "assistant", "content": "Hello", "refusal": null, "citations_of_a_server": ["a"],
            "tool_calls": [
                {"id": "t", "type": "function", "function": {"name": "f", "arguments": "{\"a\":1}"}},
                {"id": "u", "type": "function", "function": {"name": "g", "arguments": "{}"}},
            ],
        }}],
        "usage": {"prompt_tokens": 3, "completion_tokens": 5, "total_tokens": 8},
    });
    for piece in [1, 7, 100, 100_000] {
        let (assembled, stats) = gathered(Wire::ChatCompletions, &chat(), piece, None);
        assert_eq!(assembled, want, "cut every {piece} bytes");
        assert_eq!((stats.complete, stats.usage.map(|usage| usage.output)), (true, Some(5)));
    }
}

#[test]
fn assembles_messages_stream() {
    let stream = events(&[
        json!({"type": "message_start", "message": {"id": "m1", "type": "message", "role": "assistant", "model": "claude", "content": [], "stop_reason": null, "stop_sequence": null, "usage": {"input_tokens": 9, "output_tokens": 1}}}),
        json!({"type": "content_block_start", "index": 0, "content_block": {"type": "thinking", "thinking": "", "signature": ""}}),
        json!({"type": "ping"}),
        json!({"type": "content_block_delta", "index": 0, "delta": {"type": "thinking_delta", "thinking": "hm"}}),
        json!({"type": "content_block_delta", "index": 0, "delta": {"type": "signature_delta", "signature": "sig"}}),
        json!({"type": "content_block_stop", "index": 0}),
        json!({"type": "content_block_start", "index": 1, "content_block": {"type": "text", "text": ""}}),
        json!({"type": "content_block_delta", "index": 1, "delta": {"type": "text_delta", "text": "Hi "}}),
        json!({"type": "content_block_delta", "index": 1, "delta": {"type": "text_delta", "text": "you"}}),
        json!({"type": "content_block_delta", "index": 1, "delta": {"type": "citations_delta", "citation": {"cited_text": "x"}}}),
        json!({"type": "content_block_stop", "index": 1}),
        json!({"type": "content_block_start", "index": 2, "content_block": {"type": "tool_use", "id": "t", "name": "f", "input": {}}}),
        json!({"type": "content_block_delta", "index": 2, "delta": {"type": "input_json_delta", "partial_json": "{\"a\": "}}),
        json!({"type": "content_block_delta", "index": 2, "delta": {"type": "input_json_delta", "partial_json": "1}"}}),
        json!({"type": "content_block_stop", "index": 2}),
        json!({"type": "message_delta", "delta": {"stop_reason": "tool_use", "stop_sequence": null}, "usage": {"output_tokens": 12}}),
        json!({"type": "message_stop"}),
    ]);
    let (assembled, stats) = gathered(Wire::Messages, &stream, 10, None);
    let want = json!({
        "id": "m1", "type": "message", "role": "assistant", "model": "claude", "stop_reason": "tool_use", "stop_sequence": null,
        "content": [
            {"type": "thinking", "thinking": "hm", "signature": "sig"},
            {"type": "text", "text": "Hi you", "citations": [{"cited_text": "x"}]},
            {"type": "tool_use", "id": "t", "name": "f", "input": {"a": 1}},
        ],
        "usage": {"input_tokens": 9, "output_tokens": 12},
    });
    assert_eq!(assembled, want);
    assert_eq!(stats.usage.map(|usage| (usage.input, usage.output)), Some((9, 12)));
}

#[test]
fn assembles_gemini_stream() {
    let chunk = |parts: Value, more: Value| {
        let mut chunk = json!({"candidates": [{"content": {"parts": parts, "role": "model"}, "index": 0}], "modelVersion": "gemini", "responseId": "r", "usageMetadata": {"promptTokenCount": 2}});
        more.as_object()
            .unwrap()
            .iter()
            .for_each(|(name, value)| chunk["candidates"][0][name] = value.clone());
        chunk
    };
    let mut last = chunk(
        json!([{"text": " you"}, {"functionCall": {"name": "f", "args": {}}}]),
        json!({"finishReason": "STOP"}),
    );
    last["usageMetadata"] = json!({"promptTokenCount": 2, "candidatesTokenCount": 4, "totalTokenCount": 6});
    let stream = events(&[
        chunk(json!([{"text": "hm", "thought": true}]), json!({})),
        chunk(json!([{"text": "Hi"}]), json!({})),
        last.clone(),
    ]);
    let (assembled, _) = gathered(Wire::GenerateContent, &stream, 33, None);
    let parts = json!([{"text": "hm", "thought": true}, {"text": "Hi you"}, {"functionCall": {"name": "f", "args": {}}}]);
    last["candidates"][0]["content"]["parts"] = parts;
    assert_eq!(assembled, last);
}

#[test]
fn assembles_cohere_stream() {
    let message = |message: Value| json!({"message": message});
    let content = |index: u64, name: &str, content: Value| json!({"type": name, "index": index, "delta": message(json!({"content": content}))});
    let call = |index: u64, name: &str, call: Value| json!({"type": name, "index": index, "delta": message(json!({"tool_calls": call}))});
    let usage = json!({"billed_units": {"input_tokens": 3, "output_tokens": 5}});
    let stream = events(&[
        json!({"type": "message-start", "id": "c1", "delta": message(json!({"role": "assistant", "content": [], "tool_plan": "", "tool_calls": [], "citations": []}))}),
        content(0, "content-start", json!({"type": "thinking", "thinking": ""})),
        content(0, "content-delta", json!({"thinking": "hm"})),
        json!({"type": "content-end", "index": 0}),
        content(1, "content-start", json!({"type": "text", "text": ""})),
        content(1, "content-delta", json!({"text": "Hi "})),
        content(1, "content-delta", json!({"text": "you"})),
        json!({"type": "citation-start", "index": 0, "delta": message(json!({"citations": {"start": 0, "text": "Hi"}}))}),
        json!({"type": "citation-end", "index": 0}),
        json!({"type": "content-end", "index": 1}),
        json!({"type": "tool-plan-delta", "delta": message(json!({"tool_plan": "I will "}))}),
        json!({"type": "tool-plan-delta", "delta": message(json!({"tool_plan": "ask."}))}),
        call(
            0,
            "tool-call-start",
            json!({"id": "t", "type": "function", "function": {"name": "f", "arguments": ""}}),
        ),
        call(0, "tool-call-delta", json!({"function": {"arguments": "{\"a\""}})),
        call(0, "tool-call-delta", json!({"function": {"arguments": ":1}"}})),
        json!({"type": "tool-call-end", "index": 0}),
        json!({"type": "message-end", "delta": {"finish_reason": "TOOL_CALL", "usage": usage}}),
    ]);
    let (assembled, stats) = gathered(Wire::CohereChat, &stream, 50, None);
    let want = json!({
        "id": "c1", "finish_reason": "TOOL_CALL", "usage": usage, "message": {
            "role": "assistant", "tool_plan": "I will ask.", "citations": [{"start": 0, "text": "Hi"}],
            "content": [{"type": "thinking", "thinking": "hm"}, {"type": "text", "text": "Hi you"}],
            "tool_calls": [{"id": "t", "type": "function", "function": {"name": "f", "arguments": "{\"a\":1}"}}],
        },
    });
    assert_eq!(assembled, want);
    assert_eq!(stats.usage.map(|usage| (usage.input, usage.output)), Some((3, 5)));
}

#[test]
fn responses_stream_uses_its_final_event() {
    let done = json!({"id": "r", "status": "completed", "output": [{"type": "message"}], "usage": {"input_tokens": 1, "output_tokens": 2, "total_tokens": 3}});
    let stream = events(&[
        json!({"type": "response.created", "response": {"id": "r", "status": "in_progress", "output": []}}),
        json!({"type": "response.output_text.delta", "delta": "Hi"}),
        json!({"type": "response.completed", "response": done}),
    ]);
    assert_eq!(gathered(Wire::Responses, &stream, 5, None).0, done);
}

#[test]
fn truncated_response_has_the_dialects_stop_reason() {
    let usage = Usage { input: 3, output: 2, total: 5, ..Usage::default() };
    let begun =
        |stream: String, events: usize| stream.split_inclusive("\n\n").take(events).collect::<String>();
    let message = events(&[
        json!({"type": "message_start", "message": {"id": "m1", "content": [], "usage": {"input_tokens": 3}}}),
        json!({"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}}),
        json!({"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hel"}}),
    ]);
    let generated = events(&[json!({"candidates": [{"content": {"parts": [{"text": "Hel"}]}}]})]);
    let coheres = events(&[
        json!({"type": "message-start", "id": "c", "delta": {"message": {"role": "assistant", "content": []}}}),
        json!({"type": "content-delta", "index": 0, "delta": {"message": {"content": {"text": "Hel"}}}}),
    ]);
    let response = events(&[
        json!({"type": "response.created", "response": {"id": "r", "status": "in_progress", "output": []}}),
        json!({"type": "response.output_item.added", "output_index": 0, "item": {"type": "message", "id": "i", "content": []}}),
        json!({"type": "response.output_text.delta", "output_index": 0, "delta": "Hel"}),
    ]);
    #[rustfmt::skip]
    let rows = [
        (Wire::ChatCompletions, begun(chat(), 3), "/choices/0/finish_reason",  json!("length"),     "/choices/0/message/content"),
        (Wire::Messages,        message,          "/stop_reason",              json!("max_tokens"), "/content/0/text"),
        (Wire::GenerateContent, generated,        "/candidates/0/finishReason", json!("MAX_TOKENS"), "/candidates/0/content/parts/0/text"),
        (Wire::CohereChat,      coheres,          "/finish_reason",            json!("MAX_TOKENS"), "/message/content/0/text"),
        (Wire::Responses,       response,         "/status",                   json!("incomplete"), "/output/0/content/0/text"),
    ];
    for (wire, stream, reason, word, text) in rows {
        let (assembled, _) = gathered(wire, &stream, 9, Some(usage));
        assert_eq!(assembled.pointer(reason), Some(&word), "{assembled}");
        assert!(
            assembled.pointer(text).and_then(Value::as_str).is_some_and(|text| text.starts_with("Hel")),
            "{assembled}"
        );
    }
}

#[test]
fn incomplete_stream_is_an_error() {
    let mut gather = Gather::new(Wire::ChatCompletions).unwrap();
    let mut stats = ResponseStats::default();
    gather.feed(&chat().as_bytes()[..400], &mut stats).unwrap();
    assert!(gather.finish(&mut stats).is_err());
}
