//! Default resources, which manifests can reference without defining them: a Gateway on all of the node's addresses,
//! and the providers whose API keys are in its environment. A defined resource overrides the default of the same name.
//!
//! When a node stores a route to such a provider, it also stores a copy of the provider's resources (a "provider
//! copy"), for nodes that lack the API key. A node that has its own API key for the provider ignores the copy.
//!
//! A parameter named `written` holds the resources in the store, and `defaults` this node's default resources. Within
//! one stored resource, the field `written` is its latest version, and `good` its last valid one while the latest is
//! invalid.

use std::collections::BTreeSet;

use serde_json::Value;
use tollgate_cluster::state::resources::ResourceKey;

use super::entry::{ResourceMap, Source, StoredResource};
use super::resource_map::{infrastructure, of_kind};

/// The namespace of all default resources.
const NAMESPACE: &str = "default";
/// Name of the default Gateway and its GatewayClass.
const GATEWAY_NAME: &str = "tollgate";
/// Route kinds that get the default Gateway if none is defined.
const ROUTE_KINDS: [&str; 3] = ["AIGatewayRoute", "HTTPRoute", "MCPRoute"];
/// The file name recorded for resources generated from the environment. No real file has this name.
pub(super) const ENVIRONMENT_FILE: &str = "<environment>";

/// Whether the resource was generated from a node's environment.
pub(super) fn is_provider_copy(stored: &StoredResource) -> bool {
    stored.entry.written.file == ENVIRONMENT_FILE
}

/// Returns the providers that routes reference but no resource defines. Callers omit routes from Kubernetes, which
/// cannot use default resources.
pub(super) fn referenced_providers<'a>(
    all: impl Iterator<Item = (&'a ResourceKey, &'a Value)>,
) -> BTreeSet<String> {
    let mut referenced = BTreeSet::new();
    let mut written = BTreeSet::new();
    for (key, json) in all {
        if key.kind == "AIServiceBackend" && key.namespace == NAMESPACE {
            written.insert(key.name.clone());
        } else if key.kind == "AIGatewayRoute" {
            referenced.extend(provider_names(key, json));
        }
    }
    referenced.difference(&written).cloned().collect()
}

/// Like `referenced_providers`, for stored resources. Provider copies do not count as definitions.
fn stored_references(written: &ResourceMap) -> BTreeSet<String> {
    // A resource counts if it is no provider copy and one of its versions can be parsed.
    let counts = |stored: &StoredResource| {
        !is_provider_copy(stored) && (stored.written.is_some() || stored.good.is_some())
    };
    let mut referenced = BTreeSet::new();
    for (key, stored) in
        of_kind(written, "AIGatewayRoute").filter(|(_, stored)| counts(stored) && can_use_defaults(stored))
    {
        // The names are cached in the stored route, because they are needed again after every change.
        let providers =
            stored.providers.get_or_init(|| match stored.written.as_ref().or(stored.good.as_ref()) {
                Some(route) => provider_names(key, route.json()).collect(),
                None => Box::default(),
            });
        referenced.extend(providers);
    }
    for (key, stored) in of_kind(written, "AIServiceBackend") {
        if key.namespace == NAMESPACE && counts(stored) {
            referenced.remove(&key.name);
        }
    }
    referenced.into_iter().cloned().collect()
}

/// The names in a route's `backendRefs` that can refer to a default provider.
fn provider_names<'a>(route: &'a ResourceKey, json: &'a Value) -> impl Iterator<Item = String> + 'a {
    let rules = json["spec"]["rules"].as_array().into_iter().flatten();
    let backends = rules.filter_map(|rule| rule["backendRefs"].as_array()).flatten();
    backends.filter_map(|backend| provider_name(route, backend)).map(str::to_owned)
}

/// Whether no Gateway is in force, and some route can use the default one. A new Gateway that is still held back (see
/// [`crate::hold`]) is not in force.
pub(super) fn needs_default_gateway(written: &ResourceMap) -> bool {
    let mut routes = ROUTE_KINDS.into_iter().flat_map(|kind| of_kind(written, kind));
    of_kind(written, "Gateway").all(|(_, stored)| stored.entry.is_new_and_held())
        && routes.any(|(_, stored)| can_use_defaults(stored))
}

