//! Extracts the text of PDF and DOCX files, so that Guardrails can check it.
//!
//! The files come from clients, and a small one can expand to gigabytes. All work is therefore paid from a [`Budget`].

mod docx;
mod pdf;

use std::panic::catch_unwind;

/// A larger file is not opened.
const MAX_FILE_BYTES: usize = 32 << 20;
/// The size to which the files of one body may expand together, without their images.
const MAX_EXPANDED_BYTES: usize = 32 << 20;

/// What a file has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Extracted {
    /// The text. Tabs separate the cells of a table.
    pub text: String,
    /// Whether it has images. The pages of a scan are images too.
    pub has_images: bool,
    /// Whether anything else was not read, because it is damaged, encrypted, embedded or beyond a limit.
    pub is_incomplete: bool,
}

/// The bytes that may still be expanded.
#[derive(Clone, Copy, Debug)]
pub struct Budget(usize);

impl Default for Budget {
    fn default() -> Self {
        Self(MAX_EXPANDED_BYTES)
    }
}

impl Budget {
    /// Returns `None` once the budget is used up.
    fn spend(&mut self, bytes: usize) -> Option<()> {
        let rest = self.0.checked_sub(bytes);
        self.0 = rest.unwrap_or(0);
        rest.map(drop)
    }
}

/// Extracts as much text as possible. A file of another format is incomplete, and has no text.
pub fn extract(file: &[u8], budget: &mut Budget) -> Extracted {
    let unread = || Extracted { is_incomplete: true, ..Extracted::default() };
    if file.len() > MAX_FILE_BYTES || budget.0 == 0 {
        return unread();
    }

    let mut rest = *budget;
    // The parsers may panic at a damaged file, and the limit on a PDF's objects ends its parser in the same way.
    let result = catch_unwind(move || {
        let mut extracted = Extracted::default();
        let content = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file).trim_ascii_start();
        let read = if content.starts_with(b"%PDF") { pdf::read } else { docx::read };
        let has_ended = read(content, &mut rest, &mut extracted).is_some();
        extracted.is_incomplete |= !has_ended;
        (extracted, rest)
    });
    let (extracted, rest) = result.unwrap_or_else(|_| (unread(), Budget(0)));
    *budget = rest;
    extracted
}

#[cfg(test)]
mod documents_test;
