//! Converts a token count to usage, cost and every budget unit.

use tollgate_ratelimit::unit::{Amount, Measured, Unit};
use tollgate_ratelimit::{Row, RowKey, Savings, Usage};

/// Nano-dollars per token.
pub(super) const PRICE: u64 = 50;
/// The cost expression, which weights input and output tokens differently.
pub(crate) const EXPRESSION: &str = "input + 4 * output";

/// Splits `tokens`: a third is input, half of it cached; the rest is output, a quarter of it reasoning.
pub(super) fn usage(tokens: u64) -> Usage {
    let input = tokens / 3;
    let output = tokens - input;
    let cached_input = input / 2;
    let reasoning = output / 4;
    Usage { input, cached_input, cache_creation_input: 0, output, reasoning, total: tokens }
}

/// The additional usage when a request grows from `from` to `to` tokens.
pub(super) fn usage_between(from: u64, to: u64) -> Usage {
    let before = usage(from);
    let after = usage(to);
    Usage {
        input: after.input - before.input,
        cached_input: after.cached_input - before.cached_input,
        cache_creation_input: 0,
        output: after.output - before.output,
        reasoning: after.reasoning - before.reasoning,
        total: after.total - before.total,
    }
}

/// The amount in `unit` of one request with `tokens` tokens.
pub(crate) fn amount(unit: &Unit, tokens: u64) -> Amount {
    let usage = usage(tokens);
    let mut expressions = Vec::new();
    if matches!(unit, Unit::Expression(_)) {
        expressions.push((EXPRESSION.to_owned(), usage.input + 4 * usage.output));
    }
    let measured = Measured { usage, cost_nano_usd: tokens * PRICE, expressions: &expressions };
    unit.of(&measured).expect("plans use only `EXPRESSION`")
}

/// The key of a user's usage rows, with the hour set to 0.
pub(crate) fn row_key(user: u64) -> RowKey {
    RowKey {
        consumer: format!("u{user}"),
        model: format!("m{}", user % 3),
        backend: "default/one".to_owned(),
        hour: 0,
    }
}

/// The usage row of one request with `tokens` tokens.
pub(super) fn row(tokens: u64) -> Row {
    Row {
        requests: 1,
        usage: usage(tokens),
        cost_nano_usd: tokens * PRICE,
        prices: 1,
        saved: Savings { tokens: saved_tokens(tokens), ..Savings::default() },
        ..Row::default()
    }
}

/// The savings in the row of a request with `tokens` tokens. Only some rows have any, so that both encodings occur.
pub(crate) const fn saved_tokens(tokens: u64) -> u64 {
    tokens % 3
}
