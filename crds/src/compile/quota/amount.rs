//! Parses limits: integers with an optional `k`, `M` or `G` suffix, and amounts of money.

use tollgate_ratelimit::money::parse_usd;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT, Unit};

/// Parses an amount in the given unit. An error describes what was expected.
pub fn read(text: &str, unit: &Unit) -> Result<Amount, String> {
    if *unit == Unit::Cost {
        return parse_usd(&in_usd(text)?).map_err(|error| {
            // The message is "expected X, not Y", and the caller needs only X.
            let message = error.to_string();
            let rest = message.trim_start_matches("expected ");
            rest.split(", not ").next().unwrap_or_default().to_owned()
        });
    }
    if is_money(text) {
        return Err("an integer (an amount of money requires unit: cost)".to_owned());
    }
    count(&without_groups(text, &[',', '_']).unwrap_or_else(|| text.to_owned()))
}

/// Whether an amount has a currency. Any currency counts, so that a wrong one is not reported as a missing unit.
pub(crate) fn is_money(text: &str) -> bool {
    // A currency code is three capital letters, such as `EUR`.
    let is_code = |word: &str| word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let mut words = text.split(|c: char| !c.is_alphabetic());
    text.contains(['$', '€', '£', '¥']) || words.any(|word| is_code(word) || word.eq_ignore_ascii_case("usd"))
}

/// Rewrites `$1,500`, `1500usd` and `USD 1500` as `1500 USD`. Other text is returned as it is. Fails if a comma could
/// be a decimal comma.
fn in_usd(text: &str) -> Result<String, String> {
    let upper = text.trim().to_ascii_uppercase();
    let after_dollar_sign = ["$", "US$"].iter().find_map(|sign| upper.strip_prefix(sign));
    let has_dollar_sign = after_dollar_sign.is_some();
    let rest = after_dollar_sign.unwrap_or(&upper);
    let number = match strip_currency(rest) {
        Some(number) => number.trim(),
        None if has_dollar_sign => rest.trim(),
        None => return Ok(text.to_owned()),
    };

    let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
    // `plain` is the whole part without its thousands separators.
    let Some(plain) = without_groups(whole, &[',', '_']) else { return Ok(format!("{number} USD")) };
    // In much of Europe, `1,500 USD` is one dollar and a half. A leading dollar sign, a decimal point or a second comma
    // rules that out.
    let is_ambiguous = !has_dollar_sign && fraction.is_empty() && whole.matches(',').count() == 1;
    if is_ambiguous {
        return Err(format!("{plain} USD or {} USD: the comma could mean either", whole.replace(',', ".")));
    }
    Ok(format!("{plain}{fraction} USD"))
}

/// Removes `USD` or `$` from one end of `text`. Returns `None` if neither end has one.
fn strip_currency(text: &str) -> Option<&str> {
    ["USD", "$"].iter().find_map(|name| text.strip_suffix(name).or(text.strip_prefix(name)))
}

/// Removes the separators between groups of three digits. `None` if the text is not grouped like that.
fn without_groups(text: &str, separators: &[char]) -> Option<String> {
    let (first, rest) = text.split_once(separators)?;
    let is_grouped = (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && rest
            .split(separators)
            .all(|group| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit()));
    is_grouped.then(|| text.replace(separators, ""))
}

/// Parses an integer with an optional `k`, `M` or `G` suffix.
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
            ("$1500",               &Unit::Cost, Ok(1_500_000_000_000),  "a dollar sign"),
            ("$1,500",              &Unit::Cost, Ok(1_500_000_000_000),  "whoever writes the sign first groups with commas"),
            ("1,500.50usd",         &Unit::Cost, Ok(1_500_500_000_000),  "the point tells what the comma is"),
            ("USD 2",               &Unit::Cost, Ok(2_000_000_000),      "the code first"),
            ("1,500 USD",           &Unit::Cost, Err("1500 USD or 1.500 USD"), "ambiguous"),
            ("$1,50",               &Unit::Cost, Err("at most one point"), "no group of three"),
            ("€100",                &Unit::Cost, Err("a sum in USD"),    "another currency's sign"),
            ("$5",                  &tokens,     Err("an amount of money requires unit: cost"), "dollars for tokens"),
            ("1,000,000",           &tokens,     Ok(1_000_000),          "an integer has no fraction"),
            ("1,5M",                &tokens,     Err("an integer with"), "a decimal comma"),
            ("250",                 &Unit::Cost, Err("a sum in USD"),    "dollars are not guessed"),
            ("250.00 EUR",          &Unit::Cost, Err("a sum in USD"),    "another currency"),
            ("0.0000000001 USD",    &Unit::Cost, Err("at most nine digits"), "finer than a nano-dollar"),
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
