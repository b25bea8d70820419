//! Splits a value at every byte in each kind of text of each dialect's stream.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::SetOnce;
use tokio_tungstenite::tungstenite::Message;
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, TestResponse};

use super::{EMAIL, chat, guardrail, placeholder, results, start_with, text};
use crate::every_route::upstream::Upstream;
use crate::every_route::{LISTED_MODEL, post, routes};

/// One kind of text in one dialect.
struct Stream {
    request: TestRequest,
    before: Vec<Value>,
    /// An event with a fragment at `pointer`.
    delta: Value,
    pointer: &'static str,
    after: Vec<Value>,
    /// What a stream has that a rule has ended.
    ending: &'static str,
}

/// A backend that sends what the test has set.
pub(super) struct Backend {
    pub(super) mock: Mock,
    script: Arc<Mutex<Script>>,
}

impl Backend {
    pub(super) async fn start() -> Self {
        let script = Arc::new(Mutex::new(Script::json(500, "{}")));
        let shared = Arc::clone(&script);
        Self { mock: Mock::start(move |_| shared.lock().clone()).await, script }
    }

    pub(super) fn play(&self, script: Script) {
        *self.script.lock() = script;
    }
}

#[rustfmt::skip]
fn streams(prompt: &str) -> Vec<Stream> {
    let choice = |choice: Value| json!({"id": "c", "object": "chat.completion.chunk", "created": 1, "model": "m", "choices": [choice]});
    let of_chat = |delta: Value, pointer| Stream {
        request: chat(&[prompt]).streamed(), before: vec![choice(json!({"index": 0, "delta": {"role": "assistant"}}))],
        delta: choice(json!({"index": 0, "delta": delta})), pointer,
        after: vec![choice(json!({"index": 0, "delta": {}, "finish_reason": "stop"})), "[DONE]".into()], ending: "\"content_filter\"",
    };
    let messages = json!([{"role": "user", "content": prompt}]);
let usage = json!({"input_tokens": 1, "output_tokens": 1});
    let of_messages = |block: Value, delta: Value, pointer| Stream {
        request: post("/v1/messages", &json!({"model": "claude-test", "max_tokens": 9, "messages": messages, "stream": true})),
        before: vec![json!({"type": "message_start", "message": {"id": "m", "model": "m", "usage": usage}}), json!({"type": "content_block_start", "index": 0, "content_block": block})],
        delta: json!({"type": "content_block_delta", "index": 0, "delta": delta}), pointer,
        after: vec![json!({"type": "content_block_stop", "index": 0}), json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage}), json!({"type": "message_stop"})],
        ending: "\"refusal\"",
    };
    let of_responses = |kind: &str| Stream {
        request: post("/v1/responses", &json!({"model": "gpt-test", "input": prompt, "stream": true, "store": false})),
        before: vec![json!({"type": "response.created", "response": {"object": "response", "output": []}})],
        delta: json!({"type": kind, "output_index": 0, "delta": ""}), pointer: "/delta",
        after: vec![json!({"type": "response.completed", "response": {"status": "completed", "usage": usage}})], ending: "\"content_filter\"",
    };
    let candidate = |text: &str, reason: Value| json!({"candidates": [{"content": {"parts": [{"text": text}]}, "finishReason": reason}]});
    let of_gemini = |query: &str| Stream {
        request: post(&format!("/v1beta/models/gemini-test:streamGenerateContent{query}"), &json!({"contents": [{"parts": [{"text": prompt}]}]})),
        before: vec![candidate("So, ", Value::Null)], delta: candidate("", Value::Null), pointer: "/candidates/0/content/parts/0/text",
        after: vec![candidate("", "STOP".into())], ending: "\"SAFETY\"",
    };
    let of_cohere = |kind: &str, message: Value, pointer| Stream {
        request: post("/cohere/v2/chat", &json!({"model": LISTED_MODEL, "messages": messages, "stream": true})),
        before: vec![json!({"type": "message-start", "id": "c"})], delta: json!({"type": kind, "index": 0, "delta": {"message": message}}), pointer,
        after: vec![json!({"type": "message-end", "delta": {"finish_reason": "COMPLETE"}})], ending: "guardrail rule default/g/mail",
    };
    vec![
        of_chat(json!({"content": ""}), "/choices/0/delta/content"),
        of_chat(json!({"reasoning_content": ""}), "/choices/0/delta/reasoning_content"),
        of_chat(json!({"refusal": ""}), "/choices/0/delta/refusal"),
        of_chat(json!({"tool_calls": [{"index": 0, "function": {"arguments": ""}}]}), "/choices/0/delta/tool_calls/0/function/arguments"),
        Stream {
            request: post("/v1/completions", &json!({"model": "gpt-test", "prompt": prompt, "stream": true})),
            delta: choice(json!({"index": 0, "text": ""})), ..of_chat(Value::Null, "/choices/0/text")
        },
        of_messages(json!({"type": "text", "text": ""}), json!({"type": "text_delta", "text": ""}), "/delta/text"),
        of_messages(json!({"type": "tool_use", "id": "t", "name": "f", "input": {}}), json!({"type": "input_json_delta", "partial_json": ""}), "/delta/partial_json"),
        of_responses("response.output_text.delta"),
        of_responses("response.function_call_arguments.delta"),
        of_responses("response.custom_tool_call_input.delta"),
        of_gemini("?alt=sse"),
        of_gemini(""),
        of_cohere("content-delta", json!({"content": {"text": ""}}), "/delta/message/content/text"),
        of_cohere("tool-plan-delta", json!({"tool_plan": ""}), "/delta/message/tool_plan"),
        of_cohere("tool-call-delta", json!({"tool_calls": {"function": {"arguments": ""}}}), "/delta/message/tool_calls/function/arguments"),
    ]
}

