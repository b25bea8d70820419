//! Warns about a `match` that no Consumer fits. This is not an error, because the Consumer may be added later.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension, Matcher};

use super::ConsumerSet;
use super::consumer_set::is_consumer_attribute;
use crate::compile::index::Index;
use crate::compile::quota::covers;
use crate::load::Loaded;
use crate::problem::{Problem, ProblemKind};

/// One pattern of a resource's `match` that should fit at least one Consumer.
///
/// The resource is compiled before the Consumers, and is not compiled again when they change. It therefore keeps this
/// check, which is evaluated whenever the problems are listed.
pub(in crate::compile) struct ConsumerCheck {
    /// The Consumer attribute that the pattern applies to.
    dimension: Dimension,
    pattern: String,
    /// The warning to report while no Consumer matches.
    warning: Problem,
}

impl ConsumerCheck {
    /// Returns a check for each Consumer pattern in `selector`, which was compiled from `field` of `loaded`.
    pub(in crate::compile) fn for_selector(
        index: &Index<'_>,
        loaded: &Loaded,
        field: &str,
        selector: &BudgetSelector,
    ) -> Vec<Self> {
        let has_sign_in = index.sign_ins.iter().next().is_some();
        let mut checks = Vec::new();

        for Matcher { dimension, patterns } in &selector.matchers {
            if !is_consumer_attribute(dimension) {
                continue;
            }
            // People who sign in bring these attributes in their token's claims, so no Consumer needs to have them.
            if has_sign_in && matches!(dimension, Dimension::Organization | Dimension::Team | Dimension::User)
            {
                continue;
            }

            for pattern in patterns {
                let field = covers::condition_field(field, dimension, 0);
                let warning = loaded.unmatched(&field, pattern, "a value that a Consumer has");
                checks.push(Self { dimension: dimension.clone(), pattern: pattern.clone(), warning });
            }
        }
        checks
    }

    /// Returns the check that the team of a Team has a Consumer. A mistyped name would leave the team without limits.
    pub(super) fn for_team(index: &Index<'_>, loaded: &Loaded, field: &str, team: &str) -> Option<Self> {
        // People who sign in bring their team in their token's claims.
        if index.sign_ins.iter().next().is_some() {
            return None;
        }
        let expected = "a team that a Consumer has (until then, this Team binds nobody)";
        let warning = loaded.ignored(field, ProblemKind::BindsNobody.expecting(expected));
        Some(Self { dimension: Dimension::Team, pattern: team.to_owned(), warning })
    }

    /// Returns the warning if none of `consumers` matches the pattern.
    pub(in crate::compile) fn problem(&self, consumers: &ConsumerSet) -> Option<&Problem> {
        if consumers.has_match(&self.dimension, &self.pattern) { None } else { Some(&self.warning) }
    }
}
