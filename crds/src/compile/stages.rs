//! Orders resources that are too many to store at once, so that no key is ever valid without its Budgets.

use std::collections::BTreeMap;

use tollgate_ratelimit::selector::{self, Dimension};

use super::consumers::{self, attributes, entry};
use super::index::Index;
use super::quota::Dependencies;
use crate::load::Loaded;

/// Returns the stage of each resource. Each Consumer has its own stage. A Budget has the first stage by which all that
/// it matches exists, and everything else has stage 0.
pub fn stages(resources: &[&Loaded]) -> Vec<usize> {
    let index = Index::default();
    let mut first = BTreeMap::new();
    for (stage, loaded) in (1..).zip(resources) {
        let Some(entry) = entry(loaded) else { continue };
        let consumer = consumers::prepare(&index, entry, &mut Vec::new()).consumer;
        for value in attributes(&consumer)
            .into_iter()
            .chain([(Dimension::Consumer, consumer.full_name.as_str().into())])
        {
            first.entry(value).or_insert(stage);
        }
    }
    let first_match = |pattern: (Dimension, Box<str>)| {
        if !pattern.1.contains('*') {
            return first.get(&pattern).copied();
        }
        let matching = first.iter().filter(|((dimension, value), _)| {
            *dimension == pattern.0 && selector::matches(&pattern.1, value)
        });
        matching.map(|(_, stage)| *stage).min()
    };
    let stage = |(own, loaded): (usize, &&Loaded)| match loaded.kind {
        "Consumer" => own,
        _ => Dependencies::of(loaded, &index).values.into_iter().filter_map(first_match).max().unwrap_or(0),
    };
    (1..).zip(resources).map(stage).collect()
}
