//! Decodes the input items of a Responses request. Consecutive assistant messages, reasoning and calls form one turn.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::tools::{self, SEARCH, Toolbox};
use super::{images, signature};
use crate::canonical::{Content, Document, Part, Place, Role, Source, Turn};
use crate::dialects::fields::{Fields, Objects, TextOrParts};
use crate::dialects::openai_chat::{data_url, is_pdf, object};
use crate::dialects::sealed::Sealed;
use crate::error::Untranslatable;

/// Fields that clients copy from earlier responses, and participant metadata.
const HARMLESS_IN_ITEM: &[&str] =
    &["id", "status", "phase", "caller", "created_by", "execution", "name", "namespace", "role"];

/// Hints inside parts, and annotations copied from earlier responses.
const HARMLESS_IN_PART: &[&str] = &["annotations", "detail", "logprobs", "prompt_cache_breakpoint"];

/// Items from server-side tools. They are dropped, because the response text has the outcome.
const RAN_AT_OPENAI: [&str; 5] =
    ["web_search_call", "file_search_call", "code_interpreter_call", "mcp_call", "mcp_list_tools"];

/// Decodes `items` in order. Tools defined in the items are added to `tools`.
pub(super) fn turns(items: Objects<'_>, tools: &mut Toolbox) -> Result<Vec<Turn>, Untranslatable> {
    let mut turns: Vec<Turn> = Vec::new();
    for item in items {
        let (role, mut parts) = read(item?, tools)?;
        match turns.last_mut() {
            Some(last) if role == Role::Assistant && last.role == role => last.parts.append(&mut parts),
            Some(_) | None if parts.is_empty() => {}
            Some(_) | None => turns.push(Turn { role, parts }),
        }
    }
    Ok(turns)
}

fn read(mut item: Fields<'_>, tools: &mut Toolbox) -> Result<(Role, Vec<Part>), Untranslatable> {
    let kind: Option<Cow<'_, str>> = item.optional("type")?;
    if kind.as_deref().is_some_and(|kind| RAN_AT_OPENAI.contains(&kind)) {
        return Ok((Role::Assistant, Vec::new()));
    }
    let read = match kind.as_deref() {
        None | Some("message") => message(&mut item)?,
        Some("reasoning") => (Role::Assistant, reasoning(&mut item)?),
        // The item's other fields only describe how the image was generated.
        Some("image_generation_call") => {
            let format: Option<String> = item.optional("output_format")?;
            let data = item.optional::<String>("result")?.filter(|data| !data.is_empty());
            let image = data.map(|data| plain(images::read(data, format.as_deref()).into(), item.place()));
            return Ok((Role::Assistant, image.into_iter().collect()));
        }
        Some("function_call") => {
            let arguments = object(item.required("arguments")?);
            (Role::Assistant, vec![call(&mut item, tools, arguments)?])
        }
        Some("custom_tool_call") => {
            let input: String = item.required("input")?;
            (Role::Assistant, vec![call(&mut item, tools, tools::arguments(&input))?])
        }
        Some("function_call_output" | "custom_tool_call_output") => {
            let parts = content(&mut item, "output")?;
            (Role::User, vec![result(&mut item, parts)?])
        }
        Some("tool_search_call" | "tool_search_output") if is_hosted(&item) => {
            tools.add(item.objects("tools")?)?;
            item.ignore(&["arguments", "call_id"]);
            (Role::Assistant, Vec::new())
        }
        Some("tool_search_call") => {
            let arguments: &RawValue = item.required("arguments")?;
            let content = Content::ToolCall {
                id: item.required("call_id")?,
                name: SEARCH.to_owned(),
                arguments: object(arguments.get().to_owned()),
            };
            (Role::Assistant, vec![plain(content, item.place())])
        }
        Some("tool_search_output") => (Role::User, vec![found(&mut item, tools)?]),
        Some("additional_tools") => {
            tools.add(item.objects("tools")?)?;
            (Role::System, Vec::new())
        }
        Some("item_reference") => {
            return Err(item.refuse("type", "the gateway does not store items; send the item itself."));
        }
        Some(kind) => {
            return Err(item.refuse("type", &format!("items of type `{kind}` are not supported.")));
        }
    };
    item.ignore(HARMLESS_IN_ITEM);
    item.finish()?;
    Ok(read)
}

