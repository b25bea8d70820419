//! `POST /v1/images/…`: returns `n` copies of the same small image.

use bytes::Bytes;
use serde_json::{Value, json};

use super::super::answer::Usage;
use super::super::error::ApiError;
use super::super::reply::{Asked, Form, Frames, Reply, Weight};
use super::super::tokens::{IMAGE_TOKENS, Prompt};

/// A PNG of one white pixel.
const PIXEL: &str =
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGP4DwABAQEA2cJdGgAAAABJRU5ErkJggg==";
/// OpenAI's token count for a square, low-quality image.
const MADE_TOKENS: u64 = 272;
const MOST_IMAGES: u64 = 10;

pub(crate) fn generation(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    reply(asked, "image_generation", (prompt(asked)?, &[]))
}

pub(crate) fn edit(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    reply(asked, "image_edit", (prompt(asked)?, &shown(asked)?))
}

pub(crate) fn variation(asked: &Asked<'_>) -> Result<Reply, ApiError> {
    reply(asked, "image_variation", ("", &shown(asked)?))
}

fn prompt<'a>(asked: &Asked<'a>) -> Result<&'a str, ApiError> {
    asked.body["prompt"].as_str().ok_or_else(|| ApiError::field("prompt", "a text"))
}

/// Returns the input images: one or a list, uploaded as files or referenced by URL in a JSON body.
fn shown<'a>(asked: &Asked<'a>) -> Result<Vec<&'a Value>, ApiError> {
    let one_or_more =
        [&asked.body["image"], &asked.body["images"]].into_iter().find(|images| !images.is_null());
    let images = match one_or_more {
        Some(Value::Array(images)) => images.iter().collect(),
        Some(image) => vec![image],
        None => Vec::new(),
    };
    let is_image = |image: &&Value| image["is_png"] == true || image["image_url"].is_string();
    if images.is_empty() || !images.iter().all(is_image) {
        return Err(ApiError::field("image", "images as PNG"));
    }
    Ok(images)
}

fn reply(asked: &Asked<'_>, kind: &str, (prompt, shown): (&str, &[&Value])) -> Result<Reply, ApiError> {
    // Multipart form fields are strings.
    let count = asked.body["n"].as_str().map_or_else(
        || super::read_choices(asked.body),
        |n| n.parse().map_err(|_| ApiError::field("n", "a whole number")),
    );
    let count @ 1..=MOST_IMAGES = count? else {
        return Err(ApiError::field("n", "1 to 10"));
    };
    let mut read = Prompt::new(asked.model);
    read.text(prompt);
    let text = read.tokens();
    for image in shown {
        read.image(&image.to_string());
    }
    let usage = Usage { input: read.tokens(), output: count * MADE_TOKENS, ..Usage::default() };
    if asked.body["stream"] == true || asked.body["stream"] == "true" {
        return Ok(Reply { usage, form: events(asked, kind, (&usage, count)) });
    }
    let images: Vec<Value> = (0..count).map(|_| json!({"b64_json": PIXEL})).collect();
    let whole = json!({
        "created": asked.stamp.created_s,
        "data": images,
        "usage": {
            "input_tokens": usage.input,
            "input_tokens_details": {"image_tokens": shown.len() as u64 * IMAGE_TOKENS, "text_tokens": text},
            "output_tokens": usage.output,
            "total_tokens": usage.input + usage.output,
        },
    });
    Ok(Reply { usage, form: Form::Whole(Bytes::from(whole.to_string())) })
}

/// Streams each image with its own output usage. The first image also carries the input usage.
fn events(asked: &Asked<'_>, kind: &str, (usage, count): (&Usage, u64)) -> Form {
    let image = |step: &str| {
        json!({
            "type": format!("{kind}.{step}"),
            "b64_json": PIXEL,
            "created_at": asked.stamp.created_s,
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
        frames.event(&format!("{kind}.partial_image"), &partial.to_string(), Weight::Nothing);
        let mut completed = image("completed");
        let input = if at == 0 { usage.input } else { 0 };
        completed["usage"] = json!({
            "input_tokens": input,
            "input_tokens_details": {"image_tokens": 0, "text_tokens": input},
            "output_tokens": MADE_TOKENS,
            "total_tokens": input + MADE_TOKENS,
        });
        frames.event(&format!("{kind}.completed"), &completed.to_string(), Weight::Output(MADE_TOKENS));
    }
    Form::Events(frames.finish(super::stream_error()))
}
