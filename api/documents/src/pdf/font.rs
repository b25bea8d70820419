//! Decodes the strings of a PDF page with their font, and measures their width.
//!
//! A PDF string holds character codes, whose meaning depends on the font. A code has one byte in a simple font and two
//! in a composite font. The page reader needs the widths to find the gaps between words.

use std::collections::BTreeMap;

use lopdf::{Dictionary, Document, Encoding, Object};

use super::MAX_STREAM_BYTES;
use crate::Budget;

/// The width assumed for a glyph whose font states none, as the standard fonts may. Widths are in thousandths of the
/// font's size.
const USUAL_WIDTH: f32 = 550.0;

/// One font of a document.
pub(super) struct Font<'d> {
    /// `None` if the codes cannot be mapped to characters.
    encoding: Option<Encoding<'d>>,
    /// Whether a code has two bytes.
    is_composite: bool,
    /// The last code and the width of each range of codes, by its first code.
    widths: BTreeMap<i64, (i64, f32)>,
    default_width: f32,
}

impl<'d> Font<'d> {
    /// Returns `None` if the budget is used up.
    pub(super) fn read(document: &'d Document, font: &'d Dictionary, budget: &mut Budget) -> Option<Self> {
        let entry = |dictionary: &'d Dictionary, name: &[u8]| dictionary.get_deref(name, document).ok();
        let map = entry(font, b"ToUnicode").and_then(|map| map.as_stream().ok());
        if let Some(map) = map {
            let content = map.get_plain_content_with_limit(MAX_STREAM_BYTES);
            budget.spend(content.map_or(MAX_STREAM_BYTES, |content| content.len()))?;
        }

        let descendant = entry(font, b"DescendantFonts")
            .and_then(|list| document.dereference(list.as_array().ok()?.first()?).ok()?.1.as_dict().ok());
        let is_composite = descendant.is_some();
        // The library falls back to a table of single bytes, which would give wrong text for a composite font.
        let encoding =
            font.get_font_encoding_with_limit(document, MAX_STREAM_BYTES).ok().filter(|encoding| {
                !is_composite
                    || matches!(encoding, Encoding::UnicodeMapEncoding(_) | Encoding::SimpleEncoding(_))
            });

        let mut new = Self { encoding, is_composite, widths: BTreeMap::new(), default_width: USUAL_WIDTH };
        if let Some(descendant) = descendant {
            new.default_width = entry(descendant, b"DW").and_then(number).unwrap_or(1_000.0);
            if let Some(Object::Array(list)) = entry(descendant, b"W") {
                new.add_composite_widths(document, list, budget)?;
            }
        } else if let Some(Object::Array(widths)) = entry(font, b"Widths")
            && let Some(Object::Integer(first)) = entry(font, b"FirstChar")
            // A font of Type 3 has a scale of its own.
            && !font.has(b"FontMatrix")
        {
            new.add_widths(*first, widths, budget)?;
        }
        Some(new)
    }

    /// Returns `None` if a code has no known character.
    pub(super) fn text(&self, codes: &[u8]) -> Option<String> {
        self.encoding.as_ref()?.bytes_to_string(codes).ok()
    }

    /// Whether [`Self::width`] is only a guess.
    pub(super) fn lacks_widths(&self) -> bool {
        self.widths.is_empty() && !self.is_composite
    }

    /// The width of `codes`, as a multiple of the font's size.
    pub(super) fn width(&self, codes: &[u8]) -> f32 {
        let width = |bytes: &[u8]| {
            let code = bytes.iter().fold(0, |code, byte| code * 256 + i64::from(*byte));
            let range = self.widths.range(..=code).next_back().filter(|(_, (last, _))| code <= *last);
            range.map_or(self.default_width, |(_, (_, width))| *width)
        };
        codes.chunks(if self.is_composite { 2 } else { 1 }).map(width).sum::<f32>() / 1_000.0
    }

    /// Reads a list whose parts are `first [width …]` or `first last width`.
    fn add_composite_widths(
        &mut self,
        document: &Document,
        mut list: &[Object],
        budget: &mut Budget,
    ) -> Option<()> {
        while let [Object::Integer(first), next, rest @ ..] = list {
            list = rest;
            match (document.dereference(next).map(|(_, next)| next), rest) {
                (Ok(Object::Array(widths)), _) => self.add_widths(*first, widths, budget)?,
                (Ok(Object::Integer(end)), [width, after @ ..]) => {
                    budget.spend(size_of::<i64>())?;
                    self.widths.insert(*first, (*end, number(width).unwrap_or(USUAL_WIDTH)));
                    list = after;
                }
                _ => break,
            }
        }
        Some(())
    }

    fn add_widths(&mut self, first: i64, widths: &[Object], budget: &mut Budget) -> Option<()> {
        budget.spend(widths.len() * size_of::<i64>())?;
        for (code, width) in (first..i64::MAX).zip(widths) {
            self.widths.insert(code, (code, number(width).unwrap_or(USUAL_WIDTH)));
        }
        Some(())
    }
}

pub(super) fn number(object: &Object) -> Option<f32> {
    object.as_float().ok()
}
