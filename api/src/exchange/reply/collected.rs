//! Translation of a response that has been read to its end.

use bytes::Bytes;

use super::Replies;
use crate::canonical::{Block, Usage};
use crate::dialects::embeddings;
use crate::error::Malformed;
use crate::exchange::counting::envelope;
use crate::passthrough::whole;
use crate::seen::Seen;

impl Replies {
    /// Translates a complete response body to the client's format.
    pub(super) fn translate(&self, body: &[u8], seen: &mut Seen) -> Result<Bytes, Malformed> {
        if let Some(codec) = self.upstream.embeddings() {
            return self.vectors(codec, body, seen);
        }
        if let (Some(from), Some(to)) = (envelope(self.upstream), envelope(self.client)) {
            let expected = "the upstream's token counting response contains no token count";
            let tokens = from.read(body).ok_or_else(|| Malformed::new(expected))?;
            seen.complete = true;
            return Ok(Bytes::from((to.write)(tokens).to_string()));
        }
        let (Some(from), Some(to)) = (self.upstream.codec(), self.client.codec()) else {
            return Err(Malformed::new("the upstream's response format cannot be translated"));
        };
        let mut reply = (from.decode_reply)(body)?;
        if reply.created_s == 0 {
            reply.created_s = self.now_s;
        }
        if reply.id.is_empty() {
            reply.id.clone_from(&self.id);
        }
        if reply.model.is_empty() {
            reply.model.clone_from(&self.model);
        }
        for block in &mut reply.blocks {
            if let Block::ToolCall { name, .. } = block {
                self.echo.call_by_own_name(name);
            }
        }
        whole::note(self.upstream, body, seen)?;
        Ok(Bytes::from((to.encode_reply)(&reply, &self.echo)))
    }

    /// Converts an aggregated response to the client's format.
    pub(super) fn gathered(&self, body: Bytes) -> Result<Bytes, Malformed> {
        // The stream has already been metered, so these stats are discarded.
        if self.client == self.upstream { Ok(body) } else { self.translate(&body, &mut Seen::default()) }
    }

    /// Translates an embeddings response.
    fn vectors(&self, codec: &embeddings::Codec, body: &[u8], seen: &mut Seen) -> Result<Bytes, Malformed> {
        let mut reply = (codec.decode_reply)(body)?;
        reply.input_tokens = reply.input_tokens.or(self.input_tokens);
        let usage = |input| Usage { input, total: input, ..Usage::default() };
        seen.usage = reply.input_tokens.map(usage);
        seen.complete = true;
        embeddings::openai::encode_reply(&reply, self.encoding, &self.model).map(Bytes::from)
    }
}
