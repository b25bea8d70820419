//! Extraction and verification of client credentials. Separate from the request pipeline, so that it can be tested
//! alone.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

pub mod consumer;
pub mod extract;
mod key_set;
pub mod key_sets;
pub mod person;
pub mod secret;
pub mod share;
pub mod token;
