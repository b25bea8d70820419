//! The labels that an operator adds to request metrics: the team, the consumer, and request headers. Their number of
//! combinations is limited, because each has over 100 series and clients choose the values of headers.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hash};
use std::sync::{Mutex, PoisonError};

use hashbrown::{DefaultHashBuilder, HashMap, HashSet};
use metrics::Label;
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
    others: String,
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
        Self { others: format!("_other{END}").repeat(sources.len()), sources, ..Self::default() }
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

    /// Returns the values to use for the extra labels, within the limit on label sets. `other` is the metric's built-in
    /// labels, which are part of the set. It is unrelated to the value `_other`. If there is no room for `values`,
    /// those from headers become `_other`. If there is no room for that either, all do.
    pub(super) fn admit<'a>(
        &'a self,
        other: &impl Hash,
        values: &'a str,
        context: &RequestContext,
    ) -> Cow<'a, str> {
        // Each value adds one `END`, so this length means that there is nothing else.
        if values.len() == self.sources.len() {
            return values.into(); // All are empty.
        }

        let Admitted { hashes: sets, by_consumer } =
            &mut *self.admitted.lock().unwrap_or_else(PoisonError::into_inner);
        let name = context.consumer.as_ref().map_or("", Consumer::name);
        // Whether the label set is already known or can be added. If it can, this adds it.
        let mut has_room = |values: &str, is_chosen_by_client: bool| {
            let hash = self.hasher.hash_one((other, values));
            if sets.contains(&hash) {
                return true;
            }
            let held = by_consumer.get(name).copied().unwrap_or(0);
            if sets.len() >= MAX_LABEL_SETS {
                return false;
            }
            let free = MAX_LABEL_SETS - sets.len() - 1;
            // A consumer's first label set needs only room. Further ones must leave enough for other consumers.
            if is_chosen_by_client && held > 0 && !is_fair_share(held + 1, free) {
                return false;
            }
            by_consumer.insert(name.to_owned(), held + 1);
            sets.insert(hash)
        };
        if has_room(values, true) {
            return values.into();
        }

        // Try again with only the identity labels.
        let mut identity = String::new();
        for ((_, source), value) in self.sources.iter().zip(values.split(END)) {
            identity.push_str(if matches!(source, Source::Identity(_)) { value } else { "_other" });
            identity.push(END);
        }
        if identity != values && has_room(&identity, false) {
            identity.into()
        } else {
            (&*self.others).into()
        }
    }

    /// The labels that have a value.
    pub(super) fn labels(&self, values: &str) -> impl Iterator<Item = Label> {
        let pairs = self.sources.iter().zip(values.split(END)).filter(|(_, value)| !value.is_empty());
        pairs.map(|((name, _), value)| Label::new(name.clone(), value.to_owned()))
    }
}
