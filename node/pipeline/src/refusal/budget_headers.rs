//! Tollgate's own headers for the budget that is closest to exhaustion. They exist for every unit and dialect.

use std::fmt::Write as _;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::unit::Unit;

use crate::quota::Standing;

static NAMES: [HeaderName; 5] = [
    HeaderName::from_static("x-tollgate-budget"),
    HeaderName::from_static("x-tollgate-budget-unit"),
    HeaderName::from_static("x-tollgate-budget-limit"),
    HeaderName::from_static("x-tollgate-budget-remaining"),
    HeaderName::from_static("x-tollgate-budget-reset"),
];
/// Enough for a unit, two amounts and a number of seconds.
const VALUES_CAPACITY: usize = 72;

/// The name of a unit for clients. Money is in dollars, and an expression's source stays private.
pub fn unit_name(unit: &Unit) -> &str {
    if *unit == Unit::Cost {
        "USD"
    } else if matches!(unit, Unit::Expression(_)) {
        "units"
    } else {
        unit.name()
    }
}

/// Writes the headers of the budget with this name and unit.
pub(crate) fn write(name: &str, unit: &Unit, standing: Standing, headers: &mut HeaderMap) {
    // This runs for every response, so the values share one allocation.
    let (mut text, mut ends) = (String::with_capacity(name.len() + VALUES_CAPACITY), [0; 5]);
    text.push_str(name);
    ends[0] = text.len();
    text.push_str(unit_name(unit));
    ends[1] = text.len();
    for (end, amount) in ends[2..].iter_mut().zip([standing.limit, standing.left()]) {
        if *unit == Unit::Cost {
            text.push_str(&format_dollars(amount));
        } else {
            text.push_str(itoa::Buffer::new().format(amount));
        }
        *end = text.len();
    }
    if let Some(until_ms) = standing.until_ms {
        write!(text, "{}", until_ms.div_ceil(1_000)).expect("writing to a String cannot fail");
    }
    ends[4] = text.len();
    let (text, mut start) = (Bytes::from(text), 0);
    for (name, end) in NAMES.iter().zip(ends) {
        // An upstream that is a Tollgate itself sends these headers too, so one without a value is removed.
        match HeaderValue::from_maybe_shared(text.slice(start..end)) {
            Ok(value) if start < end => headers.insert(name, value),
            Ok(_) | Err(_) => headers.remove(name),
        };
        start = end;
    }
}
