//! Objects that providers store, such as responses, files and vector stores: their endpoints, and where their IDs
//! appear in requests and responses.

pub mod batches;
pub mod fields;
pub mod items;
pub mod list;
pub mod names;
pub mod routes;
pub mod session;
pub mod turns;
pub mod upload;
