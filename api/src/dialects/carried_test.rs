//! Tests fields that are converted or dropped because the upstream would reject them, one field at a time.

use serde_json::{Value, json};

use super::{ChatFields, Codec, EncodeTarget, anthropic_messages, cohere_chat, openai_chat};
use crate::endpoint::Schema;
use crate::model_rules::ModelRules;

/// Returns the upstream request body for `model` when the client sends `body`.
fn sent(pair: [&Codec; 2], model: &str, body: &Value) -> Value {
    let [client, upstream] = pair;
    let request = (client.decode_request)(body.to_string().as_bytes()).unwrap();
    let target = EncodeTarget {
        model,
        rules: ModelRules::built_in(Schema::OpenAi, model),
        output_cap: None,
        model_max_output: None,
        fields: ChatFields::OPENAI,
        capacity: 0,
    };
    serde_json::from_slice(&(upstream.encode_request)(&request, &target).unwrap()).unwrap()
}

const TO_ANTHROPIC: [&Codec; 2] = [&openai_chat::CODEC, &anthropic_messages::CODEC];

const TO_OPENAI: [&Codec; 2] = [&anthropic_messages::CODEC, &openai_chat::CODEC];

const TO_COHERE: [&Codec; 2] = [&openai_chat::CODEC, &cohere_chat::CODEC];

const FROM_COHERE: [&Codec; 2] = [&cohere_chat::CODEC, &openai_chat::CODEC];

const OLD: &str = "claude-sonnet-4-5";
const NEW: &str = "claude-opus-4-8";

#[test]
fn effort_enables_thinking_only_where_anthropic_allows_it() {
    let call = json!({"role": "assistant", "tool_calls": [{"id": "c", "function": {"name": "f", "arguments": "{}"}}]});
    let mut signed = call.clone();
    signed["thinking_blocks"] = json!([{"type": "thinking", "thinking": "t", "signature": "s"}]);
    let mut redacted = call.clone();
    redacted["thinking_blocks"] = json!([{"type": "redacted_thinking", "data": "d"}]);
    let mut unsigned = call.clone();
    unsigned["reasoning_content"] = json!("t");
    let user = json!({"role": "user", "content": "x"});
    let system = json!({"role": "system", "content": "x"});
    let assistant = json!({"role": "assistant", "content": "x"});
    let result = json!({"role": "tool", "tool_call_id": "c", "content": "r"});
    let named = json!({"type": "function", "function": {"name": "f"}});
    #[rustfmt::skip]
    let cases = [
        // model  messages                                        tool_choice        thinks  why
        (OLD, json!([user]),                                      Value::Null,       true),  // nothing prevents thinking
        (OLD, json!([user, assistant, user]),                          Value::Null,       true),
        (OLD, json!([user, call, result]),                        Value::Null,       false), // the call has no thinking block
        (OLD, json!([user, unsigned, result]),                    Value::Null,       false), // unsigned thinking is not sent
        (OLD, json!([user, call, result, system]),                Value::Null,       false), // a system text is no turn
        (OLD, json!([user, call, result, user]),                  Value::Null,       false), // merged into the result's turn
        (OLD, json!([user, signed, result]),                     Value::Null,       true),
        (OLD, json!([user, redacted, result]),                    Value::Null,       true),
        (OLD, json!([user, signed, result, call, result]),       Value::Null,       false), // the last one counts
        (OLD, json!([user, call, result, assistant, user]),            Value::Null,       true),  // the call is in an earlier turn
        (OLD, json!([user]),                                      json!("auto"),     true),
        (OLD, json!([user]),                                      json!("required"), false),
        (OLD, json!([user]),                                      named,             false),
        (NEW, json!([user, call, result]),                        Value::Null,       true),  // adaptive thinking is optional
    ];
    let tools = json!([{"type": "function", "function": {"name": "f"}}]);
    for (model, messages, choice, thinks) in cases {
        let mut body = json!({"model": "m", "messages": messages, "tools": tools, "temperature": 0.5,
            "reasoning_effort": "low", "tool_choice": choice});
        let translated = sent(TO_ANTHROPIC, model, &body);
        assert_eq!(translated.get("thinking").is_some(), thinks, "{translated:#}");
        assert_eq!(translated.get("temperature").is_some(), !thinks, "{translated:#}");
        // An explicit `thinking` field from the client is overridden only by a forced call, which it would make invalid.
        if model == OLD {
            let is_forced = !choice.is_null() && choice != "auto";
            body["thinking"] = json!({"type": "enabled", "budget_tokens": 2000});
            let budget = sent(TO_ANTHROPIC, model, &body)["thinking"]["budget_tokens"].as_u64();
            assert_eq!(budget, (!is_forced).then_some(2000));
        }
    }
}

