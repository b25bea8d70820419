//! `POST /v1/images/…`: returns `n` copies of the same small image.

use serde_json::{Value, json};

use super::super::error::ApiError;
use super::super::generate::Usage;
use super::super::reply::{Frames, HandlerContext, Payload, Reply, TokenCount};
use super::super::tokens::{IMAGE_TOKENS, Prompt};

/// A PNG of one white pixel.
const PIXEL: &str =
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGP4DwABAQEA2cJdGgAAAABJRU5ErkJggg==";
/// OpenAI's token count for a square, low-quality image.
const OUTPUT_IMAGE_TOKENS: u64 = 272;
const MAX_IMAGES: u64 = 10;

pub(crate) fn generation(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    reply(context, "image_generation", prompt(context)?, &[])
}

pub(crate) fn edit(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    reply(context, "image_edit", prompt(context)?, &input_images(context)?)
}

pub(crate) fn variation(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    reply(context, "image_variation", "", &input_images(context)?)
}

fn prompt<'a>(context: &HandlerContext<'a>) -> Result<&'a str, ApiError> {
    context.body["prompt"].as_str().ok_or_else(|| ApiError::field("prompt", "a string"))
}

/// Returns the input images: one or a list, uploaded as files or referenced by URL in a JSON body.
fn input_images<'a>(context: &HandlerContext<'a>) -> Result<Vec<&'a Value>, ApiError> {
    let body = context.body;
    let given = if body["image"].is_null() { &body["images"] } else { &body["image"] };
    let images: Vec<&Value> = match given.as_array() {
        Some(images) => images.iter().collect(),
        None if given.is_null() => Vec::new(),
        None => vec![given],
    };
    // The multipart parser has replaced each uploaded file with facts about it, such as `is_png`.
    let is_image = |image: &&Value| image["is_png"] == true || image["image_url"].is_string();
    if images.is_empty() || !images.iter().all(is_image) {
        return Err(ApiError::field("image", "images as PNG"));
    }
    Ok(images)
}

/// `kind` is the prefix of the event names, if the response is streamed.
fn reply(
    context: &HandlerContext<'_>,
    kind: &str,
    prompt: &str,
    inputs: &[&Value],
) -> Result<Reply, ApiError> {
    // Multipart form fields are strings.
    let count: u64 = match context.body["n"].as_str() {
        Some(text) => text.parse().map_err(|_| ApiError::field("n", "a whole number"))?,
        None => super::read_choices(context.body)?,
    };
    if !(1..=MAX_IMAGES).contains(&count) {
        return Err(ApiError::field("n", "1 to 10"));
    }
    let mut counted_prompt = Prompt::new(context.model);
    counted_prompt.add_text(prompt);
    let text = counted_prompt.tokens();
    for image in inputs {
        counted_prompt.add_image(&image.to_string());
    }
    let usage =
        Usage { input: counted_prompt.tokens(), output: count * OUTPUT_IMAGE_TOKENS, ..Usage::default() };
    if context.body["stream"] == true || context.body["stream"] == "true" {
        return Ok(Reply { usage, payload: events(context, kind, &usage, count) });
    }
    let images: Vec<Value> = (0..count).map(|_| json!({"b64_json": PIXEL})).collect();
    let response = json!({
        "created": context.meta.created_s,
        "data": images,
        "usage": {
            "input_tokens": usage.input,
            "input_tokens_details": {"image_tokens": inputs.len() as u64 * IMAGE_TOKENS, "text_tokens": text},
            "output_tokens": usage.output,
            "total_tokens": usage.input + usage.output,
        },
    });
    Ok(Reply { usage, payload: Payload::json(&response) })
}

/// Streams each image with its own output usage. The first image also carries the input usage.
fn events(context: &HandlerContext<'_>, kind: &str, usage: &Usage, count: u64) -> Payload {
    let image = |step: &str| {
        json!({
            "type": format!("{kind}.{step}"),
            "b64_json": PIXEL,
            "created_at": context.meta.created_s,
            "size": "1024x1024",
            "quality": "low",
            "background": "opaque",
            "output_format": "png",
        })
    };
    let mut frames = Frames::default();
    for at in 0..count {
        let mut partial = image("partial_image");
        partial["partial_image_index"] = 0.into();
        frames.event(&format!("{kind}.partial_image"), &partial.to_string(), TokenCount::Zero);
        let mut completed = image("completed");
        let input = if at == 0 { usage.input } else { 0 };
        completed["usage"] = json!({
            "input_tokens": input,
            "input_tokens_details": {"image_tokens": 0, "text_tokens": input},
            "output_tokens": OUTPUT_IMAGE_TOKENS,
            "total_tokens": input + OUTPUT_IMAGE_TOKENS,
        });
        let token_count = TokenCount::Output(OUTPUT_IMAGE_TOKENS);
        frames.event(&format!("{kind}.completed"), &completed.to_string(), token_count);
    }
    Payload::Events(frames.finish(super::stream_error()))
}
