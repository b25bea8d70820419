//! Requests that this repository has recorded: the golden files of `api/testdata`, and one of each endpoint that has none.

use std::path::Path;

use serde_json::{Value, json};

use tollgate_harness::TestRequest;
use tollgate_harness::request::form;

/// The header that selects the backend.
pub(crate) const TO: &str = "x-to";
const GEMINI: &str = "/v1beta/models/gemini-2.5-flash";

/// The golden directory, its endpoint, and two backends: one in the client's dialect, and the one it was recorded for.
#[rustfmt::skip]
const DIRECTORIES: [(&str, &str, [&str; 2]); 12] = [
    ("chat_to_anthropic",     "/v1/chat/completions", ["openai",    "claude"]),
    ("chat_to_converse",      "/v1/chat/completions", ["openai",    "bedrock"]),
    ("chat_to_gemini",        "/v1/chat/completions", ["openai",    "flash"]),
    ("gemini_to_anthropic",   GEMINI,                 ["gemini",    "claude"]),
    ("gemini_to_openai",      GEMINI,                 ["gemini",    "gpt"]),
    ("messages_to_converse",  "/v1/messages",         ["anthropic", "bedrock"]),
    ("messages_to_gemini",    "/v1/messages",         ["anthropic", "flash"]),
    ("messages_to_openai",    "/v1/messages",         ["anthropic", "gpt"]),
    ("responses_to_anthropic", "/v1/responses",       ["openai",    "claude"]),
    ("responses_to_converse", "/v1/responses",        ["openai",    "bedrock"]),
    ("responses_to_gemini",   "/v1/responses",        ["openai",    "flash"]),
    ("responses_to_openai",   "/v1/responses",        ["openai",    "gpt"]),
];

/// A name and a request.
pub(crate) type Recorded = (String, TestRequest);

/// All requests, with and without streaming where supported, for each backend that serves them.
pub(crate) fn all() -> Vec<Recorded> {
    let mut all = Vec::new();
    for (directory, path, backends) in DIRECTORIES {
        for (name, body) in golden(directory) {
            for backend in backends {
                all.extend(both_ways(path, &body).map(|request| (name.clone(), request.header(TO, backend))));
            }
        }
    }
    for (name, body) in golden("embeddings") {
        let request = TestRequest::post("/v1/embeddings", body);
        for backend in ["openai", name.rsplit('/').next().unwrap()] {
            all.push((name.clone(), request.clone().header(TO, backend)));
        }
    }
    all.extend(others());
    all
}

fn golden(directory: &str) -> Vec<(String, String)> {
    let directory_path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../api/testdata").join(directory);
    let cases = std::fs::read_dir(directory_path).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = cases
        .filter_map(|case| {
            let body = std::fs::read_to_string(case.join("client.json")).ok()?;
            Some((format!("{directory}/{}", case.file_name()?.to_str()?), body))
        })
        .collect();
    found.sort();
    found
}

/// The request with and without streaming.
fn both_ways(path: &str, body: &str) -> [TestRequest; 2] {
    if path == GEMINI {
        return ["generateContent", "streamGenerateContent?alt=sse"]
            .map(|verb| TestRequest::post(&format!("{path}:{verb}"), body.to_owned()));
    }
    let recorded = TestRequest::post(path, body.to_owned()).header("anthropic-version", "2023-06-01");
    let was_streamed = serde_json::from_str::<Value>(body).unwrap()["stream"] == true;
    [recorded.clone(), recorded.with("stream", !was_streamed)]
}

/// Endpoints without golden files: one request each, and one as a stream where there is such a thing.
fn others() -> Vec<Recorded> {
    let post = |path: &str, to: &str, body: Value| TestRequest::post(path, body.to_string()).header(TO, to);
    let audio: &[u8] = &[7; 4_000];
    let transcription = [("model", "m"), ("language", "de")];
    let edit = [("model", "m"), ("prompt", "red"), ("n", "2")];
    let sent = |path, texts, file| form(path, texts, file).header(TO, "openai");
    let png: (&str, &[u8]) = ("image", b"\x89PNG\r\n\x1a\n and whatever follows");
    let once = json!({"model": "m", "prompt": "Once upon a time"});
    let image = json!({"model": "m", "prompt": "A red fish", "n": 2});
    let choice = json!({"type": "choice", "instructions": "What?", "criteria": {"fish": null, "bird": null}});
    let messages = json!([{"role": "user", "content": "How much is the fish?"}]);
    let parts = json!({"contents": [{"role": "user", "parts": [{"text": "How much?"}]}]});
    let all = [
        post("/v1/completions", "openai", once.clone()),
        post("/v1/completions", "openai", once).streamed(),
        post("/v1/images/generations", "openai", image.clone()),
        post("/v1/images/generations", "openai", image).streamed(),
        post("/v1/audio/speech", "openai", json!({"model": "m", "input": "How much?", "voice": "alloy"})),
        post("/v1/responses/input_tokens", "openai", json!({"model": "m", "input": "How much?"})),
        post("/v1/messages/count_tokens", "anthropic", json!({"model": "m", "messages": messages})),
        post(&format!("{GEMINI}:countTokens"), "gemini", parts),
        post("/cohere/v2/rerank", "cohere", json!({"model": "m", "query": "fish", "documents": ["a", "b"]})),
        post(
            "/typesafe/v1/systemone",
            "typesafe",
            json!({"model": "m", "state": "It swims.", "questions": {"what": choice}}),
        ),
        sent("/v1/audio/transcriptions", &transcription, ("file", audio)),
        sent("/v1/audio/translations", &transcription[..1], ("file", audio)),
        sent("/v1/images/edits", &edit, png),
        sent("/v1/images/variations", &edit[..1], png),
    ];
    all.into_iter().map(|request| (request.path.clone(), request)).collect()
}
