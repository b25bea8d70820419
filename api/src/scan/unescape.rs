//! Decodes the escapes in JSON strings.

use std::borrow::Cow;
use std::iter;

use super::string::backslashes;

/// Decodes a JSON string, borrowing it if it has no escapes. Returns `None` if it is not a string or has an unpaired
/// surrogate.
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    // `done` is the offset in `text` up to which `decoded` is complete. It stays 0 if there is no escape.
    let mut decoded = String::new();
    let mut done = 0;
    for escape in backslashes(text.as_bytes()) {
        // An earlier escape may contain this backslash.
        let Some(plain) = text.get(done..escape) else { continue };
        let (char, length) = escaped(&text[escape..])?;
        decoded.reserve(text.len() - done);
        decoded.push_str(plain);
        decoded.push(char);
        done = escape + length;
    }
    Some(if done == 0 { Cow::Borrowed(text) } else { Cow::Owned(decoded + &text[done..]) })
}

/// The decoded length of a JSON string in bytes. Returns `None` in the same cases as [`string`].
pub(crate) fn text_bytes(json: &str) -> Option<u64> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    let mut bytes = text.len();
    let mut done = 0;
    for escape in backslashes(text.as_bytes()) {
        // A backslash before `done` is part of the previous escape, as in `\\`.
        if escape >= done {
            let (char, length) = escaped(&text[escape..])?;
            bytes -= length - char.len_utf8();
            done = escape + length;
        }
    }
    u64::try_from(bytes).ok()
}

/// The offsets and decoded characters of a JSON string's content. An unpaired surrogate is not decoded.
pub(crate) fn char_indices(text: &str) -> impl Iterator<Item = (usize, char)> {
    let mut next = 0;
    iter::from_fn(move || {
        let at = next;
        let first = text[next..].chars().next()?;
        let escape = if first == '\\' { escaped(&text[at..]) } else { None };
        let (char, length) = escape.unwrap_or((first, first.len_utf8()));
        next += length;
        Some((at, char))
    })
}

/// Decodes the escape at the start of `text`. Returns the character and the escape's length (RFC 8259, section 7).
#[inline]
fn escaped(text: &str) -> Option<(char, usize)> {
    let char = match text.as_bytes().get(1)? {
        b'n' => '\n',
        b'"' => '"',
        b'\\' => '\\',
        b'/' => '/',
        b't' => '\t',
        b'r' => '\r',
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'u' => {
            // An escape such as `\u00e9` has six bytes.
            // A surrogate pair takes two of them, and otherwise `second` is not used.
            let first = code_unit(text)?;
            let second = text.get(6..).and_then(code_unit);
            let char = char::decode_utf16([Some(first), second].into_iter().flatten()).next()?.ok()?;
            return Some((char, 6 * char.len_utf16()));
        }
        _ => return None,
    };
    Some((char, 2))
}

/// Decodes the UTF-16 code unit in the `\u` escape at the start of `text`.
fn code_unit(text: &str) -> Option<u16> {
    let digits = text.strip_prefix(r"\u")?.get(..4)?;
    // `from_str_radix` would also accept a sign.
    if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    u16::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_read_as_serde_reads_them() {
        #[rustfmt::skip]
        let cases = [
            r#""""#,
            r#""plain é""#,
            r#""\"\\\/\b\f\n\r\t""#,          // all short escapes
            r#""a\u0041\u00e9\u20ACz""#,
            r#""\ud83d\ude00!""#,             // a pair
            r#""\ud83d""#,                    // half of one
            r#""\ud83d\u0041""#,
            r#""\ude00""#,
            r#""\ud83d\n""#,
            r#""\u12""#,                      // this row and the following are invalid JSON
            r#""\u+123""#,
            r#""\x""#,
            r#""\""#,
            r#"""#,
            "7",
            "",
        ];
        for json in cases {
            let read = serde_json::from_str::<String>(json).ok();
            assert_eq!(text_bytes(json), read.as_ref().map(|text| text.len() as u64), "{json}");
            assert_eq!(string(json).map(Cow::into_owned), read, "{json}");
        }
    }
}
