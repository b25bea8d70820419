//! One entry of the route table.

use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::{Method, StatusCode};
use tollgate_crds::Role;

use super::admin_request::AdminRequest;
use super::params::Parameter;
use super::reply::{Content, Reply};

/// One operation: a method on a path.
pub(super) struct Route {
    /// The `operationId`, after which generated clients name their methods.
    pub(super) name: &'static str,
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
    pub(super) handler: Box<dyn Fn(AdminRequest) -> BoxFuture<'static, Response> + Send + Sync>,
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
    /// Starts like `Probe`. The handler acquires its permits, and moves to a blocking thread, by itself.
    SelfLimited,
}

impl Route {
    /// The response schemas come from the handler's return type.
    pub(super) fn new<R: Reply + 'static, F: Future<Output = R> + Send + 'static>(
        name: &'static str,
        method: Method,
        path: &'static str,
        access: Access,
        handler: fn(AdminRequest) -> F,
        summary: &'static str,
    ) -> Self {
        Self {
            name,
            method,
            path,
            summary,
            access,
            kind: Kind::Standard,
            is_audited: false,
            query: Vec::new(),
            body: Vec::new(),
            responses: R::responses(),
            handler: Box::new(move |request| handler(request).map(R::into_response).boxed()),
        }
    }

    /// A route that the OpenAPI document does not have.
    pub(super) fn unlisted<R: Reply + 'static, F: Future<Output = R> + Send + 'static>(
        method: Method,
        path: &'static str,
        access: Access,
        handler: fn(AdminRequest) -> F,
    ) -> Self {
        Self::new("", method, path, access, handler, "")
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
