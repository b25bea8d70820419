//! Round-trip tests for requests, responses and streams, including streams that pass through two formats.

use super::random::{self, SeededRng, WireFormat};
use super::{
    ChatFields, Codec, EncodeTarget, EncoderOptions, anthropic_messages, bedrock_converse, cohere_chat,
    gemini, openai_chat, openai_responses,
};
use crate::canonical::{Block, Event, Reply, Request, Retained, StopReason, Usage};
use crate::endpoint::Schema;
use crate::model_rules::ModelRules;

const SEEDS: u64 = 200;

fn target() -> EncodeTarget<'static> {
    EncodeTarget {
        model: "target",
        rules: ModelRules::built_in(Schema::OpenAi, "target"),
        output_cap: None,
        model_max_output: None,
        fields: ChatFields::OPENAI,
        capacity: 0,
    }
}

const CODECS: [(WireFormat, &Codec); 6] = [
    (WireFormat::Chat, &openai_chat::CODEC),
    (WireFormat::Anthropic, &anthropic_messages::CODEC),
    (WireFormat::Gemini, &gemini::CODEC),
    (WireFormat::Converse, &bedrock_converse::CODEC),
    (WireFormat::Responses, &openai_responses::CODEC),
    (WireFormat::Cohere, &cohere_chat::CODEC),
];

/// Removes what the format cannot represent. Converse and Cohere responses have no model name or reasoning count.
/// Converse responses have no ID, and Cohere has no stop reason for a refusal.
fn carried(carrier: WireFormat, mut reply: Reply) -> Reply {
    if matches!(carrier, WireFormat::Converse | WireFormat::Cohere) {
        reply.model = String::new();
        reply.usage = reply.usage.map(|usage| Usage { reasoning: 0, ..usage });
    }
    if carrier == WireFormat::Converse {
        reply.id = String::new();
    }
    if carrier == WireFormat::Cohere && reply.stop.reason == StopReason::Refusal {
        reply.stop.reason = StopReason::EndTurn;
    }
    reply
}

#[test]
fn requests_round_trip() {
    for (carrier, codec) in CODECS {
        for seed in 0..SEEDS {
            let request = random::request(&mut SeededRng::new(seed), carrier);
            let body = (codec.encode_request)(&request, &target()).unwrap();
            let text = String::from_utf8_lossy(&body);
            let read = (codec.decode_request)(&body)
                .unwrap_or_else(|error| panic!("{carrier:?} {seed}: {error} in {text}"));
            // What a decoder retains for the response is not part of the request's meaning.
            let read = Request { retained: Retained::default(), ..read };
            assert_eq!(read, request, "{carrier:?} {seed}: {text}");
        }
    }
}

#[test]
fn replies_round_trip() {
    for (carrier, codec) in CODECS {
        for seed in 0..SEEDS {
            let reply = reply(&mut SeededRng::new(seed), &[carrier]);
            let body = (codec.encode_reply)(&reply, &Retained::default());
            let read = (codec.decode_reply)(&body).unwrap();
            let text = String::from_utf8_lossy(&body);
            assert_eq!(read, carried(carrier, reply), "{carrier:?} {seed}: {text}");
        }
    }
}

/// Tests each format alone and each ordered pair of formats.
#[test]
fn streams_round_trip() {
    for first in CODECS {
        for second in CODECS {
            assert_stream_round_trips(&[first, second]);
        }
        assert_stream_round_trips(&[first]);
    }
}

fn assert_stream_round_trips(path: &[(WireFormat, &Codec)]) {
    let carriers: Vec<_> = path.iter().map(|(carrier, _)| *carrier).collect();
    for seed in 0..SEEDS {
        let mut rng = SeededRng::new(seed);
        let reply = reply(&mut rng, &carriers);
        let codecs: Vec<&Codec> = path.iter().map(|(_, codec)| *codec).collect();
        let events = streamed(&reply, &codecs, &mut rng);
        let reply = carriers.iter().fold(reply, |reply, carrier| carried(*carrier, reply));
        assert_eq!(collected(&events), reply, "{carriers:?} {seed}: {events:#?}");
        assert_eq!(events.last(), Some(&Event::Ended), "{carriers:?} {seed}");
    }
}

/// Generates a reply that all `carriers` can represent. Gemini and Cohere report no cache writes, and Cohere does not
/// sign thinking.
fn reply(rng: &mut SeededRng, carriers: &[WireFormat]) -> Reply {
    let mut reply = random::reply(rng);
    let is_any = |of: &[WireFormat]| carriers.iter().any(|carrier| of.contains(carrier));
    if let (Some(usage), true) = (&mut reply.usage, is_any(&[WireFormat::Gemini, WireFormat::Cohere])) {
        usage.cache_creation_input = 0;
    }
    if is_any(&[WireFormat::Cohere]) {
        let thinking_blocks =
            reply.blocks.iter().filter(|block| matches!(block, Block::Thinking { .. })).count();
        reply.blocks.retain(|block| !matches!(block, Block::RedactedThinking { .. }));
        // Without signatures, adjacent thinking blocks cannot be distinguished.
        reply.blocks.drain(..thinking_blocks.saturating_sub(1));
        if let Some(Block::Thinking { signature, .. }) = reply.blocks.first_mut() {
            *signature = None;
        }
    }
    reply
}

/// Streams `reply` through each format in `path` and returns the resulting events.
pub(super) fn streamed(reply: &Reply, path: &[&Codec], rng: &mut SeededRng) -> Vec<Event> {
    path.iter().fold(events(reply, rng), |events, codec| through(codec, &events))
}

