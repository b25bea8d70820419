//! The input of an incremental compilation. When the configuration is updated, only the Consumers and Budgets that are
//! listed here are compiled again.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::load::Loaded;

/// The resources of one kind that must be compiled, by `namespace/name`. `None` removes one.
pub(super) type Changes = BTreeMap<Arc<str>, Option<Arc<Loaded>>>;
