//! Token bounds and estimates for audio and images. Their size in bytes does not determine their tokens, and some
//! providers report no usage for them.
//!
//! Budgets reserve the bound before the request is sent. If the provider reports no usage, the ledger records the
//! estimate and marks it as estimated. The constants are OpenAI's values as of late 2026.

use super::attachments::wav_byte_rate;
use super::{Bound, GENERATED_IMAGE_TOKENS, REQUEST_TOKENS, TYPICAL_BYTES_PER_TOKEN, length};
use crate::borrowed::Count;
use crate::endpoint::Endpoint;
use crate::form::{Form, PartKind};
use crate::json;
use crate::scan::{self, unescape};

/// The typical token usage of an audio or image request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MediaEstimate {
    /// Estimated input tokens.
    pub input: u64,
    /// Estimated output tokens.
    pub output: u64,
}

/// The duration of audio, judged by its size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AudioLength {
    /// At the lowest expected bitrate.
    pub max_ms: u64,
    /// At a typical one.
    pub typical_ms: u64,
}

/// The sizes of a media request's input and requested output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MediaRequest {
    /// Bytes of text.
    pub(crate) text_bytes: u64,
    /// Bytes of input audio, including voice samples. The audio tokens are derived from this.
    pub(crate) audio_bytes: u64,
    /// The duration of the audio files, without voice samples. It becomes [`Bound::audio`].
    pub(crate) audio: AudioLength,
    /// The number of input images.
    pub(crate) images: u64,
    /// The number of images to generate.
    pub(crate) generated_images: u64,
    /// Bytes of text to convert to speech.
    pub(crate) speech_bytes: u64,
}

/// Tokens per second of input audio.
const AUDIO_TOKENS_PER_SECOND: u64 = 10;
/// The input and output limits of transcription models.
const MAX_AUDIO_INPUT_TOKENS: u64 = 16_000;
const MAX_TRANSCRIPT_TOKENS: u64 = 2_000;
/// The lowest expected audio bitrate: speech at 8 kbit/s.
pub(super) const MIN_AUDIO_BYTES_PER_SECOND: u64 = 1_000;
/// The typical bitrate of recorded speech: 32 kbit/s.
pub(super) const TYPICAL_AUDIO_BYTES_PER_SECOND: u64 = 4_000;
/// Typical tokens of an input image, and of a generated one (square, medium quality).
const TYPICAL_IMAGE_TOKENS: u64 = 300;
const TYPICAL_GENERATED_IMAGE_TOKENS: u64 = 1_056;
/// Speech output is about 1.5 tokens per byte of text, and more for slow voices.
const MAX_SPEECH_TOKENS_PER_BYTE: u64 = 3;

/// Tokens for `seconds` of audio, plus one second for the truncated fraction.
pub(crate) fn audio_tokens(seconds: u64) -> u64 {
    seconds.saturating_add(1).saturating_mul(AUDIO_TOKENS_PER_SECOND)
}

impl MediaRequest {
    /// Measures a JSON body. Returns `None` unless the endpoint generates speech or images.
    pub(crate) fn from_json(endpoint: Endpoint, body: &[u8]) -> Option<Self> {
        if endpoint == Endpoint::Speech {
            let sizes = json::members(body, ["input", "instructions"]).ok();
            let sizes =
                sizes.and_then(|[input, instructions]| text_bytes(input).zip(text_bytes(instructions)));
            // If the body cannot be read, all of it counts as text to speak.
            let (input, instructions) = sizes.unwrap_or((length(body), 0));
            return Some(Self {
                text_bytes: input.saturating_add(instructions),
                speech_bytes: input,
                ..Self::default()
            });
        }
        if !matches!(endpoint, Endpoint::ImageGenerations | Endpoint::ImageEdits) {
            return None;
        }
        // If the body cannot be read, all of it counts as the prompt for one image.
        Some(Self::of_images(body).unwrap_or(Self {
            text_bytes: length(body),
            generated_images: 1,
            ..Self::default()
        }))
    }

    /// Returns `None` if the request is ambiguous or malformed.
    fn of_images(body: &[u8]) -> Option<Self> {
        let [prompt, count, images, mask] = json::members(body, ["prompt", "n", "images", "mask"]).ok()?;
        let images = images.unwrap_or(b"[]");
        if !images.starts_with(b"[") {
            return None;
        }
        // An `n` that is missing or not a number means one image.
        let count = count.filter(|count| matches!(count, [b'-' | b'0'..=b'9', ..])).unwrap_or(b"1");
        Some(Self {
            text_bytes: text_bytes(prompt)?,
            images: scan::elements(images).count() as u64 + u64::from(mask.is_some()),
            generated_images: serde_json::from_slice::<Count>(count).ok()?.value.unwrap_or(1).max(1),
            ..Self::default()
        })
    }

