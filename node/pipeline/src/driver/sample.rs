//! Builds a `Call` for a short chat request that did not arrive at a listener. Dry runs and the console use it to pass
//! a made-up request through the pipeline.

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Uri};
use serde_json::json;
use tollgate_api::endpoint::Endpoint;
use tollgate_crds::InboundPort;

use crate::call::client::{Remote, RequestOrigin};
use crate::call::kind::Kind;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// What distinguishes one sample request from another.
pub struct Sample {
    pub model: String,
    /// The user's message.
    pub prompt: String,
    /// In lower case and without a port.
    pub host: String,
    pub headers: HeaderMap,
    pub source: IpAddr,
}

impl Sample {
    /// Returns the request as if it had arrived at `inbound_port`.
    pub fn accept(&self, ingress: Ingress<'_>, inbound_port: InboundPort) -> Result<Call, Refusal> {
        let body = json!({"model": self.model, "messages": [{"role": "user", "content": self.prompt}]});
        let body = Bytes::from(body.to_string());
        let peek = tollgate_api::peek::peek(Endpoint::ChatCompletions, &body).map_err(Refusal::Malformed)?;
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.method = Method::POST;
        parts.uri = Uri::from_static("/v1/chat/completions");
        parts.headers = self.headers.clone();
        let remote = Remote {
            address: self.source,
            peer: None,
            certificate: None,
            path_prefix: "",
            origin: RequestOrigin::Allowed,
        };
        let mut call = Call::from_parts(ingress, parts, remote, inbound_port);
        call.kind = Kind::Model(Endpoint::ChatCompletions);
        call.host.clone_from(&self.host);
        call.body = body;
        call.set_peek(peek)?;
        Ok(call)
    }
}
