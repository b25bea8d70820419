//! Finds the IDs of stored objects in a JSON text, and replaces them without changing any other byte.
//!
//! Providers store objects such as files and responses. The node uses this module to convert between a provider's IDs
//! and those that clients see, in both requests and responses.
//!
//! The search is one pass over the tokens, with a stack of the open objects and arrays. A string's [`Role`] follows
//! from its member's name and the name of the enclosing member.
//!
//! The field names are from the types of the `openai`, `anthropic` and `google-genai` packages. Subtrees that hold a
//! user's own data are skipped, because a tool argument that is named `file_id` is not a provider's file.

use std::borrow::Cow;
use std::ops::Range;

use memchr::{memchr, memmem};
use smallvec::SmallVec;

use crate::error::Malformed;
use crate::{json, scan};

/// What a string in a request or response is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The ID of the object that the text describes, or of an element of a list.
    Own,
    /// The ID of the response or conversation that a request continues.
    History,
    /// The ID of any other object, such as a file.
    Reference,
    /// The ID of a response that is only compared with the request.
    Comparison,
    /// Reasoning that only the account that produced it can decrypt.
    Reasoning,
    /// A compacted conversation, which is encrypted like reasoning.
    Compaction,
    /// An object's name, which its creator chose.
    Name,
}

/// A string that identifies or names a stored object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// The member's name. For an element of an array, the array's name.
    pub key: Cow<'a, str>,
    /// What the string is.
    pub role: Role,
    /// The unescaped string.
    pub value: Cow<'a, str>,
    /// The string's position, including its quotes.
    range: Range<usize>,
}

/// Members whose objects are a user's own data. Only objects are skipped, so the `input` object of a tool call is
/// skipped, but the `input` array of a Responses request is searched.
#[rustfmt::skip]
const USER_DATA: [&str; 19] = [
    "metadata", "attributes", "filters", "parameters", "schema", "input_schema", "output_schema", "json_schema", "input",
    "args", "arguments", "headers", "labels", "responseSchema", "response_schema", "responseJsonSchema",
    "response_json_schema", "parametersJsonSchema", "parameters_json_schema",
];
/// Members whose strings refer to another stored object.
#[rustfmt::skip]
const REFERENCES: [&str; 13] = [
    "input_file_id", "output_file_id", "error_file_id",
    "file_id", "file_ids", "vector_store_id", "vector_store_ids", "container", "container_id", "cachedContent",
    "cached_content", "fileUri", "file_uri",
];
/// Members whose arrays are a user's own data.
const USER_DATA_LISTS: [&str; 3] = ["input_examples", "functionDeclarations", "function_declarations"];

/// Longer member names are ignored. Every name in this file is shorter, even if all its characters are escaped.
const MAX_KEY_BYTES: usize = 256;

/// A request may have this many fields, or one for every `BYTES_PER_FIELD` bytes if that is more. A [`Field`] takes
/// more memory than a short ID.
const MAX_FIELDS: usize = 16_384;
const BYTES_PER_FIELD: usize = 256;

/// Who wrote a text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Client,
    Provider,
}

/// An object or array that is being read.
struct Level<'a> {
    /// The name of the member whose value it is. For an element of an array, the array's name.
    key: Cow<'a, str>,
    is_array: bool,
    /// Whether a `type` member has been read.
    has_type: bool,
    /// The role of its `encrypted_content`, which its first `type` determines.
    encrypted_role: Option<Role>,
}

/// Returns the fields of a provider's response or of one server-sent event, in order. Invalid JSON ends the search. The
/// search takes a single pass, even if members are duplicated.
pub fn find(text: &[u8]) -> Vec<Field<'_>> {
    search(text, Author::Provider).unwrap_or_default()
}

/// Like [`find`], for a client's request, which has no [`Role::Name`] or [`Role::Own`] fields. Fails if there are too
/// many fields or the nesting is too deep, so that the search needs less memory than the body.
pub fn find_in_request(body: &[u8]) -> Result<Vec<Field<'_>>, Malformed> {
    search(body, Author::Client)
}

fn search(text: &[u8], author: Author) -> Result<Vec<Field<'_>>, Malformed> {
    let mut search = Search {
        text,
        author,
        levels: SmallVec::new(),
        key: Cow::Borrowed(""),
        fields: Vec::new(),
        encrypted: Vec::new(),
    };
    // An event has its name and `data:` before the JSON.
    let mut at = memchr(b'{', text).unwrap_or(text.len());
    while let Some(&byte) = text.get(at) {
        let Some(end) = search.read_token(byte, at) else { break };
        at = end;
        let may_have_grown = matches!(byte, b'"' | b'{' | b'[');
        if author == Author::Client && may_have_grown {
            check_limits(text, search.levels.len(), search.fields.len() + search.encrypted.len())?;
        }
    }

    let mut fields = search.fields;
    fields.sort_unstable_by_key(|field| field.range.start);
    Ok(fields)
}

