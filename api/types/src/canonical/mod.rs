//! The public part of the canonical model, through which dialects are translated.

pub mod usage;

pub use usage::Usage;
