//! Checks that time and memory grow linearly with a request's body, and that `parsed_bytes` bounds the memory.
//!
//! A test takes a small request from `requests`, and grows it to two sizes with `shapes`. A [`Meter`] runs each *step*,
//! a function that reads the body, and counts its work instead of timing it: the bytes that the JSON scanner visits,
//! and allocations. A step fails if its work grows faster than the body, or if its peak memory exceeds its limit.
//!
//! A step is *charged* if the node reserves `parsed_bytes` of its memory limit before running it. Any other step may
//! take only a little more than the body's size.

mod requests;
mod shapes;

use std::cell::LazyCell;
use std::hint::black_box;

use bytes::Bytes;
use http::HeaderMap;

use crate::bound::{ImageRule, bound_peeked};
use crate::dialects::random::SeededRng;
use crate::dropped::Dropped;
use crate::edit::BodyEdits;
use crate::endpoint::{Dialect, Endpoint, Schema};
use crate::exchange::{self, Adapter, Additions, ApiSupport, Project, Target};
use crate::json::parsed_bytes;
use crate::mcp::Message;
use crate::objects::{batches, fields, items, names, session};
use crate::peek::{PathParams, Peek, peek, peek_by_content_type, peek_gemini};
use crate::scan;
use requests::MODEL_REQUESTS;
use shapes::{Place, SHAPES, Shape};

/// The bytes that a change adds to the smaller request. The larger one gets four times as many.
const SMALL_BYTES: usize = 8 * 1024;
/// Linear work grows 4 times and quadratic work 16 times. The margin allows for lists that double their capacity.
const MAX_GROWTH: u64 = 6;
/// The bytes visited, allocations and bytes allocated, per byte of the body, that are acceptable however fast they
/// grew. Quadratic steps take many times more.
const CHEAP_WORK: [u64; 3] = [32, 1, 64];
const SEEDS: u64 = 100;

/// The upstreams to prepare requests for: one for each upstream format, and for each repair of a request that passes
/// through.
const TARGETS: [(Schema, &str, ApiSupport); 9] = [
    (Schema::OpenAi, "gpt-4o", ApiSupport::Responses),
    (Schema::OpenAi, "gpt-5-pro", ApiSupport::Responses),
    (Schema::OpenAi, "gemini-3-pro", ApiSupport::ChatOnly),
    (Schema::OpenAi, "deepseek-v4", ApiSupport::ChatOnly),
    (Schema::Anthropic, "claude-sonnet-4-5", ApiSupport::Responses),
    (Schema::AwsAnthropic, "anthropic.claude-sonnet-4-5", ApiSupport::Responses),
    (Schema::AwsBedrock, "anthropic.claude-sonnet-4-5", ApiSupport::Responses),
    (Schema::GcpVertexAi, "gemini-3-pro", ApiSupport::Responses),
    (Schema::Cohere, "command-a", ApiSupport::Responses),
];

/// The work of the steps that read one body.
struct Meter {
    body: Bytes,
    /// The peak memory allowed for a charged step.
    charged_bytes: usize,
    /// The peak memory allowed for any other step.
    uncharged_bytes: usize,
    steps: Vec<Step>,
}

/// The measurements of one step on one body.
struct Step {
    name: String,
    body_bytes: u64,
    /// Bytes visited, allocations, and bytes allocated.
    work: [u64; 3],
    peak_bytes: u64,
    max_bytes: u64,
}

impl Step {
    fn grew_too_fast(&self, before: &Self) -> bool {
        (0..self.work.len()).any(|kind| self.work[kind] > MAX_GROWTH * before.work[kind])
    }

    fn is_cheap(&self) -> bool {
        self.work.iter().zip(CHEAP_WORK).all(|(work, per_byte)| *work <= per_byte * self.body_bytes)
    }
}

impl Meter {
    fn new(body: String) -> Self {
        let charged_bytes = parsed_bytes(body.as_bytes());
        let uncharged_bytes = body.len() * 3 / 2 + 32 * 1024;
        // The first clone of `Bytes` allocates, so it is made here, outside of the measured steps.
        Self { body: Bytes::from(body).clone(), charged_bytes, uncharged_bytes, steps: Vec::new() }
    }

    fn measure<T>(&mut self, name: &str, max_bytes: usize, step: impl FnOnce(&Bytes) -> T) {
        let before = scan::visited_bytes();
        let heap = allocation_counter::measure(|| drop(black_box(step(&self.body))));
        let work = [(scan::visited_bytes() - before) as u64, heap.count_total, heap.bytes_total];
        let body_bytes = self.body.len() as u64;
        let max_bytes = max_bytes as u64;
        self.steps.push(Step {
            name: name.to_owned(),
            body_bytes,
            work,
            peak_bytes: heap.bytes_max,
            max_bytes,
        });
    }

