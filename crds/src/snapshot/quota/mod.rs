//! Consumers, token issuers, budgets and prices: the part of a snapshot used for authentication and admission.
//!
//! ```text
//! key or token ─ consumers, issuers ─▶ Consumer ┐
//! rule, candidate, headers, address ────────────┴─ budgets ─▶ each matching budget and its bucket key
//! backend, model, day ─ prices ─▶ the amount that a cost budget reserves and charges
//! ```
//!
//! All tables are indexed, so a request scans neither all consumers nor all budgets, even with 10,000 of each.

mod access;
mod allowed;
mod budgets;
mod condition;
mod consumers;
mod cors;
mod describe;
mod facts;
mod patterns;
mod price;
mod prices;

pub use access::{Access, ApiKeyAccess, ClaimHeader, Issuer, IssuerTable, Jwks, JwtAccess, KeySource};
pub use allowed::{Allowed, Barred};
pub use budgets::{BudgetTable, Holding, KeptBudget};
pub use consumers::{Consumer, ConsumerTable, Holder, KeyRefused};
pub use cors::Cors;
pub use facts::RequestFacts;
pub use price::Price;
pub use prices::PriceTable;

pub(crate) use budgets::{BudgetBuilder, Lacking};
pub(crate) use condition::{Condition, Network, PathMatch};
pub(crate) use consumers::{ConsumerBuilder, Digest, Taken};
pub(crate) use price::OtherPrice;
pub(crate) use prices::{PriceFor, PriceRow};

/// The tables for authentication, admission and pricing.
#[derive(Debug, Default)]
pub struct Quota {
    /// The consumers, indexed by credential.
    pub consumers: ConsumerTable,
    /// The JWT issuers.
    pub issuers: IssuerTable,
    /// The budgets.
    pub budgets: BudgetTable,
    /// The model prices.
    pub prices: PriceTable,
}
