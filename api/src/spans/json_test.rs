//! Plants a value at every text position of each dialect.

use serde_json::{Value, json};

use super::*;
use crate::spans::Format;

#[derive(Debug, Default, PartialEq)]
struct Visit {
    body: Option<String>,
    has_unreadable: bool,
}

fn visit(body: &str, visitor: &mut Visitor<'_>) -> Option<Visit> {
    let mut has_unreadable = false;
    let mut watch = |span: Span<'_>| {
        has_unreadable |= matches!(span.kind, Kind::Document | Kind::Image | Kind::Unreadable);
        visitor(span)
    };
    let body = visit_api(body, &[], &mut watch).ok()?;
    Some(Visit { body: body.map(|body| String::from_utf8(body).unwrap()), has_unreadable })
}

const SECRET: &str = "sé\"cr\\et/😀";

fn mask(span: Span<'_>) -> Vec<Replacement> {
    span.text
        .match_indices(SECRET)
        .map(|(at, _)| Replacement { range: at..at + SECRET.len(), text: "[\"x\"]".to_owned() })
        .collect()
}

/// Bodies in which `t` gives each text.
fn bodies(mut t: impl FnMut() -> String) -> Vec<Value> {
    let file = |text: String| BASE64.encode(format!("{text}{}", " and more".repeat(20)));
    vec![
        json!({"model": "m", "user": t(), "messages": [
            {"role": "system", "content": t()},
            {"role": "user", "content": [{"type": "text", "text": t()}, {"type": "file", "file": {"filename": t(), "file_data": format!("data:text/plain;base64,{}", file(t()))}}]},
            {"role": "assistant", "tool_calls": [{"id": "c", "type": "function", "function": {"name": "f", "arguments": json!({t(): [t()], "id": t()}).to_string()}}]},
            {"role": "tool", "tool_call_id": "c", "content": json!({"rows": [json!({"deep": t(), "a": "\n"}).to_string()]}).to_string()},
        ], "tools": [{"type": "function", "function": {"description": t(), "parameters": {"properties": {"type": {"enum": [t()]}}}}}]}),
        json!({"instructions": t(), "input": [{"type": "function_call_output", "call_id": "c", "output": t()}, {"role": "user", "content": t()}]}),
        json!({"system": [{"type": "text", "text": t()}], "messages": [{"role": "user", "content": [
            {"type": "tool_use", "id": "c", "name": "f", "input": {"signature": t(), "model": {"role": t()}}},
            {"type": "tool_result", "tool_use_id": "c", "content": [{"type": "text", "text": t()}]},
            {"type": "document", "source": {"type": "text", "media_type": "text/plain", "data": t()}},
        ]}]}),
        json!({"systemInstruction": {"parts": [{"text": t()}]}, "contents": [{"parts": [
            {"functionCall": {"args": {"id": t()}}}, {"functionResponse": {"response": {"type": t()}}}, {"inlineData": {"mimeType": "text/csv", "data": file(t())}},
        ]}]}),
        json!({"messages": [{"content": [{"toolResult": {"content": [{"json": {"id": t()}}]}}, {"document": {"format": "txt", "source": {"bytes": file(t())}}}]}]}),
        json!({"input": [t(), t()], "query": t(), "documents": [t()]}),
        json!({"result": {"content": [{"type": "text", "text": t()}], "structuredContent": {"id": t()}}, "error": {"message": t(), "data": t()}}),
    ]
}

/// The bodies with `value` in the text with this number.
fn planted(position: usize, value: &str) -> (Vec<String>, usize) {
    let mut count = 0;
    let all = bodies(|| {
        count += 1;
        format!("a§\n{} z", if count == position + 1 { value } else { "" })
    });
    (all.iter().map(|body| format!("{body:#}")).collect(), count)
}

#[test]
fn a_value_is_replaced_at_every_position_and_nothing_else_changes() {
    for position in 0..planted(0, "").1 {
        let before = planted(position, SECRET).0;
        let expected = planted(position, "[\"x\"]").0;
        assert_ne!(before, expected);
        for (body, expected) in before.iter().zip(expected) {
            let visited = visit(body, &mut mask).unwrap();
            assert_eq!(
                (visited.body.as_ref().unwrap_or(body), visited.has_unreadable),
                (&expected, false),
                "{position}"
            );
        }
    }
}

