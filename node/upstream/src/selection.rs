//! Selects the endpoints of a backend for a request. A plain backend uses the next healthy endpoint. A pool uses the
//! choice of its endpoint picker, or this node's load-based ranking. Selection runs after the request is translated to
//! the upstream's dialect.
//!
//! A *pool* is a backend of interchangeable model servers. Its *endpoint picker* is an external service that chooses
//! among them.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use smallvec::SmallVec;
use tollgate_api::edit::Segments;
use tollgate_crds::PickerFailureMode;

use super::breaker::Health;
use super::pool::picker::{PickError, PickRequest, PickResult, Picker, PickerStream};
use super::pool::{LoadGuard, PoolHandle};
use super::{Endpoint, Upstream};

/// Endpoints to try, in order.
pub struct EndpointSelection<'u> {
    endpoints: SmallVec<[Cow<'u, Endpoint>; 3]>,
    next: usize,
    upstream: &'u Upstream,
    guard: InFlightGuard,
}

/// Counts a request as in flight, locally and at the endpoint picker. Hold it until the response ends.
#[derive(Default)]
pub struct InFlightGuard {
    load: Option<LoadGuard>,
    picker_stream: Option<PickerStream>,
}

/// The request to send upstream. An endpoint picker may change its headers and body.
pub struct UpstreamRequest<'a> {
    /// The requested model, or an empty string for plain HTTP.
    pub model: &'a str,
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

impl<'u> EndpointSelection<'u> {
    /// Selects the endpoints for a request. `now_ms` is on the circuit breakers' clock.
    pub async fn select(
        upstream: &'u Upstream,
        now_ms: u64,
        mut request: UpstreamRequest<'_>,
    ) -> Result<Self, SelectionError> {
        let Some(pool) = &upstream.pool else {
            let next = upstream
                .healthy_endpoint(request.model, now_ms)
                .or_else(|| upstream.any_endpoint())
                .ok_or(SelectionError::NoEndpoints)?;
            return Ok(Self::new(upstream, SmallVec::from_iter([Cow::Borrowed(next)])));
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

    fn new(upstream: &'u Upstream, endpoints: SmallVec<[Cow<'u, Endpoint>; 3]>) -> Self {
        Self { endpoints, next: 0, upstream, guard: InFlightGuard::default() }
    }

    /// Ranks a pool's endpoints by this node's view of their load. Endpoints whose circuit breaker is open are left
    /// out, unless no endpoint is healthy.
    fn by_load(
        upstream: &'u Upstream,
        pool: &PoolHandle,
        UpstreamRequest { model, body, .. }: &UpstreamRequest<'_>,
        now_ms: u64,
    ) -> Result<Self, SelectionError> {
        let endpoints = &upstream.endpoints;
        let health = |index: usize| endpoints[index].breaker.check_model(model, now_ms);
        // The closure returns an endpoint's distance from this node, or `None` to exclude it.
        let mut order = pool.rank(body, |index| {
            matches!(health(index), Health::Closed | Health::Suspect).then_some(endpoints[index].distance)
        });
        // A half-open breaker lets one request through as a probe. `probe_model` claims that probe.
        let is_due = |index: &usize| {
            health(*index) == Health::HalfOpen && endpoints[*index].breaker.probe_model(model, now_ms)
        };
        if let Some(due) = (0..endpoints.len()).find(is_due) {
            order.insert(0, due); // Probe this endpoint first. The others are fallbacks.
        }
        if order.is_empty() {
            // No endpoint is healthy. Try them anyway, because the request would otherwise certainly fail.
            order = pool.rank(body, |index| Some(endpoints[index].distance));
        }
        if order.is_empty() {
            return Err(SelectionError::NoEndpoints);
        }
        Ok(Self::new(upstream, order.iter().map(|index| Cow::Borrowed(&endpoints[*index])).collect()))
    }

    /// Asks the endpoint picker, and applies its changes to the request's headers and body.
    async fn by_picker(
        upstream: &'u Upstream,
        picker: &Picker,
        now_ms: u64,
        request: &mut UpstreamRequest<'_>,
    ) -> Result<Self, PickError> {
        let UpstreamRequest { model, method, path, .. } = *request;
        let headers = &mut *request.headers;
        let body = &mut *request.body;
        // The picker knows the pods best, so exclude only those whose breaker is open on this node.
        let is_usable = |endpoint: &&Endpoint| endpoint.breaker.check_model(model, now_ms) != Health::Open;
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
        let endpoints: SmallVec<_> =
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
