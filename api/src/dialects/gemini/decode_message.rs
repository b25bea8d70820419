//! Decodes the contents and parts of a Gemini request.
//!
//! Function calls and responses can omit IDs. A response without an ID belongs to the first unanswered call of the same
//! function.

use std::borrow::Cow;

use super::signature;
use super::spelling::{camel, object, objects};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

use crate::canonical::{Content, Document, Part, Place, Role, Sound, Source, Turn};
use crate::dialects::fields::Fields;
use crate::dialects::sealed::Sealed;
use crate::error::Untranslatable;

/// Hints, such as image resolution, that are safe to drop.
const HARMLESS_IN_PART: &[&str] = &["mediaResolution", "partMetadata"];

/// A function call from an earlier turn.
struct Call {
    id: String,
    name: String,
    answered: bool,
}

/// Decodes contents in order, matching function responses to calls.
#[derive(Default)]
pub(super) struct Reader {
    calls: Vec<Call>,
}

impl Reader {
    pub(super) fn turn(&mut self, content: Fields<'_>) -> Result<Turn, Untranslatable> {
        let mut content = camel(content);
        let role: Option<Cow<'_, str>> = content.optional("role")?;
        let role = match role.as_deref() {
            Some("model") => Role::Assistant,
            Some("user" | "function" | "") | None => Role::User,
            Some(other) => return Err(content.refuse("role", &format!("`{other}` is not a known role."))),
        };
        let mut parts = Parts::default();
        for part in objects(&mut content, "parts")? {
            self.part(part?, &mut parts)?;
        }
        content.finish()?;
        Ok(Turn { role, parts: parts.finish() })
    }

    fn part(&mut self, mut part: Fields<'_>, parts: &mut Parts) -> Result<(), Untranslatable> {
        let place = part.place();
        let text: Option<String> = part.optional("text")?;
        let is_thought = part.optional::<bool>("thought")?.unwrap_or(false);
        if let (true, Some(text)) = (is_thought, &text) {
            parts.think(text, &place);
        }
        if let Some(signature) = part.optional::<String>("thoughtSignature")? {
            parts.sign(&signature, &place);
        } else if !is_thought {
            parts.close();
        }
        let content = match text.filter(|text| !is_thought && !text.is_empty()) {
            Some(text) => Some(Content::Text(text)),
            None => self.other(&mut part)?,
        };
        parts.push(content, place);
        part.ignore(HARMLESS_IN_PART);
        part.finish()
    }

    /// Decodes a non-text part.
    fn other(&mut self, part: &mut Fields<'_>) -> Result<Option<Content>, Untranslatable> {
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
        self.calls.push(Call { id: id.clone(), name: name.clone(), answered: false });
        Ok(Content::ToolCall { id, name, arguments })
    }

    fn response(&mut self, mut response: Fields<'_>) -> Result<Content, Untranslatable> {
        let id: Option<String> = response.optional("id")?;
        let name: String = response.required("name")?;
        let mut parts = Vec::new();
        for part in objects(&mut response, "parts")? {
            let mut part = part?;
            let place = part.place();
            // `FunctionResponsePart` in Google's SDK.
            let content = media(&mut part)?.ok_or_else(|| {
                part.refuse("inlineData", "a function response part must contain inline or file data only.")
            })?;
            part.ignore(HARMLESS_IN_PART);
            part.finish()?;
            parts.push(Part { content, cache: None, place });
        }
        response.ignore(&["willContinue", "scheduling"]);
        let (text, is_error) = outcome(&mut response)?;
        let place = response.path_of("response");
        let id = id.filter(|id| !id.is_empty());
        let call_id = self
            .answer(id.as_deref(), &name)
            .or(id)
            .ok_or_else(|| response.refuse("name", &format!("there is no unanswered call of `{name}`.")))?;
        response.finish()?;
        if !text.is_empty() {
            parts.insert(0, Part { content: Content::Text(text), cache: None, place });
        }
        Ok(Content::ToolResult { call_id, parts, is_error })
    }

    /// Matches a response to its call by ID, or else by name. A client can set an ID on the response to a call that had
    /// none.
    fn answer(&mut self, id: Option<&str>, name: &str) -> Option<String> {
        let by_id = id.and_then(|id| self.calls.iter().rposition(|call| call.id == id));
        let at = by_id.or_else(|| self.calls.iter().position(|call| call.name == name && !call.answered))?;
        let call = &mut self.calls[at];
        call.answered = true;
        Some(call.id.clone())
    }
}

/// The parts of a turn being decoded. A signature ends the preceding thinking, or represents hidden thinking.
#[derive(Default)]
struct Parts {
    parts: Vec<Part>,
    open: Option<(String, Place)>,
}

impl Parts {
    fn think(&mut self, text: &str, place: &Place) {
        self.open.get_or_insert_with(|| (String::new(), place.clone())).0.push_str(text);
    }