    fn uncharged<T>(&mut self, name: &str, step: impl FnOnce(&Bytes) -> T) {
        self.measure(name, self.uncharged_bytes, step);
    }

    fn charged<T>(&mut self, name: &str, step: impl FnOnce(&Bytes) -> T) {
        self.measure(name, self.charged_bytes, step);
    }

    fn model_request(&mut self, endpoint: Endpoint) {
        self.uncharged("peek", |body| peek_any(endpoint, body));
        self.charged("Value", |body| serde_json::from_slice::<serde_json::Value>(body));
        let Some(peeked) = peek_any(endpoint, &self.body) else { return };
        // The first 256 KiB of an image may be decoded.
        self.measure("bound", self.uncharged_bytes + self.body.len() / 2, |body| {
            bound_peeked(endpoint, &peeked, body, ImageRule::UNKNOWN)
        });
        self.uncharged("session", |body| session::hash("c", endpoint, &HeaderMap::new(), body));
        // These two keep up to 16,384 IDs of any body.
        self.measure("fields", self.uncharged_bytes + (3 << 20), |body| {
            fields::find_in_request(body).is_ok()
        });
        self.measure("references", self.uncharged_bytes + (1 << 20), items::references);
        let edits = BodyEdits::default();
        for target in targets(&edits) {
            let is_charged = exchange::needs_translation(endpoint, &peeked, &target);
            let max_bytes = if is_charged { self.charged_bytes } else { self.uncharged_bytes };
            let name = format!("prepare for {} at {}", target.model, target.schema.name());
            self.measure(&name, max_bytes, |body| {
                exchange::prepare(endpoint, &HeaderMap::new(), body, &peeked, &target)
            });
            // Each part repeats the settings, up to 2 MiB in total.
            self.measure("parts", self.charged_bytes + (2 << 20), |body| {
                exchange::subrequests(endpoint, body, &target)
            });
        }
    }

    fn other_request(&mut self) {
        self.uncharged("parse", |body| names::parse(body));
        self.uncharged("mark", |body| names::mark(body, "name", "p"));
        self.uncharged("mark_upload", |body| names::mark_upload(body, "p"));
        self.uncharged("line", |body| batches::request_of_line(Endpoint::Responses, body));
        self.uncharged("models", |body| batches::named_models(body));
        for dialect in [Dialect::OpenAi, Dialect::Anthropic, Dialect::Gemini] {
            // The positions of up to 100,000 requests.
            self.measure("batch", self.uncharged_bytes + (3 << 20), |body| batches::input(dialect, body));
        }
        self.charged("MCP", |body| Message::read(body));
        let batch = [b"[", &*self.body, b"]"].concat();
        self.charged("MCP batch", |_| Message::read_batch(&batch));
    }

    fn converse_request(&mut self) {
        for path in ["/model/claude/converse", "/model/other/converse"] {
            let adapter = Adapter::of_path(path).unwrap();
            let mut dropped = Dropped::default();
            self.charged(path, |body| adapter.request(&mut HeaderMap::new(), body.clone(), &mut dropped));
        }
    }
}

fn peek_any(endpoint: Endpoint, body: &[u8]) -> Option<Peek> {
    if endpoint.dialect() == Dialect::Gemini {
        return peek_gemini(&PathParams { model: "m".to_owned(), stream: false }, body).ok();
    }
    peek(endpoint, body).ok()
}

fn targets(edits: &BodyEdits) -> [Target<'_>; TARGETS.len()] {
    TARGETS.map(|(schema, model, api_support)| Target {
        schema,
        version: None,
        prefix: None,
        project: Some(Project { name: "p", region: "r" }),
        model,
        edits,
        output_cap: Some(1_500),
        model_max_output: None,
        rules: None,
        api_support,
        rejected_fields: Additions::default(),
        gathers: false,
    })
}

