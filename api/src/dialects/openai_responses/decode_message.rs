//! Decodes the input items of a Responses request. Consecutive assistant messages, reasoning and calls form one turn.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `allow_only` refuses a
//! field unless it is absent or has one of the listed JSON values. `drop_hints` drops fields that only tune a request
//! and reports them to the client, while `ignore` drops silently.

use std::borrow::Cow;

use serde_json::value::RawValue;

use super::tools::{self, SEARCH, ToolSet};
use super::{images, signature};
use crate::canonical::{Content, Document, Part, Role, Source, Turn};
use crate::dialects::fields::{Fields, Objects};
use crate::dialects::openai_chat::{arguments_object, content, image_source, is_http_url, pdf_source};
use crate::dialects::signature_envelope::SignatureData;
use crate::error::Untranslatable;

/// Fields that clients copy from earlier responses, and participant metadata. Some types of item read `name`, `role` or
/// others of these first, and only what is then left is ignored.
const IGNORED_ITEM_FIELDS: &[&str] =
    &["id", "status", "phase", "caller", "created_by", "execution", "name", "namespace", "role"];

/// Items from server-side tools. They are dropped, because the response text has the outcome.
const SERVER_TOOL_ITEMS: [&str; 5] =
    ["web_search_call", "file_search_call", "code_interpreter_call", "mcp_call", "mcp_list_tools"];

/// Decodes `items` in order. Tools defined in the items are added to `tools`.
pub(super) fn turns(items: Objects<'_>, tools: &mut ToolSet) -> Result<Vec<Turn>, Untranslatable> {
    let mut turns: Vec<Turn> = Vec::new();
    for item in items {
        let (role, mut parts) = decode_item(item?, tools)?;
        if role == Role::Assistant
            && let Some(last) = turns.last_mut()
            && last.role == Role::Assistant
        {
            last.parts.append(&mut parts);
        } else if !parts.is_empty() {
            turns.push(Turn { role, parts });
        }
    }
    Ok(turns)
}

/// Decodes one item into its role and parts. An item that is dropped, or that only defines tools, has no parts, and its
/// role has no effect. A *tool search* is a call with which the model loads more tool definitions.
fn decode_item(mut item: Fields<'_>, tools: &mut ToolSet) -> Result<(Role, Vec<Part>), Untranslatable> {
    let kind: Option<Cow<'_, str>> = item.optional("type")?;
    if let Some(kind) = kind.as_deref()
        && SERVER_TOOL_ITEMS.contains(&kind)
    {
        item.drop_as(kind);
        return Ok((Role::Assistant, Vec::new()));
    }
    let decoded = match kind.as_deref() {
        None | Some("message") => message(&mut item)?,
        Some("reasoning") => (Role::Assistant, reasoning(&mut item)?),
        // The item's other fields only describe how the image was generated.
        Some("image_generation_call") => {
            let format: Option<String> = item.optional("output_format")?;
            let data = item.optional::<String>("result")?.filter(|data| !data.is_empty());
            let image = data.map(|data| Part::new(images::read(data, format.as_deref()).into(), item.path()));
            return Ok((Role::Assistant, image.into_iter().collect()));
        }
        Some("function_call") => {
            let arguments = arguments_object(item.required("arguments")?);
            (Role::Assistant, vec![call(&mut item, tools, arguments)?])
        }
        Some("custom_tool_call") => {
            // A custom tool takes free text. Other models see it as a function with the arguments `{"input": text}`.
            let input: String = item.required("input")?;
            (Role::Assistant, vec![call(&mut item, tools, tools::arguments(&input))?])
        }
        Some("function_call_output" | "custom_tool_call_output") => {
            let parts = content(&mut item, "output", part)?;
            (Role::User, vec![result(&mut item, parts)?])
        }
        // A search that OpenAI ran only adds the tools that it found.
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
                arguments: arguments_object(arguments.get().to_owned()),
            };
            (Role::Assistant, vec![Part::new(content, item.path())])
        }
        Some("tool_search_output") => (Role::User, vec![search_result(&mut item, tools)?]),
        Some("additional_tools") => {
            tools.add(item.objects("tools")?)?;
            (Role::System, Vec::new())
        }
        // This item asks for a summary of the conversation, which `decode_request` handles.
        Some("compaction_trigger") => (Role::User, Vec::new()),
        Some("item_reference") => {
            return Err(item.refuse("type", "this backend does not store the item; send the item itself."));
        }
        Some(kind) => return Err(item.refuse("type", &format!("items of type `{kind}` are not supported."))),
    };
    item.ignore(IGNORED_ITEM_FIELDS);
    item.finish()?;
    Ok(decoded)
}

