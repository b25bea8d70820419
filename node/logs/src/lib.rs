//! What a node records about single requests. The records stay on the node that served the request, until it leaves.
//!
//! ```text
//!  finished request ─┬▶ requests        one record per request
//!                    ├▶ incidents       those that were refused, truncated or failed over
//!                    ├▶ content         prompts and responses, if a ContentLog selects them
//!                    └▶ session_spend   this hour's most expensive sessions, in memory
//!  pseudonym                            replaces a person's names, here and in the ledger
//!  clock                                decides when a file is old enough to be deleted
//!  handover, bundle                     pass the files of a node that leaves to another node
//! ```
//!
//! Dedicated threads write the files, so a request never waits for the disk. This crate does not depend on the cluster:
//! the admin API queries each node and merges the results.

pub mod bundle;
pub mod clock;
pub mod content;
mod disk;
pub mod handover;
pub mod incidents;
pub mod pseudonym;
pub mod quotes;
pub mod requests;
pub mod session_spend;
