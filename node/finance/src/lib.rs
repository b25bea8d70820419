//! Compares the ledger with what providers have billed, and divides their bills among teams.
//!
//! [`reconcile`] fetches a provider's reports and explains each difference from the ledger. [`focus`] reads a cloud's
//! billing export into the same form, and `names` finds the models in its descriptions. [`statement`] rounds the teams'
//! shares of the bills. This crate only reads the ledger, and client requests never wait for it.

pub mod currency;
pub mod focus;
pub mod list_cost;
mod names;
pub mod reconcile;
pub mod statement;
