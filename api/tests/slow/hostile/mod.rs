//! Fuzz tests: no input causes a panic or unbounded memory use, and chunk boundaries never change a stream's output.
//!
//! The golden files in `testdata` are mutated by byte and by structure and fed to every parser through the public API:
//! each endpoint with each schema, for requests, non-streaming responses, and streams in both framings.
//!
//! A few seconds of deterministic rounds run with the other tests. To run more:
//!
//! ```sh
//! TOLLGATE_FUZZ_ROUNDS=1000000 cargo test -p tollgate-api --release --test slow hostile::
//! TOLLGATE_FUZZ_ROUNDS=1234..1235 cargo test --profile slow -p tollgate-api --test slow hostile::    # one round that failed
//! ```
#![expect(clippy::disallowed_methods, reason = "golden data are files, and a variable says how long to try")]

mod corpus;
mod exchanges;
mod messages;
mod mutate;
mod repetition;

use std::alloc::System;
use std::ops::Range;

use bytes::Bytes;
use cap::Cap;
use http::{HeaderMap, StatusCode};
use serde::de::IgnoredAny;
use tollgate_api::bound::{ImageRule, bound};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::{UpstreamRequest, prepare};
use tollgate_api::peek::{Peek, peek};

use corpus::Corpus;
use exchanges::{frames, read};
use mutate::SeededRng;

#[global_allocator]
static MEMORY: Cap<System> = Cap::new(System, usize::MAX);

/// The parsers accept 64 MiB responses and 8 MiB events, held as chunks and then joined. More than this counts as
/// unbounded.
const MAX_MEMORY_BYTES: usize = 400 * 1024 * 1024;
const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");
/// The default number of rounds.
const ROUNDS: u64 = 300;

/// Returns the rounds to run. Each round's number is its seed.
fn rounds() -> Range<u64> {
    let Ok(setting) = std::env::var("TOLLGATE_FUZZ_ROUNDS") else { return 0..ROUNDS };
    let number = |text: &str| {
        text.parse().unwrap_or_else(|_| panic!("TOLLGATE_FUZZ_ROUNDS is N or N..M, not {setting}"))
    };
    setting.split_once("..").map_or_else(|| 0..number(&setting), |(from, to)| number(from)..number(to))
}

/// Runs every round and prints the failing round on panic.
fn run_rounds(what: &str, mut round: impl FnMut(&mut SeededRng)) {
    struct PanicReporter<'a>(&'a str, u64);
    impl Drop for PanicReporter<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("{}: TOLLGATE_FUZZ_ROUNDS={}..{} reruns this round", self.0, self.1, self.1 + 1);
            }
        }
    }
    for seed in rounds() {
        let _reporter = PanicReporter(what, seed);
        round(&mut SeededRng(seed));
    }
    assert!(MEMORY.max_allocated() < MAX_MEMORY_BYTES, "{what}: {} bytes at once", MEMORY.max_allocated());
}

#[test]
fn requests() {
    let corpus = Corpus::read(TESTDATA);
    let edits =
        BodyEdits::new(vec![("user".to_owned(), "\"x\"".to_owned())], vec!["model".to_owned()]).unwrap();
    let none = BodyEdits::default();
    run_rounds("requests", |rng| {
        let body = rng.pick(&corpus.requests).clone();
        let other = rng.pick(&corpus.requests).clone();
        let body = mutate::structure(rng, &body);
        let body = Bytes::from(if rng.below(2) == 0 { mutate::bytes(rng, &body, &other) } else { body });
        for endpoint in Endpoint::ALL {
            let named = Peek { written_model: "m".to_owned(), stream: true, ..Peek::default() };
            let peeked = peek(endpoint, &body);
            // `peek` must reject invalid JSON.
            assert!(peeked.is_err() || serde_json::from_slice::<IgnoredAny>(&body).is_ok(), "{endpoint:?}");
            let _bounded = bound(endpoint, &body, ImageRule::UNKNOWN);
            let schema = *rng.pick(&Schema::ALL);
            let (edits, cap) = if rng.below(2) == 0 { (&edits, Some(7)) } else { (&none, None) };
            let target = exchanges::target(schema, edits, cap);
            let sent = prepare(endpoint, &HeaderMap::new(), &body, &peeked.unwrap_or(named), &target);
            if let Ok(UpstreamRequest { body: sent, .. }) = sent
                && serde_json::from_slice::<serde_json::Value>(&body).is_ok()
            {
                let sent = sent.concat();
                let read = serde_json::from_slice::<serde_json::Value>(&sent);
                assert!(read.is_ok(), "{endpoint:?} to {schema:?}: {}", String::from_utf8_lossy(&sent));
            }
        }
    });
}

