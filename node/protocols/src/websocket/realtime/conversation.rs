//! Tracks the conversation and the settings of a Realtime session from its events.
//!
//! The provider keeps the conversation, and each response reads all of it as input. The gateway keeps only token counts
//! and audio durations: enough to size the next response's reservation and to price its usage.

use serde_json::Value;
use tollgate_api::canonical::Usage;
use tollgate_api::modalities::{Modalities, Tokens};
use tollgate_api::usage_details::CallUsage;

use tollgate_pipeline::driver::TurnSize;

/// Base64 characters per second of 24 kHz 16-bit PCM, and of 8 kHz G.711.
const PCM_CHARS_PER_S: u64 = 64_000;
const G711_CHARS_PER_S: u64 = 10_667;
/// The tokens in one second of input audio, and of output audio.
const INPUT_TOKENS_PER_S: u64 = 10;
const OUTPUT_TOKENS_PER_S: u64 = 20;
/// The assumed tokens of an image.
const IMAGE_TOKENS: u64 = 2_000;

/// The encoding of a session's input or output audio.
#[derive(Clone, Copy, Default)]
enum AudioFormat {
    #[default]
    Pcm,
    G711,
}

impl AudioFormat {
    /// Reads the format of one `side` (`input` or `output`). `beta_name` is the setting's name in the beta protocol.
    fn read(session: &Value, side: &str, beta_name: &str) -> Self {
        match session["audio"][side]["format"]["type"].as_str().or(session[beta_name].as_str()) {
            Some("audio/pcmu" | "audio/pcma" | "g711_ulaw" | "g711_alaw") => Self::G711,
            Some(_) | None => Self::Pcm,
        }
    }

    const fn chars_per_s(self) -> u64 {
        match self {
            Self::Pcm => PCM_CHARS_PER_S,
            Self::G711 => G711_CHARS_PER_S,
        }
    }
}

/// The state of a session, as its events show it.
#[derive(Default)]
pub(super) struct Conversation {
    /// The model that the provider reported.
    pub(super) model: Option<String>,
    /// The size of the conversation: the largest total of input and output that a response has reported. The next
    /// response reads it as input.
    known_tokens: u64,
    /// An upper bound on the input that no finished response has read.
    pub(super) new_tokens: u64,
    /// Whether the client has sent any audio.
    pub(super) has_audio: bool,
    /// Audio that is too short to be a token yet.
    audio_chars: u64,
    max_output_tokens: Option<u64>,
    input_format: AudioFormat,
    output_format: AudioFormat,
    transcription_model: Option<String>,
    is_transcribing: bool,
    /// The number of audio items whose transcription has not ended.
    pub(super) open_transcriptions: usize,
    /// The usage of transcriptions that is not settled yet.
    pub(super) transcriptions: Vec<CallUsage>,
    /// Whether the session's model is billed by duration.
    is_timed: bool,
    /// The input audio that is not settled yet.
    unsettled_audio_ms: u64,
}

impl Conversation {
    pub(super) fn new(is_timed: bool) -> Self {
        Self { is_timed, ..Self::default() }
    }

    /// The unsettled input audio, if the session's model is billed by duration. It is 0 for a session that only
    /// transcribes, which names no model, because each transcription reports its own duration.
    pub(super) fn timed_audio_ms(&self) -> u64 {
        let only_transcribes = self.model.is_none() && self.is_transcribing;
        if self.is_timed && !only_transcribes { self.unsettled_audio_ms } else { 0 }
    }

    /// Returns the milliseconds of audio to bill: the unsettled input, which is reset, plus `output_tokens` of output.
    pub(super) fn settle_audio(&mut self, output_tokens: u64) -> u64 {
        let ms = self.timed_audio_ms() + output_tokens * 1_000 / OUTPUT_TOKENS_PER_S;
        self.unsettled_audio_ms = 0;
        ms
    }

    /// The size of the next response. Its own `max_output_tokens`, a number or `inf`, replaces the session's.
    pub(super) fn demand(&self, max_output_tokens: Option<Value>) -> TurnSize {
        TurnSize {
            input_tokens: self.known_tokens.saturating_add(self.new_tokens).max(1),
            output_tokens: max_output_tokens.map_or(self.max_output_tokens, |own| own.as_u64()),
        }
    }

    /// Counts `chars` of base64 audio input.
    pub(super) fn add_audio(&mut self, chars: usize) {
        let per_token = self.input_format.chars_per_s() / INPUT_TOKENS_PER_S;
        self.has_audio = true;
        // Each whole token, which is 100 ms of audio, is counted now. The remaining characters wait for the next call.
        self.audio_chars += chars as u64;
        let tokens = self.audio_chars / per_token;
        self.new_tokens += tokens;
        self.unsettled_audio_ms += tokens * (1_000 / INPUT_TOKENS_PER_S);
        self.audio_chars %= per_token;
    }

