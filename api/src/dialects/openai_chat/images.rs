//! Generated images in chat completions. OpenAI has no field for them, so OpenRouter's `images` field is used.

use serde::Serialize;
use serde_json::Value;

use super::decode_message::data_url;
use super::encode_message::{ImageUrl, Url};
use crate::canonical::{Content, Image, Part, Source};

/// One element of `images`. OpenAI's SDK needs `index` to merge lists in a stream.
#[derive(Serialize)]
#[serde(tag = "type", rename = "image_url")]
pub(super) struct ImageWritten<'a> {
    index: usize,
    image_url: ImageUrl<'a>,
}

impl<'a> ImageWritten<'a> {
    pub(super) fn new(index: usize, Image { media_type, data }: &'a Image) -> Self {
        Self { index, image_url: ImageUrl { url: Url::Data { media_type, data } } }
    }
}

/// Reads an upstream's `images`. The field is not standard, so another shape is not an error.
pub(super) fn read(images: &Value) -> impl Iterator<Item = Image> {
    images.as_array().into_iter().flatten().filter_map(|image| {
        let Source::Base64 { media_type, data } = data_url(image["image_url"]["url"].as_str()?)? else {
            return None;
        };
        Some(Image { media_type, data })
    })
}

/// Appends `images` to an assistant turn. Gemini signs the first part and each later image, but a chat message has all
/// signatures in one list. So the last signatures in that list are moved, each in front of the image that it signs.
pub(super) fn append(parts: &mut Vec<Part>, images: Vec<Part>) {
    let is_signed = |part: &&Part| matches!(part.content, Content::Thinking { signature: Some(_), .. });
    let signed = parts.iter().take_while(is_signed).count();
    let signatures: Vec<Part> = parts.drain(signed.saturating_sub(images.len())..signed).collect();
    let mut signatures = signatures.into_iter();
    for image in images {
        parts.extend(signatures.next());
        parts.push(image);
    }
}
