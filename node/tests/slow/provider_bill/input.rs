//! Input that is not text in the request: media, references and hosted tools.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use tollgate_harness::TestRequest;
use tollgate_harness::schemas::{TestBed, bed};

use super::{AMPLE, FULL, OVERRUN, account, bill, counter, ledger, send};

const CLAUDE: &str = "claude-opus-5";
#[rustfmt::skip]
const MODELS: [(&str, &str); 7] = [
    ("gpt-4o-mini", "openai"), ("gpt-4.1", "openai"), ("gpt-5", "openai"), ("gpt-5.5", "openai"),
    ("gpt-audio", "openai"), ("unknown", "openai"), (CLAUDE, "anthropic"),
];
/// An image of 1 by 1 pixels.
const PNG: &str =
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC";
/// The start of a document of one page, which is a scanned image.
const PDF: &[u8] = b"%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n\
    3 0 obj<</Type/Page/Parent 2 0 R>>endobj\n4 0 obj<</Subtype/Image/Length 320000>>stream\n";
const PDF_END: &[u8] = b"\nendstream endobj\ntrailer<</Root 1 0 R>>\n%%EOF";
/// The header of ten seconds of 16-bit mono audio at 16 kHz.
const WAV: &[u8] =
    b"RIFF\x24\xe2\x04\0WAVEfmt \x10\0\0\0\x01\0\x01\0\x80\x3e\0\0\0\x7d\0\0\x02\0\x10\0data\0\xe2\x04\0";

