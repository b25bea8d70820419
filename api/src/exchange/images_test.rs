//! Generated images can be requested, reach every client, and are accepted back in the next turn.

use bytes::Bytes;
use serde_json::{Value, json};

use super::Mode;
use super::pairs_test::{BACKENDS, Backend, CLIENTS, history_field, message};
use crate::endpoint::Endpoint::{self, ChatCompletions, CohereChat, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

const GEMINI: Backend = Backend::new(Schema::GcpVertexAi, "gemini-3-pro-image");
const OPENAI: Backend = Backend::new(Schema::OpenAi, "gpt-5.5-pro");
const CHAT: Backend = Backend::chat_only("google/gemini-3-pro-image");
const MODES: [Mode; 3] = [Mode::Collect, Mode::Stream, Mode::Gather];
const DATA: &str = "UElDVFVSRQ==";

/// The upstream's response, whole and as events. Drafts must not reach the client.
fn upstream(backend: Backend, data: &str) -> (String, String) {
    let (whole, events) = if backend.model == GEMINI.model {
        let whole = json!({"candidates": [{"finishReason": "STOP", "content": {"parts": [
            {"thought": true, "inlineData": {"mimeType": "image/jpeg", "data": "DRAFT"}},
            {"text": "Here.", "thoughtSignature": "b25l"},
            {"inlineData": {"mimeType": "image/jpeg", "data": DATA}, "thoughtSignature": "dHdv"}]}}]});
        (whole.clone(), vec![whole])
    } else if backend.model == OPENAI.model {
        let item =
            json!({"type": "image_generation_call", "id": "ig", "output_format": "jpeg", "result": DATA});
        let whole = json!({"id": "resp", "status": "completed", "output": [item]});
        let events = vec![
            json!({"type": "response.created", "response": {"id": "resp", "status": "in_progress"}}),
            json!({"type": "response.image_generation_call.partial_image", "partial_image_b64": "DRAFT"}),
            json!({"type": "response.output_item.done", "item": item}),
            json!({"type": "response.completed", "response": whole}),
        ];
        (whole, events)
    } else {
        let message = json!({"images": [{"image_url": {"url": format!("data:image/jpeg;base64,{DATA}")}}]});
        let choice = |field: &str| json!({"choices": [{field: message, "finish_reason": "stop"}]});
        (choice("message"), vec![choice("delta")])
    };
    let events: Vec<String> = events.iter().map(|event| format!("data: {event}\n\n")).collect();
    (whole.to_string().replace(DATA, data), events.concat().replace(DATA, data))
}

/// What the client receives; `None` for passthrough.
fn received(client: Endpoint, backend: Backend, mode: Mode, data: &str) -> Option<String> {
    let backend = Backend { gathers: mode == Mode::Gather, ..backend };
    let request = backend.prepare(client, &json!({"stream": mode == Mode::Stream})).unwrap();
    let mut reply = request.translated.then(|| request.response_context.begin(mode != Mode::Collect))?;
    assert_eq!(reply.mode(), mode);
    let (whole, events) = upstream(backend, data);
    let mut out = Vec::new();
    for chunk in if mode == Mode::Collect { whole } else { events }.as_bytes().chunks(16 * 1024) {
        reply.feed(Bytes::copy_from_slice(chunk), &mut out).unwrap();
    }
    reply.finish(&mut out).unwrap();
    assert!(reply.stats().output_bytes < 100, "base64 is not metered as text");
    Some(String::from_utf8(out.concat()).unwrap())
}

#[test]
fn images_reach_every_client() {
    for (client, mode) in CLIENTS.into_iter().flat_map(|client| MODES.map(|mode| (client, mode))) {
        for body in
            [GEMINI, OPENAI, CHAT].into_iter().filter_map(|backend| received(client, backend, mode, DATA))
        {
            // `response.completed` repeats every item.
            let copies = if (client, mode) == (Responses, Mode::Stream) { 2 } else { 1 };
            assert_eq!(body.matches(DATA).count(), copies, "{client:?} {mode:?}: {body}");
            assert!(body.contains("jpeg") && !body.contains("DRAFT"), "{body}");
        }
    }
}

#[test]
fn large_images_arrive_whole() {
    for (backend, megabytes) in [(GEMINI, 20), (OPENAI, 3)] {
        let data = "QUJD".repeat(megabytes * 1024 * 1024 / 3);
        for mode in MODES {
            let body = received(ChatCompletions, backend, mode, &data).unwrap();
            assert!(body.split_once("base64,").unwrap().1.starts_with(&data), "{mode:?}");
        }
    }
}

/// The request of a client that sends the response back and asks for a change.
fn next_turn(client: Endpoint, data: &str) -> Value {
    let backend = if client == GenerateContent { OPENAI } else { GEMINI };
    let response: Value =
        serde_json::from_str(&received(client, backend, Mode::Collect, data).unwrap()).unwrap();
    let mut history = vec![message(client, "user", "Draw.")];
    let pointers = ["/choices/0/message", "/candidates/0/content", "/message", "/output"];
    match pointers.iter().find_map(|pointer| response.pointer(pointer)).cloned() {
        Some(Value::Array(items)) => history.extend(items),
        Some(message) => history.push(message),
        None => history.push(json!({"role": "assistant", "content": response["content"]})),
    }
    history.push(message(client, "user", "Bluer."));
    json!({history_field(client): history})
}

#[test]
fn gemini_gets_its_image_back_with_its_signatures() {
    for client in [ChatCompletions, Responses, Messages, CohereChat] {
        let [text, image] =
            if client == CohereChat { ["skip_thought_signature_validator"; 2] } else { ["b25l", "dHdv"] };
        let expected = json!([{"text": "Here.", "thoughtSignature": text},
            {"inlineData": {"mimeType": "image/jpeg", "data": DATA}, "thoughtSignature": image}]);
        assert_eq!(
            GEMINI.sent(client, &next_turn(client, DATA))["contents"][1]["parts"],
            expected,
            "{client:?}"
        );
    }
}

#[test]
fn other_models_get_it_as_user_input_or_a_note() {
    for (client, backend) in CLIENTS.into_iter().flat_map(|client| BACKENDS.map(|backend| (client, backend)))
    {
        let body = next_turn(client, DATA);
        if backend.schema == Schema::GcpVertexAi || !backend.prepare(client, &body).unwrap().translated {
            continue;
        }
        let messages = &backend.sent(client, &body)["messages"];
        let has_vision = backend.model.contains("gpt") || backend.model.contains("claude");
        let has_image = [1, 2].map(|at| messages[at].to_string().contains(DATA));
        assert_eq!(has_image, [false, has_vision], "{client:?} {backend:?}: {messages}");
        assert_eq!(messages[1].to_string().contains("omitted"), !has_vision);
    }
    let too_large = next_turn(Responses, &"QUJD".repeat(1_400_000));
    let sent = Backend::new(Schema::Anthropic, "claude-opus-5").sent(Responses, &too_large);
    assert!(sent.to_string().contains("omitted"));
}

#[test]
fn image_output_is_requested_or_rejected() {
    let chat = (ChatCompletions, json!({"modalities": ["image", "text"]}));
    let responses = (Responses, json!({"tools": [{"type": "image_generation", "size": "1536x1024"}]}));
    let gemini = (GenerateContent, json!({"generationConfig": {"responseModalities": ["TEXT", "IMAGE"]}}));
    for (client, body) in [&chat, &responses, &gemini] {
        assert_eq!(
            GEMINI.sent(*client, body)["generationConfig"]["responseModalities"],
            json!(["TEXT", "IMAGE"])
        );
        assert_eq!(BACKENDS[0].sent(*client, body)["tools"][0]["type"], "image_generation");
        for backend in &BACKENDS[1..] {
            assert!(!backend.prepare(*client, body).is_ok_and(|request| request.translated), "{backend:?}");
        }
    }
    assert_eq!(GEMINI.sent(Responses, &responses.1)["generationConfig"]["imageConfig"]["aspectRatio"], "3:2");
}
