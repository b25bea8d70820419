//! The client format for embeddings: OpenAI's `POST /v1/embeddings`.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;

use super::super::fields::Fields;
use super::{BatchLimit, Encoding, Reply, Request};
use crate::error::{Malformed, Untranslatable};

/// OpenAI's limit for one request.
pub(crate) const MAX_BATCH: BatchLimit = BatchLimit { texts: 2_048, tokens: 300_000 };

/// Google's format repeats the input type for each text.
const MAX_INPUT_TYPE_BYTES: usize = 64;

/// Decodes a client's request.
pub(crate) fn decode_request(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    fields.ignore(&["model"]);
    fields.drop_hints(&["user"]);
    let texts = match fields.raw("input") {
        Some(input) => texts(input.json)?,
        None => return Err(Untranslatable::at("input", "`input` is missing.")),
    };
    let encoding = match fields.optional::<String>("encoding_format")?.as_deref() {
        None | Some("float") => Encoding::Floats,
        Some("base64") => Encoding::Base64,
        Some(other) => {
            let reason = format!("it must be `float` or `base64`, not `{other}`.");
            return Err(fields.refuse("encoding_format", &reason));
        }
    };
    let dimensions = fields.optional("dimensions")?;
    let input_type: Option<String> = fields.optional("input_type")?.or(fields.optional("task_type")?);
    if input_type.as_ref().is_some_and(|name| name.len() > MAX_INPUT_TYPE_BYTES) {
        return Err(fields.refuse("input_type", &format!("it is longer than {MAX_INPUT_TYPE_BYTES} bytes.")));
    }
    Ok(Request { texts, dimensions, input_type, encoding, dropped: fields.finish_body()? })
}

fn texts(input: &str) -> Result<Vec<String>, Untranslatable> {
    if !input.starts_with('[') {
        return Ok(vec![text(input, "input".to_owned())?]);
    }
    let items: Vec<&RawValue> = serde_json::from_str(input)
        .map_err(|error| Untranslatable::at("input", format!("`input` is invalid: {error}.")))?;
    match items.first() {
        None => Err(Untranslatable::at("input", "`input` is empty: it must contain at least one string.")),
        // A list of numbers is a single tokenized text.
        Some(first) if is_number(first) => Err(token_input_error("input")),
        Some(_) => {
            let texts = items.into_iter().enumerate();
            texts.map(|(index, item)| text(item.get(), format!("input[{index}]"))).collect()
        }
    }
}

fn text(value: &str, path: String) -> Result<String, Untranslatable> {
    if value.starts_with('[') {
        return Err(token_input_error(&path));
    }
    let message = format!("`{path}` must be a string.");
    crate::slice::string(value).map(String::from).ok_or_else(|| Untranslatable::at(path, message))
}

fn is_number(value: &RawValue) -> bool {
    value.get().starts_with(|first: char| first == '-' || first.is_ascii_digit())
}

fn token_input_error(path: &str) -> Untranslatable {
    let message =
        format!("`{path}` contains token IDs, which only OpenAI models accept; send text for this model.");
    Untranslatable::at(path, message)
}

/// Encodes a response for the client, with vectors in the requested `encoding`.
pub(crate) fn encode_reply(reply: &Reply<'_>, encoding: Encoding, model: &str) -> Result<Vec<u8>, Malformed> {
    let length: usize = reply.vectors.iter().map(|vector| vector.get().len() + 64).sum();
    let mut out = String::with_capacity(length + 128);
    out.push_str(r#"{"object":"list","data":["#);
    for (index, vector) in reply.vectors.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        push(&mut out, format_args!(r#"{comma}{{"object":"embedding","index":{index},"embedding":"#));
        match encoding {
            // Google puts each number on its own line.
            Encoding::Floats | Encoding::Unscaled => out.extend(vector.get().split_ascii_whitespace()),
            Encoding::Base64 => push(&mut out, format_args!("\"{}\"", to_base64(vector)?)),
        }
        out.push('}');
    }
    let model = serde_json::Value::from(model);
    let tokens = reply.input_tokens.unwrap_or(0);
    push(
        &mut out,
        format_args!(r#"],"model":{model},"usage":{{"prompt_tokens":{tokens},"total_tokens":{tokens}}}}}"#),
    );
    Ok(out.into_bytes())
}

fn push(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a string cannot fail");
}

fn to_base64(vector: &RawValue) -> Result<String, Malformed> {
    let numbers: Vec<f32> =
        serde_json::from_str(vector.get()).map_err(|error| super::invalid_response(&error))?;
    let bytes: Vec<u8> = numbers.into_iter().flat_map(f32::to_le_bytes).collect();
    Ok(STANDARD.encode(bytes))
}
