//! The checks of a provider's response that the fuzz targets for JSON, server-sent events and event streams share.
//!
//! An input's first byte, its `variant`, selects which of the gateway's translations reads the response.

use std::sync::LazyLock;

use bytes::Bytes;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::ResponseContext;

use crate::exchanges;

/// The pair of a client's endpoint and a provider's schema that a variant selects.
pub(crate) fn exchange(variant: u8) -> &'static (Endpoint, Schema, ResponseContext) {
    static ALL: LazyLock<Vec<(Endpoint, Schema, ResponseContext)>> = LazyLock::new(exchanges::all);
    &ALL[usize::from(variant) % ALL.len()]
}

/// Splits an input into chunks. Their size follows from its length, so the fuzzer varies it too.
pub(crate) fn chunks(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    input.chunks(1 + input.len() % 61)
}

/// Checks that the output is bounded and does not depend on chunk boundaries. Returns whether usage was found.
pub(crate) fn check(variant: u8, content_type: &str, body: &[u8]) -> bool {
    let (endpoint, schema, context) = exchange(variant);
    let whole = exchanges::read(context, content_type, [Bytes::copy_from_slice(body)]);
    let chunked = exchanges::read(context, content_type, chunks(body).map(Bytes::copy_from_slice));
    assert_eq!(whole, chunked, "{endpoint:?} from {schema:?}");
    // A translation may enlarge a response, but only in proportion to its size.
    assert!(whole.text.len() <= 64 * body.len() + 4_096, "{endpoint:?} from {schema:?}");
    whole.error.is_none() && whole.stats.usage.is_some_and(|usage| usage.input > 0)
}
