//! Reads audio and image token counts from a response's usage, because they are priced differently from text. The
//! upstream's format is parsed, regardless of the client's dialect. A response without such tokens is not parsed; it
//! takes only one or two substring searches.
//!
//! | Provider | Location |
//! | --- | --- |
//! | OpenAI | `audio_tokens` and `image_tokens` in the input and output details, whose names vary by endpoint |
//! | Gemini | `promptTokensDetails` and similar arrays, by `modality` |

use std::sync::LazyLock;

use memchr::memmem::Finder;
use serde::Deserialize;

use crate::borrowed::{Count, Text};
use crate::wire::Wire;

/// Token usage by modality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modalities {
    /// Audio tokens.
    pub audio: Tokens,
    /// Image tokens, including video and documents, which are processed as images.
    pub images: Tokens,
}

/// The tokens of one modality. They are included in the response's total usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Input tokens.
    pub input: u64,
    /// The part of `input` that was read from a cache.
    pub cached_input: u64,
    /// Output tokens.
    pub output: u64,
}

/// The keys whose presence makes a response worth parsing. They cannot match inside a JSON string, where the quotes
/// would be escaped.
static OPENAI_KEYS: LazyLock<[Finder<'_>; 2]> =
    LazyLock::new(|| [Finder::new("\"audio_tokens\""), Finder::new("\"image_tokens\"")]);
static GEMINI_KEY: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"modality\""));

/// Records the modality counts in an event or complete response in format `wire`. They replace the earlier counts.
pub(crate) fn record(wire: Wire, data: &[u8], modalities: &mut Modalities) {
    if wire == Wire::GenerateContent {
        if GEMINI_KEY.find(data).is_some()
            && let Ok(response) = serde_json::from_slice::<GeminiResponse<'_>>(data)
        {
            *modalities = response.usage_metadata.unwrap_or_default().into();
        }
    } else if OPENAI_KEYS.iter().any(|name| has_nonzero_count(data, name))
        && let Ok(response) = serde_json::from_slice::<OpenAiResponse>(data)
    {
        *modalities = response.usage.into();
    }
}

/// Parses the modality counts in an OpenAI `usage` object.
pub(crate) fn from_openai_usage(usage: &[u8]) -> Modalities {
    serde_json::from_slice::<OpenAiUsage>(usage).map_or_default(Modalities::from)
}

/// Parses the modality counts in the `usage` of one of Google's interactions.
pub(crate) fn from_interaction_usage(usage: &[u8]) -> Modalities {
    serde_json::from_slice::<GeminiUsage<'_>>(usage).map_or_default(Modalities::from)
}

/// Whether any `name` key has a nonzero count. OpenAI sends these keys even if they are zero.
fn has_nonzero_count(data: &[u8], name: &Finder<'_>) -> bool {
    name.find_iter(data).any(|at| {
        let value = data[at + name.needle().len()..].iter().find(|byte| !b": \t\r\n".contains(byte));
        value.is_some_and(|first| (b'1'..=b'9').contains(first))
    })
}

impl Modalities {
    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        let plus = |one: Tokens, other: Tokens| Tokens {
            input: one.input.saturating_add(other.input),
            cached_input: one.cached_input.saturating_add(other.cached_input),
            output: one.output.saturating_add(other.output),
        };
        Self { audio: plus(self.audio, other.audio), images: plus(self.images, other.images) }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OpenAiResponse {
    usage: OpenAiUsage,
}

/// Chat uses the `prompt_` and `completion_` prefixes, transcription uses `input_token_details`, and other endpoints
/// use `input_tokens_details`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OpenAiUsage {
    #[serde(alias = "input_tokens_details", alias = "input_token_details")]
    prompt_tokens_details: Option<Details>,
    #[serde(alias = "output_tokens_details", alias = "output_token_details")]
    completion_tokens_details: Option<Details>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_field_names, reason = "the names are OpenAI's")]
