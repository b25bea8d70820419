//! Turns the route table into an axum router, and applies what all routes share: authentication, roles, concurrency
//! limits and the audit log.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::rejection::RawPathParamsRejection;
use axum::extract::{RawPathParams, Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use http::{Method, StatusCode, Uri, header};
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources;
use tower_service::Service as _;

use super::admin_request::{AdminRequest, RequestBody};
use super::limits::run_blocking;
use super::port::Link;
use super::principal::{self, Principal};
use super::reply::Reply as _;
use super::route::{Access, Kind, Route};
use super::routes::ROUTES;
use super::{Admin, audit, console};

/// Covers reading the request and up to four requests to the OpenID provider.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(30);

type PathParameters = Result<RawPathParams, RawPathParamsRejection>;

pub(super) fn new(admin: Arc<Admin>) -> Router {
    of(&ROUTES).fallback(unmatched).method_not_allowed_fallback(unmatched).with_state(admin)
}

pub(super) fn of(routes: &'static [Route]) -> Router<Arc<Admin>> {
    routes.iter().fold(Router::new(), |router, route| {
        let method = MethodFilter::try_from(route.method.clone()).expect("routes use standard methods");
        let handler = move |State(admin): State<Arc<Admin>>, path: PathParameters, request: Request| async move {
            dispatch(admin, route, path, request).await.unwrap_or_else(ApiError::into_response)
        };
        router.route(route.path, on(method, handler))
    })
}

/// Responds to one request from the client at `peer`.
pub(super) async fn respond(
    mut router: Router,
    mut request: Request<Incoming>,
    peer: SocketAddr,
    link: Link,
) -> Response {
    if let Err(error) = link.admit(&mut request) {
        return error.into_response();
    }
    if let Some(file) = console::file(&request) {
        return file;
    }
    if let Some(uri) = without_empty_segments(request.uri()) {
        *request.uri_mut() = uri;
    }
    request.extensions_mut().insert(peer);
    // The router's error type is `Infallible`.
    let Ok(response) = router.call(request).await;
    response
}

/// Resource paths may have trailing or repeated slashes, such as an empty namespace.
fn without_empty_segments(uri: &Uri) -> Option<Uri> {
    let rest = uri.path().strip_prefix(resources::PATH)?.strip_prefix('/')?;
    let segments: Vec<&str> = std::iter::once(resources::PATH)
        .chain(rest.split('/').filter(|segment| !segment.is_empty()))
        .collect();
    let mut parts = uri.clone().into_parts();
    parts.path_and_query =
        Some(format!("{}?{}", segments.join("/"), uri.query().unwrap_or_default()).parse().ok()?);
    Uri::from_parts(parts).ok()
}

async fn dispatch(
    admin: Arc<Admin>,
    route: &'static Route,
    path: PathParameters,
    request: Request,
) -> Result<Response, ApiError> {
    let principal = authorize(&admin, route, &request)?;
    let mut request = admin_request(Arc::clone(&admin), principal, path, request)?;

    let limit = match route.kind {
        Kind::Probe | Kind::SelfLimited => return Ok((route.handler)(request).await),
        Kind::SignIn => {
            let _permit = admin
                .limits
                .sign_ins
                .try_acquire()
                .map_err(|_| ApiError::unavailable("too many concurrent sign-ins"))?;
            let response = tokio::time::timeout(SIGN_IN_TIMEOUT, (route.handler)(request)).await;
            return response.map_err(|_| ApiError::unavailable("the sign-in timed out"));
        }
        Kind::Standard => &admin.limits.requests,
        Kind::LedgerQuery => &admin.limits.queries,
    };
    request
        .body
        .receive_start()
        .await
        .map_err(|reason| ApiError::new(StatusCode::REQUEST_TIMEOUT, reason))?;
    let permits = limit.acquire(&request.principal).await;

    let runtime = Handle::current();
    // Handlers may block for seconds.
    run_blocking(permits, move || {
        let uri = request.uri.clone();
        let operator = request.operator.clone();
        let response = runtime.block_on((route.handler)(request));
        if route.is_audited && response.status().is_success() {
            audit::record_operation(&admin, uri.path(), operator);
        }
        response
    })
    .await
}

fn authorize(admin: &Admin, route: &Route, request: &Request) -> Result<Principal, ApiError> {
    if route.access == Access::Public {
        return Ok(Principal::unauthenticated());
    }
    let principal = principal::authenticate(admin, request)?;

    let role = principal.grant.role;
    let allowed = route.access.roles();
    if !allowed.contains(&role) {
        let allowed: Vec<String> = allowed.iter().map(ToString::to_string).collect();
        let method = &route.method;
        let path = route.path;
        let allowed = allowed.join(" or ");
        return Err(ApiError::forbidden(format!(
            "{method} {path} needs the role {allowed}, and yours is {role}"
        )));
    }
    Ok(principal)
}

fn admin_request(
    admin: Arc<Admin>,
    principal: Principal,
    path: PathParameters,
    request: Request,
) -> Result<AdminRequest, ApiError> {
    let path = path.map_err(|rejection| ApiError::bad_request(rejection.body_text()))?;
    let (parts, stream) = request.into_parts();
    let content_type = parts.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type =
        content_type.unwrap_or_default().split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let peer = parts.extensions.get::<SocketAddr>().expect("`respond` adds the client's address").ip();
    let client = admin.gateway.reverse_proxy.address_detection.client(peer, &parts.headers).unwrap_or(peer);
    let body = RequestBody::new(media_type, stream, admin.gateway.limits.client_timeout);
    Ok(AdminRequest {
        admin,
        operator: audit::operator(&principal, &parts.headers, client),
        client,
        principal,
        headers: parts.headers,
        path: path.iter().map(|(_, value)| value.to_owned()).collect(),
        uri: parts.uri,
        body,
    })
}

/// For backward compatibility, the status depends on the method and not on whether the path exists.
async fn unmatched(State(admin): State<Arc<Admin>>, request: Request) -> Response {
    let method = request.method();
    let path = request.uri().path();
    let is_lookup = matches!(*method, Method::GET | Method::HEAD)
        || (method == Method::DELETE && path.starts_with(resources::PATH));
    let status = if is_lookup { StatusCode::NOT_FOUND } else { StatusCode::METHOD_NOT_ALLOWED };
    let error =
        ApiError::new(status, format!("unknown operation {method} {path}; GET / lists all operations"));
    // A caller who cannot authenticate gets that error instead.
    principal::authenticate(&admin, &request).err().unwrap_or(error).into_response()
}
