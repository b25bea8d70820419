//! Lenient, zero-copy deserializers for reading a few members of untrusted JSON.
//!
//! Every stream event is parsed with these types. They do not allocate in the common case and do not fail on an
//! unexpected type, so a partly understood response is still forwarded and metered.
//!
//! `#[serde(borrow)]` on one field lets the whole struct borrow, so its other fields do not need the attribute.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

/// A string that is borrowed unless it has escapes (serde never borrows a `Cow` inside an `Option`). Other JSON types
/// deserialize as the empty string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text<'a>(pub Cow<'a, str>);

impl Text<'_> {
    /// Converts the text to an owned string. It is copied only if it was borrowed.
    pub fn into_string(self) -> String {
        self.0.into_owned()
    }
}

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

/// The number of text bytes in a value: the length of a string, or the sum over all nested strings.
///
/// Some providers send content and reasoning as lists of parts where others send one string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextBytes {
    /// The decoded length in UTF-8.
    pub bytes: u64,
}

/// A token count. Fractions are truncated, negative numbers become 0, and values that are not numbers become `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    /// The count, if the JSON value is a number.
    pub value: Option<u64>,
}

impl Count {
    /// The count, or 0 if there is none.
    pub fn or_zero(self) -> u64 {
        self.value.unwrap_or(0)
    }
}

/// Whether a value is present and not null.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Present {
    /// False for a missing member and for `null`.
    pub is_present: bool,
}

impl<'de: 'a, 'a> Deserialize<'de> for Text<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let convert = |value: Visited<'de, '_>| match value {
            Visited::Borrowed(text) => Self(Cow::Borrowed(text)),
            Visited::Transient(text) => Self(Cow::Owned(text.to_owned())),
            Visited::Number(_) | Visited::Other => Self::default(),
        };
        deserializer.deserialize_any(LenientVisitor { if_null: Self::default(), convert })
    }
}

impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let convert = |value: Visited<'de, '_>| match value {
            Visited::Number(number) => Self { value: Some(number) },
            Visited::Borrowed(_) | Visited::Transient(_) | Visited::Other => Self::default(),
        };
        deserializer.deserialize_any(LenientVisitor { if_null: Self::default(), convert })
    }
}

impl<'de> Deserialize<'de> for Present {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let convert = |_: Visited<'de, '_>| Self { is_present: true };
        deserializer.deserialize_any(LenientVisitor { if_null: Self { is_present: false }, convert })
    }
}

/// The value that `LenientVisitor` found. Booleans, arrays and objects are `Other`.
enum Visited<'de, 'p> {
    /// A string that is a slice of the input.
    Borrowed(&'de str),
    /// A string in the parser's temporary buffer, such as one whose escapes were decoded.
    Transient(&'p str),
    Number(u64),
    Other,
}

/// Accepts any JSON value.
struct LenientVisitor<'de, T> {
    /// The result for `null`.
    if_null: T,
    /// Converts every other value.
    convert: fn(Visited<'de, '_>) -> T,
}

impl<'de, T> Visitor<'de> for LenientVisitor<'de, T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<T, E> {
        Ok(self.if_null)
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<T, E> {
        Ok((self.convert)(Visited::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<T, E> {
        Ok((self.convert)(Visited::Transient(text)))
    }

    fn visit_u64<E>(self, number: u64) -> Result<T, E> {
        Ok((self.convert)(Visited::Number(number)))
    }

    fn visit_i64<E>(self, number: i64) -> Result<T, E> {
        Ok((self.convert)(Visited::Number(u64::try_from(number).unwrap_or(0))))
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "saturating is acceptable for an invalid count"
    )]
    fn visit_f64<E>(self, number: f64) -> Result<T, E> {
        Ok((self.convert)(Visited::Number(number as u64)))
    }

    fn visit_bool<E>(self, _: bool) -> Result<T, E> {
        Ok((self.convert)(Visited::Other))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<T, A::Error> {
        while seq.next_element::<IgnoredAny>()?.is_some() {}
        Ok((self.convert)(Visited::Other))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok((self.convert)(Visited::Other))
    }
}

impl<'de> Deserialize<'de> for TextBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TextBytesVisitor)
    }
}

/// Sums the lengths of all string values at any depth. Keys are not counted.
struct TextBytesVisitor;

impl<'de> Visitor<'de> for TextBytesVisitor {
    type Value = TextBytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_str<E>(self, text: &str) -> Result<TextBytes, E> {
        Ok(TextBytes { bytes: text.len() as u64 })
    }

    fn visit_unit<E>(self) -> Result<TextBytes, E> {
        Ok(TextBytes::default())
    }

    fn visit_bool<E>(self, _: bool) -> Result<TextBytes, E> {
        Ok(TextBytes::default())
    }

    fn visit_u64<E>(self, _: u64) -> Result<TextBytes, E> {
        Ok(TextBytes::default())
    }

    fn visit_i64<E>(self, _: i64) -> Result<TextBytes, E> {
        Ok(TextBytes::default())
    }

    fn visit_f64<E>(self, _: f64) -> Result<TextBytes, E> {
        Ok(TextBytes::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<TextBytes, A::Error> {
        let mut sum = 0;
        while let Some(TextBytes { bytes }) = seq.next_element()? {
            sum += bytes;
        }
        Ok(TextBytes { bytes: sum })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<TextBytes, A::Error> {
        let mut sum = 0;
        while let Some((_, TextBytes { bytes })) = map.next_entry::<IgnoredAny, _>()? {
            sum += bytes;
        }
        Ok(TextBytes { bytes: sum })
    }
}

#[cfg(test)]
mod tests {
    use super::{Count, Present, Text, TextBytes};

    #[test]
    fn lenient_types_accept_any_json_value() {
        #[rustfmt::skip]
        let cases = [
            // json                                     text     count       present  bytes  why
            ("null",                                    "",      None,       false,   0),  // absent
            (r#""abc""#,                                "abc",   None,       true,    3),
            (r#""a\u00e9""#,                            "aé",    None,       true,    3),  // decoded, in UTF-8
            ("12",                                      "",      Some(12),   true,    0),
            ("12.9",                                    "",      Some(12),   true,    0),  // some providers send fractions
            ("-3",                                      "",      Some(0),    true,    0),
            ("true",                                    "",      None,       true,    0),
            (r#"[{"text":"ab","n":1},null,"c"]"#,       "",      None,       true,    3),  // parts
            ("{}",                                      "",      None,       true,    0),
        ];
        for (json, text, count, present, bytes) in cases {
            assert_eq!(&*serde_json::from_str::<Text<'_>>(json).unwrap(), text, "{json}");
            assert_eq!(serde_json::from_str::<Count>(json).unwrap(), Count { value: count }, "{json}");
            assert_eq!(
                serde_json::from_str::<Present>(json).unwrap(),
                Present { is_present: present },
                "{json}"
            );
            assert_eq!(serde_json::from_str::<TextBytes>(json).unwrap(), TextBytes { bytes }, "{json}");
        }
    }
}
