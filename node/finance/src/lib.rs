//! Compares the ledger with what providers have billed.
//!
//! [`reconcile`] fetches a provider's reports and explains each difference from the ledger. [`focus`] reads a cloud's
//! billing export into the same form. This crate only reads the ledger, and client requests never wait for it.

pub mod focus;
pub mod reconcile;
