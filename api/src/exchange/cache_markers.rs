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

mod chat;

use serde_json::value::RawValue;

pub(super) use self::chat::add_to_chat;
use super::Target;
use crate::canonical::{Content, Json, Part, Request, Role, Source, Turn};
use crate::model_rules::Family;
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
    /// False if the request is too short, or `prompt_cache_options.mode` says that only its breakpoints are cached.
    allows_automatic_caching: bool,
}

/// What decides which parts can have a marker.
#[derive(Clone, Copy)]
struct Carrier {
    wire: Wire,
    is_nova: bool,
}

/// Adds cache markers to `request`, which was decoded from `body`. `client` is the client's format, and `wire` the
/// upstream's.
pub(super) fn place(request: &mut Request, client: Wire, wire: Wire, body: &[u8], target: &Target<'_>) {
    let carrier = Carrier { wire, is_nova: target.rules().is(Family::Nova) };
    let adds_markers =
        matches!(wire, Wire::Messages | Wire::Converse | Wire::ChatCompletions) && wants_markers(target);
    if adds_markers || wire == Wire::Converse || client == Wire::Converse {
        move_stranded_markers(&mut request.turns, carrier);
    }
    if !adds_markers {
        return;
    }
    let client_markers = count_markers(request);

    // A `cache_control` from the operator's body edits could conflict with added markers. Converse ignores that field.
    if wire == Wire::Converse || !has_operators_marker(target) {
        let settings = Settings::read(body);
        if let Some(marker) = settings.marker.clone() {
            convert_top_level_marker(request, marker, carrier);
        } else if client_markers == 0 {
            let is_automatic = expects_automatic_caching(client) && settings.allows_automatic_caching;
            // Automatic caching needs room for at least one marker.
            let max_breakpoints = if is_automatic { MAX_MARKERS - 1 } else { MAX_MARKERS };
            convert_breakpoints(request, max_breakpoints);
            move_stranded_markers(&mut request.turns, carrier);
            if is_automatic {
                let roles: Vec<Role> = request.turns.iter().map(|turn| turn.role).collect();
                for end in reused_prefixes(&roles, &settings, !request.tools.is_empty(), target) {
                    mark_end(request, end, ephemeral(), carrier);
                }
            }
        }
    }

    // If the upstream rejects markers that the gateway added, they are not added again. Markers are not a standard part
    // of Chat Completions, so there the client's markers count as added too.
    let native_markers = if wire == Wire::ChatCompletions { 0 } else { client_markers };
    request.retained.has_added_markers = count_markers(request) > native_markers;
}

fn wants_markers(target: &Target<'_>) -> bool {
    target.rules().needs_cache_markers == Some(true) && !target.rejected_fields.cache_markers
}

fn has_operators_marker(target: &Target<'_>) -> bool {
    target.edits.set().iter().any(|(field, _)| field == "cache_control")
}

/// Whether the provider of the client's API caches prompts without being asked.
const fn expects_automatic_caching(client: Wire) -> bool {
    matches!(client, Wire::ChatCompletions | Wire::Responses | Wire::Compact | Wire::GenerateContent)
}

/// Puts the top-level `cache_control` on the last part. If that succeeds, the field is not reported as dropped.
fn convert_top_level_marker(request: &mut Request, marker: Json, carrier: Carrier) {
    let is_marked = mark_end(request, request.turns.len(), marker, carrier);
    if is_marked {
        request.retained.dropped.forget(|name| name == "cache_control");
    }
}

