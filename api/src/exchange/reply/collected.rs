//! Translates a buffered response after its whole body has arrived.
//!
//! A `Wire` is the format of one API's requests and responses.

use bytes::Bytes;

use super::ResponseContext;
use crate::canonical::{Block, Reply, Usage};
use crate::dialects::{self, embeddings, openai_responses};
use crate::error::{ApiError, Malformed};
use crate::exchange::counting::envelope;
use crate::exchange::unquote::Unquoter;
use crate::exchange::{forced_call, stop_sequences};
use crate::passthrough::unstreamed;
use crate::stats::ResponseStats;
use crate::wire::Wire;

impl ResponseContext {
    /// Translates a complete response body to the client's format.
    pub(super) fn translate(&self, body: &[u8], stats: &mut ResponseStats) -> Result<Bytes, Malformed> {
        if let Some(codec) = dialects::embeddings_codec(self.upstream) {
            return self.translate_embeddings(codec, body, stats);
        }
        // Only the token counting APIs have an envelope, which reads and writes the count.
        if let (Some(from), Some(to)) = (envelope(self.upstream), envelope(self.client)) {
            let message = "the upstream's token counting response contains no token count";
            let tokens = from.read(body).ok_or_else(|| Malformed::new(message))?;
            stats.complete = true;
            return Ok(Bytes::from((to.write)(tokens).to_string()));
        }
        let (Some(from), Some(to)) = (dialects::codec(self.upstream), dialects::codec(self.client)) else {
            return Err(Malformed::new("the upstream's response format cannot be translated"));
        };

        // This records the usage in `stats`, and any failure that the body reports.
        unstreamed::record(self.upstream, body, stats)?;
        if stats.failed {
            return Ok(Bytes::new()); // The client gets `stats.failure` instead.
        }
        let mut reply = (from.decode_reply)(body)?;
        if self.retained.expected_call.as_ref().is_some_and(|call| call.is_missing_in(&reply)) {
            stats.fail(forced_call::missing_call);
            return Ok(Bytes::new());
        }
        let sequences = &self.retained.stop_sequences;
        if self.is_forwarded() && sequences.is_empty() {
            return Ok(Bytes::copy_from_slice(body)); // It only had to be validated.
        }
        if self.is_forwarded() {
            return Ok(stop_sequences::chat::apply(sequences, body));
        }

        self.fill_in_defaults(&mut reply);
        self.undo_adaptations(&mut reply);
        stop_sequences::apply(sequences, &mut reply);
        if !self.retained.has_search {
            reply.blocks.retain(|block| !matches!(block, Block::Search(_)));
            reply.citations.clear();
        }
        // In a compaction, the client asked for a summary of the conversation.
        if self.retained.is_compaction {
            openai_responses::keep_summary(&mut reply);
            // The response of `/responses/compact` has no status field for a missing summary, so it becomes an error.
            if reply.blocks.is_empty() && self.client == Wire::Compact {
                stats.fail(|| ApiError::generation_failed("it wrote no complete summary"));
                return Ok(Bytes::new());
            }
        }
        Ok(Bytes::from((to.encode_reply)(&reply, &self.retained)))
    }

    /// Supplies the creation time, ID and model if the upstream did not report them.
    fn fill_in_defaults(&self, reply: &mut Reply) {
        if reply.created_s == 0 {
            reply.created_s = self.now_s;
        }
        if reply.id.is_empty() {
            reply.id.clone_from(&self.id);
        }
        if reply.model.is_empty() {
            reply.model.clone_from(&self.model);
        }
    }

    /// Undoes two adaptations of the request. Tools that were renamed for the upstream get their names back, and a text
    /// that had to be generated as a JSON string loses its quotes.
    fn undo_adaptations(&self, reply: &mut Reply) {
        let others = reply.other_choices.iter_mut().flat_map(|choice| &mut choice.blocks);
        for block in reply.blocks.iter_mut().chain(others) {
            if let Block::ToolCall { name, .. } = block {
                self.retained.restore_tool_name(name);
            } else if self.retained.is_text_quoted
                && let Block::Text(text) = block
            {
                Unquoter::default().decode(text);
            }
        }
    }

    /// Converts a response that was aggregated from the upstream's stream to the client's format.
    pub(super) fn translate_gathered(
        &self,
        body: Bytes,
        stats: &mut ResponseStats,
    ) -> Result<Bytes, Malformed> {
        if self.is_unchanged() || body.is_empty() {
            return Ok(body);
        }
        // The stream has already been metered, so only a failure counts.
        let mut repeated = ResponseStats::default();
        let translated = self.translate(&body, &mut repeated);
        if let Some(failure) = repeated.failure {
            stats.fail(|| *failure);
        }
        translated
    }

    /// Translates an embeddings response.
    fn translate_embeddings(
        &self,
        codec: &embeddings::Codec,
        body: &[u8],
        stats: &mut ResponseStats,
    ) -> Result<Bytes, Malformed> {
        let mut reply = (codec.decode_reply)(body)?;
        // Google does not scale all vectors to unit length. `Unscaled` means that the client wants them as they are.
        if self.upstream == Wire::GoogleEmbeddings && self.encoding != embeddings::Encoding::Unscaled {
            reply.vectors.iter_mut().for_each(embeddings::google::normalize);
        }
        reply.input_tokens = reply.input_tokens.or(self.input_tokens);
        let usage = |input| Usage { input, total: input, ..Usage::default() };
        stats.usage = reply.input_tokens.map(usage);
        stats.complete = true;
        embeddings::openai::encode_reply(&reply, self.encoding, &self.model).map(Bytes::from)
    }
}
