//! Finds credentials and personal data in text, masks them, and restores them. It does no I/O and knows no dialect:
//! `tollgate_api::spans` finds the texts.
//!
//! ```text
//! text ─▶ Scanner ─▶ Finding ─▶ Masks ─▶ placeholder ─▶ provider ─▶ Masks ─▶ text
//!            ▲
//! chunks ─▶ StreamedText: releases what can no longer be part of a finding
//! ```

mod detect;
mod escapes;
mod holdback;
mod line_numbers;
mod masks;
mod patterns;
pub mod placeholders;
pub mod repeats;
mod scanner;
pub mod service;
mod streamed_text;
mod tables;
mod unescaper;

pub use detect::Detector;
pub use masks::{MaskedValue, Masks, Reach};
pub use patterns::{CUSTOM_LABEL, InvalidRule, Rule};
pub use scanner::{Finding, Scanner};
pub use service::Phase;
pub use streamed_text::StreamedText;
pub use tollgate_api_types::spans::Role;

#[cfg(test)]
mod scanner_test;
