//! Decodes a list of messages, whose system messages can change the effort and the tools in mid-conversation, and can
//! expire (`BetaSystemMessageParam` in Anthropic's SDK). Other APIs get the state after the last of them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{decode_message, decode_request};
use crate::canonical::{Content, Part, Request, Role, Turn};
use crate::dialects::fields::{Fields, Objects, TextOrParts};
use crate::dialects::thinking;
use crate::error::Untranslatable;

/// Appends the messages to `request`, which already has its tools.
pub(super) fn decode(messages: Objects<'_>, request: &mut Request) -> Result<(), Untranslatable> {
    let listed_tools = request.tools.len();
    let mut withdrawn = BTreeSet::new();
    // The indexes of the turns that the next user message clears.
    let mut expiring: Vec<usize> = Vec::new();
    for message in messages {
        let mut message = message?;
        let role: Cow<'_, str> = message.required("role")?;
        if role == "system" {
            if message.optional::<String>("clear_at")?.is_some_and(|when| when == "next_user_message") {
                expiring.push(request.turns.len());
            }
            let parts = system_parts(message, request, &mut withdrawn)?;
            request.turns.push(Turn { role: Role::System, parts });
            continue;
        }
        if role == "user" {
            for index in expiring.drain(..) {
                request.turns[index].parts.clear();
            }
        }
        request.turns.push(decode_message::turn(&role, message)?);
    }
    request.turns.retain(|turn| turn.role != Role::System || !turn.parts.is_empty());

    request.tools.retain(|tool| !withdrawn.contains(&tool.name));
    if request.tools.len() > listed_tools || !withdrawn.is_empty() {
        // A later definition replaces an earlier one.
        let mut names = BTreeSet::new();
        request.tools.reverse();
        request.tools.retain(|tool| names.insert(tool.name.clone()));
        request.tools.reverse();
    }
    Ok(())
}

/// Applies a system message's changes, and returns its text. `withdrawn` has the names of the removed tools.
fn system_parts(
    mut message: Fields<'_>,
    request: &mut Request,
    withdrawn: &mut BTreeSet<String>,
) -> Result<Vec<Part>, Untranslatable> {
    if let Some(mut config) = message.object("output_config")? {
        request.reasoning.effort =
            thinking::decode_effort(&mut config, "effort")?.or(request.reasoning.effort);
        config.finish()?;
    }
    let path = message.path_of("content");
    let mut parts = Vec::new();
    match message.text_or_parts("content")? {
        None => {}
        Some(TextOrParts::Text(text)) => {
            parts.extend((!text.is_empty()).then(|| Part::new(Content::Text(text), path)));
        }
        Some(TextOrParts::Parts(blocks)) => {
            for block in blocks {
                let block = block?;
                match block.peek("type") {
                    Some(r#""tool_addition""#) => {
                        withdrawn.remove(&changed_tool(block, request)?);
                    }
                    Some(r#""tool_removal""#) => {
                        withdrawn.insert(changed_tool(block, request)?);
                    }
                    Some(_) | None => parts.extend(decode_message::top_level_part(block)?),
                }
            }
        }
    }
    message.finish()?;
    Ok(parts)
}

/// The name of the tool that a block adds or removes. A definition is added to `request`.
fn changed_tool(mut block: Fields<'_>, request: &mut Request) -> Result<String, Untranslatable> {
    let mut tool = block.required_object("tool")?;
    let kind: Cow<'_, str> = tool.required("type")?;
    match &*kind {
        "tool_reference" => tool.required("name"),
        "tool_definition" => {
            let known = request.tools.len();
            decode_request::tool(tool.required_object("definition")?, request)?;
            Ok(request.tools.get(known).map_or_default(|added| added.name.clone()))
        }
        _ => Err(tool.refuse("type", "only Anthropic can call MCP servers.")),
    }
}
