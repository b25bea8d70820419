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
mod ext_auth;
mod model;
mod patterns;
mod price;
mod prices;
mod request;
mod vendors;

pub use access::{Access, ApiKeyAccess, ClaimHeader, Issuer, IssuerTable, Jwks, JwtAccess, KeySource};
pub use allowed::{Allowlist, Forbidden};
pub use budgets::{BudgetTable, CompiledBudget, ReservationMode};
pub use consumers::{Consumer, ConsumerTable, KeyRecord, KeyRejection};
pub use cors::Cors;
pub use ext_auth::{ExtAuth, ExtAuthProtocol};
pub use model::ModelFacts;
pub use price::Price;
pub use prices::PriceTable;
pub use request::BudgetRequest;

pub(crate) use budgets::{BudgetBuilder, MissingDimension};
pub(crate) use condition::{Condition, Network, PathMatch};
pub(crate) use consumers::{ConsumerBuilder, Digest, DuplicateCredential};
pub(crate) use price::PriceOverride;
pub(crate) use prices::{PriceRow, PriceRows, PriceScope};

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