/// Thinking is not allowed with a forced tool choice, and some models think by default.
#[test]
fn forced_tool_choice_disables_thinking() {
    let off = json!({"type": "disabled"});
    #[rustfmt::skip]
    let cases = [
        // model             effort           thinking     effort          why
        (OLD,                json!("high"),   Value::Null, Value::Null),    // absence means off
        ("claude-opus-4-6",  json!("high"),   Value::Null, Value::Null),
        (NEW,                json!("high"),   off.clone(), Value::Null),
        (NEW,                Value::Null,     off.clone(), Value::Null),
        ("claude-opus-5",    Value::Null,     off,         Value::Null),    // thinks by default
        ("claude-opus-5-5",  Value::Null,     Value::Null, Value::Null),    // cannot be disabled; the upstream reports the error
        ("claude-opus-5-5",  json!("low"),    json!({"type": "adaptive"}), json!("low")),
    ];
    for (model, effort, thinking, expected_effort) in cases {
        let body = json!({"model": "m", "messages": [], "reasoning_effort": effort, "tool_choice": "required",
            "tools": [{"type": "function", "function": {"name": "f"}}]});
        let translated = sent(TO_ANTHROPIC, model, &body);
        assert_eq!(translated.get("thinking").unwrap_or(&Value::Null), &thinking, "{translated:#}");
        assert_eq!(translated["output_config"]["effort"], expected_effort, "{translated:#}");
        assert_eq!(translated["tool_choice"]["type"], "any");
    }
}

/// From gpt-5.4, chat completions accepts functions only with reasoning off, and reasoning is on by default.
#[test]
fn reasoning_is_disabled_for_models_that_reject_it_with_tools() {
    let tools = json!([{"name": "f", "input_schema": {"type": "object", "properties": {}}}]);
    let thinking = json!({"type": "enabled", "budget_tokens": 20_000});
    #[rustfmt::skip]
    let cases = [
        // model               tools           thinking            effort
        ("gpt-5.6",            tools.clone(),  thinking.clone(),   json!("none")),
        ("gpt-5.6-terra",      tools.clone(),  Value::Null,        json!("none")), // reasons by default
        ("gpt-5.4-mini",       tools.clone(),  thinking.clone(),   json!("none")),
        ("gpt-6",              tools.clone(),  thinking.clone(),   json!("none")),
        ("gpt-5.6",            json!([]),      thinking.clone(),   json!("high")),
        ("gpt-5.6",            json!([]),      Value::Null,        Value::Null),
        ("gpt-5.2-2025-12-11", tools.clone(),  thinking.clone(),   json!("high")),
        ("gpt-5",              tools.clone(),  thinking.clone(),   json!("high")),
        ("gpt-5-mini",         tools.clone(),  thinking.clone(),   json!("high")),
        ("gpt-4o",             tools.clone(),  Value::Null,        Value::Null),
        ("o3",                 tools.clone(),  thinking.clone(),   json!("high")),
        ("gpt-oss-120b",       tools.clone(),  thinking.clone(),   json!("high")),
        ("openai/gpt-5.6",     tools,          thinking,           json!("high")), // another vendor's gateway handles it
    ];
    for (model, tools, thinking, effort) in cases {
        let body = json!({"model": "m", "messages": [], "tools": tools, "thinking": thinking});
        let translated = sent(TO_OPENAI, model, &body);
        assert_eq!(translated.get("reasoning_effort").unwrap_or(&Value::Null), &effort, "{translated:#}");
    }
}

#[test]
fn missing_tool_schema_fields_are_added() {
    let function = json!({"name": "f", "parameters": {"properties": {"a": {}}}});
    let chat = json!({"model": "m", "messages": [], "tools": [{"type": "function", "function": function}]});
    let expected = json!({"type": "object", "properties": {"a": {}}});
    assert_eq!(sent(TO_ANTHROPIC, OLD, &chat)["tools"][0]["input_schema"], expected);

    let tool = json!({"name": "f", "input_schema": {"type": "object"}});
    let messages = json!({"model": "m", "messages": [], "tools": [tool]});
    let expected = json!({"type": "object", "properties": {}});
    assert_eq!(sent(TO_OPENAI, "gpt", &messages)["tools"][0]["function"]["parameters"], expected);
}

