//! The Consumers or Budgets that an update must compile again.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::load::Loaded;

/// The resources of one kind that must be compiled, by `namespace/name`. `None` removes one.
pub(super) type Changes = BTreeMap<Arc<str>, Option<Arc<Loaded>>>;
