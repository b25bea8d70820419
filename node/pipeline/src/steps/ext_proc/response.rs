//! Shows the parts of a response to a processor. The relay step reads the body, and decides which of these to call.

use bytes::Bytes;
use hyper::body::SizeHint;
use tollgate_crds::{BodyMode, DirectionMode};
use tollgate_upstream::ext_proc::messages::{HttpBody, HttpHeaders, Request};

use super::Session;
use super::head::Head;
use crate::refusal::Refusal;

impl Session {
    pub(crate) fn wants_response(&self) -> bool {
        self.mode.response != DirectionMode::default()
    }

    /// How the processor wants the body. Its reply to the headers can change that.
    pub(crate) const fn response_body_mode(&self) -> BodyMode {
        self.mode.response.body
    }

    /// Lets the processor change the headers. Returns a body if it replaces the whole response.
    pub(crate) async fn pass_response_headers(
        &mut self,
        head: &mut Head,
        body_size: SizeHint,
    ) -> Result<Option<Bytes>, Refusal> {
        if !self.mode.response.sends_headers {
            return Ok(None);
        }
        let headers = HttpHeaders { end_of_stream: body_size.exact() == Some(0), ..head.to_message() };
        let Some(reply) = self.exchange(Request::ResponseHeaders(headers)).await? else { return Ok(None) };
        self.change(head, &reply.headers)?;
        if !reply.is_final {
            return Ok(None);
        }
        self.mode.response.body = BodyMode::None;
        Ok(reply.body)
    }

    /// Returns the whole body as the processor has changed it. It may change the headers too.
    pub(crate) async fn pass_response_body(
        &mut self,
        head: &mut Head,
        body: Bytes,
    ) -> Result<Bytes, Refusal> {
        let message = HttpBody { body: body.clone(), end_of_stream: true };
        let Some(reply) = self.exchange(Request::ResponseBody(message)).await? else { return Ok(body) };
        Ok(self.change_buffered(head, reply)?.unwrap_or(body))
    }

    /// Returns one chunk of a streamed body as the processor has changed it.
    pub(crate) async fn pass_response_chunk(&mut self, chunk: HttpBody) -> Result<Bytes, Refusal> {
        // The processor has ended its stream, or has failed open.
        if self.mode.response.body == BodyMode::None {
            return Ok(chunk.body);
        }
        let reply = self.exchange(Request::ResponseBody(chunk.clone())).await?;
        Ok(reply.and_then(|reply| reply.body).unwrap_or(chunk.body))
    }
}
