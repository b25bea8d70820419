//! The kinds of call.

use tollgate_api::endpoint::Endpoint;

/// The kinds of request that go to an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A call to a model API, matched by an AIGatewayRoute.
    Model(Endpoint),
    /// Any request that an HTTPRoute matches.
    Http,
    /// A request to the endpoint of an MCPRoute.
    Mcp,
    /// A request about stored objects, through the AIGatewayRoute rule with this index.
    Object(usize),
}
