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
use crate::stats::ResponseStats;
use crate::terms::TermValue;
use crate::usage_details::{CallUsage, StatedCharge, UsageDetails, classify};
use crate::wire::Wire;

/// Limits on the unknown fields recorded for one response, because the upstream controls the size of its usage object.
const MAX_UNKNOWN_FIELDS: usize = 8;
const MAX_PATH_BYTES: usize = 100;

/// Like `record`, but first checks cheaply whether the event may have usage.
pub(crate) fn record_if_present(wire: Wire, data: &[u8], stats: &mut ResponseStats) {
    static USAGE: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"usage"));
    if USAGE.find(data).is_some() {
        record(wire, data, stats);
    }
}

/// Records the details in an event or complete response in format `wire`.
pub(crate) fn record(wire: Wire, data: &[u8], stats: &mut ResponseStats) {
    let event = JsonCursor::new(std::str::from_utf8(data).unwrap_or_default());
    // The events of these formats wrap the response.
    let wrappers = [(Wire::Responses, "response"), (Wire::Messages, "message"), (Wire::CohereChat, "delta")];
    let container =
        wrappers.into_iter().find(|(wrapping, _)| *wrapping == wire).and_then(|(_, name)| event.member(name));
    let Some(mut response) = container.or(Some(event)).filter(|response| response.peek_byte() == Some(b'{'))
    else {
        return;
    };
    let full_response = response;
    response.members(|name, value| {
        let lookahead = *value;
        match name {
            "usage" | "usageMetadata" => {
                find_unknown(
                    value,
                    &mut String::with_capacity(MAX_PATH_BYTES),
                    &mut stats.details.unknown_fields,
                );
            }
            "tool_usage" => find_unknown(value, &mut name.to_owned(), &mut stats.details.unknown_fields),
            _ => _ = value.take_raw(),
        }
        match name {
            "usage" => {
                if wire == Wire::Messages {
                    record_iterations(lookahead, &mut stats.details);
                }
                stats.details.stated = stated_charge(lookahead).or(stats.details.stated);
            }
            "usageMetadata" => {
                stats.record_tier(gemini_tier(lookahead));
                // `TrafficType` in the `google-genai` SDK.
                stats.details.is_provisioned |=
                    lookahead.member_text("trafficType").is_some_and(|kind| kind == "PROVISIONED_THROUGHPUT");
            }
            "tool_usage" => record_tools(lookahead, full_response, stats),
            "serviceTier" if wire == Wire::Converse => {
                stats.record_tier(lookahead.member_text("type").map(|tier| TermValue::new(&tier)));
            }
            "service_tier" => {
                stats.record_tier(
                    unescape::string({ lookahead }.take_raw()).map(|tier| TermValue::new(&tier)),
                );
            }
            _ => {}
        }
    });
}

/// Consumes `value`, and adds the paths of its unknown non-zero numbers to `unknown`.
fn find_unknown(value: &mut JsonCursor<'_>, path: &mut String, unknown: &mut Vec<String>) {
    match value.peek_byte() {
        Some(b'{') if path.len() < MAX_PATH_BYTES => value.members(|name, value| {
            let parent_bytes = path.len();
            path.extend([if parent_bytes == 0 && !name.is_empty() { "" } else { "." }, name]);
            find_unknown(value, path, unknown);
            path.truncate(parent_bytes);
        }),
        Some(b'[') => value.elements(|element| match element.peek_byte() {
            Some(b'[') => _ = element.take_raw(),
            _ => find_unknown(element, path, unknown),
        }),
        _ => {
            let number = value.take_raw();
            let path = &path[..path.floor_char_boundary(MAX_PATH_BYTES)];
            if number != "0"
                && classify(path).is_none()
                && number.parse::<f64>().is_ok_and(|number| number > 0.0)
                && unknown.len() < MAX_UNKNOWN_FIELDS
                && !unknown.iter().any(|known| known == path)
            {
                unknown.push(path.to_owned());
            }
        }
    }
}

