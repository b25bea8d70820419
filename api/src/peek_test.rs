//! Tests the parsing and validation of request bodies before routing.

use super::{PathParams, Peek, peek, peek_by_content_type, peek_gemini};
use crate::endpoint::Endpoint::{
    self, ChatCompletions, CohereChat, Completions, CountTokens, Embeddings, ImageEdits, ImageGenerations,
    Messages, Responses, Speech, Transcriptions, Translations,
};

fn peeked(stream: bool, output_cap: Option<u64>, asks_usage: bool) -> Peek {
    let names_output_cap = output_cap.is_some();
    Peek {
        written_model: "m".to_owned(),
        stream,
        output_cap,
        has_output_cap_field: names_output_cap,
        wants_usage: asks_usage,
        ..Peek::default()
    }
}

#[test]
fn picks_what_routing_and_admission_need() {
    #[rustfmt::skip]
    let cases = [
        (ChatCompletions, r#"{"model":"m"}"#,                                                   peeked(false, None, false)),
        (ChatCompletions, " {\n \"model\" : \"m\" }\n",                                          peeked(false, None, false)),    // space around
        (ChatCompletions, r#"{"mod\u0065l":"\u006d"}"#,                                         peeked(false, None, false)),    // escapes in key and value
        (ChatCompletions, r#"{"x":[{"model":"no"}],"model":"m","stream":true}"#,                peeked(true,  None, false)),    // nested names are not fields
        (ChatCompletions, r#"{"model":"m","max_tokens":5,"max_completion_tokens":9}"#,          peeked(false, Some(9), false)), // the larger wins
        (ChatCompletions, r#"{"model":"m","max_tokens":5}"#,                                    peeked(false, Some(5), false)),
        (ChatCompletions, r#"{"model":"m","max_output_tokens":5}"#,                             peeked(false, None, false)),    // not a field here
        (ChatCompletions, r#"{"model":"m","stream":null,"max_tokens":null,"stream_options":null}"#, Peek { has_output_cap_field: true, ..peeked(false, None, false) }), // null is absent
        (ChatCompletions, r#"{"model":"m","stream":true,"stream_options":{"x":1,"include_usage":true}}"#, peeked(true, None, true)),
        (Completions,     r#"{"model":"m","stream":true,"stream_options":{"include_usage":false}}"#, peeked(true, None, false)),
        (Embeddings,      r#"{"model":"m","stream":true,"max_tokens":"x"}"#,                    peeked(false, None, false)),    // fields of other endpoints
        (Responses,       r#"{"model":"m","max_output_tokens":7,"max_tokens":1}"#,              peeked(false, Some(7), false)),
        (Responses,       r#"{"prompt":{"id":"m","version":"2"},"input":"Hi"}"#,                    peeked(false, None, false)),    // a stored prompt has its own model
        (Responses,       r#"{"model":"m","stream":true,"stream_options":{"include_obfuscation":false}}"#, peeked(true, None, false)),
        (Messages,        r#"{"model":"m","max_tokens":8,"stream":true}"#,                      peeked(true,  Some(8), false)),
        (CohereChat,      r#"{"model":"m","max_tokens":8,"stream":true,"stream_options":7}"#,   peeked(true,  Some(8), false)),
        (CountTokens,     r#"{"model":"m","max_tokens":8,"stream":true}"#,                      peeked(false, None, false)),    // no output is generated
        (ImageGenerations, r#"{"model":"m","stream":true,"n":2}"#,                             peeked(true,  None, false)),
        (Speech,          r#"{"model":"m","stream_format":"sse"}"#,                             peeked(true,  None, false)),
        (Speech,          r#"{"model":"m","stream_format":"audio","stream":true}"#,             peeked(false, None, false)),
    ];
    for (endpoint, body, expected) in cases {
        assert_eq!(peek(endpoint, body.as_bytes()), Ok(expected), "{body}");
    }
}

#[test]
fn errors_report_position_and_field() {
    #[rustfmt::skip]
    let cases: [(Endpoint, &[u8], Option<&str>, &str); 20] = [
        // endpoint        body                                                    param                    the message contains
        (ChatCompletions, b"",                                                     None,                    "EOF while parsing a value at line 1 column 0"),
        (ChatCompletions, b"{\"model\":\"m\",\n \"x\": }",                         None,                    "line 2 column 7"),
        (ChatCompletions, b"{\"model\":\"m\"} x",                                  None,                    "trailing characters at line 1 column 15"),
        (ChatCompletions, b"{\"model\":\"m\",\"x\":[}]}",                          None,                    "not valid JSON"),
        (ChatCompletions, b"{\"model\":\"\xff\"}",                                 None,                    "byte 10 is not UTF-8"),
        (ChatCompletions, b"[1]",                                                  None,                    "not a JSON object"),
        (ChatCompletions, b"null",                                                 None,                    "not a JSON object"),
        (ChatCompletions, b"{}",                                                   Some("model"),           "required"),
        (ChatCompletions, br#"{"prompt":{"id":"m"}}"#,                             Some("model"),           "required"),
        (Responses,       br#"{"prompt":{"id":""}}"#,                              Some("model"),           "required"),
        (Messages,        br#"{"model":null}"#,                                    Some("model"),           "required"),
        (ChatCompletions, br#"{"model":""}"#,                                      Some("model"),           "must not be empty"),
        (ChatCompletions, br#"{"model":["m"]}"#,                                   Some("model"),           r#"a string, not `["m"]`"#),
        (ChatCompletions, br#"{"model":"m","model":"n"}"#,                         Some("model"),           "given twice"),
        (ChatCompletions, br#"{"model":"m","\u006dodel":"n"}"#,                    Some("model"),           "given twice"),
        (ChatCompletions, br#"{"model":"m","Model":"n"}"#,                         Some("model"),           "letter case"),
        (ChatCompletions, br#"{"model":"m","stream":"yes"}"#,                      Some("stream"),          r#"a boolean, not `"yes"`"#),
        (Messages,        br#"{"model":"m","max_tokens":-1}"#,                     Some("max_tokens"),      "non-negative integer, not `-1`"),
        (Completions,     br#"{"model":"m","stream_options":{"include_usage":1}}"#,Some("stream_options"),  "`include_usage` is a boolean"),
        (ChatCompletions, br#"{"model":"m","stream_options":{"include_usage":false,"include_usage":true}}"#, Some("stream_options"), "given once"),
    ];
    for (endpoint, body, param, message) in cases {
        let body_text = String::from_utf8_lossy(body);
        let malformed = peek(endpoint, body).expect_err(&body_text);
        assert_eq!(malformed.param.as_deref(), param, "{body_text}: {malformed}");
        assert!(malformed.message.contains(message), "{body_text}: {malformed}");
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let deep = format!("{{\"model\":\"m\",\"x\":{}{}}}", "[".repeat(200_000), "]".repeat(200_000));
    assert!(peek(ChatCompletions, deep.as_bytes()).unwrap_err().message.contains("at most 100"));
}

#[test]
fn gemini_model_and_stream_come_from_the_path() {
    let named = PathParams { model: "m".to_owned(), stream: true };
    let cap = |body: &str| peek_gemini(&named, body.as_bytes());
    #[rustfmt::skip]
    let rows = [
        (r#"{"contents":[]}"#,                                             Ok(None)),
        (r#"{"generationConfig":{"maxOutputTokens":5}}"#,                  Ok(Some(5))),
        (r#"{"generation_config":{"max_output_tokens":5}}"#,               Ok(Some(5))),
        (r#"{"generationConfig":{"maxOutputTokens":null}}"#,               Ok(None)),
        (r#"{"generationConfig":null}"#,                                   Ok(None)),
        (r#"{"generationConfig":{},"generation_config":{}}"#,              Err("generationConfig")), // duplicate field
        (r#"{"generationConfig":{"maxOutputTokens":5,"max_output_tokens":9}}"#, Err("generationConfig.maxOutputTokens")),
        (r#"{"generationConfig":{"maxOutputTokens":-1}}"#,                 Err("generationConfig.maxOutputTokens")),
        (r#"{"generationConfig":[]}"#,                                     Err("generationConfig")),
        (r#"{"contents":[]} x"#,                                           Err("")),
        ("[]",                                                             Err("")),
        ("{",                                                              Err("")),
    ];
    for (body, expected) in rows {
        match (cap(body), expected) {
            (Ok(peek), Ok(output_cap)) => {
                let whole =
                    Peek { written_model: "m".to_owned(), stream: true, output_cap, ..Peek::default() };
                assert_eq!(peek, whole, "{body}");
            }
            (Err(refused), Err(param)) => assert_eq!(refused.param.as_deref().unwrap_or(""), param, "{body}"),
            (peeked, _) => panic!("{body}: {peeked:?}"),
        }
    }
    let unnamed = PathParams { model: String::new(), stream: false };
    assert_eq!(peek_gemini(&unnamed, b"{}").unwrap_err().param.as_deref(), Some("model"));
    assert!(peek_gemini(&named, b"{\"a\":\"\xff\"}").is_err(), "not UTF-8");
}

/// Fields of a form.
type Texts<'a> = &'a [(&'a str, &'a str)];

#[test]
fn reads_multipart_form_fields() {
    const FORM: &str = "multipart/form-data; boundary=b";
    let body = |fields: &[(&str, &str)]| {
        let field = |(name, text): &(&str, &str)| {
            format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
        };
        fields.iter().map(field).collect::<String>() + "--b--"
    };
    #[rustfmt::skip]
    let rows: [(Endpoint, &str, Texts<'_>, Result<bool, &str>); 9] = [
        (Transcriptions, FORM,               &[("model", "m"), ("stream", "true")],  Ok(true)),
        (Transcriptions, FORM,               &[("stream", "False"), ("model", "m")], Ok(false)),
        (Translations,   FORM,               &[("model", "m"), ("stream", "true")],  Ok(false)), // never streamed
        (ImageEdits,     FORM,               &[("model", "m"), ("stream", "1")],     Ok(true)),
        (Transcriptions, FORM,               &[("model", "m"), ("stream", "yes")],   Err("`stream` must be true or false, not `yes`")),
        (Transcriptions, FORM,               &[("stream", "true")],                  Err("`model` is required")),
        (Transcriptions, FORM,               &[("model", "")],                       Err("must not be empty")),
        (Transcriptions, "application/json", &[("model", "m")],                      Err("multipart/form-data, not `application/json`")),
        (ImageEdits,     "application/json", &[("model", "m")],                      Err("valid JSON")), // this endpoint also accepts JSON
    ];
    for (endpoint, content_type, fields, expected) in rows {
        match (peek_by_content_type(endpoint, content_type, body(fields).as_bytes()), expected) {
            (Ok(peek), Ok(stream)) => {
                assert_eq!(
                    (peek.stream, &*peek.written_model, peek.form.is_some()),
                    (stream, "m", true),
                    "{fields:?}"
                );
            }
            (Err(refused), Err(message)) => assert!(refused.message.contains(message), "{refused}"),
            (read, _) => panic!("{fields:?}: {read:?}"),
        }
    }
}

#[test]
fn reads_the_billing_terms_of_each_dialect() {
    #[rustfmt::skip]
    let rows = [
        (Endpoint::ChatCompletions, r#""service_tier":"priority""#,                    "priority", "",   "OpenAI's"),
        (Endpoint::Responses,       r#""service_tier":"flex""#,                        "flex",     "",   "in its other dialect"),
        (Endpoint::ChatCompletions, r#""service_tier":"auto","speed":"fast""#,         "",         "",   "usual; speed is Anthropic's"),
        (Endpoint::Messages,        r#""speed":"fast","service_tier":"standard_only""#, "fast",    "",   "Anthropic's fast mode"),
        (Endpoint::Messages,        r#""inference_geo":"us""#,                         "",         "us", "where it runs"),
        (Endpoint::Speech,          r#""speed":1.5"#,                                  "",         "",   "how fast a voice speaks"),
        (Endpoint::ChatCompletions, r#""service_tier":7"#,                             "",         "",   "for the provider to refuse"),
    ];
    for (endpoint, fields, tier, geo, why) in rows {
        let terms = peek(endpoint, format!("{{\"model\":\"m\",{fields}}}").as_bytes()).unwrap().terms;
        assert_eq!((terms.tier.as_str(), terms.geo.as_str()), (tier, geo), "{why}");
    }
}

#[test]
fn reads_geminis_service_tier() {
    #[rustfmt::skip]
    let rows = [
        (r#"{"serviceTier":"flex"}"#,                 "flex",     "as the SDK sends it"),
        (r#"{"service_tier":"PRIORITY"}"#,            "priority", "in snake case, with an upper-case value"),
        (r#"{"serviceTier":"standard"}"#,             "",         "the default"),
        (r#"{"serviceTier":"unspecified"}"#,          "",         "also the default"),
        (r#"{"serviceTier":null}"#,                   "",         "not set"),
        (r#"{"labels":{"serviceTier":"priority"}}"#,  "",         "not at the top level"),
    ];
    let params = PathParams { model: "m".to_owned(), stream: false };
    for (body, tier, why) in rows {
        assert_eq!(peek_gemini(&params, body.as_bytes()).unwrap().terms.tier.as_str(), tier, "{why}");
    }
}
