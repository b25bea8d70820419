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

/// Appends `images` to the `parts` of an assistant turn, each after its signature.
///
/// A signature is opaque data that the provider expects back with the part that it signs. Gemini signs the first part
/// and each later image, but a chat message has all signatures in one list, which is at the start of `parts`. The last
/// signatures of that list are therefore moved, one for each image:
///
/// ```text
/// before: signature 1, signature 2, text
/// after:  signature 1, text, signature 2, image
/// ```
pub(super) fn append(parts: &mut Vec<Part>, images: Vec<Part>) {
    let is_signed = |part: &&Part| matches!(part.content, Content::Thinking { signature: Some(_), .. });
    let signature_count = parts.iter().take_while(is_signed).count();
    let first_image_signature = signature_count.saturating_sub(images.len());
    let signatures: Vec<Part> = parts.drain(first_image_signature..signature_count).collect();
    let mut signatures = signatures.into_iter();
    for image in images {
        parts.extend(signatures.next());
        parts.push(image);
    }
}
