//! Authenticates and authorizes the client of a WebSocket connection.
//!
//! Each turn is handled like an HTTP request. A WebSocket message has only a body, so the turn takes its URL, headers
//! and credentials from the handshake, which `Client` keeps.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request};
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_config::ActiveConfig;
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::RequestContext;

use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, CallContent, Ingress};
use tollgate_pipeline::driver::{Authorized, ExternalCheck};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::gateway::Gateway;

/// What a connection keeps of its handshake.
pub(super) struct Client {
    pub(super) gateway: Arc<Gateway>,
    /// The handshake request. It keeps the client's credentials, so that each turn can be authenticated.
    pub(super) handshake: Call,
    pub(super) peer: SocketAddr,
}

impl Client {
    /// The context of one turn, which is recorded like a request of its own.
    pub(super) fn context(&self, operation: &'static str) -> RequestContext {
        let mut request = Request::new(()); // A GET, like the handshake.
        *request.uri_mut() = self.handshake.uri.clone();
        let mut context = RequestContext::new(&self.gateway.telemetry, &request, self.peer, Dialect::OpenAi);
        context.operation = operation;
        context.streamed = true;
        context.read_attributes(&self.handshake.headers);
        context.client = self.handshake.remote.address;
        context
    }

    /// Checks that some model route accepts the client.
    pub(super) async fn authenticate(&self, context: &mut RequestContext) -> Result<(), Refusal> {
        let config = self.gateway.config.latest();
        let identity = self.ingress(&config).authenticate(&self.handshake, ExternalCheck::Now);
        context.consumer = identity.await?.map(|record| Consumer::Authenticated(record.consumer));
        Ok(())
    }

    /// Authorizes a turn, whose `body` is a Responses request.
    pub(super) async fn authorize(
        &self,
        body: Bytes,
        context: &mut RequestContext,
    ) -> Result<Authorized, Refusal> {
        let config = self.gateway.config.latest();
        let ingress = self.ingress(&config);
        context.request_bytes = body.len();
        if body.len() > ingress.max_body_bytes() {
            return Err(Refusal::TooLarge { limit: ingress.max_body_bytes() });
        }

        let mut call = self.handshake.without_body().of_kind(Kind::Model(Endpoint::Responses));
        call.method = Method::POST;
        call.listener = ingress.listener;
        let peek = tollgate_api::peek::peek(Endpoint::Responses, &body).map_err(Refusal::Malformed)?;
        call.set_content(CallContent { body, peek })?;
        context.original_model.clone_from(&call.peek.written_model);
        context.span = self.gateway.telemetry.begin_span(&mut call.headers);
        ingress.authorize(call, context).await
    }

    /// The listener that would accept the handshake under `config`.
    pub(super) fn ingress<'a>(&'a self, config: &'a Arc<ActiveConfig>) -> Ingress<'a> {
        let listener = config.snapshot.find_listener(self.handshake.inbound_port, &self.handshake.host);
        Ingress { gateway: &self.gateway, config, listener }
    }
}
