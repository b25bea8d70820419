//! Bounds the tokens of a request's prompt: cheaply by its bytes, then with a tokenizer, then by asking the provider.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use tokio::sync::Mutex;
use tollgate_api::bound::{self, AudioLength, Bound, CacheScope, CountCache};
use tollgate_api::endpoint::Endpoint;
use tollgate_runtime::compute::Effort;

use crate::call::Call;
use crate::call::plan::Routed;
use crate::quota::Account;
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;

/// Larger bodies are tokenized on a compute thread, so that other requests are not delayed.
const MAX_INLINE_COUNT_BYTES: usize = 16 * 1024;
/// The token counts of texts that were seen before, per consumer.
static COUNTS: LazyLock<CountCache> = LazyLock::new(CountCache::default);
/// The assumed number of provider tokens per 1,000 tokens counted here, until the provider has reported a count. The
/// newest Claude models produce up to 50% more tokens than OpenAI's for the same text.
const DEFAULT_TOKENS_PER_1000: u64 = 1_500;
/// Anthropic calls its count an estimate, so a provider's count is increased by 2 %.
const PROVIDER_MARGIN_DIVISOR: u64 = 50;

/// The audio that a Realtime turn reserves, if it is billed by duration: a minute in each direction.
const TURN_AUDIO: AudioLength = AudioLength { max_ms: 120_000, typical_ms: 0 };

/// Returns when the tokenizer for `model` is loaded. The loading continues if the future is dropped.
pub(super) async fn load_tokenizer(model: String) {
    // Only one request occupies a thread, and the others wait for it.
    static LOADING: Mutex<()> = Mutex::const_new(());
    if bound::is_tokenizer_loaded(&model) {
        return;
    }
    let turn = LOADING.lock().await;
    let _counting_reports_a_panic = tokio::task::spawn_blocking(move || {
        bound::load_tokenizer(&model);
        drop(turn);
    })
    .await;
}

/// What is known about the size of a prompt. `request`, `counted` and `reported` are ever better measures of it.
pub(super) struct Prompt {
    /// The contents of the request, with its text measured in bytes.
    pub(super) request: Bound,
    body_bytes: usize,
    /// The tokens of the stored conversation that the request continues: 0 if there is none, and `None` if this node
    /// did not serve that conversation.
    conversation_tokens: Option<u64>,
    /// The contents as measured by the local tokenizer.
    counted: Option<Box<Bound>>,
    /// The provider's count of the whole prompt.
    pub(super) reported: Option<u64>,
}

impl Prompt {
    pub(super) fn new(Routed { call, plan, .. }: Routed<'_>, account: &Account) -> Self {
        let Call { peek, body, .. } = call;
        // This is a turn of a Realtime session, which has counted its input itself.
        if let Some(tokens) = call.session_tokens {
            // Audio output is not counted as it arrives, so it is capped instead.
            let request = Bound { has_hidden_output: true, audio: TURN_AUDIO, ..Bound::from_input(tokens) };
            return Self {
                request,
                body_bytes: body.len(),
                conversation_tokens: Some(0),
                counted: None,
                reported: Some(tokens),
            };
        }
        // If no budget covers the request, the body's size is a good enough estimate. The exceptions are forms and
        // attachments, because the size of a file does not indicate its tokens. A budget may also cover a model that
        // only the body names.
        let may_be_covered = !account.covering.is_empty() || plan.config.snapshot.quota.budgets.uses_model();
        let needs_parsing = || may_be_covered || peek.form.is_some() || bound::may_have_attachments(body);
        let request = match call.kind.endpoint() {
            Some(endpoint) if needs_parsing() => {
                bound::bound_peeked(endpoint, peek, body, account.facts.images())
            }
            Some(_) => Bound::from_input(body.len() as u64),
            None => Bound::from_input(0),
        };
        let conversation = || account.usage_stats.conversation(&bound::previous_response(body)?);
        let conversation_tokens = if request.is_continuation { conversation() } else { Some(0) };
        Self { request, body_bytes: body.len(), conversation_tokens, counted: None, reported: None }
    }

    /// Whether the request also uses other models than the one that it is sent to, such as an advisor.
    pub(super) fn uses_other_models(&self) -> bool {
        self.request.other_models().next().is_some()
    }

