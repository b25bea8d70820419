//! Reads a PDF file (ISO 32000). `lopdf` parses its objects and decodes its fonts.
//!
//! The library's own extraction skips forms, and joins the cells of a table, so [`page`] follows the operators itself.

mod entries;
mod font;
mod load;
mod page;
mod wrapped;

use lopdf::{DecompressError, Document, Error};

use self::page::PageReader;
use crate::{Budget, Extracted};

/// The size to which one stream may expand. A page of text has about 1 % of this.
const MAX_STREAM_BYTES: usize = 4 << 20;

/// Adds the text of the pages, and then that of other objects. Returns `None` if it had to stop.
pub(crate) fn read(file: &[u8], budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    let (document, entries) = load::load(file, budget);
    extracted.unread = entries.unread;
    let pages = document.and_then(|document| read_pages(&document, budget, extracted));
    extracted.append(&entries.text, budget)?;
    pages
}

fn read_pages(document: &Document, budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    // A file that opens with an empty password has been decrypted by now.
    if document.is_encrypted() {
        return None;
    }
    document.page_iter().next()?;

    let mut reader = PageReader::new(document, budget, extracted);
    document.page_iter().try_for_each(|page| reader.read_page(page))
}

const fn is_over_limit(error: &Error) -> bool {
    matches!(error, Error::Decompress(DecompressError::MemoryLimitExceeded { .. }))
}
