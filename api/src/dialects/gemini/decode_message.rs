//! A Gemini client's contents and parts.
//!
//! Calls and responses may come without ids: a response then belongs to the first call of its function that has none yet.

use std::borrow::Cow;

use super::signature;
use super::spelling::{camel, object, objects};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

use crate::canonical::{Content, Document, Part, Place, Role, Sound, Source, Turn};
use crate::dialects::fields::Fields;
use crate::dialects::sealed::Sealed;
use crate::error::Untranslatable;

/// Hints on how much of a picture to look at.
const HARMLESS_IN_PART: &[&str] = &["mediaResolution", "partMetadata"];

/// A call that was made.
struct Call {
    id: String,
    name: String,
    answered: bool,
}

/// Reads contents in their order.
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

    /// What is no text.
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
                part.refuse("inlineData", "a function response part holds inline or file data only.")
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
            .ok_or_else(|| response.refuse("name", &format!("no call of `{name}` waits for a response.")))?;
        response.finish()?;
        if !text.is_empty() {
            parts.insert(0, Part { content: Content::Text(text), cache: None, place });
        }
        Ok(Content::ToolResult { call_id, parts, is_error })
    }

    /// Finds a response's call by id, else by name: a client may give an id to the response of a call that had none.
    fn answer(&mut self, id: Option<&str>, name: &str) -> Option<String> {
        let by_id = id.and_then(|id| self.calls.iter().rposition(|call| call.id == id));
        let at = by_id.or_else(|| self.calls.iter().position(|call| call.name == name && !call.answered))?;
        let call = &mut self.calls[at];
        call.answered = true;
        Some(call.id.clone())
    }
}

/// A turn on its way. A signature closes the thoughts before it, or stands for ones that are not shown.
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

/// `error` alone says that the function failed, `output` alone what it gave; else the whole object is what it gave.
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

/// A text as it is, anything else as JSON.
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
            let text = text.ok_or_else(|| data.refuse("data", "it must be text in UTF-8, in base64."))?;
            Content::Document(Document { source: Source::Text(text), title })
        }
        Kind::Sound => Content::Sound(Sound { media_type, data: standard(bytes) }),
        Kind::Other => {
            return Err(data.refuse("mimeType", &format!("data of type `{media_type}` cannot be carried.")));
        }
    };
    data.finish()?;
    Ok(content)
}

/// Files at Google can be read by Google only.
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
            return Err(file.refuse("mimeType", &format!("files of type `{media_type}` cannot be carried.")));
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

/// Google's SDKs write the URL's alphabet, which others do not read.
fn standard(data: String) -> String {
    if data.contains(['-', '_']) { data.replace('-', "+").replace('_', "/") } else { data }
}

fn decoded(data: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(data).or_else(|_| BASE64_URL_SAFE.decode(data)).ok()
}
