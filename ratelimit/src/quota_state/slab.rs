//! A slab allocator with generations. The order in which slots are reused is part of the state, so that every member
//! assigns the same slots.

use serde::{Deserialize, Serialize};

/// A vector with reusable slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slab<T> {
    pub(super) entries: Vec<SlabEntry<T>>,
    /// A stack of vacant slots.
    pub(super) vacant: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SlabEntry<T> {
    /// How many times this slot was vacated.
    generation: u32,
    pub(super) value: Option<T>,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), vacant: Vec::new() }
    }
}

impl<T> Slab<T> {
    /// Stores a value and returns its slot. `None` if no slot is left.
    pub(crate) fn insert(&mut self, value: T) -> Option<u32> {
        if let Some(slot) = self.vacant.pop() {
            self.entries[slot as usize].value = Some(value);
            return Some(slot);
        }
        // `u32::MAX` is never a slot, because it marks the end of a lease list.
        let slot = u32::try_from(self.entries.len()).ok().filter(|slot| *slot != u32::MAX)?;
        self.entries.push(SlabEntry { generation: 0, value: Some(value) });
        Some(slot)
    }

    /// Removes a value and vacates its slot.
    pub(crate) fn remove(&mut self, slot: u32) -> Option<T> {
        let entry = self.entries.get_mut(slot as usize)?;
        let value = entry.value.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.vacant.push(slot);
        Some(value)
    }

    pub(crate) fn get(&self, slot: u32) -> Option<&T> {
        self.entries.get(slot as usize)?.value.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.entries.get_mut(slot as usize)?.value.as_mut()
    }

    /// How many times `slot` was vacated.
    pub(crate) fn generation(&self, slot: u32) -> u32 {
        self.entries.get(slot as usize).map_or(0, |entry| entry.generation)
    }

    /// Whether `slot` exists, occupied or not.
    pub(crate) const fn has_slot(&self, slot: u32) -> bool {
        (slot as usize) < self.entries.len()
    }

    pub(crate) const fn len(&self) -> usize {
        self.entries.len() - self.vacant.len()
    }

    /// All values in slot order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0_u32..).zip(&self.entries).filter_map(|(slot, entry)| Some((slot, entry.value.as_ref()?)))
    }
}

impl<T> std::ops::Index<u32> for Slab<T> {
    type Output = T;

    fn index(&self, slot: u32) -> &T {
        self.get(slot).expect("the quota state only refers to occupied slots")
    }
}

impl<T> std::ops::IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        self.get_mut(slot).expect("the quota state only refers to occupied slots")
    }
}
