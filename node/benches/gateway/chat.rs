//! The benchmark's traffic: OpenAI chat completion requests and responses. The model name selects the upstream's
//! behaviour, because every proxy forwards it unchanged.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

/// Text chunks of a stream, before the finish, usage and `[DONE]` events.
pub(crate) const CHUNKS: usize = 20;

/// The API key of the requests that [`request`] builds.
pub(crate) const CLIENT_KEY: &str = "sk-bench-0123456789abcdef0123456789";

pub(crate) const KILOBYTE: usize = 1024;

/// A model name, which selects the upstream's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Model {
    /// A non-streamed response of about 250 bytes.
    Small,
    /// A non-streamed response of 64 KB.
    Large,
    /// A stream without pauses.
    Stream,
    /// A stream with a chunk every 10 ms.
    Paced10,
    /// A stream with a chunk every 50 ms, which is typical for interactive use.
    Paced50,
    /// A stream of ten seconds whose first chunk comes after one second, as in a coding agent's turn.
    Agent,
    /// One chunk, then nothing until the client disconnects.
    Idle,
    /// Like `Small`, in Anthropic's API.
    Message,
    /// Like `Stream`, in Anthropic's API.
    MessageStream,
}

impl Model {
    pub(crate) const ALL: [Self; 9] = [
        Self::Small,
        Self::Large,
        Self::Stream,
        Self::Paced10,
        Self::Paced50,
        Self::Agent,
        Self::Idle,
        Self::Message,
        Self::MessageStream,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Small => "bench-small",
            Self::Large => "bench-large",
            Self::Stream => "bench-stream",
            Self::Paced10 => "bench-paced-10",
            Self::Paced50 => "bench-paced-50",
            Self::Agent => "bench-agent",
            Self::Idle => "bench-idle",
            Self::Message => "bench-message",
            Self::MessageStream => "bench-message-stream",
        }
    }

    pub(crate) fn from_name(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|model| model.name().as_bytes() == name)
    }

    /// The interval between chunks.
    pub(crate) fn chunk_interval(self) -> Duration {
        match self {
            Self::Small | Self::Large | Self::Stream | Self::Idle | Self::Message | Self::MessageStream => {
                Duration::ZERO
            }
            Self::Paced10 => Duration::from_millis(10),
            Self::Paced50 => Duration::from_millis(50),
            Self::Agent => Duration::from_millis(475),
        }
    }

    /// The time from the end of the request to the response headers and the first chunk.
    pub(crate) fn first_chunk_delay(self) -> Duration {
        Duration::from_secs(u64::from(self == Self::Agent))
    }

    /// The time from the end of the request to the last chunk.
    pub(crate) fn duration(self) -> Duration {
        self.first_chunk_delay()
            + self.chunk_interval() * u32::try_from(CHUNKS - 1).expect("a stream has few chunks")
    }

    pub(crate) fn streams(self) -> bool {
        !matches!(self, Self::Small | Self::Large | Self::Message)
    }

    pub(crate) fn is_anthropic(self) -> bool {
        matches!(self, Self::Message | Self::MessageStream)
    }
}

/// Builds an HTTP request for a proxy at `address`, with a body of about `kilobytes` KB. It has the headers that an SDK
/// sends and fields that must be forwarded unchanged. A streaming request asks for usage, as a metering gateway would.
pub(crate) fn request(address: SocketAddr, model: Model, kilobytes: usize) -> Vec<u8> {
    let options =
        if model.streams() { "\"stream\":true,\"stream_options\":{\"include_usage\":true}," } else { "" };
    let start = format!(
        "{{\"model\":\"{}\",{options}\"temperature\":0.2,\"messages\":[{{\"role\":\"system\",\"content\":\
         \"Answer briefly.\"}},{{\"role\":\"user\",\"content\":\"",
        model.name()
    );
    let end = "\"}],\"user\":\"bench\"}";
    let filler_bytes = (kilobytes * KILOBYTE).saturating_sub(start.len() + end.len());
    let body = format!("{start}{}{end}", prose(filler_bytes));
    [head(address, ("/v1/chat/completions", CLIENT_KEY), body.len()), body.into_bytes()].concat()
}

