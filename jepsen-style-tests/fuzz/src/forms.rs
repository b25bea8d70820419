//! The fuzz target for multipart forms.
//!
//! An input's first line is the content type, and the rest is the body. The body goes to two parsers: the one for media
//! endpoints, which reads a complete form, and the one for file uploads, which reads only the fields before the file.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::prepare;
use tollgate_api::objects::upload::HeadReader;
use tollgate_api::peek::peek_by_content_type;
use tollgate_api::spans::{self, Format};

use crate::{exchanges, responses, samples};

const ENDPOINTS: [Endpoint; 4] =
    [Endpoint::Transcriptions, Endpoint::Translations, Endpoint::ImageEdits, Endpoint::ImageVariations];

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let files = samples::files("seeds/forms").into_iter();
    files.map(|file| String::from_utf8_lossy(&file).replace('\n', "\r\n").into_bytes()).collect()
}

/// Returns whether both parsers accept the form. `variant` selects the endpoint.
pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let Some(line_end) = input.windows(2).position(|pair| pair == b"\r\n") else { return false };
    let Ok(header) = HeaderValue::from_bytes(&input[..line_end]) else { return false };
    let Ok(content_type) = header.to_str() else { return false };
    let body = Bytes::copy_from_slice(&input[line_end + 2..]);

    // Finding the texts of a form must not panic.
    spans::visit(&body, Format::Form(content_type), &mut |_| Vec::new());
    let is_upload = check_upload(content_type, &body);
    let endpoint = ENDPOINTS[usize::from(variant) % ENDPOINTS.len()];
    check_rewriting(endpoint, content_type, &body) && is_upload
}

/// Rewrites the form for a provider, and asserts that it then names the backend's model. Returns `false` if the gateway
/// refuses the form.
fn check_rewriting(endpoint: Endpoint, content_type: &str, body: &Bytes) -> bool {
    let Ok(peeked) = peek_by_content_type(endpoint, content_type, body) else { return false };
    let header =
        HeaderValue::from_bytes(content_type.as_bytes()).expect("the content type came from a header");
    let headers = HeaderMap::from_iter([(CONTENT_TYPE, header)]);
    let edits = BodyEdits::default();
    let target = exchanges::target(Schema::OpenAi, &edits, None);
    let Ok(request) = prepare(endpoint, &headers, body, &peeked, &target) else { return false };

    let sent = peek_by_content_type(endpoint, content_type, &request.body.concat());
    assert_eq!(
        sent.map(|peeked| peeked.written_model).map_err(|error| error.message),
        Ok(target.model.to_owned())
    );
    true
}

/// Asserts that chunk boundaries do not change what is forwarded. Returns whether the upload is accepted.
fn check_upload(content_type: &str, body: &[u8]) -> bool {
    let whole = forwarded_upload(content_type, [body].into_iter());
    assert_eq!(whole, forwarded_upload(content_type, responses::chunks(body)));
    whole.is_some()
}

/// The model of an upload and the form that its provider gets, or `None` if it is refused.
fn forwarded_upload<'a>(
    content_type: &str,
    mut chunks: impl Iterator<Item = &'a [u8]>,
) -> Option<(Option<String>, Vec<u8>)> {
    let mut reader = HeadReader::new(content_type).ok()?;
    let mut head = loop {
        if let Some(head) = reader.push(chunks.next()?).ok()? {
            break head;
        }
    };
    head.add_content_type();
    let model = head.model.clone();
    let mut form = head.with_name_prefix("owner-");
    form.extend(chunks.flatten());
    Some((model, form))
}
