//! Finds the known models behind a rule's wildcards, and describes a model with its limits and prices.

use std::collections::BTreeSet;

use tollgate_api_types::models::{ModelDetails, TokenPrices};

use super::{Candidate, Rule, Snapshot};

/// A name that no pattern of a model family matches.
const ARBITRARY_MODEL: &str = "?";

impl Snapshot {
    /// The known models that clients can request through the wildcards of `rule`, sorted. `is_routed` tells whether a
    /// request for a model reaches the rule.
    pub fn wildcard_models(&self, rule: &Rule, is_routed: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let mut models = BTreeSet::new();
        if !rule.any_model {
            return models;
        }

        for candidate in first_choices(rule) {
            // Finds a name that a client can request so that `upstream` is sent to this candidate.
            let requested = |upstream: &str| {
                let names = candidate.model_override.as_ref().map(|name| name.sources(upstream));
                names.unwrap_or_else(|| vec![upstream.to_owned()]).into_iter().find(|name| is_routed(name))
            };
            let prices = &self.quota.prices;
            // If the rule accepts any name, it says nothing about the backend, so only the models that the backend
            // certainly has are listed. A pattern such as `gpt-*` suggests that the backend has the models that match.
            let known = if requested(ARBITRARY_MODEL).is_some() {
                prices.certain_models(&candidate.backend)
            } else {
                prices.possible_models(&candidate.backend)
            };
            models.extend(known.into_iter().filter_map(requested));
        }
        models
    }

    /// The limits and prices of `model` at the backend that `rule` tries first, on `day` (days since 1970-01-01, UTC).
    pub fn model_details(&self, rule: &Rule, model: &str, day: u32) -> ModelDetails {
        let Some(candidate) = first_choices(rule).next() else { return ModelDetails::default() };
        let prices = &self.quota.prices;
        let upstream = candidate.model(model);
        let facts = prices.facts(&candidate.backend, &upstream, day);
        let rates = prices.find(&candidate.backend, &upstream, day).map(|price| price.prices.rates);
        ModelDetails {
            mode: tollgate_api_types::models::Mode::of(&upstream),
            context_window: facts.context_window,
            max_output: facts.max_output,
            prices: rates.map(|rates| TokenPrices {
                input: rates.input,
                output: rates.output,
                cache_read: rates.cached_input,
                cache_write: rates.cache_creation_input,
            }),
        }
    }
}

/// The candidates that get the rule's requests while nothing fails.
fn first_choices(rule: &Rule) -> impl Iterator<Item = &Candidate> {
    let active = rule.candidates.iter().filter(|one| one.weight > 0 && !one.is_context_fallback);
    let priority = active.clone().map(|one| one.priority).min();
    active.filter(move |one| Some(one.priority) == priority)
}
