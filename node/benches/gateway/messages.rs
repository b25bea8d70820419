//! The benchmark's traffic in Anthropic's Messages API, which is the API that LiteLLM serves in Rust.

use std::net::SocketAddr;

use crate::chat::{self, CLIENT_KEY, KILOBYTE, Model};

/// A response that is not streamed.
pub(crate) const BODY: &str = r#"{"id":"msg_bench","type":"message","role":"assistant","model":"bench","content":[{"type":"text","text":"Hello."}],"stop_reason":"end_turn","stop_sequence":null,"usage":{"input_tokens":10,"output_tokens":20}}"#;

/// Builds an HTTP request to `path`, with a body of about `kilobytes` KB.
pub(crate) fn request(address: SocketAddr, path: &str, model: Model, kilobytes: usize) -> Vec<u8> {
    let start = format!(
        r#"{{"model":"{}","max_tokens":100,"stream":{},"system":"Answer briefly.","messages":[{{"role":"user","content":""#,
        model.name(),
        model.streams()
    );
    let end = r#""}]}"#;
    let body = format!(
        "{start}{}{end}",
        chat::prose((kilobytes * KILOBYTE).saturating_sub(start.len() + end.len()))
    );
    let mut request = chat::head(address, (path, CLIENT_KEY), body.len());
    request.truncate(request.len() - "\r\n".len());
    request.extend_from_slice(b"anthropic-version: 2023-06-01\r\n\r\n");
    request.extend_from_slice(body.as_bytes());
    request
}

/// Appends the events that precede the text.
pub(crate) fn push_start(out: &mut Vec<u8>) {
    let message = r#","message":{"id":"msg_bench","type":"message","role":"assistant","model":"bench","content":[],"usage":{"input_tokens":10,"output_tokens":1}}"#;
    push(out, "message_start", message);
    push(out, "content_block_start", r#","index":0,"content_block":{"type":"text","text":""}"#);
}

/// Appends one event, whose text is the current time.
pub(crate) fn push_event(out: &mut Vec<u8>) {
    let delta = format!(r#","index":0,"delta":{{"type":"text_delta","text":"{} us, "}}"#, chat::now_us());
    push(out, "content_block_delta", &delta);
}

/// Appends the events that follow the text, and the end of the body.
pub(crate) fn push_end(out: &mut Vec<u8>) {
    push(out, "content_block_stop", r#","index":0"#);
    push(out, "message_delta", r#","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":20}"#);
    push(out, "message_stop", "");
    out.extend_from_slice(b"0\r\n\r\n");
}

fn push(out: &mut Vec<u8>, kind: &str, fields: &str) {
    chat::push_chunk(out, format!("event: {kind}\ndata: {{\"type\":\"{kind}\"{fields}}}\n\n").as_bytes());
}
