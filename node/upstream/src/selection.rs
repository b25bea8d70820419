//! Selects the endpoints (addresses) of a backend that a request tries, in order. Selection runs after the request is
//! translated to the upstream's dialect. There are three ways:
//!
//! - An ordinary backend is ranked by the health and load that this node has observed.
//! - A *pool*, a backend of interchangeable model servers, is ranked by the load that the servers report.
//! - A pool may have an *endpoint picker*, an external gRPC service that chooses for it.
//!
//! The first two describe each endpoint as a [`Target`] for the load balancer, `tollgate_routing::picker`.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use smallvec::SmallVec;
use tollgate_api::edit::Segments;
use tollgate_crds::{Algorithm, PickerFailureMode};
use tollgate_routing::health::Request;
use tollgate_routing::picker::{self, Readiness, Target};

use super::monitor::Observation;
use super::pool::picker::{PickError, PickRequest, PickResult, Picker, PickerStream};
use super::pool::{LoadGuard, PoolHandle};
use super::{Endpoint, Upstream};

/// Max endpoints to try for one request.
const MAX_ATTEMPTS: usize = 3;

/// The indexes of the endpoints to try, best first.
pub(crate) type Order = SmallVec<usize, MAX_ATTEMPTS>;

/// Most backends have one endpoint. Room for more would enlarge the future of every request.
type Endpoints<'u> = SmallVec<Cow<'u, Endpoint>, 1>;

/// What decides among a backend's endpoints, besides their health and load.
#[derive(Clone, Copy)]
pub struct Preference<'a> {
    /// The properties of the request that health depends on, such as its model.
    pub request: Request<'a>,
    /// The route rule's load balancing algorithm.
    pub algorithm: &'a Algorithm,
    /// The hash of the request's conversation, or of the value that the algorithm names.
    pub hash: Option<u32>,
    /// The monitor IDs of the endpoints at which the request has just failed.
    pub failed: &'a [u32],
}

/// Endpoints to try, in order.
pub struct EndpointSelection<'u> {
    endpoints: Endpoints<'u>,
    next: usize,
    upstream: &'u Upstream,
    guard: InFlightGuard,
}

/// Counts a request as in flight, locally and at the endpoint picker. Hold it until the response ends.
#[derive(Default)]
pub struct InFlightGuard {
    load: Option<LoadGuard>,
    picker_stream: Option<PickerStream>,
    _observation: Option<Observation>,
}

/// The request to send upstream. An endpoint picker may change its headers and body.
pub struct UpstreamRequest<'a> {
    /// Which endpoints it prefers.
    pub preference: Preference<'a>,
    /// The HTTP method.
    pub method: &'a http::Method,
    /// The path and query.
    pub path: &'a str,
    /// The headers to send upstream.
    pub headers: &'a mut HeaderMap,
    /// The body to send upstream.
    pub body: &'a mut Segments,
}

/// The reason no endpoint was selected.
#[derive(Debug)]
pub enum SelectionError {
    /// The endpoint picker rejected the request.
    PickerRefused {
        /// The status that the picker returned.
        status: StatusCode,
        /// The picker's response body for the client.
        body: Bytes,
    },
    /// The endpoint picker did not return a usable response.
    PickerUnavailable,
    /// The backend has no endpoints.
    NoEndpoints,
}

impl Preference<'_> {
    /// For a request that names no model, and whose outcome is not recorded.
    pub fn none() -> Self {
        Self { request: Request::default(), algorithm: &Algorithm::RoundRobin, hash: None, failed: &[] }
    }
}

impl InFlightGuard {
    /// Also holds the request's observation.
    #[must_use]
    pub fn with(self, observation: Observation) -> Self {
        Self { _observation: Some(observation), ..self }
    }
}

impl Upstream {
    /// Returns the endpoint at `address` if it still exists, and otherwise the next one for `request`.
    pub fn sticky_endpoint(&self, address: &str, request: Request<'_>, now_ms: u64) -> Option<&Endpoint> {
        let known = self.endpoints.iter().find(|endpoint| endpoint.authority == address);
        known.or_else(|| {
            let order = self.rank(&Preference { request, ..Preference::none() }, now_ms);
            order.first().map(|index| &self.endpoints[*index])
        })
    }

