//! Maps cost expressions to budget units.

use tollgate_ratelimit::unit::Unit;

use super::budgets::expression;
use crate::snapshot::{Cost, Measure};

/// A unit, and its cost expression if it is not a built-in unit.
pub(super) type CostUnit = (Unit, Option<Cost>);

/// Returns the built-in unit that the expression names, or else compiles the expression.
pub(super) fn from_source(source: &str) -> Result<CostUnit, String> {
    let known = [
        ("input_tokens", Unit::InputTokens),
        ("output_tokens", Unit::OutputTokens),
        ("total_tokens", Unit::TotalTokens),
        ("cached_input_tokens", Unit::CachedInputTokens),
        ("reasoning_tokens", Unit::ReasoningTokens),
        ("1u", Unit::Requests),
    ];
    match known.into_iter().find(|(name, _)| *name == source.trim()) {
        Some((_, unit)) => Ok((unit, None)),
        None => expression(source).map(|(unit, cost)| (unit, Some(cost))),
    }
}

/// The CEL source that is equivalent to a route's cost.
pub(super) fn source(cost: &Cost) -> &str {
    match &cost.measure {
        Measure::Input => "input_tokens",
        Measure::Output => "output_tokens",
        Measure::Total => "total_tokens",
        Measure::CachedInput => "cached_input_tokens",
        Measure::CacheCreationInput => "cache_creation_input_tokens",
        Measure::Reasoning => "reasoning_tokens",
        Measure::Cel(expression) => &expression.text,
    }
}
