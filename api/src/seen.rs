//! What the gateway learns from an answer while it passes.

use crate::bound::media::Likely;
use crate::canonical::Usage;
use crate::error::ApiError;
use crate::modalities::Modalities;
use crate::searches::{self, Searched};
use crate::terms::{Terms, Word};

/// What passed so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "answers to separate questions, not one state")]
pub struct Seen {
    /// Tokens are only counted, and nothing is spent.
    pub free: bool,
    /// The last figures from the provider.
    pub usage: Option<Usage>,
    /// The parts of them that are sound and images: billed apart from text.
    pub modalities: Modalities,
    /// What it comes to where nobody counts tokens and bytes do not tell: sound and images.
    pub likely: Option<Likely>,
    /// What the provider searched for: billed apart from tokens.
    pub searched: Searched,
    /// The model that the provider says answered.
    pub response_model: Option<String>,
    /// What the provider says it bills by beside the model. None: it does not say, and what was asked for counts.
    pub terms: Option<Terms>,
    /// The name under which a later request may go on from this answer.
    pub response_id: Option<String>,
    /// The provider has answered, and works on: nobody will say here what it comes to.
    pub works_on: bool,
    /// Bytes of generated text, reasoning and tool arguments that passed, decoded.
    pub output_bytes: u64,
    /// Events that carried some.
    pub output_events: u64,
    /// The first output was of a kind that `output_events` does not count: audio, an image, or a tool call.
    pub has_other_output: bool,
    /// The provider has said why it ended: only figures and the stream's end may follow.
    pub written: bool,
    /// The protocol's terminal event, or a whole unstreamed body, was seen.
    pub complete: bool,
    /// The upstream itself said `error` inside the stream.
    pub failed: bool,
    /// What it said then, the first time.
    pub failure: Option<Box<ApiError>>,
}

impl Seen {
    /// Whether the stream has carried more than its opening events and keep-alives.
    pub const fn has_output(&self) -> bool {
        self.output_events > 0 || self.has_other_output
    }

    /// An event, or a whole body, carried `bytes` of output.
    pub(crate) fn count(&mut self, bytes: u64) {
        self.output_bytes += bytes;
        self.output_events += u64::from(bytes > 0);
    }

    /// An event that could not be read counts as output as a whole, so that no one gets past the meter by oddity.
    pub(crate) fn count_unread(&mut self, data: &[u8]) {
        self.count(data.len() as u64);
    }

    /// The upstream said that it failed.
    pub(crate) fn fail(&mut self, error: impl FnOnce() -> ApiError) {
        self.failed = true;
        self.failure.get_or_insert_with(|| Box::new(error()));
    }

    /// OpenAI says so in each chunk. The last one counts: the first may repeat what was asked for.
    pub(crate) fn served_at(&mut self, tier: Option<Word>) {
        if let Some(tier) = tier {
            self.terms = Some(Terms { tier, ..Terms::default() });
        }
    }

    pub(crate) fn answered_by(&mut self, model: &str) {
        if self.response_model.is_none() && !model.is_empty() {
            self.response_model = Some(model.to_owned());
            self.searched.billed.web += u64::from(searches::always(model));
        }
    }
}
