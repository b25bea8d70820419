//! The calls that the console makes for its user. They do not arrive at a listener, but pass the same steps with the
//! same credential as if the user had sent them to the client port.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Limited};
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::models::ListedModel;
use tollgate_config::ActiveConfig;
use tollgate_crds::InboundPort;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Ingress, MODEL_HEADER};
use tollgate_pipeline::driver::Sample;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_telemetry::context::RequestContext;

use crate::models;

/// The max size of a chat response, which the console reads whole.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// A request of the console's user, and where it counts as having arrived.
pub struct ConsoleCall {
    pub gateway: Arc<Gateway>,
    pub config: Arc<ActiveConfig>,
    pub port: InboundPort,
    /// The request: its host, headers, model and the user's address.
    pub sample: Sample,
}

impl ConsoleCall {
    /// The listener at which the request counts as having arrived.
    pub fn ingress(&self) -> Ingress<'_> {
        let Self { gateway, config, port, sample } = self;
        Ingress { gateway, config, listener: config.snapshot.find_listener(*port, &sample.host) }
    }

    /// What `GET /v1/models` would list. It is not logged.
    pub async fn models(&self) -> Result<Vec<ListedModel>, Refusal> {
        let mut call = self.accept()?.of_kind(Kind::Lookup).without_body();
        let mut context = self.context();
        call.headers.remove(MODEL_HEADER);
        let models = models::list(self.ingress(), call, &mut context).await;
        context.discard();
        models
    }

    /// Sends the chat request. The body is `None` if the response broke off.
    pub async fn chat(&self) -> Response<Option<Bytes>> {
        let mut context = self.context();
        context.operation = Endpoint::ChatCompletions.operation();
        context.original_model.clone_from(&self.sample.model);

        let served = async {
            let authorized = self.ingress().authorize(self.accept()?, &mut context).await?;
            authorized.call_model(&mut context).await
        };
        let response = Box::pin(served).await;
        let response = response.unwrap_or_else(|refusal| {
            refusal.into_response(Dialect::OpenAi, &mut context).map(ResponseBody::from_bytes)
        });

        let (head, body) = context.finish(response).into_parts();
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.ok();
        Response::from_parts(head, body.map(http_body_util::Collected::to_bytes))
    }

    /// Turns the user's request into a call.
    fn accept(&self) -> Result<Call, Refusal> {
        let mut call = self.sample.accept(self.ingress(), self.port)?;
        // Unlike a dry run, this call must not pass a listener that requires a client certificate.
        // The certificate check is skipped for a call without a peer address, so one is set.
        call.remote.peer = Some(self.sample.source);
        Ok(call)
    }

    fn context(&self) -> RequestContext {
        let request = Request::post("/v1/chat/completions").body(()).expect("the path is valid");
        RequestContext::new(
            &self.gateway.telemetry,
            &request,
            SocketAddr::new(self.sample.source, 0),
            Dialect::OpenAi,
        )
    }
}
