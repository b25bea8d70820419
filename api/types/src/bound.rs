//! How many tokens an input image can cost, for the upper bound that is reserved before a request is sent.

/// How a model bills an input image: a base amount plus an amount for each square tile, up to a max.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageRule {
    /// Tokens for any image.
    pub base: u64,
    /// The side of a tile, in pixels.
    pub tile_pixels: u64,
    /// Tokens per hundred tiles.
    pub per_hundred_tiles: u64,
    /// Tokens of the largest image.
    pub max: u64,
    /// Tokens of an image with `detail: low`, if that is a fixed amount.
    pub low_detail: Option<u64>,
}

impl ImageRule {
    /// For unknown models. It covers the published rules of OpenAI, Anthropic and Google, except gpt-4o-mini's.
    pub const UNKNOWN: Self =
        Self { base: 2_240, tile_pixels: 28, per_hundred_tiles: 246, max: 48_169, low_detail: None };

    /// The max tokens of an image with these dimensions in pixels. Providers only scale images down, so the original
    /// dimensions give an upper bound.
    pub fn tokens(self, width: u64, height: u64) -> u64 {
        let side = self.tile_pixels.max(1);
        let tiles = width.div_ceil(side).saturating_mul(height.div_ceil(side));
        self.base.saturating_add(tiles.saturating_mul(self.per_hundred_tiles).div_ceil(100)).min(self.max)
    }
}
