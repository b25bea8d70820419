//! Reads LiteLLM's fallback lists, and finds the models to try when one fails
//! (`router_utils/fallback_event_handlers.py`).
//!
//! `fallbacks: [{gpt-5: [claude, gemini]}, mistral]` gives `gpt-5` two fallbacks, and every other model one.

use serde_json::Value;
use tollgate_ratelimit::selector::matches;

use super::fields::{Fields, scalar};
use super::providers;
use super::report::Report;

/// `ROUTER_MAX_FALLBACKS` in `constants.py`.
const MAX_DEPTH: usize = 5;

/// One setting, such as `fallbacks`.
#[derive(Default)]
pub(super) struct Fallbacks {
    pub(super) lists: Vec<FallbackList>,
}

/// The fallbacks of one model.
pub(super) struct FallbackList {
    /// The model's name or pattern. `*` has the default list.
    pub(super) model: String,
    pub(super) targets: Vec<String>,
    /// Where the list is in the configuration, for the report.
    pub(super) path: String,
}

/// How a list's name fits a model, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Exact,
    /// The names differ only by the provider's prefix.
    WithoutProvider,
    Pattern,
    /// The default list, `*`.
    Default,
}

impl Fallbacks {
    /// Adds the entries of a setting. Earlier entries take precedence.
    pub(super) fn read(&mut self, section: &mut Fields<'_>, name: &str, report: &mut Report) {
        let as_list = |value: &Value| {
            value.as_array().cloned().or_else(|| value.is_object().then(|| vec![value.clone()]))
        };
        let path = section.path_of(name);
        let mut defaults = Vec::new();
        for (index, entry) in section.take_if(name, as_list).into_iter().flatten().enumerate() {
            let path = format!("{path}[{index}]");
            // A name alone, or as `{model: NAME}`, is a fallback for all models.
            if let Some(model) = entry.as_str().or(entry["model"].as_str()) {
                defaults.push(model.to_owned());
                report_parameters(&entry, &path, report);
                continue;
            }
            let Value::Object(lists) = entry else {
                report.dropped(path, "This item is not a mapping");
                continue;
            };
            for (model, targets) in lists {
                let targets = targets.as_array().map_or(std::slice::from_ref(&targets), Vec::as_slice);
                for target in targets {
                    report_parameters(target, &path, report);
                }
                if self.has_list(&model) {
                    report.dropped(&path, "An earlier list of fallbacks for this model takes precedence");
                    continue;
                }
                let names = targets.iter().filter_map(|target| scalar(target.get("model").unwrap_or(target)));
                self.lists.push(FallbackList { model, targets: names.collect(), path: path.clone() });
            }
        }
        if !defaults.is_empty() {
            self.lists.push(FallbackList { model: "*".to_owned(), targets: defaults, path });
        }
    }

    /// Whether there is a list for exactly this name.
    pub(super) fn has_list(&self, model: &str) -> bool {
        self.lists.iter().any(|list| list.model == model)
    }

    /// The fallbacks of a model in order, each followed by its own.
    pub(super) fn chain(&self, model: &str) -> Vec<String> {
        let mut chain = vec![model.to_owned()];
        self.extend(&mut chain, model, MAX_DEPTH);
        // The model itself was in the chain only to stop cycles.
        chain.split_off(1)
    }

    fn extend(&self, chain: &mut Vec<String>, model: &str, depth: usize) {
        if depth == 0 {
            return;
        }
        for target in self.direct(model) {
            if !chain.contains(target) {
                chain.push(target.clone());
                self.extend(chain, target, depth - 1);
            }
        }
    }

    /// The targets of the list that fits a model best.
    pub(super) fn direct(&self, model: &str) -> &[String] {
        let fitting = self.lists.iter().filter_map(|list| Some((fit(&list.model, model)?, &list.targets)));
        fitting.min_by_key(|(fit, _)| *fit).map_or(&[], |(_, targets)| targets)
    }
}

/// How the list with this `name` fits a model. `None` if it does not apply.
fn fit(name: &str, model: &str) -> Option<Fit> {
    if name == model {
        Some(Fit::Exact)
    } else if name == "*" {
        Some(Fit::Default)
    } else if !model.contains('*') && (without_provider(name) == model || name == without_provider(model)) {
        Some(Fit::WithoutProvider)
    } else {
        matches(name, model).then_some(Fit::Pattern)
    }
}

fn without_provider(name: &str) -> &str {
    providers::split(name).map_or(name, |(_, bare)| bare)
}

/// Reports a fallback that has more than a model name.
fn report_parameters(target: &Value, path: &str, report: &mut Report) {
    let is_plain = target.as_object().map_or(scalar(target).is_some(), |fields| fields.keys().eq(["model"]));
    if !is_plain {
        report.dropped(path, "Only the model name of a fallback is imported");
    }
}