/// xAI states ten-billionths of a dollar: <https://docs.x.ai/developers/cost-tracking>. OpenRouter states dollars, and
/// with the customer's own provider key only its fee: <https://openrouter.ai/docs/use-cases/usage-accounting>.
fn stated_charge(usage: JsonCursor<'_>) -> Option<StatedCharge> {
    static COST: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("\"cost"));
    COST.find({ usage }.take_raw().as_bytes())?;
    if let Some(ticks) = scaled_member(usage, "cost_in_usd_ticks", 0.1) {
        return (ticks > 0).then_some(StatedCharge { nano_usd: ticks, is_unit_known: true });
    }
    let is_byok = usage.member("is_byok").map(|mut value| value.take_raw() == "true");
    let upstream = || scaled_member(usage.member("cost_details")?, "upstream_inference_cost", 1e9);
    let nano_usd = scaled_member(usage, "cost", 1e9)? + if is_byok == Some(true) { upstream()? } else { 0 };
    Some(StatedCharge { nano_usd, is_unit_known: is_byok.is_some() })
}

/// A member that is a number, times `scale` and rounded. `None` if it is negative or absurdly large.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
pub(crate) fn scaled_member(object: JsonCursor<'_>, name: &str, scale: f64) -> Option<u64> {
    let number = object.member(name)?.take_raw().parse::<f64>().ok()? * scale;
    (0.0..1e15).contains(&number).then(|| number.round() as u64)
}

/// Records `usage.iterations`. Anthropic's totals cover only the iterations of type `message`. After a fallback,
/// they cover only the model that responded, so each iteration is billed separately.
fn record_iterations(usage: JsonCursor<'_>, details: &mut UsageDetails) {
    let Some(iterations) = usage.member("iterations") else { return };
    let mut all = Vec::new();
    iterations.for_each_object(|mut iteration| {
        let kind = iteration.member_text("type").unwrap_or_default();
        let model = iteration.member_text("model");
        let usage = serde_json::from_str::<AnthropicTokens>(iteration.take_raw()).unwrap_or_default().usage();
        all.push((kind, CallUsage { model: model.map(Cow::into_owned), usage, ..CallUsage::default() }));
    });
    details.includes_main_call = all.iter().any(|(kind, _)| kind == "fallback_message");
    all.retain(|(kind, _)| details.includes_main_call || kind != "message");
    details.calls = all.into_iter().map(|(_, call)| call).collect();
}

/// OpenAI reports the usage of hosted tools beside the response's `usage`.
fn record_tools(tool_usage: JsonCursor<'_>, response: JsonCursor<'_>, stats: &mut ResponseStats) {
    let count = |path: &str| {
        let value = path.split('.').try_fold(tool_usage, JsonCursor::member);
        value.and_then(|mut value| value.take_raw().parse::<u64>().ok())
    };
    let searches = &mut stats.searches.billed.web;
    *searches = count("web_search.num_requests").unwrap_or(0).max(*searches);
    let [input, cached_input, output, image_input, cached_images] = [
        "image_gen.input_tokens",
        "image_gen.cached_tokens",
        "image_gen.output_tokens",
        "image_gen.input_tokens_details.image_tokens",
        "image_gen.cached_tokens_details.cached_image_tokens",
    ]
    .map(|path| count(path).unwrap_or(0));
    let usage =
        Usage { input, cached_input, output, total: input.saturating_add(output), ..Usage::default() };
    if usage.total == 0 {
        return;
    }
    let mut model = Cow::Borrowed(DEFAULT_IMAGE_MODEL);
    if let Some(tools) = response.member("tools") {
        tools.for_each_object(|tool| {
            if let (Some("image_generation"), Some(named)) =
                (tool.member_text("type").as_deref(), tool.member_text("model"))
            {
                model = named;
            }
        });
    }
    let image_output = count("image_gen.output_tokens_details.image_tokens").unwrap_or(output);
    let images = Tokens { input: image_input, cached_input: cached_images, output: image_output };
    stats.details.calls = vec![CallUsage {
        model: Some(model.into_owned()),
        usage,
        modalities: Modalities { images, ..Modalities::default() },
        audio_ms: 0,
    }];
}

/// The Gemini API reports `serviceTier`, and Vertex AI a `trafficType` such as `ON_DEMAND_FLEX`.
fn gemini_tier(usage: JsonCursor<'_>) -> Option<TermValue> {
    let tier = usage.member_text("serviceTier").or_else(|| usage.member_text("trafficType"))?;
    Some(TermValue::from_gemini(&tier))
}

#[cfg(test)]
#[path = "usage_reader_test.rs"]
mod tests;
