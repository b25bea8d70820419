//! Decides which model names become metric labels. Clients choose the names, and each label set has over 100 series.

use hashbrown::{HashMap, HashSet};
use tollgate_identity::share::is_fair_share;

/// The max number of label sets with a model's name.
const MAX_LABEL_SETS: usize = 2_000;
/// The max number of names that no route lists and no response has repeated. Names that were served have this limit, and
/// so do names that failed, so that typos leave room for real models.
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

/// The names that are labels, and who brought them in.
#[derive(Default)]
pub(crate) struct ModelNames {
    /// The names that a route lists or a response has repeated.
    known: HashSet<String>,
    /// All other names, in two classes: those that failed, and those that were served.
    unknown: [HashSet<String>; 2],
    label_sets: usize,
    added_by: HashMap<String, Added>,
}

/// What one consumer's requests have added.
#[derive(Clone, Copy, Default)]
struct Added {
    label_sets: usize,
    unknown: [usize; 2],
}

impl ModelNames {
    /// Whether a new label set may have the name `model`. If so, it is counted.
    pub(crate) fn allow(&mut self, model: &str, evidence: Evidence, consumer: Option<&str>) -> bool {
        // A name that a route lists does not count against the consumer.
        let consumer = if evidence == Evidence::Route { None } else { consumer };
        let is_known = matches!(evidence, Evidence::Route | Evidence::Response);
        // The index into `unknown`: 0 for a name that failed, and 1 for one that was served.
        let class = usize::from(evidence == Evidence::Success);
        let is_new = !is_known
            && !self.known.contains(model)
            && !self.unknown.iter().any(|names| names.contains(model));

        let mut added = consumer.and_then(|name| self.added_by.get(name).copied()).unwrap_or_default();
        // The consumer has added `held` of the `used` entries. Its first entry needs only room, and further ones must
        // leave enough for other consumers.
        let has_room = |held: usize, used: usize, limit: usize| {
            used < limit && (held == 0 || is_fair_share(held + 1, limit - used - 1))
        };
        if !has_room(added.label_sets, self.label_sets, MAX_LABEL_SETS)
            || (is_new && !has_room(added.unknown[class], self.unknown[class].len(), MAX_UNKNOWN_MODELS))
        {
            return false;
        }

        self.label_sets += 1;
        if is_new {
            self.unknown[class].insert(model.to_owned());
            added.unknown[class] += 1;
        } else if is_known {
            self.known.insert(model.to_owned());
        }
        added.label_sets += 1;
        if let Some(consumer) = consumer {
            self.added_by.insert(consumer.to_owned(), added);
        }
        true
    }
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
