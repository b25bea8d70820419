//! A builder for client requests.

use http::Method;
use hyper::body::Bytes;
use serde_json::{Value, json};

/// A request that a test sends.
#[derive(Clone, Debug)]
pub struct TestRequest {
    pub method: Method,
    pub path: String,
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

impl TestRequest {
    pub fn get(path: &str) -> Self {
        Self { method: Method::GET, path: path.to_owned(), headers: Vec::new(), body: Bytes::new() }
    }

    pub fn post(path: &str, body: impl Into<Bytes>) -> Self {
        Self { method: Method::POST, body: body.into(), ..Self::get(path) }
            .header("content-type", "application/json")
    }

    /// An OpenAI Chat Completions request.
    pub fn chat(model: &str) -> Self {
        let body =
            json!({"model": model, "messages": [{"role": "user", "content": "How much is the fish?"}]});
        Self::post("/v1/chat/completions", body.to_string())
    }

    /// An OpenAI Responses request.
    pub fn responses(model: &str) -> Self {
        let body = json!({"model": model, "input": "How much is the fish?"});
        Self::post("/v1/responses", body.to_string())
    }

    /// An Anthropic Messages request.
    pub fn messages(model: &str) -> Self {
        let body = json!({
            "model": model, "max_tokens": 64, "messages": [{"role": "user", "content": "How much is the fish?"}],
        });
        Self::post("/v1/messages", body.to_string()).header("anthropic-version", "2023-06-01")
    }

    /// Sets a field of the JSON body.
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        let mut body: Value = serde_json::from_slice(&self.body).unwrap();
        body[field] = value.into();
        self.body = body.to_string().into();
        self
    }

    pub fn streamed(self) -> Self {
        self.with("stream", true)
    }

    /// Asks for usage in an OpenAI stream.
    pub fn include_usage(self) -> Self {
        self.with("stream_options", json!({"include_usage": true}))
    }

    /// Sets a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.retain(|(known, _)| !known.eq_ignore_ascii_case(name));
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the mock provider's failure script for this request only, whichever backend receives it.
    pub fn simulate(self, script: &str) -> Self {
        self.header("x-simulate", script)
    }
}

/// A multipart form with text fields followed by one file.
pub fn form(path: &str, texts: &[(&str, &str)], file: (&str, &[u8])) -> TestRequest {
    let mut body = Vec::new();
    let mut part = |head: &str, value: &[u8]| {
        body.extend_from_slice(
            format!("--b0undary\r\nContent-Disposition: form-data; {head}\r\n\r\n").as_bytes(),
        );
        body.extend_from_slice(value);
        body.extend_from_slice(b"\r\n");
    };
    for (name, text) in texts {
        part(&format!("name=\"{name}\""), text.as_bytes());
    }
    part(&format!("name=\"{}\"; filename=\"f\"", file.0), file.1);
    body.extend_from_slice(b"--b0undary--\r\n");
    TestRequest::post(path, body).header("content-type", "multipart/form-data; boundary=b0undary")
}
