//! Interns the names used in rows. IDs are assigned in command order, so all members assign the same ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{MAX_ROWS, Rows};

/// Three names per row.
const MAX_NAMES: usize = 3 * MAX_ROWS;

/// The ID of an interned name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct NameId(u32);

impl NameId {
    /// [`Rows::OTHER`].
    pub(super) const OTHER: Self = Self(0);

    /// The position in the name table.
    fn index(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

/// All names, indexed by ID and by name. The first is [`Rows::OTHER`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Names {
    by_id: Vec<Arc<str>>,
    by_name: BTreeMap<Arc<str>, NameId>,
}

impl Default for Names {
    fn default() -> Self {
        let other: Arc<str> = Rows::OTHER.into();
        Self { by_id: vec![Arc::clone(&other)], by_name: BTreeMap::from([(other, NameId::OTHER)]) }
    }
}

impl Names {
    /// Returns a name's ID, assigning one if needed. Returns the ID of [`Rows::OTHER`] if the name is too long or the
    /// table is full.
    pub(super) fn intern(&mut self, name: &str, max_bytes: usize) -> NameId {
        if let Some(known) = self.lookup(name) {
            return known;
        }
        if name.len() > max_bytes || self.by_id.len() >= MAX_NAMES {
            return NameId::OTHER;
        }
        self.insert(name.into())
    }

    /// The ID of a name, if it is interned.
    pub(super) fn lookup(&self, name: &str) -> Option<NameId> {
        self.by_name.get(name).copied()
    }

    /// The name for an ID, or [`Rows::OTHER`] for an unknown ID.
    pub(super) fn name(&self, id: NameId) -> &str {
        self.by_id.get(id.index()).map_or(Rows::OTHER, |name| name)
    }

    /// Like `name`, but returns an owned handle.
    pub(super) fn shared(&self, id: NameId) -> Arc<str> {
        Arc::clone(self.by_id.get(id.index()).unwrap_or(&self.by_id[0]))
    }

    /// All names in ID order, except [`Rows::OTHER`], which every table has.
    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.by_id.iter().skip(1).map(|name| &**name)
    }

    /// Appends the next name from a snapshot. Duplicates are not skipped, because that would shift all later IDs.
    pub(super) fn restore(&mut self, name: &str) {
        self.insert(name.into());
    }

    fn insert(&mut self, name: Arc<str>) -> NameId {
        let id = NameId(u32::try_from(self.by_id.len()).expect("the name limit fits in a u32"));
        self.by_id.push(Arc::clone(&name));
        self.by_name.insert(name, id);
        id
    }
}
