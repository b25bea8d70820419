//! The compiled Consumers, and which of them a change affects. Consumers that claim the same key or subject are always
//! compiled together, so that its owner does not depend on the order of their changes.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::selector::{self, Dimension};

use super::consumer::{self, Credential, Prepared};
use crate::compile::base::Base;
use crate::compile::changes::Changes;
use crate::compile::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{ConsumerSpec, Resource};
use crate::snapshot::{BudgetTable, CompiledBudget, Consumer, ConsumerTable, Position, ResourceName, Tier};

/// An attribute of a Consumer, and its value or a pattern.
pub(in crate::compile) type Value = (Dimension, Box<str>);

/// All Consumers, including invalid ones.
#[derive(Clone, Default)]
pub(in crate::compile) struct ConsumerSet {
    pub(in crate::compile) table: ConsumerTable,
    /// The Secrets that Consumers refer to.
    pub(in crate::compile) secrets: OrdSet<ResourceName>,
    /// Each of `secrets` with the name of each Consumer that refers to it.
    secret_users: OrdSet<(ResourceName, Arc<str>)>,
    by_name: OrdMap<Arc<str>, Arc<Compiled>>,
    /// The Consumers that claim a credential which already has an owner.
    losers: imbl::HashMap<Credential, OrdSet<Arc<str>>>,
    /// The number of Consumers with each value. Names are in the table instead.
    values: OrdMap<Value, u32>,
    problems: OrdMap<Position, Arc<[Problem]>>,
}

struct Compiled {
    loaded: Arc<Loaded>,
    credentials: Box<[Credential]>,
    budgets: Box<[Arc<CompiledBudget>]>,
}

/// A Consumer between its removal from the table and its registration.
struct Staged {
    name: Arc<str>,
    loaded: Arc<Loaded>,
    /// `None` if it is invalid.
    prepared: Option<Prepared>,
    credentials: Box<[Credential]>,
    problems: Vec<Problem>,
}

