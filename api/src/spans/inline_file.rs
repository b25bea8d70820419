//! Decides whether a JSON string is a file in base64, so that guardrails can inspect the file's decoded content.
//!
//! Ordinary text, such as a list of numbers or an API key, can be valid base64 too. If in doubt, a string is inspected
//! twice: decoded as a file, and undecoded as text.

use crate::client_base64::{self, DataUrl};
use crate::scan;

/// Members that hold a file in base64.
pub(super) const MEMBERS: [&str; 11] = [
    "data",
    "bytes",
    "blob",
    "file_data",
    "file_url",
    "image_url",
    "audio",
    "b64_json",
    "result",
    "bytesBase64Encoded",
    "partial_image_b64",
];
/// The members among these that can also hold plain text.
pub(super) const AMBIGUOUS_MEMBERS: [&str; 3] = ["data", "bytes", "result"];
/// A shorter string that happens to be valid base64 is also inspected as text.
const MIN_FILE_CHARS: usize = 128;
/// Encoders wrap their lines after 60, 64 or 76 characters.
const MIN_LINE_CHARS: usize = 60;

/// What the API says about a string's content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    /// The string is text, although it may still be a data URL.
    Text,
    /// The string is a file in base64.
    Base64,
    /// The string may be either.
    Unknown,
}

/// A string that is, or may be, a file.
pub(super) struct InlineFile {
    /// The position in the string at which the base64 starts.
    pub(super) start: usize,
    /// The content, or `None` if it cannot be decoded.
    pub(super) bytes: Option<Vec<u8>>,
    /// Whether the string is certainly a file. If so, and its content is not text, it is reported as unreadable.
    pub(super) is_file: bool,
    /// Whether the string must also be inspected undecoded, as text.
    pub(super) may_be_text: bool,
}

impl InlineFile {
    /// Returns `None` for plain text.
    pub(super) fn find(text: &str, encoding: Encoding) -> Option<Self> {
        // A log of server-sent events also starts with `data:`, but no media type follows.
        if let Some(url) = DataUrl::parse(text).filter(|url| !url.media_type.contains(['{', '\n'])) {
            let bytes = client_base64::decode(url.data);
            // A message can continue after a URL that was pasted into it.
            let has_more_text =
                url.data.contains(' ') || (encoding == Encoding::Text && url.data.contains('\n'));
            let may_be_text = bytes.is_none() || has_more_text;
            return Some(Self { start: text.len() - url.data.len(), bytes, is_file: true, may_be_text });
        }
        let is_short = text.len() < MIN_FILE_CHARS;
        match encoding {
            Encoding::Base64 => {
                let bytes = client_base64::decode(text);
                let may_be_text = is_short || bytes.is_none() || text.contains(' ');
                Some(Self { start: 0, bytes, is_file: true, may_be_text })
            }
            // Base64 counts as a file only if it is long, and its first line is as long as an encoder would make it.
            Encoding::Unknown if !text.contains(' ') => {
                let bytes = client_base64::decode(text)?;
                let is_file = !is_short && text.lines().next()?.len() >= MIN_LINE_CHARS;
                // Line breaks, `-` and `_` are valid in some variants of base64, but also suggest a list or an
                // identifier.
                let may_be_text = is_short || client_base64::has_variant_characters(text);
                Some(Self { start: 0, bytes: Some(bytes), is_file, may_be_text })
            }
            Encoding::Unknown | Encoding::Text => None,
        }
    }
}

/// Whether the object at the start of `json`, which is in the member `name`, has a file as its `data` or `bytes`.
pub(super) fn is_file_object(name: &str, json: &[u8]) -> bool {
    let kind = || scan::members(json).find(|member| member.is("type")).map(|member| member.value);
    match name {
        "inlineData" | "inline_data" | "mediaChunks" | "media_chunks" | "input_audio" | "audio" | "video" => {
            true
        }
        // Anthropic's sources have a type, and Bedrock's have none.
        "source" => kind().is_none_or(|kind| kind == br#""base64""#),
        // These are the content blocks of MCP and of Google's interactions.
        "content" | "input" | "result" => {
            matches!(kind(), Some(br#""image""# | br#""audio""# | br#""video""# | br#""document""#))
        }
        _ => false,
    }
}