    /// Measures a multipart form. Its files are images or audio, depending on the endpoint.
    pub(crate) fn from_form(endpoint: Endpoint, form: &Form, body: &[u8]) -> Self {
        let has_images = matches!(endpoint, Endpoint::ImageEdits | Endpoint::ImageVariations);
        let mut contents = Self { generated_images: u64::from(has_images), ..Self::default() };
        for part in form.parts() {
            let value = &body[part.value.clone()];
            match part.kind {
                PartKind::File if has_images => contents.images += 1,
                PartKind::File => {
                    // A WAV header states the exact rate. For other formats the rate is assumed.
                    let known_rate = wav_byte_rate(value);
                    let slowest = known_rate.unwrap_or(MIN_AUDIO_BYTES_PER_SECOND);
                    let typical = known_rate.unwrap_or(TYPICAL_AUDIO_BYTES_PER_SECOND);
                    // Providers bill whole seconds. The max is rounded up, and the estimate to the nearest second.
                    contents.audio.max_ms += length(value).div_ceil(slowest) * 1_000;
                    contents.audio.typical_ms += ((length(value) + typical / 2) / typical).max(1) * 1_000;
                    contents.audio_bytes += length(value);
                }
                // Voice samples for speaker identification.
                PartKind::Text if value.starts_with(b"data:") => contents.audio_bytes += length(value),
                PartKind::Text if part.name == "n" && has_images => {
                    let count = std::str::from_utf8(value).ok().and_then(|count| count.parse().ok());
                    contents.generated_images = count.unwrap_or(1).max(1);
                }
                PartKind::Text if part.name == "model" => {}
                PartKind::Text => contents.text_bytes += length(value),
            }
        }
        contents
    }

    /// The max usage. Each byte of text counts as a token, and each input image as the largest generated one. A
    /// transcript is assumed to have no more tokens than its audio.
    pub(crate) fn bound(&self) -> Bound {
        let audio = self.input_audio_tokens(MIN_AUDIO_BYTES_PER_SECOND);
        let transcript = audio.min(MAX_TRANSCRIPT_TOKENS);
        let input_images = self.images.saturating_mul(GENERATED_IMAGE_TOKENS);
        let generated = self.generated_images.saturating_mul(GENERATED_IMAGE_TOKENS);
        let speech = self.speech_bytes.saturating_mul(MAX_SPEECH_TOKENS_PER_BYTE);
        Bound {
            input: REQUEST_TOKENS
                .saturating_add(self.text_bytes)
                .saturating_add(audio)
                .saturating_add(input_images),
            uncapped_output: transcript.saturating_add(generated).saturating_add(speech),
            audio: self.audio,
            // This supplies the defaults, including a single choice.
            ..Bound::from_input(0)
        }
    }

    /// The typical usage. Transcript text is excluded, because it is counted from the response.
    pub(crate) fn estimate(&self) -> MediaEstimate {
        let audio = self.input_audio_tokens(TYPICAL_AUDIO_BYTES_PER_SECOND);
        let text = self.text_bytes.div_ceil(TYPICAL_BYTES_PER_TOKEN);
        MediaEstimate {
            input: text
                .saturating_add(audio)
                .saturating_add(self.images.saturating_mul(TYPICAL_IMAGE_TOKENS)),
            // Speech has about 1.5 tokens per byte of text.
            output: (self.speech_bytes.saturating_mul(3) / 2)
                .saturating_add(self.generated_images.saturating_mul(TYPICAL_GENERATED_IMAGE_TOKENS)),
        }
    }

    /// The tokens of the input audio if it has this bitrate, up to the model's input limit.
    fn input_audio_tokens(&self, bytes_per_second: u64) -> u64 {
        if self.audio_bytes == 0 {
            0
        } else {
            audio_tokens(self.audio_bytes / bytes_per_second).min(MAX_AUDIO_INPUT_TOKENS)
        }
    }
}

/// The decoded size of all strings in a valid JSON value, not counting member names. A missing value has size 0.
/// Returns `None` if a string has an unpaired surrogate.
fn text_bytes(json: Option<&[u8]>) -> Option<u64> {
    let mut rest = std::str::from_utf8(json.unwrap_or_default()).ok()?;
    let mut sum = 0;
    while let Some(start) = rest.find('"') {
        let end = scan::string_end(rest.as_bytes(), start)?;
        sum += if rest[end..].trim_start().starts_with(':') {
            0
        } else {
            unescape::text_bytes(&rest[start..end])?
        };
        rest = &rest[end..];
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_and_estimates_audio_and_image_tokens() {
        let of = |endpoint, body: &str| MediaRequest::from_json(endpoint, body.as_bytes());
        #[rustfmt::skip]
        let rows = [
            // contents                                                                                 at most        likely        why
            (of(Endpoint::Speech, r#"{"input":"12345678","voice":"alloy","instructions":"1234"}"#),     (12, 24),      (3, 12),      "the duration depends on the text length"),
            (of(Endpoint::ImageGenerations, r#"{"prompt":"1234","n":2}"#),                              (4, 16_000),   (1, 2_112),   "two images"),
            (of(Endpoint::ImageGenerations, r#"{"prompt":"1234","n":null}"#),                           (4, 8_000),    (1, 1_056),   "one image by default"),
            (of(Endpoint::ImageEdits, r#"{"prompt":"1234","images":[{"image_url":"data:…"}],"mask":{}}"#), (16_004, 8_000), (601, 1_056), "by reference"),
            (Some(MediaRequest { audio_bytes: 60_000, ..MediaRequest::default() }),                                   (610, 610),    (160, 0),     "a minute at most, 15 s usually"),
            (Some(MediaRequest { audio_bytes: 25_000_000, ..MediaRequest::default() }),                               (16_000, 2_000), (16_000, 0), "capped at the model limit"),
            (of(Endpoint::ChatCompletions, "{}"),                                                       (0, 0),        (0, 0),       "nothing but text"),
        ];
        for (contents, (input, made), (likely_input, output), why) in rows {
            let contents = contents.unwrap_or_default();
            let bound = contents.bound();
            assert_eq!((bound.input - REQUEST_TOKENS, bound.uncapped_output), (input, made), "{why}");
            assert_eq!(contents.estimate(), MediaEstimate { input: likely_input, output }, "{why}");
        }
    }
}
