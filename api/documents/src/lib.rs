//! Extracts the text of PDF and DOCX files, so that Guardrails can check it.
//!
//! The files come from clients, and a small one can expand to gigabytes. All work is therefore paid from a [`Budget`].

mod docx;
mod pdf;

use std::panic::{AssertUnwindSafe, catch_unwind};

/// The size to which the files of one body may expand together, without their images.
const MAX_EXPANDED_BYTES: usize = 128 << 20;
/// The text that the files of one body may have together. That is about 10,000 full pages.
const MAX_TEXT_BYTES: usize = 32 << 20;

/// What a file has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Extracted {
    /// The text. Tabs separate the cells of a table.
    pub text: String,
    /// Whether it has images. The pages of a scan are images too.
    pub has_images: bool,
    /// Why anything else was not read.
    pub unread: Option<Unread>,
}

/// Why a part of a file was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    /// It is damaged, encrypted, embedded or in another format.
    Undecodable,
    /// It is beyond a limit.
    TooLarge,
}

/// What the files of one body may still use.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    expanded_bytes: usize,
    text_bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { expanded_bytes: MAX_EXPANDED_BYTES, text_bytes: MAX_TEXT_BYTES }
    }
}

impl Budget {
    /// Pays for expanded bytes. Returns `None` once the budget is used up.
    fn spend(&mut self, bytes: usize) -> Option<()> {
        self.expanded_bytes = self.expanded_bytes.saturating_sub(bytes);
        (self.expanded_bytes > 0).then_some(())
    }

    /// Pays for text. Returns `None` once the budget is used up.
    fn spend_text(&mut self, bytes: usize) -> Option<()> {
        self.text_bytes = self.text_bytes.saturating_sub(bytes);
        (self.text_bytes > 0).then_some(())
    }

    const fn is_used_up(self) -> bool {
        self.expanded_bytes == 0 || self.text_bytes == 0
    }
}

impl Extracted {
    /// Records that something was not read. A limit takes precedence, because it also leaves the rest undecodable.
    fn skip(&mut self, why: Unread) {
        if self.unread != Some(Unread::TooLarge) {
            self.unread = Some(why);
        }
    }

    /// Appends as much of `text` as `budget` pays for. Returns `None` once that is used up.
    fn append(&mut self, text: &str, budget: &mut Budget) -> Option<()> {
        self.text.push_str(&text[..text.floor_char_boundary(budget.text_bytes)]);
        budget.spend_text(text.len())
    }
}

/// Extracts as much text as possible. A file of another format is undecodable, and has no text.
pub fn extract(file: &[u8], budget: &mut Budget) -> Extracted {
    let mut extracted = Extracted::default();
    if budget.is_used_up() {
        extracted.skip(Unread::TooLarge);
        return extracted;
    }

    let content = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file).trim_ascii_start();
    let read = if content.starts_with(b"%PDF") { pdf::read } else { docx::read };
    // The parsers may panic at a damaged file. The text up to there is still valid.
    let result = catch_unwind(AssertUnwindSafe(|| read(content, budget, &mut extracted)));
    if budget.is_used_up() {
        extracted.skip(Unread::TooLarge);
    } else if !matches!(result, Ok(Some(()))) {
        extracted.skip(Unread::Undecodable);
    }
    if result.is_err() {
        // The work before the panic may not have been paid for.
        budget.expanded_bytes = 0;
    }
    extracted
}

#[cfg(test)]
mod documents_test;
