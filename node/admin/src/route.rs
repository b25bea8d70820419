//! One entry of the route table, and the request as its handler receives it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, StatusCode, Uri};
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tollgate_admin_types::error::ApiError;
use tollgate_crds::Role;

use super::Admin;
use super::principal::Principal;
use super::reply::{Content, Reply};

const MAX_JSON_BYTES: usize = 64 << 10;
/// A long body gets `--client-timeout` for each part of this size.
const PART_BYTES: usize = 4 << 20;

/// One operation: a method on a path.
pub(super) struct Route {
    pub(super) method: Method,
    /// With parameters in braces, as in `/v1/nodes/{id}/forget`.
    pub(super) path: &'static str,
    pub(super) summary: &'static str,
    pub(super) access: Access,
    pub(super) kind: Kind,
    /// Whether the router writes an audit record on success. Other routes that change state write their own record as
    /// part of the change.
    pub(super) is_audited: bool,
    pub(super) query: Vec<Parameter>,
    pub(super) body: Vec<Content>,
    pub(super) responses: Vec<(StatusCode, Content)>,
    pub(super) handler: Box<dyn Fn(Call) -> BoxFuture<'static, Response> + Send + Sync>,
}

/// Who may call a route. Where team admins or members may, the handler limits them to their scope.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Needs no credentials.
    Public,
    AllRoles,
    /// Every role that may change something.
    Writers,
    /// The roles that see everything.
    Readers,
    /// Admins and team admins.
    Managers,
    Admins,
}

/// Where a route's handler runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Runs at once on the admin thread, so it must not block.
    Probe,
    /// Like `Probe`, with a timeout and a concurrency limit, because it waits for the OpenID provider.
    SignIn,
    /// Runs on a blocking thread.
    Standard,
    /// Like `Standard`, with a separate concurrency limit.
    LedgerQuery,
}

/// A query parameter.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) values: Values,
    pub(super) is_required: bool,
}

/// The values that a query parameter accepts.
#[derive(Clone, Copy)]
pub(super) enum Values {
    Text,
    PositiveInteger,
    Boolean,
    OneOf(&'static [&'static str]),
    /// Any number of `PREFIX...=TEXT` pairs, with the parameter's name as the prefix.
    Prefixed,
}

/// A request that its route's `Access` allows.
pub(super) struct Call {
    pub(super) admin: Arc<Admin>,
    pub(super) principal: Principal,
    pub(super) headers: HeaderMap,
    /// The caller's name and address, for the audit log.
    pub(super) operator: String,
    /// The caller's address.
    pub(super) client: std::net::IpAddr,
    pub(super) uri: Uri,
    /// The decoded path parameters, in order.
    pub(super) path: Vec<String>,
    pub(super) body: RequestBody,
}

/// A request body that has not been read yet.
pub(super) struct RequestBody {
    /// In lower case, without parameters.
    pub(super) media_type: String,
    /// What has been read.
    received: Vec<u8>,
    rest: Body,
    /// How long the client may take for each part of the body.
    timeout: Duration,
}

/// Why a request body was not received.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    #[error("expected at most {max_bytes} bytes: length limit exceeded")]
    TooLarge { max_bytes: usize },
    #[error("the request body did not arrive within {timeout:?}")]
    TimedOut { timeout: Duration },
    #[error("cannot read the request body: {0}")]
    Read(#[source] axum::Error),
}

impl Route {
    /// The response schemas come from the handler's return type.
    pub(super) fn new<R: Reply + 'static, F: Future<Output = R> + Send + 'static>(
        method: Method,
        path: &'static str,
        access: Access,
        handler: fn(Call) -> F,
        summary: &'static str,
    ) -> Self {
        Self {
            method,
            path,
            summary,
            access,
            kind: Kind::Standard,
            is_audited: false,
            query: Vec::new(),
            body: Vec::new(),
            responses: R::responses(),
            handler: Box::new(move |call| handler(call).map(R::into_response).boxed()),
        }
    }

    pub(super) fn kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    pub(super) fn audited(self) -> Self {
        Self { is_audited: true, ..self }
    }

    pub(super) fn query(self, parameters: impl Into<Vec<Parameter>>) -> Self {
        Self { query: parameters.into(), ..self }
    }

    pub(super) fn body(self, contents: impl Into<Vec<Content>>) -> Self {
        Self { body: contents.into(), ..self }
    }
}

impl Access {
    pub(super) const fn roles(self) -> &'static [Role] {
        match self {
            Self::Public | Self::AllRoles => &[Role::Admin, Role::ReadOnly, Role::TeamAdmin, Role::Member],
            Self::Writers => &[Role::Admin, Role::TeamAdmin, Role::Member],
            Self::Readers => &[Role::Admin, Role::ReadOnly],
            Self::Managers => &[Role::Admin, Role::TeamAdmin],
            Self::Admins => &[Role::Admin],
        }
    }
}

impl Parameter {
    pub(super) const fn new(name: &'static str, values: Values, description: &'static str) -> Self {
        Self { name, description, values, is_required: false }
    }
}

impl RequestBody {
    pub(super) const fn new(media_type: String, body: Body, timeout: Duration) -> Self {
        Self { media_type, received: Vec::new(), rest: body, timeout }
    }

    /// Moves the body out of its request.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(String::new(), Body::empty(), self.timeout))
    }

    /// Receives as much as any JSON request has. This runs before the request gets a worker, so that a stalled client
    /// holds none.
    pub(super) async fn receive_start(&mut self) -> Result<(), BodyError> {
        self.receive_beyond(MAX_JSON_BYTES).await
    }

    pub(super) async fn bytes(mut self, max_bytes: usize) -> Result<Bytes, BodyError> {
        while self.received.len() <= max_bytes {
            let part_end = self.received.len().saturating_add(PART_BYTES).min(max_bytes);
            self.receive_beyond(part_end).await?;
            if self.received.len() <= part_end {
                return Ok(self.received.into());
            }
        }
        Err(BodyError::TooLarge { max_bytes })
    }

    /// Reads until the body ends or more than `length` bytes have arrived.
    async fn receive_beyond(&mut self, length: usize) -> Result<(), BodyError> {
        let deadline = tokio::time::Instant::now() + self.timeout;
        while self.received.len() <= length {
            let frame = tokio::time::timeout_at(deadline, self.rest.frame()).await;
            let Some(frame) = frame.map_err(|_| BodyError::TimedOut { timeout: self.timeout })? else {
                self.rest = Body::empty();
                break;
            };
            let frame = frame.map_err(BodyError::Read)?;
            self.received.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        }
        Ok(())
    }

    pub(super) async fn json<T: DeserializeOwned>(self) -> Result<T, ApiError> {
        let bytes = self.bytes(MAX_JSON_BYTES).await.map_err(ApiError::bad_request)?;
        serde_json::from_slice(&bytes)
            .map_err(|error| ApiError::bad_request(format!("invalid request body: {error}")))
    }
}
