//! Orders resources that are too many to store at once. Each gets a *stage* number, and they are stored in ascending
//! order of stage. A Budget is stored no later than the first Consumers that it matches, so that no API key is ever
//! valid without its Budgets.

use std::collections::BTreeMap;

use tollgate_ratelimit::selector::{self, Dimension};

use super::consumers::{self, Attribute, attributes, entry};
use super::index::Index;
use super::quota::Dependencies;
use crate::load::Loaded;
use crate::snapshot::TeamTable;

/// Returns the stage of each resource.
///
/// - A Consumer's stage is its position in `resources`, counted from 1.
/// - A Budget's stage is the earliest at which every pattern in its `match` has a Consumer. For example, if it matches
///   a team that first occurs at stage 3 and a user who first occurs at stage 5, its stage is 5.
/// - Everything else has stage 0.
pub fn stages(resources: &[&Loaded]) -> Vec<usize> {
    let index = Index::default();
    let first_stages = first_stages(resources, &index);

    let mut stages = Vec::with_capacity(resources.len());
    for (own_stage, loaded) in (1..).zip(resources) {
        if loaded.kind == "Consumer" {
            stages.push(own_stage);
        } else {
            let patterns = Dependencies::of(loaded, &index).patterns;
            let matches = patterns.iter().filter_map(|pattern| first_match(&first_stages, pattern));
            stages.push(matches.max().unwrap_or(0));
        }
    }
    stages
}

/// For each attribute, such as a team or a user, returns the stage of the first Consumer that has it.
fn first_stages(resources: &[&Loaded], index: &Index<'_>) -> BTreeMap<Attribute, usize> {
    let mut first_stages = BTreeMap::new();
    for (stage, loaded) in (1..).zip(resources) {
        let Some(entry) = entry(loaded) else { continue };
        let consumer = consumers::prepare(index, &TeamTable::default(), entry, &mut Vec::new()).consumer;

        let name = Attribute::new(Dimension::Consumer, consumer.full_name.as_str());
        for attribute in attributes(&consumer).into_iter().chain([name]) {
            first_stages.entry(attribute).or_insert(stage);
        }
    }
    first_stages
}

/// Returns the first stage in which a Consumer matches `pattern`.
fn first_match(first_stages: &BTreeMap<Attribute, usize>, pattern: &Attribute) -> Option<usize> {
    if !pattern.is_wildcard() {
        return first_stages.get(pattern).copied();
    }
    let matching = first_stages.iter().filter(|(attribute, _)| {
        attribute.dimension == pattern.dimension && selector::matches(&pattern.value, &attribute.value)
    });
    matching.map(|(_, stage)| *stage).min()
}
