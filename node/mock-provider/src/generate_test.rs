//! Table tests of response generation.

use serde_json::json;

use super::*;

const OPTIONS: GenerationOptions = GenerationOptions {
    seed: 1,
    tokens: 20,
    chunk_tokens: 1,
    persona: Persona::Filler,
    hidden: HiddenWork::NONE,
};

fn request_with_tools(prompt: &str, choice: ToolChoice) -> ModelRequest {
    let tool = |name: &str| Tool {
        name: name.to_owned(),
        schema: json!({"type": "object", "required": ["city"], "properties": {"city": {"type": "string"}}}),
    };
    ModelRequest {
        user_message: prompt.to_owned(),
        choice,
        tools: vec![tool("get_weather"), tool("get_time")],
        ..ModelRequest::new("m")
    }
}

#[test]
fn calls_tools_when_asked_to() {
    let named = || ToolChoice::Named("get_time".to_owned());
    #[rustfmt::skip]
    let cases: Vec<(&str, ToolChoice, &[&str])> = vec![
        ("hello",                     ToolChoice::Auto,  &[]),                         // nobody asked
        ("use a tool",                ToolChoice::Auto,  &["get_weather"]),            // the word
        ("a stool please",            ToolChoice::Auto,  &[]),                         // only as a word
        ("call get_time.",            ToolChoice::Auto,  &["get_time"]),               // a tool's name
        ("use a tool, twice",         ToolChoice::Auto,  &["get_weather", "get_weather"]),
        ("get_time, get_weather twice", ToolChoice::Any, &["get_weather", "get_time"]), // in the list's order
        ("hello",                     ToolChoice::Any,   &["get_weather"]),            // forced
        ("hello",                     named(),           &["get_time"]),               // forced by name
        ("use a tool",                ToolChoice::Never, &[]),                         // forbidden
    ];
    for (prompt, choice, expected) in cases {
        let response = generate(&request_with_tools(prompt, choice.clone()), &OPTIONS, 7);
        let called: Vec<&str> = response.calls().map(|call| call.name.as_str()).collect();
        assert_eq!(called, expected, "{prompt:?} {choice:?}");
        for call in response.calls() {
            let arguments: Value = serde_json::from_str(&call.arguments.concat()).unwrap();
            assert_eq!(arguments, json!({"city": "example"}));
        }
        assert_eq!(response.finish == FinishReason::Tools, !expected.is_empty());
    }
}

#[test]
fn uses_tool_arguments_from_the_prompt() {
    let named = || ToolChoice::Named("get_time".to_owned());
    #[rustfmt::skip]
    let cases: Vec<(&str, ToolChoice, &[&str])> = vec![
        (r#"get_time {"city": "Oslo"}"#,           ToolChoice::Auto,  &[r#"get_time {"city":"Oslo"}"#]),
        (r#"call `Get_Time`: {"a": [{}]}, now"#,   ToolChoice::Auto,  &[r#"get_time {"a":[{}]}"#]),          // marks between
        (r#"get_time{} get_weather {"a": 1}"#,     ToolChoice::Auto,  &["get_time {}", r#"get_weather {"a":1}"#]),
        (r#"get_time {"a": "get_weather {}"}"#,    ToolChoice::Any,   &[r#"get_time {"a":"get_weather {}"}"#]), // a text is no call
        (r#"get_time {"a": "twice"}"#,             ToolChoice::Any,   &[r#"get_time {"a":"twice"}"#]),       // nor a repeat instruction
        (r#"get_time {"city": "Os"#,               ToolChoice::Auto,  &[r#"get_time {"city":"example"}"#]),  // no JSON
        (r#"get_times {"city": "Oslo"}"#,          ToolChoice::Auto,  &[]),                                  // no such tool
        (r#"get_weather {} get_time {"a": 1}"#,    named(),           &[r#"get_time {"a":1}"#]),             // forced by name
        ("get_time {}",                            ToolChoice::Never, &[]),                                  // forbidden
    ];
    for (prompt, choice, expected) in cases {
        let response = generate(&request_with_tools(prompt, choice), &OPTIONS, 7);
        let called = response.calls().map(|call| format!("{} {}", call.name, call.arguments.concat()));
        assert_eq!(called.collect::<Vec<_>>(), expected, "{prompt}");
    }
}

#[test]
fn a_tool_result_is_answered_with_text() {
    let mut request = request_with_tools("use a tool", ToolChoice::Any);
    request.after_tool_result = true;
    assert_eq!(generate(&request, &OPTIONS, 7).calls().count(), 0);
}

#[test]
fn parallel_calls_can_be_forbidden() {
    let mut request = request_with_tools("use a tool twice", ToolChoice::Auto);
    request.parallel = ParallelCalls::Forbidden;
    assert_eq!(generate(&request, &OPTIONS, 7).calls().count(), 1);
    request.user_message = "get_time {} get_weather {}".to_owned();
    assert_eq!(generate(&request, &OPTIONS, 7).calls().count(), 1);
}

#[test]
fn keeps_within_the_cap() {
    #[rustfmt::skip]
    let cases = [
        // reasoning cap       output thought finish          why
        (0,          None,      20,    0, FinishReason::Stop),   // --tokens
        (0,          Some(100), 20,    0, FinishReason::Stop),   // a high cap changes nothing
        (0,          Some(20),  20,    0, FinishReason::Stop),   // just enough
        (0,          Some(5),    5,    0, FinishReason::Length), // cut
        (8,          None,      28,    8, FinishReason::Stop),   // reasoning counts as output
        (8,          Some(10),  10,    8, FinishReason::Length), // and counts first
        (8,          Some(3),    3,    3, FinishReason::Length), // even alone
    ];
    for (reasoning, output_cap, output, reasoning_tokens, finish) in cases {
        let request = ModelRequest { output_cap, reasoning, ..ModelRequest::new("m") };
        let response = generate(&request, &OPTIONS, 7);
        let got = (response.output_tokens(), response.reasoning_tokens(), response.finish);
        assert_eq!(got, (output, reasoning_tokens, finish), "{reasoning} {output_cap:?}");
    }
}

#[test]
fn ends_at_the_first_stop_sequence() {
    let full_text = generate(&ModelRequest::new("m"), &OPTIONS, 7).text();
    let second = full_text.split(' ').nth(2).unwrap().to_owned();
    let request = ModelRequest {
        stop_sequences: vec!["never said".to_owned(), second.clone()],
        ..ModelRequest::new("m")
    };
    let response = generate(&request, &OPTIONS, 7);
    assert_eq!(response.finish, FinishReason::StopSequence(second.clone()));
    assert_eq!(response.text(), full_text[..full_text.find(&second).unwrap()]);
}

#[test]
fn answers_in_json_of_the_schema() {
    let request = ModelRequest {
        schema: Some(json!({"required": ["n"], "properties": {"n": {"type": "integer"}}})),
        ..ModelRequest::new("m")
    };
    assert_eq!(generate(&request, &OPTIONS, 7).text(), r#"{"n":1}"#);
}

#[test]
fn the_demo_echoes_the_question() {
    let options = GenerationOptions { persona: Persona::Demo, ..OPTIONS };
    let request = ModelRequest { user_message: "Is it \"on\"?".to_owned(), ..ModelRequest::new("m") };
    let text = generate(&request, &options, 7).text();
    assert!(text.contains("tollgate-demo") && text.contains("Is it \"on\"?"), "{text}");
}
