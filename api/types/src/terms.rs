//! The billing terms that affect a request's price in addition to its model: service tier and region.
//!
//! | Provider | Request fields | Response fields |
//! | --- | --- | --- |
//! | OpenAI | `service_tier`, `background_options.completion_window` | `service_tier`, also in each chunk |
//! | Anthropic | `speed`, `inference_geo` | `usage.speed`, `usage.service_tier`, `usage.inference_geo` |
//! | Gemini | `serviceTier` | `usageMetadata.serviceTier`, or `usageMetadata.trafficType` on Vertex AI |
//! | Bedrock | `serviceTier.type` | `serviceTier.type` |
//!
//! Default values such as `default`, `standard` and `global` are normalized to the empty string.

use std::fmt;

use serde::de::{Deserialize, Deserializer};

use crate::borrowed::Text;

/// The max length of a value. All providers' values are shorter.
const MAX_VALUE_BYTES: usize = 15;

/// The values that mean the standard price.
const DEFAULT_VALUES: [&str; 7] =
    ["auto", "default", "standard", "standard_only", "global", "not_available", "on_demand"];

/// OpenAI's completion windows, which say how long a background response may take, and what their tokens cost in
/// percent of the standard price. <https://developers.openai.com/api/docs/guides/background>
const COMPLETION_WINDOWS: [(&str, u64); 2] = [("2h", 70), ("8h", 60)];

/// The value of a billing term. It is stored inline, because it is parsed from every stream event.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct TermValue {
    bytes: [u8; MAX_VALUE_BYTES],
    length: u8,
}

/// The service tier and region of a request. The default is the standard price.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BillingTerms {
    /// The tier of service, such as `priority`, `flex`, `batch` or `fast`.
    pub tier: TermValue,
    /// Where the model runs, such as `us`, if that costs more.
    pub geo: TermValue,
}

impl BillingTerms {
    /// The terms that are billed if `self` was requested and the response has `reported`. The reported terms apply,
    /// with one exception: a response reports the standard tier for a completion window, so a requested window is kept.
    #[must_use]
    pub fn billed(self, reported: Option<Self>) -> Self {
        let Some(mut billed) = reported else { return self };
        if billed.tier.is_empty() && self.tier.window_percent().is_some() {
            billed.tier = self.tier;
        }
        billed
    }
}

impl TermValue {
    /// If this is a completion window, what its tokens cost at OpenAI in percent of the standard price.
    pub fn window_percent(&self) -> Option<u64> {
        COMPLETION_WINDOWS.iter().find(|(name, _)| *name == self.as_str()).map(|(_, percent)| *percent)
    }

    /// Default values, and values too long to come from any provider, become empty.
    pub fn new(text: &str) -> Self {
        let mut value = Self::default();
        if !DEFAULT_VALUES.contains(&text)
            && let Some(bytes) = value.bytes.get_mut(..text.len())
        {
            bytes.copy_from_slice(text.as_bytes());
            value.length = u8::try_from(text.len()).unwrap_or_default();
        }
        value
    }

    /// Parses Gemini's `serviceTier` or Vertex AI's `trafficType`.
    pub fn from_gemini(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        if text.ends_with("unspecified") {
            Self::default()
        } else {
            Self::new(text.trim_start_matches("on_demand_"))
        }
    }

    /// The provider's spelling of the value, or an empty string for the default.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.length)]).unwrap_or_default()
    }

    /// Whether this is the default.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns this value, or `other` if this is the default.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        if self.is_empty() { other } else { self }
    }
}

impl fmt::Debug for TermValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl<'de> Deserialize<'de> for TermValue {
    /// A value that is not a string becomes the default.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Text::deserialize(deserializer).map(|text| Self::new(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::TermValue;

    #[test]
    fn parses_short_term_values() {
        #[rustfmt::skip]
        let rows = [
            (r#""priority""#,            "priority",  "a tier"),
            (r#""ultrafast""#,           "ultrafast", "one that is new"),
            (r#""default""#,             "",          "usual"),
            ("null",                     "",          "absent"),
            ("7",                        "",          "not a string"),
            (r#""abcdefghijklmno""#,     "abcdefghijklmno", "the longest"),
            (r#""abcdefghijklmnop""#,    "",          "too long"),
        ];
        for (json, want, why) in rows {
            assert_eq!(serde_json::from_str::<TermValue>(json).unwrap().as_str(), want, "{why}");
        }
    }
}
