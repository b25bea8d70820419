//! Holds the compiled Consumers, and updates them incrementally.
//!
//! The `mark_*` methods find the Consumers that a change to another resource affects, and [`ConsumerSet::update`]
//! compiles them again. Consumers that claim the same key or subject are always compiled together, so that the owner of
//! a credential does not depend on the order of their changes.
//!
//! `Loaded` is a resource as it was parsed, and `Position` orders resources by file and line. The *base* is the
//! compiled configuration without Consumers and Budgets. `Changes` maps each name to compile again to its new resource,
//! or to `None` if the resource was deleted.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::selector::{self, Dimension};

use super::consumer::{self, Credential, Prepared};
use crate::compile::base::Base;
use crate::compile::changes::Changes;
use crate::compile::index::{Entry, Index};
use crate::compile::served_names::{KnownNames, NameIndex};
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{ConsumerSpec, Resource};
use crate::snapshot::{
    BudgetTable, CompiledBudget, Consumer, ConsumerTable, Position, ResourceName, Successor, Tier,
};

/// An attribute of a Consumer, such as its team, with a value or with a pattern for values.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::compile) struct Attribute {
    pub(in crate::compile) dimension: Dimension,
    pub(in crate::compile) value: Box<str>,
}

impl Attribute {
    pub(in crate::compile) fn new(dimension: Dimension, value: impl Into<Box<str>>) -> Self {
        Self { dimension, value: value.into() }
    }

    /// The attribute that says that a key continues the buckets of another. `bucket` may be `*`.
    pub(in crate::compile) fn of_successor(key: &str, bucket: &str) -> Self {
        Self::new(Dimension::ApiKey, format!("{key}={bucket}"))
    }

    /// Whether the value is a pattern with a wildcard.
    pub(in crate::compile) fn is_wildcard(&self) -> bool {
        self.value.contains('*')
    }
}

/// All Consumers, including invalid ones.
#[derive(Clone, Default)]
pub(in crate::compile) struct ConsumerSet {
    pub(in crate::compile) table: ConsumerTable,
    /// The Secrets that Consumers refer to.
    pub(in crate::compile) secrets: OrdSet<ResourceName>,
    /// Each of `secrets` with the name of each Consumer that refers to it.
    secret_users: OrdSet<(ResourceName, Arc<str>)>,
    by_name: OrdMap<Arc<str>, Arc<Compiled>>,
    /// For each credential, the Consumers that claim it but lost it to its owner. One takes over if the owner goes.
    losers: imbl::HashMap<Credential, OrdSet<Arc<str>>>,
    /// The number of Consumers with each attribute. Consumer names are not counted here, because `table` has them.
    attribute_counts: OrdMap<Attribute, u32>,
    /// The names that the Consumers use in `limitedTo`, for warnings about names that match nothing.
    limit_names: NameIndex,
    /// Each Consumer's problems, in the order of files and lines.
    problems: OrdMap<Position, Arc<[Problem]>>,
}

/// A registered Consumer, with what is needed to remove it again.
struct Compiled {
    loaded: Arc<Loaded>,
    credentials: Box<[Credential]>,
    /// The budgets that enforce `requestsAtOnce`.
    budgets: Box<[Arc<CompiledBudget>]>,
}

/// A Consumer between its removal from the table and its registration.
struct Staged {
    name: Arc<str>,
    loaded: Arc<Loaded>,
    /// `None` if the Consumer is invalid.
    prepared: Option<Prepared>,
    credentials: Box<[Credential]>,
    problems: Vec<Problem>,
}

/// Whether the values of this dimension come from Consumers, so that a pattern for it should match one.
pub(in crate::compile) const fn is_consumer_attribute(dimension: &Dimension) -> bool {
    matches!(
        dimension,
        Dimension::Organization
            | Dimension::Team
            | Dimension::User
            | Dimension::Consumer
            | Dimension::Label(_)
    )
}

impl ConsumerSet {
    pub(in crate::compile) fn get(&self, name: &str) -> Option<&Arc<Loaded>> {
        self.by_name.get(name).map(|compiled| &compiled.loaded)
    }

