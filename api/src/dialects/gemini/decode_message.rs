//! Decodes the contents and parts of a Gemini request.
//!
//! Function calls and responses can omit IDs. A response without an ID belongs to the first unanswered call of the same
//! function.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `finish_strictly`
//! refuses them all. `drop_hints` drops fields that only tune a request, and reports them to the client. A *signature*
//! is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use super::field_names::{either_case, object, objects};
use super::signature;
use crate::canonical::{Audio, Content, Document, JsonPath, Part, Role, Source, Turn};
use crate::client_base64;
use crate::dialects::fields::Fields;
use crate::dialects::openai_chat::is_http_url;
use crate::dialects::signature_envelope::SignatureData;
use crate::error::Untranslatable;

/// Hints, such as image resolution, that are safe to drop.
const PART_HINTS: &[&str] = &["mediaResolution", "partMetadata"];

/// A function call from an earlier turn.
struct PastCall {
    id: String,
    answered: bool,
}

/// Decodes contents in order, matching function responses to calls.
#[derive(Default)]
pub(super) struct ContentDecoder {
    calls: Vec<PastCall>,
    /// The index of the last call with each ID.
    by_id: BTreeMap<String, usize>,
    /// The indexes of each function's calls that may be unanswered, in order.
    by_name: BTreeMap<String, VecDeque<usize>>,
}

impl ContentDecoder {
    pub(super) fn turn(&mut self, content: Fields<'_>) -> Result<Turn, Untranslatable> {
        let mut content = either_case(content);
        let role: Option<Cow<'_, str>> = content.optional("role")?;
        let role = match role.as_deref() {
            Some("model") => Role::Assistant,
            Some("user" | "function" | "") | None => Role::User,
            Some(other) => return Err(content.refuse("role", &format!("`{other}` is not a known role."))),
        };
        let mut parts = PartsBuilder::default();
        for part in objects(&mut content, "parts")? {
            self.part(part?, &mut parts)?;
        }
        content.finish()?;
        Ok(Turn { role, parts: parts.finish() })
    }

    /// Decodes one part into `parts`. Thoughts are collected until a signature or other content ends them.
    fn part(&mut self, mut part: Fields<'_>, parts: &mut PartsBuilder) -> Result<(), Untranslatable> {
        let path = part.path();
        let text: Option<String> = part.optional("text")?;
        let is_thought = part.optional::<bool>("thought")?.unwrap_or(false);
        if is_thought && let Some(text) = &text {
            parts.push_thinking(text, &path);
        }
        if let Some(signature) = part.optional::<String>("thoughtSignature")? {
            parts.push_signature(&signature, &path);
        } else if !is_thought {
            parts.flush_thinking();
        }

        let has_text = text.as_ref().is_some_and(|text| !text.is_empty());
        let content = match text {
            Some(text) if has_text && !is_thought => Some(Content::Text(text)),
            Some(_) | None => self.non_text(&mut part)?,
        };
        part.drop_hints(PART_HINTS);
        // If no content was recognized, a leftover field is probably content of an unknown type. Dropping it would lose
        // the whole part, so it is refused.
        let is_known = has_text || content.is_some();
        parts.push(content, path);
        if is_known { part.finish() } else { part.finish_strictly() }
    }

    /// Decodes a non-text part.
    fn non_text(&mut self, part: &mut Fields<'_>) -> Result<Option<Content>, Untranslatable> {
        if let Some(media) = media(part)? {
            return Ok(Some(media));
        }
        if let Some(call) = object(part, "functionCall")? {
            return self.call(call).map(Some);
        }
        object(part, "functionResponse")?.map(|response| self.response(response)).transpose()
    }

    fn call(&mut self, mut call: Fields<'_>) -> Result<Content, Untranslatable> {
        let name: String = call.required("name")?;
        let arguments = call.raw("args").map_or("{}", |args| args.json).to_owned();
        if !arguments.starts_with('{') {
            return Err(call.refuse("args", "it must be a JSON object."));
        }
        let id: Option<String> = call.optional("id")?;
        let id = id.filter(|id| !id.is_empty()).unwrap_or_else(|| format!("call_{}", self.calls.len()));
        call.finish()?;

        self.by_id.insert(id.clone(), self.calls.len());
        self.by_name.entry(name.clone()).or_default().push_back(self.calls.len());
        self.calls.push(PastCall { id: id.clone(), answered: false });
        Ok(Content::ToolCall { id, name, arguments })
    }

    fn response(&mut self, mut response: Fields<'_>) -> Result<Content, Untranslatable> {
        let id: Option<String> = response.optional("id")?;
        let name: String = response.required("name")?;
        let mut parts = Vec::new();
        for part in objects(&mut response, "parts")? {
            let mut part = part?;
            let path = part.path();
            // `FunctionResponsePart` in Google's SDK.
            let content = media(&mut part)?.ok_or_else(|| {
                part.refuse("inlineData", "a function response part must contain inline or file data only.")
            })?;
            part.drop_hints(PART_HINTS);
            part.finish()?;
            parts.push(Part::new(content, path));
        }

        response.drop_hints(&["willContinue", "scheduling"]);
        let (text, is_error) = function_result(&mut response)?;
        let path = response.path_of("response");
        let id = id.filter(|id| !id.is_empty());
        // If no earlier call matches, the response keeps its own ID.
        let call_id = self
            .match_call(id.as_deref(), &name)
            .or(id)
            .ok_or_else(|| response.refuse("name", &format!("there is no unanswered call of `{name}`.")))?;
        response.finish()?;
        if !text.is_empty() {
            parts.insert(0, Part::new(Content::Text(text), path));
        }
        Ok(Content::ToolResult { call_id, parts, is_error })
    }