/// OpenAI rejects a strict schema that allows additional properties.
#[test]
fn only_a_closed_schema_is_strict() {
    for closed in [true, false] {
        let schema = json!({"type": "object", "properties": {}, "additionalProperties": !closed});
        let format = json!({"type": "json_schema", "schema": schema});
        let body = json!({"model": "m", "messages": [], "output_config": {"format": format}});
        let translated = sent(TO_OPENAI, "gpt", &body);
        assert_eq!(translated["response_format"]["json_schema"]["strict"], closed, "{translated:#}");
    }
}

#[test]
fn hints_beyond_the_upstreams_range_do_not_refuse_a_request() {
    let body = json!({"model": "m", "messages": [{"role": "system", "content": "Be brief."}], "temperature": 1.7,
        "presence_penalty": 0.5, "frequency_penalty": -1, "response_format": {"type": "json_object"}});
    let text_block = |text: &str| json!({"type": "text", "text": text});
    let expected = json!({"model": OLD, "max_tokens": 64_000, "messages": [], "temperature": 1.0,
        "system": [text_block("Be brief."), text_block("Answer with one JSON object and nothing else.")]});
    assert_eq!(sent(TO_ANTHROPIC, OLD, &body), expected);

    let body = json!({"model": "m", "messages": [], "top_k": 5, "top_p": 0.5, "mcp_servers": []});
    let expected = json!({"model": "gpt", "messages": [], "top_p": 0.5});
    assert_eq!(sent(TO_OPENAI, "gpt", &body), expected);
}

#[test]
fn messages_that_anthropic_would_reject_are_repaired() {
    let call = |arguments: &str| json!({"id": "c", "function": {"name": "f", "arguments": arguments}});
    let image = json!({"type": "image_url", "image_url": {"url": "data:image/jpg;base64,eA=="}});
    let tool_use = |input: Value| json!({"type": "tool_use", "id": "c", "name": "f", "input": input});
    #[rustfmt::skip]
    let cases = [
        // message                                                  content of the one message that leaves                   why
        (json!({"role": "user", "content": [image]}),               json!([{"type": "image", "source": {"type": "base64", "media_type": "image/jpeg", "data": "eA=="}}])),
        (json!({"role": "user", "content": " \n"}),                 Value::Null),                                           // blank
        (json!({"role": "assistant", "content": "\t"}),             Value::Null),
        (json!({"role": "system", "content": " "}),                 Value::Null),
        (json!({"role": "user", "content": " x "}),                 json!([{"type": "text", "text": " x "}])),               // kept as it is
        (json!({"role": "assistant", "content": "\n", "tool_calls": [call("{}")]}), json!([tool_use(json!({}))])),           // the call stays
        (json!({"role": "assistant", "tool_calls": [call("[1]")]}),  json!([tool_use(json!({"raw_arguments": "[1]"}))])),    // no object
        (json!({"role": "assistant", "tool_calls": [call("{\"a")]}), json!([tool_use(json!({"raw_arguments": "{\"a"}))])),   // cut off
    ];
    for (message, content) in cases {
        let body = json!({"model": "m", "messages": [message]});
        let translated = sent(TO_ANTHROPIC, OLD, &body);
        assert_eq!(translated["messages"][0]["content"], content, "{translated:#}");
        assert_eq!(translated.get("system"), None, "{translated:#}");
    }
}

#[test]
fn document_title_is_preserved() {
    let text = json!({"type": "text", "media_type": "text/plain", "data": "All is well."});
    let pdf = json!({"type": "base64", "media_type": "application/pdf", "data": "eA=="});
    let file = |name: &str| json!([{"type": "file", "file": {"filename": name, "file_data": "data:application/pdf;base64,eA=="}}]);
    #[rustfmt::skip]
    let cases = [
        // source        title            content                              why
        (&text,          json!("Report"), json!("Report\n\nAll is well.")),      // a text has no other place for it
        (&text,          json!(""),       json!("All is well.")),
        (&text,          Value::Null,     json!("All is well.")),
        (&pdf,           json!("Report"), file("Report")),
        (&pdf,           Value::Null,     file("document.pdf")),
        (&pdf,           json!(""),       file("document.pdf")),                 // a file must have a name
    ];
    for (source, title, content) in cases {
        let document = json!({"type": "document", "title": title, "source": source});
        let body = json!({"model": "m", "messages": [{"role": "user", "content": [document]}]});
        let translated = sent(TO_OPENAI, "gpt", &body);
        assert_eq!(translated["messages"][0]["content"], content, "{translated:#}");
        let result =
            json!({"type": "tool_result", "tool_use_id": "c", "is_error": true, "content": [document]});
        let body = json!({"model": "m", "messages": [{"role": "user", "content": [result]}]});
        let result_text = sent(TO_OPENAI, "gpt", &body)["messages"][0]["content"].to_string();
        assert!(result_text.contains("Error: "), "{result_text}");
    }
}

