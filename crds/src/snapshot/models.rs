//! The data for the list of models that clients see (`/v1/models`).
//!
//! A rule that matches a pattern such as `gpt-*` names no models itself, so they are taken from the price catalog and
//! the PriceLists. The same sources give each model's limits and prices.

use std::collections::BTreeSet;

use tollgate_api_types::models::{ModelDetails, TokenPrices};

use super::{Candidate, Rule, Snapshot};

/// A probe that no pattern such as `gpt-*` matches. A rule that routes this name accepts any name.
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
            let client_name = |upstream: &str| {
                let names = match &candidate.model_override {
                    Some(model_override) => model_override.sources(upstream),
                    None => vec![upstream.to_owned()],
                };
                names.into_iter().find(|name| is_routed(name))
            };
            let prices = &self.quota.prices;
            // If the rule accepts any name, it says nothing about the backend, so only the models that the backend
            // certainly has are listed. A pattern such as `gpt-*` suggests that the backend has the models that match.
            let accepts_any_name = client_name(ARBITRARY_MODEL).is_some();
            let known = if accepts_any_name {
                prices.certain_models(&candidate.backend)
            } else {
                prices.possible_models(&candidate.backend)
            };
            models.extend(known.into_iter().filter_map(client_name));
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
