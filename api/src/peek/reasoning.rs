//! Computes `Peek::reasoning`, a checksum of a request's reasoning settings, such as its effort or thinking budget.
//!
//! The settings affect how long a model takes to send its first output, and which optional fields a backend rejects.
//! The checksum groups requests with the same settings, so the gateway does not have to interpret each API's format.

use crate::scan;

/// Reasoning settings are short. A longer value is ignored instead of hashed.
const MAX_BYTES: usize = 256;

/// The checksum of the reasoning settings in a top-level field, or 0 if it has none.
pub(super) fn checksum(field: &str, value: &str) -> u32 {
    let nested = |names: &[&str]| {
        let mut members = scan::members(value.as_bytes());
        members.find(|member| names.iter().any(|name| member.is(name))).map(|member| member.value)
    };
    let settings = match field {
        // OpenAI's Chat Completions and Responses, Anthropic's Messages, and the templates of self-hosted servers.
        "reasoning_effort" | "reasoning" | "thinking" | "chat_template_kwargs" => Some(value.as_bytes()),
        // These two can also hold an output schema, so only their reasoning member is hashed.
        "output_config" => nested(&["effort"]),
        "generationConfig" => nested(&["thinkingConfig", "thinking_config"]),
        _ => None,
    };
    settings.filter(|settings| settings.len() <= MAX_BYTES).map_or(0, crc32fast::hash)
}

#[cfg(test)]
mod tests {
    use crate::endpoint::Endpoint;
    use crate::peek::{PathParams, peek, peek_gemini};

    #[test]
    fn only_reasoning_settings_change_the_checksum() {
        let of = |fields: &str| {
            let body = format!(r#"{{"model":"m",{fields}}}"#);
            let params = PathParams { model: "m".to_owned(), stream: false };
            peek(Endpoint::Messages, body.as_bytes())
                .unwrap()
                .reasoning
                .max(peek_gemini(&params, body.as_bytes()).unwrap().reasoning)
        };
        #[rustfmt::skip]
        let rows = [
            (r#""reasoning_effort":"low""#,                   r#""reasoning_effort":"high""#,                false),
            (r#""thinking":{"type":"adaptive"}"#,             r#""temperature":1"#,                          false),
            (r#""output_config":{"effort":"low"}"#,           r#""output_config":{"effort":"max"}"#,         false),
            (r#""output_config":{"effort":"low","format":1}"#, r#""output_config":{"effort":"low"}"#,        true),
            (r#""generation_config":{"thinking_config":{}}"#, r#""generation_config":{"temperature":1}"#,    false),
            (r#""temperature":0"#,                            r#""output_config":7"#,                        true),
        ];
        for (one, other, is_same) in rows {
            assert_eq!(of(one) == of(other), is_same, "{one} and {other}");
        }
    }
}
