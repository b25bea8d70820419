//! Selects the endpoints of a backend for a request. A plain backend uses the next healthy endpoint. A pool uses the
//! choice of its endpoint picker, or this node's load-based ranking. Selection runs after the request is translated to
//! the upstream's dialect.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode};
use smallvec::SmallVec;
use tollgate_api::edit::Segments;
use tollgate_crds::WhenSilent;

use super::breaker::Health;
use super::pool::picker::{Conversation, Picked, Picker, Question, Unpicked};
use super::pool::{Pooled, Seat};
use super::{Endpoint, Upstream};

/// Endpoints to try, in order.
pub struct Ways<'u> {
    endpoints: SmallVec<[Cow<'u, Endpoint>; 3]>,
    next: usize,
    upstream: &'u Upstream,
    seated: Seated,
}

/// Counts a request as in flight, locally and at the endpoint picker. Hold it until the response ends.
#[derive(Default)]
pub struct Seated {
    seat: Option<Seat>,
    conversation: Option<Conversation>,
}

/// The request to send upstream. An endpoint picker may change its headers and body.
pub struct Letter<'a> {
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
pub enum NoWay {
    /// The endpoint picker rejected the request.
    Refused {
        /// The status that the picker returned.
        status: StatusCode,
        /// The picker's response body for the client.
        body: Bytes,
    },
    /// The endpoint picker did not return a usable response.
    Silent,
    /// The backend has no endpoints.
    NoneReady,
}

impl<'u> Ways<'u> {
    /// Selects the endpoints for a request. `now_ms` is on the circuit breakers' clock.
    pub async fn find(upstream: &'u Upstream, now_ms: u64, letter: Letter<'_>) -> Result<Self, NoWay> {
        let Some(pool) = &upstream.pool else {
            let next =
                upstream.healthy(letter.model, now_ms).or_else(|| upstream.any()).ok_or(NoWay::NoneReady)?;
            return Ok(Self::new(upstream, SmallVec::from_iter([Cow::Borrowed(next)])));
        };
        let Some((picker, when_silent)) = &pool.picker else {
            return Self::by_load(upstream, pool, &letter, now_ms);
        };
        let Letter { model, method, path, headers, body } = letter;
        let letter = Letter { model, method, path, headers: &mut *headers, body: &mut *body };
        // Boxed, so that this large future does not increase the size of the many requests that use no picker.
        match Box::pin(Self::by_picker(upstream, picker, now_ms, letter)).await {
            Ok(ways) => Ok(ways),
            Err(Unpicked::Refused { status, body }) => Err(NoWay::Refused { status, body }),
            Err(Unpicked::Silent(why)) => {
                tracing::warn!(%why, "the endpoint picker failed");
                match when_silent {
                    WhenSilent::Pick => {
                        Self::by_load(upstream, pool, &Letter { model, method, path, headers, body }, now_ms)
                    }
                    WhenSilent::Refuse => Err(NoWay::Silent),
                }
            }
        }
    }

    fn new(upstream: &'u Upstream, endpoints: SmallVec<[Cow<'u, Endpoint>; 3]>) -> Self {
        Self { endpoints, next: 0, upstream, seated: Seated::default() }
    }

    fn by_load(
        upstream: &'u Upstream,
        pool: &Pooled,
        Letter { model, body, .. }: &Letter<'_>,
        now_ms: u64,
    ) -> Result<Self, NoWay> {
        let all = &upstream.endpoints;
        let health = |at: usize| all[at].breaker.check_model(model, now_ms);
        let mut order = pool.best(body, |at| {
            matches!(health(at), Health::Closed | Health::Doubted).then_some(all[at].distance)
        });
        let is_due =
            |at: &usize| health(*at) == Health::HalfOpen && all[*at].breaker.probe_model(model, now_ms);
        if let Some(due) = (0..all.len()).find(is_due) {
            order.insert(0, due); // Probe this endpoint first. The others are fallbacks.
        }
        if order.is_empty() {
            order = pool.best(body, |at| Some(all[at].distance));
        }
        if order.is_empty() {
            return Err(NoWay::NoneReady);
        }
        Ok(Self::new(upstream, order.iter().map(|at| Cow::Borrowed(&all[*at])).collect()))
    }

    async fn by_picker(
        upstream: &'u Upstream,
        picker: &Picker,
        now_ms: u64,
        letter: Letter<'_>,
    ) -> Result<Self, Unpicked> {
        let Letter { model, method, path, headers, body } = letter;
        // The picker knows the pods best, so exclude only those whose breaker is open on this node.
        let is_usable = |endpoint: &&Endpoint| endpoint.breaker.check_model(model, now_ms) != Health::Open;
        let usable: Vec<&Endpoint> = upstream.endpoints.iter().filter(is_usable).collect();
        let some_fail = !usable.is_empty() && usable.len() < upstream.endpoints.len();
        let among = some_fail.then(|| usable.iter().map(|one| one.authority.to_string()).collect());
        let question = Question { method, path, headers: &*headers, body: &*body, among };
        let Picked { addresses, set, remove, body: changed, conversation } = picker.pick(&question).await?;
        for name in &remove {
            headers.remove(name);
        }
        for (name, value) in set {
            headers.insert(name, value);
        }
        if let Some(changed) = changed {
            *body = changed.into();
        }
        let endpoints: SmallVec<_> = addresses.iter().filter_map(|address| upstream.at(address)).collect();
        if endpoints.is_empty() {
            return Err(Unpicked::Silent(format!(
                "the picker returned invalid address {}",
                addresses.join(",")
            )));
        }
        let mut ways = Self::new(upstream, endpoints);
        ways.seated.conversation = Some(conversation);
        Ok(ways)
    }

    /// The number of endpoints that have not been tried.
    pub fn left(&self) -> usize {
        self.endpoints.len() - self.next
    }

    /// Reports that `endpoint` responded, and returns the guard to hold until the response ends.
    pub fn answered<B>(&mut self, by: &Endpoint, response: &Response<B>) -> Seated {
        if let Some(conversation) = &self.seated.conversation {
            conversation.served(by.authority.as_str(), response.status(), response.headers());
        }
        std::mem::take(&mut self.seated)
    }
}

impl<'u> Iterator for Ways<'u> {
    type Item = Cow<'u, Endpoint>;

    /// Returns the next endpoint and counts the request as in flight there.
    fn next(&mut self) -> Option<Cow<'u, Endpoint>> {
        let endpoint = self.endpoints.get(self.next)?.clone();
        self.next += 1;
        if let Some(pool) = &self.upstream.pool {
            let place =
                self.upstream.endpoints.iter().position(|known| known.authority == endpoint.authority);
            self.seated.seat = place.and_then(|place| pool.sit(place));
        }
        Some(endpoint)
    }
}
