//! Reads what a response's usage reports beyond its token totals: the work of other models, the service tier, and
//! fields that the gateway does not know. The upstream's format is parsed, regardless of the client's dialect.

use std::borrow::Cow;
use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::bound::DEFAULT_IMAGE_MODEL;
use crate::canonical::Usage;
use crate::cursor::JsonCursor;
use crate::modalities::{Modalities, Tokens};
use crate::provider_usage::AnthropicTokens;
use crate::scan::unescape;
use crate::searches;
use crate::stats::ResponseStats;
use crate::terms::TermValue;
use crate::usage_details::{CallUsage, StatedCharge, UsageDetails, classify};
use crate::wire::Wire;

/// Limits on the unknown fields recorded for one response, because the upstream controls the size of its usage object.
const MAX_UNKNOWN_FIELDS: usize = 8;
const MAX_PATH_BYTES: usize = 100;

/// Like `record`, but skips an event without the text `"usage`, with which both `usage` and `usageMetadata` start.
pub(crate) fn record_if_present(wire: Wire, data: &[u8], stats: &mut ResponseStats) {
    static USAGE: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"usage"));
    if USAGE.find(data).is_some() {
        record(wire, data, stats);
    }
}

/// Records the details in an event or complete response in format `wire`.
pub(crate) fn record(wire: Wire, data: &[u8], stats: &mut ResponseStats) {
    let event = JsonCursor::new(std::str::from_utf8(data).unwrap_or_default());
    let response = response_in(wire, event);
    if response.peek_byte() != Some(b'{') {
        return;
    }

    // A cursor is a position in the JSON, and `take_raw` moves it past one value. A copy does the walking, so that
    // `response` stays at the object's start.
    let mut walker = response;
    walker.members(|name, cursor| {
        // Every arm must move `cursor` past the value. `value` stays at its start, so that it can be read again.
        let value = *cursor;
        match name {
            "usage" => {
                find_unknown_in_usage(cursor, &mut stats.details);
                record_usage(wire, value, &mut stats.details);
            }
            "usageMetadata" => {
                find_unknown_in_usage(cursor, &mut stats.details);
                record_gemini_usage(value, stats);
            }
            "tool_usage" => {
                find_unknown(cursor, &mut name.to_owned(), &mut stats.details.unknown_fields);
                record_tools(value, response, stats);
            }
            "tools" if wire == Wire::Responses => {
                stats.details.has_preview_search = searches::has_preview_tool(cursor.take_raw().as_bytes());
            }
            "serviceTier" if wire == Wire::Converse => {
                cursor.take_raw();
                stats.record_tier(value.member_text("type").map(|tier| TermValue::new(&tier)));
            }
            "service_tier" => {
                let tier = unescape::string(cursor.take_raw());
                stats.record_tier(tier.map(|tier| TermValue::new(&tier)));
            }
            _ => {
                cursor.take_raw();
            }
        }
    });
}

/// The object that has the usage. The stream events of some formats wrap it in a member.
fn response_in(wire: Wire, event: JsonCursor<'_>) -> JsonCursor<'_> {
    const WRAPPERS: [(Wire, &str); 4] = [
        (Wire::Responses, "response"),
        (Wire::Messages, "message"),
        (Wire::CohereChat, "delta"),
        (Wire::Interactions, "interaction"),
    ];
    match WRAPPERS.into_iter().find(|(format, _)| *format == wire) {
        Some((_, member)) => event.member(member).unwrap_or(event),
        None => event,
    }
}

/// Records the model calls and the charge in a `usage` object.
fn record_usage(wire: Wire, usage: JsonCursor<'_>, details: &mut UsageDetails) {
    if wire == Wire::Messages {
        record_iterations(usage, details);
    }
    if let Some(charge) = stated_charge(usage) {
        details.stated = Some(charge);
    }
}

/// Records the service tier in Gemini's `usageMetadata`. The Gemini API reports `serviceTier`, and Vertex AI a
/// `trafficType` such as `ON_DEMAND_FLEX` (`TrafficType` in the `google-genai` SDK).
fn record_gemini_usage(usage: JsonCursor<'_>, stats: &mut ResponseStats) {
    let traffic_type = usage.member_text("trafficType");
    stats.details.is_provisioned |= traffic_type.as_deref() == Some("PROVISIONED_THROUGHPUT");

    let tier = usage.member_text("serviceTier").or(traffic_type);
    stats.record_tier(tier.map(|tier| TermValue::from_gemini(&tier)));
}

/// Consumes a usage object, and records its unknown fields.
fn find_unknown_in_usage(usage: &mut JsonCursor<'_>, details: &mut UsageDetails) {
    let mut path = String::with_capacity(MAX_PATH_BYTES);
    find_unknown(usage, &mut path, &mut details.unknown_fields);
}

/// Consumes `value`, whose dotted path is `path`, and adds the paths of its unknown non-zero numbers to `unknown`.
fn find_unknown(value: &mut JsonCursor<'_>, path: &mut String, unknown: &mut Vec<String>) {
    match value.peek_byte() {
        Some(b'{') if path.len() < MAX_PATH_BYTES => value.members(|name, value| {
            let parent_bytes = path.len();
            // An empty name also gets a dot, so that the path grows and its limit bounds the recursion.
            if parent_bytes > 0 || name.is_empty() {
                path.push('.');
            }
            path.push_str(name);
            find_unknown(value, path, unknown);
            path.truncate(parent_bytes);
        }),
        // An array does not lengthen the path, so arrays within arrays are skipped to bound the recursion.
        Some(b'[') => value.elements(|element| match element.peek_byte() {
            Some(b'[') => _ = element.take_raw(),
            _ => find_unknown(element, path, unknown),
        }),
        _ => {
            let number = value.take_raw();
            let path = &path[..path.floor_char_boundary(MAX_PATH_BYTES)];
            // Most counts are 0, so that is tested first, before the slower lookup and parsing.
            let is_unknown_count = number != "0"
                && classify(path).is_none()
                && number.parse::<f64>().is_ok_and(|number| number > 0.0);
            if is_unknown_count
                && unknown.len() < MAX_UNKNOWN_FIELDS
                && !unknown.iter().any(|listed| listed == path)
            {
                unknown.push(path.to_owned());
            }
        }
    }
}

/// The charge that the provider states in a `usage` object, if any.
///
/// xAI states ten-billionths of a dollar: <https://docs.x.ai/developers/cost-tracking>. OpenRouter states dollars:
/// <https://openrouter.ai/docs/use-cases/usage-accounting>.
fn stated_charge(usage: JsonCursor<'_>) -> Option<StatedCharge> {
    // Most providers state no charge, which one substring search shows.
    static COST: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"cost"));
    COST.find(usage.peek_raw().as_bytes())?;

    // Ten ticks make one nano-dollar.
    if let Some(nano_usd) = scaled_member(usage, "cost_in_usd_ticks", 0.1) {
        return (nano_usd > 0).then_some(StatedCharge { nano_usd, is_unit_known: true });
    }

    let mut nano_usd = scaled_member(usage, "cost", 1e9)?;
    // Only OpenRouter sends `is_byok`. With the customer's own provider key, its `cost` is only its fee.
    let is_byok = usage.member("is_byok").map(|value| value.peek_raw());
    if is_byok == Some("true") {
        nano_usd += scaled_member(usage.member("cost_details")?, "upstream_inference_cost", 1e9)?;
    }
    Some(StatedCharge { nano_usd, is_unit_known: is_byok.is_some() })
}

