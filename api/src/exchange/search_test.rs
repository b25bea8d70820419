//! Web search works between the APIs of OpenAI, Anthropic and Google, with citations and fees.

use serde_json::{Value, json};

use super::pairs_test::{Backend, received, stream_of};
use crate::endpoint::Endpoint::{self, ChatCompletions, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;

const GPT: Backend = Backend::new(Schema::OpenAi, "gpt-5.6");
const CLAUDE: Backend = Backend::new(Schema::Anthropic, "claude-sonnet-4-5");
const GEMINI: Backend = Backend::new(Schema::GcpVertexAi, "gemini-3.5-flash");

const URL: &str = "https://example.com/oslo";
/// The cited passage follows characters of two bytes, so offsets in bytes and in characters differ.
const LEAD: &str = "Søk på nett. ";
const PASSAGE: &str = "It is 5 °C.";

fn asking(client: Endpoint, stream: bool) -> Value {
    let tool = [
        (Responses, json!({"type": "web_search"})),
        (Messages, json!({"type": "web_search_20250305", "name": "web_search"})),
        (GenerateContent, json!({"googleSearch": {}})),
    ];
    let mut body = match tool.into_iter().find(|(endpoint, _)| *endpoint == client) {
        Some((_, tool)) => json!({"tools": [tool]}),
        None => json!({"web_search_options": {}}),
    };
    body["stream"] = json!(stream);
    if client == Messages {
        body["max_tokens"] = json!(100);
    }
    body
}

/// The whole and the streamed response of Claude.
fn from_claude() -> [String; 2] {
    let citation = json!({"type": "web_search_result_location", "url": URL, "title": "Oslo", "cited_text": "5", "encrypted_index": "e"});
    let result = json!({"type": "web_search_tool_result", "tool_use_id": "srvtoolu_1", "content": [
        {"type": "web_search_result", "url": URL, "title": "Oslo", "encrypted_content": "e"}]});
    let call =
        |input| json!({"type": "server_tool_use", "id": "srvtoolu_1", "name": "web_search", "input": input});
    let usage = json!({"input_tokens": 9, "output_tokens": 4, "server_tool_use": {"web_search_requests": 1}});
    let whole = json!({"id": "msg_1", "type": "message", "role": "assistant", "model": "m", "stop_reason": "end_turn",
        "usage": usage, "content": [call(json!({"query": "oslo"})), result, {"type": "text", "text": LEAD},
        {"type": "text", "text": PASSAGE, "citations": [citation]}]});

    let start =
        |index, block: &Value| json!({"type": "content_block_start", "index": index, "content_block": block});
    let delta = |index, delta: Value| json!({"type": "content_block_delta", "index": index, "delta": delta});
    let stop = |index| json!({"type": "content_block_stop", "index": index});
    let empty = json!({"type": "text", "text": ""});
    let events = [
        json!({"type": "message_start", "message": {"id": "msg_1", "model": "m", "content": [], "usage": {"input_tokens": 9}}}),
        start(0, &call(json!({}))),
        delta(0, json!({"type": "input_json_delta", "partial_json": r#"{"query":"oslo"}"#})),
        stop(0),
        start(1, &result),
        stop(1),
        start(2, &empty),
        delta(2, json!({"type": "text_delta", "text": LEAD})),
        stop(2),
        start(3, &empty),
        delta(3, json!({"type": "citations_delta", "citation": citation})),
        delta(3, json!({"type": "text_delta", "text": PASSAGE})),
        stop(3),
        json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage}),
        json!({"type": "message_stop"}),
    ];
    [whole.to_string(), stream_of(&events)]
}

fn from_gpt() -> [String; 2] {
    let text = format!("{LEAD}{PASSAGE}");
    let annotation = json!({"type": "url_citation", "url": URL, "title": "Oslo",
        "start_index": LEAD.chars().count(), "end_index": text.chars().count()});
    let call = json!({"type": "web_search_call", "id": "ws_1", "status": "completed",
        "action": {"type": "search", "query": "oslo", "sources": [{"type": "url", "url": URL}]}});
    let part = json!({"type": "output_text", "text": text, "annotations": [annotation]});
    let message =
        |content: Value| json!({"type": "message", "id": "msg_1", "role": "assistant", "content": content});
    let whole = json!({"id": "resp_1", "object": "response", "model": "m", "status": "completed",
        "output": [call, message(json!([part]))], "usage": {"input_tokens": 9, "output_tokens": 4}});
    let item = |kind: &str, index, item: &Value| json!({"type": format!("response.output_item.{kind}"), "output_index": index, "item": item});
    let events = [
        json!({"type": "response.created", "response": {"id": "resp_1", "model": "m", "status": "in_progress", "output": []}}),
        item("added", 0, &json!({"type": "web_search_call", "id": "ws_1", "status": "in_progress"})),
        item("done", 0, &call),
        item("added", 1, &message(json!([]))),
        json!({"type": "response.output_text.delta", "output_index": 1, "content_index": 0, "delta": text}),
        json!({"type": "response.output_text.annotation.added", "output_index": 1, "content_index": 0, "annotation": annotation}),
        json!({"type": "response.content_part.done", "output_index": 1, "content_index": 0, "part": part}),
        item("done", 1, &message(json!([part]))),
        json!({"type": "response.completed", "response": whole}),
    ];
    [whole.to_string(), stream_of(&events)]
}

fn from_gemini() -> [String; 2] {
    let segment = json!({"startIndex": LEAD.len(), "endIndex": LEAD.len() + PASSAGE.len(), "text": PASSAGE});
    let last = |text: &str| {
        json!({"modelVersion": "m", "usageMetadata": {"promptTokenCount": 9, "candidatesTokenCount": 4}, "candidates": [{
            "content": {"role": "model", "parts": [{"text": text}]}, "finishReason": "STOP",
            "groundingMetadata": {"webSearchQueries": ["oslo"], "groundingChunks": [{"web": {"uri": URL, "title": "Oslo"}}],
                "groundingSupports": [{"segment": segment, "groundingChunkIndices": [0]}]}}]})
    };
    let first = json!({"candidates": [{"content": {"role": "model", "parts": [{"text": LEAD}]}}]});
    [last(&format!("{LEAD}{PASSAGE}")).to_string(), stream_of(&[first, last(PASSAGE)])]
}

/// The objects at any depth of `value` that have the member `name`.
fn having<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let own = value.get(name).map(|_| value);
    let members = value.as_object().into_iter().flat_map(|object| object.values());
    let children = members.chain(value.as_array().into_iter().flatten());
    own.into_iter().chain(children.flat_map(|child| having(child, name))).collect()
}

#[test]
fn each_client_gets_the_search_of_each_provider() {
    for (backend, tool) in [
        (GPT, json!({"type": "web_search"})),
        (CLAUDE, json!({"type": "web_search_20250305", "name": "web_search"})),
        (GEMINI, json!({"googleSearch": {}})),
    ] {
        for client in [Responses, Messages, GenerateContent] {
            assert_eq!(backend.sent(client, &asking(client, false))["tools"], json!([tool]), "{client:?}");
        }
    }
    let chat = asking(ChatCompletions, false);
    assert_eq!(
        Backend::new(Schema::OpenAi, "gpt-5").sent(ChatCompletions, &chat)["tools"],
        json!([{"type": "web_search"}])
    );
    assert!(
        !Backend::new(Schema::OpenAi, "gpt-5-search-api").prepare(ChatCompletions, &chat).unwrap().translated
    );
    // A request with `web_search_options` reserves the fee of one search.
    assert_eq!(CLAUDE.sent(ChatCompletions, &asking(ChatCompletions, false))["tools"][0]["max_uses"], 1);
}

#[test]
fn citations_name_the_same_passage_in_each_api() {
    let chars = (json!(LEAD.chars().count()), json!(LEAD.chars().count() + PASSAGE.chars().count()));
    for (backend, responses) in [(GPT, from_gpt()), (CLAUDE, from_claude()), (GEMINI, from_gemini())] {
        for (stream, response) in [false, true].into_iter().zip(&responses) {
            for client in [ChatCompletions, Responses, Messages, GenerateContent] {
                let request = backend.prepare(client, &asking(client, stream)).unwrap();
                if !request.translated {
                    continue;
                }
                let (events, stats) = received(&request, response);
                let all = json!(events);
                let case = format!("{client:?} at {}, stream {stream}: {all}", backend.model);
                assert_eq!(stats.searches.billed.web, 1, "{case}");
                assert!(all.to_string().contains(URL), "{case}");
                if client == Messages {
                    assert_eq!(
                        having(&all, "cited_text").first().expect(&case)["cited_text"],
                        PASSAGE,
                        "{case}"
                    );
                } else if client == GenerateContent {
                    let support = having(&all, "segment").pop().expect(&case);
                    assert_eq!(support["segment"]["startIndex"], LEAD.len(), "{case}");
                    assert_eq!(support["segment"]["text"], PASSAGE, "{case}");
                } else {
                    let citation = having(&all, "start_index").pop().expect(&case);
                    let found = (citation["start_index"].clone(), citation["end_index"].clone());
                    assert_eq!(found, chars, "{case}");
                }
                assert!(client == ChatCompletions || all.to_string().contains("\"oslo\""), "{case}");
            }
        }
    }
}

#[test]
fn claude_does_not_get_the_searches_of_another_provider() {
    let request = GEMINI.prepare(Messages, &asking(Messages, false)).unwrap();
    let (reply, _) = received(&request, &from_gemini()[0]);
    let user = json!({"role": "user", "content": "Go on."});
    let mut next = asking(Messages, false);
    next["messages"] = json!([user, {"role": "assistant", "content": reply[0]["content"]}, user]);
    assert!(!having(&next, "tool_use_id").is_empty());

    let sent = CLAUDE.sent(Messages, &next);
    let blocks = sent["messages"][1]["content"].as_array().unwrap();
    assert!(blocks.iter().all(|block| block["type"] == "text" && !block["citations"].is_array()), "{sent}");
    assert_eq!(
        blocks.iter().filter_map(|block| block["text"].as_str()).collect::<String>(),
        [LEAD, PASSAGE].concat()
    );
    for backend in [GPT, GEMINI] {
        assert!(backend.sent(Messages, &next).to_string().contains(PASSAGE));
    }
}

#[test]
fn a_filter_is_kept_or_the_request_is_refused() {
    let allowed = json!({"tools": [{"type": "web_search", "filters": {"allowed_domains": ["example.com"]}}]});
    assert_eq!(CLAUDE.sent(Responses, &allowed)["tools"][0]["allowed_domains"], json!(["example.com"]));
    let error = GEMINI.prepare(Responses, &allowed).unwrap_err().to_string();
    assert!(error.contains("allowed domains"), "{error}");
}

#[test]
fn a_provider_without_search_names_the_way_out() {
    for backend in [Backend::new(Schema::AwsBedrock, "meta.llama4"), Backend::chat_only("qwen3")] {
        let error = backend.prepare(Responses, &asking(Responses, false)).unwrap_err().to_string();
        assert!(error.contains("webSearch: Dropped"), "{error}");
    }
}
