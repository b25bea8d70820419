//! Parses and formats amounts such as `250.00 USD`, exactly to the nano-dollar and without floating point.

use crate::price::NANO_USD;
use crate::unit::{Amount, MAX_AMOUNT};

/// Decimal places of a nano-dollar.
const DIGITS: usize = 9;

/// A string is not a valid amount of money.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {kind}, not {written:?}")]
pub struct ParseMoneyError {
    /// The input, truncated to 64 characters.
    pub written: String,
    /// What is wrong with the input.
    pub kind: MoneyErrorKind,
}

/// The reason that an amount is invalid. It displays as what was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoneyErrorKind {
    /// The input does not end with ` USD`.
    #[error("a sum in USD, such as \"250.00 USD\"")]
    Currency,
    /// The number is not a plain decimal.
    #[error("digits and at most one point, such as \"250.00 USD\"")]
    Number,
    /// The number has more than nine decimal places.
    #[error("at most nine digits after the point")]
    TooPrecise,
    /// The amount exceeds `MAX_AMOUNT`.
    #[error("at most 2,300,000,000 USD")]
    TooLarge,
}

/// Parses an amount such as `250.00 USD` into nano-dollars.
pub fn parse_usd(written: &str) -> Result<Amount, ParseMoneyError> {
    parse(written).map_err(|kind| ParseMoneyError { written: written.chars().take(64).collect(), kind })
}

/// Formats nano-dollars like [`format_dollars`], followed by ` USD`.
pub fn format_usd(nano_usd: Amount) -> String {
    format_dollars(nano_usd) + " USD"
}

/// Formats nano-dollars as dollars with two decimal places, or more if needed.
pub fn format_dollars(nano_usd: Amount) -> String {
    let mut whole = itoa::Buffer::new();
    let mut fraction = itoa::Buffer::new();
    // The added 1 keeps the fraction's leading zeros.
    let nine_digits = &fraction.format(NANO_USD + nano_usd % NANO_USD)[1..];
    let (cents, rest) = nine_digits.split_at(2);
    [whole.format(nano_usd / NANO_USD), ".", cents, rest.trim_end_matches('0')].concat()
}

fn parse(written: &str) -> Result<Amount, MoneyErrorKind> {
    let number = written.trim().strip_suffix("USD").ok_or(MoneyErrorKind::Currency)?;
    let number = number.strip_suffix(' ').ok_or(MoneyErrorKind::Currency)?.trim_end();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) {
        return Err(MoneyErrorKind::Number);
    }

    // Trailing zeros are not significant.
    let fraction = fraction.trim_end_matches('0');
    if fraction.len() > DIGITS {
        return Err(MoneyErrorKind::TooPrecise);
    }

    let whole: Amount = whole.parse().map_err(|_| MoneyErrorKind::TooLarge)?;
    let nano: Amount = format!("{fraction:0<DIGITS$}").parse().expect("nine digits fit in a u64");
    let sum = whole.checked_mul(NANO_USD).and_then(|whole| whole.checked_add(nano));
    match sum {
        Some(sum) if sum <= MAX_AMOUNT => Ok(sum),
        _ => Err(MoneyErrorKind::TooLarge),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn amounts_parse_to_nano_dollars() {
        let rows = [
            ("250.00 USD",           Ok(250_000_000_000),            "as in the examples"),
            ("250 USD",              Ok(250_000_000_000),            "whole dollars"),
            ("0.05 USD",             Ok(50_000_000),                 "cents"),
            ("0.0375 USD",           Ok(37_500_000),                 "what no micro-dollar per token can say"),
            ("0.000000001 USD",      Ok(1),                          "the least"),
            ("0.1000000000000 USD",  Ok(100_000_000),                "zeros beyond it say nothing"),
            ("0 USD",                Ok(0),                          "nothing"),
            ("  7.5  USD ",          Ok(7_500_000_000),              "blanks"),
            ("2305843009.213693952 USD", Ok(MAX_AMOUNT),            "the most"),
            ("2305843009.213693953 USD", Err(MoneyErrorKind::TooLarge),  "a nano-dollar more"),
            ("99999999999999999999999 USD", Err(MoneyErrorKind::TooLarge), "more than 64 bits"),
            ("0.0000000001 USD",     Err(MoneyErrorKind::TooPrecise),      "finer than the ledger"),
            ("250.00",               Err(MoneyErrorKind::Currency),     "dollars are not guessed"),
            ("250.00USD",            Err(MoneyErrorKind::Currency),     "a blank before the currency"),
            ("250.00 EUR",           Err(MoneyErrorKind::Currency),     "another currency"),
            ("250.00 usd",           Err(MoneyErrorKind::Currency),     "as ISO 4217 writes it"),
            ("$250.00 USD",          Err(MoneyErrorKind::Number),       "no sign"),
            ("-1 USD",               Err(MoneyErrorKind::Number),       "not less than nothing"),
            ("+1 USD",               Err(MoneyErrorKind::Number),       "nor this"),
            ("1e3 USD",              Err(MoneyErrorKind::Number),       "nor a power"),
            ("1,000.00 USD",         Err(MoneyErrorKind::Number),       "a comma means other things elsewhere"),
            (".5 USD",               Err(MoneyErrorKind::Number),       "digits on both sides of the point"),
            ("5. USD",               Err(MoneyErrorKind::Number),       "on both"),
            ("1.2.3 USD",            Err(MoneyErrorKind::Number),       "one point"),
            ("٣ USD",                Err(MoneyErrorKind::Number),       "digits of ASCII"),
            (" USD",                 Err(MoneyErrorKind::Currency),     "no sum"),
            ("",                     Err(MoneyErrorKind::Currency),     "nothing at all"),
        ];
        for (written, want, why) in rows {
            assert_eq!(parse_usd(written).map_err(|not| not.kind), want, "{written:?}: {why}");
        }
    }

    #[test]
    fn formatted_amounts_round_trip() {
        let rows = [
            (0, "0.00 USD", "nothing"),
            (250_000_000_000, "250.00 USD", "cents are always there"),
            (37_500_000, "0.0375 USD", "and what is finer where it is"),
            (1, "0.000000001 USD", "to the last"),
            (100_000_000, "0.10 USD", "two digits"),
            (u64::MAX, "18446744073.709551615 USD", "what is too much to be a limit can still be shown"),
        ];
        for (nano_usd, written, why) in rows {
            assert_eq!(format_usd(nano_usd), written, "{why}");
            let again = parse_usd(written);
            assert!(again == Ok(nano_usd) || nano_usd > MAX_AMOUNT, "{why}: {again:?}");
        }
    }
}
