//! Accepts the short chat request that a dry run stands for. No client has sent it.

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderMap, Method, Uri};
use serde_json::json;
use tollgate_api::endpoint::Endpoint;
use tollgate_crds::InboundPort;

use crate::accept::{peek, set_model};
use crate::call::kind::Kind;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;

/// What distinguishes one sample request from another.
pub struct Sample {
    pub model: String,
    /// In lower case and without a port.
    pub host: String,
    pub headers: HeaderMap,
    pub source: IpAddr,
}

impl Sample {
    /// Returns the request as if it had arrived at `inbound_port`.
    pub fn accept(&self, ingress: Ingress<'_>, inbound_port: InboundPort) -> Result<Call, Refusal> {
        let body = json!({"model": self.model, "messages": [{"role": "user", "content": "Hello!"}]});
        let (body, (json_request, ())) = (Bytes::from(body.to_string()), http::Request::new(()).into_parts());
        let peek = peek(Endpoint::ChatCompletions, None, &json_request, &body)?;
        let mut headers = self.headers.clone();
        set_model(&mut headers, &self.model)?;
        Ok(Call {
            kind: Kind::Model(Endpoint::ChatCompletions),
            method: Method::POST,
            headers,
            uri: Uri::from_static("/v1/chat/completions"),
            host: self.host.clone(),
            source: self.source,
            inbound_port,
            listener: ingress.listener,
            body,
            unread_body: None,
            peek,
            session_tokens: None,
            _permit: ingress.gateway.limits.body_memory.empty_permit(),
        })
    }
}
