//! The client of a connection, and the first pipeline steps of each of its turns.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use tollgate_api::endpoint::Dialect;
use tollgate_config::ActiveConfig;
use tollgate_crds::Protocol;
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::ext_auth::CheckedRequest;

use crate::call::plan::Plan;
use crate::call::{Call, Ingress};
use crate::gateway::Gateway;
use crate::refusal::Refusal;
use crate::{authenticate, route};

/// What a connection keeps of its handshake.
pub(super) struct Client {
    pub(super) gateway: Arc<Gateway>,
    /// It still has the client's credentials, so that each turn can be authenticated.
    pub(super) handshake: Call,
    pub(super) peer: SocketAddr,
}

impl Client {
    /// The context of one turn, which is recorded like a request of its own.
    pub(super) fn context(&self, operation: &'static str) -> RequestContext {
        let mut request = Request::new(()); // A GET, like the handshake.
        *request.uri_mut() = self.handshake.uri.clone();
        let mut context = RequestContext::new(&self.gateway.telemetry, &request, self.peer, Dialect::OpenAi);
        (context.operation, context.streamed) = (operation, true);
        context
    }

    /// Checks that some model route accepts the client.
    pub(super) async fn authenticate(&self, context: &mut RequestContext) -> Result<(), Refusal> {
        let Call { method, host, uri, headers, body, source, inbound_port, .. } = &self.handshake;
        let (path, is_tls) = (
            uri.path_and_query().map_or("/", |path| path.as_str()),
            inbound_port.protocol == Protocol::Https,
        );
        let checked = CheckedRequest { method, host, path, headers, body, source: *source, is_tls };
        let config = self.gateway.config.latest();
        let identity =
            authenticate::authenticate_for_listener(self.ingress(&config), (headers, uri), Some(checked));
        context.consumer = identity.await?.map(|record| Consumer::Authenticated(record.consumer));
        Ok(())
    }

    /// Accepts, authenticates and routes a turn, whose `body` is a Responses request.
    pub(super) async fn plan(
        &self,
        body: Bytes,
        context: &mut RequestContext,
    ) -> Result<(Plan, Call), Refusal> {
        let config = self.gateway.config.latest();
        let ingress = self.ingress(&config);
        let mut call = self.handshake.turn(ingress, body, context)?;
        if context.span.is_none() {
            context.span = self.gateway.telemetry.begin_span(&mut call.headers);
        }
        let caller = authenticate::caller(&self.gateway, &config, &mut call, context).await?;
        let (plan, _) = route::plan(ingress, caller, &mut call, context).await?;
        Ok((plan, call))
    }

    fn ingress<'a>(&'a self, config: &'a Arc<ActiveConfig>) -> Ingress<'a> {
        let listener = config.snapshot.find_listener(self.handshake.inbound_port, &self.handshake.host);
        Ingress { gateway: &self.gateway, config, listener }
    }
}
