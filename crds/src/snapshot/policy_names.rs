//! Lists the names by which policies select callers.

use tollgate_ratelimit::selector::Dimension;

use super::Snapshot;

impl Snapshot {
    /// The values without a wildcard that Teams, Budgets, Guardrails, ContentLogs, ResponseCaches, Capacities and the
    /// SignIn name in this dimension, in that order. A value may be repeated.
    pub fn names_in_policies(&self, dimension: Dimension) -> impl Iterator<Item = &str> {
        let is_team = dimension == Dimension::Team;
        let of_teams = self.teams.all().map(|(name, _)| name).filter(move |_| is_team);
        let rules = self.sign_in.iter().flat_map(|sign_in| &sign_in.rules);
        let of_sign_in = rules.filter_map(|rule| rule.team.as_ref()).filter(move |_| is_team);

        let classes = self.quota.capacities.iter().flat_map(|capacity| &capacity.selectors);
        let budgets = self.quota.budgets.all();
        let selectors = budgets
            .map(|compiled| &compiled.budget.covers)
            .chain(self.guardrails.iter().map(|guardrail| &guardrail.coverage.selector))
            .chain(self.content_logs.iter().map(|log| &log.coverage.selector))
            .chain(self.response_caches.iter().map(|cache| &cache.coverage.selector))
            .chain(classes.map(|class| &class.requests));
        let of_selectors = selectors
            .flat_map(|selector| &selector.matchers)
            .filter(move |matcher| matcher.dimension == dimension)
            .flat_map(|matcher| &matcher.patterns);

        of_teams.chain(of_selectors).chain(of_sign_in).map(String::as_str).filter(|name| !name.contains('*'))
    }
}
