//! Lists the names by which policies select callers.

use tollgate_ratelimit::selector::{BudgetSelector, Dimension};

use super::{Snapshot, Spellings};

impl Snapshot {
    /// The organizations, teams or users that Teams, Budgets, Guardrails, ContentLogs, ResponseCaches, Capacities and
    /// the SignIn name without a wildcard, in that order. A name may be repeated.
    pub fn names_in_policies<'a>(
        &'a self,
        dimension: Dimension,
        wanted: Spellings<'a>,
    ) -> impl Iterator<Item = &'a str> {
        let is_team = dimension == Dimension::Team;
        let of_teams = self.teams.all().map(|(name, _)| name.as_str()).filter(move |_| is_team);
        let rules = self.sign_in.iter().flat_map(|sign_in| &sign_in.rules);
        let of_sign_in = rules.filter_map(|rule| rule.team.as_deref()).filter(move |_| is_team);
        let of_budgets = self.quota.budgets.caller_names(dimension.clone(), wanted);

        let classes = self.quota.capacities.iter().flat_map(|capacity| &capacity.selectors);
        let of_guardrails = self.guardrails.iter().map(|guardrail| &guardrail.coverage.selector);
        let selectors = of_guardrails
            .chain(self.content_logs.iter().map(|log| &log.coverage.selector))
            .chain(self.response_caches.iter().map(|cache| &cache.coverage.selector))
            .chain(classes.map(|class| &class.requests));
        let of_selectors = selectors
            .flat_map(selected_names)
            .filter_map(move |(one, name)| (one == dimension).then_some(name));

        let all = of_teams.chain(of_budgets).chain(of_selectors).chain(of_sign_in);
        all.filter(move |name| wanted.include(name) && !name.contains('*'))
    }
}

/// The patterns of a selector for organizations, teams and users.
pub(super) fn selected_names(selector: &BudgetSelector) -> impl Iterator<Item = (Dimension, &str)> {
    let of_callers = selector.matchers.iter().filter(|matcher| {
        matches!(matcher.dimension, Dimension::Organization | Dimension::Team | Dimension::User)
    });
    of_callers
        .flat_map(|matcher| matcher.patterns.iter().map(|name| (matcher.dimension.clone(), name.as_str())))
}
