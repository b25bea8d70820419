//! Overrides: limits of single buckets that differ from their budget's limit. Since data format 7.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::budget::{Budget, Key};
use crate::invalid::InvalidField;
use crate::key::MAX_KEY_BYTES;
use crate::unit::{Amount, MAX_AMOUNT};
use crate::window::Window;

/// Max overrides per budget. All of them are in one log entry.
pub const MAX_OVERRIDES: usize = 1_000;

/// A budget's overrides, by bucket key.
pub type Overrides = BTreeMap<Key, BucketLimit>;

/// The limit of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLimit {
    /// The amount allowed per window. For a rolling window, the amount refilled per period.
    pub limit: Amount,
    /// What the full bucket holds: the burst of a rolling window, and otherwise the limit.
    pub capacity: Amount,
}

/// A budget with its overrides.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The budget.
    pub budget: Budget,
    /// The complete set of overrides.
    pub overrides: Overrides,
}

impl BucketLimit {
    /// The limit of a budget's buckets that have no override.
    pub const fn of(budget: &Budget) -> Self {
        let capacity = match &budget.window {
            Window::Rolling(rolling) => rolling.burst,
            Window::Fixed(_) | Window::Lifetime => budget.limit,
        };
        Self { limit: budget.limit, capacity }
    }

    /// Whether the limit or the capacity is below that of `other`.
    pub const fn is_below(self, other: Self) -> bool {
        self.limit < other.limit || self.capacity < other.capacity
    }

    /// Makes this the limit of `budget`.
    pub const fn apply_to(self, budget: &mut Budget) {
        budget.limit = self.limit;
        if let Window::Rolling(rolling) = &mut budget.window {
            rolling.burst = self.capacity;
        }
    }
}

/// Validates the overrides of a budget with this window.
pub fn check(overrides: &Overrides, window: &Window) -> Result<(), InvalidField> {
    let invalid = |expected: String| Err(InvalidField::new("overrides", expected));
    if overrides.len() > MAX_OVERRIDES {
        return invalid(format!("at most {MAX_OVERRIDES} entries, not {}", overrides.len()));
    }
    for (key, BucketLimit { limit, capacity }) in overrides {
        if key.0.len() > MAX_KEY_BYTES {
            return invalid(format!("keys of at most {MAX_KEY_BYTES} bytes"));
        }
        if *limit.max(capacity) > MAX_AMOUNT {
            return invalid(format!("amounts of at most {MAX_AMOUNT}"));
        }
        match window {
            Window::Rolling(_) if *capacity == 0 => return invalid("a burst of at least 1".to_owned()),
            Window::Fixed(_) | Window::Lifetime if capacity != limit => {
                return invalid("a burst only with a rolling window".to_owned());
            }
            Window::Rolling(_) | Window::Fixed(_) | Window::Lifetime => {}
        }
    }
    Ok(())
}
