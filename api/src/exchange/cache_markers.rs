//! Keeps prompt caching working when a request is translated for Claude.
//!
//! Claude caches a prompt only up to a *marker*, a `cache_control` field on one of its parts. Clients ask for caching
//! in three other ways, which this module converts to markers:
//!
//! - Anthropic's top-level `cache_control` stands for a marker on the last part.
//! - OpenAI's `prompt_cache_breakpoint` on a part, a *breakpoint*, is equivalent to a marker.
//! - OpenAI and Google cache automatically, so their clients send nothing. A cache write costs 25% more than plain
//!   input, so such a request gets markers only on prefixes that are likely to be sent again.
//!
//! <https://platform.claude.com/docs/en/build-with-claude/prompt-caching>

use serde_json::value::RawValue;

use super::Target;
use crate::canonical::{Content, Json, Part, Request, Role, Turn};
use crate::scan;
use crate::wire::Wire;

/// Claude rejects a request with more markers.
const MAX_MARKERS: usize = 4;
/// A shorter request is below every model's minimum for caching.
const MIN_CACHEABLE_BYTES: usize = 2_000;
/// The marker that caches a prefix for five minutes.
const EPHEMERAL: &str = r#"{"type":"ephemeral"}"#;

/// What the top-level fields of a client's request say about caching.
#[derive(Default)]
struct Settings {
    /// Anthropic's `cache_control`.
    marker: Option<Json>,
    /// Whether the request has a `prompt_cache_key`, by which OpenAI groups requests that share a prefix.
    has_key: bool,
    /// Whether `prompt_cache_options.mode` says that only the client's own breakpoints are cached.
    is_explicit: bool,
}

/// Adds cache markers to `request`, which was decoded from `body`. `client` is the client's format, and `wire` the
/// upstream's.
pub(super) fn place(request: &mut Request, client: Wire, wire: Wire, body: &[u8], target: &Target<'_>) {
    let supports_markers = matches!(wire, Wire::Messages | Wire::Converse | Wire::ChatCompletions)
        && !target.rejected_fields.cache_markers;
    if !supports_markers || target.rules().needs_cache_markers != Some(true) {
        return;
    }
    move_stranded_markers(&mut request.turns, wire);
    let client_markers = count_markers(request);

    // A `cache_control` from the operator's body edits could conflict with added markers. Converse ignores that field.
    let has_operators_marker =
        wire != Wire::Converse && target.edits.set().iter().any(|(field, _)| field == "cache_control");
    if !has_operators_marker {
        let settings = Settings::read(body);
        if let Some(marker) = settings.marker {
            convert_top_level_marker(request, marker, wire);
        } else if client_markers == 0 {
            let is_automatic = expects_automatic_caching(client)
                && !settings.is_explicit
                && body.len() >= MIN_CACHEABLE_BYTES;
            // Automatic caching needs room for at least one marker.
            let max_breakpoints = if is_automatic { MAX_MARKERS - 1 } else { MAX_MARKERS };
            convert_breakpoints(request, max_breakpoints);
            move_stranded_markers(&mut request.turns, wire);
            if is_automatic {
                mark_reused_parts(request, settings.has_key, wire);
            }
        }
    }

    // If the upstream rejects markers that the gateway added, they are not added again. Markers are not a standard part
    // of Chat Completions, so there the client's markers count as added too.
    let native_markers = if wire == Wire::ChatCompletions { 0 } else { client_markers };
    request.retained.has_added_markers = count_markers(request) > native_markers;
}

/// Whether the provider of the client's API caches prompts without being asked.
const fn expects_automatic_caching(client: Wire) -> bool {
    matches!(client, Wire::ChatCompletions | Wire::Responses | Wire::Compact | Wire::GenerateContent)
}

/// Puts the top-level `cache_control` on the last part. If that succeeds, the field is not reported as dropped.
fn convert_top_level_marker(request: &mut Request, marker: Json, wire: Wire) {
    let is_marked = mark_end(request, request.turns.len(), marker, wire);
    if is_marked {
        request.retained.dropped.forget(|name| name == "cache_control");
    }
}

impl Settings {
    fn read(body: &[u8]) -> Self {
        let mut settings = Self::default();
        for member in scan::members(body) {
            if member.is("cache_control") && member.value.starts_with(b"{") {
                settings.marker = serde_json::from_slice::<&RawValue>(member.value).ok().map(Json::from);
            } else if member.is("prompt_cache_key") {
                settings.has_key = scan::text(member.value).is_some_and(|key| !key.is_empty());
            } else if member.is("prompt_cache_options") {
                let mode = scan::member(member.value, "mode").and_then(scan::text);
                settings.is_explicit = mode.is_some_and(|mode| mode == "explicit");
            }
        }
        settings
    }
}

