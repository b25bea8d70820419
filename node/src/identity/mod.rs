//! Extraction and verification of client credentials. Separate from the request pipeline, so that it can be tested
//! alone.

pub(crate) mod consumer;
pub(crate) mod extract;
mod key_set;
pub(crate) mod key_sets;
pub(crate) mod person;
pub(crate) mod secret;
pub(crate) mod session;
pub(crate) mod token;
