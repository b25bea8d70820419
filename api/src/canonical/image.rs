//! Requests for image output, and generated images.

use super::{Content, JsonPath, Source};

const MARKDOWN_START: &str = "![generated image](data:";

/// The client asks for image output.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ImageOutput {
    /// Such as `3:2`; `None` leaves it to the model.
    pub(crate) aspect_ratio: Option<&'static str>,
    /// The path of the field in the client's request, for error messages.
    pub(crate) path: JsonPath,
}

/// An image in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Image {
    pub(crate) media_type: String,
    /// In base64.
    pub(crate) data: String,
}

impl Image {
    /// For dialects whose responses have no image type: Markdown with a data URL (RFC 2397).
    pub(crate) fn markdown(&self) -> String {
        format!("{MARKDOWN_START}{};base64,{})", self.media_type, self.data)
    }

    /// Finds an image written by [`Self::markdown`]. Returns it with the text before and after it.
    pub(crate) fn split_markdown(text: &str) -> Option<(&str, Self, &str)> {
        let (before, rest) = text.split_once(MARKDOWN_START)?;
        let (url, after) = rest.split_once(')')?;
        let (media_type, data) = url.split_once(";base64,")?;
        let is_base64 = !data.is_empty()
            && data.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
        is_base64.then(|| (before, Self { media_type: media_type.to_owned(), data: data.to_owned() }, after))
    }
}

impl From<Image> for Content {
    fn from(Image { media_type, data }: Image) -> Self {
        Self::Image(Source::Base64 { media_type, data })
    }
}
