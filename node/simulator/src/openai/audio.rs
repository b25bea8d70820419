//! `POST /v1/audio/…`: speech with a duration proportional to the input text, and generated transcripts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};

use super::super::answer::{Part, Usage, answer};
use super::super::ask::Ask;
use super::super::error::ApiError;
use super::super::reply::{Asked, Form, Frames, Reply, Weight, chunks};
use super::super::sound::Format;
use super::super::tokens;

/// Audio output tokens per text input token.
const SPOKEN_TOKENS: u64 = 5;
/// OpenAI's limit.
const MOST_TEXT_CHARS: usize = 4096;
/// The duration of one audio input token.
const HEARD_MS: u64 = 100;

pub(crate) fn speech(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    let body = asked.body;
    let text =
        body["input"].as_str().filter(|text| !text.is_empty() && text.chars().count() <= MOST_TEXT_CHARS);
    let text = text.ok_or_else(|| ApiError::field("input", "a text of at most 4096 characters"))?;
    if body["voice"].is_null() {
        return Err(ApiError::field("voice", "the name of a voice"));
    }
    let format = Format::of(body["response_format"].as_str().unwrap_or("mp3"));
    let format =
        format.ok_or_else(|| ApiError::field("response_format", "mp3, wav or pcm: no other is simulated"))?;
    let words = tokens::pieces(text);
    let instructions = tokens::count(body["instructions"].as_str().unwrap_or_default());
    let output = words.len() as u64 * SPOKEN_TOKENS;
    let usage = Usage { input: words.len() as u64 + instructions, output, ..Usage::default() };
    let is_sse = body["stream_format"] == "sse";
    let mut frames = Frames::default();
    if !is_sse {
        frames.raw(format.head(output), Weight::Nothing);
    }
    for (_, count) in chunks(&words, asked.voice.chunk_tokens) {
        let count = count * SPOKEN_TOKENS;
        let sound = format.sound(count);
        if is_sse {
            let event = json!({"type": "speech.audio.delta", "audio": STANDARD.encode(&sound)});
            frames.data(&event.to_string(), Weight::Output(count));
        } else {
            frames.raw(sound, Weight::Output(count));
        }
    }
    let events = if is_sse {
        frames.data(
            &json!({"type": "speech.audio.done", "usage": figures(&usage)}).to_string(),
            Weight::Nothing,
        );
        frames.finish(super::stream_error())
    } else {
        frames.finish_raw(format.content_type())
    };
    Ok(Reply { usage, form: Form::Events(events) })
}

pub(crate) fn transcription(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    let heard = Heard::new(asked)?;
    if asked.body["stream"] == "true" && !heard.is_timed() {
        return Ok(heard.stream(asked));
    }
    heard.whole(asked)
}

pub(crate) fn translation(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    Heard::new(asked)?.whole(asked)
}

/// The generated transcript of a recording.
struct Heard {
    words: Vec<String>,
    length_ms: u64,
    usage: Usage,
    model: String,
}

impl Heard {
    fn new(asked: &Asked<'_>) -> Result<Self, ApiError> {
        let length_ms = asked.body["file"]["sound_ms"].as_u64();
        let length_ms =
            length_ms.filter(|ms| *ms > 0).ok_or_else(|| ApiError::field("file", "a recording"))?;
        let mut ask = Ask::new(asked.model);
        ask.prompt.text(asked.body["prompt"].as_str().unwrap_or_default());
        ask.prompt.fixed(length_ms.div_ceil(HEARD_MS));
        let answer = answer(&ask, asked.voice, asked.fingerprint);
        let usage = Usage { input: ask.prompt.tokens(), output: answer.output(), ..Usage::default() };
        let words = answer.parts.into_iter().flat_map(|part| match part {
            Part::Text(words) => words,
            Part::Reasoning(_) | Part::Call(_) => Vec::new(),
        });
        Ok(Self { words: words.collect(), length_ms, usage, model: asked.model.to_owned() })
    }

    /// Whisper is billed by duration and does not support streaming.
    fn is_timed(&self) -> bool {
        self.model.starts_with("whisper")
    }

    fn seconds(&self) -> u64 {
        self.length_ms.div_ceil(1_000)
    }

    fn usage_json(&self) -> Value {
        if self.is_timed() {
            return json!({"type": "duration", "seconds": self.seconds()});
        }
        let mut usage = figures(&self.usage);
        let audio = self.length_ms.div_ceil(HEARD_MS);
        usage["type"] = "tokens".into();
        usage["input_token_details"] =
            json!({"audio_tokens": audio, "text_tokens": self.usage.input - audio});
        usage
    }

    fn whole(&self, asked: &Asked<'_>) -> Result<Reply, ApiError> {
        let text = self.words.concat();
        let end = format!("00:{:02}:{:02}", self.seconds() / 60, self.seconds() % 60);
        let form = match asked.body["response_format"].as_str().unwrap_or("json") {
            "json" => Form::Whole(json!({"text": text, "usage": self.usage_json()}).to_string().into()),
            "verbose_json" => {
                let segment = json!({"id": 0, "start": 0.0, "end": self.seconds(), "text": text});
                let whole = json!({
                    "task": "transcribe",
                    "language": "english",
                    "duration": self.seconds(),
                    "text": text,
                    "segments": [segment],
                    "usage": {"type": "duration", "seconds": self.seconds()},
                });
                Form::Whole(whole.to_string().into())
            }
            "text" => Form::Text(Bytes::from(text + "\n")),
            "srt" => Form::Text(format!("1\n00:00:00,000 --> {end},000\n{text}\n\n").into()),
            "vtt" => Form::Text(format!("WEBVTT\n\n00:00:00.000 --> {end}.000\n{text}\n\n").into()),
            _ => return Err(ApiError::field("response_format", "json, verbose_json, text, srt or vtt")),
        };
        Ok(Reply { usage: self.usage, form })
    }

    fn stream(&self, asked: &Asked<'_>) -> Reply {
        let mut frames = Frames::default();
        for (text, count) in chunks(&self.words, asked.voice.chunk_tokens) {
            let event = json!({"type": "transcript.text.delta", "delta": text});
            frames.data(&event.to_string(), Weight::Output(count));
        }
        let text = self.words.concat();
        let done = json!({"type": "transcript.text.done", "text": text, "usage": self.usage_json()});
        frames.data(&done.to_string(), Weight::Nothing);
        Reply { usage: self.usage, form: Form::Events(frames.finish(super::stream_error())) }
    }
}

fn figures(usage: &Usage) -> Value {
    json!({
        "input_tokens": usage.input,
        "output_tokens": usage.output,
        "total_tokens": usage.input + usage.output,
    })
}
