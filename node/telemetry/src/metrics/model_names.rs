//! Decides which model names become metric labels.
//!
//! Clients choose the names, and each label set (a combination of label values) creates over 100 series. So the number
//! of label sets is limited, and names that may not be real models have a much lower limit. No consumer may use up
//! either limit. The caller reports a name that is not allowed as `_other`.

use hashbrown::{HashMap, HashSet};
use tollgate_identity::share::is_fair_share;

/// The max number of label sets with a model's name.
const MAX_LABEL_SETS: usize = 2_000;
/// The max number of unknown names, which no route lists and no response has repeated. It applies separately to names
/// that were served and names that failed, so that typos leave room for real models.
const MAX_UNKNOWN_MODELS: usize = 100;

/// What shows that a model exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// A route lists the name.
    Route,
    /// The response names the model, perhaps with a date.
    Response,
    /// The request was served. Some servers answer to any name.
    Success,
    /// The request failed.
    None,
}

/// The names that are labels, and which consumers added them.
#[derive(Default)]
pub(crate) struct ModelNames {
    /// The names that a route lists or a response has repeated.
    known: HashSet<String>,
    unknown: ByOutcome<HashSet<String>>,
    label_sets: usize,
    added_by: HashMap<String, Added>,
}

/// What one consumer's requests have added.
#[derive(Clone, Copy, Default)]
struct Added {
    label_sets: usize,
    unknown: ByOutcome<usize>,
}

/// One value for the unknown names whose first request was served, and one for those whose first request failed.
#[derive(Clone, Copy, Default)]
struct ByOutcome<T> {
    served: T,
    failed: T,
}

impl ModelNames {
    /// Whether a new label set may have the name `model`. If so, it is counted.
    pub(crate) fn allow(&mut self, model: &str, evidence: Evidence, consumer: Option<&str>) -> bool {
        // A name that a route lists does not count against the consumer.
        let consumer = if evidence == Evidence::Route { None } else { consumer };
        let mut added = consumer.and_then(|name| self.added_by.get(name).copied()).unwrap_or_default();
        if !has_room(added.label_sets, self.label_sets, MAX_LABEL_SETS) {
            return false;
        }

        if matches!(evidence, Evidence::Route | Evidence::Response) {
            self.known.insert(model.to_owned());
        } else if !self.contains(model) {
            let (names, added_names) = if evidence == Evidence::Success {
                (&mut self.unknown.served, &mut added.unknown.served)
            } else {
                (&mut self.unknown.failed, &mut added.unknown.failed)
            };
            if !has_room(*added_names, names.len(), MAX_UNKNOWN_MODELS) {
                return false;
            }
            names.insert(model.to_owned());
            *added_names += 1;
        }

        self.label_sets += 1;
        added.label_sets += 1;
        if let Some(consumer) = consumer {
            self.added_by.insert(consumer.to_owned(), added);
        }
        true
    }

    fn contains(&self, model: &str) -> bool {
        self.known.contains(model)
            || self.unknown.failed.contains(model)
            || self.unknown.served.contains(model)
    }
}

/// Whether a consumer that has added `held` of the `used` entries may add another. Its first entry needs only room, and
/// further ones must leave enough for other consumers.
const fn has_room(held: usize, used: usize, limit: usize) -> bool {
    used < limit && (held == 0 || is_fair_share(held + 1, limit - used - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_consumer_leaves_labels_for_the_others() {
        let mut names = ModelNames::default();
        #[rustfmt::skip]
        let rows = [
            // consumer evidence            labeled why
            (Some("a"), Evidence::None,     87,     "7/8 of the unknown names"),
            (Some("b"), Evidence::None,     11,     "7/8 of the rest"),
            (None,      Evidence::None,     2,      "anonymous clients may use them up"),
            (Some("a"), Evidence::Success,  87,     "names that failed leave room for those that are served"),
            (Some("a"), Evidence::Response, 1_564,  "a server that repeats any name"),
            (Some("a"), Evidence::Route,    249,    "the operator chose these names"),
        ];
        for (row, (consumer, evidence, labeled, why)) in rows.into_iter().enumerate() {
            let allowed = (0..3_000).filter(|at| names.allow(&format!("{row}-{at}"), evidence, consumer));
            assert_eq!(allowed.count(), labeled, "{why}");
        }
    }
}
