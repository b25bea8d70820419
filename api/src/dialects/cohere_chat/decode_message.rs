//! Decodes the messages of a Cohere chat request.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left.

use std::borrow::Cow;

use crate::canonical::{Content, Document, Part, Role, Source, Turn};
use crate::dialects::fields::{Fields, Objects, TextOrObject};
use crate::dialects::openai_chat::{self, content};
use crate::error::Untranslatable;

pub(super) fn turns(messages: Objects<'_>) -> Result<Vec<Turn>, Untranslatable> {
    messages.map(|message| turn(message?)).collect()
}

fn turn(mut message: Fields<'_>) -> Result<Turn, Untranslatable> {
    let role: Cow<'_, str> = message.required("role")?;
    let (role, parts) = match &*role {
        "system" => (Role::System, content(&mut message, "content", part)?),
        "user" => (Role::User, content(&mut message, "content", part)?),
        "assistant" => (Role::Assistant, assistant(&mut message)?),
        "tool" => {
            let call_id = message.required("tool_call_id")?;
            let parts = content(&mut message, "content", part)?;
            let result = Content::ToolResult { call_id, parts, is_error: false };
            (Role::User, vec![Part::new(result, message.path())])
        }
        _ => return Err(message.refuse("role", &format!("`{role}` is not a supported role."))),
    };
    message.finish()?;
    Ok(Turn { role, parts })
}

/// Decodes an assistant message. Clients send back the complete message; its citations only annotate the text and are
/// dropped.
fn assistant(message: &mut Fields<'_>) -> Result<Vec<Part>, Untranslatable> {
    message.ignore(&["citations"]);
    let plan: Option<String> = message.optional("tool_plan")?;
    let mut parts = Vec::new();
    if let Some(text) = plan
        && !text.is_empty()
    {
        parts.push(Part::new(Content::Thinking { text, signature: None }, message.path()));
    }
    parts.extend(content(message, "content", part)?);
    for call in message.objects("tool_calls")? {
        parts.push(openai_chat::decode_request_call(call?)?);
    }
    Ok(parts)
}

fn part(mut fields: Fields<'_>) -> Result<Part, Untranslatable> {
    let kind: Cow<'_, str> = fields.required("type")?;
    let content = match &*kind {
        "text" => Content::Text(fields.required("text")?),
        "thinking" => Content::Thinking { text: fields.required("thinking")?, signature: None },
        "image_url" => {
            let (content, detail) = openai_chat::image_or_pdf(&mut fields)?;
            let part = Part { detail, ..Part::new(content, fields.path()) };
            fields.finish()?;
            return Ok(part);
        }
        "document" => Content::Text(document_data(fields.required_object("document")?)?.text),
        _ => return Err(fields.refuse("type", &format!("parts of type `{kind}` are not supported."))),
    };
    let path = fields.path();
    fields.finish()?;
    Ok(Part::new(content, path))
}

/// Inserts `documents` at the start of the last user message. Documents change with each query, so a late position
/// keeps the cached prompt prefix valid.
pub(super) fn documents(fields: &mut Fields<'_>, turns: &mut Vec<Turn>) -> Result<(), Untranslatable> {
    let mut documents = Vec::new();
    for (number, document) in (1_u64..).zip(fields.texts_or_objects("documents")?) {
        let (DocumentData { text, title }, path) = match document? {
            TextOrObject::Text(text, path) => (DocumentData { text, title: None }, path),
            TextOrObject::Object(fields) => {
                let path = fields.path();
                (document_data(fields)?, path)
            }
        };
        let title = title.or_else(|| Some(format!("Document {number}")));
        documents.push(Part::new(Content::Document(Document { source: Source::Text(text), title }), path));
    }
    if documents.is_empty() {
        return Ok(());
    }

    // Tool results also have the user's role, but a turn with nothing else is not a query.
    let is_query = |turn: &&mut Turn| {
        let is_result = |part: &Part| matches!(part.content, Content::ToolResult { .. });
        turn.role == Role::User && !turn.parts.iter().all(is_result)
    };
    match turns.iter_mut().rev().find(is_query) {
        Some(query) => {
            query.parts.splice(..0, documents);
        }
        None => turns.push(Turn { role: Role::User, parts: documents }),
    }
    Ok(())
}

struct DocumentData {
    text: String,
    title: Option<String>,
}

/// Decodes a document's `data`. The model sees both keys and values. The ID is only for citations and is dropped.
fn document_data(mut document: Fields<'_>) -> Result<DocumentData, Untranslatable> {
    document.ignore(&["id"]);
    let json = document.peek("data").ok_or_else(|| document.missing("data"))?;
    let decoded = if json.starts_with('"') {
        DocumentData { text: document.required("data")?, title: None }
    } else {
        // The JSON text of the whole object becomes the document's text. A `title` in it also names the document.
        let mut members = document.object("data")?.ok_or_else(|| document.missing("data"))?;
        let has_text_title = members.peek("title").is_some_and(|title| title.starts_with('"'));
        let title = if has_text_title { Some(members.required("title")?) } else { None };
        DocumentData { text: json.to_owned(), title }
    };
    document.finish()?;
    Ok(decoded)
}
