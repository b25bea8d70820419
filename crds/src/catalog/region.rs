//! The regions in which Azure and OpenAI charge more than for global processing.

use tollgate_ratelimit::price::Factor;

/// Where a backend's deployments process their data, as far as that changes the price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PriceRegion {
    /// Anywhere.
    #[default]
    Global,
    /// The United States.
    Us,
    /// The European Union.
    Eu,
    /// Asia and the Pacific.
    Apac,
    /// Azure Government.
    UsGov,
}

impl PriceRegion {
    /// Each region with its name, in the order of the variants. A PriceList has the region's surcharge as a service
    /// tier of that name.
    pub(crate) const ALL: [(&str, Self); 5] = [
        ("global", Self::Global),
        ("us", Self::Us),
        ("eu", Self::Eu),
        ("apac", Self::Apac),
        ("us-gov", Self::UsGov),
    ];

    /// The region's service tier. It is empty for global processing.
    pub(crate) const fn tier(self) -> &'static str {
        if matches!(self, Self::Global) { "" } else { Self::ALL[self as usize].0 }
    }

    /// Azure's price factor for a model without one of its own, in billionths: `1_100_000_000` is 1.1. It is the
    /// region's most frequent factor in LiteLLM 1.115.1.
    pub(crate) const fn usual_azure_factor(self) -> Option<Factor> {
        match self {
            Self::Global => None,
            Self::Us | Self::Eu => Some(1_100_000_000),
            Self::Apac => Some(1_200_000_000),
            Self::UsGov => Some(1_375_000_000),
        }
    }
}
