//! `POST /v1/audio/…`: speech with a duration proportional to the input text, and generated transcripts.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::super::audio::AudioFormat;
use super::super::error::ApiError;
use super::super::generate::{Part, Usage, generate};
use super::super::reply::{Frames, HandlerContext, Payload, Reply, TokenCount, chunks};
use super::super::request::ModelRequest;
use super::super::tokens;

/// Audio output tokens per text input token.
const AUDIO_TOKENS_PER_TEXT_TOKEN: u64 = 5;
/// OpenAI's limit on the length of the speech input.
const MAX_TEXT_CHARS: usize = 4096;
/// The duration of one audio input token.
const INPUT_TOKEN_MS: u64 = 100;

pub(crate) fn speech(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    let text =
        body["input"].as_str().filter(|text| !text.is_empty() && text.chars().count() <= MAX_TEXT_CHARS);
    let text = text.ok_or_else(|| ApiError::field("input", "a string of at most 4096 characters"))?;
    if body["voice"].is_null() {
        return Err(ApiError::field("voice", "the name of a voice"));
    }
    let format = AudioFormat::from_name(body["response_format"].as_str().unwrap_or("mp3"));
    let format = format
        .ok_or_else(|| ApiError::field("response_format", "mp3, wav or pcm (the simulated formats)"))?;
    let words = tokens::split(text);
    let instructions = tokens::count(body["instructions"].as_str().unwrap_or_default());
    let output = words.len() as u64 * AUDIO_TOKENS_PER_TEXT_TOKEN;
    let usage = Usage { input: words.len() as u64 + instructions, output, ..Usage::default() };
    let is_sse = body["stream_format"] == "sse";
    let mut frames = Frames::default();
    if !is_sse {
        frames.raw(format.header(output), TokenCount::Zero);
    }
    for (_, count) in chunks(&words, context.generation.chunk_tokens) {
        let count = count * AUDIO_TOKENS_PER_TEXT_TOKEN;
        let audio = format.audio_data(count);
        if is_sse {
            let event = json!({"type": "speech.audio.delta", "audio": BASE64_STANDARD.encode(&audio)});
            frames.data(&event.to_string(), TokenCount::Output(count));
        } else {
            frames.raw(audio, TokenCount::Output(count));
        }
    }
    let events = if is_sse {
        let done = json!({"type": "speech.audio.done", "usage": token_usage_json(&usage)});
        frames.data(&done.to_string(), TokenCount::Zero);
        frames.finish(super::stream_error())
    } else {
        frames.finish_raw(format.content_type())
    };
    Ok(Reply { usage, payload: Payload::Events(events) })
}

pub(crate) fn transcription(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let transcript = Transcript::new(context)?;
    // Multipart form fields are strings.
    if context.body["stream"] == "true" && !transcript.is_billed_by_duration {
        return Ok(transcript.stream(context));
    }
    transcript.full_reply(context)
}

pub(crate) fn translation(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    Transcript::new(context)?.full_reply(context)
}

/// The generated transcript of a recording.
struct Transcript {
    words: Vec<String>,
    length_ms: u64,
    usage: Usage,
    /// Whisper is billed by duration and does not support streaming.
    is_billed_by_duration: bool,
}

impl Transcript {
    fn new(context: &HandlerContext<'_>) -> Result<Self, ApiError> {
        // The multipart parser has replaced the file with facts about it, such as its duration.
        let length_ms = context.body["file"]["sound_ms"].as_u64();
        let length_ms =
            length_ms.filter(|ms| *ms > 0).ok_or_else(|| ApiError::field("file", "a recording"))?;
        let mut request = ModelRequest::new(context.model);
        request.prompt.add_text(context.body["prompt"].as_str().unwrap_or_default());
        request.prompt.add_fixed(length_ms.div_ceil(INPUT_TOKEN_MS));
        let completion = generate(&request, context.generation, context.fingerprint);
        let usage =
            Usage { input: request.prompt.tokens(), output: completion.output_tokens(), ..Usage::default() };
        let words = completion.parts.into_iter().flat_map(|part| match part {
            Part::Text(words) => words,
            Part::Reasoning(_) | Part::Call(_) => Vec::new(),
        });
        let is_billed_by_duration = context.model.starts_with("whisper");
        Ok(Self { words: words.collect(), length_ms, usage, is_billed_by_duration })
    }

    fn seconds(&self) -> u64 {
        self.length_ms.div_ceil(1_000)
    }

    fn usage_json(&self) -> Value {
        if self.is_billed_by_duration {
            return json!({"type": "duration", "seconds": self.seconds()});
        }
        let mut usage = token_usage_json(&self.usage);
        let audio = self.length_ms.div_ceil(INPUT_TOKEN_MS);
        usage["type"] = "tokens".into();
        usage["input_token_details"] =
            json!({"audio_tokens": audio, "text_tokens": self.usage.input - audio});
        usage
    }

    fn full_reply(&self, context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
        let text = self.words.concat();
        let end = format!("00:{:02}:{:02}", self.seconds() / 60, self.seconds() % 60);
        let payload = match context.body["response_format"].as_str().unwrap_or("json") {
            "json" => Payload::json(&json!({"text": text, "usage": self.usage_json()})),
            "verbose_json" => {
                let segment = json!({"id": 0, "start": 0.0, "end": self.seconds(), "text": text});
                Payload::json(&json!({
                    "task": "transcribe",
                    "language": "english",
                    "duration": self.seconds(),
                    "text": text,
                    "segments": [segment],
                    "usage": {"type": "duration", "seconds": self.seconds()},
                }))
            }
            "text" => Payload::Text((text + "\n").into()),
            "srt" => Payload::Text(format!("1\n00:00:00,000 --> {end},000\n{text}\n\n").into()),
            "vtt" => Payload::Text(format!("WEBVTT\n\n00:00:00.000 --> {end}.000\n{text}\n\n").into()),
            _ => return Err(ApiError::field("response_format", "json, verbose_json, text, srt or vtt")),
        };
        Ok(Reply { usage: self.usage, payload })
    }

    fn stream(&self, context: &HandlerContext<'_>) -> Reply {
        let mut frames = Frames::default();
        for (text, count) in chunks(&self.words, context.generation.chunk_tokens) {
            let event = json!({"type": "transcript.text.delta", "delta": text});
            frames.data(&event.to_string(), TokenCount::Output(count));
        }
        let text = self.words.concat();
        let done = json!({"type": "transcript.text.done", "text": text, "usage": self.usage_json()});
        frames.data(&done.to_string(), TokenCount::Zero);
        Reply { usage: self.usage, payload: Payload::Events(frames.finish(super::stream_error())) }
    }
}

fn token_usage_json(usage: &Usage) -> Value {
    json!({
        "input_tokens": usage.input,
        "output_tokens": usage.output,
        "total_tokens": usage.input + usage.output,
    })
}