#[test]
fn tool_choice_is_dropped_without_tools() {
    let body = json!({"model": "m", "messages": [], "tool_choice": "required"});
    assert_eq!(sent(TO_ANTHROPIC, OLD, &body).get("tool_choice"), None);
    let body = json!({"model": "m", "messages": [], "tool_choice": {"type": "any"}});
    assert_eq!(sent(TO_OPENAI, "gpt", &body).get("tool_choice"), None);
}

#[test]
fn unsupported_sampling_parameters_are_dropped() {
    let all = json!({"temperature": 0.5, "top_p": 0.9, "top_k": 5});
    #[rustfmt::skip]
    let cases = [
        // model                      client's                  upstream's
        ("claude-3-5-haiku-20241022", all.clone(),              all.clone()),
        (OLD,                         all.clone(),              json!({"temperature": 0.5, "top_k": 5})), // refuses both together
        (OLD,                         json!({"top_p": 0.9}),    json!({"top_p": 0.9})),
        ("claude-sonnet-4-6",         all.clone(),              json!({"temperature": 0.5, "top_k": 5})),
        (NEW,                         all.clone(),              json!({})),                              // refuses all
        ("another-vendors-model",     all.clone(),              all),
    ];
    for (model, requested, accepted) in cases {
        let mut body = json!({"model": "m", "messages": [], "max_tokens": 4096});
        body.as_object_mut().unwrap().extend(requested.as_object().unwrap().clone());
        let mut expected = json!({"model": model, "messages": [], "max_tokens": 4096});
        expected.as_object_mut().unwrap().extend(accepted.as_object().unwrap().clone());
        assert_eq!(sent(TO_ANTHROPIC, model, &body), expected);
    }
}

#[test]
fn parameters_are_clamped_to_cohere_ranges() {
    let body = json!({"model": "m", "messages": [], "temperature": 1.7, "top_p": 1, "top_k": 900, "seed": -7,
        "presence_penalty": 2, "frequency_penalty": -1, "stop": "END", "max_tokens": 9});
    let expected = json!({"model": "command-a-03-2025", "messages": [], "temperature": 1.0, "p": 0.99, "k": 500,
        "presence_penalty": 1.0, "frequency_penalty": 0.0, "stop_sequences": ["END"], "max_tokens": 9});
    assert_eq!(sent(TO_COHERE, "command-a-03-2025", &body), expected);
}

#[test]
fn reasoning_options_map_to_cohere_thinking() {
    const THINKS: &str = "command-a-plus-05-2026";
    let on = |budget: u64| json!({"type": "enabled", "token_budget": budget});
    let budget = json!({"thinking": {"type": "enabled", "budget_tokens": 3000}});
    let effort = |word: &str| json!({"reasoning_effort": word});
    #[rustfmt::skip]
    let rows = [
        // model                  wish             max_tokens    thinking                       why
        (THINKS,                  json!({}),       Value::Null,  Value::Null),                  // the model's default
        (THINKS,                  effort("none"),  Value::Null,  json!({"type": "disabled"})),
        (THINKS,                  effort("high"),  Value::Null,  json!({"type": "enabled"})),   // without bound
        (THINKS,                  effort("low"),   Value::Null,  on(4096)),
        (THINKS,                  effort("low"),   json!(2000),  on(1000)),                     // half is left for the response
        (THINKS,                  budget.clone(),  Value::Null,  on(3000)),
        (THINKS,                  budget.clone(),  json!(2000),  on(1999)),
        (THINKS,                  budget.clone(),  json!(1),     on(1)),                        // at least 1
        ("command-a-03-2025",     budget,          Value::Null,  Value::Null),                  // no thinking support
        ("command-r7b-12-2024",   effort("none"),  Value::Null,  Value::Null),
    ];
    for (model, options, max_tokens, thinking) in rows {
        let mut body = json!({"model": "m", "messages": [], "max_tokens": max_tokens});
        body.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
        let translated = sent(TO_COHERE, model, &body);
        assert_eq!(translated.get("thinking").unwrap_or(&Value::Null), &thinking, "{body}");
    }
}