#[test]
fn escapes_hide_nothing_and_stay_as_they_are() {
    let body = r#"{"text":"\u0061\/ s\u00e9\u0022cr\u005cet\/\ud83d\ude00 \u0062"}"#;
    assert_eq!(visit(body, &mut mask).unwrap().body.unwrap(), r#"{"text":"\u0061\/ [\"x\"] \u0062"}"#);
}

#[test]
fn signed_text_is_shown_but_never_changed() {
    for name in ["thinking", "text"] {
        let body =
            json!({"messages": [{}, {"content": [{"type": "thinking", name: SECRET, "signature": SECRET}]}]})
                .to_string();
        let mut seen = Vec::new();
        let visited = visit(&body, &mut |span| {
            seen.push((span.origin.message, span.origin.is_signed));
            mask(span)
        });
        assert_eq!((visited, seen), (Some(Visit::default()), vec![(Some(1), true)]));
    }
}

#[test]
fn a_number_in_arguments_is_a_text() {
    let mut replace = |span: Span<'_>| {
        Vec::from_iter((span.text == "42").then(|| Replacement { range: 0..2, text: "x".to_owned() }))
    };
    let visited = visit(r#"{"n":42,"arguments":"{\"card\": 42}"}"#, &mut replace).unwrap();
    assert_eq!(visited.body.unwrap(), r#"{"n":42,"arguments":"{\"card\": \"x\"}"}"#);
}

#[test]
fn a_text_that_is_json_stays_json() {
    let mut replace = |span: Span<'_>| {
        let new = |(at, _)| Replacement { range: at..at + 2, text: "a\nb".to_owned() };
        span.text.match_indices("42").map(new).collect()
    };
    let body = |inner: Value| json!({"content": inner.to_string()}).to_string();
    let visited = visit(&body(json!([42, "x42"])), &mut replace).unwrap();
    assert_eq!(visited.body, Some(body(json!(["a\nb", "xa\nb"]))));
}

#[test]
fn content_that_is_no_text_is_reported() {
    let binary = BASE64.encode([0xff; 200]);
    for content in [
        json!({"image_url": {"url": format!("data:image/png;base64,{binary}")}}),
        json!({"image_url": "https://example.com/a.png"}),
        json!({"source": {"type": "base64", "data": BASE64.encode(format!("%PDF{}", " ".repeat(200)))}}),
        json!({"source": {"type": "base64", "data": BASE64.encode(format!("\n%PDF{}", " ".repeat(200)))}}),
        json!({"source": {"type": "base64", "data": BASE64.encode(format!("a%PDF-{}startxref", " ".repeat(200)))}}),
        json!({"input_audio": {"data": binary}}),
        json!({"file_id": "file-1"}),
        json!({"input": [[1, 2]]}),
    ] {
        assert!(visit(&content.to_string(), &mut mask).unwrap().has_unreadable, "{content}");
    }
}

#[test]
fn a_damaged_body_is_refused_or_read_like_serde_reads_it() {
    let body = &planted(3, SECRET).0[0];
    for at in (0..body.len()).filter(|at| body.is_char_boundary(*at)) {
        assert_eq!(visit(&body[..at], &mut mask), None);
        for inserted in ["\"", "\\", "[", "}", ",", "1"] {
            let damaged = [&body[..at], inserted, &body[at..]].concat();
            assert!(
                visit(&damaged, &mut mask).is_some() || serde_json::from_str::<Value>(&damaged).is_err(),
                "{damaged}"
            );
        }
    }
    assert_eq!(visit(&"[".repeat(100_000), &mut mask), None);
}

#[test]
fn files_are_masked_in_their_own_encoding() {
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
    };
    let files = |value: &str| -> [(Format<'_>, Vec<u8>); 8] {
        let form = "multipart/form-data; boundary=b";
        let json = json!({"id": value});
        let field = "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a\"\r\n\r\n";
        [
            (Format::File, format!("a;{value}\r\n").into()),
            (Format::File, [b"caf\xe9 and more ", value.as_bytes()].concat()),
            (Format::File, utf16(value, u16::to_le_bytes)),
            (Format::File, utf16(&json.to_string(), u16::to_be_bytes)),
            (Format::File, format!("\u{feff}{json:#}").into()),
            (Format::File, format!("{json}\r\n\nno JSON\n{json}").into()),
            (Format::Form(form), format!("{field}{json}\r\n{field}{value}\r\n--b--\r\n").into()),
            (Format::API, format!("{{\"text\": \"\\ud800 {}\"}}", escaped(value)).into()),
        ]
    };
    for (row, ((format, file), (_, expected))) in files(SECRET).into_iter().zip(files("[\"x\"]")).enumerate()
    {
        let mut read = |span: Span<'_>| {
            assert_ne!(span.kind, Kind::Unreadable, "row {row}");
            mask(span)
        };
        assert_eq!(crate::spans::visit(&file, format, &mut read), Some(expected), "row {row}");
    }
}

