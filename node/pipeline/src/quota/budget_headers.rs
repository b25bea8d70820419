//! Tollgate's own headers for the budget that is closest to exhaustion. They exist for every unit and dialect.

use http::{HeaderMap, HeaderName, HeaderValue};
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::unit::{Amount, Unit};

use super::budget_status::BudgetStatus;

static NAMES: [HeaderName; 5] = [
    HeaderName::from_static("x-tollgate-budget"),
    HeaderName::from_static("x-tollgate-budget-unit"),
    HeaderName::from_static("x-tollgate-budget-limit"),
    HeaderName::from_static("x-tollgate-budget-reset"),
    HeaderName::from_static("x-tollgate-budget-remaining"),
];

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

/// The header values of one bucket. All but the remaining amount rarely change, so a bucket keeps them between
/// responses.
#[derive(Default)]
pub(crate) struct BudgetHeaders {
    /// The limit and the seconds until the reset, from which `values` were made.
    made_from: Option<(Amount, Option<u64>)>,
    /// In the order of `NAMES`, without the last.
    values: [Option<HeaderValue>; 4],
}

impl BudgetHeaders {
    /// Writes the headers of the budget with this name and unit, which must be the same on every call.
    pub(crate) fn write(
        &mut self,
        name: &str,
        unit: &Unit,
        budget_status: BudgetStatus,
        headers: &mut HeaderMap,
    ) {
        let amount = |amount| {
            let text = if *unit == Unit::Cost {
                format_dollars(amount)
            } else {
                itoa::Buffer::new().format(amount).to_owned()
            };
            HeaderValue::try_from(text).ok()
        };
        let limit = budget_status.limit;
        let reset_s = budget_status.until_ms.map(|until_ms| until_ms.div_ceil(1_000));
        if self.made_from != Some((limit, reset_s)) {
            self.made_from = Some((limit, reset_s));
            let name = HeaderValue::from_bytes(name.as_bytes()).ok();
            let unit = HeaderValue::from_bytes(unit_name(unit).as_bytes()).ok();
            self.values = [name, unit, amount(limit), reset_s.map(HeaderValue::from)];
        }

        let remaining = amount(budget_status.left());
        let values = self.values.iter().cloned().chain([remaining]);
        for (name, value) in NAMES.iter().zip(values) {
            // An upstream that is a Tollgate itself sends these headers too, so one without a value is removed.
            match value {
                Some(value) => headers.insert(name, value),
                None => headers.remove(name),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_values_follow_the_bucket() {
        #[rustfmt::skip]
        let steps = [
            // limit  spent  until_ms     limit, reset, remaining
            (600,     1,     Some(2_000), "600 2 599"),
            (600,     2,     Some(1_001), "600 2 598"),
            (600,     2,     Some(1_000), "600 1 598"),
            (700,     2,     Some(1_000), "700 1 698"),
            (700,     2,     None,        "700 698"),
        ];
        let mut kept = BudgetHeaders::default();
        let mut headers = HeaderMap::new();
        for (limit, spent, until_ms, want) in steps {
            kept.write("default/b", &Unit::Requests, BudgetStatus { limit, spent, until_ms }, &mut headers);
            let values = NAMES.iter().filter_map(|name| headers.get(name)?.to_str().ok());
            assert_eq!(values.collect::<Vec<_>>().join(" "), format!("default/b requests {want}"));
        }
    }
}
