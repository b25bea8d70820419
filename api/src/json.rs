//! Validates the JSON that clients send, and limits how deeply it may nest and how much memory parsing it can take.

mod memory;

use std::fmt;

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

use crate::borrowed::Text;
use crate::error::Malformed;
pub use crate::scan::index::BodyIndex;
pub use crate::scan::validate::MAX_DEPTH;
use crate::scan::{self, unescape};
pub use memory::{forwarded_message_bytes, parsed_bytes};

/// Fails if `body` nests more than [`MAX_DEPTH`] arrays and objects. It does not check that `body` is valid JSON.
pub fn check_depth(body: &[u8]) -> Result<(), Malformed> {
    let mut at = 0;
    let mut depth = 0_usize;
    while let Some(byte) = body.get(at) {
        match byte {
            // Skip to the closing quote, because brackets within a string do not count.
            b'"' => at = scan::string_end(body, at).unwrap_or(body.len()) - 1,
            b'{' | b'[' if depth == MAX_DEPTH => return Err(too_deep()),
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
    }
    Ok(())
}

pub(crate) fn too_deep() -> Malformed {
    Malformed::new(format!(
        "the JSON is nested too deeply: it may have at most {MAX_DEPTH} levels of arrays and objects"
    ))
}

/// Validates that `body` is one JSON object within the nesting limit, and passes each member's name and raw value to
/// `each`.
pub(crate) fn object<'a>(body: &'a [u8], each: impl FnMut(&str, &'a str)) -> Result<(), Malformed> {
    indexed_object(body, &mut BodyIndex::default(), each)
}

/// Like [`object`], and fills the index of `body`.
pub(crate) fn indexed_object<'a>(
    body: &'a [u8],
    index: &mut BodyIndex,
    mut each: impl FnMut(&str, &'a str),
) -> Result<(), Malformed> {
    let text = simdutf8::compat::from_utf8(body).map_err(|error| {
        Malformed::new(format!("the body must be JSON in UTF-8; byte {} is not UTF-8", error.valid_up_to()))
    })?;
    let valid = scan::validate::object(text, index, |key, value| {
        // `key` is raw JSON. Without escapes, it only needs its quotes removed.
        if key.contains('\\') {
            each(&unescape::string(key)?, value);
        } else {
            each(&key[1..key.len() - 1], value);
        }
        Some(())
    });
    if valid.is_some() {
        return Ok(());
    }
    // The body is invalid. The rest only finds out why.
    check_depth(body)?;
    Err(explain(text))
}

/// Like [`object`], but returns the values of `names`. Null counts as absent, and a duplicate is an error.
pub(crate) fn members<'a, const N: usize>(
    body: &'a [u8],
    names: [&str; N],
) -> Result<[Option<&'a [u8]>; N], Malformed> {
    let mut values = [None; N];
    let mut duplicate = None;
    object(body, |name, value| {
        let Some(at) = names.iter().position(|wanted| *wanted == name) else { return };
        let earlier = values[at].replace(value.as_bytes());
        if earlier.is_some() {
            duplicate = Some(names[at]);
        }
    })?;
    if let Some(name) = duplicate {
        return Err(given_twice(name));
    }
    Ok(values.map(|value| value.filter(|value| *value != b"null")))
}

pub(crate) fn given_twice(path: &str) -> Malformed {
    Malformed::at(path, format!("`{path}` is given twice"))
}

/// Why `text` is not a valid object. The validator gives no reasons, so `serde_json` reads the text again.
fn explain(text: &str) -> Malformed {
    let mut reader = serde_json::Deserializer::from_str(text);
    let read = if text.trim_start().starts_with('{') {
        reader.deserialize_map(AnyObject)
    } else {
        reader.deserialize_ignored_any(IgnoredAny).map(drop)
    };
    Malformed::new(match read.and_then(|()| reader.end()) {
        Ok(()) => format!("the body is not a JSON object: `{}`", excerpt(text.trim_start())),
        Err(error) => format!("the body is not valid JSON: {error}"),
    })
}

/// Accepts an object whose names can be decoded.
struct AnyObject;

impl<'de> Visitor<'de> for AnyObject {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_entry::<Text<'de>, IgnoredAny>()?.is_some() {}
        Ok(())
    }
}

/// Replaces a long string with a short one before it goes to a parser that expects another type. The error of
/// `serde_json` would quote the whole string, in up to six times its size.
pub(crate) fn abridged(json: &str) -> &str {
    const MAX_QUOTED_BYTES: usize = 256;
    if json.len() > MAX_QUOTED_BYTES && json.starts_with('"') { "\"…\"" } else { json }
}

/// Truncates `text` for use in an error message.
pub(crate) fn excerpt(text: &str) -> String {
    const CHARS: usize = 40;
    match text.char_indices().nth(CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::{Dialect, Endpoint};
    use crate::mcp::Message;
    use crate::objects::{batches, names};
    use crate::peek::{PathParams, peek, peek_gemini};

    type Reader = fn(&[u8]) -> Option<String>;

    fn error<T>(result: Result<T, Malformed>) -> Option<String> {
        result.err().map(|error| error.message)
    }

    #[test]
    fn every_reader_of_client_json_enforces_the_nesting_limit() {
        #[rustfmt::skip]
        let readers: [Reader; 11] = [
            |body| error(check_depth(body)),
            |body| error(peek(Endpoint::ChatCompletions, body)),
            |body| error(peek_gemini(&PathParams { model: "m".to_owned(), stream: false }, body)),
            |body| error(names::parse(body)),
            |body| error(names::mark(body, "name", "p")),
            |body| error(names::mark_upload(body, "p")),
            |body| error(batches::input(Dialect::Anthropic, body)),
            |body| error(batches::endpoint_of_line(body)),
            |body| error(batches::named_models(body)),
            |body| Message::read(body).err().map(|error| error.message),
            |body| Message::read_batch(&[b"[", body, b"]"].concat())?.err().map(|error| error.message),
        ];
        let body = |depth: usize| {
            let members =
                r#""model":"m","requests":[],"url":"/v1/responses","body":{},"jsonrpc":"2.0","method":"a""#;
            let open = "[".repeat(depth - 1);
            let close = "]".repeat(depth - 1);
            let text = "[".repeat(200);
            format!(r#"{{{members},"text":"\"{text}","x":{open}{close}}}"#).into_bytes()
        };
        for (row, read) in readers.into_iter().enumerate() {
            let is_batch = row == readers.len() - 1;
            let limit = MAX_DEPTH - usize::from(is_batch);
            assert_eq!(read(&body(limit)), None, "reader {row}");
            assert!(read(&body(limit + 1)).unwrap().contains("at most 100"), "reader {row}");
        }
        assert!(serde_json::from_slice::<serde_json::Value>(&body(MAX_DEPTH + 20)).is_ok());
    }
}
