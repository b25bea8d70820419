//! The fuzz target for JSON bodies. Each input is tried as a provider's error, as a response and as a client's request.
//!
//! `serde_json` is the reference for what is valid and what a field holds. A `variant` selects the client's endpoint
//! and the provider's schema.

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde::de::IgnoredAny;
use serde_json::Value;
use tollgate_api::bound::{ImageRule, bound};
use tollgate_api::edit::BodyEdits;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::prepare;
use tollgate_api::peek::{PathParams, peek, peek_gemini};
use tollgate_api::spans::{self, Format};

use crate::{exchanges, responses, samples};

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let golden = samples::golden();
    [golden.requests, golden.replies].concat()
}

/// Returns whether the input is a valid request or response.
pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let body = Bytes::copy_from_slice(input);
    let (_, _, context) = responses::exchange(variant);
    // Any error body of a provider must yield an error for the client.
    assert!(!context.error(StatusCode::BAD_REQUEST, body.clone(), "id").is_empty());
    // Finding the texts of a body must not panic.
    spans::visit(input, Format::API, &mut |_| Vec::new());

    let is_response = responses::check(variant, "application/json", input);
    check_request(variant, &body) || is_response
}

/// Takes a request through the gateway's steps: `peek` reads the model, `bound` finds the max usage, and `prepare`
/// builds the provider's request. Only valid JSON may go in or come out. Returns whether the request is accepted.
fn check_request(variant: u8, body: &Bytes) -> bool {
    let &(endpoint, schema, _) = responses::exchange(variant);
    let value = serde_json::from_slice::<Value>(body).ok();
    let peeked = if endpoint == Endpoint::GenerateContent {
        peek_gemini(&PathParams { model: "m".to_owned(), stream: false }, body)
    } else {
        peek(endpoint, body).inspect(|peeked| {
            // Otherwise a request could be billed as one model and served as another.
            if let Some(model) = value.as_ref().and_then(|value| value["model"].as_str()) {
                assert_eq!(peeked.written_model, model);
            }
        })
    };
    let Ok(peeked) = peeked else { return false };
    assert!(serde_json::from_slice::<IgnoredAny>(body).is_ok(), "{endpoint:?} accepts invalid JSON");
    drop(bound(endpoint, body, ImageRule::UNKNOWN));

    let edits = BodyEdits::default();
    // Half of the inputs get an arbitrary limit on output tokens, which `prepare` must write into the request.
    let output_cap = (body.len() % 2 == 1).then_some(7);
    let target = exchanges::target(schema, &edits, output_cap);
    let Ok(request) = prepare(endpoint, &HeaderMap::new(), body, &peeked, &target) else { return false };
    let sent = request.body.concat();
    let is_valid = serde_json::from_slice::<IgnoredAny>(&sent).is_ok();
    assert!(is_valid, "{endpoint:?} to {schema:?}: {}", String::from_utf8_lossy(&sent));
    true
}