    pub(in crate::compile) fn resources(&self) -> impl Iterator<Item = &Arc<Loaded>> {
        self.by_name.values().map(|compiled| &compiled.loaded)
    }

    pub(in crate::compile) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems.values().flat_map(|problems| problems.iter())
    }

    /// The warnings about names in `limitedTo` that match nothing.
    pub(in crate::compile) fn unmatched_limits(&self, known: &KnownNames) -> Vec<Problem> {
        self.limit_names.warnings(known, |name| self.get(name).map(Arc::as_ref))
    }

    /// Whether the pattern matches this attribute of any Consumer.
    pub(in crate::compile) fn has_match(&self, dimension: &Dimension, pattern: &str) -> bool {
        // The values are sorted, so only those that start with the text before the first wildcard are compared. A
        // pattern without a wildcard can only equal the first of them.
        let (prefix, max_candidates) = match pattern.split_once('*') {
            Some((prefix, _)) => (prefix, usize::MAX),
            None => (pattern, 1),
        };

        if *dimension == Dimension::Consumer {
            let mut names = self.table.names_from(prefix).take(max_candidates);
            return names.any(|name| selector::matches(pattern, name));
        }

        self.attribute_counts
            .range(Attribute::new(dimension.clone(), prefix)..)
            .map(|(attribute, _count)| attribute)
            .take_while(|attribute| attribute.dimension == *dimension && attribute.value.starts_with(prefix))
            .take(max_candidates)
            .any(|attribute| selector::matches(pattern, &attribute.value))
    }

    /// Adds the Consumers that depend on a part of the base that has changed to `changes`.
    pub(in crate::compile) fn mark_after_base_change(&self, old: &Base, new: &Base, changes: &mut Changes) {
        self.mark_token_subjects(old, new, changes);
        let teams = &new.snapshot.teams;
        if old.snapshot.teams == *teams {
            return;
        }
        // A Consumer is affected if its Team was added, removed or changed.
        for consumer in self.table.all() {
            if consumer.bound_by.as_ref() != teams.binding(consumer.team.as_deref()) {
                self.mark(&consumer.full_name.as_str().into(), changes);
            }
        }
    }

    /// Adds all Consumers with a `jwt` to `changes`, if an issuer that one of them names was added or removed. Naming
    /// an unknown issuer is a problem, so their problems may have changed.
    fn mark_token_subjects(&self, old: &Base, new: &Base, changes: &mut Changes) {
        let old_issuers = &old.snapshot.issuers;
        let new_issuers = &new.snapshot.issuers;
        let has_changed = self
            .table
            .subject_issuers()
            .any(|issuer| old_issuers.find(issuer).is_empty() != new_issuers.find(issuer).is_empty());
        if !has_changed {
            return;
        }

        for (name, compiled) in &self.by_name {
            if entry(&compiled.loaded).is_some_and(|entry| entry.spec.jwt.is_some()) {
                self.mark(name, changes);
            }
        }
    }

    /// Adds the Consumers that refer to the Secret to `changes`.
    pub(in crate::compile) fn mark_users_of(&self, secret: &ResourceName, changes: &mut Changes) {
        self.users_of(secret).for_each(|name| self.mark(name, changes));
    }

    /// Returns the names of the Consumers that refer to the Secret.
    fn users_of<'a>(&'a self, secret: &'a ResourceName) -> impl Iterator<Item = &'a Arc<str>> {
        // The empty name sorts first, so the range starts at this Secret's first user.
        let later = self.secret_users.range((secret.clone(), Arc::from(""))..);
        later.take_while(move |(used, _)| used == secret).map(|(_, name)| name)
    }

    /// Schedules an unchanged Consumer to be compiled again. If `changes` already has an entry for it, that entry
    /// stays.
    fn mark(&self, name: &Arc<str>, changes: &mut Changes) {
        changes.entry(Arc::clone(name)).or_insert_with(|| self.get(name).cloned());
    }

    /// Compiles the changed Consumers. Returns the attributes that appeared or disappeared: those that no Consumer had
    /// before, and those that no Consumer has any more.
    pub(in crate::compile) fn update(
        &mut self,
        changes: Changes,
        index: &Index<'_>,
        base: &Base,
        budgets: &mut BudgetTable,
    ) -> BTreeSet<Attribute> {
        // First remove all affected Consumers, so that their credentials are free. Then register the new versions.
        let mut staged = Vec::new();
        let mut toggled = BTreeSet::new();
        let mut seen: HashSet<Arc<str>> = changes.keys().cloned().collect();
        // Reversed, because `pop` takes from the end.
        let mut queue: Vec<_> = changes.into_iter().rev().collect();
        while let Some((name, loaded)) = queue.pop() {
            let old = self.by_name.get(&name).cloned();
            let new = loaded.map(|loaded| Staged::new(&name, loaded, index, base));

            // Every other Consumer that claims one of these credentials must be compiled again too.
            let credentials = old
                .iter()
                .flat_map(|old| &old.credentials)
                .chain(new.iter().flat_map(|new| &new.credentials));
            for rival in credentials.flat_map(|credential| self.claimants(credential)) {
                if seen.insert(Arc::clone(&rival)) {
                    queue.push((Arc::clone(&rival), self.get(&rival).cloned()));
                }
            }

            if let Some(old) = old {
                self.remove(&name, &old, &mut toggled);
                budgets.replace(&old.budgets, &[]);
            }
            staged.extend(new);
        }

        // The first Consumer to register a credential owns it: the platform's before a tenant's, and then the oldest.
        staged.sort_by_cached_key(|Staged { loaded, .. }| {
            (index.is_tenant(loaded), loaded.created_at_s, Position(Arc::clone(loaded)))
        });
        for consumer in staged {
            let compiled = self.register(consumer, base, &mut toggled);
            budgets.replace(&[], &compiled.budgets);
        }
        toggled
    }

    /// The owner of a credential, and the other Consumers that claim it.
    fn claimants(&self, credential: &Credential) -> impl Iterator<Item = Arc<str>> {
        let owner = match credential {
            Credential::Key(digest) => self.table.by_digest(digest).map(|record| &record.consumer),
            Credential::Subject(subject) => self.table.by_subject(&subject.issuer, &subject.name),
        };
        let losers = self.losers.get(credential).into_iter().flatten().cloned();
        owner.map(|owner| owner.full_name.as_str().into()).into_iter().chain(losers)
    }

    /// Removes a Consumer. Its credentials are freed whoever owns them, because all their claimants are registered
    /// again.
    fn remove(&mut self, name: &Arc<str>, old: &Compiled, toggled: &mut BTreeSet<Attribute>) {
        self.by_name.remove(name);
        self.limit_names.remove(name, &old.loaded);
        self.problems.remove(&Position(Arc::clone(&old.loaded)));
        for credential in &old.credentials {
            self.losers.remove(credential);
            match credential {
                Credential::Key(digest) => self.table.remove_key(digest),
                Credential::Subject(subject) => self.table.remove_subject(&subject.issuer, &subject.name),
            }
        }
        for secret in secrets(&old.loaded) {
            self.secret_users.remove(&(secret.clone(), Arc::clone(name)));
            if self.users_of(&secret).next().is_none() {
                self.secrets.remove(&secret);
            }
        }

        let Some(consumer) = self.table.remove(name) else { return };
        toggle(toggled, Attribute::new(Dimension::Consumer, &**name));
        toggle_successors(toggled, &consumer);
        for attribute in attributes(&consumer) {
            match self.attribute_counts.get_mut(&attribute) {
                Some(count) if *count > 1 => *count -= 1,
                Some(_) | None => {
                    self.attribute_counts.remove(&attribute);
                    toggle(toggled, attribute);
                }
            }
        }
    }

    /// Adds a Consumer. The credentials that it loses to an earlier Consumer are recorded in `losers`.
    fn register(&mut self, staged: Staged, base: &Base, toggled: &mut BTreeSet<Attribute>) -> Arc<Compiled> {
        let Staged { name, loaded, prepared, credentials, mut problems } = staged;
        let position = Position(Arc::clone(&loaded));
        let mut budgets = Box::default();

        if let Some(prepared) = prepared
            && let Some(entry) = entry(&loaded)
        {
            self.limit_names.add(&name, &loaded);
            toggle(toggled, Attribute::new(Dimension::Consumer, &*name));
            toggle_successors(toggled, &prepared.consumer);
            for attribute in attributes(&prepared.consumer) {
                if let Some(count) = self.attribute_counts.get_mut(&attribute) {
                    *count += 1;
                } else {
                    self.attribute_counts.insert(attribute.clone(), 1);
                    toggle(toggled, attribute);
                }
            }

            let registered = Arc::clone(&prepared.consumer);
            let issuers = &base.snapshot.issuers;
            for taken in prepared.register(entry, issuers, &mut self.table, &mut problems) {
                self.losers.entry(taken).or_default().insert(Arc::clone(&name));
            }
            let limits = consumer::concurrency_limits(entry, &registered.key_successors, &mut problems);
            budgets = limits.build(&Tier::Consumer(position.clone()));
        }

        for secret in secrets(&loaded) {
            self.secrets.insert(secret.clone());
            self.secret_users.insert((secret, Arc::clone(&name)));
        }
        if !problems.is_empty() {
            self.problems.insert(position, problems.into());
        }

        let compiled = Arc::new(Compiled { loaded, credentials, budgets });
        self.by_name.insert(name, Arc::clone(&compiled));
        compiled
    }
}

