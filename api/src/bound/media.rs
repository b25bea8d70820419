//! Token bounds and estimates for audio and images. Their size in bytes does not determine their tokens, and some
//! providers report no usage for them.
//!
//! Budgets reserve the bound before the request is sent. If the provider reports no usage, the ledger records the
//! estimate and marks it as estimated. The constants are OpenAI's values as of late 2026.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Bound, MADE_IMAGE_TOKENS, REQUEST_TOKENS, length};
use crate::borrowed::{Count, Present, TextBytes};
use crate::endpoint::Endpoint;
use crate::form::{Form, PartKind};

/// The typical token usage of an audio or image request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Likely {
    /// Estimated input tokens.
    pub input: u64,
    /// Estimated output tokens.
    pub output: u64,
}

/// The sizes of a media request's input and requested output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    /// Bytes of text.
    pub(crate) text: u64,
    /// Bytes of input audio.
    pub(crate) sound: u64,
    /// The number of input images.
    pub(crate) images: u64,
    /// The number of images to generate.
    pub(crate) made_images: u64,
    /// Bytes of text to convert to speech.
    pub(crate) spoken: u64,
}

/// Tokens per second of input audio.
const SECOND_TOKENS: u64 = 10;
/// The input and output limits of transcription models.
const MOST_HEARD_TOKENS: u64 = 16_000;
const MOST_WRITTEN_TOKENS: u64 = 2_000;
/// The lowest expected audio bitrate: speech at 8 kbit/s.
const LEAST_SECOND_BYTES: u64 = 1_000;
/// The typical bitrate of recorded speech: 32 kbit/s.
const USUAL_SECOND_BYTES: u64 = 4_000;
/// Typical tokens of an input image, and of a generated one (square, medium quality).
const USUAL_IMAGE_TOKENS: u64 = 300;
const USUAL_MADE_IMAGE_TOKENS: u64 = 1_056;
/// Speech output is about 1.5 tokens per byte of text, and more for slow voices.
const MOST_SPOKEN_TOKENS: u64 = 3;
const USUAL_BYTES_PER_TOKEN: u64 = 4;

/// Tokens for `seconds` of audio, plus one second for the truncated fraction.
pub(crate) fn heard(seconds: u64) -> u64 {
    seconds.saturating_add(1).saturating_mul(SECOND_TOKENS)
}

impl Contents {
    /// Measures a JSON body. Returns `None` unless the endpoint generates speech or images.
    pub(crate) fn of_json(endpoint: Endpoint, body: &[u8]) -> Option<Self> {
        if endpoint == Endpoint::Speech {
            let read = serde_json::from_slice::<Speech>(body);
            let (input, instructions) =
                read.map_or((length(body), 0), |speech| (speech.input.0, speech.instructions.0));
            return Some(Self { text: input.saturating_add(instructions), spoken: input, ..Self::default() });
        }
        if !matches!(endpoint, Endpoint::ImageGenerations | Endpoint::ImageEdits) {
            return None;
        }
        let picture = serde_json::from_slice::<Picture>(body);
        Some(picture.map_or_else(
            |_| Self { text: length(body), made_images: 1, ..Self::default() },
            |Picture { prompt, n, images, mask }| Self {
                text: prompt.0,
                images: images.map_or(0, |images| images.len() as u64) + u64::from(mask.0),
                made_images: n.0.unwrap_or(1).max(1),
                ..Self::default()
            },
        ))
    }

    /// Measures a multipart form. Its files are images or audio, depending on the endpoint.
    pub(crate) fn of_form(endpoint: Endpoint, form: &Form, body: &[u8]) -> Self {
        let has_images = matches!(endpoint, Endpoint::ImageEdits | Endpoint::ImageVariations);
        let mut contents = Self { made_images: u64::from(has_images), ..Self::default() };
        for part in form.parts() {
            let value = &body[part.value.clone()];
            match part.kind {
                PartKind::File if has_images => contents.images += 1,
                PartKind::File => contents.sound += length(value),
                // Voice samples for speaker identification.
                PartKind::Text if value.starts_with(b"data:") => contents.sound += length(value),
                PartKind::Text if part.name == "n" && has_images => {
                    let count = std::str::from_utf8(value).ok().and_then(|count| count.parse().ok());
                    contents.made_images = count.unwrap_or(1).max(1);
                }
                PartKind::Text if part.name == "model" => {}
                PartKind::Text => contents.text += length(value),
            }
        }
        contents
    }

