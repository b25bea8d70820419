//! Which endpoint of a backend gets a request? The next one that is healthy; of a pool, whom its endpoint picker names, or the
//! one that is the best by what this node knows. Asked when the request is as the upstream will read it, whatever its client
//! speaks.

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

/// What lasts as long as the answer: who keeps count of what runs where is told so when it is dropped.
#[derive(Default)]
pub struct Seated {
    seat: Option<Seat>,
    conversation: Option<Conversation>,
}

/// A request, which a picker may change.
pub struct Letter<'a> {
    /// The model that it asks for; empty for plain HTTP.
    pub model: &'a str,
    /// GET, POST and so on.
    pub method: &'a http::Method,
    /// With its query.
    pub path: &'a str,
    /// Those that go upstream.
    pub headers: &'a mut HeaderMap,
    /// What it says.
    pub body: &'a mut Segments,
}

/// Why there is none.
#[derive(Debug)]
pub enum NoWay {
    /// Its endpoint picker says no.
    Refused {
        /// The picker's status.
        status: StatusCode,
        /// What it wants the client to read.
        body: Bytes,
    },
    /// It has one that says nothing.
    Silent,
    /// There is no endpoint.
    NoneReady,
}

impl<'u> Ways<'u> {
    /// Looks for them. `now_ms` is the breakers' time.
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
        // Boxed: most requests ask nobody, and are as large as the largest that they may wait for.
        match Box::pin(Self::by_picker(upstream, picker, now_ms, letter)).await {
            Ok(ways) => Ok(ways),
            Err(Unpicked::Refused { status, body }) => Err(NoWay::Refused { status, body }),
            Err(Unpicked::Silent(why)) => {
                tracing::warn!(%why, "an endpoint picker does not pick");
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
            order.insert(0, due); // One request finds out whether it is well again; the others stand behind it.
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
        // It knows its pods better than this node does, but for those that fail here.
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
            return Err(Unpicked::Silent(format!("it picked {}, which is no address", addresses.join(","))));
        }
        let mut ways = Self::new(upstream, endpoints);
        ways.seated.conversation = Some(conversation);
        Ok(ways)
    }

    /// How many are left when the next one was tried.
    pub fn left(&self) -> usize {
        self.endpoints.len() - self.next
    }

    /// The one that was tried last answers.
    pub fn answered<B>(&mut self, by: &Endpoint, response: &Response<B>) -> Seated {
        if let Some(conversation) = &self.seated.conversation {
            conversation.served(by.authority.as_str(), response.status(), response.headers());
        }
        std::mem::take(&mut self.seated)
    }
}

impl<'u> Iterator for Ways<'u> {
    type Item = Cow<'u, Endpoint>;

    /// The next one, which is about to get the request.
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
