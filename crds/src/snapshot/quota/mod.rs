//! Budgets, capacities and prices: the part of a snapshot that is used for admission.
//!
//! ```text
//! consumer, rule, candidate, headers, address ─ budgets ─▶ each matching budget and its bucket key
//! backend, model ─ capacities ─▶ the queues that the request passes
//! backend, model, day ─ prices ─▶ the amount that a cost budget reserves and charges
//! ```
//!
//! The budgets are indexed, so a request never scans them, and a change copies only the parts that it touches.

mod budget_index;
mod budget_table;
mod budgets;
mod capacity;
mod condition;
mod describe;
mod model;
mod patterns;
mod price;
mod price_change;
mod prices;
mod rank;
mod request;
mod retirements;
mod rules;
mod unmetered;
mod vendors;

use std::sync::Arc;

pub use budget_table::BudgetTable;
pub use budgets::{CompiledBudget, ReservationMode, TemporaryOverride};
pub use capacity::{Capacity, Claim, Objective, is_pool};
pub use model::ModelFacts;
pub use price::{Price, PriceOrigin};
pub use prices::{FoundPrice, OwnPrices, PriceTable};
pub(crate) use rank::{Position, Tier};
pub use request::{BudgetRequest, NO_SESSION};
pub use retirements::{ModelUse, Retirement};

pub(crate) use budgets::{BudgetBuilder, MissingDimension};
pub(crate) use capacity::{ClassSelector, short_name};
pub(super) use condition::is_model;
pub(crate) use condition::{Condition, PathMatch};
pub(crate) use patterns::PatternIndex;
pub(crate) use price::{OffPeak, PriceOverride};
pub(crate) use price_change::{Discount, Patch, PriceChange};
pub(crate) use prices::{PriceRow, PriceRows, PriceScope};
pub(crate) use rules::EntryRules;

/// The tables for admission and pricing.
#[derive(Clone, Debug, Default)]
pub struct Quota {
    /// The budgets.
    pub budgets: BudgetTable,
    /// The model prices.
    pub prices: Arc<PriceTable>,
    /// The valid Capacities.
    pub capacities: Arc<[Arc<Capacity>]>,
    /// The InferenceObjectives.
    pub(crate) objectives: Arc<[Objective]>,
}