/// Returns `written` plus the defaults that it needs, or `None` if it needs none.
pub(super) fn with_defaults(written: &ResourceMap, defaults: &ResourceMap) -> Option<ResourceMap> {
    if defaults.is_empty() {
        return None;
    }

    let needs_gateway = needs_default_gateway(written);
    let uses_default_class = |stored: &StoredResource| {
        can_use_defaults(stored)
            && stored
                .written
                .as_ref()
                .is_some_and(|resource| resource.json()["spec"]["gatewayClassName"] == GATEWAY_NAME)
    };
    let needs_class =
        needs_gateway || of_kind(written, "Gateway").any(|(_, stored)| uses_default_class(stored));
    let referenced = stored_references(written);
    let is_needed = |key: &ResourceKey| match &*key.kind {
        "GatewayClass" => needs_class,
        "Gateway" => needs_gateway,
        // Any other default belongs to a provider, and has the provider's name.
        _ => referenced.contains(&key.name),
    };

    // A default replaces a provider copy, but never a resource that somebody has defined.
    let is_free = |key: &ResourceKey| written.get(key).is_none_or(|stored| is_provider_copy(stored));
    let missing = defaults.iter().filter(|(key, _)| is_needed(key) && is_free(key));
    let missing: Vec<_> = missing.map(|(key, stored)| (key.clone(), stored.clone())).collect();
    if missing.is_empty() {
        return None;
    }
    let mut all = written.clone();
    all.extend(missing);
    Some(all)
}

/// Returns this node's provider resources that routes need, and whose copy in the store is missing or different.
pub(super) fn outdated_copies(written: &ResourceMap, defaults: &ResourceMap) -> ResourceMap {
    let complete = with_defaults(written, defaults).unwrap_or_default();
    // Only defaults have the source `Environment`. The default Gateway and its GatewayClass are never copied.
    let is_new = |(key, stored): &(&ResourceKey, &std::sync::Arc<StoredResource>)| {
        let existing = written.get(*key);
        stored.entry.source == Source::Environment
            && !key.kind.starts_with("Gateway")
            && existing.is_none_or(|existing| existing.entry.written != stored.entry.written)
    };
    defaults
        .keys()
        .filter_map(|key| complete.get_key_value(key))
        .filter(is_new)
        .map(|(key, stored)| (key.clone(), stored.clone()))
        .collect()
}

/// Returns the provider copies that no route references any more.
pub(super) fn unused_copies(written: &ResourceMap) -> Vec<ResourceKey> {
    // A provider's resources, including its Secret, all have its name.
    let secret = |name: &str| ResourceKey::new("", "Secret", NAMESPACE, name);
    // `infrastructure` skips Consumers, Budgets and Secrets, which may be very many, so each Secret is looked up by
    // name.
    let mut copies = BTreeSet::new();
    for (key, _) in infrastructure(written).filter(|(_, stored)| is_provider_copy(stored)) {
        copies.insert(key);
        if let Some((secret_key, stored)) = written.get_key_value(&secret(&key.name))
            && is_provider_copy(stored)
        {
            copies.insert(secret_key);
        }
    }
    if copies.is_empty() {
        return Vec::new();
    }
    let referenced = stored_references(written);
    copies.into_iter().filter(|key| !referenced.contains(&key.name)).cloned().collect()
}

/// Whether a resource may refer to default resources. Those from Kubernetes may not.
fn can_use_defaults(stored: &StoredResource) -> bool {
    !matches!(stored.entry.source, Source::Kubernetes(_))
}

