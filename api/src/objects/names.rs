//! Adds a prefix to the name in a request that creates or renames a stored object, such as a file or a vector store.
//!
//! Several consumers can share one provider account. The prefix, or *mark*, records at the provider who owns an object.

use bytes::Bytes;
use serde_json::Value;

use crate::error::Malformed;
use crate::{json, scan};

/// Google accepts both spellings.
const DISPLAY_NAME: [&str; 2] = ["displayName", "display_name"];

/// Checks that a request body is a JSON object. An empty body counts as one.
pub fn parse(body: &[u8]) -> Result<(), Malformed> {
    if body.is_empty() { Ok(()) } else { json::object(body, |_, _| {}) }
}

/// Returns `body` with `prefix` before the value of `field`, which is added if it is missing.
pub fn mark(body: &[u8], field: &str, prefix: &str) -> Result<Bytes, Malformed> {
    parse(body)?;
    Ok(with_name(body, &[field], prefix).into())
}

/// Like `mark`, for a valid JSON object with Google's display name in either spelling.
#[expect(clippy::needless_pass_by_value, reason = "the result replaces the body")]
pub fn mark_display_name(body: Bytes, prefix: &str) -> Bytes {
    with_name(&body, &DISPLAY_NAME, prefix).into()
}

/// Adds `prefix` to the file's display name in the request that starts an upload at Google.
pub fn mark_upload(body: &[u8], prefix: &str) -> Result<Bytes, Malformed> {
    parse(body)?;
    let file = scan::member(body, "file").unwrap_or_default();
    // At Google, `name` is the file's ID. If clients could choose it, the owner of a deleted file could access the next
    // file with that name.
    if scan::members(file).any(|member| member.is("name") && member.value != b"null") {
        return Err(Malformed::at(
            "file.name",
            "a file's `name` cannot be chosen; set `displayName` instead",
        ));
    }
    let mut marked = with_name(file, &DISPLAY_NAME, prefix);
    // Wrap the object as `{"file":…}`.
    marked.splice(..0, *b"{\"file\":");
    marked.push(b'}');
    Ok(marked.into())
}

/// Copies `object` with `prefix` before its name. The name may be in any of `spellings`, and is written once, in the
/// first. A value that is not an object counts as an empty one.
fn with_name(object: &[u8], spellings: &[&str], prefix: &str) -> Vec<u8> {
    /// Room for the wrapper that `mark_upload` puts around the object.
    const SPARE_BYTES: usize = 16;
    let name = spellings.iter().find_map(|spelling| scan::member(object, spelling));
    // This is the old name without its opening quote. A missing name is empty, which leaves only the closing quote.
    let name_and_quote = name.and_then(|name| name.strip_prefix(b"\"")).unwrap_or(b"\"");
    // For example, `"name":"prefix"`.
    let prefix_member = format!("{}:{}", Value::from(spellings[0]), Value::from(prefix));

    let mut out = Vec::with_capacity(object.len() + prefix_member.len() + SPARE_BYTES);
    out.push(b'{');
    for member in scan::members(object).filter(|member| !spellings.iter().any(|name| member.is(name))) {
        out.extend_from_slice(member.json);
        out.push(b',');
    }
    // The name continues the prefix's string, so the prefix's closing quote is left out.
    out.extend_from_slice(&prefix_member.as_bytes()[..prefix_member.len() - 1]);
    out.extend_from_slice(name_and_quote);
    out.push(b'}');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_gets_exactly_one_name_with_the_prefix() {
        #[rustfmt::skip]
        let rows = [
            ("",                                          r#"{"name":"p_"}"#),
            (r#"{ "name": "a\n", "n": 1.50 }"#,           r#"{"n": 1.50,"name":"p_a\n"}"#),
            (r#"{"name":"a","n\u0061me":"b"}"#,           r#"{"name":"p_b"}"#),
            (r#"{"name":null}"#,                          r#"{"name":"p_"}"#),
        ];
        for (body, marked) in rows {
            assert_eq!(mark(body.as_bytes(), "name", "p_").unwrap(), marked);
        }
        let upload = |body: &str| mark_upload(body.as_bytes(), "p_").ok();
        assert_eq!(
            upload(r#"{"file":{"display_name":"a"},"x":1}"#).unwrap(),
            r#"{"file":{"displayName":"p_a"}}"#
        );
        assert_eq!(upload(r#"{"file":7}"#).unwrap(), r#"{"file":{"displayName":"p_"}}"#);
        assert_eq!(upload(r#"{"file":{"name":"a","name":null}}"#), None);
    }
}
