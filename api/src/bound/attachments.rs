//! Measures the images, audio and documents of a chat request by pixels, seconds and pages, as providers bill them.

use super::counter::{Measure, TextCounter};
use super::media::{MIN_AUDIO_BYTES_PER_SECOND, TYPICAL_AUDIO_BYTES_PER_SECOND};
use super::{TYPICAL_BYTES_PER_TOKEN, length, pdf};
use crate::client_base64::{DataUrl, decode_start};

/// Base64 characters to decode for a file's header. A JPEG can have large metadata before its dimensions.
/// The short length is tried first.
const HEADER_CHARS: [usize; 2] = [1_024, 256 * 1_024];
/// Tokens per second of input audio. This is Gemini's rate; OpenAI's is lower (10 per second).
/// <https://ai.google.dev/gemini-api/docs/tokens>
const AUDIO_TOKENS_PER_SECOND: u64 = 32;
/// The max tokens of a PDF page. A page is billed both as text (usually up to 3,000 tokens) and as an image (up to
/// 4,784).
/// <https://platform.claude.com/docs/en/build-with-claude/pdf-support>
const PAGE_TOKENS: u64 = 3_000 + 4_784;
const TYPICAL_PAGE_TOKENS: u64 = 2_300;
/// The typical size of a page, used to estimate the page count of a document whose pages were not counted.
const TYPICAL_PAGE_BYTES: u64 = 200_000;
/// The width and height assumed for an image whose dimensions are unknown.
const TYPICAL_IMAGE_PIXELS: u64 = 1_024;

/// The input of a request that is not text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attachments {
    /// The upper bound on tokens. Content of unknown size is not included.
    pub tokens: u64,
    /// The likely tokens, for when the provider reports no usage.
    pub typical_tokens: u64,
    /// The bytes that the attachments occupy in the request body.
    pub bytes: u64,
    /// Whether there is a PDF. A PDF's bound comes from its page count, and is far above its usual cost.
    pub has_documents: bool,
}

impl Attachments {
    /// Adds one attachment with its max and typical tokens. `data` is its text in the request body.
    fn add(&mut self, tokens: u64, typical_tokens: u64, data: &str) {
        self.tokens = self.tokens.saturating_add(tokens);
        self.typical_tokens = self.typical_tokens.saturating_add(typical_tokens);
        self.bytes += length(data.as_bytes());
    }
}

impl TextCounter<'_> {
    /// Records an image. If its dimensions cannot be read from `data`, it counts as the largest possible one, unless
    /// the model has a fixed price for the `detail` level `low`.
    pub(super) fn add_image(&mut self, data: Option<&str>, detail: Option<&str>) {
        let rule = self.images;
        let data = data.unwrap_or_default();
        let known = match rule.low_detail {
            Some(tokens) if detail == Some("low") => Some(tokens),
            Some(_) | None => image_size(data).map(|size| rule.tokens(size.width as u64, size.height as u64)),
        };
        let typical = known.unwrap_or_else(|| rule.tokens(TYPICAL_IMAGE_PIXELS, TYPICAL_IMAGE_PIXELS));
        self.found.attachments.add(known.unwrap_or(rule.max), typical, data);
    }

    /// Records a file, given as base64 or as a data URL. `media_type` is the type that the request declares, if any.
    pub(super) fn add_file(&mut self, data: &str, media_type: &str) {
        let (url_type, base64) = split_url(data);
        let media_type = url_type.unwrap_or(media_type);
        if media_type.starts_with("image/") {
            return self.add_image(Some(data), None);
        }
        let header = decode_start(base64, HEADER_CHARS[0]).unwrap_or_default();
        // Four base64 characters encode three bytes.
        let bytes = length(base64.as_bytes()) * 3 / 4;
        let tokens = if header.starts_with(b"%PDF") {
            self.found.attachments.has_documents = true;
            FileTokens::of_pdf(base64, bytes, self.measure)
        } else if media_type.starts_with("audio/") && !header.is_empty() {
            FileTokens::of_audio(&header, bytes)
        } else if media_type.starts_with("text/") || media_type == "application/json" {
            FileTokens { max: Some(bytes), typical: bytes / TYPICAL_BYTES_PER_TOKEN }
        } else {
            FileTokens { max: None, typical: bytes.div_ceil(TYPICAL_PAGE_BYTES) * TYPICAL_PAGE_TOKENS }
        };
        // This flag says that the input may fill the whole context window, so the file itself adds 0 to the bound.
        self.found.has_references |= tokens.max.is_none();
        self.found.attachments.add(tokens.max.unwrap_or(0), tokens.typical, data);
    }

    /// Records encrypted reasoning. It is billed as the decrypted text, which has far fewer tokens than the base64
    /// form.
    pub(super) fn add_encrypted(&mut self, json: &str) {
        let bytes = length(json.as_bytes());
        // The quick measure counts one token per byte. The exact count assumes at most one per two bytes.
        let max = if matches!(self.measure, Measure::Bytes) { bytes } else { bytes / 2 };
        self.found.attachments.add(max, bytes / TYPICAL_BYTES_PER_TOKEN, json);
    }
}