    pub(crate) fn bound(&self) -> Bound {
        let heard = self.heard(LEAST_SECOND_BYTES);
        let written = heard.min(MOST_WRITTEN_TOKENS);
        let shown = self.images.saturating_mul(MADE_IMAGE_TOKENS);
        let made = self.made_images.saturating_mul(MADE_IMAGE_TOKENS);
        let spoken = self.spoken.saturating_mul(MOST_SPOKEN_TOKENS);
        Bound {
            input: REQUEST_TOKENS.saturating_add(self.text).saturating_add(heard).saturating_add(shown),
            made: written.saturating_add(made).saturating_add(spoken),
            ..Bound::of_input(0)
        }
    }

    /// The typical usage. Transcript text is excluded, because it is counted from the response.
    pub(crate) fn likely(&self) -> Likely {
        let heard = self.heard(USUAL_SECOND_BYTES);
        let text = self.text.div_ceil(USUAL_BYTES_PER_TOKEN);
        Likely {
            input: text.saturating_add(heard).saturating_add(self.images.saturating_mul(USUAL_IMAGE_TOKENS)),
            output: (self.spoken.saturating_mul(3) / 2)
                .saturating_add(self.made_images.saturating_mul(USUAL_MADE_IMAGE_TOKENS)),
        }
    }

    fn heard(&self, second_bytes: u64) -> u64 {
        if self.sound == 0 { 0 } else { heard(self.sound / second_bytes).min(MOST_HEARD_TOKENS) }
    }
}

#[derive(Deserialize)]
struct Speech {
    #[serde(default)]
    input: TextBytes,
    #[serde(default)]
    instructions: TextBytes,
}

/// An image generation or edit request.
#[derive(Deserialize)]
struct Picture {
    #[serde(default)]
    prompt: TextBytes,
    #[serde(default)]
    n: Count,
    images: Option<Vec<IgnoredAny>>,
    #[serde(default)]
    mask: Present,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sound_and_images_are_bounded_by_what_they_can_be() {
        let of = |endpoint, body: &str| Contents::of_json(endpoint, body.as_bytes());
        #[rustfmt::skip]
        let rows = [
            // contents                                                                                 at most        likely        why
            (of(Endpoint::Speech, r#"{"input":"12345678","voice":"alloy","instructions":"1234"}"#),     (12, 24),      (3, 12),      "it lasts as long as its text"),
            (of(Endpoint::ImageGenerations, r#"{"prompt":"1234","n":2}"#),                              (4, 16_000),   (1, 2_112),   "two images"),
            (of(Endpoint::ImageGenerations, r#"{"prompt":"1234","n":null}"#),                           (4, 8_000),    (1, 1_056),   "one, if nobody says"),
            (of(Endpoint::ImageEdits, r#"{"prompt":"1234","images":[{"image_url":"data:…"}],"mask":{}}"#), (16_004, 8_000), (601, 1_056), "by reference"),
            (Some(Contents { sound: 60_000, ..Contents::default() }),                                   (610, 610),    (160, 0),     "a minute at most, 15 s usually"),
            (Some(Contents { sound: 25_000_000, ..Contents::default() }),                               (16_000, 2_000), (16_000, 0), "never more than models take"),
            (of(Endpoint::ChatCompletions, "{}"),                                                       (0, 0),        (0, 0),       "nothing but text"),
        ];
        for (contents, (input, made), (likely_input, output), why) in rows {
            let contents = contents.unwrap_or_default();
            let bound = contents.bound();
            assert_eq!((bound.input - REQUEST_TOKENS, bound.made), (input, made), "{why}");
            assert_eq!(contents.likely(), Likely { input: likely_input, output }, "{why}");
        }
    }
}
