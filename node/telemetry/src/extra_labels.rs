//! The labels that an operator adds to request metrics: the team, the consumer, and request headers.
//!
//! A *label set* is one combination of values for a metric's built-in and extra labels. Each creates over 100 series,
//! and clients choose the values of headers, so the number of label sets is limited. Beyond the limit, values are
//! replaced by `_other`.
//!
//! A request's values are passed around as one string, which is cheap to hash. For the labels `team` and `consumer`,
//! it could be `"search\0alice\0"`.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hash};

use hashbrown::{DefaultHashBuilder, HashMap, HashSet};
use metrics::Label;
use parking_lot::Mutex;
use tollgate_identity::consumer::Consumer;
use tollgate_identity::share::is_fair_share;

use super::attributes::{HeaderAttributes, Signal};
use super::context::RequestContext;

/// The max number of label sets that have the values of extra labels.
const MAX_LABEL_SETS: usize = 1_000;
/// Ends each value. Header values cannot contain it.
const END: char = '\0';
/// The prefixes and the full names of the built-in labels, which an extra label must not use.
const TAKEN_PREFIXES: [&str; 3] = ["gen_ai_", "mcp_", "capability_"];
const TAKEN: [&str; 4] = ["error_type", "status", "reason", "le"];

/// A label from the caller's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityLabel {
    Team,
    Consumer,
}

enum Source {
    Identity(IdentityLabel),
    Attribute(String),
}

/// The extra labels, and the label sets that have them.
#[derive(Default)]
pub struct ExtraLabels {
    /// The name of each label, and where its value comes from.
    sources: Vec<(String, Source)>,
    /// The value `_other` for every label, which requests beyond the limit get.
    all_other: String,
    hasher: DefaultHashBuilder,
    admitted: Mutex<Admitted>,
}

/// The label sets that count toward the limit.
#[derive(Default)]
struct Admitted {
    hashes: HashSet<u64>,
    /// How many label sets each consumer has added.
    by_consumer: HashMap<String, usize>,
}

/// Who determines the values of a label set.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChosenBy {
    /// The values may come from request headers, so one client could create any number of label sets.
    Client,
    /// The values come only from the consumer's identity.
    Operator,
}

impl Admitted {
    /// Adds a label set if there is room for it. Returns whether the set is now admitted.
    fn try_add(&mut self, hash: u64, consumer: &str, chosen_by: ChosenBy) -> bool {
        if self.hashes.contains(&hash) {
            return true;
        }
        if self.hashes.len() >= MAX_LABEL_SETS {
            return false;
        }
        // A consumer's first label set needs only room. Further ones must leave enough for other consumers.
        let held = self.by_consumer.get(consumer).copied().unwrap_or(0);
        let free_afterwards = MAX_LABEL_SETS - self.hashes.len() - 1;
        if chosen_by == ChosenBy::Client && held > 0 && !is_fair_share(held + 1, free_afterwards) {
            return false;
        }
        self.by_consumer.insert(consumer.to_owned(), held + 1);
        self.hashes.insert(hash);
        true
    }
}

impl ExtraLabels {
    pub fn new(identity: &[IdentityLabel], attributes: &HeaderAttributes) -> Self {
        let all = [("team", IdentityLabel::Team), ("consumer", IdentityLabel::Consumer)];
        let wanted = all.into_iter().filter(|(_, label)| identity.contains(label));
        let mut sources: Vec<_> =
            wanted.map(|(name, label)| (name.to_owned(), Source::Identity(label))).collect();
        for mapping in attributes.of(Signal::Metrics) {
            let name = mapping.label();
            if TAKEN.contains(&&*name)
                || TAKEN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                || sources.iter().any(|(other, _)| *other == name)
            {
                tracing::warn!(
                    "the header attribute `{name}` is no metric label: the metrics already have such a label"
                );
            } else {
                sources.push((name, Source::Attribute(mapping.attribute.clone())));
            }
        }
        Self { all_other: format!("_other{END}").repeat(sources.len()), sources, ..Self::default() }
    }

    /// The request's value for each extra label, each followed by `END`. The string is empty if there are no extra
    /// labels.
    pub(super) fn values(&self, context: &RequestContext) -> String {
        let mut values = String::new();
        let consumer = context.consumer.as_ref();
        for (_, source) in &self.sources {
            let value = match source {
                Source::Identity(IdentityLabel::Team) => {
                    consumer.and_then(|one| one.authenticated()?.team.as_deref())
                }
                Source::Identity(IdentityLabel::Consumer) => consumer.map(Consumer::name),
                Source::Attribute(wanted) => context
                    .attributes
                    .of(Signal::Metrics)
                    .find(|(name, _)| name == wanted)
                    .map(|(_, value)| value),
            };
            // Splitting and joining removes any `END` from the value.
            values.extend(value.unwrap_or_default().split(END));
            values.push(END);
        }
        values
    }

    /// Returns the values to use for the extra labels, within the limit on label sets. `built_in` is the metric's own
    /// labels. If there is no room for `values`, those from headers become `_other`. If there is no room for that label
    /// set either, all values do.
    pub(super) fn admit<'a>(
        &'a self,
        built_in: &impl Hash,
        values: &'a str,
        context: &RequestContext,
    ) -> Cow<'a, str> {
        // An empty value is only its `END`, which is one byte.
        let are_all_empty = values.len() == self.sources.len();
        if are_all_empty {
            return values.into();
        }

        let mut admitted = self.admitted.lock();
        let consumer = context.consumer.as_ref().map_or("", Consumer::name);
        let hash = |values: &str| self.hasher.hash_one((built_in, values));
        if admitted.try_add(hash(values), consumer, ChosenBy::Client) {
            return values.into();
        }

        let identity_only = self.without_header_values(values);
        if identity_only != values && admitted.try_add(hash(&identity_only), consumer, ChosenBy::Operator) {
            return identity_only.into();
        }
        self.all_other.as_str().into()
    }

    /// Replaces each value that comes from a header with `_other`.
    fn without_header_values(&self, values: &str) -> String {
        let mut replaced = String::new();
        for ((_, source), value) in self.sources.iter().zip(values.split(END)) {
            replaced.push_str(if matches!(source, Source::Identity(_)) { value } else { "_other" });
            replaced.push(END);
        }
        replaced
    }

    /// The labels that have a value.
    pub(super) fn labels(&self, values: &str) -> impl Iterator<Item = Label> {
        let pairs = self.sources.iter().zip(values.split(END)).filter(|(_, value)| !value.is_empty());
        pairs.map(|((name, _), value)| Label::new(name.clone(), value.to_owned()))
    }
}
