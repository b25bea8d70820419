//! Parses a request's actual cost, given per portion or as tokens by kind, and converts it to each portion's unit.

use tollgate_ratelimit::unit::{Amount, Measured, Unit};
use tollgate_ratelimit::{Row, Usage};

use crate::scenarios::node::Request;
use crate::scenarios::words::Args;

/// The maximum usage and cost that a reservation of these amounts represents.
pub(crate) fn max_usage(amounts: &[(&Unit, Amount)]) -> (Usage, Amount) {
    let mut usage = Usage::default();
    let mut cost_nano_usd = 0;
    for (unit, amount) in amounts {
        match unit {
            Unit::Requests | Unit::Expression(_) => {}
            Unit::InputTokens => usage.input = *amount,
            Unit::OutputTokens => usage.output = *amount,
            Unit::TotalTokens => usage.total = *amount,
            Unit::CachedInputTokens => usage.cached_input = *amount,
            Unit::ReasoningTokens => usage.reasoning = *amount,
            Unit::Cost => cost_nano_usd = *amount,
        }
    }
    usage.total = usage.total.max(usage.input + usage.output);
    (usage, cost_nano_usd)
}

/// Parses a request's actual cost: the amount per portion, and the ledger row.
pub(crate) fn actual(words: &mut Args, request: &Request) -> Result<(Vec<Amount>, Row), String> {
    if !words.is_empty() {
        return by_amounts(words, request);
    }
    let mut count = |name: &str| words.named_number(name).map(Option::unwrap_or_default);
    let mut usage = Usage {
        input: count("input")?,
        cached_input: count("cached")?,
        output: count("output")?,
        reasoning: count("reasoning")?,
        ..Usage::default()
    };
    usage.total = usage.input + usage.output;
    let cost_nano_usd = count("cost")?;
    let result = count("result")?;
    let sources = request.portions.iter().filter_map(|portion| match &portion.unit {
        Unit::Expression(source) => Some((source.clone(), result)),
        Unit::Requests
        | Unit::InputTokens
        | Unit::OutputTokens
        | Unit::TotalTokens
        | Unit::CachedInputTokens
        | Unit::ReasoningTokens
        | Unit::Cost => None,
    });
    let expressions: Vec<(String, Amount)> = sources.collect();
    let measured = Measured { usage, cost_nano_usd, expressions: &expressions };
    let amounts = request.portions.iter().map(|portion| portion.unit.of(&measured));
    let amounts: Option<Vec<Amount>> = amounts.collect();
    let row = Row { requests: 1, usage, cost_nano_usd, ..Row::default() };
    Ok((amounts.ok_or("an expression that nobody evaluated")?, row))
}

fn by_amounts(words: &mut Args, request: &Request) -> Result<(Vec<Amount>, Row), String> {
    let mut amounts = Vec::new();
    while !words.is_empty() {
        amounts.push(words.number("what it did cost")?);
    }
    let portions = request.portions.len();
    if amounts.len() == 1 {
        amounts.resize(portions, amounts[0]);
    }
    if amounts.len() != portions {
        return Err(format!("expected one amount, or one for each of {portions} parts"));
    }
    let units: Vec<(&Unit, Amount)> =
        request.portions.iter().map(|portion| &portion.unit).zip(amounts.iter().copied()).collect();
    let (usage, cost_nano_usd) = max_usage(&units);
    Ok((amounts, Row { requests: 1, usage, cost_nano_usd, ..Row::default() }))
}