impl Settings {
    fn read(body: &[u8]) -> Self {
        let mut settings =
            Self { allows_automatic_caching: body.len() >= MIN_CACHEABLE_BYTES, ..Self::default() };
        for member in scan::members(body) {
            if member.is("cache_control") && member.value.starts_with(b"{") {
                settings.marker = serde_json::from_slice::<&RawValue>(member.value).ok().map(Json::from);
            } else if member.is("prompt_cache_key") {
                settings.has_key = scan::text(member.value).is_some_and(|key| !key.is_empty());
            } else if member.is("prompt_cache_options") {
                let mode = scan::member(member.value, "mode").and_then(scan::text);
                settings.allows_automatic_caching &= mode.is_none_or(|mode| mode != "explicit");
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

/// The prefixes that later requests will probably share, as numbers of turns, the most valuable first.
fn reused_prefixes(roles: &[Role], settings: &Settings, has_tools: bool, target: &Target<'_>) -> Vec<usize> {
    let mut ends = Vec::new();
    let previous_end = previous_request_end(roles);
    // The next request of a conversation repeats this whole prompt. A first request counts as a conversation if it has
    // tools and a `prompt_cache_key`, because it then starts an agent's loop.
    let is_conversation = previous_end.is_some() || (settings.has_key && has_tools);
    if is_conversation && !target.rejected_fields.last_cache_marker {
        ends.push(roles.len());
    }
    // The end of the previous request is marked too, so that its cache entry is found. Claude looks only 20 blocks back
    // from a marker, and one turn can add more than that.
    ends.extend(previous_end);
    // The system prompt is marked because other conversations share it and the tools.
    if previous_end.is_some() || settings.has_key {
        ends.push(roles.iter().take_while(|role| **role == Role::System).count());
    }
    ends
}

/// The number of turns that the conversation's previous request had, or `None` if this is its first request.
fn previous_request_end(roles: &[Role]) -> Option<usize> {
    // An assistant turn at the very end is a prefill for the model to continue, not an earlier response.
    let last_user = roles.iter().rposition(|role| *role == Role::User)?;
    let response = roles[..last_user].iter().rposition(|role| *role == Role::Assistant)?;
    let before = roles[..response].iter().rposition(|role| *role != Role::Assistant);
    Some(before.map_or(0, |index| index + 1))
}

/// Marks the last part of `turns[..end]` that can carry a marker, unless the request already has `MAX_MARKERS`. Returns
/// whether that part has a marker now.
fn mark_end(request: &mut Request, end: usize, marker: Json, carrier: Carrier) -> bool {
    let has_room = count_markers(request) < MAX_MARKERS;
    let mut parts = request.turns[..end].iter_mut().flat_map(|turn| &mut turn.parts);
    // Bedrock has rejected a cache point directly after some kinds of document.
    let is_risky =
        |part: &Part| carrier.wire == Wire::Converse && matches!(part.content, Content::Document(_));
    let Some(part) = parts.rfind(|part| carrier.can_mark(part) && !is_risky(part)) else {
        return false;
    };
    if has_room && part.cache_marker().is_none() {
        part.cache = Some(marker);
    }
    part.cache_marker().is_some()
}

/// Moves each marker that its part cannot carry to the nearest earlier part that can.
fn move_stranded_markers(turns: &mut [Turn], carrier: Carrier) {
    let mut stranded = None;
    for part in turns.iter_mut().flat_map(|turn| &mut turn.parts).rev() {
        if !carrier.can_mark(part) {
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

impl Carrier {
    /// Whether the part can have a marker. Encoders drop blank text, and Chat Completions marks only text. At Converse,
    /// Nova rejects a cache point after a tool call or result, and Claude after a document that is no PDF.
    fn can_mark(self, part: &Part) -> bool {
        let is_chat = self.wire == Wire::ChatCompletions;
        let is_converse = self.wire == Wire::Converse;
        match &part.content {
            Content::Text(text) => !text.trim().is_empty(),
            Content::ToolCall { .. } | Content::ToolResult { .. } if is_converse && self.is_nova => false,
            Content::ToolResult { parts, .. } => !is_chat || parts.iter().any(|part| self.can_mark(part)),
            Content::Document(document) if is_converse => {
                matches!(&document.source, Source::Base64 { media_type, .. } if media_type == "application/pdf")
            }
            Content::Image(_) | Content::Document(_) | Content::ToolCall { .. } => !is_chat,
            Content::Audio(_) | Content::Thinking { .. } | Content::RedactedThinking { .. } => false,
        }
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
