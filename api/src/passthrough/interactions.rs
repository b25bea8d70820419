//! Meters Google's Interactions API. A stream's events have an `event_type`, and end with `interaction.completed`. Its
//! output is a list of *steps*, such as a thought, a message or a tool call.
//!
//! The names are from the types in `google.genai.interactions`.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{EventAction, StreamObserver, encode_event};
use crate::borrowed::{Count, Text, TextBytes};
use crate::canonical::{StopReason, Usage};
use crate::dialects::gemini::UsageRead;
use crate::error::ApiError;
use crate::failure::HasError;
use crate::framing::sse::Event;
use crate::searches::Searches;
use crate::stats::ResponseStats;
use crate::terms::TermValue;
use crate::wire::Wire;
use crate::{modalities, usage_reader};

/// Observes a stream of the Interactions API.
#[derive(Default)]
pub(crate) struct InteractionsObserver {
    /// The index of the step that has started and not stopped.
    open_step: Option<u64>,
    /// Whether the last status says that the model has stopped.
    has_ended: bool,
}

/// Records the stats of a complete interaction.
pub(super) fn record(body: &[u8], stats: &mut ResponseStats) -> serde_json::Result<()> {
    let interaction: Interaction<'_> = serde_json::from_slice(body)?;
    stats.record_output(interaction.steps.iter().flatten().map(Step::output_bytes).sum());
    interaction.record(body, stats);
    Ok(())
}

impl StreamObserver for InteractionsObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let Ok(parsed) = serde_json::from_slice::<StreamEvent<'_>>(&event.data) else {
            if *event.data != *super::choices::DONE {
                stats.record_unparsed(&event.data);
            }
            return EventAction::Pass;
        };
        for step in [&parsed.step, &parsed.delta].into_iter().flatten() {
            stats.record_output(step.output_bytes());
            stats.has_other_output |= !stats.has_output() && step.is_other_output();
        }
        if let Some(usage) = parsed.usage {
            record_usage(usage, stats);
        }
        if let Some(interaction) = &parsed.interaction {
            interaction.record(&event.data, stats);
            usage_reader::record_if_present(Wire::Interactions, &event.data, stats);
        }
        match &*parsed.event_type {
            "step.start" => self.open_step = Some(parsed.index.or_zero()),
            "step.stop" => self.open_step = None,
            "interaction.status_update" => {
                record_status(&parsed.status, stats);
                self.has_ended = !stats.in_background;
            }
            "interaction.completed" => {
                stats.stopped = true;
                stats.complete = true;
            }
            "error" => stats.fail(|| ApiError::from_event(&event.data)),
            _ => {}
        }
        EventAction::Pass
    }

    /// A stream may end with a status, for example when the model waits for a tool.
    fn missing_end(&self) -> Option<Bytes> {
        self.has_ended.then(Bytes::new)
    }

    fn error(&self, error: &ApiError, _request_id: &str) -> Bytes {
        let code = error.code.as_deref().unwrap_or(error.status.as_str());
        let event = json!({"event_type": "error", "error": {"code": code, "message": error.message}});
        encode_event("error", event.to_string().as_bytes())
    }

    /// Stops the open step and ends the interaction as `incomplete`. The API has no field for the stop reason.
    fn truncation_events(&self, usage: &Usage, _: StopReason, stats: &ResponseStats) -> Bytes {
        let stop = self.open_step.map(|index| json!({"event_type": "step.stop", "index": index}));
        let completed = json!({"event_type": "interaction.completed", "interaction": {
            "id": stats.response_id.as_deref().unwrap_or_default(),
            "model": stats.response_model,
            "status": "incomplete",
            "usage": {
                "total_input_tokens": usage.input,
                "total_cached_tokens": usage.cached_input,
                "total_output_tokens": usage.output.saturating_sub(usage.reasoning),
                "total_thought_tokens": usage.reasoning,
                "total_tokens": usage.total,
            },
        }});
        let encode = |event: serde_json::Value| {
            encode_event(event["event_type"].as_str().unwrap_or_default(), event.to_string().as_bytes())
        };
        stop.into_iter().chain([completed]).map(encode).collect::<Vec<_>>().concat().into()
    }
}

