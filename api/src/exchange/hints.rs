//! Removes the hints that a model rejects, and recognizes such a rejection. A *hint* is an optional field that only
//! tunes a request. A `Wire` is the format of one API's requests.
//!
//! Stop sequences count as a hint here, but they are never just removed: see [`super::stop_sequences`].

use bytes::Bytes;

use crate::canonical::{ExtensionKind, Reasoning, Request};
use crate::dialects::fitting::{self, Fitting};
use crate::dropped;
use crate::edit::{Draft, Splice};
use crate::endpoint::Endpoint;
use crate::error::ApiError;
use crate::model_rules::{Hint, Hints};
use crate::scan;
use crate::wire::Wire;

/// The words with which providers say that they do not take a field at all, in lower case.
const UNSUPPORTED: [&str; 13] = [
    "unsupported parameter",          // OpenAI
    "unknown parameter",              // OpenAI
    "unrecognized request argument",  // Azure
    "extra inputs are not permitted", // Anthropic, Mistral, Fireworks
    "is deprecated for this model",   // Anthropic
    "unknown name",                   // Google
    "extraneous key",                 // Bedrock
    "doesn't support",                // Bedrock
    "is unsupported",                 // Groq, Cerebras
    "unknown field",                  // Cohere
    "unexpected keyword argument",    // Python servers
    "does not support",
    "not supported",
];
/// The words of an error that is about the field's value, which is the caller's mistake.
const ABOUT_VALUE: [&str; 4] = ["unsupported value", "invalid value", "supported values", "must be"];
/// OpenAI's words for a sampling parameter that accepts no value but its default.
const ONLY_DEFAULT: &str = "only the default";
/// Only the start of an error is read, because some servers append the whole request.
const MAX_MESSAGE_BYTES: usize = 2_048;

/// Returns the subset of `hints` that the client's `body` sets.
pub fn hints_in(endpoint: Endpoint, body: &Bytes, hints: Hints) -> Hints {
    let draft = Draft::read(body.clone());
    let is_set = |path: &String| fitting::json_at(&draft, &path.split('.').collect::<Vec<_>>()).is_some();
    let has_strict = || draft.value("tools").is_some_and(|tools| without_strict(&tools).is_some());
    let has = |hint: &Hint| {
        if *hint == Hint::Strict { has_strict() } else { paths(*hint, Wire::of(endpoint)).iter().any(is_set) }
    };
    hints.iter().filter(has).collect()
}

/// Returns the hints in `sent` that the upstream's error names as unsupported.
pub(super) fn called_unsupported(sent: Hints, error: &ApiError) -> Hints {
    let message = error.message[..error.message.floor_char_boundary(MAX_MESSAGE_BYTES)].to_ascii_lowercase();
    let says = |phrases: &[&str]| phrases.iter().any(|phrase| message.contains(phrase));
    let rejects_field = message.contains(ONLY_DEFAULT) || (says(&UNSUPPORTED) && !says(&ABOUT_VALUE));
    if !rejects_field {
        return Hints::NONE;
    }

    // `param` is preferred, because the message may also name other fields, as advice.
    let subject = error.param.as_deref().unwrap_or(&message);
    let words: Vec<String> =
        subject.split(|ch: char| !ch.is_ascii_alphanumeric() && ch != '_').map(dropped::normalize).collect();
    let is_named = |hint: &Hint| {
        let name = dropped::normalize(hint.name());
        words.iter().any(|word| *word == name || other_names(*hint).contains(&word.as_str()))
    };
    sent.iter().filter(is_named).collect()
}

/// Removes `hints` from a request that is being translated. `dropped_hints` reports them.
pub(super) fn remove_from_request(request: &mut Request, hints: Hints) {
    for hint in hints.iter() {
        match hint {
            Hint::Temperature => request.sampling.temperature = None,
            Hint::TopP => request.sampling.top_p = None,
            Hint::TopK => request.sampling.top_k = None,
            Hint::FrequencyPenalty => request.sampling.frequency_penalty = None,
            Hint::PresencePenalty => request.sampling.presence_penalty = None,
            Hint::Seed => request.sampling.seed = None,
            // `user` holds the client's `user` or `safety_identifier`.
            Hint::User => request.user = None,
            Hint::ParallelToolCalls => request.parallel_tool_calls = None,
            Hint::ReasoningEffort => request.reasoning = Reasoning::default(),
            Hint::Strict => request.tools.iter_mut().for_each(|tool| tool.strict = None),
            Hint::PromptCacheKey | Hint::PromptCacheRetention => {
                let field = ExtensionKind::Field(hint.name());
                for extension in request.extensions.extract_if(.., |extension| extension.kind == field) {
                    request.retained.dropped.hint(&extension.path);
                }
            }
            // No translation sends these, and stop sequences have their own module.
            Hint::SafetyIdentifier
            | Hint::Verbosity
            | Hint::Store
            | Hint::Metadata
            | Hint::Prediction
            | Hint::PromptCacheOptions
            | Hint::Stop => {}
        }
    }
}