impl Staged {
    fn new(name: &Arc<str>, loaded: Arc<Loaded>, index: &Index<'_>, base: &Base) -> Self {
        let mut problems = Vec::new();
        let mut prepared = None;
        let mut credentials = Box::default();
        if let Some(entry) = entry(&loaded) {
            let consumer = consumer::prepare(index, &base.snapshot.teams, entry, &mut problems);
            credentials = consumer.credentials(entry.spec);
            prepared = Some(consumer);
        }
        Self { name: Arc::clone(name), loaded, prepared, credentials, problems }
    }
}

/// Returns the Consumer's spec, or `None` if the Consumer was rejected.
pub(in crate::compile) fn entry(loaded: &Loaded) -> Option<Entry<'_, ConsumerSpec>> {
    if let Resource::Consumer(spec) = &loaded.resource { Some(Entry { loaded, spec }) } else { None }
}

/// Returns the Secrets that hold a Consumer's keys.
fn secrets(loaded: &Loaded) -> impl Iterator<Item = ResourceName> {
    let keys = entry(loaded).into_iter().flat_map(|entry| &entry.spec.api_keys);
    keys.filter_map(|key| key.secret_ref.as_ref())
        .map(|secret| ResourceName::new(&*loaded.name.namespace, &*secret.name))
}

