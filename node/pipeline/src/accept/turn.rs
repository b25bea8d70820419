//! Accepts one turn of a WebSocket connection as a model call. The handshake supplies everything but the body.

use bytes::Bytes;
use http::Method;
use tollgate_api::endpoint::Endpoint;
use tollgate_telemetry::context::RequestContext;

use super::{peek, set_model};
use crate::body_memory::MemoryFull;
use crate::call::kind::Kind;
use crate::call::{Call, Ingress, max_body_bytes};
use crate::refusal::Refusal;

impl Call {
    /// Returns the Responses request with this handshake's headers and `body`.
    pub(crate) fn turn(
        &self,
        Ingress { gateway, config, listener }: Ingress<'_>,
        body: Bytes,
        context: &mut RequestContext,
    ) -> Result<Self, Refusal> {
        context.request_bytes = body.len();
        let limit = max_body_bytes(gateway, config, listener);
        if body.len() > limit {
            return Err(Refusal::TooLarge { limit });
        }
        let mut permit = gateway.limits.body_memory.empty_permit();
        permit.grow(body.len()).map_err(|MemoryFull { limit }| Refusal::BodyMemoryFull { limit })?;
        let (json_request, ()) = http::Request::new(()).into_parts();
        let peek = peek(Endpoint::Responses, None, &json_request, &body)?;
        context.original_model.clone_from(&peek.model);
        let (kind, method) = (Kind::Model(Endpoint::Responses), Method::POST);
        let mut turn =
            Self { kind, method, listener, body, peek, _permit: permit, ..self.without_body(gateway) };
        set_model(&mut turn.headers, &turn.peek.model)?;
        Ok(turn)
    }
}
