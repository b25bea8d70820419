//! Turns an admin API request into an atomic set of store changes. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Problem, Severity};

use super::entry::{Entry, Held, Holdings, MOST_ENTRY_BYTES, Source, key_of, name_of};
use super::implied::{copies, idle, is_copy};
use super::plan::{Change, expected, taken};
use super::revision::{Known, rejected, revise};

/// The resources of an apply request.
pub(crate) struct Asked {
    pub(crate) loaded: Vec<Loaded>,
    /// Problems found while parsing the request.
    pub(crate) problems: Vec<Problem>,
    /// Time of the request, in Unix seconds.
    pub(crate) at_s: u64,
    pub(crate) reach: Reach,
}

/// Which existing resources a request may modify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Only resources created through the admin API.
    Own,
    /// Also resources that came from files (`--take-over`), for when no node has those files any more.
    Files,
}

impl Reach {
    fn covers(self, held: &Held) -> bool {
        match held.entry.source {
            Source::Api => true,
            Source::Files => self == Self::Files,
            Source::Kubernetes(_) | Source::Environment => false,
        }
    }

    /// Returns the hint to append to the error for a resource that is out of scope.
    fn hint(held: &Held) -> &'static str {
        if held.entry.source == Source::Files {
            "; if no node has the file any more, use --take-over"
        } else {
            ""
        }
    }
}

/// The result of a valid request.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    pub(crate) changes: Vec<Change>,
    /// The action for each resource, keyed by its name as in `Problem::resource`.
    pub(crate) done: BTreeMap<String, Done>,
    /// Fields that are recognized but have no effect.
    pub(crate) warnings: Vec<Problem>,
}

/// The effect of a request on one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Done {
    Created,
    Changed,
    Unchanged,
    Deleted,
}

/// Computes the changes that create or update the requested resources. Fails if any resource is rejected.
pub(crate) fn apply(holdings: &Holdings, asked: Asked, known: Known<'_>) -> Result<Edits, Vec<Problem>> {
    let Asked { loaded, mut problems, at_s, reach } = asked;
    let mut edits = Edits::default();
    let mut after = holdings.clone();
    for one in &loaded {
        let (key, name) = (key_of(one), name_of(&key_of(one)));
        let held = holdings.get(&key);
        let entry =
            Entry { source: Source::Api, written_at_s: at_s, written: one.written().clone(), good: None };
        let free = match edits.done.entry(name) {
            btree_map::Entry::Vacant(free) => free,
            btree_map::Entry::Occupied(_) => {
                problems.push(one.problem("metadata.name", one.name.to_string(), "each resource only once"));
                continue;
            }
        };
        if let Some(other) = held.filter(|held| !reach.covers(held) && !is_copy(held)) {
            let problem = taken(one, other);
            problems.push(Problem { expected: problem.expected.clone() + Reach::hint(other), ..problem });
        } else if entry.encode().len() > MOST_ENTRY_BYTES {
            problems.push(one.problem("", "", format!("at most {MOST_ENTRY_BYTES} bytes")));
        } else if held
            .is_some_and(|held| held.entry.written == entry.written && held.entry.source == entry.source)
        {
            free.insert(Done::Unchanged);
        } else {
            free.insert(if held.is_some() { Done::Changed } else { Done::Created });
            let expects = expected(held);
            after.insert(key.clone(), Arc::new(Held::read(0, entry.clone())));
            edits.changes.push(Change { key, expects, entry: Some(entry) });
        }
    }
    edits.follow_providers(holdings, &mut after, (known.offered, at_s));
    // The requested resources must be valid, and must not make other resources invalid.
    let names: BTreeSet<&String> = edits.done.keys().collect();
    let before = revise(holdings, known).problems;
    let found = revise(&after, known).problems.into_iter();
    problems.extend(found.filter(|one| names.contains(&one.resource) || !before.contains(one)));
    if rejected(&problems).is_empty() {
        edits.warnings = problems;
        Ok(edits)
    } else {
        problems.retain(|problem| problem.severity == Severity::Rejected);
        Err(once_each(problems))
    }
}

