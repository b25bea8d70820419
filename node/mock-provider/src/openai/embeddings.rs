//! `POST /v1/embeddings`: unit vectors that are determined by the input, the model and the seed.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::super::error::ApiError;
use super::super::generate::Usage;
use super::super::reply::{HandlerContext, Payload, Reply};
use super::super::request::optional_count;
use super::super::text::{SplitMix64, fingerprint, mix};
use super::super::tokens;

/// The vector size of OpenAI's small embedding model.
const DEFAULT_DIMENSIONS: u64 = 1536;
const MAX_DIMENSIONS: u64 = 8192;
/// OpenAI's limit on the number of inputs per request.
const MAX_INPUTS: usize = 2048;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    let dimensions = optional_count(body, "dimensions")?.unwrap_or(DEFAULT_DIMENSIONS);
    if dimensions > MAX_DIMENSIONS {
        return Err(ApiError::field("dimensions", "at most 8192"));
    }
    let render: fn(&[f32]) -> Value = match body["encoding_format"].as_str() {
        None | Some("float") => |vector| json!(vector),
        Some("base64") => |vector| {
            let bytes: Vec<u8> = vector.iter().flat_map(|number| number.to_le_bytes()).collect();
            Value::String(BASE64_STANDARD.encode(bytes))
        },
        Some(_) => return Err(ApiError::field("encoding_format", "float or base64")),
    };
    let (inputs, input_tokens) = inputs(&body["input"])
        .ok_or_else(|| ApiError::field("input", "a string, tokens, or a list of at most 2048 of either"))?;
    let item = |(index, input): (usize, &Value)| {
        let embedding = render(&vector(context, input, dimensions));
        json!({"object": "embedding", "index": index, "embedding": embedding})
    };
    let data: Vec<Value> = inputs.iter().enumerate().map(item).collect();
    let usage = Usage { input: input_tokens, ..Usage::default() };
    let response = json!({
        "object": "list",
        "data": data,
        "model": context.model,
        "usage": {"prompt_tokens": usage.input, "total_tokens": usage.input},
    });
    Ok(Reply { usage, payload: Payload::json(&response) })
}

/// Returns the vector for one input. All embedding APIs return the same vector.
pub(crate) fn vector(context: &HandlerContext<'_>, input: &Value, dimensions: u64) -> Vec<f32> {
    let seed = mix(context.generation.seed, fingerprint(context.model.as_bytes()));
    unit_vector(mix(seed, fingerprint(input.to_string().as_bytes())), dimensions.min(MAX_DIMENSIONS))
}

/// Returns the inputs and their total token count, or `None` if `input` is invalid.
fn inputs(input: &Value) -> Option<(&[Value], u64)> {
    let inputs = match input.as_array() {
        Some(items) if items.is_empty() => return None,
        Some(items) if !items.iter().all(Value::is_u64) => items.as_slice(),
        // A list of numbers is one input, given as tokens.
        Some(_) | None => std::slice::from_ref(input),
    };
    if inputs.len() > MAX_INPUTS {
        return None;
    }
    let tokens = inputs.iter().map(count_tokens).sum::<Option<u64>>()?;
    Some((inputs, tokens))
}

fn count_tokens(input: &Value) -> Option<u64> {
    match input.as_array() {
        Some(ids) => ids.iter().all(Value::is_u64).then_some(ids.len() as u64),
        None => input.as_str().map(tokens::count),
    }
}

fn unit_vector(seed: u64, dimensions: u64) -> Vec<f32> {
    let mut rng = SplitMix64::new(seed);
    let mut vector: Vec<f32> = (0..dimensions)
        .map(|_| {
            let [low, high, ..] = rng.next_u64().to_le_bytes();
            // Never 0, because a zero vector cannot be normalized.
            f32::from(i16::from_le_bytes([low | 1, high]))
        })
        .collect();
    let length = vector.iter().map(|number| number * number).sum::<f32>().sqrt();
    for number in &mut vector {
        *number /= length;
    }
    vector
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_base64() {
        #[rustfmt::skip]
        let cases = [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foobar", "Zm9vYmFy")];
        for (plain, coded) in cases {
            assert_eq!(BASE64_STANDARD.encode(plain), coded); // RFC 4648, section 10
        }
    }

    #[test]
    fn vectors_have_length_one() {
        for dimensions in [1, 3, 1536] {
            let vector = unit_vector(7, dimensions);
            let length: f32 = vector.iter().map(|n| n * n).sum();
            assert!((length - 1.0).abs() < 1e-4, "{dimensions}: {length}");
        }
    }
}