/// Whether OpenAI ran this tool search within one assistant turn (`ResponseToolSearchCall` in its SDK). Other models
/// get only the tools that it found, not the call.
fn is_hosted(item: &Fields<'_>) -> bool {
    !item.has("call_id") || item.look("execution") == Some(r#""server""#)
}

fn message(item: &mut Fields<'_>) -> Result<(Role, Vec<Part>), Untranslatable> {
    let role: Cow<'_, str> = item.required("role")?;
    let role = match &*role {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => return Err(item.refuse("role", &format!("`{role}` is not a supported role."))),
    };
    Ok((role, content(item, "content")?))
}

fn content(item: &mut Fields<'_>, field: &str) -> Result<Vec<Part>, Untranslatable> {
    let place = item.path_of(field);
    match item.text_or_parts(field)? {
        None => Ok(Vec::new()),
        Some(TextOrParts::Text(text)) if text.is_empty() => Ok(Vec::new()),
        Some(TextOrParts::Text(text)) => Ok(vec![plain(Content::Text(text), place)]),
        Some(TextOrParts::Parts(parts)) => parts.map(|fields| part(fields?)).collect(),
    }
}

fn part(mut fields: Fields<'_>) -> Result<Part, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    let content = match &*kind {
        "input_text" | "output_text" | "text" => Content::Text(fields.required("text")?),
        "refusal" => Content::Text(fields.required("refusal")?),
        "input_image" => Content::Image(image(&mut fields)?),
        "input_file" => Content::Document(file(&mut fields)?),
        _ => return Err(fields.refuse("type", &format!("parts of type `{kind}` are not supported."))),
    };
    let part = Part { content, cache: fields.json("cache_control")?, place: fields.place() };
    fields.ignore(HARMLESS_IN_PART);
    fields.finish()?;
    Ok(part)
}

fn image(part: &mut Fields<'_>) -> Result<Source, Untranslatable> {
    by_id(part, "send `image_url`.")?;
    let url: String = part.required("image_url")?;
    match data_url(&url) {
        Some(source) => Ok(source),
        None if is_web(&url) => Ok(Source::Url(url)),
        None => Err(part.refuse("image_url", "it must be an http(s) URL or a base64 data URL.")),
    }
}

fn file(part: &mut Fields<'_>) -> Result<Document, Untranslatable> {
    by_id(part, "send `file_data`.")?;
    let title = part.optional("filename")?;
    if let Some(url) = part.optional::<String>("file_url")? {
        return if is_web(&url) {
            Ok(Document { source: Source::Url(url), title })
        } else {
            Err(part.refuse("file_url", "it must be an http(s) URL."))
        };
    }
    let data: String = part.required("file_data")?;
    match data_url(&data) {
        Some(source) if is_pdf(&source) => Ok(Document { source, title }),
        Some(_) | None => {
            Err(part.refuse("file_data", "it must be a base64 data URL of type application/pdf."))
        }
    }
}

/// Refuses `file_id`. It refers to the client's OpenAI account, which other providers cannot read.
fn by_id(part: &mut Fields<'_>, instead: &str) -> Result<(), Untranslatable> {
    let why = format!("a file stored at one provider cannot be read by another; {instead}");
    part.only("file_id", &[], &why)
}

fn is_web(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://")
}

fn call(item: &mut Fields<'_>, toolbox: &Toolbox, arguments: String) -> Result<Part, Untranslatable> {
    let namespace: Option<String> = item.optional("namespace")?;
    let name: String = item.required("name")?;
    let name = toolbox.called_name(namespace.as_deref(), name);
    item.ignore(&["async"]);
    let content = Content::ToolCall { id: item.required("call_id")?, name, arguments };
    Ok(plain(content, item.place()))
}

fn result(item: &mut Fields<'_>, parts: Vec<Part>) -> Result<Part, Untranslatable> {
    let content = Content::ToolResult { call_id: item.required("call_id")?, parts, is_error: false };
    Ok(plain(content, item.place()))
}

/// Adds the tools that a search found to the request, and returns a tool result that lists their names.
fn found(item: &mut Fields<'_>, tools: &mut Toolbox) -> Result<Part, Untranslatable> {
    let before = tools.tools.len();
    tools.add(item.objects("tools")?)?;
    let names: Vec<&str> = tools.tools[before..].iter().map(|tool| tool.name.as_str()).collect();
    let text = if names.is_empty() {
        "No further tools.".to_owned()
    } else {
        format!("Found, and ready to be called: {}", names.join(", "))
    };
    let text = plain(Content::Text(text), item.place());
    result(item, vec![text])
}

/// Decodes a reasoning item: its summary, or else its full thinking, and the vendor's signature.
fn reasoning(item: &mut Fields<'_>) -> Result<Vec<Part>, Untranslatable> {
    let id: String = item.optional("id")?.unwrap_or_default();
    let (summary, said) = (texts(item, "summary")?, texts(item, "content")?);
    let text = if summary.is_empty() { said } else { summary };
    let encrypted: Option<String> = item.optional("encrypted_content")?;
    let content = match encrypted.map(|encrypted| signature::read(&id, &encrypted)) {
        Some(Sealed::Redacted(data)) => Content::RedactedThinking { data },
        Some(Sealed::Signature(signature)) => Content::Thinking { text, signature: Some(signature) },
        None if text.is_empty() => return Ok(Vec::new()),
        None => Content::Thinking { text, signature: None },
    };
    Ok(vec![plain(content, item.place())])
}

fn texts(item: &mut Fields<'_>, field: &str) -> Result<String, Untranslatable> {
    let mut texts: Vec<String> = Vec::new();
    for part in item.objects(field)? {
        let mut part = part?;
        texts.push(part.required("text")?);
    }
    Ok(texts.join(super::BETWEEN_SUMMARIES))
}

fn plain(content: Content, place: Place) -> Part {
    Part { content, cache: None, place }
}
