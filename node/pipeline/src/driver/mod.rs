//! The driver, which runs the steps.

pub mod dry_run;
pub(crate) mod grants;
pub(crate) mod model_call;
pub mod named;
mod parts;
pub mod sample;
pub(crate) mod token_count;