/// The request line and the headers of a request to `path` with an API key.
pub(crate) fn head(address: SocketAddr, (path, key): (&str, &str), body_bytes: usize) -> Vec<u8> {
    format!(
        "POST {path} HTTP/1.1\r\nhost: {address}\r\naccept: application/json\r\n\
         user-agent: tollgate-bench\r\nauthorization: Bearer {key}\r\n\
         content-type: application/json\r\ncontent-length: {body_bytes}\r\n\r\n"
    )
    .into_bytes()
}

/// A complete, non-streamed HTTP response.
pub(crate) fn response(model: Model) -> Vec<u8> {
    let body = response_body(model);
    format!(
        "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}

/// The response body, which a proxy must not change.
pub(crate) fn response_body(model: Model) -> String {
    if model.is_anthropic() {
        return crate::messages::BODY.to_owned();
    }
    let content = if model == Model::Large { prose(64 * KILOBYTE) } else { "Hello.".to_owned() };
    format!(
        "{{\"id\":\"chatcmpl-bench\",\"object\":\"chat.completion\",\"created\":1700000000,\"model\":\"bench\",\
         \"choices\":[{{\"index\":0,\"message\":{{\"role\":\"assistant\",\"content\":\"{content}\"}},\
         \"finish_reason\":\"stop\"}}],{USAGE}}}"
    )
}

const USAGE: &str = "\"usage\":{\"prompt_tokens\":10,\"completion_tokens\":20,\"total_tokens\":30}";

/// The status line and headers of a streamed response.
pub(crate) const STREAM_HEAD: &[u8] =
    b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ncache-control: no-cache\r\n\
      transfer-encoding: chunked\r\n\r\n";

/// Appends one event as an HTTP chunk. The event's text is the current time. It ends like a clause, because
/// a Guardrail holds a number or a word until the next event shows where it ends.
pub(crate) fn push_event(out: &mut Vec<u8>) {
    let event = format!(
        "data: {{{EVENT_START},\"choices\":[{{\"index\":0,\"delta\":{{\"role\":\"assistant\",\"content\":\"{} us, \"}},\
         \"finish_reason\":null}}]}}\n\n",
        now_us()
    );
    push_chunk(out, event.as_bytes());
}

/// Appends the finish, usage and `[DONE]` events and the end of the body.
pub(crate) fn push_end(out: &mut Vec<u8>) {
    let finish = format!(
        "data: {{{EVENT_START},\"choices\":[{{\"index\":0,\"delta\":{{}},\"finish_reason\":\"stop\"}}]}}\n\n"
    );
    push_chunk(out, finish.as_bytes());
    let usage = format!("data: {{{EVENT_START},\"choices\":[],{USAGE}}}\n\n");
    push_chunk(out, usage.as_bytes());
    push_chunk(out, b"data: [DONE]\n\n");
    out.extend_from_slice(b"0\r\n\r\n");
}

const EVENT_START: &str = "\"id\":\"chatcmpl-bench\",\"object\":\"chat.completion.chunk\",\"created\":1700000000,\"model\":\"bench\"";

pub(crate) fn push_chunk(out: &mut Vec<u8>, data: &[u8]) {
    out.extend_from_slice(format!("{:x}\r\n", data.len()).as_bytes());
    out.extend_from_slice(data);
    out.extend_from_slice(b"\r\n");
}

/// Returns the time at which a text event was sent, or `None` for other events.
pub(crate) fn sent_us(event: &[u8]) -> Option<u64> {
    let after = |mark: &[u8]| Some(super::http1::find(event, mark)? + mark.len());
    let at = after(b"\"content\":\"").or_else(|| after(b"\"text\":\""))?;
    let digits = event[at..].split(|byte| *byte == b' ').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Whether this is the last event of a stream, in OpenAI's or Anthropic's format.
pub(crate) fn is_end(event: &[u8]) -> bool {
    event == b"data: [DONE]" || event.starts_with(b"event: message_stop")
}

/// The wall-clock time in microseconds. Both ends run on one machine, and `Instant` cannot be compared between
/// processes.
pub(crate) fn now_us() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(u64::MAX)
}

/// Filler text with JSON escapes, which are common in real prompts.
pub(crate) fn prose(length: usize) -> String {
    const LINE: &str = "The quick brown fox said \\\"how do you do\\\" to the lazy dog, and went on.\\n";
    let mut text = LINE.repeat(length / LINE.len());
    text.extend(std::iter::repeat_n('.', length - text.len()));
    text
}