impl Stream {
    /// The whole text with `value` in it. Arguments escape some of its characters.
    fn text(&self, value: &str) -> String {
        let is_json = ["arguments", "partial_json"].iter().any(|name| self.delta.to_string().contains(name));
        if is_json {
            format!(r#"{{"to": "a\n{}"}}"#, value.replace('@', "\\u0040"))
        } else {
            format!("Write to {value}, now")
        }
    }

    fn events(&self, fragments: &[&str]) -> Vec<Value> {
        let delta = |fragment: &&str| {
            let mut event = self.delta.clone();
            *event.pointer_mut(self.pointer).unwrap() = (*fragment).into();
            event
        };
        self.before.iter().cloned().chain(fragments.iter().map(delta)).chain(self.after.clone()).collect()
    }

    /// The client's events without their fragments, and those joined.
    fn read(&self, response: &TestResponse) -> (Vec<Value>, String) {
        let parse = |event: tollgate_harness::client::Event| {
            serde_json::from_str(&event.data).unwrap_or(event.data.into())
        };
        let mut events: Vec<Value> = match response.header("content-type") {
            Some("application/json") => serde_json::from_slice(&response.body).unwrap(),
            _ => response.events().into_iter().map(parse).collect(),
        };
        let deltas =
            events.iter_mut().skip(self.before.len()).filter_map(|event| event.pointer_mut(self.pointer));
        let joined =
            deltas.map(|fragment| text(&std::mem::replace(fragment, "".into())).to_owned()).collect();
        (events, joined)
    }
}

fn encode(events: &[Value]) -> Vec<String> {
    let encode = |event: &Value| match (event.as_str(), event["type"].as_str()) {
        (Some(word), _) => format!("data: {word}\n\n"),
        (None, Some(name)) => format!("event: {name}\ndata: {event}\n\n"),
        (None, None) => format!("data: {event}\n\n"),
    };
    events.iter().map(encode).collect()
}

/// Sends the events in chunks that end anywhere.
fn script(events: &[Value], rng: &mut StdRng) -> Script {
    let mut rest = Bytes::from(encode(events).concat());
    let mut steps = Vec::new();
    while !rest.is_empty() {
        steps.push(Step::Data(rest.split_to(rng.random_range(1..200).min(rest.len()))));
    }
    Script { steps, ..Script::stream(Vec::new()) }
}

/// Runs `check` on the response for each stream and each split of its text.
async fn for_each_split(rule: &str, check: impl Fn(&Stream, &TestResponse)) {
    let backend = Backend::start().await;
    let mut rng = StdRng::seed_from_u64(66);
    let gateway = start_with(&backend.mock, &guardrail(rule)).await;
    let is_restored = rule.contains("restore");
    for stream in streams(EMAIL) {
        gateway.send(&stream.request).await;
        let sent = String::from_utf8(backend.mock.take_requests().pop().unwrap().into_body().into()).unwrap();
        let text = stream.text(if is_restored { placeholder(&sent) } else { EMAIL });
        for at in 1..text.len() {
            backend.play(script(&stream.events(&[&text[..at], &text[at..]]), &mut rng));
            check(&stream, &gateway.send(&stream.request).await.expect(200));
        }
    }
}

#[tokio::test]
async fn a_split_value_is_masked_and_nothing_else_changes() {
    for_each_split("{name: mail, detect: [email], action: Mask, applyTo: Responses}", |stream, response| {
        let (events, text) = stream.read(response);
        assert_eq!((events, &text), (stream.events(&["", ""]), &stream.text(placeholder(&text))));
    })
    .await;
}

#[tokio::test]
async fn a_split_placeholder_is_restored() {
    for_each_split("{name: mail, detect: [email], action: Mask, restore: true}", |stream, response| {
        assert_eq!(
            stream.read(response),
            (stream.events(&["", ""]), stream.text(EMAIL).replace("\\u0040", "@"))
        );
    })
    .await;
}

#[tokio::test]
async fn a_split_value_ends_the_stream_before_any_of_it_is_sent() {
    for_each_split("{name: mail, detect: [email], applyTo: Responses}", |stream, response| {
        let sent = stream.read(response).1;
        let text = stream.text("§");
        assert!(text.starts_with(&sent) && response.text().contains(stream.ending), "{response:?}");
    })
    .await;
}

#[tokio::test]
async fn clean_text_is_passed_on_at_once_and_byte_for_byte() {
    let backend = Backend::start().await;
    let gate = Arc::new(SetOnce::new());
    let rule =
        "{name: all, detect: [secrets, email, phone, creditCard, iban, usSsn, ipAddress], applyTo: Both}";
    let gateway = start_with(&backend.mock, &guardrail(rule)).await;
    let stream = streams("Hello").remove(0);
    let events = encode(&stream.events(&["Good day, ", "Ann"]));
    backend.play(Script::stream(events.clone()).with(2, Step::Gate(Arc::clone(&gate))));
    let mut response = gateway.client.open(&stream.request).await;
    let mut received = Vec::new();
    while received.len() < events[..2].concat().len() {
        received.extend(response.next_chunk().await.unwrap().unwrap());
    }
    gate.set(()).unwrap();
    let rest = response.rest().await;
    assert_eq!(String::from_utf8(received).unwrap() + rest.text(), events.concat());
    assert_eq!(results(&gateway, &rest).await, ["request passed", "response passed"]);
}

#[tokio::test]
async fn signed_thinking_is_never_changed() {
    let backend = Backend::start().await;
    let gateway = start_with(
        &backend.mock,
        &guardrail("{name: mail, detect: [email], action: Mask, applyTo: Both, restore: true}"),
    )
    .await;
    let mut stream = streams(EMAIL).remove(5);
    stream.delta["delta"] = json!({"type": "thinking_delta", "thinking": ""});
    stream.pointer = "/delta/thinking";
    gateway.send(&stream.request).await;
    let sent = String::from_utf8(backend.mock.take_requests().pop().unwrap().into_body().into()).unwrap();
    let events = encode(&stream.events(&[placeholder(&sent), " or bo@example.org"]));
    backend.play(Script::stream(events.clone()));
    let response = gateway.send(&stream.request).await.expect(200);
    assert_eq!(response.text(), events.concat());
    assert_eq!(results(&gateway, &response).await, ["request masked", "response unmasked"]);
}

#[tokio::test]
async fn a_realtime_session_restores_a_value_from_an_earlier_event() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let upstream = Upstream::start().await;
    let routes = routes(&upstream)
        .replace(&upstream.address.port().to_string(), &listener.local_addr().unwrap().port().to_string());
    let gateway =
        Gateway::start(&(routes + &guardrail("{name: mail, detect: [email], action: Mask, restore: true}")))
            .await;
    let url = format!("ws://{}{}", gateway.client.address, crate::every_route::socket::REALTIME);
    let connect = async {
        tokio_tungstenite::client_async(
            url,
            tokio::net::TcpStream::connect(gateway.client.address).await.unwrap(),
        )
        .await
    };
    let (client, provider) = tokio::join!(connect, async {
        tokio_tungstenite::accept_async(listener.accept().await.unwrap().0).await
    });
    let mut client = client.unwrap().0;
    let mut provider = provider.unwrap();
    client
        .send(Message::text(
            json!({"type": "session.update", "session": {"instructions": EMAIL}}).to_string(),
        ))
        .await
        .unwrap();
    let sent = provider.next().await.unwrap().unwrap().into_text().unwrap();
    let (start, end) = placeholder(&sent).split_at(9);
    let delta =
        |text: &str| Message::text(json!({"type": "response.output_text.delta", "delta": text}).to_string());
    provider.send(delta(start)).await.unwrap();
    provider.send(delta(end)).await.unwrap();
    assert_eq!(
        [client.next().await.unwrap().unwrap(), client.next().await.unwrap().unwrap()],
        [delta(EMAIL), delta("")]
    );
}

/// A chat stream whose content has these fragments.
pub(super) fn chat_stream(fragments: &[&str]) -> Script {
    Script::stream(encode(&streams("").remove(0).events(fragments)))
}

pub(super) fn chat_content(response: &TestResponse) -> String {
    streams("").remove(0).read(response).1
}