    /// Returns the ID of the call that a response answers, and marks that call as answered. It matches by ID, or else
    /// by name, because a client can set an ID on the response to a call that had none.
    fn match_call(&mut self, id: Option<&str>, name: &str) -> Option<String> {
        let index = match id.and_then(|id| self.by_id.get(id)) {
            Some(index) => *index,
            None => self.pop_unanswered(name)?,
        };
        let call = &mut self.calls[index];
        call.answered = true;
        Some(call.id.clone())
    }

    /// Removes and returns the index of the first unanswered call of the function `name`.
    fn pop_unanswered(&mut self, name: &str) -> Option<usize> {
        let indexes = self.by_name.get_mut(name)?;
        while let Some(index) = indexes.pop_front() {
            if !self.calls[index].answered {
                return Some(index);
            }
        }
        None
    }
}

/// The parts of a turn being decoded. A signature ends the preceding thinking. A signature with no thinking before it
/// stands for thinking that was not shown.
#[derive(Default)]
struct PartsBuilder {
    parts: Vec<Part>,
    /// The text of the thoughts that no signature or other content has ended yet, and the path of the first.
    pending_thinking: Option<(String, JsonPath)>,
}

impl PartsBuilder {
    fn push_thinking(&mut self, text: &str, path: &JsonPath) {
        let (thinking, _) = self.pending_thinking.get_or_insert_with(|| (String::new(), path.clone()));
        thinking.push_str(text);
    }

    fn push_signature(&mut self, raw_signature: &str, path: &JsonPath) {
        // Gemini has no field for another vendor's redacted thinking, so that travels in the signature field too.
        match signature::decode(raw_signature) {
            SignatureData::Signature(signature) => {
                let (text, path) =
                    self.pending_thinking.take().unwrap_or_else(|| (String::new(), path.clone()));
                self.push(Some(Content::Thinking { text, signature: Some(signature) }), path);
            }
            SignatureData::Redacted(data) => {
                self.push(Some(Content::RedactedThinking { data }), path.clone());
            }
        }
    }

    fn flush_thinking(&mut self) {
        if let Some((text, path)) = self.pending_thinking.take() {
            self.push(Some(Content::Thinking { text, signature: None }), path);
        }
    }

    fn push(&mut self, content: Option<Content>, path: JsonPath) {
        self.parts.extend(content.map(|content| Part::new(content, path)));
    }

    fn finish(mut self) -> Vec<Part> {
        self.flush_thinking();
        self.parts
    }
}

/// Returns the result text and whether it is an error. A sole `error` field is a failure and a sole `output` field is
/// the result. Otherwise the result is the entire object.
fn function_result(fields: &mut Fields<'_>) -> Result<(String, bool), Untranslatable> {
    let Some(raw) = fields.raw("response") else { return Ok((String::new(), false)) };
    let json = raw.json;
    let mut response = fields.nested("response", raw)?;
    let output = response.raw("output");
    let error = response.raw("error");
    let is_sole_field = response.is_empty();
    Ok(match (output, error) {
        (Some(output), None) if is_sole_field => (text_of(output.json), false),
        (None, Some(error)) if is_sole_field => (text_of(error.json), true),
        (_, _) => (json.to_owned(), false),
    })
}

/// The contents of a JSON string, or the raw JSON of any other value.
fn text_of(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())
}

fn media(part: &mut Fields<'_>) -> Result<Option<Content>, Untranslatable> {
    match object(part, "inlineData")? {
        Some(data) => inline_data(data).map(Some),
        None => object(part, "fileData")?.map(file_data).transpose(),
    }
}

fn inline_data(mut data: Fields<'_>) -> Result<Content, Untranslatable> {
    let media_type: String = data.required("mimeType")?;
    let bytes: String = data.required("data")?;
    let title: Option<String> = data.optional("displayName")?;
    let content = match media_type.as_str() {
        "application/pdf" => {
            let source = Source::Base64 { media_type, data: client_base64::to_standard(bytes) };
            Content::Document(Document { source, title })
        }
        "text/plain" => {
            let text = client_base64::decode(&bytes).and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text.ok_or_else(|| data.refuse("data", "it must be base64-encoded UTF-8 text."))?;
            Content::Document(Document { source: Source::Text(text), title })
        }
        _ if media_type.starts_with("image/") => {
            Content::Image(Source::Base64 { media_type, data: client_base64::to_standard(bytes) })
        }
        _ if media_type.starts_with("audio/") => {
            Content::Audio(Audio { media_type, data: client_base64::to_standard(bytes) })
        }
        _ => return Err(data.refuse("mimeType", &format!("data of type `{media_type}` is not supported."))),
    };
    data.finish()?;
    Ok(content)
}

/// Decodes `fileData`. Only Google can read files stored at Google.
fn file_data(mut file: Fields<'_>) -> Result<Content, Untranslatable> {
    let uri: String = file.required("fileUri")?;
    let media_type: String = file.optional("mimeType")?.unwrap_or_default();
    let title: Option<String> = file.optional("displayName")?;
    if !is_http_url(&uri) {
        return Err(file.refuse("fileUri", "only http(s) URLs can be read by other providers."));
    }
    let content = match media_type.as_str() {
        "application/pdf" => Content::Document(Document { source: Source::Url(uri), title }),
        _ if media_type.starts_with("image/") => Content::Image(Source::Url(uri)),
        _ => return Err(file.refuse("mimeType", &format!("files of type `{media_type}` are not supported."))),
    };
    file.finish()?;
    Ok(content)
}
