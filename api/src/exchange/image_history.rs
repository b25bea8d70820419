//! Handles generated images that a client sends back in the conversation history.
//!
//! Only Gemini accepts an image in an assistant turn. For other models that are known to accept images, the image is
//! moved to the next user turn. For all remaining models, it is replaced by a note, so that a conversation can continue
//! on a text-only model.

use crate::canonical::{Content, Image, Part, Role, Source, Turn};
use crate::model_rules::{Family, ModelRules};
use crate::wire::Wire;

const MOVED: &str = "[The generated image is attached to the next message.]";
const OMITTED: &str = "[A generated image is omitted here.]";

/// The image types that OpenAI, Anthropic and Google all accept.
const COMMON_TYPES: [&str; 3] = ["image/png", "image/jpeg", "image/webp"];

/// Above this size, Anthropic returns "image exceeds 5 MB maximum". The limit applies to the base64 text.
const MAX_CLAUDE_IMAGE_BYTES: usize = 5_000_000;

/// A real generated image is longer than this. Of the shorter Markdown images, only the first [`MAX_SHORT_IMAGES`]
/// become image parts, because such a part takes many times the memory of its text.
const MIN_IMAGE_BYTES: usize = 16 * 1024;
const MAX_SHORT_IMAGES: usize = 8;

/// Puts the images of assistant turns where the model accepts them.
pub(super) fn relocate_images(turns: &mut Vec<Turn>, wire: Wire, rules: &ModelRules) {
    let mut short_images = 0;
    let original_turns = std::mem::replace(turns, Vec::with_capacity(turns.len()));
    for mut turn in original_turns {
        let mut moved = Vec::new();
        if turn.role == Role::Assistant {
            parse_markdown(&mut turn.parts, &mut short_images);
            for part in &mut turn.parts {
                let Content::Image(source) = &part.content else { continue };
                // The upstream has Gemini's API, so the image can stay in the assistant turn.
                if wire == Wire::GenerateContent && !is_svg(source) {
                    continue;
                }
                if accepts(rules, source) {
                    let image = std::mem::replace(&mut part.content, Content::Text(MOVED.to_owned()));
                    moved.push(Part::new(image, part.path.clone()));
                } else {
                    part.content = Content::Text(OMITTED.to_owned());
                }
            }
        }
        turns.push(turn);
        if !moved.is_empty() {
            turns.push(Turn { role: Role::User, parts: moved });
        }
    }
}

/// Converts images that were delivered as Markdown back to image parts. As text, an image would fill the context
/// window. `short_images` counts the short images of the whole request.
fn parse_markdown(parts: &mut Vec<Part>, short_images: &mut usize) {
    for mut part in std::mem::take(parts) {
        if let Content::Text(text) = &mut part.content {
            let mut unscanned = text.as_str();
            // The text before this offset has been moved to new parts.
            let mut moved_bytes = 0;
            while let Some((before, image, after)) = Image::split_markdown(unscanned) {
                let image_start = text.len() - unscanned.len() + before.len();
                unscanned = after;
                if image.data.len() < MIN_IMAGE_BYTES {
                    *short_images += 1;
                    if *short_images > MAX_SHORT_IMAGES {
                        continue; // The image stays in the text.
                    }
                }
                let preceding_text = text[moved_bytes..image_start].to_owned();
                parts.push(Part::new(Content::Text(preceding_text), part.path.clone()));
                parts.push(Part::new(image.into(), part.path.clone()));
                moved_bytes = text.len() - after.len();
            }
            if moved_bytes > 0 {
                *text = text[moved_bytes..].to_owned();
            }
        }
        parts.push(part);
    }
}

/// Whether the model is known to accept this image in a user turn.
fn accepts(rules: &ModelRules, source: &Source) -> bool {
    let is_claude = rules.is(Family::Claude);
    let has_vision = rules.accepts_images == Some(true);
    let Source::Base64 { media_type, data } = source else { return has_vision };
    has_vision
        && COMMON_TYPES.contains(&media_type.as_str())
        && (!is_claude || data.len() <= MAX_CLAUDE_IMAGE_BYTES)
}

/// OpenAI generates SVG, which no model accepts as an image.
fn is_svg(source: &Source) -> bool {
    matches!(source, Source::Base64 { media_type, .. } if media_type == "image/svg+xml")
}
