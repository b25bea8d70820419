//! What a node keeps between requests. [`gateway::Gateway`] holds it, and every call has a reference to that.
//!
//! These modules know nothing of calls or steps.

pub mod capacity;
pub mod drain;
pub mod gateway;
pub mod health_alerts;
pub(crate) mod limits;
pub mod objects;
pub mod readiness;
pub mod sessions;
pub mod shared_health;
pub(crate) mod verdict_cache;
