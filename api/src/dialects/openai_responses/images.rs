//! The image generation tool and its output item (`ImageGeneration` and `ImageGenerationCall` in OpenAI's SDK).

use crate::canonical::{Image, ImageOutput};
use crate::dialects::fields::Fields;
use crate::error::Untranslatable;

/// Settings for OpenAI's image models, which are dropped. The output item reports the actual format.
const HINTS: &[&str] = &[
    "action",
    "input_fidelity",
    "model",
    "moderation",
    "output_compression",
    "output_format",
    "partial_images",
    "quality",
];

/// Decodes the `image_generation` tool.
pub(super) fn tool(mut tool: Fields<'_>) -> Result<ImageOutput, Untranslatable> {
    let aspect_ratio = match tool.optional::<String>("size")?.as_deref() {
        None | Some("auto") => None,
        Some("1024x1024") => Some("1:1"),
        Some("1536x1024") => Some("3:2"),
        Some("1024x1536") => Some("2:3"),
        Some(_) => return Err(tool.refuse("size", "it must be auto, 1024x1024, 1536x1024 or 1024x1536.")),
    };
    tool.allow_only("background", &[r#""auto""#, r#""opaque""#], "transparency is not supported.")?;
    tool.drop_hints(HINTS);
    let path = tool.path_of("type");
    tool.finish()?;
    Ok(ImageOutput { aspect_ratio, path })
}

/// Decodes an item's `result`. If a client sends the item back without `output_format`, the file's magic number
/// determines the image type.
pub(super) fn read(data: String, format: Option<&str>) -> Image {
    let subtype = match format {
        Some("svg") => "svg+xml",
        Some(format) => format,
        // These prefixes are the base64 of JPEG's `FF D8 FF` and of WebP's `RIFF`.
        None if data.starts_with("/9j/") => "jpeg",
        None if data.starts_with("UklGR") => "webp",
        None => "png",
    };
    Image { media_type: format!("image/{subtype}"), data }
}

/// An item's `output_format`.
pub(super) fn format(image: &Image) -> &str {
    image.media_type.trim_start_matches("image/").trim_end_matches("+xml")
}