/// Whether OpenAI ran this tool search within one assistant turn (`ResponseToolSearchCall` in its SDK). Other models
/// get only the tools that the search found, not the call.
fn is_hosted(item: &Fields<'_>) -> bool {
    !item.has("call_id") || item.peek("execution") == Some(r#""server""#)
}

fn message(item: &mut Fields<'_>) -> Result<(Role, Vec<Part>), Untranslatable> {
    let role: Cow<'_, str> = item.required("role")?;
    let role = match &*role {
        "system" | "developer" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => return Err(item.refuse("role", &format!("`{role}` is not a supported role."))),
    };
    Ok((role, content(item, "content", part)?))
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
    let is_breakpoint = fields.peek("prompt_cache_breakpoint").is_some();
    let part =
        Part { cache: fields.json("cache_control")?, is_breakpoint, ..Part::new(content, fields.path()) };
    fields.ignore(&["annotations", "logprobs"]);
    fields.drop_hints(&["detail", "prompt_cache_breakpoint"]);
    fields.finish()?;
    Ok(part)
}

fn image(part: &mut Fields<'_>) -> Result<Source, Untranslatable> {
    refuse_file_id(part, "send `image_url`.")?;
    image_source(part, "image_url")
}

fn file(part: &mut Fields<'_>) -> Result<Document, Untranslatable> {
    refuse_file_id(part, "send `file_data`.")?;
    let title = part.optional("filename")?;
    if let Some(url) = part.optional::<String>("file_url")? {
        return if is_http_url(&url) {
            Ok(Document { source: Source::Url(url), title })
        } else {
            Err(part.refuse("file_url", "it must be an http(s) URL."))
        };
    }
    let data: String = part.required("file_data")?;
    Ok(Document { source: pdf_source(part, &data)?, title })
}

/// Refuses `file_id`. It refers to the client's OpenAI account, which other providers cannot read.
fn refuse_file_id(part: &mut Fields<'_>, advice: &str) -> Result<(), Untranslatable> {
    let reason = format!("a file stored at one provider cannot be read by another; {advice}");
    part.allow_only("file_id", &[], &reason)
}

fn call(item: &mut Fields<'_>, tools: &ToolSet, arguments: String) -> Result<Part, Untranslatable> {
    let namespace: Option<String> = item.optional("namespace")?;
    let name: String = item.required("name")?;
    let name = tools.called_name(namespace.as_deref(), name);
    item.ignore(&["async"]);
    let content = Content::ToolCall { id: item.required("call_id")?, name, arguments };
    Ok(Part::new(content, item.path()))
}

fn result(item: &mut Fields<'_>, parts: Vec<Part>) -> Result<Part, Untranslatable> {
    let content = Content::ToolResult { call_id: item.required("call_id")?, parts, is_error: false };
    Ok(Part::new(content, item.path()))
}

/// Adds the tools that a search found to the request, and returns a tool result that lists their names.
fn search_result(item: &mut Fields<'_>, tools: &mut ToolSet) -> Result<Part, Untranslatable> {
    let before = tools.tools.len();
    tools.add(item.objects("tools")?)?;
    let names: Vec<&str> = tools.tools[before..].iter().map(|tool| tool.name.as_str()).collect();
    let text = if names.is_empty() {
        "No further tools.".to_owned()
    } else {
        format!("Found, and ready to be called: {}", names.join(", "))
    };
    let text = Part::new(Content::Text(text), item.path());
    result(item, vec![text])
}

/// Decodes a reasoning item: its summary, or else its full thinking, and the vendor's signature.
fn reasoning(item: &mut Fields<'_>) -> Result<Vec<Part>, Untranslatable> {
    let id: String = item.optional("id")?.unwrap_or_default();
    let summary = texts(item, "summary")?;
    let full_text = texts(item, "content")?;
    let text = if summary.is_empty() { full_text } else { summary };
    let encrypted: Option<String> = item.optional("encrypted_content")?;
    // `encrypted_content` is OpenAI's own data, or another vendor's signature or redacted thinking that the gateway
    // wrapped in an earlier response.
    let content = match encrypted.map(|encrypted| signature::decode(&id, &encrypted)) {
        Some(SignatureData::Redacted(data)) => Content::RedactedThinking { data },
        Some(SignatureData::Signature(signature)) => Content::Thinking { text, signature: Some(signature) },
        None if text.is_empty() => return Ok(Vec::new()),
        None => Content::Thinking { text, signature: None },
    };
    Ok(vec![Part::new(content, item.path())])
}

/// Joins the texts of the parts in the list `field`.
fn texts(item: &mut Fields<'_>, field: &str) -> Result<String, Untranslatable> {
    let mut texts: Vec<String> = Vec::new();
    for part in item.objects(field)? {
        let mut part = part?;
        texts.push(part.required("text")?);
    }
    Ok(texts.join(super::SUMMARY_SEPARATOR))
}
