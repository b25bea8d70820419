//! The API of the provider TypeSafe. It has one endpoint, System One, which answers typed questions about a given state
//! and reports probabilities.

use super::{JSON, Provider};
use crate::endpoint::Endpoint;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "typesafe",
    wire: |endpoint| (endpoint == Endpoint::SystemOne).then_some(Wire::SystemOne),
    path: |address| Ok(address.prefixed_path("/v1")),
    headers: |_| vec![JSON],
    body: |_, _| {},
};
