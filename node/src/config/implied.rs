//! Default resources, which manifests can reference without defining them: a Gateway on all of the node's addresses,
//! and the providers whose API keys are in its environment. A defined resource overrides the default of the same name.
//!
//! A node that stores a route to such a provider also stores a copy of the provider, for nodes that lack the API key.
//! Nodes that have a key use their own.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_cluster::state::resources::ResourceKey;

use super::entry::{Held, Holdings, Source};

/// The namespace of all default resources.
const NAMESPACE: &str = "default";
/// Name of the default Gateway and its GatewayClass.
const GATEWAY: &str = "tollgate";
/// Route kinds that get the default Gateway if none is defined.
const ROUTES: [&str; 2] = ["AIGatewayRoute", "MCPRoute"];
/// The file name recorded for resources generated from the environment. No real file has this name.
pub(super) const ENVIRONMENT: &str = "<environment>";

/// Whether the resource was generated from a node's environment.
pub(super) fn is_copy(held: &Held) -> bool {
    held.entry.written.file == ENVIRONMENT
}

/// Returns the providers that routes reference but no resource defines. Callers omit routes from Kubernetes, which
/// cannot use default resources.
pub(super) fn named<'a>(all: impl Iterator<Item = (&'a ResourceKey, &'a Value)>) -> BTreeSet<String> {
    let (mut named, mut written) = (BTreeSet::new(), BTreeSet::new());
    for (key, json) in all {
        if key.kind == "AIServiceBackend" && key.namespace == NAMESPACE {
            written.insert(key.name.clone());
        } else if key.kind == "AIGatewayRoute" {
            let rules = json["spec"]["rules"].as_array().into_iter().flatten();
            let backends = rules.filter_map(|rule| rule["backendRefs"].as_array()).flatten();
            named.extend(backends.filter_map(|backend| provider(key, backend)).map(str::to_owned));
        }
    }
    named.difference(&written).cloned().collect()
}

/// Like `referenced_providers`, for stored resources. Provider copies do not count as definitions.
fn named_there(written: &Holdings) -> BTreeSet<String> {
    named(written.iter().filter(|(_, held)| !is_copy(held)).filter_map(|(key, held)| {
        let is_asked = key.kind != "AIGatewayRoute" || is_ours(held);
        let loaded = held.written.as_ref().or(held.good.as_ref()).filter(|_| is_asked)?;
        Some((key, &loaded.json))
    }))
}

/// Returns `written` plus the defaults that it needs, or `None` if it needs none.
pub(super) fn complete(written: &Holdings, offered: &Holdings) -> Option<Holdings> {
    if offered.is_empty() {
        return None;
    }
    let of = |kind: &'static str| written.iter().filter(move |(key, _)| key.kind == kind);
    let needs_gateway =
        of("Gateway").next().is_none() && ROUTES.into_iter().flat_map(of).any(|(_, held)| is_ours(held));
    let names_class = |held: &Held| {
        let loaded = held.written.as_ref().filter(|_| is_ours(held));
        loaded.is_some_and(|one| one.json["spec"]["gatewayClassName"] == GATEWAY)
    };
    let needs_class = needs_gateway || of("Gateway").any(|(_, held)| names_class(held));
    let named = named_there(written);
    let lacks = |key: &ResourceKey| match &*key.kind {
        "GatewayClass" => needs_class,
        "Gateway" => needs_gateway,
        _ => named.contains(&key.name),
    };
    let is_free = |key: &ResourceKey| written.get(key).is_none_or(|held| is_copy(held));
    let lacking = offered.iter().filter(|(key, _)| lacks(key) && is_free(key));
    let lacking: Vec<_> = lacking.map(|(key, held)| (key.clone(), held.clone())).collect();
    if lacking.is_empty() {
        return None;
    }
    let mut all = written.clone();
    all.extend(lacking);
    Some(all)
}