/// Writes the events as one format's stream and reads that again.
fn through(codec: &Codec, events: &[Event]) -> Vec<Event> {
    let mut encoder = (codec.encoder)(&EncoderOptions { show_usage: true, ..EncoderOptions::default() });
    let mut text = Vec::new();
    for event in events {
        encoder.encode(event, &mut text);
    }
    let mut decoder = (codec.decoder)();
    let mut read = Vec::new();
    for event in String::from_utf8(text).unwrap().split_terminator("\n\n") {
        let (name, data) = match event.strip_prefix("event: ") {
            Some(event) => event.split_once('\n').map(|(name, data)| (Some(name), data)).unwrap(),
            None => (None, event),
        };
        let data = data.strip_prefix("data: ").unwrap();
        decoder.decode(name, data.as_bytes(), &mut read).unwrap();
    }
    let has_ended = read.last() == Some(&Event::Ended);
    if !has_ended && read.iter().any(|event| matches!(event, Event::Stopped(_))) {
        // Google ends a stream by closing the connection.
        read.push(Event::Ended);
    }
    read
}

/// Converts a reply to stream events, with text split at random and tool calls sometimes interleaved.
fn events(reply: &Reply, rng: &mut SeededRng) -> Vec<Event> {
    let id = reply.id.clone();
    let model = reply.model.clone();
    let mut events = vec![Event::Started { id, model, created_s: 0, usage: None }];
    let mut calls: Vec<Vec<Event>> = Vec::new();
    for block in &reply.blocks {
        match block {
            Block::Text(text) => events.extend(cut(text, rng).map(Event::Text)),
            Block::Thinking { text, signature } => {
                events.extend(cut(text, rng).map(Event::Thinking));
                events.extend(signature.clone().map(Event::Signature));
            }
            Block::Image(image) => events.push(Event::Image(image.clone())),
            Block::Search(search) => events.push(Event::Search(search.clone())),
            Block::RedactedThinking { data } => {
                events.push(Event::RedactedThinking { data: data.clone() });
            }
            Block::ToolCall { id, name, arguments } => {
                let index = calls.len();
                let started = Event::ToolCallStarted { index, id: id.clone(), name: name.clone() };
                let arguments = cut(arguments, rng).map(|text| Event::ToolCallArguments { index, text });
                calls.push([started].into_iter().chain(arguments).collect());
            }
        }
    }
    if !reply.logprobs.is_empty() {
        events.push(Event::Logprobs(reply.logprobs.clone()));
    }
    events.extend(if rng.below(2) == 0 { calls.concat() } else { interleaved(calls) });
    events.push(Event::Stopped(reply.stop.clone()));
    events.extend(reply.usage.map(Event::Usage));
    events.push(Event::Ended);
    events
}

fn cut(text: &str, rng: &mut SeededRng) -> impl Iterator<Item = String> + use<> {
    let mut chunks = vec![String::new()];
    for letter in text.chars() {
        if rng.below(3) == 0 && chunks.last().is_some_and(|chunk| !chunk.is_empty()) {
            chunks.push(String::new());
        }
        chunks.last_mut().unwrap().push(letter);
    }
    chunks.into_iter()
}

/// Round robin; a call begins only after those before it have.
fn interleaved(calls: Vec<Vec<Event>>) -> Vec<Event> {
    let mut calls: Vec<_> = calls.into_iter().map(Vec::into_iter).collect();
    let mut events = Vec::new();
    loop {
        let before = events.len();
        events.extend(calls.iter_mut().filter_map(Iterator::next));
        if events.len() == before {
            return events;
        }
    }
}

/// Assembles the events into a reply, as a client would.
pub(super) fn collected(events: &[Event]) -> Reply {
    let mut reply = Reply::default();
    let mut calls: Vec<Block> = Vec::new();
    let mut open = false;
    for event in events {
        match event {
            Event::Started { id, model, usage, .. } => {
                reply.id = id.clone();
                reply.model = model.clone();
                reply.usage = *usage;
            }
            Event::Text(more) => match reply.blocks.last_mut() {
                Some(Block::Text(text)) => text.push_str(more),
                _ => reply.blocks.push(Block::Text(more.clone())),
            },
            Event::Thinking(more) => match reply.blocks.last_mut() {
                Some(Block::Thinking { text, .. }) if open => text.push_str(more),
                _ => {
                    open = true;
                    reply.blocks.push(Block::Thinking { text: more.clone(), signature: None });
                }
            },
            Event::Signature(signed) => {
                open = false;
                let Some(Block::Thinking { signature, .. }) = reply.blocks.last_mut() else {
                    panic!("a signature without a thinking block")
                };
                *signature = Some(signed.clone());
            }
            Event::Image(image) => reply.blocks.push(Block::Image(image.clone())),
            Event::RedactedThinking { data } => {
                reply.blocks.push(Block::RedactedThinking { data: data.clone() });
            }
            Event::ToolCallStarted { index, id, name } => {
                assert_eq!(*index, calls.len());
                let id = id.clone();
                let name = name.clone();
                calls.push(Block::ToolCall { id, name, arguments: String::new() });
            }
            Event::ToolCallArguments { index, text } => {
                let Block::ToolCall { arguments, .. } = &mut calls[*index] else { unreachable!() };
                arguments.push_str(text);
            }
            Event::Logprobs(chosen) => reply.logprobs.extend(chosen.iter().cloned()),
            Event::Usage(usage) => reply.usage = Some(*usage),
            Event::Stopped(stop) => reply.stop = stop.clone(),
            Event::Search(search) => reply.blocks.push(Block::Search(search.clone())),
            Event::Citation(citation) => reply.citations.push(citation.clone()),
            Event::Extras(_) | Event::Ended => {}
            Event::Failed(error) => panic!("{error}"),
        }
    }
    reply.blocks.extend(calls);
    reply
}
