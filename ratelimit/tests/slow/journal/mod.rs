//! The journal with a real wallet and quota state: after any crash, the ledger records each request once.

mod interleavings;
mod lost_session;
mod world;
