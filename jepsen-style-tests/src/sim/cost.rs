//! Converts a token count to usage, cost and every budget unit.

use tollgate_ratelimit::unit::{Amount, Measured, Unit};
use tollgate_ratelimit::{Row, Usage};

/// Nano-dollars per token.
pub(super) const PRICE: u64 = 50;
/// The cost expression, which weights input and output tokens differently.
pub(super) const EXPRESSION: &str = "input + 4 * output";

/// Splits `tokens`: a third is input, half of it cached; the rest is output, a quarter of it reasoning.
pub(super) fn usage(tokens: u64) -> Usage {
    let input = tokens / 3;
    let output = tokens - input;
    let (cached_input, reasoning) = (input / 2, output / 4);
    Usage { input, cached_input, cache_creation_input: 0, output, reasoning, total: tokens }
}

/// The additional usage when a request grows from `few` to `many` tokens.
pub(super) fn usage_between(few: u64, many: u64) -> Usage {
    let (few, many) = (usage(few), usage(many));
    Usage {
        input: many.input - few.input,
        cached_input: many.cached_input - few.cached_input,
        cache_creation_input: 0,
        output: many.output - few.output,
        reasoning: many.reasoning - few.reasoning,
        total: many.total - few.total,
    }
}

/// The amount in `unit` of one request with `tokens` tokens.
pub(super) fn amount(unit: &Unit, tokens: u64) -> Amount {
    let usage = usage(tokens);
    let expressions = [(EXPRESSION.to_owned(), usage.input + 4 * usage.output)];
    let measured = Measured { usage, cost_nano_usd: tokens * PRICE, expressions: &expressions };
    unit.of(&measured).expect("plans use only `EXPRESSION`")
}

/// The ledger row of one request with `tokens` tokens.
pub(super) fn row(tokens: u64) -> Row {
    Row { requests: 1, usage: usage(tokens), cost_nano_usd: tokens * PRICE, prices: 1, ..Row::default() }
}
