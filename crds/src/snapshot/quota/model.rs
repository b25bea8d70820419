//! The limits and capabilities of a model, from the catalog and PriceLists. Each unknown value has a default that is
//! safe for budgets.

use tollgate_api_types::bound::ImageRule;

use crate::catalog::OnDisconnect;

/// The limits of an unknown model are those of the newest models.
const DEFAULT_CONTEXT_WINDOW: u64 = 1_048_576;
const DEFAULT_MAX_OUTPUT: u64 = 131_072;

/// The limits and capabilities of a model at one backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ModelFacts {
    pub(crate) context_window: Option<u64>,
    /// The context window, if the operator set it.
    pub(crate) max_prompt: Option<u64>,
    pub(crate) max_output: Option<u64>,
    pub(crate) hidden_reasoning: Option<bool>,
    pub(crate) on_disconnect: Option<OnDisconnect>,
    pub(crate) images: Option<ImageRule>,
    pub(crate) half_price_batches: Option<bool>,
    pub(crate) discounted_windows: Option<bool>,
    pub(crate) preview_search_percent: Option<u16>,
}

impl ModelFacts {
    /// The max input tokens.
    pub fn context_window(&self) -> u64 {
        self.context_window.unwrap_or(DEFAULT_CONTEXT_WINDOW)
    }

    /// The number of input tokens above which the provider rejects a prompt. Only a limit that the operator set is
    /// used, because providers may offer larger context windows than the catalog lists.
    pub fn max_prompt(&self) -> u64 {
        self.max_prompt.unwrap_or(u64::MAX)
    }

    /// The max output tokens of one response.
    pub fn max_output(&self) -> u64 {
        self.max_output.unwrap_or(DEFAULT_MAX_OUTPUT)
    }

    /// The max output tokens, if they are known.
    pub const fn known_max_output(&self) -> Option<u64> {
        self.max_output
    }

    /// Whether the model may bill reasoning that it does not stream.
    pub fn may_hide_reasoning(&self) -> bool {
        self.hidden_reasoning != Some(false)
    }

    /// Whether the gateway sees all billed output as it is generated, and can stop it by disconnecting.
    pub fn is_stoppable(&self) -> bool {
        !self.may_hide_reasoning() && self.on_disconnect == Some(OnDisconnect::Stops)
    }

    /// What the provider does after a disconnect, if that is known.
    pub const fn on_disconnect(&self) -> Option<OnDisconnect> {
        self.on_disconnect
    }

    /// How input images are billed.
    pub fn images(&self) -> ImageRule {
        self.images.unwrap_or(ImageRule::UNKNOWN)
    }

    /// Whether a batch costs half.
    pub fn has_half_price_batches(&self) -> bool {
        self.half_price_batches == Some(true)
    }

    /// Whether OpenAI's discounted completion windows apply.
    pub fn has_discounted_windows(&self) -> bool {
        self.discounted_windows == Some(true)
    }

    /// What a search with OpenAI's preview tool costs, as a percentage of the fee for a web search.
    pub fn preview_search_percent(&self) -> Option<u64> {
        self.preview_search_percent.map(u64::from)
    }

    /// Fills in unknown values from `other`.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            context_window: self.context_window.or(other.context_window),
            max_prompt: self.max_prompt.or(other.max_prompt),
            max_output: self.max_output.or(other.max_output),
            hidden_reasoning: self.hidden_reasoning.or(other.hidden_reasoning),
            on_disconnect: self.on_disconnect.or(other.on_disconnect),
            images: self.images.or(other.images),
            half_price_batches: self.half_price_batches.or(other.half_price_batches),
            discounted_windows: self.discounted_windows.or(other.discounted_windows),
            preview_search_percent: self.preview_search_percent.or(other.preview_search_percent),
        }
    }
}