/// Runs `steps` on the body at two sizes, and describes each step that works or allocates too much.
fn violations(case: &str, body: impl Fn(usize) -> String, steps: impl Fn(&mut Meter)) -> Vec<String> {
    let run = |factor| {
        let mut meter = Meter::new(body(factor * SMALL_BYTES));
        steps(&mut meter);
        meter.steps
    };
    let small = run(1);
    let large = run(4);
    let mut found = Vec::new();
    // A linear step can jump once, when it changes its method at some size, such as when an index is full. Quadratic
    // work jumps at every size, so a third size confirms it.
    let larger = LazyCell::new(|| run(16));
    for (index, (before, step)) in small.iter().zip(&large).enumerate() {
        let Step { name, work, peak_bytes, max_bytes, .. } = step;
        if step.grew_too_fast(before)
            && larger.get(index).is_some_and(|next| next.grew_too_fast(step) && !next.is_cheap())
        {
            found.push(format!("{case}, {name}: the work grew from {:?} to {work:?}", before.work));
        }
        if peak_bytes > max_bytes {
            found.push(format!(
                "{case}, {name}: {peak_bytes} bytes at the peak, and the limit is {max_bytes}"
            ));
        }
    }
    found
}

/// The violations of `request` when it is grown by `changes`. `percent` scales both sizes, because the peak of a list
/// depends on when it last doubled.
fn violations_when_grown(
    request: &str,
    changes: &[(Place, Shape)],
    percent: u64,
    steps: impl Fn(&mut Meter),
) -> Vec<String> {
    let case: Vec<_> = changes.iter().map(|(place, shape)| format!("{} {shape:?}", place.path)).collect();
    violations(
        &case.join(" and "),
        |bytes| shapes::grow(request, changes, bytes * usize::try_from(percent).unwrap() / 100),
        steps,
    )
}

