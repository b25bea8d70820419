//! Splits a row's caller string into consumer and API key. Both share one string, so that rows from older versions,
//! which have no key, stay readable.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::names::{NameId, Names};

/// Separates the consumer from the key name. Neither may contain it.
pub(super) const MARK: char = '\u{1f}';

/// The ID of an interned consumer or key name.
pub(super) type TextId = u32;

/// A copy of the name table, with each name split into consumer and key.
#[derive(Debug, Default)]
pub(super) struct Callers {
    names: Vec<Arc<str>>,
    texts: Vec<Arc<str>>,
    known: BTreeMap<Arc<str>, TextId>,
    /// Indexed by `NameId`.
    parts: Vec<(TextId, TextId)>,
}

impl Callers {
    /// Copies up to `max` new names. Returns true once all names are copied.
    pub(super) fn read(&mut self, names: &Names, most: usize) -> bool {
        for name in names.after(self.names.len()).take(most) {
            let parts = match name.split_once(MARK) {
                Some((consumer, key)) => (self.number(&consumer.into()), self.number(&key.into())),
                None => (self.number(name), self.number(&Arc::default())),
            };
            self.parts.push(parts);
            self.names.push(Arc::clone(name));
        }
        names.after(self.names.len()).next().is_none()
    }

    fn number(&mut self, text: &Arc<str>) -> TextId {
        if let Some(known) = self.known.get(text) {
            return *known;
        }
        let id = TextId::try_from(self.texts.len()).expect("each name adds at most two texts");
        self.texts.push(Arc::clone(text));
        self.known.insert(Arc::clone(text), id);
        id
    }

    /// The consumer and key of a name.
    pub(super) fn parts(&self, name: NameId) -> (TextId, TextId) {
        self.parts.get(name.place()).copied().unwrap_or_default()
    }

    pub(super) fn name(&self, id: NameId) -> &str {
        self.names.get(id.place()).map_or("", |name| name)
    }

    pub(super) fn text(&self, id: TextId) -> &str {
        usize::try_from(id).ok().and_then(|at| self.texts.get(at)).map_or("", |text| text)
    }

    pub(super) fn known(&self, text: &str) -> Option<TextId> {
        self.known.get(text).copied()
    }
}