/// The state of one pass over a text.
struct Search<'a> {
    text: &'a [u8],
    author: Author,
    /// The open objects and arrays, from the outermost to the innermost.
    levels: SmallVec<Level<'a>, 8>,
    /// The name of the member that is being read.
    key: Cow<'a, str>,
    fields: Vec<Field<'a>>,
    /// The `encrypted_content` of the open objects, from the outermost to the innermost.
    encrypted: Vec<PendingEncrypted<'a>>,
}

/// An `encrypted_content` whose role is not known yet. That depends on its object's `type`, which may come later.
struct PendingEncrypted<'a> {
    /// The number of open levels, including its object.
    depth: usize,
    field: Field<'a>,
}

impl Search<'_> {
    /// Reads the token that starts with `byte` at offset `at`. Returns its end, or `None` if the JSON is invalid.
    fn read_token(&mut self, byte: u8, at: usize) -> Option<usize> {
        match byte {
            b'"' => {
                let end = scan::string_end(self.text, at)?;
                self.read_string(at..end);
                return Some(end);
            }
            b'{' if self.is_user_data_object() => return scan::value_end(self.text, at),
            b'[' if USER_DATA_LISTS.contains(&&*self.key) => return scan::value_end(self.text, at),
            b'{' | b'[' => {
                let key = self.key.clone();
                self.levels.push(Level {
                    key,
                    is_array: byte == b'[',
                    has_type: false,
                    encrypted_role: None,
                });
            }
            b'}' | b']' => self.close_level(),
            _ => {}
        }
        Some(at + 1)
    }

    /// Whether the object that starts at the current position is a user's own data.
    fn is_user_data_object(&self) -> bool {
        // The top-level `input` of one of Google's interactions may be a single file, so it is searched.
        let is_top_level_input = self.levels.len() == 1 && self.key == "input";
        !is_top_level_input && self.levels.last().is_some_and(|parent| is_user_data(parent, &self.key))
    }

    /// Reads the quoted string at `range`.
    fn read_string(&mut self, range: Range<usize>) {
        let is_name = self.text.get(scan::skip_space(self.text, range.end)) == Some(&b':');
        if is_name {
            self.read_name(range);
        } else if self.key == "type" {
            self.read_type(range);
        } else {
            self.read_value(range);
        }
    }

    /// Makes a member's name the current key. An irrelevant name becomes the empty key, which matches no rule.
    fn read_name(&mut self, range: Range<usize>) {
        let string = &self.text[range];
        // The user chooses the names in `variables`, so they mean nothing here. Their values can be files, and are
        // still searched.
        let is_variable = self.levels.last().is_some_and(|level| level.key == "variables");
        let is_irrelevant = is_variable || string.len() > MAX_KEY_BYTES;
        self.key = if is_irrelevant { Cow::Borrowed("") } else { unescape(string).unwrap_or_default() };
    }

    /// Notes the first `type` of the current object.
    fn read_type(&mut self, range: Range<usize>) {
        if let Some(level) = self.levels.last_mut()
            && !level.has_type
        {
            level.has_type = true;
            level.encrypted_role = encrypted_role(&self.text[range]);
        }
    }

    /// Records a string value, if it identifies or names a stored object.
    fn read_value(&mut self, range: Range<usize>) {
        let string = &self.text[range.clone()];
        let Some(role) = role(string, &self.key, &self.levels, self.author) else { return };
        let Some(value) = unescape(string) else { return };
        if !is_stored(&self.key, &value, self.author) {
            return;
        }
        let field = Field { key: self.key.clone(), role, value, range };
        // The role of `encrypted_content` is provisional until `close_level` knows the object's `type`.
        if role == Role::Reasoning {
            self.encrypted.push(PendingEncrypted { depth: self.levels.len(), field });
        } else {
            self.fields.push(field);
        }
    }

    /// Ends the innermost object or array. Its `encrypted_content` counts only if its `type` gave that a role.
    fn close_level(&mut self) {
        let depth = self.levels.len();
        let level = self.levels.pop();
        let role = level.as_ref().and_then(|level| level.encrypted_role);
        while let Some(PendingEncrypted { field, .. }) =
            self.encrypted.pop_if(|pending| pending.depth == depth)
        {
            if let Some(role) = role {
                self.fields.push(Field { role, ..field });
            }
        }
        // The next element of an enclosing array goes by the array's name again.
        self.key = level.map_or_default(|level| level.key);
    }
}

