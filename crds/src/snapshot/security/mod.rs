//! Who may send a request: consumers, token issuers, and the rules of SecurityPolicies.
//!
//! ```text
//! key or token ─ consumers, issuers ─▶ Consumer ─ allowlist ─▶ the models, routes and backends that it may use
//! ```
//!
//! The consumers are indexed, so a request never scans them, and a change copies only the parts that it touches.

mod access;
mod access_rules;
mod allowlist;
mod consumer;
mod consumers;
mod cors;
mod csrf;
pub(super) mod describe;
mod ext_auth;
mod key_successors;
mod teams;

pub use access::{Access, ApiKeyAccess, ClaimHeader, Issuer, IssuerTable, Jwks, JwtAccess, KeySource};
pub use access_rules::{AccessRequest, AccessRules};
pub use allowlist::{Allowlist, Forbidden};
pub use consumer::{Consumer, KeyDetails, KeyRecord};
pub use consumers::{ConsumerTable, KeyRejection};
pub use cors::Cors;
pub use csrf::Csrf;
pub use ext_auth::{ExtAuth, ExtAuthProtocol};
pub use key_successors::{KeySuccessors, Successor};
pub use teams::{Team, TeamTable};

pub(crate) use access_rules::{AccessRule, TokenCondition};
pub(crate) use consumers::{Digest, DuplicateCredential};
