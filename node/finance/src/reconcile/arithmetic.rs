//! Integer arithmetic for the amounts of an invoice. Money is in nano-dollars (billionths of a dollar).

/// Converts dollars to nano-dollars. Returns `None` for a billion dollars or more, and for NaN.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(crate) fn nano_usd(dollars: f64) -> Option<i64> {
    (dollars.abs() < 1e9).then(|| (dollars * 1e9).round() as i64)
}

/// Returns `amount * numerator / denominator`, rounded. A denominator of 0 counts as 1.
pub(crate) fn scale(amount: i64, numerator: u64, denominator: u64) -> i64 {
    let product = i128::from(amount) * i128::from(numerator);
    let denominator = i128::from(denominator.max(1));
    i64::try_from((product + denominator / 2).div_euclid(denominator)).unwrap_or(i64::MAX)
}

/// Divides `total` in proportion to `weights`, into parts that add up to it. `None` if all weights are 0.
pub(crate) fn divide(total: i64, weights: &[u64]) -> Option<Vec<i64>> {
    let sum: i128 = weights.iter().map(|weight| i128::from(*weight)).sum();
    if sum == 0 {
        return None;
    }
    // Each part is what its weight adds to a running total, so the rounding errors do not accumulate.
    let mut parts = Vec::with_capacity(weights.len());
    let mut given = 0;
    let mut weight_so_far = 0;
    for weight in weights {
        weight_so_far += i128::from(*weight);
        let due = i128::from(total).saturating_mul(weight_so_far) / sum;
        parts.push(i64::try_from(due - given).unwrap_or(i64::MAX));
        given = due;
    }
    Some(parts)
}

/// Rounds a quantity to a whole number. A negative one, as in a refund, counts as 0.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub(crate) fn whole(quantity: f64) -> u64 {
    quantity.round() as u64
}

/// Formats an amount in dollars, with at least two decimal places.
pub fn format_dollars(nano_usd: i64) -> String {
    let sign = if nano_usd < 0 { "-" } else { "" };
    let amount = nano_usd.unsigned_abs();
    let fraction = format!("{:09}", amount % 1_000_000_000);
    format!("{sign}{}.{:0<2}", amount / 1_000_000_000, fraction.trim_end_matches('0'))
}
