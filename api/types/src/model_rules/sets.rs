//! Bit sets for `ModelRules`: the reasoning efforts that a model accepts, and the optional request fields (*hints*)
//! that it rejects. Bit `n` stands for the enum's variant number `n`.

use schemars::JsonSchema;
use serde::Deserialize;

use crate::canonical::Effort;

/// A set of reasoning efforts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<Effort>")]
pub struct Efforts {
    bits: u8,
}

impl Efforts {
    /// Whether the set has `effort`.
    pub const fn contains(self, effort: Effort) -> bool {
        self.bits & (1 << effort as u8) != 0
    }

    /// The effort of the set that is nearest to `requested`. Of two that are equally near, it is the one nearer to
    /// `high`: `minimal` then keeps reasoning on, and `xhigh` does not become the costly `max`.
    pub fn nearest(self, requested: Effort) -> Option<Effort> {
        let distance = |one: Effort, other: Effort| (one as u8).abs_diff(other as u8);
        let accepted = Effort::ALL.into_iter().filter(|effort| self.contains(*effort));
        accepted.min_by_key(|effort| (distance(*effort, requested), distance(*effort, Effort::High)))
    }
}

impl From<Vec<Effort>> for Efforts {
    fn from(efforts: Vec<Effort>) -> Self {
        Self { bits: efforts.into_iter().fold(0, |bits, effort| bits | (1 << effort as u8)) }
    }
}

/// An optional request field that a model can do without, by its name in Chat Completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "OpenAI's API reference defines the fields")]
pub enum Hint {
    Temperature,
    TopP,
    TopK,
    FrequencyPenalty,
    PresencePenalty,
    Seed,
    Stop,
    User,
    SafetyIdentifier,
    ParallelToolCalls,
    ReasoningEffort,
    Verbosity,
    Store,
    Metadata,
    Prediction,
    PromptCacheKey,
    PromptCacheOptions,
    PromptCacheRetention,
    Strict,
}

impl Hint {
    /// Every hint with its name, in the order of the variants.
    const ALL: [(Self, &str); 19] = [
        (Self::Temperature, "temperature"),
        (Self::TopP, "top_p"),
        (Self::TopK, "top_k"),
        (Self::FrequencyPenalty, "frequency_penalty"),
        (Self::PresencePenalty, "presence_penalty"),
        (Self::Seed, "seed"),
        (Self::Stop, "stop"),
        (Self::User, "user"),
        (Self::SafetyIdentifier, "safety_identifier"),
        (Self::ParallelToolCalls, "parallel_tool_calls"),
        (Self::ReasoningEffort, "reasoning_effort"),
        (Self::Verbosity, "verbosity"),
        (Self::Store, "store"),
        (Self::Metadata, "metadata"),
        (Self::Prediction, "prediction"),
        (Self::PromptCacheKey, "prompt_cache_key"),
        (Self::PromptCacheOptions, "prompt_cache_options"),
        (Self::PromptCacheRetention, "prompt_cache_retention"),
        (Self::Strict, "strict"),
    ];

    /// The field's name in Chat Completions.
    pub const fn name(self) -> &'static str {
        let (_, name) = Self::ALL[self as usize];
        name
    }
}

/// A set of hints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<Hint>")]
pub struct Hints {
    bits: u32,
}

impl Hints {
    /// The empty set.
    pub const NONE: Self = Self { bits: 0 };
    /// Every hint.
    pub const ALL: Self = Self { bits: (1 << Hint::ALL.len()) - 1 };

    /// Whether the set has no hint.
    pub const fn is_empty(self) -> bool {
        self.bits == 0
    }

    /// Whether the set has `hint`.
    pub const fn contains(self, hint: Hint) -> bool {
        self.bits & (1 << hint as u32) != 0
    }

    /// The hints of both sets.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self { bits: self.bits | other.bits }
    }

    /// The hints that `other` does not have.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self { bits: self.bits & !other.bits }
    }

    /// The hints in the order of the variants.
    pub fn iter(self) -> impl Iterator<Item = Hint> {
        Hint::ALL.into_iter().map(|(hint, _)| hint).filter(move |hint| self.contains(*hint))
    }
}

impl FromIterator<Hint> for Hints {
    fn from_iter<I: IntoIterator<Item = Hint>>(hints: I) -> Self {
        Self { bits: hints.into_iter().fold(0, |bits, hint| bits | (1 << hint as u32)) }
    }
}

impl From<Vec<Hint>> for Hints {
    fn from(hints: Vec<Hint>) -> Self {
        hints.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hint_parses_from_its_name() {
        assert_eq!(Hints::ALL.iter().count(), Hint::ALL.len());
        for hint in Hints::ALL.iter() {
            assert_eq!(serde_json::from_value::<Hint>(hint.name().into()).unwrap(), hint);
        }
    }

    #[test]
    fn the_nearest_effort_is_chosen() {
        use Effort::{High, Low, Max, Medium, Minimal, None as Off, Xhigh};
        #[rustfmt::skip]
        let rows = [
            (vec![Off, Low, High],      Minimal, Some(Low)),     // reasoning stays on
            (vec![Low, High, Max],      Xhigh,   Some(High)),    // the cheaper one
            (vec![Low, High],           Medium,  Some(High)),
            (vec![Minimal, High],       Low,     Some(Minimal)),
            (vec![Low, Medium],         Max,     Some(Medium)),
            (vec![],                    Low,     None),
        ];
        for (accepted, requested, expected) in rows {
            assert_eq!(Efforts::from(accepted).nearest(requested), expected, "{requested:?}");
        }
    }
}