/// Small values take more memory parsed than as text, so only a limited number may be held at once.
#[test]
fn long_lists_of_small_values_use_bounded_memory() {
    const BODY_BYTES: usize = 16 << 20;
    let none = BodyEdits::default();
    for (endpoint, list) in [
        (Endpoint::ChatCompletions, "messages"),
        (Endpoint::Messages, "messages"),
        (Endpoint::Responses, "input"),
    ] {
        for one in ["{}", "0", "[]", r#"{"a":{}}"#] {
            let several = [one, ","].concat().repeat(BODY_BYTES / (one.len() + 1));
            let body = Bytes::from(format!(r#"{{"model":"m","max_tokens":9,"{list}":[{several}{one}]}}"#));
            let peeked = peek(endpoint, &body).unwrap();
            let target = exchanges::target(Schema::AwsBedrock, &none, None);
            let before = MEMORY.max_allocated();
            assert!(prepare(endpoint, &HeaderMap::new(), &body, &peeked, &target).is_err(), "{one}");
            let more = MEMORY.max_allocated() - before;
            assert!(more < 4 * BODY_BYTES, "{endpoint:?}: {more} bytes more for a list of {one}");
        }
    }
}

#[test]
fn whole_answers() {
    let corpus = Corpus::read(TESTDATA);
    let exchanges = exchanges::all();
    run_rounds("whole_answers", |rng| {
        let body = rng.pick(&corpus.replies).clone();
        let other = rng.pick(&corpus.replies).clone();
        let body = mutate::structure(rng, &body);
        let body = if rng.below(2) == 0 { mutate::bytes(rng, &body, &other) } else { body };
        for (endpoint, schema, replies) in &exchanges {
            let whole = read(replies, "application/json", [Bytes::from(body.clone())]);
            assert!(whole.text.len() <= 64 * body.len() + 4_096, "{endpoint:?} from {schema:?}");
            let refused = replies.error(StatusCode::BAD_REQUEST, Bytes::from(body.clone()), "id");
            assert!(!refused.is_empty());
        }
    });
}

#[test]
fn streams() {
    let corpus = Corpus::read(TESTDATA);
    let exchanges = exchanges::all();
    run_rounds("streams", |rng| {
        let stream = rng.pick(&corpus.streams);
        let other = rng.pick(&corpus.streams).as_bytes();
        let framed = rng.below(4) == 0;
        let mut body =
            if rng.below(4) == 0 { stream.clone().into_bytes() } else { mutate::events(rng, stream) };
        if framed {
            body = frames(&String::from_utf8(body).unwrap());
        }
        if rng.below(3) == 0 {
            body = mutate::bytes(rng, &body, other);
        }
        let content_type = if framed { "application/vnd.amazon.eventstream" } else { "text/event-stream" };
        let body = Bytes::from(body);
        let chunks = random_chunks(rng, &body);
        for _ in 0..8 {
            let (endpoint, schema, replies) = rng.pick(&exchanges);
            let whole = read(replies, content_type, [body.clone()]);
            let chunked = read(replies, content_type, chunks.iter().cloned());
            let shown = || {
                format!("{endpoint:?} from {schema:?}, {content_type}: {}", String::from_utf8_lossy(&body))
            };
            assert_eq!(whole, chunked, "{}", shown());
            assert!(whole.text.len() <= 64 * body.len() + 4_096, "{}", shown());
        }
    });
}

/// Splits `body` into single bytes or chunks of random length.
fn random_chunks(rng: &mut SeededRng, body: &Bytes) -> Vec<Bytes> {
    let longest = if rng.below(3) == 0 { 1 } else { 1 + rng.below(400) };
    let mut chunks = Vec::new();
    let mut at = 0;
    while at < body.len() {
        let end = (at + 1 + rng.below(longest)).min(body.len());
        chunks.push(body.slice(at..end));
        at = end;
    }
    chunks
}

#[test]
fn endless_response_uses_bounded_memory() {
    let chunk = Bytes::from(vec![b'a'; 1024 * 1024]);
    for (endpoint, schema, replies) in exchanges::all() {
        for content_type in ["text/event-stream", "application/vnd.amazon.eventstream", "application/json"] {
            let mut reply = replies.begin_as(content_type);
            let mut out = Vec::new();
            let mut kept = 0;
            for _ in 0..80 {
                if reply.feed(chunk.clone(), &mut out).is_err() {
                    break;
                }
                kept += chunk.len() - out.drain(..).map(|bytes: Bytes| bytes.len()).sum::<usize>();
            }
            assert!(kept <= 65 * 1024 * 1024, "{endpoint:?} from {schema:?}, {content_type}: {kept}");
        }
    }
    assert!(MEMORY.max_allocated() < MAX_MEMORY_BYTES, "{} bytes at once", MEMORY.max_allocated());
}
