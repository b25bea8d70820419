//! Audio and image tokens, which many models price separately from text.

use serde::{Deserialize, Serialize};

use crate::price::PerMillion;

/// A request's non-text tokens by modality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modalities {
    /// Audio tokens.
    pub audio: Tokens,
    /// Image tokens.
    pub images: Tokens,
}

/// The tokens of one modality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Input tokens.
    pub input: u64,
    /// The part of `input` that was read from the provider's cache.
    pub cached_input: u64,
    /// Output tokens.
    pub output: u64,
}

/// Prices by modality. A missing price falls back to the text price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModalityRates {
    /// Audio prices.
    pub audio: TokenRates,
    /// Image prices.
    pub images: TokenRates,
}

/// The prices of one modality.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRates {
    /// Defaults to the text input price.
    pub input: Option<PerMillion>,
    /// For input read from the provider's cache. Defaults to the modality's input price.
    pub cached_input: Option<PerMillion>,
    /// Defaults to the text output price.
    pub output: Option<PerMillion>,
}

/// Tokens that are not priced yet.
pub(crate) struct UnpricedTokens {
    /// Input that was neither read from nor written to the cache.
    pub(crate) input: u64,
    pub(crate) cached_input: u64,
    /// Output other than reasoning.
    pub(crate) output: u64,
}

impl ModalityRates {
    /// Removes the tokens that have a modality price from `unpriced`, and returns their cost in millionths of a
    /// nano-dollar.
    pub(crate) fn millionths(&self, modalities: &Modalities, unpriced: &mut UnpricedTokens) -> u128 {
        let mut sum: u128 = 0;
        let mut take = |from: &mut u64, tokens: u64, price: PerMillion| {
            let taken = tokens.min(*from);
            *from -= taken;
            sum = sum.saturating_add(u128::from(taken) * u128::from(price));
        };
        for (rates, tokens) in [(self.audio, modalities.audio), (self.images, modalities.images)] {
            if let Some(price) = rates.input {
                let cached = tokens.cached_input.min(tokens.input);
                take(&mut unpriced.cached_input, cached, rates.cached_input.unwrap_or(price));
                take(&mut unpriced.input, tokens.input - cached, price);
            }
            if let Some(price) = rates.output {
                take(&mut unpriced.output, tokens.output, price);
            }
        }
        sum
    }

    /// Whether audio or image input has its own price.
    pub fn has_input(&self) -> bool {
        self.audio.input.is_some() || self.images.input.is_some()
    }

    pub(crate) fn max_input_price(&self) -> PerMillion {
        let Self { audio, images } = self;
        [audio.input, audio.cached_input, images.input, images.cached_input]
            .into_iter()
            .flatten()
            .max()
            .unwrap_or(0)
    }

    pub(crate) fn max_output_price(&self) -> PerMillion {
        let audio = self.audio.output.unwrap_or(0);
        let images = self.images.output.unwrap_or(0);
        audio.max(images)
    }

    /// Applies `change` to each price.
    pub(crate) fn map(&self, change: impl Fn(PerMillion) -> PerMillion) -> Self {
        let rates = |TokenRates { input, cached_input, output }: TokenRates| TokenRates {
            input: input.map(&change),
            cached_input: cached_input.map(&change),
            output: output.map(&change),
        };
        Self { audio: rates(self.audio), images: rates(self.images) }
    }

    /// Each price with its field name in a price list.
    pub fn named(&self) -> [(&'static str, Option<PerMillion>); 6] {
        let Self { audio, images } = self;
        [
            ("audioInput", audio.input),
            ("cachedAudioInput", audio.cached_input),
            ("audioOutput", audio.output),
            ("imageInput", images.input),
            ("cachedImageInput", images.cached_input),
            ("imageOutput", images.output),
        ]
    }
}
