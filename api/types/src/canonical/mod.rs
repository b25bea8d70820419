//! The public part of the canonical model, through which dialects are translated.

mod effort;
pub mod usage;

pub use effort::Effort;
pub use usage::Usage;
