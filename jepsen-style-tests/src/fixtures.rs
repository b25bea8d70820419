//! Budgets, batch items and snapshots that several simulators share.

use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::quota_state::command::{Item, Keep, Target};
use tollgate_ratelimit::selector::BudgetSelector;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Fixed, Period, Window};
use tollgate_ratelimit::wire::snapshot::Writer;

/// A strict token budget with one bucket for all requests.
pub(crate) fn strict_budget(name: &str, limit: Amount, window: Window) -> Budget {
    Budget {
        name: name.to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::TotalTokens,
        limit,
        window,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    }
}

/// A fixed window of a second or a minute. Longer periods follow a calendar, and need a list of their boundaries.
pub(crate) fn short_window(every: Period) -> Window {
    Window::Fixed(Fixed { every, zone: "UTC".to_owned(), boundaries: Vec::new() })
}

/// A batch item (a node's update for one lease) that requests and reports nothing.
pub(crate) const fn empty_item(target: Target) -> Item {
    Item { target, want: 0, need: 0, settled: 0, overrun: 0, returned: 0, idle: 0, keep: Keep::Open }
}

/// Serializes a quota state. Replicas with the same state produce the same bytes.
pub(crate) fn snapshot(quota_state: &QuotaState) -> Vec<u8> {
    let cluster_id = [0; 16];
    let mut writer =
        Writer::begin(cluster_id, Vec::with_capacity(512)).expect("writing to a Vec cannot fail");
    quota_state.write(&mut writer).expect("writing to a Vec cannot fail");
    writer.finish().expect("writing to a Vec cannot fail")
}