/// A member that is a number, times `scale` and rounded. `None` if it is negative or absurdly large.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
pub(crate) fn scaled_member(object: JsonCursor<'_>, name: &str, scale: f64) -> Option<u64> {
    let number = object.member(name)?.take_raw().parse::<f64>().ok()? * scale;
    (0.0..1e15).contains(&number).then(|| number.round() as u64)
}

/// Records Anthropic's `usage.iterations`, which lists the model calls behind one response. The response's totals cover
/// only the iterations of type `message`, so the others are billed as separate calls. After a fallback to another
/// model, the totals cover only the model that responded, so every iteration is billed separately.
fn record_iterations(usage: JsonCursor<'_>, details: &mut UsageDetails) {
    let Some(iterations) = usage.member("iterations") else { return };
    let mut all = Vec::new();
    iterations.for_each_object(|mut iteration| {
        let kind = iteration.member_text("type").unwrap_or_default();
        let model = iteration.member_text("model");
        let usage = serde_json::from_str::<AnthropicTokens>(iteration.take_raw()).unwrap_or_default().usage();
        all.push((kind, CallUsage { model: model.map(Cow::into_owned), usage, ..CallUsage::default() }));
    });

    // Without a fallback, the `message` iterations are left out, because the totals already have them.
    details.includes_main_call = all.iter().any(|(kind, _)| kind == "fallback_message");
    all.retain(|(kind, _)| details.includes_main_call || kind != "message");
    details.calls = all.into_iter().map(|(_, call)| call).collect();
}

/// Records the web searches and the image generation in `tool_usage`, which OpenAI reports beside the response's
/// `usage`.
fn record_tools(tool_usage: JsonCursor<'_>, response: JsonCursor<'_>, stats: &mut ResponseStats) {
    // Reads the count at a dotted path within `tool_usage`.
    let count = |path: &str| {
        let value = path.split('.').try_fold(tool_usage, JsonCursor::member);
        value.and_then(|mut value| value.take_raw().parse::<u64>().ok())
    };

    let web_searches = count("web_search.num_requests").unwrap_or(0);
    // The same searches may already have been counted from the output items.
    stats.searches.billed.web = stats.searches.billed.web.max(web_searches);

    // The image tool runs a model of its own, so its tokens are recorded as a separate call.
    let input = count("image_gen.input_tokens").unwrap_or(0);
    let output = count("image_gen.output_tokens").unwrap_or(0);
    let total = input.saturating_add(output);
    if total == 0 {
        return;
    }
    let cached_input = count("image_gen.cached_tokens").unwrap_or(0);
    let images = Tokens {
        input: count("image_gen.input_tokens_details.image_tokens").unwrap_or(0),
        cached_input: count("image_gen.cached_tokens_details.cached_image_tokens").unwrap_or(0),
        // Without details, all output counts as image tokens.
        output: count("image_gen.output_tokens_details.image_tokens").unwrap_or(output),
    };
    stats.details.calls = vec![CallUsage {
        model: Some(image_model(response).into_owned()),
        usage: Usage { input, cached_input, output, total, ..Usage::default() },
        modalities: Modalities { images, ..Modalities::default() },
        audio_ms: 0,
    }];
}

/// The model of the image generation tool that a response lists, or OpenAI's default.
fn image_model(response: JsonCursor<'_>) -> Cow<'_, str> {
    let mut model = Cow::Borrowed(DEFAULT_IMAGE_MODEL);
    if let Some(tools) = response.member("tools") {
        tools.for_each_object(|tool| {
            if tool.member_text("type").as_deref() == Some("image_generation")
                && let Some(named) = tool.member_text("model")
            {
                model = named;
            }
        });
    }
    model
}

#[cfg(test)]
#[path = "usage_reader_test.rs"]
mod tests;
