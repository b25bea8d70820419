//! The calls that arrive at the client port, and that the admin thread answers: a key holder's search of their own
//! requests, and LiteLLM's management API.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tollgate_admin_types::error::{ApiError, ErrorResponse};
use tollgate_crds::KeyRecord;
use tower_service::Service as _;

use super::reply::{JSON, Reply as _, response};
use super::{Admin, litellm, own_requests, principal, router};

/// How long a search waits for its turn.
const SEARCH_WAIT: Duration = Duration::from_secs(5);

/// Hands such calls to the admin thread.
pub struct ClientCalls {
    admin: Arc<Admin>,
    runtime: Handle,
    /// `None` unless the operator has switched LiteLLM's API on.
    litellm: Option<Router>,
}

impl ClientCalls {
    pub(super) fn new(admin: Arc<Admin>, runtime: Handle) -> Self {
        let litellm =
            admin.serves_litellm.then(|| router::of(&litellm::ROUTES).with_state(Arc::clone(&admin)));
        Self { admin, runtime, litellm }
    }

    pub const fn serves_litellm(&self) -> bool {
        self.litellm.is_some()
    }

    /// Whether this is one of LiteLLM's management calls, and that API is on.
    pub fn is_litellm_call<B>(&self, request: &Request<B>) -> bool {
        let path = request.uri().path();
        self.serves_litellm()
            && litellm::ROUTES.iter().any(|route| route.path == path && route.method == request.method())
    }

    /// Whether the request has a bearer token of the admin API, which may be invalid.
    pub fn has_admin_token<B>(&self, request: &Request<B>) -> bool {
        principal::has_bearer_token(&self.admin, request.headers())
    }

    /// Responds to a management call. The client port accepts no cookie, and no caller without a token.
    pub async fn litellm(&self, mut request: Request<Incoming>, peer: SocketAddr) -> Response<Bytes> {
        let router = self.litellm.clone().filter(|_| self.has_admin_token(&request));
        request.headers_mut().remove(header::COOKIE);
        request.extensions_mut().insert(peer);
        let answer = self.run(async move {
            let Some(mut router) = router else {
                return ApiError::unauthorized("expected a token of the admin API as the bearer token")
                    .into_response();
            };
            let Ok(response) = router.call(request).await;
            response
        });
        let answer = answer.await;
        match serde_json::from_slice::<ErrorResponse>(answer.body()) {
            Ok(ErrorResponse { error }) if !answer.status().is_success() => {
                let (status, body) = litellm::render_error(&error);
                buffered(response(status, JSON, body.to_string())).await
            }
            Ok(_) | Err(_) => answer,
        }
    }

    /// Lists the requests of a key that the client port has authenticated.
    pub async fn own_requests(&self, key: KeyRecord, query: String) -> Response<Bytes> {
        let admin = Arc::clone(&self.admin);
        let search = async move {
            let turn = admin.limits.own_searches.acquire_as(Some(key.consumer.full_name.clone()));
            let Ok(permits) = tokio::time::timeout(SEARCH_WAIT, turn).await else {
                return ApiError::unavailable("too many searches are running; try again later")
                    .into_response();
            };
            let task = tokio::task::spawn_blocking(move || {
                let _permits = permits;
                own_requests::list(&admin, &key, &query).into_response()
            });
            task.await.unwrap_or_else(|_| internal_error())
        };
        self.run(search).await
    }

    async fn run(
        &self,
        call: impl Future<Output = axum::response::Response> + Send + 'static,
    ) -> Response<Bytes> {
        match self.runtime.spawn(async { buffered(call.await).await }).await {
            Ok(response) => response,
            Err(_) => buffered(internal_error()).await,
        }
    }
}

async fn buffered(response: axum::response::Response) -> Response<Bytes> {
    let (head, body) = response.into_parts();
    Response::from_parts(head, body.collect().await.expect("the body is in memory").to_bytes())
}

fn internal_error() -> axum::response::Response {
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal error; see the node's log").into_response()
}
