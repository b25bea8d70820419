//! Generates `api/FEATURES.md`, which lists the request and response features that each dialect pair supports.
//!
//! Each cell is computed: a request that uses one feature is translated, and the result is decoded to check
//! whether the feature is still present. `UPDATE_GOLDEN=1` regenerates the file; review the diff.
#![expect(clippy::disallowed_methods, reason = "the table is a file")]

use std::fmt::Write as _;
use std::path::Path;

use super::feature_probes::{CLIENTS, Client, Probe, REQUESTS, RESPONSES, UPSTREAMS, Upstream};
use super::golden_test::apply_rules;
use super::random::SeededRng;
use super::roundtrip_test::{collected, streamed};
use super::{ChatFields, EncodeTarget};
use crate::canonical::{Event, Reply, Retained};
use crate::endpoint::Schema;
use crate::model_rules::ModelRules;

const INTRODUCTION: &str = "\
# Translation support

The `api` tests generate this file by running the translation. To update it, run `UPDATE_GOLDEN=1 cargo test -p tollgate-api features`.
If the client and the backend use the same dialect, everything passes through unchanged.

- **translated**: it arrives in the receiver's format
- **dropped**: omitted, because it is a hint or the backend's API rejects it; [a response header](../deploy/docs/endpoints.md#dropped-fields) names it
- **refused**: the client gets a 422 error that names the field
- **–**: the client's dialect does not have the feature

Messages and Cohere responses have no image type, so a generated image is returned as Markdown text with a data URL.
Images are read from Gemini, Responses and chat backends. For other backends, the row shows only that such text is preserved.
[Endpoints](../deploy/docs/endpoints.md) has the rules that depend on the model.

";

#[test]
fn features_table_is_up_to_date() {
    let mut text = INTRODUCTION.to_owned();
    for client in &CLIENTS {
        let upstreams: Vec<&Upstream> =
            UPSTREAMS.iter().filter(|upstream| !std::ptr::eq(upstream.codec, client.codec)).collect();
        write!(text, "## {}\n\n", client.name).unwrap();
        heading(&mut text, "request feature", "to", &upstreams);
        for probe in &REQUESTS {
            let cells = upstreams.iter().map(|upstream| request_cell(client, upstream, probe));
            row(&mut text, probe.feature, cells);
        }
        text.push('\n');
        heading(&mut text, "response feature", "from", &upstreams);
        for (what, reply, is_there) in RESPONSES {
            let reply = reply();
            row(
                &mut text,
                what,
                upstreams.iter().map(|upstream| response_cell(client, upstream, &reply, is_there)),
            );
        }
        text.push('\n');
    }
    let text = text.trim_end().to_owned() + "\n";
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("FEATURES.md");
    if std::env::var("UPDATE_GOLDEN").is_ok() {
        std::fs::write(path, text).unwrap();
        return;
    }
    assert_eq!(text, std::fs::read_to_string(path).unwrap());
}

fn heading(text: &mut String, first: &str, way: &str, upstreams: &[&Upstream]) {
    row(text, first, upstreams.iter().map(|upstream| format!("{way} {}", upstream.name)));
    row(text, "---", upstreams.iter().map(|_| "---".to_owned()));
}

fn row(text: &mut String, first: &str, cells: impl Iterator<Item = String>) {
    let cells: Vec<String> = cells.collect();
    writeln!(text, "| {first} | {} |", cells.join(" | ")).unwrap();
}

/// Returns the table cell for one request feature of `client`.
fn request_cell(client: &Client, upstream: &Upstream, probe: &Probe) -> String {
    let members = probe.samples[client.index];
    if members.is_empty() {
        return "–".to_owned();
    }
    let body = if members.contains(client.conversation_key) {
        format!(r#"{{"model":"m",{members}}}"#)
    } else {
        format!(r#"{{"model":"m",{members},{}}}"#, client.default_conversation)
    };
    let target = EncodeTarget {
        model: upstream.model,
        rules: ModelRules::built_in(Schema::OpenAi, upstream.model),
        output_cap: None,
        model_max_output: None,
        fields: ChatFields::OPENAI,
        capacity: 0,
    };
    let mut applies_stop = false;
    let sent = (client.codec.decode_request)(body.as_bytes()).and_then(|mut request| {
        apply_rules(&mut request, upstream.codec, &target)?;
        applies_stop = !request.retained.stop_sequences.is_empty();
        (upstream.codec.encode_request)(&request, &target)
    });
    match sent {
        Ok(_) if applies_stop => "applied by the gateway".to_owned(),
        // Gemini clients may not ask for several candidates, so this request cannot be decoded.
        Ok(sent) if String::from_utf8_lossy(&sent).contains(r#""candidateCount":2"#) => {
            "translated".to_owned()
        }
        Ok(sent) => {
            let read = (upstream.codec.decode_request)(&sent).unwrap_or_else(|error| {
                panic!("{} to {}: {error} in {}", client.name, upstream.name, String::from_utf8_lossy(&sent))
            });
            if (probe.is_present)(&read) { "translated" } else { "dropped" }.to_owned()
        }
        Err(error) => {
            let field = error.param.unwrap_or_else(|| panic!("{}: {}", probe.feature, error.message));
            assert!(
                !error.message.contains("missing"),
                "the probe is not a valid request: {}",
                error.message
            );
            format!("refused: `{field}`")
        }
    }
}

/// Returns the table cell for one response feature, checked with and without streaming.
fn response_cell(
    client: &Client,
    upstream: &Upstream,
    reply: &Reply,
    is_there: fn(&Reply) -> bool,
) -> String {
    let retained = Retained::default();
    let sent = (upstream.codec.encode_reply)(reply, &retained);
    let read = (upstream.codec.decode_reply)(&sent).unwrap();
    let whole = (client.codec.decode_reply)(&(client.codec.encode_reply)(&read, &retained)).unwrap();
    let events = streamed(reply, &[upstream.codec, client.codec], &mut SeededRng::new(1));
    let streamed = collected(&events);
    assert!(!events.iter().any(|event| matches!(event, Event::Failed(_))));
    match (is_there(&whole), is_there(&streamed)) {
        (true, true) => "translated",
        (true, false) => "translated, except in streams",
        (false, true) => "in streams only",
        (false, false) => "dropped",
    }
    .to_owned()
}