    /// Returns the next endpoint, for a request whose outcome is not recorded.
    pub fn next_endpoint(&self, now_ms: u64) -> Option<&Endpoint> {
        // No endpoint has an empty address, so the load balancer chooses.
        self.sticky_endpoint("", Request::default(), now_ms)
    }

    /// Orders the endpoints by what this node has seen of them.
    fn rank(&self, preference: &Preference<'_>, now_ms: u64) -> Order {
        if self.endpoints.len() == 1 {
            return Order::from([0]);
        }
        // The load balancer breaks ties with this number. Counting it up gives round robin.
        let tie_breaker = match preference.algorithm {
            Algorithm::Random => rand::random(),
            // Retries take no turn, so that they do not skew the round robin.
            _ if !preference.failed.is_empty() => rand::random(),
            Algorithm::Conversation
            | Algorithm::LeastRequest
            | Algorithm::RoundRobin
            | Algorithm::ConsistentHash(_) => self.next_tie_breaker.fetch_add(1, Ordering::Relaxed),
        };
        order(&mut self.targets(preference, now_ms), tie_breaker)
    }

    fn targets(&self, preference: &Preference<'_>, now_ms: u64) -> SmallVec<Target, 8> {
        let Preference { request, algorithm, hash, failed } = preference;
        let uses_load = matches!(algorithm, Algorithm::Conversation | Algorithm::LeastRequest);
        let target = |endpoint: &Endpoint| {
            let id = endpoint.monitor.id();
            let mut target = Target {
                // Endpoints that have just failed get the priority 1, which comes after 0.
                priority: failed.contains(&id).into(),
                distance: endpoint.distance as u8,
                weight: 1,
                readiness: endpoint.readiness(request, now_ms),
                session_draw: hash.map(|hash| picker::session_draw(hash, id.to_le_bytes())),
                ..Target::default()
            };
            if uses_load {
                endpoint.monitor.with(|health, now_ms| {
                    target.load = u32::try_from(health.running()).map_or(f64::MAX, f64::from);
                    target.latency = health.recent_latency(request, now_ms);
                });
            }
            target
        };
        self.endpoints.iter().map(target).collect()
    }
}

/// Picks the best target, and those to try after it.
pub(crate) fn order(targets: &mut [Target], tie_breaker: u64) -> Order {
    let mut order = Order::new();
    while order.len() < MAX_ATTEMPTS
        && let Some(index) = picker::pick(targets, tie_breaker)
    {
        targets[index].tried = true;
        order.push(index);
    }
    order
}

impl<'u> EndpointSelection<'u> {
    /// Selects the endpoints for a request. `now_ms` must come from the clock with which pauses are recorded.
    pub async fn select(
        upstream: &'u Upstream,
        now_ms: u64,
        mut request: UpstreamRequest<'_>,
    ) -> Result<Self, SelectionError> {
        let Some(pool) = &upstream.pool else {
            return Self::in_order(upstream, &upstream.rank(&request.preference, now_ms));
        };
        let Some((picker, failure_mode)) = &pool.picker else {
            return Self::by_load(upstream, pool, &request, now_ms);
        };
        // Boxed, so that this large future does not increase the size of the many requests that use no picker.
        match Box::pin(Self::by_picker(upstream, picker, now_ms, &mut request)).await {
            Ok(selection) => Ok(selection),
            Err(PickError::Refused { status, body }) => Err(SelectionError::PickerRefused { status, body }),
            Err(PickError::Unavailable(reason)) => {
                tracing::warn!(why = %reason, "the endpoint picker failed");
                match failure_mode {
                    PickerFailureMode::FailOpen => Self::by_load(upstream, pool, &request, now_ms),
                    PickerFailureMode::FailClose => Err(SelectionError::PickerUnavailable),
                }
            }
        }
    }