/// Removes `hints` from a body that is not translated, and reports them.
pub(super) fn remove_from_body(body: &mut Fitting<'_>, wire: Wire, hints: Hints) {
    if hints.contains(Hint::Strict)
        && !body.is_set_by_operator("tools")
        && let Some(tools) = body.json(&["tools"]).and_then(|tools| without_strict(&tools))
    {
        body.draft.set("tools", tools);
        body.dropped.hint("tools[].strict");
    }
    for hint in hints.iter().filter(|hint| !matches!(hint, Hint::Stop | Hint::Strict)) {
        for path in paths(hint, wire) {
            body.remove(&path.split('.').collect::<Vec<_>>(), hint.name());
        }
    }
}

/// Removes `strict` from a list of tools. Returns `None` if none has it.
fn without_strict(tools: &Bytes) -> Option<Bytes> {
    let mut splice = Splice::new(tools);
    for tool in scan::elements(tools) {
        let definition = scan::member(tool, "function").unwrap_or(tool);
        splice.retain(scan::members(definition), |_, member| !member.is("strict"));
    }
    splice.changed()
}

/// The paths at which a body in the format `wire` may have a hint. Their members are joined by dots.
fn paths(hint: Hint, wire: Wire) -> Vec<String> {
    let paths: &[&str] = match (wire, hint) {
        // Without `store: false`, the Responses API would keep the prompt.
        (Wire::Responses, Hint::Store) => &[],
        (Wire::Responses, Hint::ReasoningEffort) => &["reasoning"],
        (Wire::Responses, Hint::Verbosity) => &["text.verbosity"],
        (Wire::Messages, Hint::User) => &["metadata.user_id"],
        (Wire::Messages | Wire::CohereChat, Hint::Stop) => &["stop_sequences"],
        (Wire::Messages | Wire::CohereChat, Hint::ReasoningEffort) => &["thinking", "output_config.effort"],
        (Wire::CohereChat, Hint::TopP) => &["p"],
        (Wire::CohereChat, Hint::TopK) => &["k"],
        (Wire::GenerateContent, _) => return gemini_paths(hint),
        (Wire::ChatCompletions | Wire::Responses | Wire::Messages | Wire::CohereChat, _) => &[hint.name()],
        _ => &[],
    };
    paths.iter().map(|path| (*path).to_owned()).collect()
}

/// Google accepts each name in camel case and in snake case.
fn gemini_paths(hint: Hint) -> Vec<String> {
    let name = if hint == Hint::Stop {
        "stop_sequences"
    } else if hint == Hint::ReasoningEffort {
        "thinking_config"
    } else {
        hint.name()
    };
    let camel_case = crate::dialects::gemini::camel_name(name);
    let in_config = |config| [format!("{config}.{camel_case}"), format!("{config}.{name}")];
    crate::peek::gemini::CONFIG.into_iter().flat_map(in_config).collect()
}

/// The names that other APIs have for a hint, in the form of [`dropped::normalize`].
fn other_names(hint: Hint) -> &'static [&'static str] {
    if hint == Hint::ReasoningEffort {
        &["effort", "thinking", "thinkingconfig", "thinkinglevel"]
    } else if hint == Hint::Stop {
        &["stopsequences"]
    } else {
        &[]
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_unsupported_field_is_recognized() {
        use Hint::{PresencePenalty, ReasoningEffort, Seed, Stop, Temperature, TopP};
        let openai = |message: &str, param: &str| json!({"error": {"message": message, "param": param}});
        let plain = |message: &str| json!({"message": message});
        #[rustfmt::skip]
        let rows = [
            (openai("Unsupported parameter: 'top_p' is not supported with this model. Use 'temperature'.", "top_p"), Some(TopP)),
            (openai("Unsupported value: 'temperature' does not support 0.2 with this model. Only the default (1) value is supported.", "temperature"), Some(Temperature)),
            (openai("Unsupported parameter: 'reasoning.effort' is not supported with this model.", "reasoning.effort"), Some(ReasoningEffort)),
            (json!({"detail": [{"loc": ["body", "seed"], "msg": "Extra inputs are not permitted"}]}), Some(Seed)),
            (plain("This model doesn't support the stopSequences field. Remove stopSequences and try again."), Some(Stop)),
            (plain("Model grok-9 does not support parameter presencePenalty."), Some(PresencePenalty)),
            (plain("\"llama3\" does not support thinking"), Some(ReasoningEffort)),
            (openai("Invalid 'temperature': decimal above maximum value. Expected a value <= 2.", "temperature"), None),
            (openai("Unsupported value: 'reasoning_effort' does not support 'x' with this model. Supported values are: 'low'.", "reasoning_effort"), None),
            (plain("temperature 7 is not supported: it must be at most 2"), None),
            (openai("Unsupported parameter: 'tools'.", "tools"), None),
        ];
        for (body, expected) in rows {
            let error = ApiError::from_response(StatusCode::BAD_REQUEST, body.to_string().as_bytes());
            assert_eq!(called_unsupported(Hints::ALL, &error), expected.into_iter().collect(), "{body}");
        }
    }
}
