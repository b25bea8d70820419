//! TypeSafe's API, which answers typed questions about a state and reports probabilities.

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