    fn new(upstream: &'u Upstream, endpoints: Endpoints<'u>) -> Self {
        Self { endpoints, next: 0, upstream, guard: InFlightGuard::default() }
    }

    fn in_order(upstream: &'u Upstream, order: &[usize]) -> Result<Self, SelectionError> {
        if order.is_empty() {
            return Err(SelectionError::NoEndpoints);
        }
        Ok(Self::new(
            upstream,
            order.iter().map(|index| Cow::Borrowed(&upstream.endpoints[*index])).collect(),
        ))
    }

    /// Ranks a pool's endpoints by the load that their servers report.
    fn by_load(
        upstream: &'u Upstream,
        pool: &PoolHandle,
        UpstreamRequest { preference, body, .. }: &UpstreamRequest<'_>,
        now_ms: u64,
    ) -> Result<Self, SelectionError> {
        Self::in_order(upstream, &pool.rank(body, &mut upstream.targets(preference, now_ms)))
    }

    /// Asks the endpoint picker, and applies its changes to the request's headers and body.
    async fn by_picker(
        upstream: &'u Upstream,
        picker: &Picker,
        now_ms: u64,
        request: &mut UpstreamRequest<'_>,
    ) -> Result<Self, PickError> {
        let UpstreamRequest { preference, method, path, .. } = *request;
        let headers = &mut *request.headers;
        let body = &mut *request.body;
        // The picker knows the pods best, so exclude only those that this node avoids for their faults.
        let is_usable = |endpoint: &&Endpoint| {
            let readiness = endpoint.readiness(&preference.request, now_ms);
            matches!(readiness, Readiness::Ready | Readiness::Suspect | Readiness::Paused)
        };
        let usable: Vec<&Endpoint> = upstream.endpoints.iter().filter(is_usable).collect();
        let has_failing = !usable.is_empty() && usable.len() < upstream.endpoints.len();
        // Without a subset, the picker chooses among all endpoints. That is also so if all are failing.
        let subset =
            has_failing.then(|| usable.iter().map(|endpoint| endpoint.authority.to_string()).collect());
        let pick_request = PickRequest { method, path, headers: &*headers, body: &*body, subset };
        let PickResult { addresses, set, remove, body: changed, picker_stream } =
            picker.pick(&pick_request).await?;
        for name in &remove {
            headers.remove(name);
        }
        for (name, value) in set {
            headers.insert(name, value);
        }
        if let Some(changed) = changed {
            *body = changed.into();
        }
        let endpoints: SmallVec<_, _> =
            addresses.iter().filter_map(|address| upstream.endpoint_at(address)).collect();
        if endpoints.is_empty() {
            let addresses = addresses.join(",");
            return Err(PickError::Unavailable(format!("the picker returned invalid address {addresses}")));
        }
        let mut selection = Self::new(upstream, endpoints);
        selection.guard.picker_stream = Some(picker_stream);
        Ok(selection)
    }

    /// The number of endpoints that have not been tried.
    pub fn remaining(&self) -> usize {
        self.endpoints.len() - self.next
    }

    /// Reports that `endpoint` responded, and returns the guard to hold until the response ends.
    pub fn record_response<B>(&mut self, endpoint: &Endpoint, response: &Response<B>) -> InFlightGuard {
        if let Some(picker_stream) = &self.guard.picker_stream {
            picker_stream.report_served(endpoint.authority.as_str(), response.status(), response.headers());
        }
        std::mem::take(&mut self.guard)
    }
}

impl<'u> Iterator for EndpointSelection<'u> {
    type Item = Cow<'u, Endpoint>;

    /// Returns the next endpoint and counts the request as in flight there.
    fn next(&mut self) -> Option<Cow<'u, Endpoint>> {
        let endpoint = self.endpoints.get(self.next)?.clone();
        self.next += 1;
        if let Some(pool) = &self.upstream.pool {
            let index =
                self.upstream.endpoints.iter().position(|known| known.authority == endpoint.authority);
            self.guard.load = index.and_then(|index| pool.track_request(index));
        }
        Some(endpoint)
    }
}