/// The metered fields of an event.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StreamEvent<'a> {
    #[serde(borrow)]
    event_type: Text<'a>,
    status: Text<'a>,
    index: Count,
    step: Option<Step<'a>>,
    delta: Option<Step<'a>>,
    /// The usage so far.
    usage: Option<&'a RawValue>,
    interaction: Option<Interaction<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Interaction<'a> {
    #[serde(borrow)]
    id: Text<'a>,
    model: Text<'a>,
    status: Text<'a>,
    service_tier: Text<'a>,
    steps: Option<Vec<Step<'a>>>,
    usage: Option<&'a RawValue>,
    error: HasError,
}

/// A step, a delta of one, or a part of its content.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Step<'a> {
    #[serde(borrow)]
    r#type: Text<'a>,
    text: TextBytes,
    arguments: TextBytes,
    /// One part in a delta, and a list of parts in a step.
    content: Option<&'a RawValue>,
    summary: Option<&'a RawValue>,
}

/// The searches and other lookups of an interaction.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Grounding {
    grounding_tool_count: Option<Vec<ToolCount>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ToolCount {
    r#type: String,
    count: Count,
}

/// A part of a step's `content` or `summary`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Part {
    text: TextBytes,
}

/// The length of the text in `json`, which is a list of parts or a single part.
fn parts_text_bytes(json: &RawValue) -> u64 {
    if let Ok(parts) = serde_json::from_str::<Vec<Part>>(json.get()) {
        return parts.iter().map(|part| part.text.bytes).sum();
    }
    serde_json::from_str::<Part>(json.get()).map_or(0, |part| part.text.bytes)
}

impl Step<'_> {
    fn output_bytes(&self) -> u64 {
        if matches!(&*self.r#type, "user_input" | "system_input") {
            return 0;
        }
        let nested: u64 = [self.content, self.summary].into_iter().flatten().map(parts_text_bytes).sum();
        self.text.bytes + self.arguments.bytes + nested
    }

    /// Whether the step counts as output even without text: it is a file, or a call that may have side effects.
    /// Messages and thoughts start empty, and count only when their text arrives.
    fn is_other_output(&self) -> bool {
        !matches!(&*self.r#type, "model_output" | "user_input" | "text")
            && !self.r#type.starts_with("thought")
    }
}

impl Interaction<'_> {
    /// `json` is the text of the body or event.
    fn record(&self, json: &[u8], stats: &mut ResponseStats) {
        stats.record_model(&self.model);
        stats.record_message_id(&self.id);
        if self.error.is_set {
            stats.fail(|| ApiError::from_event(json));
        }
        record_status(&self.status, stats);
        let tier = (!self.service_tier.is_empty()).then(|| TermValue::from_gemini(&self.service_tier));
        stats.record_tier(tier);
        if let Some(usage) = self.usage {
            record_usage(usage, stats);
        }
    }
}

fn record_status(name: &str, stats: &mut ResponseStats) {
    stats.in_background = matches!(name, "queued" | "in_progress");
    if name == "failed" {
        stats.record_defined_stop(Err(ApiError::generation_failed(name)));
    }
}

fn record_usage(usage: &RawValue, stats: &mut ResponseStats) {
    let json = usage.get();
    let tokens: UsageRead = serde_json::from_str(json).unwrap_or_default();
    stats.usage = tokens.usage().or(stats.usage);
    stats.modalities = modalities::from_interaction_usage(json.as_bytes());
    record_searches(json, stats);
}

/// Records the billed web searches that a usage object reports.
fn record_searches(usage_json: &str, stats: &mut ResponseStats) {
    let grounding: Grounding = serde_json::from_str(usage_json).unwrap_or_default();
    let mut web = 0_u64;
    for tool in grounding.grounding_tool_count.iter().flatten().filter(|tool| tool.count.or_zero() > 0) {
        if tool.r#type == "google_search" {
            web = web.saturating_add(tool.count.or_zero());
        } else if stats.details.unknown_fields.is_empty() {
            // The price catalog has no fees for the other tools, so their use is noted as an unknown usage field.
            stats.details.unknown_fields.push("grounding_tool_count".to_owned());
        }
    }
    let searches = Searches { web: web.max(stats.searches.billed.web), files: 0 };
    stats.searches.billed = searches.billed_by(stats.response_model.as_deref().unwrap_or_default());
}