/// The consumer, its budget, the request, the mock provider's script and the expected status.
type Row = (&'static str, &'static str, TestRequest, &'static str, u16);

/// The base64 of a file with 320,000 bytes of noise, which would be far above every scarce budget here as text.
fn file(head: &[u8], tail: &[u8]) -> String {
    let noise: Vec<u8> = (0..320_000_u32).map(|at| at.wrapping_mul(2_654_435_761).to_be_bytes()[0]).collect();
    BASE64_STANDARD.encode([head, &noise[..], tail].concat())
}

fn rows() -> Vec<Row> {
    let content = |part: Value| json!([{"role": "user", "content": [part]}]);
    let chat = |model, part| TestRequest::chat(model).with("max_tokens", 50).with("messages", content(part));
    let responses = |model| TestRequest::responses(model).with("max_output_tokens", 50);
    let claude = |field, value: Value| TestRequest::messages(CLAUDE).with(field, value);
    let image = |url: &str| chat("gpt-4o-mini", json!({"type": "image_url", "image_url": {"url": url}}));
    let fetch = |max: u64| {
        claude(
            "tools",
            json!([{"type": "web_fetch_20250910", "name": "web_fetch", "max_uses": 1, "max_content_tokens": max}]),
        )
    };
    let search = |max: Option<u64>| {
        claude("tools", json!([{"type": "web_search_20250305", "name": "web_search", "max_uses": max}]))
    };
    let pdf = file(PDF, PDF_END);
    let document = json!({"type": "document", "source": {"type": "base64", "media_type": "application/pdf", "data": pdf}});
    let chat_file =
        json!({"type": "file", "file": {"file_data": format!("data:application/pdf;base64,{pdf}")}});
    let audio = json!({"type": "input_audio", "input_audio": {"format": "wav", "data": file(WAV, b"")}});
    let screen = json!({"type": "computer_screenshot", "image_url": format!("data:image/png;base64,{}", file(b"", b""))});
    let screenshot = json!([{"type": "computer_call_output", "call_id": "c1", "output": screen}]);
    let stored_file = json!({"type": "file", "file": {"file_id": "file-1"}});
    let item = responses("gpt-5").with("input", json!([{"type": "item_reference", "id": "msg_1"}]));
    let thread = json!({"type": "continue", "previous_message_id": "msg_of_somebody"});
    let hosted = |kind: &str| responses("gpt-5").with("tools", json!([{"type": kind}]));
    let text = chat("gpt-4.1", json!({"type": "text", "text": "word ".repeat(4_700)}));
    let small = "unit: totalTokens, limit: 10k";
    let medium = "unit: totalTokens, limit: 30k";
    let small_full = "unit: totalTokens, limit: 10k, reservation: Full";
    let pages = "tool-uses=1,tool-tokens=50000";
    let searches = "tool-uses=1,tool-tokens=8000";
    #[rustfmt::skip]
    let rows = vec![
        ("image-url",      small,          image("https://images.invalid/a.png"),           "media=25416", 429), // may be the largest image
        ("image-pixels",   small,          image(&format!("data:image/png;base64,{PNG}")),  "media=8415",  200),
        ("screenshot",     medium,         responses("gpt-5.5").with("input", screenshot),  "media=2000",  200),
        ("pdf",            "limit: 5 USD", claude("messages", content(document)),           "media=2000",  200),
        ("pdf-pages",      small,          chat("gpt-4.1", chat_file),                      "media=2000",  200), // chat has no counting endpoint
        ("audio",          small,          chat("gpt-audio", audio),                        "media=15",    200),
        ("stored-file",    medium,         chat("gpt-4.1", stored_file),                    "media=50000", 429),
        ("unknown-part",   medium,         chat("gpt-4.1", json!({"type": "hologram"})),    "media=50000", 429),
        ("large-item",     small,          item.clone(),                                    "media=20000", 429),
        ("small-item",     small,          item,                                            "media=2000",  200), // by the provider's count
        ("thread",         medium,         claude("thread", thread),                        "",            429), // the provider cannot count it
        ("large-page",     small,          fetch(50_000),                                   pages,         429),
        ("small-page",     small,          fetch(2_000),                                    pages,         200),
        ("one-search",     medium,         search(None),                                    searches,      200), // one use is assumed
        ("no-search",      small,          search(None),                                    searches,      429),
        ("five-searches",  medium,         search(Some(5)),                                 searches,      429), // a limit is reserved in full
        ("five-calls",     medium,         hosted("web_search").with("max_tool_calls", 5),  searches,      429),
        ("unknown-tool",   medium,         hosted("teleport"),                              "",            429),
        ("unknown-model",  small,          TestRequest::chat("unknown"),                    "",            200),
        ("text",           small,          text.clone(),                                    "",            200),
        ("full-text",      small_full,     text,                                            "",            429), // counted in bytes
        ("full-unbounded", FULL,           search(None),                                    searches,      400),
        ("full-bounded",   FULL,           search(Some(1)),                                 searches,      200),
    ];
    rows
}

#[tokio::test]
async fn input_is_reserved_by_what_the_provider_can_bill() {
    let rows = rows();
    let accounts: String = rows.iter().map(|(name, spec, ..)| account(name, spec)).collect();
    let TestBed { mock_provider, gateway, .. } = &bed(&MODELS, &accounts).await;
    for (name, _, request, script, status) in rows {
        mock_provider.play(script).await;
        let response = send(gateway, name, &request).await;
        assert_eq!(response.status, status, "{name}: {response:?}");
        let billed = bill(mock_provider).await;
        if status == 200 {
            assert_eq!(ledger(gateway, name, 1).await["usage"]["total"], billed, "{name}");
        } else {
            let line = gateway.logged(&response).await;
            assert_eq!(line["budget"], format!("Budget default/{name}"), "{line}");
            assert_eq!(line["end"] == "unbounded_tool", status == 400, "{line}");
            assert_eq!(billed, 0, "{name}");
        }
        assert_eq!(counter(gateway, OVERRUN, &[]).await, 0, "{name}");
    }
}

/// The provider is not asked for a count either.
#[tokio::test]
async fn an_ample_budget_forwards_all_input_byte_for_byte() {
    let TestBed { mock_provider, gateway, .. } = &bed(&MODELS, &account("app", AMPLE)).await;
    for (name, _, request, script, _) in rows() {
        mock_provider.play(script).await;
        send(gateway, "app", &request).await.expect(200);
        let [received] = &mock_provider.requests().await[..] else { panic!("{name}: expected one request") };
        let body = received["body"].as_str().unwrap();
        assert!(body.as_bytes() == &request.body[..], "{name}: {body:.500}");
    }
}
