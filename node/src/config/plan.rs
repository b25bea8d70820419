//! Computes the store changes that make it match the configuration files. This module does no I/O.
//!
//! A resource that came from a file is deleted when no file defines it any more, unless its file is unreadable.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::path::Path;
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Place, Problem, Severity};

use super::closed::{CONSUMER, without_keys};
use super::entry::{Entry, Held, Holdings, MOST_ENTRY_BYTES, Source, key_of, name_of};
use super::implied::{is_copy, named};
use super::revision::{Known, rejected, revise};

/// Name of the keyless Consumer that stands in for any Consumers in an unreadable file.
const UNREAD: &str = "unread";

/// A file's name, and its contents or read error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Text {
    pub(crate) name: String,
    pub(crate) text: Result<String, String>,
}

/// A change to one resource in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) key: ResourceKey,
    pub(crate) expects: Expected,
    /// `None` deletes the resource.
    pub(crate) entry: Option<Entry>,
}

/// The result of comparing the files with the store.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) changes: Vec<Change>,
    /// Problems with resources that cannot be stored. Stored resources report their own problems.
    pub(crate) problems: Vec<Problem>,
    /// Number of stored resources that are kept because their file or definition cannot be read.
    pub(crate) kept: usize,
    /// Number of resources whose name is already used by another source.
    pub(crate) taken: usize,
}

/// The files to synchronize, and what is needed to interpret them.
pub(crate) struct Files<'a> {
    pub(crate) texts: &'a [Text],
    pub(crate) variable: &'a dyn Fn(&str) -> Option<String>,
    /// Latest modification time of the files, in Unix seconds.
    pub(crate) written_at_s: u64,
    pub(crate) known: Known<'a>,
}

/// The resources that the files define, and the parts of the files that could not be parsed.
#[derive(Default)]
struct Wanted {
    resources: BTreeMap<ResourceKey, Loaded>,
    problems: Vec<Problem>,
    taken: usize,
    /// Files that could not be fully parsed. Their stored resources are not deleted.
    unread: BTreeSet<String>,
    /// Resources whose definition was rejected. They are not deleted either.
    unclear: BTreeSet<String>,
}

/// Computes the changes that make the store match the files.
pub(crate) fn plan(holdings: &Holdings, files: &Files<'_>) -> Plan {
    let mut wanted = Wanted::default();
    for text in files.texts {
        wanted.read(text, holdings, files.variable);
    }
    let copied = wanted.copy_providers(holdings, files.known.offered);
    let now = revise(holdings, files.known);
    let mut plan = Plan::default();
    let mut after = holdings.clone();
    for (key, held) in holdings.iter().filter(|(_, held)| held.entry.source == Source::Files) {
        // Keep a provider copy if routes still reference it and this node lacks the API key, or if this node could not
        // read all routes.
        let stays = || copied.contains(&key.name) || wanted.is_unsure(files.texts);
        if wanted.resources.contains_key(key) || is_copy(held) && stays() {
            continue;
        }
        if wanted.keeps(key, held, files.texts) {
            plan.kept += usize::from(!now.bad.contains(&name_of(key)));
            continue;
        }
        after.remove(key);
        plan.changes.push(Change { key: key.clone(), expects: expected(Some(held)), entry: None });
    }
    for (key, loaded) in &wanted.resources {
        let held = holdings.get(key);
        if held.is_some_and(|held| held.entry.written == *loaded.written()) {
            continue;
        }
        let entry = Entry {
            source: Source::Files,
            written_at_s: files.written_at_s,
            written: loaded.written().clone(),
            good: held.and_then(|held| last_good(held, now.bad.contains(&name_of(key)))),
        };
        if entry.encode().len() > MOST_ENTRY_BYTES {
            let what = format!("at most {MOST_ENTRY_BYTES} bytes including the previous version");
            wanted.problems.push(loaded.problem("", "", what));
            continue;
        }
        after.insert(key.clone(), Arc::new(Held::read(0, entry)));
    }
    let then = revise(&after, files.known);
    plan.changes.extend(changes(holdings, &after, (&then.bad, |source| *source == Source::Files)));
    plan.taken = wanted.taken;
    wanted.problems.retain(|problem| !then.problems.contains(problem));
    plan.problems = wanted.problems;
    plan
}

/// Returns the changed entries whose source matches `ours`. Valid resources drop their saved last valid version.
pub(crate) fn changes<'a>(
    before: &'a Holdings,
    after: &'a Holdings,
    (bad, ours): (&'a BTreeSet<String>, fn(&Source) -> bool),
) -> impl Iterator<Item = Change> + 'a {
    after.iter().filter_map(move |(key, held)| {
        let stale = held.entry.good.is_some() && !bad.contains(&name_of(key));
        let there = before.get(key);
        let changed = there.is_none_or(|there| !Arc::ptr_eq(there, held));
        if !ours(&held.entry.source) || !(changed || stale) {
            return None;
        }
        let good = held.entry.good.clone().filter(|_| !stale);
        let entry = Entry { good, ..held.entry.clone() };
        Some(Change { key: key.clone(), expects: expected(there), entry: Some(entry) })
    })
}

/// Returns the version to fall back to when `stored` is overwritten.
pub(crate) fn last_good(held: &Held, is_bad: bool) -> Option<tollgate_crds::Written> {
    if is_bad { held.entry.good.clone() } else { Some(held.entry.written.clone()) }
}

pub(crate) fn expected(held: Option<&Arc<Held>>) -> Expected {
    held.map_or(Expected::Absent, |held| Expected::Revision(held.revision))
}