fn check_limits(body: &[u8], depth: usize, fields: usize) -> Result<(), Malformed> {
    let max = MAX_FIELDS.max(body.len() / BYTES_PER_FIELD);
    if fields > max {
        return Err(Malformed::new(format!(
            "a request of this size can name stored objects at most {max} times"
        )));
    }
    if depth > json::MAX_DEPTH { Err(json::too_deep()) } else { Ok(()) }
}

/// Whether the object in the member `key` of `parent` is a user's own data.
fn is_user_data(parent: &Level<'_>, key: &str) -> bool {
    // Of a function's result, only `response` is skipped, because the `parts` next to it can name files.
    let is_result = matches!(
        (&*parent.key, key),
        ("functionResponse" | "function_response", "response") | ("input", "result")
    );
    !parent.is_array && (is_result || USER_DATA.contains(&key))
}

/// Whether a JSON object has a member with this name.
pub fn has_member(text: &[u8], name: &str) -> bool {
    scan::members(text).any(|member| member.is(name))
}

/// Returns `text` with new values for some of its fields, which must be in order. `None` if there are none.
pub fn replace<'a>(text: &[u8], changes: impl Iterator<Item = (&'a Field<'a>, String)>) -> Option<Vec<u8>> {
    let quote = |value: String| serde_json::Value::from(value).to_string().into_boxed_str();
    let changes: Vec<_> = changes.map(|(field, value)| (&field.range, quote(value))).collect();
    if changes.is_empty() {
        return None;
    }

    let length =
        changes.iter().fold(text.len(), |length, (range, quoted)| length + quoted.len() - range.len());
    let mut out = Vec::with_capacity(length);
    let mut copied = 0;
    for (range, quoted) in changes {
        out.extend_from_slice(&text[copied..range.start]);
        out.extend_from_slice(quoted.as_bytes());
        copied = range.end;
    }
    out.extend_from_slice(&text[copied..]);
    Some(out)
}