/// Cohere's `tool_choice` cannot name a tool.
#[test]
fn cohere_receives_only_the_forced_tool() {
    let tool = |name: &str| json!({"type": "function", "function": {"name": name}});
    let named = json!({"type": "function", "function": {"name": "g"}});
    #[rustfmt::skip]
    let rows = [
        (json!("auto"),     Value::Null,       2),
        (json!("required"), json!("REQUIRED"), 2),
        (json!("none"),     json!("NONE"),     2),
        (named,             json!("REQUIRED"), 1),
    ];
    for (choice, word, tools) in rows {
        let body =
            json!({"model": "m", "messages": [], "tools": [tool("f"), tool("g")], "tool_choice": choice});
        let translated = sent(TO_COHERE, "command", &body);
        assert_eq!(translated.get("tool_choice").unwrap_or(&Value::Null), &word);
        assert_eq!(translated["tools"].as_array().unwrap().len(), tools);
        assert_eq!(translated["tools"][tools - 1]["function"]["name"], "g");
        assert_eq!(
            translated["tools"][0]["function"]["parameters"]["type"], "object",
            "Cohere requires a schema"
        );
    }
}

#[test]
fn tool_plan_is_translated_to_and_from_cohere() {
    let call = json!({"id": "c", "type": "function", "function": {"name": "f", "arguments": "{}"}});
    let chat = |content: Value, calls: &[&Value]| {
        json!({"model": "m", "messages": [
        {"role": "assistant", "reasoning_content": "t", "content": content, "tool_calls": calls}]})
    };
    let translated = sent(TO_COHERE, "command", &chat(Value::Null, &[&call]));
    assert_eq!(
        translated["messages"][0],
        json!({"role": "assistant", "tool_plan": "t", "tool_calls": [call]})
    );
    let translated = sent(TO_COHERE, "command", &chat(json!("x"), &[]));
    assert_eq!(
        translated["messages"][0],
        json!({"role": "assistant", "content": "x"}),
        "no tool plan without calls"
    );

    let messages = json!([{"role": "assistant", "tool_plan": "t", "tool_calls": [call]}]);
    let body = json!({"model": "m", "messages": messages, "thinking": {"token_budget": 5000}});
    let translated = sent(FROM_COHERE, "gpt-5", &body);
    assert_eq!(
        (&translated["messages"][0]["tool_calls"], &translated["reasoning_effort"]),
        (&json!([call]), &json!("medium"))
    );
    // Claude would require its signed thinking block in the history.
    let translated = sent(
        [&cohere_chat::CODEC, &anthropic_messages::CODEC],
        OLD,
        &json!({"model": "m",
        "thinking": {"token_budget": 5000}, "messages": [messages[0], {"role": "tool", "tool_call_id": "c", "content": "1"}]}),
    );
    assert_eq!(translated.get("thinking"), None);
}

#[test]
fn documents_precede_the_last_user_message() {
    let user = |text: &str| json!({"role": "user", "content": text});
    let result = json!({"role": "tool", "tool_call_id": "c", "content": "1"});
    let data = json!({"title": "Penguins", "text": "They are tall."});
    let body = |messages: Value| json!({"model": "m", "messages": messages, "documents": ["a", {"id": "d", "data": data}]});
    let texts = ["Document 1\n\na".to_owned(), format!("Penguins\n\n{data}")];
    let text_block = |text: &str| json!({"type": "text", "text": text});
    let translated = sent(FROM_COHERE, "gpt", &body(json!([user("x"), user("y"), result])));
    assert_eq!(translated["messages"][0], user("x"));
    assert_eq!(
        translated["messages"][1]["content"],
        json!([text_block(&texts[0]), text_block(&texts[1]), text_block("y")])
    );
    let translated = sent(FROM_COHERE, "gpt", &body(json!([])));
    assert_eq!(
        translated["messages"][0]["content"],
        json!([text_block(&texts[0]), text_block(&texts[1])]),
        "alone"
    );
}

#[test]
fn gemini_schemas_have_lowercase_types_in_every_field() {
    let schema = json!({"type": "OBJECT", "properties": {"score": {"type": "INTEGER"}}});
    let body = json!({
        "contents": [],
        "tools": [{"functionDeclarations": [{"name": "f", "parametersJsonSchema": schema}]}],
        "generationConfig": {"responseMimeType": "application/json", "responseJsonSchema": schema},
    });
    let request =
        format!("{:?}", (super::gemini::CODEC.decode_request)(body.to_string().as_bytes()).unwrap());
    assert_eq!((request.matches("integer").count(), request.contains("OBJECT")), (2, false), "{request}");
}