/// Whether Budgets that match this dimension must match a Consumer.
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

    /// Whether the pattern matches this attribute of any Consumer.
    pub(in crate::compile) fn has_match(&self, dimension: &Dimension, pattern: &str) -> bool {
        let (prefix, candidates) =
            pattern.split_once('*').map_or((pattern, 1), |(prefix, _)| (prefix, usize::MAX));
        if *dimension == Dimension::Consumer {
            return self
                .table
                .names_from(prefix)
                .take(candidates)
                .any(|name| selector::matches(pattern, name));
        }
        let later = self.values.range((dimension.clone(), Box::from(prefix))..).map(|(value, _)| value);
        let similar = later.take_while(|(other, value)| other == dimension && value.starts_with(prefix));
        similar.take(candidates).any(|(_, value)| selector::matches(pattern, value))
    }

    /// Adds the Consumers with a token subject if the issuers have changed.
    pub(in crate::compile) fn mark_after_base_change(&self, old: &Base, new: &Base, changes: &mut Changes) {
        let [old, new] = [old, new].map(|base| &base.snapshot.quota.issuers);
        if self
            .table
            .subject_issuers()
            .any(|issuer| old.find(issuer).is_empty() != new.find(issuer).is_empty())
        {
            let has_subject =
                |compiled: &Compiled| entry(&compiled.loaded).is_some_and(|entry| entry.spec.jwt.is_some());
            self.by_name
                .iter()
                .filter(|(_, compiled)| has_subject(compiled))
                .for_each(|(name, _)| self.mark(name, changes));
        }
    }

    /// Adds the Consumers that refer to the Secret.
    pub(in crate::compile) fn mark_users_of(&self, secret: &ResourceName, changes: &mut Changes) {
        self.users_of(secret).for_each(|name| self.mark(name, changes));
    }

    fn users_of<'a>(&'a self, secret: &'a ResourceName) -> impl Iterator<Item = &'a Arc<str>> {
        let later = self.secret_users.range((secret.clone(), Arc::from(""))..);
        later.take_while(move |(used, _)| used == secret).map(|(_, name)| name)
    }

    fn mark(&self, name: &Arc<str>, changes: &mut Changes) {
        changes.entry(Arc::clone(name)).or_insert_with(|| self.get(name).cloned());
    }

    /// Compiles the changes. Returns the values that the first Consumer has got, or the last has lost.
    pub(in crate::compile) fn update(
        &mut self,
        changes: Changes,
        index: &Index<'_>,
        base: &Base,
        budgets: &mut BudgetTable,
    ) -> BTreeSet<Value> {
        let mut staged = Vec::new();
        let mut toggled = BTreeSet::new();
        let mut seen: HashSet<Arc<str>> = changes.keys().cloned().collect();
        let mut queue: Vec<_> = changes.into_iter().rev().collect();
        while let Some((name, loaded)) = queue.pop() {
            let old = self.by_name.get(&name).cloned();
            let new = loaded.map(|loaded| Staged::new(&name, loaded, index));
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
        // The first Consumer with a key or subject keeps it.
        staged.sort_by_cached_key(|Staged { loaded, .. }| {
            (index.is_tenant(loaded), loaded.created_at_s, Position(Arc::clone(loaded)))
        });
        for one in staged {
            budgets.replace(&[], &self.register(one, base, &mut toggled).budgets);
        }
        toggled
    }

    /// The owner of a credential, and the other Consumers that claim it.
    fn claimants(&self, credential: &Credential) -> impl Iterator<Item = Arc<str>> {
        let owner = match credential {
            Credential::Key(digest) => self.table.by_digest(digest).map(|record| &record.consumer),
            Credential::Subject(subject) => self.table.by_subject(&subject.0, &subject.1),
        };
        let losers = self.losers.get(credential).into_iter().flatten().cloned();
        owner.map(|owner| owner.full_name.as_str().into()).into_iter().chain(losers)
    }

    /// Frees the Consumer's credentials whoever owns them, because all their claimants are registered again.
    fn remove(&mut self, name: &Arc<str>, old: &Compiled, toggled: &mut BTreeSet<Value>) {
        self.by_name.remove(name);
        self.problems.remove(&Position(Arc::clone(&old.loaded)));
        for credential in &old.credentials {
            self.losers.remove(credential);
            match credential {
                Credential::Key(digest) => self.table.remove_key(digest),
                Credential::Subject(subject) => self.table.remove_subject(&subject.0, &subject.1),
            }
        }
        for secret in secrets(&old.loaded) {
            self.secret_users.remove(&(secret.clone(), Arc::clone(name)));
            if self.users_of(&secret).next().is_none() {
                self.secrets.remove(&secret);
            }
        }
        let Some(consumer) = self.table.remove(name) else { return };
        toggle(toggled, (Dimension::Consumer, (**name).into()));
        for value in attributes(&consumer) {
            if self.values.get_mut(&value).filter(|count| **count > 1).map(|count| *count -= 1).is_none() {
                self.values.remove(&value);
                toggle(toggled, value);
            }
        }
    }

    fn register(&mut self, staged: Staged, base: &Base, toggled: &mut BTreeSet<Value>) -> Arc<Compiled> {
        let Staged { name, loaded, prepared, credentials, mut problems } = staged;
        let position = Position(Arc::clone(&loaded));
        let mut budgets = Box::default();
        if let Some((prepared, entry)) = prepared.zip(entry(&loaded)) {
            toggle(toggled, (Dimension::Consumer, (*name).into()));
            for value in attributes(&prepared.consumer) {
                if self.values.get_mut(&value).map(|count| *count += 1).is_none() {
                    self.values.insert(value.clone(), 1);
                    toggle(toggled, value);
                }
            }
            for taken in
                prepared.register(entry, &base.snapshot.quota.issuers, &mut self.table, &mut problems)
            {
                self.losers.entry(taken).or_default().insert(Arc::clone(&name));
            }
            budgets =
                consumer::concurrency_limits(entry, &mut problems).build(&Tier::Consumer(position.clone()));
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
    fn new(name: &Arc<str>, loaded: Arc<Loaded>, index: &Index<'_>) -> Self {
        let mut problems = Vec::new();
        let prepared = entry(&loaded).map(|entry| consumer::prepare(index, entry, &mut problems));
        let credentials =
            prepared.as_ref().zip(entry(&loaded)).map(|(prepared, entry)| prepared.credentials(entry.spec));
        Self {
            name: Arc::clone(name),
            loaded,
            prepared,
            credentials: credentials.unwrap_or_default(),
            problems,
        }
    }
}

/// `None` for a rejected Consumer, which has no keys.
pub(in crate::compile) fn entry(loaded: &Loaded) -> Option<Entry<'_, ConsumerSpec>> {
    if let Resource::Consumer(spec) = &loaded.resource { Some(Entry { loaded, spec }) } else { None }
}

fn secrets(loaded: &Loaded) -> impl Iterator<Item = ResourceName> {
    let keys = entry(loaded).into_iter().flat_map(|entry| &entry.spec.api_keys);
    keys.filter_map(|key| key.secret_ref.as_ref())
        .map(|secret| ResourceName::new(&*loaded.name.namespace, &*secret.name))
}

/// The values of a Consumer, except for its name.
pub(in crate::compile) fn attributes(
    Consumer { organization, team, user, labels, .. }: &Consumer,
) -> Vec<Value> {
    let fixed = [(Dimension::Organization, organization), (Dimension::Team, team), (Dimension::User, user)];
    let fixed = fixed.into_iter().filter_map(|(dimension, value)| Some((dimension, value.as_ref()?)));
    let labels = labels.iter().map(|(name, value)| (Dimension::Label(name.clone()), value));
    fixed.chain(labels).map(|(dimension, value)| (dimension, value.as_str().into())).collect()
}

/// A value that is lost and got again has not changed.
fn toggle(toggled: &mut BTreeSet<Value>, value: Value) {
    if !toggled.remove(&value) {
        toggled.insert(value);
    }
}
