//! The sort order of budgets: first by the kind of resource that defines them, then by that resource's place in the
//! files.
//!
//! The order depends only on the resources, so a snapshot that was updated step by step has the same order as one that
//! was compiled at once.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use crate::load::Loaded;
use crate::snapshot::ResourceName;

/// Orders a resource by its file and line, and then by its name.
#[derive(Clone)]
pub(crate) struct Position(pub(crate) Arc<Loaded>);

/// The resource that defines a budget. The variants are in sort order.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    Budget(Position),
    Consumer(Position),
    /// The budgets of all policies are compiled together, so they share one tier.
    #[default]
    Policy,
}

/// Orders a budget by its tier, and then by its number in the tier.
pub(super) type Rank = (Tier, u32);

impl Position {
    /// The file, line, API group, kind and name of the resource.
    fn key(&self) -> (&str, usize, &str, &str, &ResourceName) {
        let Self(loaded) = self;
        (&loaded.source().file, loaded.source().line, loaded.group(), loaded.kind, &loaded.name)
    }
}

impl Ord for Position {
    fn cmp(&self, other: &Self) -> Ordering {
        let Self(left) = self;
        let Self(right) = other;
        let by_location =
            left.source().file.cmp(&right.source().file).then(left.source().line.cmp(&right.source().line));
        // The full key looks up the API group, which is slower, and makes no difference within one kind.
        by_location.then_with(|| {
            if left.kind == right.kind { left.name.cmp(&right.name) } else { self.key().cmp(&other.key()) }
        })
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Position {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Position {}

impl fmt::Debug for Position {
    /// Omits the resource's content, which may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key().fmt(f)
    }
}