/// The role of the quoted `string` in the member `key`, or `None` if it has none. `levels` are its enclosing objects
/// and arrays.
fn role(string: &[u8], key: &str, levels: &[Level<'_>], author: Author) -> Option<Role> {
    let level = levels.last()?;
    // Whether the string is directly in the object that the text describes.
    let is_in_described_object = match levels {
        [_root] => true,
        // The object that an event wraps, as in `{"response": {…}}`.
        [_root, event] => matches!(&*event.key, "response" | "message" | "file" | "interaction"),
        // An element of a list, as in `{"data": [{…}]}`.
        [_root, list, _element] => list.is_array && matches!(&*list.key, "data" | "files" | "cachedContents"),
        _ => false,
    };
    // The pair is the name of the enclosing object or array, and the member's own name.
    Some(match (&*level.key, key) {
        (
            _,
            "previous_response_id" | "previous_interaction_id" | "previousInteractionId" | "conversation",
        )
        | ("conversation", "id")
        | ("thread", "previous_message_id") => Role::History,
        // Cache diagnostics compare the request with an earlier response, but do not continue it.
        ("prompt_cache_options", "comparison_response_id") | ("diagnostics", "previous_message_id") => {
            Role::Comparison
        }
        (_, "id" | "first_id" | "last_id" | "response_id" | "interaction_id")
            if is_in_described_object && author == Author::Provider =>
        {
            Role::Own
        }
        (parent, key) if REFERENCES.contains(&key) || (parent, key) == ("container", "id") => Role::Reference,
        // The sandbox of one of Google's interactions.
        (_, "environment" | "environment_id") if is_in_described_object => Role::Reference,
        (_, "encrypted_content") => Role::Reasoning,
        // These may be URLs of uploads at Google, which translation turns into a `fileUri`. `is_stored` checks that.
        (_, "url" | "uri" | "image_url" | "file_url")
            if author == Author::Client && !string.starts_with(b"\"data:") =>
        {
            Role::Reference
        }
        // The remaining roles occur only in a provider's text.
        _ if author == Author::Client => return None,
        (_, "filename" | "document_title") => Role::Name,
        (_, "name" | "uri") if is_in_described_object && is_google_resource(string) => Role::Own,
        (_, "name" | "displayName") if is_in_described_object => Role::Name,
        _ => return None,
    })
}

/// Whether `value` can identify a stored object. Some members also take other values, such as `"container": "auto"`.
fn is_stored(key: &str, value: &str, author: Author) -> bool {
    match key {
        _ if value.is_empty() => false,
        "container" => value != "auto",
        "environment" => value != "remote",
        // A container's file is addressed through its container.
        "file_id" => !value.starts_with("cfile"),
        // Google also takes the URLs of web pages, videos and buckets.
        "fileUri" | "file_uri" | "url" | "image_url" | "file_url" => is_google_file(value),
        "uri" => is_google_file(value) || author == Author::Provider,
        _ => true,
    }
}

/// Whether `uri` is that of an upload at Google, in any version of its API, or the gateway's URI for one.
fn is_google_file(uri: &str) -> bool {
    // In `https://host:443/path`, the authority follows the second slash.
    let host = uri.split(['/', '?']).nth(2).and_then(|authority| authority.split(':').next());
    let is_google = host.is_some_and(|host| host.eq_ignore_ascii_case("generativelanguage.googleapis.com"));
    uri.starts_with("files/") || uri.contains("/v1beta/files/") || (is_google && uri.contains("/files/"))
}

/// Google identifies an object by its `name`, and a file also by its `uri`.
fn is_google_resource(string: &[u8]) -> bool {
    let is_uri = string.starts_with(b"\"http") && memmem::find(string, b"/files/").is_some();
    is_uri || string.starts_with(b"\"files/") || string.starts_with(b"\"cachedContents/")
}

/// The role of `encrypted_content` in an object whose quoted `type` is `kind`. Other types, such as Anthropic's search
/// results, have a member of that name too, and it is ignored there.
fn encrypted_role(kind: &[u8]) -> Option<Role> {
    match kind {
        b"\"reasoning\"" => Some(Role::Reasoning),
        b"\"compaction\"" => Some(Role::Compaction),
        _ => None,
    }
}

fn unescape(string: &[u8]) -> Option<Cow<'_, str>> {
    if memchr(b'\\', string).is_some() {
        return serde_json::from_slice(string).ok().map(Cow::Owned);
    }
    std::str::from_utf8(&string[1..string.len() - 1]).ok().map(Cow::Borrowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use Role::{Compaction, Comparison, History, Name, Own, Reasoning, Reference};

    type Fields = &'static [(Role, &'static str)];

    #[rustfmt::skip]
    const ROWS: [(&str, Fields, &str); 16] = [
        (r#"{"id":"a","output":[{"id":"msg"}],"previous_response_id":"b"}"#, &[(Own, "a"), (History, "b")], "item IDs stay"),
        ("event: x\ndata: {\"response\":{\"id\":\"a\"},\"item\":{\"id\":\"b\"}}\n\n", &[(Own, "a")], "an event"),
        (r#"{"conversation":{"id":"a"},"x":{"conversation":"b"}}"#, &[(History, "a"), (History, "b")], "both spellings"),
        (r#"{"previous_response_\u0069d" : "\u0061"}"#, &[(History, "a")], "escapes hide nothing"),
        (r#"{"tools":[{"vector_store_ids":["a",{"k":1},"b"]}]}"#, &[(Reference, "a"), (Reference, "b")], "a list"),
        (r#"{"input":[{"content":[{"file_id":"a"}]}]}"#, &[(Reference, "a")], "the input array"),
        (r#"{"content":[{"input":{"file_id":"a"}}],"metadata":{"file_id":"b"}}"#, &[], "a user's data"),
        (r#"{"text":"{\"file_id\":\"a\"}","file_id":null}"#, &[], "JSON in a string"),
        (r#"{"data":[{"id":"a","filename":"b"}],"last_id":"a"}"#, &[(Own, "a"), (Name, "b"), (Own, "a")], "a page"),
        (r#"{"tools":[{"name":"a","container":"auto"},{"container":"b"}]}"#, &[(Reference, "b")], "a tool's name"),
        (r#"{"input":[{"encrypted_content":"a","type":"reasoning"},{"type":"compaction","encrypted_content":"b"}]}"#, &[(Reasoning, "a"), (Compaction, "b")], "any order"),
        (r#"{"encrypted_content":"a","x":{"encrypted_content":"b","file_id":"c"},"type":"compaction"}"#, &[(Compaction, "a"), (Reference, "c")], "each item's own type"),
        (r#"{"prompt_cache_options":{"comparison_response_id":"a"},"diagnostics":{"previous_message_id":"b"}}"#, &[(Comparison, "a"), (Comparison, "b")], "cache diagnostics"),
        (r#"{"x":[{"type":"web_search_result","encrypted_content":"a"}]}"#, &[], "a search result"),
        (r#"{"x":[{"fileUri":"gs://a"},{"fileUri":"https://g/v1beta/files/b"}]}"#, &[(Reference, "https://g/v1beta/files/b")], "only uploads"),
        (r#"{"thread":{"previous_message_id":"a"},"file_id":"cfile_b"}"#, &[(History, "a")], "a thread"),
    ];

    #[test]
    fn ids_are_found_outside_the_users_data() {
        for (text, expected, why) in ROWS {
            let fields = find(text.as_bytes());
            let got: Vec<_> = fields.iter().map(|field| (field.role, &*field.value)).collect();
            assert_eq!(got, expected, "{why}");
        }
    }

    #[test]
    fn a_request_cannot_hide_an_id() {
        const V1: &str = "https://generativelanguage.googleapis.com/v1/files/a";
        let file = r#"{"type":"input_file","file_id":"a"}"#;
        let variable =
            |name| format!(r#"{{"prompt":{{"id":"p","variables":{{"{name}":{file},"conversation":"x"}}}}}}"#);
        let result = r#"{"response":{"file_id":"x"},"parts":[{"fileData":{"fileUri":"files/a"}}]}"#;
        #[rustfmt::skip]
        let rows: [(String, &[&str]); 6] = [
            (r#"{"images":[{"file_id":"a"},{"image_url":"https://x/files/y"}],"mask":{"file_id":"b"}}"#.into(), &["a", "b"]),
            (r#"{"tools":[{"name":"x","input_image_mask":{"file_id":"a"}}],"id":"x"}"#.into(),  &["a"]),
            (format!(r#"{{"contents":[{{"parts":[{{"functionResponse":{result}}}]}}]}}"#),      &["files/a"]),
            (format!(r#"{{"parts":[{{"file_data":{{"file_uri":"{V1}"}}}}]}}"#),                 &[V1]),
            (format!(r#"{{"content":[{{"image_url":{{"url":"{V1}"}}}},{{"file_url":"{V1}"}}]}}"#), &[V1, V1]),
            (r#"{"input":[{"type":"tool_search_call","arguments":{"file_id":"x"}}]}"#.into(),   &[]),
        ];
        let variables =
            USER_DATA.into_iter().chain(["type", "variables"]).map(|name| (variable(name), &["a"][..]));
        for (body, expected) in rows.into_iter().chain(variables) {
            let found: Vec<_> =
                find_in_request(body.as_bytes()).unwrap().into_iter().map(|field| field.value).collect();
            assert_eq!(found, expected, "{body}");
        }
        let many = |count| format!(r#"{{"file_ids":[{}0]}}"#, r#""a","#.repeat(count));
        assert_eq!(find_in_request(many(MAX_FIELDS).as_bytes()).unwrap().len(), MAX_FIELDS);
        assert!(find_in_request(many(MAX_FIELDS + 1).as_bytes()).is_err());
        assert_eq!(find_in_request(r#"{"a":"#.repeat(101).as_bytes()), Err(json::too_deep()));
    }

    #[test]
    fn replacing_keeps_every_other_byte() {
        let text = br#"{ "id" : "a", "n": 1.50, "file_id":"b" }"#;
        let fields = find(text);
        let changed = replace(text, fields.iter().map(|field| (field, format!("{}\"", field.value))));
        assert_eq!(changed.unwrap(), br#"{ "id" : "a\"", "n": 1.50, "file_id":"b\"" }"#);
        assert_eq!(replace(text, std::iter::empty()), None);
    }

    #[test]
    fn damaged_text_keeps_its_fields_when_they_are_replaced() {
        let mut seed = 38_usize;
        let mut draw = |below: usize| {
            seed = seed.wrapping_mul(1_103_515_245).wrapping_add(12_345);
            (seed >> 16) % below
        };
        for _ in 0..20_000 {
            let mut text = ROWS[draw(ROWS.len())].0.as_bytes().to_vec();
            for _ in 0..=draw(3) {
                let at = draw(text.len());
                text[at] = b"\"\\{}[]:, a\xff"[draw(11)];
            }
            let values =
                |text| find(text).into_iter().map(|field| field.value.into_owned()).collect::<Vec<_>>();
            let fields = find(&text);
            let same = replace(&text, fields.iter().map(|field| (field, field.value.to_string())));
            assert_eq!(values(same.as_ref().unwrap_or(&text)), values(&text));
        }
    }
}
