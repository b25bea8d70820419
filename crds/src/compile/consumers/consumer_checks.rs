//! Warns about a `match` that no Consumer fits. It is no error, because the team may come later.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher};

use super::ConsumerSet;
use super::consumer_set::is_consumer_attribute;
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};

/// A value that is matched, and the problem to report while no Consumer has it.
pub(in crate::compile) struct ConsumerCheck(Dimension, String, Problem);

impl ConsumerCheck {
    /// The checks for the selector in a resource's field.
    pub(in crate::compile) fn all(
        index: &Index<'_>,
        (loaded, field): (&Loaded, &str),
        selector: &BudgetSelector,
    ) -> Vec<Self> {
        let has_sign_in = index.sign_ins.iter().next().is_some();
        let mut checks = Vec::new();
        for Matcher { dimension, patterns } in &selector.matchers {
            let is_claim = has_sign_in
                && matches!(dimension, Dimension::Organization | Dimension::Team | Dimension::User);
            for pattern in patterns.iter().filter(|_| is_consumer_attribute(dimension) && !is_claim) {
                let expected =
                    format!("a value that a Consumer has (no {dimension} matches {})", excerpt(pattern));
                checks.push(Self(dimension.clone(), pattern.clone(), loaded.ignored(field, expected)));
            }
        }
        checks
    }

    pub(in crate::compile) fn problem(&self, consumers: &ConsumerSet) -> Option<&Problem> {
        (!consumers.has_match(&self.0, &self.1)).then_some(&self.2)
    }
}
