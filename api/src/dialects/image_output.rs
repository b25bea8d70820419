//! Reads a request for image output. If the model cannot generate images, the request is rejected before it is sent.

use super::fields::Fields;
use crate::canonical::{ImageOutput, Request};
use crate::error::Untranslatable;

/// Reads chat's `modalities` or Gemini's `responseModalities`.
pub(super) fn from_modalities(
    fields: &mut Fields<'_>,
    name: &str,
) -> Result<Option<ImageOutput>, Untranslatable> {
    let mut output = None;
    for modality in fields.optional::<Vec<String>>(name)?.unwrap_or_default() {
        if modality.eq_ignore_ascii_case("image") {
            output = Some(ImageOutput { aspect_ratio: None, path: fields.path_of(name) });
        } else if !modality.eq_ignore_ascii_case("text") {
            return Err(fields.refuse(name, "only text and images can be requested."));
        }
    }
    Ok(output)
}

/// Rejects a request for image output.
pub(super) fn refuse(request: &Request) -> Result<(), Untranslatable> {
    let Some(ImageOutput { path, .. }) = &request.image_output else { return Ok(()) };
    Err(Untranslatable::unsupported(path, "the model returns only text."))
}