    fn sign(&mut self, written: &str, place: &Place) {
        match signature::read(written) {
            Sealed::Signature(signature) => {
                let (text, place) = self.open.take().unwrap_or_else(|| (String::new(), place.clone()));
                self.push(Some(Content::Thinking { text, signature: Some(signature) }), place);
            }
            Sealed::Redacted(data) => self.push(Some(Content::RedactedThinking { data }), place.clone()),
        }
    }

    fn close(&mut self) {
        if let Some((text, place)) = self.open.take() {
            self.push(Some(Content::Thinking { text, signature: None }), place);
        }
    }

    fn push(&mut self, content: Option<Content>, place: Place) {
        self.parts.extend(content.map(|content| Part { content, cache: None, place }));
    }

    fn finish(mut self) -> Vec<Part> {
        self.close();
        self.parts
    }
}

/// Returns the result text and whether it is an error. A sole `error` field is a failure and a sole `output` field is
/// the result. Otherwise the result is the entire object.
fn outcome(fields: &mut Fields<'_>) -> Result<(String, bool), Untranslatable> {
    let Some(whole) = fields.raw("response") else {
        return Ok((String::new(), false));
    };
    let json = whole.json;
    let mut response = Fields::of(whole, || fields.path_of("response"))?;
    let (output, error) = (response.raw("output"), response.raw("error"));
    let alone = response.finish().is_ok();
    Ok(match (output, error) {
        (Some(output), None) if alone => (text_of(output.json), false),
        (None, Some(error)) if alone => (text_of(error.json), true),
        (_, _) => (json.to_owned(), false),
    })
}

/// The contents of a JSON string, or the raw JSON of any other value.
fn text_of(json: &str) -> String {
    serde_json::from_str(json).unwrap_or_else(|_| json.to_owned())
}

fn media(part: &mut Fields<'_>) -> Result<Option<Content>, Untranslatable> {
    match object(part, "inlineData")? {
        Some(data) => inline(data).map(Some),
        None => object(part, "fileData")?.map(by_uri).transpose(),
    }
}

fn inline(mut data: Fields<'_>) -> Result<Content, Untranslatable> {
    let media_type: String = data.required("mimeType")?;
    let bytes: String = data.required("data")?;
    let title: Option<String> = data.optional("displayName")?;
    let content = match kind(&media_type) {
        Kind::Image => Content::Image(Source::Base64 { media_type, data: standard(bytes) }),
        Kind::Pdf => Content::Document(Document {
            source: Source::Base64 { media_type, data: standard(bytes) },
            title,
        }),
        Kind::Text => {
            let text = decoded(&bytes).and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text.ok_or_else(|| data.refuse("data", "it must be base64-encoded UTF-8 text."))?;
            Content::Document(Document { source: Source::Text(text), title })
        }
        Kind::Sound => Content::Sound(Sound { media_type, data: standard(bytes) }),
        Kind::Other => {
            return Err(data.refuse("mimeType", &format!("data of type `{media_type}` is not supported.")));
        }
    };
    data.finish()?;
    Ok(content)
}

/// Decodes `fileData`. Only Google can read files stored at Google.
fn by_uri(mut file: Fields<'_>) -> Result<Content, Untranslatable> {
    let uri: String = file.required("fileUri")?;
    let media_type: String = file.optional("mimeType")?.unwrap_or_default();
    let title: Option<String> = file.optional("displayName")?;
    if !uri.starts_with("https://") && !uri.starts_with("http://") {
        return Err(file.refuse("fileUri", "only http(s) URLs can be read by other providers."));
    }
    let content = match kind(&media_type) {
        Kind::Image => Content::Image(Source::Url(uri)),
        Kind::Pdf => Content::Document(Document { source: Source::Url(uri), title }),
        Kind::Text | Kind::Sound | Kind::Other => {
            return Err(file.refuse("mimeType", &format!("files of type `{media_type}` are not supported.")));
        }
    };
    file.finish()?;
    Ok(content)
}

enum Kind {
    Image,
    Pdf,
    Text,
    Sound,
    Other,
}

fn kind(media_type: &str) -> Kind {
    match media_type {
        "application/pdf" => Kind::Pdf,
        "text/plain" => Kind::Text,
        _ if media_type.starts_with("image/") => Kind::Image,
        _ if media_type.starts_with("audio/") => Kind::Sound,
        _ => Kind::Other,
    }
}

/// Converts URL-safe base64, which Google's SDKs send, to the standard alphabet that other providers require.
fn standard(data: String) -> String {
    if data.contains(['-', '_']) { data.replace('-', "+").replace('_', "/") } else { data }
}

fn decoded(data: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(data).or_else(|_| BASE64_URL_SAFE.decode(data)).ok()
}
