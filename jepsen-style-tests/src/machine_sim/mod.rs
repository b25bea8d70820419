//! The scenarios that bound the harm of one bad machine. Their traffic is steady and their faults do not overlap, so
//! each fault's cost can be measured. All properties of the simulated world apply too.

pub mod losses;
pub mod wrong_clock;

use tollgate_ratelimit::overrides::{Definition, Overrides};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::{Fixed, Period, Window, upcoming};

use crate::fixtures::strict_budget;
use crate::world::action::{Behavior, Request};

/// The max time that a request waits for a lease.
const TIMEOUT_MS: u64 = 1_000;

/// A strict token budget without overrides.
fn definition(name: &str, limit: Amount, window: Window) -> Definition {
    Definition { budget: strict_budget(name, limit, window), overrides: Overrides::new() }
}

/// A window of one day, with the boundaries that a budget created at `start` has.
fn daily_window(start: Timestamp) -> Window {
    let every = Period::Day;
    let boundaries = upcoming(every, "UTC", start, every.stored_boundaries()).expect("UTC is a known zone");
    Window::Fixed(Fixed { every, zone: "UTC".to_owned(), boundaries })
}

/// A short request that reserves exactly its cost.
const fn request(node: usize, tokens: u64) -> Request {
    Request {
        node,
        user: 0,
        max_tokens: tokens,
        actual: tokens,
        duration_ms: 200,
        timeout_ms: TIMEOUT_MS,
        retry_for_ms: 0,
        behavior: Behavior::Settles,
    }
}