struct Details {
    audio_tokens: Count,
    image_tokens: Count,
    cached_tokens_details: Option<Cached>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cached {
    audio_tokens: Count,
    image_tokens: Count,
}

impl From<OpenAiUsage> for Modalities {
    fn from(parsed: OpenAiUsage) -> Self {
        let input = parsed.prompt_tokens_details.unwrap_or_default();
        let output = parsed.completion_tokens_details.unwrap_or_default();
        let cached = input.cached_tokens_details.unwrap_or_default();
        let tokens = |input: Count, cached: Count, output: Count| Tokens {
            input: input.or_zero(),
            cached_input: cached.or_zero(),
            output: output.or_zero(),
        };
        Self {
            audio: tokens(input.audio_tokens, cached.audio_tokens, output.audio_tokens),
            images: tokens(input.image_tokens, cached.image_tokens, output.image_tokens),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GeminiResponse<'a> {
    #[serde(borrow)]
    usage_metadata: Option<GeminiUsage<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(clippy::struct_field_names, reason = "the names are Google's")]
struct GeminiUsage<'a> {
    #[serde(borrow, alias = "input_tokens_by_modality")]
    prompt_tokens_details: Vec<ModalityCount<'a>>,
    #[serde(borrow, alias = "tool_use_tokens_by_modality")]
    tool_use_prompt_tokens_details: Vec<ModalityCount<'a>>,
    #[serde(borrow, alias = "cached_tokens_by_modality")]
    cache_tokens_details: Vec<ModalityCount<'a>>,
    #[serde(borrow, alias = "output_tokens_by_modality")]
    candidates_tokens_details: Vec<ModalityCount<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ModalityCount<'a> {
    #[serde(borrow, default)]
    modality: Text<'a>,
    #[serde(default, alias = "tokens")]
    token_count: Count,
}

impl From<GeminiUsage<'_>> for Modalities {
    fn from(usage: GeminiUsage<'_>) -> Self {
        let sum = |details: &[ModalityCount<'_>], names: &[&str]| {
            let matching =
                details.iter().filter(|one| names.iter().any(|name| one.modality.eq_ignore_ascii_case(name)));
            matching.fold(0_u64, |sum, one| sum.saturating_add(one.token_count.or_zero()))
        };
        let tokens = |names: &[&str]| Tokens {
            input: sum(&usage.prompt_tokens_details, names)
                .saturating_add(sum(&usage.tool_use_prompt_tokens_details, names)),
            cached_input: sum(&usage.cache_tokens_details, names),
            output: sum(&usage.candidates_tokens_details, names),
        };
        Self { audio: tokens(&["AUDIO"]), images: tokens(&["IMAGE", "VIDEO", "DOCUMENT"]) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_audio_and_image_tokens_from_each_format() {
        #[rustfmt::skip]
        let rows = [
            // response                                                                                                   audio      images     why
            (Wire::ChatCompletions, r#"{"usage":{"prompt_tokens_details":{"audio_tokens":7,"cached_tokens":2},"completion_tokens_details":{"audio_tokens":5}}}"#, [7, 0, 5], [0, 0, 0], "audio chat"),
            (Wire::ChatCompletions, r#"{"usage":{"prompt_tokens_details":{"audio_tokens":0},"completion_tokens_details":{"audio_tokens": 0}}}"#, [0; 3], [0; 3], "text alone"),
            (Wire::ImageGenerations, r#"{"usage":{"input_tokens_details":{"text_tokens":1,"image_tokens":9},"output_tokens_details":{"image_tokens":40}}}"#, [0; 3], [9, 0, 40], "image input and output"),
            (Wire::Transcriptions, r#"{"usage":{"type":"tokens","input_token_details":{"text_tokens":0,"audio_tokens":14}}}"#, [14, 0, 0], [0; 3], "transcription"),
            (Wire::GenerateContent, r#"{"usageMetadata":{"promptTokensDetails":[{"modality":"TEXT","tokenCount":3},{"modality":"AUDIO","tokenCount":20},{"modality":"VIDEO","tokenCount":8}],"cacheTokensDetails":[{"modality":"AUDIO","tokenCount":4}],"candidatesTokensDetails":[{"modality":"IMAGE","tokenCount":6}]}}"#, [20, 4, 0], [8, 0, 6], "by a list"),
            (Wire::GenerateContent, r#"{"candidates":[{"content":{"parts":[{"text":"\"modality\""}]}}]}"#, [0; 3], [0; 3], "the keyword appears only in text"),
        ];
        let tokens = |[input, cached_input, output]: [u64; 3]| Tokens { input, cached_input, output };
        for (wire, response, audio, images, why) in rows {
            let mut modalities = Modalities::default();
            record(wire, response.as_bytes(), &mut modalities);
            assert_eq!(modalities, Modalities { audio: tokens(audio), images: tokens(images) }, "{why}");
        }
    }

    #[test]
    fn events_without_usage_keep_earlier_counts() {
        let mut modalities = Modalities::default();
        let events = [
            r#"{"usageMetadata":{"promptTokensDetails":[{"modality":"AUDIO","tokenCount":20}]}}"#,
            r#"{"candidates":[]}"#,
        ];
        for event in events {
            record(Wire::GenerateContent, event.as_bytes(), &mut modalities);
        }
        assert_eq!(modalities.audio.input, 20);
    }
}