    /// Counts the tokens of the text, which are far fewer than its bytes, and the pages of documents.
    pub(super) async fn count(
        &mut self,
        Routed { call, .. }: Routed<'_>,
        endpoint: Endpoint,
        model: &str,
        account: &Account,
    ) -> Result<(), Refusal> {
        let body = &call.body;
        // Counting takes time in proportion to the body, unless it must read documents or load the tokenizer first.
        let is_linear = !self.request.attachments.has_documents && bound::is_tokenizer_loaded(model);
        // The account's key identifies its ledger row. Only its consumer is needed, to select the cached counts.
        let cache = CacheScope { cache: &COUNTS, owner: &account.key.consumer };
        let count = || bound::count_cached((endpoint, body), model, account.facts.images(), Some(cache));
        // A document comes from the client, so a panic while reading it refuses only this request.
        let count = || catch_unwind(AssertUnwindSafe(count));
        let owner = call.memory.owner();
        let counted = if !is_linear {
            owner.run(count).await
        } else if body.len() <= MAX_INLINE_COUNT_BYTES {
            count()
        } else {
            owner.run_sized(Effort::Scan, body.len(), count).await
        };

        self.counted = Some(Box::new(counted.map_err(|_| Unavailable::TokenizerFailed)?));
        Ok(())
    }

    /// The max tokens of the prompt. Content of unknown size may fill the context window.
    pub(super) fn max_tokens(&self, model: &str, account: &Account) -> u64 {
        if let Some(reported) = self.reported {
            return reported.saturating_add(reported / PROVIDER_MARGIN_DIVISOR);
        }
        // `inline` is what the body itself holds. A reference, such as a file ID or a URL, has an unknown size.
        let inline = self.text_tokens(model, account).saturating_add(self.best().attachments.tokens);
        match self.conversation_tokens {
            Some(stored) if !self.best().has_references => inline.saturating_add(stored),
            Some(_) | None => inline.max(account.facts.context_window()),
        }
    }

    /// The max tokens of the text alone. The local count is scaled by a ratio learned from the provider's reported
    /// usage.
    pub(super) fn text_tokens(&self, model: &str, account: &Account) -> u64 {
        let Some(counted) = &self.counted else { return self.request.input };
        // The ratio is per 1,000 tokens. The result never exceeds `request.input`, the bound of one token per byte.
        let default_ratio = if bound::is_exact(model) { 1_000 } else { DEFAULT_TOKENS_PER_1000 };
        account.usage_stats.model.calibrate_input(counted.input, default_ratio).min(self.request.input)
    }

    /// The likely tokens of the prompt, for when the provider reports no usage.
    pub(super) fn typical_tokens(&self) -> u64 {
        let inline = match &self.counted {
            Some(counted) => counted.input.saturating_add(counted.attachments.typical_tokens),
            None => self.request.typical_input(self.body_bytes),
        };
        self.reported.unwrap_or_else(|| inline.saturating_add(self.conversation_tokens.unwrap_or(0)))
    }

    /// The local tokenizer's count, if it covers the whole prompt.
    pub(super) fn counted_tokens(&self) -> Option<u64> {
        let counted = self.counted.as_deref()?;
        let is_only_text =
            !counted.has_references && !counted.is_continuation && counted.attachments.tokens == 0;
        is_only_text.then_some(counted.input)
    }

    /// Whether the provider's count may be far below `max_tokens`. It is then worth asking for.
    pub(super) fn is_uncertain(&self) -> bool {
        self.is_unknown() || (self.reported.is_none() && self.best().attachments.has_documents)
    }

    /// Whether the prompt has content whose size cannot even be estimated, so that `typical_tokens` leaves it out.
    pub(super) fn is_unknown(&self) -> bool {
        if self.reported.is_some() {
            return false;
        }
        let best = self.best();
        let continues_unknown_conversation = self.conversation_tokens.is_none();
        // A document whose pages were not counted sets `has_references` too, but its size gives an estimate. The flag
        // cannot tell whether there is also a file ID or a URL, so any document makes the prompt count as known.
        let refers_to_unknown_content = best.has_references && !best.attachments.has_documents;
        continues_unknown_conversation || refers_to_unknown_content
    }

    /// The most exact measure of the contents so far.
    fn best(&self) -> &Bound {
        self.counted.as_deref().unwrap_or(&self.request)
    }
}