/// The input tokens of one file.
struct FileTokens {
    /// `None` if there is no known upper bound.
    max: Option<u64>,
    typical: u64,
}

impl FileTokens {
    /// Measures a PDF of `bytes` bytes by its pages.
    fn of_pdf(base64: &str, bytes: u64, measure: Measure<'_>) -> Self {
        // Counting pages decodes the whole file, so only the slower, exact count does it.
        let pages = match measure {
            Measure::Tokens(_) => decode_start(base64, usize::MAX).and_then(|file| pdf::pages(&file)),
            Measure::Bytes => None,
        };
        let likely_pages = pages.unwrap_or(bytes.div_ceil(TYPICAL_PAGE_BYTES));
        Self {
            max: pages.map(|pages| pages.saturating_mul(PAGE_TOKENS)),
            typical: likely_pages.saturating_mul(TYPICAL_PAGE_TOKENS),
        }
    }

    /// Measures an audio file of `bytes` bytes by its duration. Unless it is a WAV file, its bitrate is assumed.
    fn of_audio(header: &[u8], bytes: u64) -> Self {
        let known_rate = wav_byte_rate(header);
        let max_seconds = bytes.div_ceil(known_rate.unwrap_or(MIN_AUDIO_BYTES_PER_SECOND));
        let typical_seconds = bytes.div_ceil(known_rate.unwrap_or(TYPICAL_AUDIO_BYTES_PER_SECOND));
        Self {
            max: Some(max_seconds * AUDIO_TOKENS_PER_SECOND),
            typical: typical_seconds * AUDIO_TOKENS_PER_SECOND,
        }
    }
}

/// The dimensions in the header of an inline image.
fn image_size(data: &str) -> Option<imagesize::ImageSize> {
    let (_, base64) = split_url(data);
    let mut headers = HEADER_CHARS.into_iter().filter_map(|chars| decode_start(base64, chars));
    headers.find_map(|header| imagesize::blob_size(&header).ok())
}

/// Splits a data URL into its media type and its base64 text. Other text is returned as it is.
fn split_url(data: &str) -> (Option<&str>, &str) {
    if let Some(url) = DataUrl::parse(data) {
        return (Some(url.media_type), url.data);
    }
    let parts = data.strip_prefix("data:").and_then(|rest| rest.split_once(','));
    parts.map_or((None, data), |(head, base64)| (head.split(';').next(), base64))
}

/// The bytes per second of an uncompressed WAV file, from its sample rate and frame size.
pub(super) fn wav_byte_rate(header: &[u8]) -> Option<u64> {
    let format = header.strip_prefix(b"RIFF")?.get(4..)?.strip_prefix(b"WAVEfmt ")?;
    // The little-endian fields, with their sizes in bytes: chunk size (4), encoding (2; PCM is 1 and float is 3),
    // channels (2), sample rate (4; `a` to `d`), byte rate (4), and frame size (2; `low` and `high`).
    let [_, _, _, _, 1 | 3, 0, _, _, a, b, c, d, _, _, _, _, low, high, ..] = *format else { return None };
    let rate = u64::from(u32::from_le_bytes([a, b, c, d])) * u64::from(u16::from_le_bytes([low, high]));
    (rate > 0).then_some(rate)
}

#[cfg(test)]
#[path = "attachments_test.rs"]
mod tests;