impl Edits {
    /// Adds copies of the environment's providers that routes now reference, and deletes unreferenced copies.
    fn follow_providers(
        &mut self,
        holdings: &Holdings,
        after: &mut Holdings,
        (offered, at_s): (&Holdings, u64),
    ) {
        for (key, held) in copies(after, offered) {
            let there = holdings.get(&key);
            if there.is_some_and(|there| there.entry.source != Source::Api) {
                continue; // The node that reads the files maintains this copy.
            }
            let entry = Entry { source: Source::Api, written_at_s: at_s, ..held.entry.clone() };
            self.done.insert(name_of(&key), if there.is_some() { Done::Changed } else { Done::Created });
            after.insert(key.clone(), Arc::new(Held::read(0, entry.clone())));
            self.changes.push(Change { key, expects: expected(there), entry: Some(entry) });
        }
        for key in idle(after) {
            let Some(there) = holdings.get(&key).filter(|held| held.entry.source == Source::Api) else {
                continue;
            };
            self.done.insert(name_of(&key), Done::Deleted);
            after.remove(&key);
            self.changes.push(Change { key, expects: expected(Some(there)), entry: None });
        }
    }
}

/// Computes the changes that delete `keys`. Resources that still reference them report a problem afterwards.
pub(crate) fn delete(holdings: &Holdings, keys: &[ResourceKey], reach: Reach) -> Result<Edits, Vec<Problem>> {
    let (mut edits, mut problems) = (Edits::default(), Vec::new());
    for key in keys {
        let problem = |expected: String| Problem {
            resource: name_of(key),
            field: String::new(),
            value: String::new(),
            expected,
            severity: Severity::Rejected,
            at: None,
        };
        match holdings.get(key) {
            None => problems.push(problem("a resource that exists".to_owned())),
            Some(held) if !reach.covers(held) => {
                let Entry { source, written, .. } = &held.entry;
                let what = "a resource created through the admin API: delete this one at its source";
                let place = format!("{source} ({}:{})", written.file, written.line);
                problems.push(problem(format!("{what}, {place}{}", Reach::hint(held))));
            }
            Some(held) if edits.done.insert(name_of(key), Done::Deleted).is_none() => {
                let expects = Expected::Revision(held.revision);
                edits.changes.push(Change { key: key.clone(), expects, entry: None });
            }
            Some(_named_twice) => {}
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let mut after = holdings.clone();
    after.retain(|key, _| !keys.contains(key));
    edits.follow_providers(holdings, &mut after, (&Holdings::new(), 0));
    Ok(edits)
}

fn once_each(problems: Vec<Problem>) -> Vec<Problem> {
    let mut told: Vec<Problem> = Vec::new();
    for problem in problems {
        if !told.contains(&problem) {
            told.push(problem);
        }
    }
    told
}

impl Done {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Unchanged => "unchanged",
            Self::Deleted => "deleted",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(holdings: &Holdings, asked: Asked) -> Result<Edits, Vec<Problem>> {
        super::apply(holdings, asked, Known::NOTHING)
    }

    fn asked(text: &str) -> Asked {
        let (loaded, problems) = tollgate_crds::parse_as_is("api", text);
        Asked { loaded, problems, at_s: 1, reach: Reach::Own }
    }

    fn secret(name: &str, key: &str) -> String {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{apiKey: \"{key}\"}}\n"
        )
    }

    fn policy(secret: &str) -> String {
        format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: p}}\nspec:\n  \
             targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}}]\n  type: APIKey\n  \
             apiKey: {{secretRef: {{name: {secret}}}}}\n---\n\
             apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIServiceBackend\nmetadata: {{name: b}}\nspec:\n  \
             schema: {{name: OpenAI}}\n  backendRef: {{group: tollgate.dev, kind: Host, name: \"127.0.0.1:9000\"}}\n"
        )
    }

    fn put(holdings: &mut Holdings, edits: Edits) {
        for Change { key, entry, .. } in edits.changes {
            match entry {
                Some(entry) => _ = holdings.insert(key, Arc::new(Held::read(5, entry))),
                None => _ = holdings.remove(&key),
            }
        }
    }

    #[test]
    fn all_is_taken_or_nothing_is() {
        let mut holdings = Holdings::new();
        let good = apply(&holdings, asked(&(secret("k", "sk-1") + &policy("k")))).unwrap();
        assert_eq!(good.changes.len(), 3);
        assert!(good.changes.iter().all(|change| change.expects == Expected::Absent));
        put(&mut holdings, good);
        let from_files = secret("f", "sk-2");
        let loaded = tollgate_crds::parse_as_is("a.yaml", &from_files).0.remove(0);
        let entry =
            Entry { source: Source::Files, written_at_s: 0, written: loaded.written().clone(), good: None };
        holdings.insert(key_of(&loaded), Arc::new(Held::read(6, entry)));

        #[rustfmt::skip]
        let rows = [
            // asked for                                      a word of the problem
            (secret("n", "x") + &policy("absent"),            "absent"),            // it refers to nobody
            (secret("n", "x") + "---\nkind: [",               "expected YAML"),     // it can't be read
            (secret("n", "x") + &secret("n", "y"),            "each resource only once"),
            (secret("n", "x") + &secret("f", "y"),            "one from files (a.yaml:1)"), // it is not ours
            (secret("k", ""),                                 "is empty"),          // what is there needs it
        ];
        for (text, word) in rows {
            let problems = apply(&holdings, asked(&text)).unwrap_err();
            assert!(problems.iter().any(|one| one.to_string().contains(word)), "{word}: {problems:?}");
        }

        let again = apply(&holdings, asked(&(secret("k", "sk-1") + &secret("n", "x")))).unwrap();
        let done: Vec<_> = again.done.iter().map(|(name, done)| (name.as_str(), *done)).collect();
        assert_eq!(done, [("Secret default/k", Done::Unchanged), ("Secret default/n", Done::Created)]);
        assert_eq!(again.changes.len(), 1);
        let changed = apply(&holdings, asked(&secret("k", "sk-3"))).unwrap();
        assert_eq!(changed.changes[0].expects, Expected::Revision(5));
    }

    #[test]
    fn only_what_is_ours_is_taken_away() {
        let mut holdings = Holdings::new();
        put(&mut holdings, apply(&Holdings::new(), asked(&secret("k", "sk-1"))).unwrap());
        let key = holdings.keys().next().unwrap().clone();
        let absent = ResourceKey { name: "absent".to_owned(), ..key.clone() };
        let deleted = delete(&holdings, &[key.clone(), key.clone()], Reach::Own).unwrap();
        assert_eq!((deleted.changes.len(), deleted.done["Secret default/k"]), (1, Done::Deleted));
        let problems = delete(&holdings, &[key.clone(), absent], Reach::Own).unwrap_err();
        assert_eq!(problems[0].to_string(), "Secret default/absent: expected a resource that exists");

        let entry = Entry { source: Source::Files, ..holdings[&key].entry.clone() };
        holdings.insert(key.clone(), Arc::new(Held::read(6, entry)));
        let problems = delete(&holdings, std::slice::from_ref(&key), Reach::Own).unwrap_err();
        assert!(problems[0].to_string().contains("at its source, files (api:1)"), "{problems:?}");

        // Nobody has the file any more.
        let taken = Asked { reach: Reach::Files, ..asked(&secret("k", "sk-1")) };
        let taken = apply(&holdings, taken).unwrap();
        assert_eq!(taken.done["Secret default/k"], Done::Changed);
        assert_eq!(taken.changes[0].entry.as_ref().map(|entry| &entry.source), Some(&Source::Api));
        assert_eq!(delete(&holdings, &[key], Reach::Files).unwrap().changes.len(), 1);
    }
}