/// Returns the attributes of a Consumer, except for its name.
pub(in crate::compile) fn attributes(
    Consumer { organization, team, user, labels, .. }: &Consumer,
) -> Vec<Attribute> {
    let fixed = [(Dimension::Organization, organization), (Dimension::Team, team), (Dimension::User, user)];
    let fixed = fixed.into_iter().filter_map(|(dimension, value)| Some((dimension, value.as_ref()?)));
    let labels = labels.iter().map(|(name, value)| (Dimension::Label(name.clone()), value));
    fixed.chain(labels).map(|(dimension, value)| Attribute::new(dimension, value.as_str())).collect()
}

/// Toggles the attributes on which the overrides for a Consumer's keys depend. They include each successor's position,
/// because that decides between overrides for the same bucket.
fn toggle_successors(toggled: &mut BTreeSet<Attribute>, consumer: &Consumer) {
    for (position, Successor { key, bucket }) in consumer.key_successors.0.iter().enumerate() {
        toggle(toggled, Attribute::of_successor(key, &format!("{bucket} {position}")));
    }
}

/// Records in `toggled` that an attribute appeared or disappeared. If it does both within one update, nothing has
/// changed, so it is removed from the set again.
fn toggle(toggled: &mut BTreeSet<Attribute>, attribute: Attribute) {
    if !toggled.remove(&attribute) {
        toggled.insert(attribute);
    }
}
