//! What is left of a document that can't be served, but whose absence would let anybody in: a SecurityPolicy guards its
//! targets, and where a Consumer was written callers need a key.
//!
//! Such a document is known by what can still be read of it. It may have a wrong version, no name, or be no YAML at all
//! because half of it was written.

use serde_json::{Value, json};

use super::lines::Lines;
use super::object::{DEFAULT_NAMESPACE, Origin};
use super::{Loaded, ResourceName};
use crate::resources::{Metadata, OWN_GROUP, RejectedPolicy, Resource};

const POLICY: &str = "SecurityPolicy";
const CONSUMER: &str = "Consumer";

/// Of an object whose kind is not served in this version, or that lacks a name.
pub(super) fn of_object(origin: &Origin<'_>, json: &Value, lines: Lines) -> Option<Loaded> {
    let group = json["apiVersion"].as_str().and_then(|version| version.split('/').next());
    let (kind, resource) = if json["kind"] == POLICY && group == Some("gateway.envoyproxy.io") {
        (POLICY, Resource::RejectedPolicy(Box::new(RejectedPolicy::read(POLICY, json)?)))
    } else if is_consumer(group, json) {
        (CONSUMER, Resource::Rejected)
    } else {
        return None;
    };
    let metadata = json.get("metadata").cloned().unwrap_or_default();
    let metadata: Metadata = serde_json::from_value(metadata)
        .or_else(|_| serde_json::from_value(json!({"name": kind})))
        .expect("a name is all that it needs");
    let text = |field: &str| json["metadata"][field].as_str().map(str::to_owned);
    let namespace = text("namespace").unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned());
    let name = ResourceName { namespace, name: text("name").unwrap_or_default() };
    let (file, written) = (origin.file.to_owned(), origin.written.clone());
    Some(Loaded {
        resource,
        kind,
        name,
        json: json.clone(),
        metadata,
        model_rules: Vec::new(),
        file,
        lines,
        written,
    })
}

/// Of a text that is no YAML.
pub(super) fn of_text(origin: &Origin<'_>, text: &str) -> Option<Loaded> {
    let json = json!({"apiVersion": format!("{OWN_GROUP}/v1alpha1"), "kind": CONSUMER});
    names_consumer(text).then(|| of_object(origin, &json, Lines::default()))?
}

/// Whatever its group, or with a kind of ours that is cut short or misspelt.
fn is_consumer(group: Option<&str>, json: &Value) -> bool {
    let kind = json["kind"].as_str().unwrap_or_default();
    let is_cut = || CONSUMER.starts_with(kind);
    let is_misspelt = || !json["spec"]["apiKeys"].is_null() || !json["spec"]["jwt"].is_null();
    kind.eq_ignore_ascii_case(CONSUMER) || (group == Some(OWN_GROUP) && (is_cut() || is_misspelt()))
}

/// Whether `kind: Consumer` stands there, as YAML or JSON have it.
fn names_consumer(text: &str) -> bool {
    let quotes = |c: char| c == ' ' || c == '"' || c == '\'';
    text.split("kind").skip(1).any(|rest| {
        let value = rest.trim_start_matches(quotes).strip_prefix(':').unwrap_or_default();
        let value = value.trim_start_matches(quotes);
        let end = value.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(value.len());
        value[..end].eq_ignore_ascii_case(CONSUMER)
    })
}

#[cfg(test)]
mod tests {
    use crate::load::parse;

    #[test]
    fn a_consumer_that_cannot_be_read_is_still_one() {
        #[rustfmt::skip]
        let rows = [
            ("apiVersion: tollgate.dev/v1\nkind: Consumer\nmetadata: {name: a}",           true,  "no such version"),
            ("kind: Consumer\nmetadata: {name: a}",                                        true,  "no version"),
            ("apiVersion: tolgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a}",      true,  "a group with a typing mistake"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: consumer\nmetadata: {name: a}",     true,  "lower case"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: A_b}",   true,  "no name that can be"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer",                          true,  "cut after the kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Cons",                              true,  "cut within the kind"),
            ("apiVersion: tollgate.dev/v1alpha1",                                          true,  "cut before the kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumr\nmetadata: {name: a}\nspec: {apiKeys: []}", true, "who has keys is a Consumer"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a",      true,  "no YAML: cut within a mapping"),
            ("{\"kind\": \"Consumer\", \"spec\": ",                                        true,  "no JSON either"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Budgt\nmetadata: {name: a}",        false, "some other kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nspec: {per: [consumer]",    false, "a Budget that names consumers"),
            ("apiVersion: v1\nkind: Secret\nmetadata: {",                                  false, "some other kind, cut"),
        ];
        for (text, want, why) in rows {
            let (loaded, problems) = parse("in.yaml", text, &|_| None);
            let kinds: Vec<_> = loaded.iter().map(|one| (one.kind, one.is_rejected())).collect();
            assert_eq!(kinds, if want { vec![("Consumer", true)] } else { Vec::new() }, "{why}");
            assert!(!problems.is_empty(), "{why}: it is told");
        }
    }
}
