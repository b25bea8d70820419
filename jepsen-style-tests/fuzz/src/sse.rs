//! The fuzz target for server-sent events.
//!
//! The gateway's event splitter must agree with a naive implementation of the standard. The input is then also read as
//! a provider's streamed response.

use tollgate_api::sse::Splitter;

use crate::{responses, samples};

pub(crate) fn samples() -> Vec<Vec<u8>> {
    samples::golden().streams.into_iter().map(String::into_bytes).collect()
}

pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    if let Ok(text) = std::str::from_utf8(input) {
        assert_eq!(data_from_splitter(input), data_by_the_standard(text));
    }
    responses::check(variant, "text/event-stream", input)
}

/// The data of each event that has any.
fn data_from_splitter(stream: &[u8]) -> Vec<String> {
    let mut splitter = Splitter::new();
    let mut events = Vec::new();
    for chunk in responses::chunks(stream) {
        let mut at = 0;
        while let Some(event) = splitter.next(chunk, &mut at).expect("the event is below the limit") {
            events.push(String::from_utf8_lossy(&event.data).into_owned());
        }
    }
    events.retain(|data| !data.is_empty());
    events
}

/// The same, by the WHATWG HTML standard, section 9.2.6.
fn data_by_the_standard(stream: &str) -> Vec<String> {
    let stream = stream.strip_prefix('\u{feff}').unwrap_or(stream).replace("\r\n", "\n").replace('\r', "\n");
    let complete_lines = stream.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    let mut events = Vec::new();
    let mut data_lines = Vec::new();
    for line in complete_lines {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        if line.is_empty() {
            events.push(std::mem::take(&mut data_lines).join("\n"));
        } else if field == "data" {
            data_lines.push(value.strip_prefix(' ').unwrap_or(value));
        }
    }
    events.retain(|data| !data.is_empty());
    events
}
