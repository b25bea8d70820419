//! Warns once per namespace and kind if several namespaces have resources that affect all namespaces.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::Position;

/// The kinds that affect all namespaces unless platform namespaces are set.
const GLOBAL_KINDS: [&str; 3] = ["Budget", "Consumer", "PriceList"];
const EXPECTED: &str = "namespaces that are isolated with platformNamespaces (several namespaces have Budgets, \
                        Consumers or PriceLists, and each of these affects all namespaces)";

/// The Kubernetes objects of those kinds, by namespace and kind, each group with the warning for its first object.
#[derive(Clone, Default)]
pub(in crate::compile) struct SharedNamespaces(OrdMap<(String, &'static str), (OrdSet<Position>, Problem)>);

impl SharedNamespaces {
    pub(in crate::compile) fn add(&mut self, loaded: &Arc<Loaded>) {
        let Some(group) = group(loaded) else { return };
        let (objects, first) = self.0.entry(group).or_insert_with(|| (OrdSet::new(), warning(loaded)));
        let position = Position(Arc::clone(loaded));
        if objects.get_min().is_some_and(|earlier| position < *earlier) {
            *first = warning(loaded);
        }
        objects.insert(position);
    }

    pub(in crate::compile) fn remove(&mut self, loaded: &Arc<Loaded>) {
        let Some(group) = group(loaded) else { return };
        let Some((objects, first)) = self.0.get_mut(&group) else { return };
        let position = Position(Arc::clone(loaded));
        objects.remove(&position);
        match objects.get_min() {
            Some(next) if position < *next => *first = warning(&next.0),
            Some(_) => {}
            None => _ = self.0.remove(&group),
        }
    }

    pub(in crate::compile) fn warnings(&self) -> impl Iterator<Item = &Problem> {
        let [first, last] =
            [self.0.get_min(), self.0.get_max()].map(|end| end.map(|((namespace, _), _)| namespace));
        self.0.values().take(if first == last { 0 } else { usize::MAX }).map(|(_, warning)| warning)
    }
}

fn group(loaded: &Loaded) -> Option<(String, &'static str)> {
    (loaded.is_from_api_server() && GLOBAL_KINDS.contains(&loaded.kind))
        .then(|| (loaded.name.namespace.clone(), loaded.kind))
}

fn warning(loaded: &Loaded) -> Problem {
    loaded.ignored("metadata.namespace", EXPECTED)
}