    /// Adds an upper bound on the tokens of a conversation item or a setting. Text has at most one token per byte.
    /// `name` is the JSON member that holds `content`, or empty if there is none.
    pub(super) fn add_content(&mut self, name: &str, content: &Value) {
        match (name, content) {
            ("audio", Value::String(audio)) => self.add_audio(audio.len()),
            ("image_url", Value::String(_)) => self.new_tokens += IMAGE_TOKENS,
            (_, Value::String(text)) => self.new_tokens += (name.len() + text.len()) as u64,
            (_, Value::Array(items)) => items.iter().for_each(|item| self.add_content("", item)),
            (_, Value::Object(members)) => {
                members.iter().for_each(|(name, value)| self.add_content(name, value));
            }
            (_, Value::Null | Value::Bool(_) | Value::Number(_)) => self.new_tokens += name.len() as u64,
        }
    }

    pub(super) const fn output_audio_tokens(&self, chars: u64) -> u64 {
        chars * OUTPUT_TOKENS_PER_S / self.output_format.chars_per_s()
    }

    /// Records the settings in `session.created` or `session.updated`, under their current or their beta names.
    pub(super) fn record_settings(&mut self, session: &Value) {
        self.model = self.model.take().or_else(|| session["model"].as_str().map(str::to_owned));
        self.max_output_tokens =
            session["max_output_tokens"].as_u64().or(session["max_response_output_tokens"].as_u64());
        self.input_format = AudioFormat::read(session, "input", "input_audio_format");
        self.output_format = AudioFormat::read(session, "output", "output_audio_format");

        let model = transcription_models(session).next().map(str::to_owned);
        self.is_transcribing = model.is_some();
        self.transcription_model = model.or(self.transcription_model.take());
    }

    /// Records a finished response, which has read `new_tokens` of the new input.
    pub(super) fn record_response(&mut self, usage: &Usage, new_tokens: u64) {
        // A response that reports no input has not read the conversation.
        if usage.input > 0 {
            self.known_tokens = self.known_tokens.max(usage.total);
            self.new_tokens = self.new_tokens.saturating_sub(new_tokens);
        }
    }

    /// Records that buffered audio has become an item.
    pub(super) fn record_commit(&mut self) {
        self.open_transcriptions += usize::from(self.is_transcribing);
    }

    /// Records the end of a transcription.
    pub(super) fn record_transcription(&mut self, usage: &Value) {
        self.open_transcriptions = self.open_transcriptions.saturating_sub(1);
        if let Some(call) = read_usage(usage).or_else(|| read_duration_usage(usage)) {
            self.transcriptions.push(CallUsage { model: self.transcription_model.clone(), ..call });
        }
    }
}

/// The models that a session's settings name for transcribing its input.
pub(super) fn transcription_models(session: &Value) -> impl Iterator<Item = &str> {
    let settings = [&session["audio"]["input"]["transcription"], &session["input_audio_transcription"]];
    settings.into_iter().filter_map(|settings| settings["model"].as_str())
}

/// Reads the usage of a transcription that reports only its duration. The duration counts as audio tokens, as on
/// `/v1/audio/transcriptions`.
fn read_duration_usage(usage: &Value) -> Option<CallUsage> {
    let duration = std::time::Duration::try_from_secs_f64(usage["seconds"].as_f64()?).ok()?;
    // A started second counts as a whole one.
    let input = duration.as_secs().saturating_add(1).saturating_mul(INPUT_TOKENS_PER_S);
    let modalities = Modalities { audio: Tokens { input, ..Tokens::default() }, ..Modalities::default() };
    Some(CallUsage {
        model: None,
        usage: Usage { input, total: input, ..Usage::default() },
        modalities,
        audio_ms: u64::try_from(duration.as_millis()).ok()?,
    })
}

/// Reads the usage of a response or a transcription. Cached tokens are part of the input.
pub(super) fn read_usage(usage: &Value) -> Option<CallUsage> {
    let count = |value: &Value| value.as_u64().unwrap_or(0);
    let input = usage["input_tokens"].as_u64()?;
    let output = count(&usage["output_tokens"]);
    let read = &usage["input_token_details"];
    let written = &usage["output_token_details"];
    let tokens_of = |name: &str| Tokens {
        input: count(&read[name]),
        cached_input: count(&read["cached_tokens_details"][name]),
        output: count(&written[name]),
    };
    let audio = tokens_of("audio_tokens");
    let images = tokens_of("image_tokens");
    let cached_input = count(&read["cached_tokens"]);
    let reasoning = count(&written["reasoning_tokens"]);
    let usage = Usage {
        input,
        cached_input,
        output,
        reasoning,
        total: input.saturating_add(output),
        ..Usage::default()
    };
    Some(CallUsage { model: None, usage, modalities: Modalities { audio, images }, audio_ms: 0 })
}
