//! Finds the end-user ID in a request: `safety_identifier` or else `user` for OpenAI, `metadata.user_id` for Anthropic.
//! A form has it in `user`. Only its byte range is stored, because the value is rarely needed.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;

use super::{Fields, Peek};
use crate::borrowed::Text;
use crate::cursor::JsonCursor;
use crate::endpoint::Endpoint;
use crate::scan;

/// The relevant part of Anthropic's `metadata`.
#[derive(Deserialize)]
struct Metadata<'a> {
    #[serde(borrow, default)]
    user_id: Text<'a>,
}

impl Peek {
    /// Reads the end-user ID from `body`, which must be the peeked body. Returns `None` if it is missing, empty or not
    /// a string.
    pub fn end_user<'b>(&self, body: &'b [u8]) -> Option<Cow<'b, str>> {
        let json = body.get(self.end_user.clone()?)?;
        let name = if self.form.is_some() {
            Cow::Borrowed(std::str::from_utf8(json).ok()?)
        } else if json.first() == Some(&b'{') {
            let Metadata { user_id: Text(user_id) } = serde_json::from_slice(json).ok()?;
            without_session(user_id)
        } else {
            let Text(name) = serde_json::from_slice(json).ok()?;
            name
        };
        if name.is_empty() { None } else { Some(name) }
    }
}

/// Removes the session ID from Claude Code's user ID, and returns the part that identifies the person. The session ID
/// changes each time Claude Code starts. The user ID is JSON with a `session_id`, or in older versions
/// `user_…_account_…_session_…`.
fn without_session(id: Cow<'_, str>) -> Cow<'_, str> {
    let object = JsonCursor::new(&id);
    let stable = if object.member("session_id").is_some() {
        ["account_uuid", "device_id"]
            .into_iter()
            .filter_map(|name| object.member_text(name))
            .find(|id| !id.is_empty())
    } else {
        let user = id.split_once("_session_").map(|(user, _)| user);
        user.filter(|user| user.starts_with("user_") && user.contains("_account_")).map(Cow::Borrowed)
    };
    let Some(stable) = stable.map(Cow::into_owned) else { return id };
    Cow::Owned(stable)
}

impl Fields<'_> {
    /// The byte range of the end-user field's value in `body`.
    pub(super) fn end_user(&self, endpoint: Endpoint, body: &[u8]) -> Option<Range<usize>> {
        let fields: &[&str] =
            if endpoint == Endpoint::Messages { &["metadata"] } else { &["safety_identifier", "user"] };
        let value = fields.iter().filter_map(|field| self.value(field)).find(|value| *value != "null")?;
        Some(scan::range(body, value.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use crate::endpoint::Endpoint::{self, ChatCompletions, Embeddings, Messages, Responses};
    use crate::peek::{peek, peek_by_content_type};

    #[test]
    fn reads_the_user_field_of_a_form() {
        let field =
            |name, text| format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{text}\r\n");
        for endpoint in [
            Endpoint::Transcriptions,
            Endpoint::Translations,
            Endpoint::ImageEdits,
            Endpoint::ImageVariations,
        ] {
            let end_user = |fields: String| {
                let body = (field("model", "m") + &fields + "--b--").into_bytes();
                let peeked = peek_by_content_type(endpoint, "multipart/form-data; boundary=b", &body).ok()?;
                Some(peeked.end_user(&body).map(String::from))
            };
            assert_eq!(end_user(field("user", "{u-1")), Some(Some("{u-1".to_owned())));
            assert_eq!(end_user(field("user", "")), Some(None));
            assert_eq!(end_user(field("user", "a") + &field("user", "b")), None, "a duplicate is refused");
        }
    }

    #[test]
    fn reads_the_end_user_field_of_each_dialect() {
        #[rustfmt::skip]
        let rows: [(Endpoint, &str, Option<&str>, &str); 16] = [
            (ChatCompletions, r#""user":"u-1""#,                                 Some("u-1"),  "OpenAI's older field"),
            (Responses,       r#""user":"u-1","safety_identifier":"s-1""#,       Some("s-1"),  "the newer one counts"),
            (Embeddings,      r#""safety_identifier":null,"user":"u-1""#,        Some("u-1"),  "null is ignored"),
            (ChatCompletions, r#""user":"a\u0062c""#,                            Some("abc"),  "with an escape"),
            (ChatCompletions, r#""metadata":{"user_id":"u-1"}"#,                 None,         "OpenAI's metadata is the client's own"),
            (Messages,        r#""metadata": {"x":1,"user_id":"u-1"}"#,          Some("u-1"),  "Anthropic's"),
            (Messages,        r#""metadata":{"user_id":"{\"device_id\":\"d\",\"account_uuid\":\"\",\"session_id\":\"1\"}"}"#,  Some("d"), "Claude Code with an API key"),
            (Messages,        r#""metadata":{"user_id":"{\"device_id\":\"d\",\"account_uuid\":\"a\",\"session_id\":\"1\"}"}"#, Some("a"), "one account on any device"),
            (Messages,        r#""metadata":{"user_id":"user_d_account__session_1"}"#, Some("user_d_account_"), "older versions"),
            (Messages,        r#""metadata":{"user_id":"my_session_1"}"#,        Some("my_session_1"), "other clients' IDs are kept"),
            (Messages,        r#""metadata":{"user_id":"{\"device_id\":\"d\"}"}"#,  Some(r#"{"device_id":"d"}"#), "JSON without a session is kept"),
            (Messages,        r#""metadata":{"user_id":"{\"session_id\":\"1\"}"}"#, Some(r#"{"session_id":"1"}"#), "so is JSON without a stable part"),
            (Messages,        r#""metadata":{},"user":"u-1""#,                   None,         "Messages has no `user` field"),
            (ChatCompletions, r#""user":"""#,                                    None,         "no name"),
            (ChatCompletions, r#""user":7"#,                                     None,         "no text"),
            (ChatCompletions, r#""stream":false"#,                               None,         "nobody"),
        ];
        for (endpoint, fields, want, why) in rows {
            let body = format!(" {{\"model\":\"m\",{fields}}}");
            let peeked = peek(endpoint, body.as_bytes()).unwrap();
            assert_eq!(peeked.end_user(body.as_bytes()).as_deref(), want, "{why}");
        }
    }
}
