//! Reads base64 as clients write it: in either alphabet of RFC 4648, with or without padding, and wrapped in lines.
//!
//! Google's Python SDK writes the URL-safe alphabet (`google/genai/_common.py`). Guardrails, token counting and
//! translation all use this module, so that they see the same file.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use memchr::memchr3;

const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The parts of `data:<media type>;base64,<data>` (RFC 2397).
pub(crate) struct DataUrl<'a> {
    /// The media type without its parameters.
    pub(crate) media_type: &'a str,
    pub(crate) data: &'a str,
}

impl<'a> DataUrl<'a> {
    /// Parses a URL, whose keywords may be in any case.
    pub(crate) fn parse(url: &'a str) -> Option<Self> {
        const MARKER: &str = ";base64,";
        let starts_with = |text: &str, word: &str| {
            text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word))
        };
        if !starts_with(url, "data:") {
            return None;
        }
        let (end, _) = url.match_indices(';').find(|(at, _)| starts_with(&url[*at..], MARKER))?;
        let media_type = url["data:".len()..end].split(';').next()?;
        Some(Self { media_type, data: &url[end + MARKER.len()..] })
    }
}

/// Decodes a whole text.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    if has_variant_characters(text) {
        return LENIENT.decode(standard_characters(text).collect::<Vec<u8>>()).ok();
    }
    LENIENT.decode(text.trim_end_matches('=')).ok()
}

/// Decodes the complete groups in the first `max_chars` characters.
pub(crate) fn decode_start(text: &str, max_chars: usize) -> Option<Vec<u8>> {
    let start = &text[..text.floor_char_boundary(max_chars)];
    let mut characters: Vec<u8> = standard_characters(start).filter(|byte| *byte != b'=').collect();
    characters.truncate(characters.len() / 4 * 4);
    LENIENT.decode(characters).ok()
}

/// Converts a text to one padded line in the standard alphabet, which every provider accepts.
pub(crate) fn to_standard(text: String) -> String {
    if text.len().is_multiple_of(4) && !has_variant_characters(&text) {
        return text;
    }
    // Text that is not base64 is left for the provider to refuse.
    decode(&text).map_or(text, |bytes| LENIENT.encode(bytes))
}

/// Whether the text has white space, or characters of the URL-safe alphabet.
pub(crate) fn has_variant_characters(text: &str) -> bool {
    let bytes = text.as_bytes();
    memchr3(b'-', b'_', b'\n', bytes).is_some() || memchr3(b'\r', b' ', b'\t', bytes).is_some()
}

fn standard_characters(text: &str) -> impl Iterator<Item = u8> {
    let unpadded = text.trim_ascii_end().trim_end_matches('=');
    unpadded.bytes().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| match byte {
        b'-' => b'+',
        b'_' => b'/',
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variant_gives_the_same_bytes() {
        for text in
            ["+/+/QQ==", "-_-_QQ==", "+/+/QQ", "-_+/QQ", "+/+/\r\nQQ=\n=\n", "+/+/ QQ==", "+/+/QR===="]
        {
            assert_eq!(decode(text).unwrap(), b"\xfb\xff\xbfA", "{text}");
            assert_eq!(decode_start(text, 6).unwrap(), b"\xfb\xff\xbf", "{text}");
            assert_eq!(to_standard(text.to_owned()), "+/+/QQ==", "{text}");
        }
        for text in ["Q", "QQ==QQ==", "QQ%3D", "é-"] {
            assert_eq!(decode(text), None, "{text}");
            assert_eq!(to_standard(text.to_owned()), text);
        }
    }
}