/// Returns the name in a `backendRef`, if it can refer to a default provider.
fn provider_name<'a>(route: &ResourceKey, backend: &'a Value) -> Option<&'a str> {
    let namespace = backend["namespace"].as_str().unwrap_or(&route.namespace);
    // A reference without a group and a kind names an AIServiceBackend.
    let is_plain = backend.get("group").is_none() && backend.get("kind").is_none();
    if is_plain && namespace == NAMESPACE { backend["name"].as_str() } else { None }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::edit::{ApplyRequest, EditScope, apply, delete};
    use super::super::entry::{Entry, Origin, key_of};
    use super::super::environment;
    use super::super::plan::{Change, FileText, PlanInput, plan};
    use super::super::revision::{CompileContext, revise};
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

    fn resource_map((file, text, key): (&str, &str, &str), source: &Source) -> ResourceMap {
        let held = |one: &tollgate_crds::Loaded| {
            let written = one.source().clone();
            Arc::new(StoredResource::parse(
                1,
                Entry { source: source.clone(), written_at_s: 0, written, good: None, hold: None },
            ))
        };
        loaded(file, text, key).iter().map(|one| (key_of(one), held(one))).collect()
    }

    /// Returns the default resources of a node that has this OpenAI key.
    fn offered(key: &str) -> ResourceMap {
        let text = environment::default_manifests(&|name| (name == "OPENAI_API_KEY").then(|| key.to_owned()));
        resource_map((ENVIRONMENT_FILE, &text, key), &Source::Environment)
    }

    fn kinds<'a>(keys: impl Iterator<Item = &'a ResourceKey>) -> BTreeSet<&'a str> {
        keys.map(|key| &*key.kind).collect()
    }

    fn apply_changes(stored: &mut ResourceMap, changes: Vec<Change>) {
        for Change { key, entry, .. } in changes {
            match entry {
                Some(entry) => _ = stored.insert(key, Arc::new(StoredResource::parse(1, entry))),
                None => _ = stored.remove(&key),
            }
        }
    }

    #[test]
    fn defaults_are_added_unless_defined_explicitly() {
        let gateway = ["Gateway", "GatewayClass"];
        #[rustfmt::skip]
        let rows = [
            (ROUTE.to_owned(),                      [&OF_PROVIDER[..], &gateway].concat(),      "", "all of it"),
            (format!("{ROUTE}{OWN}"),               gateway.to_vec(),                           "", "an explicit backend"),
            (format!("{ROUTE}{GATEWAYS}"),          [&OF_PROVIDER[..], &gateway[1..]].concat(), "spec.parentRefs", "an explicit Gateway"),
            (ROUTE.replace("openai", "anthropic"),  gateway.to_vec(),                           "spec.rules[0].backendRefs[0].name", "no key"),
            ("kind: HTTPRoute\nmetadata: {name: a}\nspec: {}\n".to_owned(), gateway.to_vec(),   "", "only an HTTPRoute"),
            ("kind: ConfigMap\nmetadata: {name: a}\n".to_owned(), Vec::new(),                   "", "no routes"),
        ];
        let offered = offered("k");
        for (text, lacks, problem, why) in rows {
            let written = resource_map(("a.yaml", &text, "k"), &Source::Files);
            let all = with_defaults(&written, &offered).unwrap_or_default();
            let added = kinds(all.keys().filter(|key| !written.contains_key(*key)));
            assert_eq!(added, lacks.into_iter().collect(), "{why}");
            let revision = revise(&written, CompileContext { defaults: &offered, ..CompileContext::empty() });
            let fields: Vec<&str> = revision.problems.iter().map(|problem| &*problem.field).collect();
            assert_eq!(fields.join(" "), problem, "{why}: {:?}", revision.problems);
        }
        let origin = Origin { uid: "u".to_owned(), resource_version: 1 };
        let of_api_server = resource_map(("a", ROUTE, "k"), &Source::Kubernetes(origin));
        assert!(with_defaults(&of_api_server, &offered).is_none(), "Kubernetes objects get no defaults");
    }

    #[test]
    fn nodes_without_the_key_use_the_copy_of_another() {
        let text = |text: &str| {
            [FileText { name: "a.yaml".to_owned(), text: Ok(text.to_owned()), server_list: None }]
        };
        let read = |stored: &mut ResourceMap, content: &str, offered: &ResourceMap| {
            let known = CompileContext { defaults: offered, ..CompileContext::empty() };
            let texts = text(content);
            let files = PlanInput {
                texts: &texts,
                directories: &[],
                past: None,
                variable: &|_| None,
                written_at_s: 0,
                context: known,
            };
            let changes = plan(stored, &files).changes;
            let count = changes.len();
            apply_changes(stored, changes);
            count
        };
        let none = ResourceMap::new();
        let first = offered("first");
        let second = offered("second");
        let mut stored = ResourceMap::new();
        assert_eq!(read(&mut stored, ROUTE, &first), 1 + OF_PROVIDER.len());
        assert_eq!(
            revise(&stored, CompileContext::empty()).snapshot.backends.len(),
            1,
            "a node that has no key"
        );
        assert_eq!(read(&mut stored, ROUTE, &none), 0, "it reads the same file, and leaves the copy there");
        assert_eq!(read(&mut stored, &format!("{ROUTE}---\nkind: ["), &none), 0, "half a file");
        assert_eq!(read(&mut stored, ROUTE, &second), 1, "the Secret, from a node with another key");
        assert_eq!(read(&mut stored, &format!("{ROUTE}{OWN}"), &none), OF_PROVIDER.len(), "explicit backend");
        assert_eq!(kinds(stored.keys()), ["AIGatewayRoute", "AIServiceBackend"].into());
    }

    #[test]
    fn applying_a_route_stores_its_default_providers() {
        let first = offered("first");
        let second = offered("second");
        let mut stored = ResourceMap::new();
        let mut applied = |text: &str, offered: &ResourceMap| {
            let request = ApplyRequest {
                loaded: loaded("a.yaml", text, "k"),
                problems: Vec::new(),
                at_s: 1,
                deleted: Vec::new(),
                scope: EditScope::ApiOnly,
            };
            let changes =
                apply(&stored, request, CompileContext { defaults: offered, ..CompileContext::empty() })
                    .unwrap()
                    .changes;
            let count = changes.len();
            apply_changes(&mut stored, changes);
            count
        };
        assert_eq!(applied(ROUTE, &first), 1 + OF_PROVIDER.len());
        assert_eq!(applied(ROUTE, &second), 1, "a new key");
        assert_eq!(applied(OWN, &second), OF_PROVIDER.len(), "the copy is replaced");
        let keys: Vec<ResourceKey> =
            stored.keys().filter(|key| key.kind == "AIServiceBackend").cloned().collect();
        let changes = delete(&stored, &keys, EditScope::ApiOnly).unwrap().changes;
        apply_changes(&mut stored, changes);
        assert_eq!(kinds(stored.keys()), ["AIGatewayRoute"].into());
    }
}
