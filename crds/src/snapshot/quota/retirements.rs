//! Finds the routes to models that their provider shuts down soon.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::prices::{PriceScope, PriceTable};
use super::vendors;
use crate::catalog::claims;
use crate::schema::parse_unix_day;
use crate::snapshot::{Backend, Candidate, Rule, Snapshot};

/// A shutdown is announced this many days ahead.
const NOTICE_DAYS: i64 = 60;
/// The max number of teams that a warning names.
const MAX_NAMED_TEAMS: usize = 20;

/// A line of the ledger: a team has requested a model.
#[derive(Clone, Debug, Default)]
pub struct ModelUse {
    /// The route, as `namespace/name`.
    pub route: String,
    /// The backend that responded, as `namespace/name`.
    pub backend: String,
    /// The name in the request.
    pub model: String,
    /// Empty for a consumer without a team.
    pub team: String,
}

/// A route to a model that shuts down soon, or has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retirement {
    /// The route, as `namespace/name`.
    pub route: String,
    /// The backend, as `namespace/name`.
    pub backend: String,
    /// The model's name at the backend.
    pub model: String,
    /// The day of the shutdown, as YYYY-MM-DD.
    pub date: String,
    /// Negative once that day has passed.
    pub days_left: i64,
    /// The teams whose requests the route may send to the model.
    pub teams: BTreeSet<String>,
}

impl Snapshot {
    /// The retirements as of `today`, in days since 1970. A rule with a wildcard names no model, so it counts with those
    /// that `uses` has.
    pub fn retirements(&self, today: u32, uses: &[ModelUse]) -> Vec<Retirement> {
        let mut by_route: BTreeMap<&str, Vec<&ModelUse>> = BTreeMap::new();
        for used in uses {
            by_route.entry(&used.route).or_default().push(used);
        }
        let mut found = BTreeMap::new();
        for rule in self.routes.rules() {
            let route = rule.route.to_string();
            let uses = by_route.get(&*route).map_or(&[][..], Vec::as_slice);
            for candidate in &rule.candidates {
                for (requested, teams) in requested_models(rule, candidate, uses) {
                    let model = candidate.model(requested);
                    let Some(date) = self.quota.prices.shutdown(&candidate.backend, &model, today) else {
                        continue;
                    };
                    let days_left =
                        parse_unix_day(date).map_or(i64::MAX, |day| i64::from(day) - i64::from(today));
                    if days_left <= NOTICE_DAYS {
                        let key = (route.clone(), candidate.backend.name.to_string(), model.into_owned());
                        let (.., all) = found.entry(key).or_insert((date, days_left, BTreeSet::new()));
                        all.extend(teams.into_iter().filter(|team| !team.is_empty()).map(str::to_owned));
                    }
                }
            }
        }
        let retirement = |((route, backend, model), (date, days_left, teams)): (_, (&str, _, _))| {
            Retirement { route, backend, model, date: date.to_owned(), days_left, teams }
        };
        found.into_iter().map(retirement).collect()
    }
}

/// The names by which clients reach a candidate, each with the teams that have used it.
fn requested_models<'a>(
    rule: &'a Rule,
    candidate: &Candidate,
    uses: &[&'a ModelUse],
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut names: BTreeMap<&str, Vec<&str>> = rule.models.iter().map(|name| (&**name, Vec::new())).collect();
    if rule.any_model && candidate.fixed_model().is_some() {
        names.insert("", Vec::new());
    }
    let backend = candidate.backend.name.to_string();
    for used in uses {
        if names.contains_key(&*used.model) || (rule.any_model && used.backend == backend) {
            names.entry(&used.model).or_default().push(&used.team);
        }
    }
    names
}

impl PriceTable {
    /// The day on which a backend's vendor shuts a model down. Resellers have dates of their own.
    fn shutdown(&self, backend: &Backend, model: &str, today: u32) -> Option<&str> {
        // The sources list a fine-tune such as `ft:gpt-4o:acme::id` as `ft:gpt-4o`.
        let base_end = model.match_indices(':').nth(1).filter(|_| model.starts_with("ft:"));
        let of_base = base_end.and_then(|(end, _)| self.shutdown(backend, &model[..end], today));
        let all = vendors::of(backend);
        let own = if vendors::is_certain(backend) { &all[..1] } else { all };
        let is_own =
            |scope: &PriceScope| !matches!(scope, PriceScope::Vendor(vendor) if !own.contains(vendor));
        let mut rows = self.rows_for(backend, model, today).filter(|row| is_own(&row.scope));
        let listed = rows.find_map(|row| row.shutdown.as_deref());
        listed.or_else(|| own.iter().find_map(|vendor| claims::shutdown(*vendor, model))).or(of_base)
    }
}

impl fmt::Display for Retirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { route, backend, model, date, days_left, teams } = self;
        let event = if *days_left < 0 { "was shut down" } else { "shuts down" };
        write!(f, "the route {route} leads to {model} at the backend {backend}, which {event} on {date}")?;
        let mut named: Vec<&str> = teams.iter().take(MAX_NAMED_TEAMS).map(String::as_str).collect();
        if teams.len() > MAX_NAMED_TEAMS {
            named.push("and more");
        }
        if named.is_empty() { Ok(()) } else { write!(f, "; these teams have used it: {}", named.join(", ")) }
    }
}
