//! The order of resources and budgets. It depends only on the resources, not on the order of their changes.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use crate::load::Loaded;
use crate::snapshot::ResourceName;

/// Orders a resource by its file and line, and then by its name.
#[derive(Clone)]
pub(crate) struct Position(pub(crate) Arc<Loaded>);

/// The kind of resource that defines a budget.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    Budget(Position),
    Consumer(Position),
    /// Policies are compiled together.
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
