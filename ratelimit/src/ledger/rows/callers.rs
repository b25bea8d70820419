//! Splits a row's caller string into consumer and API key. Both share one string, so that rows from older versions,
//! which have no key, stay readable.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::names::{NameId, Names};

/// Separates the consumer from the key name. Neither may contain it.
pub(super) const SEPARATOR: char = '\u{1f}';

/// The ID of an interned consumer or key name.
pub(super) type TextId = u32;

/// A copy of the name table, with each name split into consumer and key.
#[derive(Debug, Default)]
pub(super) struct Callers {
    names: Vec<Arc<str>>,
    texts: Vec<Arc<str>>,
    ids: BTreeMap<Arc<str>, TextId>,
    /// Indexed by `NameId`.
    parts: Vec<(TextId, TextId)>,
}

impl Callers {
    /// Copies up to `max` new names. Returns true once all names are copied.
    pub(super) fn read(&mut self, names: &Names, max: usize) -> bool {
        for name in names.after(self.names.len()).take(max) {
            let parts = match name.split_once(SEPARATOR) {
                Some((consumer, key)) => (self.intern(&consumer.into()), self.intern(&key.into())),
                None => (self.intern(name), self.intern(&Arc::default())),
            };
            self.parts.push(parts);
            self.names.push(Arc::clone(name));
        }
        names.after(self.names.len()).next().is_none()
    }

    fn intern(&mut self, text: &Arc<str>) -> TextId {
        if let Some(known) = self.ids.get(text) {
            return *known;
        }
        let id = TextId::try_from(self.texts.len()).expect("each name adds at most two texts");
        self.texts.push(Arc::clone(text));
        self.ids.insert(Arc::clone(text), id);
        id
    }

    /// The consumer and key of a name.
    pub(super) fn parts(&self, name: NameId) -> (TextId, TextId) {
        self.parts.get(name.index()).copied().unwrap_or_default()
    }

    pub(super) fn name(&self, id: NameId) -> &str {
        self.names.get(id.index()).map_or("", |name| name)
    }

    pub(super) fn text(&self, id: TextId) -> &str {
        usize::try_from(id).ok().and_then(|at| self.texts.get(at)).map_or("", |text| text)
    }

    pub(super) fn lookup(&self, text: &str) -> Option<TextId> {
        self.ids.get(text).copied()
    }
}
