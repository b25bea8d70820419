//! Accepts field names in camel case or snake case, as Google's parser does: `systemInstruction` or
//! `system_instruction`.

use std::borrow::Cow;

use crate::dialects::fields::Fields;
use crate::error::Untranslatable;

/// Makes `fields` accept camel case and snake case. If a field is present in both forms, one is refused as a duplicate.
pub(super) fn either_case(fields: Fields<'_>) -> Fields<'_> {
    fields.with_name_matcher(matches_camel_case)
}

/// Consumes an object field. Its own fields also accept both cases.
pub(super) fn object<'a>(fields: &mut Fields<'a>, name: &str) -> Result<Option<Fields<'a>>, Untranslatable> {
    Ok(fields.object(name)?.map(either_case))
}

/// Consumes a list of objects or, as Google's parser also allows, a single object.
pub(super) fn objects<'a>(
    fields: &mut Fields<'a>,
    name: &str,
) -> Result<impl Iterator<Item = Result<Fields<'a>, Untranslatable>> + use<'a>, Untranslatable> {
    Ok(fields.one_or_more(name)?.map(|object| object.map(either_case)))
}

/// Whether `name`, converted to camel case, equals `camel`.
fn matches_camel_case(name: &str, camel: &str) -> bool {
    /// Extra underscores are limited, because a field's name is copied into the error path of every part below it.
    const MAX_UNDERSCORES: usize = 16;
    if name.len() > camel.len() + MAX_UNDERSCORES {
        return false;
    }
    let mut expected = camel.bytes();
    let mut is_first_word = true;
    let mut begins_word = false;
    for byte in name.bytes() {
        if byte == b'_' {
            // An underscore capitalizes the next letter, unless it comes before the first word.
            begins_word = !is_first_word;
            continue;
        }
        let byte = if begins_word { byte.to_ascii_uppercase() } else { byte };
        if expected.next() != Some(byte) {
            return false;
        }
        is_first_word = false;
        begins_word = false;
    }
    expected.next().is_none()
}

/// `name` in camel case.
pub(crate) fn camel_name(name: &str) -> Cow<'_, str> {
    camel_case(name).map_or(Cow::Borrowed(name), Cow::Owned)
}

/// Converts `snake_case` to `camelCase`. Returns `None` if `name` has no underscore.
fn camel_case(name: &str) -> Option<String> {
    if !name.contains('_') {
        return None;
    }
    let mut camel = String::with_capacity(name.len());
    for word in name.split('_') {
        match word.chars().next() {
            Some(first) if !camel.is_empty() => {
                camel.push(first.to_ascii_uppercase());
                camel.push_str(&word[first.len_utf8()..]);
            }
            Some(_) | None => camel.push_str(word),
        }
    }
    Some(camel)
}

#[cfg(test)]
mod tests {
    use super::{camel_case, matches_camel_case};

    #[test]
    fn converts_field_names_to_camel_case() {
        #[rustfmt::skip]
        let cases = [
            ("system_instruction",   Some("systemInstruction")),
            ("systemInstruction",    None),
            ("contents",             None),
            ("_responseJsonSchema",  Some("responseJsonSchema")), // an older name of the same
            ("a__b_",                Some("aB")),
            ("_é_éa",                Some("ééa")),
        ];
        for (name, camel) in cases {
            assert_eq!(camel_case(name).as_deref(), camel, "{name}");
            assert!(matches_camel_case(name, camel.unwrap_or(name)), "{name}");
            assert!(
                !matches_camel_case(name, "contentsOf") && !matches_camel_case(name, "content"),
                "{name}"
            );
        }
    }
}
