//! JSON requests and responses. `serde_json` is the reference for what is valid and what a field holds.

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

pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let body = Bytes::copy_from_slice(input);
    let (_, _, context) = responses::exchange(variant);
    assert!(!context.error(StatusCode::BAD_REQUEST, body.clone(), "id").is_empty());
    spans::visit(input, Format::API, &mut |_| Vec::new());

    let is_response = responses::check(variant, "application/json", input);
    check_request(variant, &body) || is_response
}

fn check_request(variant: u8, body: &Bytes) -> bool {
    let &(endpoint, schema, _) = responses::exchange(variant);
    let value = serde_json::from_slice::<Value>(body).ok();
    let peeked = if endpoint == Endpoint::GenerateContent {
        peek_gemini(&PathParams { model: "m".to_owned(), stream: false }, body)
    } else {
        peek(endpoint, body).inspect(|peeked| {
            // Otherwise a request could be billed as one model and served as another.
            if let Some(model) = value.as_ref().and_then(|value| value["model"].as_str()) {
                assert_eq!(peeked.model, model);
            }
        })
    };
    let Ok(peeked) = peeked else { return false };
    assert!(serde_json::from_slice::<IgnoredAny>(body).is_ok(), "{endpoint:?} accepts invalid JSON");
    drop(bound(endpoint, body, ImageRule::UNKNOWN));

    let edits = BodyEdits::default();
    let output_cap = (body.len() % 2 == 1).then_some(7);
    let target = exchanges::target(schema, &edits, output_cap);
    let Ok(request) = prepare(endpoint, &HeaderMap::new(), body, &peeked, &target) else { return false };
    let sent = request.body.concat();
    let is_valid = serde_json::from_slice::<IgnoredAny>(&sent).is_ok();
    assert!(is_valid, "{endpoint:?} to {schema:?}: {}", String::from_utf8_lossy(&sent));
    true
}
