//! How a rule chooses among a backend's addresses, and how their health is checked.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Method};

/// The settings of a rule for load balancing and health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balancing {
    /// How an address is chosen. It does not apply to an InferencePool.
    pub algorithm: Algorithm,
    /// The checks for the rule's backends in the rule's own namespace.
    pub health_check: Option<HealthCheck>,
    /// If true, requests stay at a backend that is only slow.
    pub ignores_latency: bool,
}

/// How an address of a backend is chosen among the healthy ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Algorithm {
    /// A conversation stays at its address, and any other request goes to the least busy one.
    #[default]
    Conversation,
    /// The address with the fewest running requests.
    LeastRequest,
    /// Each address in turn.
    RoundRobin,
    /// Any address.
    Random,
    /// Requests with the same value go to the same address, however busy it is.
    ConsistentHash(HashKey),
}

/// The part of a request that is hashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashKey {
    /// The client's address.
    SourceIp,
    /// The values of these headers.
    Headers(Vec<HeaderName>),
    /// The value of the cookie with this name.
    Cookie(String),
    /// The values of these query parameters.
    QueryParams(Vec<String>),
}

/// The health checks of a BackendTrafficPolicy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthCheck {
    /// The probes that each node sends.
    pub active: Option<ActiveCheck>,
    /// How many errors in a row move requests away. With 0, errors never do.
    pub errors_in_row: Option<u32>,
    /// How long an address gets no requests after it first reaches `errors_in_row`.
    pub base_ejection_time: Option<Duration>,
}

/// A periodic probe of each address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveCheck {
    /// The request. Without one, the probe only connects.
    pub http: Option<HttpCheck>,
    /// The time between two probes.
    pub interval: Duration,
    /// The max duration of a probe.
    pub timeout: Duration,
    /// The failures in a row after which an address is down.
    pub unhealthy_threshold: u32,
    /// The successes in a row after which it is up again.
    pub healthy_threshold: u32,
}

/// The request of a probe, and the response that passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpCheck {
    /// `GET` or `HEAD`, so that a probe generates no tokens.
    pub method: Method,
    /// The path and query.
    pub path: String,
    /// Replaces the `Host` header.
    pub hostname: Option<HeaderValue>,
    /// The status codes that pass. Never empty.
    pub statuses: Vec<u16>,
    /// Text that the start of the body must contain.
    pub text: Option<String>,
}
