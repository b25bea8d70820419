//! Parses limits: integers with an optional `k`, `M` or `G` suffix, and amounts of money.

use tollgate_ratelimit::money::parse_usd;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT, Unit};

/// Parses an amount in the given unit. An error describes what was expected.
pub fn read(text: &str, unit: &Unit) -> Result<Amount, String> {
    if *unit == Unit::Cost {
        return parse_usd(text)
            .map_err(|error| error.to_string().trim_start_matches("expected ").to_owned())
            .map_err(|message| message.split(", not ").next().unwrap_or_default().to_owned());
    }
    let is_money = text.trim_end().ends_with(|c: char| c.is_ascii_uppercase()) && text.contains(' ');
    if is_money {
        return Err("an integer (an amount of money requires unit: cost)".to_owned());
    }
    count(text)
}

fn count(text: &str) -> Result<Amount, String> {
    let (digits, factor) = match text.strip_suffix(['k', 'M', 'G']) {
        Some(digits) if text.ends_with('k') => (digits, 1_000),
        Some(digits) if text.ends_with('M') => (digits, 1_000_000),
        Some(digits) => (digits, 1_000_000_000),
        None => (text, 1),
    };
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("an integer with an optional k, M or G suffix, such as 100000 or 10M".to_owned());
    }
    let amount = digits.parse::<Amount>().ok().and_then(|number| number.checked_mul(factor));
    amount.filter(|amount| *amount <= MAX_AMOUNT).ok_or_else(|| format!("at most {MAX_AMOUNT}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn amounts_are_read_in_their_unit() {
        let tokens = Unit::TotalTokens;
        let rows = [
            ("100000",              &tokens,     Ok(100_000),            "digits"),
            ("10k",                 &tokens,     Ok(10_000),             "thousands"),
            ("10M",                 &tokens,     Ok(10_000_000),         "millions"),
            ("2G",                  &tokens,     Ok(2_000_000_000),      "billions"),
            ("0",                   &tokens,     Ok(0),                  "zero is a valid limit"),
            ("2305843009213693952", &tokens,     Ok(MAX_AMOUNT),        "the maximum"),
            ("2305843009213693953", &tokens,     Err("at most 2305843009213693952"), "one more"),
            ("9999999999999G",      &tokens,     Err("at most"),         "no overflow"),
            ("99999999999999999999999", &tokens, Err("at most"),         "more than 64 bits"),
            ("1.5M",                &tokens,     Err("an integer with"), "fraction"),
            ("-1",                  &tokens,     Err("an integer with"), "negative"),
            ("10m",                 &tokens,     Err("an integer with"), "m usually means milli"),
            ("M",                   &tokens,     Err("an integer with"), "no digits"),
            ("250.00 USD",          &tokens,     Err("an amount of money requires unit: cost"), "money for tokens"),
            ("250.00 USD",          &Unit::Cost, Ok(250_000_000_000),    "money"),
            ("250",                 &Unit::Cost, Err("a sum in USD"),    "dollars are not guessed"),
            ("250.00 EUR",          &Unit::Cost, Err("a sum in USD"),    "another currency"),
            ("0.0000000001 USD",    &Unit::Cost, Err("at most nine digits"), "finer than the ledger"),
            ("9999999999 USD",      &Unit::Cost, Err("at most 2,300,000,000 USD"), "more than can be counted"),
        ];
        for (text, unit, want, why) in rows {
            match (read(text, unit), want) {
                (Ok(got), Ok(want)) => assert_eq!(got, want, "{text}: {why}"),
                (Err(got), Err(want)) => assert!(got.contains(want), "{text}: {why}: {got}"),
                (got, want) => panic!("{text}: {why}: {got:?}, not {want:?}"),
            }
        }
    }
}
