//! The openraft integration: type configuration, log storage, state machine, network and settings.

pub mod abstention;
pub(crate) mod compaction;
pub mod forward;
pub mod log_store;
pub mod membership;
pub mod network;
pub mod reachability;
pub mod replica;
pub mod settings;
pub mod snapshot;
pub mod state_machine;
pub mod timing;
pub mod types;