#[test]
fn the_requests_reach_every_encoder() {
    let edits = BodyEdits::default();
    let mut refused = Vec::new();
    for (endpoint, request) in &MODEL_REQUESTS[..requests::TRANSLATABLE_COUNT] {
        let body = Bytes::from(*request);
        let peeked = peek_any(*endpoint, request.as_bytes()).unwrap();
        for target in targets(&edits) {
            let error = exchange::prepare(*endpoint, &HeaderMap::new(), &body, &peeked, &target).err();
            refused
                .extend(error.map(|error| format!("{endpoint:?} for {}: {}", target.model, error.message)));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn randomly_grown_requests_take_linear_time_and_memory() {
    let mut found = Vec::new();
    for seed in 0..SEEDS {
        let rng = &mut SeededRng::new(seed);
        let (endpoint, model_request) = rng.pick(&MODEL_REQUESTS);
        let kind = rng.below(8);
        let (request, steps): (&str, &dyn Fn(&mut Meter)) = match kind {
            0 => (requests::OTHER, &Meter::other_request),
            1 => (requests::CONVERSE, &Meter::converse_request),
            _ => (model_request, &|meter| meter.model_request(endpoint)),
        };
        let places = shapes::places(request);
        let changes: Vec<_> = (0..=rng.below(2)).map(|_| (rng.pick(&places), rng.pick(&SHAPES))).collect();
        found.extend(
            violations_when_grown(request, &changes, 50 + rng.below(50), steps)
                .iter()
                .map(|text| format!("seed {seed}, {endpoint:?}: {text}")),
        );
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn known_worst_cases_take_linear_time_and_memory() {
    use Endpoint::{
        ChatCompletions, CohereChat, CountTokens, Embeddings, GenerateContent, Messages, Responses,
    };
    use Shape::{Long, LongName, Repeated, Wide};
    use requests::{CHAT, COHERE, EMBEDDINGS, EXTENSIONS, GEMINI, MESSAGES, RESPONSES};
    type Changes = &'static [(&'static str, Shape)];
    const LONG: Shape = Long("AAAA");
    #[rustfmt::skip]
    let rows: [(Endpoint, &str, Changes); 18] = [
        (ChatCompletions, EXTENSIONS, &[("/tools/0", Repeated)]),                        // each is added to the encoded list
        (ChatCompletions, EXTENSIONS, &[("/generationConfig/k@", Repeated)]),            // each is an edit
        (ChatCompletions, CHAT,       &[("/model", Wide("0"))]),                         // an index of the members
        (ChatCompletions, CHAT,       &[("/messages/1/content/1/image_url", Repeated)]), // the files of a part
        (ChatCompletions, CHAT,       &[("/messages/1/content/1/image_url/url", LONG)]), // a data URL is a third copy
        (ChatCompletions, CHAT,       &[("/messages/0", Wide(r#"{"tool_calls":[{}]}"#))]), // each gets a placeholder
        (ChatCompletions, CHAT,       &[("/messages/2/content", Long(shapes::MARKDOWN_IMAGE))]), // each becomes two parts
        (ChatCompletions, CHAT,       &[("/messages/2/tool_calls/0/function/arguments", LONG)]),
        (ChatCompletions, CHAT,       &[("/tools/0/function/parameters/$defs/d/description", LONG)]),
        (ChatCompletions, CHAT,       &[("/messages/1", Long("\u{7f}"))]),               // an error quotes it with escapes
        (Messages,        MESSAGES,   &[("/messages/0/content/0", Repeated)]),           // each document needs a free name
        (Messages,        MESSAGES,   &[("/messages/0/content/0/source/data", LONG)]),   // Bedrock takes it in base64
        (Messages,        MESSAGES,   &[("/messages/1/content/0", Repeated)]),           // thinking is joined
        (CountTokens,     MESSAGES,   &[("/messages/2/content/0/content/0/text", LONG)]),
        (Responses,       RESPONSES,  &[("/tools/0/name", LONG), ("/tools/0/tools/0", Repeated)]), // each has the namespace
        (GenerateContent, GEMINI,     &[("/contents", LongName), ("/contents/0/parts/0", Repeated)]), // each has a path
        (CohereChat,      COHERE,     &[("/documents/0", Wide(r#""""#))]),               // the smallest parts
        (Embeddings,      EMBEDDINGS, &[("/user", LONG), ("/input/0", Repeated)]),       // each call has the settings
    ];
    let mut found = Vec::new();
    for (endpoint, request, changes) in rows {
        let place = |path| shapes::places(request).into_iter().find(|place| place.path == path).unwrap();
        let changes: Vec<_> = changes.iter().map(|(path, shape)| (place(*path), *shape)).collect();
        found.extend(violations_when_grown(request, &changes, 76, |meter| meter.model_request(endpoint)));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn long_forms_take_linear_time_and_memory() {
    let field = |name: &str, text: &str| {
        format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{text}\r\n")
    };
    let forms: [&dyn Fn(usize) -> String; 3] = [
        &|bytes| field("file; filename=a", &"x--b".repeat(bytes)),
        &|bytes| field("image; filename=a", "").repeat(bytes / 256),
        &|bytes| field(&"n".repeat(1_000), "").repeat(bytes / 256),
    ];
    for fields in forms {
        let endpoint = Endpoint::ImageEdits;
        let edits = BodyEdits::default();
        let steps = |meter: &mut Meter| {
            // The positions of up to 1,000 fields.
            meter.measure("form", meter.uncharged_bytes + (128 << 10), |body| {
                let peeked = peek_by_content_type(endpoint, "multipart/form-data; boundary=b", body).unwrap();
                black_box(bound_peeked(endpoint, &peeked, body, ImageRule::UNKNOWN));
                exchange::prepare(endpoint, &HeaderMap::new(), body, &peeked, &targets(&edits)[0]).unwrap()
            });
        };
        assert_eq!(
            violations("a form", |bytes| field("model", "m") + &fields(bytes) + "--b--", steps),
            [""; 0]
        );
    }
}

#[test]
fn stored_objects_are_found_in_linear_time() {
    const CONTENT: &str = r#""encrypted_content":"a""#;
    /// Builds a body with this many repetitions.
    type Body = fn(usize) -> String;

    let repeated: Body = |count| format!(r#"{{{},"type":"reasoning"}}"#, vec![CONTENT; count].join(","));
    let nested: Body = |count| {
        let item_start = format!(r#"{{"type":"reasoning",{CONTENT},"x":"#);
        item_start.repeat(count) + "0" + &"}".repeat(count)
    };
    let long_name: Body = |count| {
        let name = "a".repeat(100 * count);
        format!(r#"{{"\n{name}":[{}]}}"#, vec!["{}"; count].join(","))
    };
    #[rustfmt::skip]
    let rows = [
        // body     fields per repetition  why
        (repeated,  1,                     "each value needs the type that follows all of them"),
        (nested,    1,                     "each item contains all later ones"),
        (long_name, 0,                     "each element has the name of its list"),
    ];

    for (body, fields_per_repetition, why) in rows {
        assert_eq!(fields::find(body(1_000).as_bytes()).len(), 1_000 * fields_per_repetition, "{why}");

        // Only the work is checked, because `find` has no memory limit.
        let steps = |meter: &mut Meter| meter.measure("find", usize::MAX, |body| fields::find(body).len());
        assert_eq!(violations(why, |bytes| body(bytes / 32), steps), [""; 0]);
    }
}

#[test]
fn the_bound_is_tight_for_a_long_prompt() {
    let body = format!(
        r#"{{"model":"m","messages":[{{"role":"user","content":"{}"}}]}}"#,
        "some words ".repeat(100_000)
    );
    assert!(parsed_bytes(body.as_bytes()) < body.len() * 7 / 2);
}
