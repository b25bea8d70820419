//! Reads fallback lists, and finds the fallbacks of a model (`router_utils/fallback_event_handlers.py`).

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

    /// The list of fallbacks that applies to a model. An exact name wins, then a name that differs by the provider's
    /// prefix, then a pattern, then `*`.
    pub(super) fn direct(&self, model: &str) -> &[String] {
        let bare = |name| providers::split(name).map_or(name, |(_, bare)| bare);
        let rank = |name| match name {
            _ if name == model => Some(0),
            "*" => Some(3),
            _ if !model.contains('*') && (bare(name) == model || name == bare(model)) => Some(1),
            _ => matches(name, model).then_some(2),
        };
        let ranked = self.lists.iter().filter_map(|list| Some((rank(list.model.as_str())?, &list.targets)));
        ranked.min_by_key(|(rank, _)| *rank).map_or(&[], |(_, targets)| targets)
    }
}

/// Reports a fallback that has more than a model name.
fn report_parameters(target: &Value, path: &str, report: &mut Report) {
    let is_plain = target.as_object().map_or(scalar(target).is_some(), |fields| fields.keys().eq(["model"]));
    if !is_plain {
        report.dropped(path, "Only the model name of a fallback is imported");
    }
}
