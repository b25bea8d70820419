//! The types of the canonical model that other crates use too. The canonical model is the provider-independent form of
//! requests and responses, through which dialects are translated. The rest of it is in `tollgate_api`.

mod effort;
pub mod usage;

pub use effort::Effort;
pub use usage::Usage;
