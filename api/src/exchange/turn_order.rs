//! Puts turns in an order that the upstream accepts, without invalidating its prompt cache.
//!
//! Invariant: once a turn's tool calls have their results, no later turn changes how it is translated.

use bytes::Bytes;

use crate::canonical::{Content, Part, Role, Turn};
use crate::edit::{Draft, Splice};
use crate::scan;

/// Puts all results of a turn's tool calls in one turn directly after it. Any messages that came in between, such as
/// system reminders, are moved after the results. Otherwise OpenAI returns "An assistant message with 'tool_calls' must
/// be followed by tool messages". Gemini needs as many responses in one content as there were calls.
pub(super) fn group_tool_results(turns: &mut Vec<Turn>) {
    let is_call = |part: &Part| matches!(part.content, Content::ToolCall { .. });
    let mut ordered: Vec<Turn> = Vec::with_capacity(turns.len());
    // The index in `ordered` of the last assistant turn, if that turn called tools.
    let mut calling_turn = None::<usize>;
    // Whether a user turn has followed the last assistant turn.
    let mut has_user_replied = false;
    for mut turn in std::mem::take(turns) {
        match turn.role {
            Role::System => ordered.push(turn),
            Role::Assistant => {
                if !has_user_replied && let Some(at) = calling_turn {
                    // This turn continues the one that made the calls.
                    ordered[at].parts.append(&mut turn.parts);
                } else {
                    calling_turn = turn.parts.iter().any(is_call).then_some(ordered.len());
                    has_user_replied = false;
                    ordered.push(turn);
                }
            }
            Role::User => {
                has_user_replied = true;
                match calling_turn {
                    Some(at) if turn.parts.iter().any(is_result) => {
                        insert_results(&mut ordered, at + 1, turn);
                    }
                    Some(_) | None => ordered.push(turn),
                }
            }
        }
    }
    *turns = ordered;
}

/// Inserts a user turn with tool results at `position`, with the results as its first parts. If a turn of results is
/// already there, the two are merged.
fn insert_results(turns: &mut Vec<Turn>, position: usize, mut turn: Turn) {
    turn.parts.sort_by_key(|part| !is_result(part));
    match turns.get_mut(position).filter(|next| next.parts.first().is_some_and(is_result)) {
        Some(results) => results.parts.append(&mut turn.parts),
        None => turns.insert(position, turn),
    }
}

const fn is_result(part: &Part) -> bool {
    matches!(part.content, Content::ToolResult { .. })
}

/// Inserts an assistant message between a tool result and a user message of a chat request. Mistral would respond with
/// "Unexpected role 'user' after role 'tool'".
pub(super) fn acknowledge_results(draft: &mut Draft) {
    let messages = draft.value("messages").unwrap_or_default();
    let mut splice = Splice::new(&messages);
    let mut follows_result = false;
    for message in scan::elements(&messages) {
        let role = scan::member(message, "role").unwrap_or_default();
        if follows_result && role == b"\"user\"" {
            splice.replace(&message[..0], Bytes::from_static(br#"{"role":"assistant","content":"OK."},"#));
        }
        follows_result = role == b"\"tool\"";
    }
    if let Some(messages) = splice.changed() {
        draft.set("messages", messages);
    }
}

/// Moves images out of tool results, to the end of the same turn.
pub(super) fn lift_result_images(turns: &mut [Turn]) {
    for turn in turns {
        let mut images = Vec::new();
        for part in &mut turn.parts {
            if let Content::ToolResult { parts, .. } = &mut part.content {
                images.extend(parts.extract_if(.., |part| matches!(part.content, Content::Image(_))));
            }
        }
        turn.parts.append(&mut images);
    }
}

/// Converts system messages that follow the start of the conversation to user messages, in place. Adding them to the
/// system prompt would invalidate the cache. They cannot stay: Gemini's `Content.role` has no system role, and Claude
/// before Opus 4.8 returns "role 'system' is not supported on this model".
pub(super) fn demote_later_system(turns: &mut [Turn]) {
    let later = turns.iter_mut().skip_while(|turn| turn.role == Role::System);
    later.filter(|turn| turn.role == Role::System).for_each(|turn| turn.role = Role::User);
}

/// Like `demote_later_system`, for chat templates that require a single system message (Qwen: "System message must be
/// at the beginning") and alternating roles. Also merges each system message with adjacent turns of the same role.
pub(super) fn keep_one_system_message(turns: &mut Vec<Turn>) {
    let was_system: Vec<bool> = turns.iter().map(|turn| turn.role == Role::System).collect();
    demote_later_system(turns);
    for (at, turn) in std::mem::take(turns).into_iter().enumerate() {
        match turns.last_mut() {
            // `at` is at least 1 here, because an earlier turn exists.
            Some(last) if last.role == turn.role && (was_system[at] || was_system[at - 1]) => {
                join(&mut last.parts, turn.parts);
            }
            _ => turns.push(turn),
        }
    }
}

/// Appends parts and merges adjacent text parts, because some servers do not accept a list of text parts.
fn join(parts: &mut Vec<Part>, more: Vec<Part>) {
    for part in more {
        match (parts.last_mut(), &part.content) {
            (Some(Part { content: Content::Text(before), cache, .. }), Content::Text(text)) => {
                *cache = part.cache.clone().or(cache.take());
                before.push_str("\n\n");
                before.push_str(text);
            }
            _ => parts.push(part),
        }
    }
}