/// Returns the provider copies that are missing from the store or differ from this node's.
pub(super) fn copies(written: &Holdings, offered: &Holdings) -> Holdings {
    let complete = complete(written, offered).unwrap_or_default();
    let is_new = |(key, held): &(&ResourceKey, &std::sync::Arc<Held>)| {
        let there = written.get(*key);
        held.entry.source == Source::Environment
            && !key.kind.starts_with("Gateway")
            && there.is_none_or(|there| there.entry.written != held.entry.written)
    };
    complete.iter().filter(is_new).map(|(key, held)| (key.clone(), held.clone())).collect()
}

/// Returns the provider copies that no route references any more.
pub(super) fn idle(written: &Holdings) -> Vec<ResourceKey> {
    let copies: Vec<_> = written.iter().filter(|(_, held)| is_copy(held)).collect();
    if copies.is_empty() {
        return Vec::new();
    }
    let named = named_there(written);
    copies.into_iter().filter(|(key, _)| !named.contains(&key.name)).map(|(key, _)| key.clone()).collect()
}

fn is_ours(held: &Held) -> bool {
    !matches!(held.entry.source, Source::Kubernetes(_))
}

/// Returns the name in a `backendRef`, if it can refer to a default provider.
fn provider<'a>(route: &ResourceKey, backend: &'a Value) -> Option<&'a str> {
    let namespace = backend["namespace"].as_str().unwrap_or(&route.namespace);
    let is_plain = backend.get("group").is_none() && backend.get("kind").is_none();
    backend["name"].as_str().filter(|_| is_plain && namespace == NAMESPACE)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::edit::{Asked, Reach, apply, delete};
    use super::super::entry::{Entry, Origin, key_of};
    use super::super::environment;
    use super::super::plan::{Change, Files, Text, plan};
    use super::super::revision::{Known, revise};
    use super::*;

    const ROUTE: &str = "kind: AIGatewayRoute\nmetadata: {name: a}\nspec: {rules: [{models: [m], backendRefs: [{name: openai}]}]}\n";
    const OWN: &str = "---\nkind: AIServiceBackend\nmetadata: {name: openai}\nspec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: \"h:1\"}}\n";
    const GATEWAYS: &str = "---\nkind: Gateway\nmetadata: {name: own}\nspec: {gatewayClassName: tollgate, listeners: [{name: h, protocol: HTTP, port: 1}]}\n";
    const OF_PROVIDER: [&str; 5] =
        ["AIServiceBackend", "Backend", "BackendSecurityPolicy", "BackendTLSPolicy", "Secret"];

    fn loaded(file: &str, text: &str, key: &str) -> Vec<tollgate_crds::Loaded> {
        let (loaded, problems) = tollgate_crds::parse(file, text, &|_| Some(key.to_owned()));
        assert_eq!(problems, []);
        loaded
    }

    fn holdings((file, text, key): (&str, &str, &str), source: &Source) -> Holdings {
        let held = |one: &tollgate_crds::Loaded| {
            let written = one.written().clone();
            Arc::new(Held::read(1, Entry { source: source.clone(), written_at_s: 0, written, good: None }))
        };
        loaded(file, text, key).iter().map(|one| (key_of(one), held(one))).collect()
    }

    /// What a node offers that has this key of OpenAI's.
    fn offered(key: &str) -> Holdings {
        let text = environment::offered(&|name| (name == "OPENAI_API_KEY").then(|| key.to_owned()));
        holdings((ENVIRONMENT, &text, key), &Source::Environment)
    }

    fn kinds<'a>(keys: impl Iterator<Item = &'a ResourceKey>) -> BTreeSet<&'a str> {
        keys.map(|key| &*key.kind).collect()
    }

    fn take(there: &mut Holdings, changes: Vec<Change>) {
        for Change { key, entry, .. } in changes {
            match entry {
                Some(entry) => _ = there.insert(key, Arc::new(Held::read(1, entry))),
                None => _ = there.remove(&key),
            }
        }
    }

    #[test]
    fn what_routes_name_is_there_unless_somebody_wrote_it() {
        let gateway = ["Gateway", "GatewayClass"];
        #[rustfmt::skip]
        let rows = [
            (ROUTE.to_owned(),                      [&OF_PROVIDER[..], &gateway].concat(),      "", "all of it"),
            (format!("{ROUTE}{OWN}"),               gateway.to_vec(),                           "", "a backend of one's own"),
            (format!("{ROUTE}{GATEWAYS}"),          [&OF_PROVIDER[..], &gateway[1..]].concat(), "spec.parentRefs", "a Gateway of one's own"),
            (ROUTE.replace("openai", "anthropic"),  gateway.to_vec(),                           "spec.rules[0].backendRefs[0].name", "no key"),
            ("kind: ConfigMap\nmetadata: {name: a}\n".to_owned(), Vec::new(),                   "", "nobody routes"),
        ];
        let offered = offered("k");
        for (text, lacks, problem, why) in rows {
            let written = holdings(("a.yaml", &text, "k"), &Source::Files);
            let all = complete(&written, &offered).unwrap_or_default();
            let added = kinds(all.keys().filter(|key| !written.contains_key(*key)));
            assert_eq!(added, lacks.into_iter().collect(), "{why}");
            let revision = revise(&written, Known { offered: &offered, ..Known::NOTHING });
            let fields: Vec<&str> = revision.problems.iter().map(|problem| &*problem.field).collect();
            assert_eq!(fields.join(" "), problem, "{why}: {:?}", revision.problems);
        }
        let origin = Origin { uid: "u".to_owned(), resource_version: 1 };
        let of_api_server = holdings(("a", ROUTE, "k"), &Source::Kubernetes(origin));
        assert!(complete(&of_api_server, &offered).is_none(), "its objects name what is there");
    }

    #[test]
    fn nodes_without_the_key_use_the_copy_of_another() {
        let text = |text: &str| [Text { name: "a.yaml".to_owned(), text: Ok(text.to_owned()) }];
        let read = |there: &mut Holdings, said: &str, offered: &Holdings| {
            let known = Known { offered, ..Known::NOTHING };
            let texts = text(said);
            let files = Files { texts: &texts, variable: &|_| None, written_at_s: 0, known };
            let changes = plan(there, &files).changes;
            let count = changes.len();
            take(there, changes);
            count
        };
        let (none, first, second) = (Holdings::new(), offered("first"), offered("second"));
        let mut there = Holdings::new();
        assert_eq!(read(&mut there, ROUTE, &first), 1 + OF_PROVIDER.len());
        assert_eq!(revise(&there, Known::NOTHING).snapshot.backends.len(), 1, "a node that has no key");
        assert_eq!(read(&mut there, ROUTE, &none), 0, "it reads the same file, and leaves the copy there");
        assert_eq!(read(&mut there, &format!("{ROUTE}---\nkind: ["), &none), 0, "half a file");
        assert_eq!(read(&mut there, ROUTE, &second), 1, "the Secret, from a node with another key");
        assert_eq!(read(&mut there, &format!("{ROUTE}{OWN}"), &none), OF_PROVIDER.len(), "one of one's own");
        assert_eq!(kinds(there.keys()), ["AIGatewayRoute", "AIServiceBackend"].into());
    }

    #[test]
    fn what_is_applied_brings_its_providers_along() {
        let (first, second) = (offered("first"), offered("second"));
        let mut there = Holdings::new();
        let mut applied = |text: &str, offered: &Holdings| {
            let asked = Asked {
                loaded: loaded("a.yaml", text, "k"),
                problems: Vec::new(),
                at_s: 1,
                reach: Reach::Own,
            };
            let changes = apply(&there, asked, Known { offered, ..Known::NOTHING }).unwrap().changes;
            let count = changes.len();
            take(&mut there, changes);
            count
        };
        assert_eq!(applied(ROUTE, &first), 1 + OF_PROVIDER.len());
        assert_eq!(applied(ROUTE, &second), 1, "a new key");
        assert_eq!(applied(OWN, &second), OF_PROVIDER.len(), "the copy makes room");
        let keys: Vec<ResourceKey> =
            there.keys().filter(|key| key.kind == "AIServiceBackend").cloned().collect();
        let changes = delete(&there, &keys, Reach::Own).unwrap().changes;
        take(&mut there, changes);
        assert_eq!(kinds(there.keys()), ["AIGatewayRoute"].into());
    }
}