#[test]
fn log_probabilities_do_not_reveal_a_replaced_text() {
    let body = |text: &str, logprobs| json!({"choices": [{"logprobs": logprobs, "text": text}]}).to_string();
    let visited = visit(&body(SECRET, json!({"tokens": ["sé", "cr"]})), &mut mask).unwrap();
    assert_eq!(visited.body, Some(body("[\"x\"]", Value::Null)));
}

#[test]
fn thinking_is_never_edited_in_any_dialect() {
    for body in [
        json!({"input": [{"summary": [{"text": SECRET}], "type": "reasoning"}]}),
        json!({"contents": [{"parts": [{"text": SECRET, "thought": true}]}]}),
        json!({"messages": [{"reasoning_details": [{"text": SECRET}], "thinking_blocks": [{"thinking": SECRET}]}]}),
    ] {
        assert_eq!(visit(&body.to_string(), &mut mask).unwrap().body, None, "{body}");
    }
}

/// The ways in which the APIs carry a file.
fn file_parts(data: &str) -> [String; 6] {
    let parts = [
        json!({"inlineData": {"mimeType": "text/plain", "data": data}}),
        json!({"source": {"type": "base64", "data": data}}),
        json!({"source": {"bytes": data}}),
        json!({"file_data": format!("data:text/plain;BASE64,{data}")}),
        json!({"resource": {"blob": data}}),
        json!({"content": [{"type": "image", "data": data}]}),
    ];
    parts.map(|part| part.to_string())
}

fn base64_variants(file: &str) -> [String; 4] {
    let standard = BASE64.encode(file);
    let url_safe = standard.replace('+', "-").replace('/', "_");
    let wrapped = format!("{}\r\n{}\n", &standard[..8], &standard[8..]);
    [url_safe.replace('=', ""), url_safe, wrapped, standard]
}

#[test]
fn files_are_read_in_every_variant_of_base64() {
    for filler in ["???>>>".to_owned(), "???>>>".repeat(30)] {
        let masked = file_parts(&BASE64.encode(format!("{filler}[\"x\"]")));
        for data in base64_variants(&format!("{filler}{SECRET}")) {
            for (part, masked) in file_parts(&data).iter().zip(masked.clone()) {
                assert_eq!(visit(part, &mut mask), Some(Visit { body: Some(masked), has_unreadable: false }));
            }
        }
        for part in base64_variants(&format!("%PDF{filler}")).iter().flat_map(|data| file_parts(data)) {
            assert!(visit(&part, &mut mask).unwrap().has_unreadable, "{part}");
        }
    }
}

#[test]
fn a_file_that_cannot_be_decoded_is_unread() {
    for part in ["QUJD*QUJD", "QQ==QQ==", "QUJDQ"].into_iter().flat_map(file_parts) {
        assert!(visit(&part, &mut mask).unwrap().has_unreadable, "{part}");
    }
}

#[test]
fn text_that_happens_to_be_valid_base64_is_still_read() {
    for text in ["4111-1111-1111-1111\n".repeat(8), "only words and spaces ".repeat(8)] {
        let mut is_seen = false;
        let body = json!({"source": {"type": "text", "data": text}}).to_string();
        let visited = visit(&body, &mut |span| {
            is_seen |= span.text == text;
            Vec::new()
        });
        assert!(is_seen && !visited.unwrap().has_unreadable, "{text}");
    }
}