impl Wanted {
    fn read(&mut self, file: &Text, holdings: &Holdings, variable: &dyn Fn(&str) -> Option<String>) {
        let (mut loaded, mut found) = match &file.text {
            Ok(text) => tollgate_crds::parse(&file.name, text, variable),
            Err(reason) => (Vec::new(), vec![unreadable(file, reason)]),
        };
        let of_file = |held: &Arc<Held>| held.entry.written.file == file.name;
        if file.text.is_err() && !holdings.values().any(|held| is_from(held, file)) {
            loaded.push(without_keys(&file.name, UNREAD));
        }
        // A Budget without a readable name refuses all requests. After a bad edit, keep the file's last valid version
        // instead.
        if holdings.values().any(of_file) {
            loaded.retain(|one| one.kind != "Budget" || !one.name.name.is_empty());
        }
        let is_empty = file.text.as_ref().is_ok_and(|text| text.trim().is_empty());
        if is_empty && holdings.iter().any(|(key, held)| key.kind == CONSUMER && of_file(held)) {
            found.push(unreadable(file, "an empty file"));
        }
        let known: BTreeSet<String> = holdings
            .iter()
            .filter(|(_, held)| of_file(held))
            .map(|(key, _)| name_of(key))
            .chain(loaded.iter().map(|one| name_of(&key_of(one))))
            .collect();
        let rejected = rejected(&found);
        // A problem that names no known resource may belong to any resource of the file.
        if rejected.iter().any(|name| !known.contains(name)) {
            self.unread.insert(file.name.clone());
        }
        self.unclear.extend(rejected);
        self.problems.extend(found);
        for one in loaded {
            self.want(one, holdings);
        }
    }

    fn want(&mut self, one: Loaded, holdings: &Holdings) {
        let key = key_of(&one);
        let other = holdings.get(&key).filter(|held| held.entry.source != Source::Files && !is_copy(held));
        if let Some(other) = other {
            self.taken += 1;
            self.problems.push(taken(&one, other));
            return;
        }
        match self.resources.entry(key) {
            btree_map::Entry::Occupied(_) => {
                let what = "a name that is unique for this kind (the first resource is used)";
                self.problems.push(one.problem("metadata.name", one.name.to_string(), what));
                // The duplicate may be a stored resource whose name was edited by mistake.
                self.unread.insert(one.written().file.clone());
                self.resources.extend(blocker_for(&one).map(|blocker| (key_of(&blocker), blocker)));
            }
            btree_map::Entry::Vacant(free) => _ = free.insert(one),
        }
    }

    /// Adds copies of the referenced providers that this node has. Returns the names of all referenced providers.
    fn copy_providers(&mut self, holdings: &Holdings, offered: &Holdings) -> BTreeSet<String> {
        let others = holdings.iter().filter(|(key, held)| {
            // Routes from Kubernetes cannot use default providers.
            let is_asked = key.kind != "AIGatewayRoute" || held.entry.source == Source::Api;
            held.entry.source != Source::Files && !is_copy(held) && is_asked
        });
        let others = others.filter_map(|(key, held)| Some((key, &held.written.as_ref()?.json)));
        let named = named(others.chain(self.resources.iter().map(|(key, one)| (key, &one.json))));
        for (key, held) in offered.iter().filter(|(key, _)| named.contains(&key.name)) {
            let is_free =
                holdings.get(key).is_none_or(|held| held.entry.source == Source::Files || is_copy(held));
            if let (true, btree_map::Entry::Vacant(free)) = (is_free, self.resources.entry(key.clone())) {
                _ = held.entry.written.load().0.map(|copy| free.insert(copy));
            }
        }
        named
    }

    /// Whether the files may define resources that could not be read.
    fn is_unsure(&self, texts: &[Text]) -> bool {
        !self.unread.is_empty() || !self.unclear.is_empty() || texts.iter().any(|text| text.text.is_err())
    }

    fn keeps(&self, key: &ResourceKey, held: &Held, texts: &[Text]) -> bool {
        let file = &held.entry.written.file;
        // The resource came from a directory that is now unreadable.
        let below = |text: &Text| {
            let named_itself = || texts.iter().any(|text| text.name == *file);
            text.text.is_err() && is_from(held, text) && !named_itself()
        };
        self.unread.contains(file) || self.unclear.contains(&name_of(key)) || texts.iter().any(below)
    }
}

/// A rejected route with the models of `duplicate`. The store cannot hold two routes of one name, and without this one, a
/// broader rule would serve these models.
fn blocker_for(duplicate: &Loaded) -> Option<Loaded> {
    let models: Vec<&str> = duplicate.model_names().collect();
    let route = serde_json::json!({
        "kind": duplicate.kind,
        "metadata": {"namespace": duplicate.name.namespace, "name": format!("{}_duplicate", duplicate.name.name)},
        "spec": {"rules": [{"models": models}]},
    });
    let (mut loaded, _) = tollgate_crds::parse(&duplicate.written().file, &route.to_string(), &|_| None);
    loaded.pop().filter(|_| !models.is_empty())
}

/// Whether the resource came from this file, or from a file in this directory.
fn is_from(held: &Held, file: &Text) -> bool {
    Path::new(&held.entry.written.file).starts_with(&file.name)
}

/// Returns the problem for a name that another source already uses. The existing resource is kept.
pub(crate) fn taken(one: &Loaded, other: &Held) -> Problem {
    let Entry { source, written, .. } = &other.entry;
    let what =
        format!("an unused name: the existing one from {source} ({}:{}) is kept", written.file, written.line);
    one.problem("metadata.name", one.name.to_string(), what)
}

fn unreadable(file: &Text, reason: &str) -> Problem {
    Problem {
        resource: file.name.clone(),
        field: String::new(),
        value: reason.to_owned(),
        expected: "a readable file".to_owned(),
        severity: Severity::Rejected,
        at: Some(Place { file: file.name.clone(), line: 1 }),
    }
}