/// Turns the last `max` breakpoints into markers.
fn convert_breakpoints(request: &mut Request, max: usize) {
    let parts = request.turns.iter_mut().flat_map(|turn| &mut turn.parts);
    for part in parts.rev().filter(|part| part.has_breakpoint()).take(max) {
        part.cache = Some(ephemeral());
    }
    if count_markers(request) > 0 {
        request.retained.dropped.forget(|name| name.ends_with(".prompt_cache_breakpoint"));
    }
}

/// Marks the prefixes that later requests will probably share, the most valuable first.
fn mark_reused_parts(request: &mut Request, has_key: bool, wire: Wire) {
    let previous_end = previous_request_end(&request.turns);
    // The next request of a conversation repeats this whole prompt. A first request counts as a conversation if it has
    // tools and a `prompt_cache_key`, because it then starts an agent's loop.
    if previous_end.is_some() || (has_key && !request.tools.is_empty()) {
        mark_end(request, request.turns.len(), ephemeral(), wire);
    }
    // The end of the previous request is marked too, so that its cache entry is found. Claude looks only 20 blocks back
    // from a marker, and one turn can add more than that.
    if let Some(end) = previous_end {
        mark_end(request, end, ephemeral(), wire);
    }
    // The system prompt is marked because other conversations share it and the tools.
    if previous_end.is_some() || has_key {
        let system_end = request.turns.iter().take_while(|turn| turn.role == Role::System).count();
        mark_end(request, system_end, ephemeral(), wire);
    }
}

/// The number of turns that the conversation's previous request had, or `None` if this is its first request.
fn previous_request_end(turns: &[Turn]) -> Option<usize> {
    // An assistant turn at the very end is a prefill for the model to continue, not an earlier response.
    let last_user = turns.iter().rposition(|turn| turn.role == Role::User)?;
    let response = turns[..last_user].iter().rposition(|turn| turn.role == Role::Assistant)?;
    let before = turns[..response].iter().rposition(|turn| turn.role != Role::Assistant);
    Some(before.map_or(0, |index| index + 1))
}

/// Marks the last part of `turns[..end]` that can carry a marker, unless the request already has `MAX_MARKERS`. Returns
/// whether that part has a marker now.
fn mark_end(request: &mut Request, end: usize, marker: Json, wire: Wire) -> bool {
    let has_room = count_markers(request) < MAX_MARKERS;
    let mut parts = request.turns[..end].iter_mut().flat_map(|turn| &mut turn.parts);
    // Bedrock has rejected a cache point directly after some kinds of document.
    let is_risky = |part: &Part| wire == Wire::Converse && matches!(part.content, Content::Document(_));
    let Some(part) = parts.rfind(|part| can_carry_marker(part, wire) && !is_risky(part)) else {
        return false;
    };
    if has_room && part.cache_marker().is_none() {
        part.cache = Some(marker);
    }
    part.cache_marker().is_some()
}

/// Moves each marker that its part cannot carry to the nearest earlier part that can.
fn move_stranded_markers(turns: &mut [Turn], wire: Wire) {
    let mut stranded = None;
    for part in turns.iter_mut().flat_map(|turn| &mut turn.parts).rev() {
        if !can_carry_marker(part, wire) {
            stranded = take_marker(part).or(stranded);
        } else if let Some(marker) = stranded.take()
            && part.cache_marker().is_none()
        {
            part.cache = Some(marker);
        }
    }
}

fn take_marker(part: &mut Part) -> Option<Json> {
    let marker = part.cache_marker().cloned();
    part.cache = None;
    if let Content::ToolResult { parts, .. } = &mut part.content {
        for inner in parts {
            inner.cache = None;
        }
    }
    marker
}

/// Whether the format can mark the part. Encoders drop blank text, and Chat Completions marks only text.
fn can_carry_marker(part: &Part, wire: Wire) -> bool {
    let is_chat = wire == Wire::ChatCompletions;
    match &part.content {
        Content::Text(text) => !text.trim().is_empty(),
        Content::ToolResult { parts, .. } => {
            !is_chat || parts.iter().any(|part| can_carry_marker(part, wire))
        }
        Content::Image(_) | Content::Document(_) | Content::ToolCall { .. } => !is_chat,
        Content::Audio(_) | Content::Thinking { .. } | Content::RedactedThinking { .. } => false,
    }
}

fn count_markers(request: &Request) -> usize {
    let on_tools = request.tools.iter().filter(|tool| tool.cache.is_some()).count();
    let parts = request.turns.iter().flat_map(|turn| &turn.parts);
    on_tools + parts.filter(|part| part.cache_marker().is_some()).count()
}

fn ephemeral() -> Json {
    Json(RawValue::from_string(EPHEMERAL.to_owned()).expect("the marker is valid JSON"))
}
