//! The endpoints for objects that providers store: files, vector stores, conversations, responses and batches.

mod batch;
pub mod endpoint;
mod kept;
mod list;
mod placement;
mod resumable;
