//! Builds placeholders for rejected documents that are unsafe to drop. Through its placeholder, a policy still disables
//! its targets, a Budget, a Guardrail or a Team refuses the requests that it covers, a route stops broader rules from
//! serving its models, and a Consumer or a SignIn keeps authentication mandatory.
//!
//! Such a document is recognized from whatever is still readable. It may have a wrong version or no name, or be invalid
//! YAML because the file was only partly written.

use serde_json::{Value, json};

use super::inline_backend::InlineBackend;
use super::intended;
use super::lines::Lines;
use super::object::{DEFAULT_NAMESPACE, Origin};
use super::{Details, Loaded, ResourceName};
use crate::resources::{Metadata, RejectedPolicy, Resource, TOLLGATE_GROUP};

const BUDGET: &str = "Budget";
const CONSUMER: &str = "Consumer";
const GUARDRAIL: &str = "Guardrail";
const SIGN_IN: &str = "SignIn";
const TEAM: &str = "Team";

/// The placeholder for an object with an unsupported kind or version, or with invalid metadata. Returns `None` if the
/// object is safe to drop. `models` are the model names of each of a route's rules.
pub(super) fn for_object(
    origin: &Origin<'_>,
    json: &Value,
    lines: Lines,
    models: Vec<Vec<String>>,
) -> Option<Loaded> {
    // `intended` finds the kind that the author probably meant.
    let kind = match intended::kind(json) {
        Some(intended) => intended.kind,
        None if is_consumer(json) => CONSUMER,
        None => return None,
    };
    let resource = match kind {
        CONSUMER | BUDGET | GUARDRAIL | SIGN_IN | TEAM | "AIGatewayRoute" => Resource::Rejected,
        _ => Resource::RejectedPolicy(Box::new(RejectedPolicy::read(kind, json)?)),
    };
    let metadata = json.get("metadata").cloned().unwrap_or_default();
    // Invalid metadata is replaced by a minimal valid one. The real name is read separately below.
    let metadata: Metadata = serde_json::from_value(metadata)
        .or_else(|_| serde_json::from_value(json!({"name": kind})))
        .expect("name is the only required metadata field");
    let text = |field: &str| json["metadata"][field].as_str().map(str::to_owned);
    let namespace = text("namespace").unwrap_or_else(|| DEFAULT_NAMESPACE.to_owned());
    let name = ResourceName { namespace, name: text("name").unwrap_or_default() };
    let source = origin.source.clone();
    let details = Details { json: json.clone(), metadata, models, inline: InlineBackend::default(), lines };
    Some(Loaded::new(resource, kind, name, details, source))
}

/// The placeholder for a document that is not valid YAML.
pub(super) fn for_text(origin: &Origin<'_>, text: &str) -> Option<Loaded> {
    let kind =
        [CONSUMER, BUDGET, GUARDRAIL, SIGN_IN, TEAM].into_iter().find(|kind| mentions_kind(text, kind))?;
    let object = json!({"apiVersion": format!("{TOLLGATE_GROUP}/v1alpha1"), "kind": kind});
    for_object(origin, &object, Lines::default(), Vec::new())
}

/// Whether the object is a Consumer in any group, or is in Tollgate's group with a truncated or misspelled kind.
fn is_consumer(json: &Value) -> bool {
    let group = json["apiVersion"].as_str().and_then(|version| version.split('/').next());
    let kind = json["kind"].as_str().unwrap_or_default();
    let is_truncated = || CONSUMER.starts_with(kind);
    // An object with these fields is taken to be a Consumer, whatever its kind says.
    let is_misspelt = || !json["spec"]["apiKeys"].is_null() || !json["spec"]["jwt"].is_null();
    kind.eq_ignore_ascii_case(CONSUMER)
        || (group == Some(TOLLGATE_GROUP) && (is_truncated() || is_misspelt()))
}

/// Whether the text has `kind:` with this value, as YAML or JSON.
fn mentions_kind(text: &str, kind: &str) -> bool {
    let quotes = |c: char| c == ' ' || c == '"' || c == '\'';
    text.split("kind").skip(1).any(|rest| {
        let value = rest.trim_start_matches(quotes).strip_prefix(':').unwrap_or_default();
        let value = value.trim_start_matches(quotes);
        let end = value.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(value.len());
        value[..end].eq_ignore_ascii_case(kind)
    })
}

#[cfg(test)]
mod tests {
    use crate::load::parse;
    use crate::problem::Severity;

    #[test]
    fn an_unparsable_consumer_leaves_a_rejected_placeholder() {
        #[rustfmt::skip]
        let rows = [
            ("apiVersion: tollgate.dev/v1\nkind: Consumer\nmetadata: {name: a}",           true,  "no such version"),
            ("kind: Consumer\nmetadata: {name: a}",                                        true,  "no version"),
            ("apiVersion: tolgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a}",      true,  "a group with a typing mistake"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: consumer\nmetadata: {name: a}",     true,  "lower case"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: A_b}",   true,  "invalid name"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer",                          true,  "cut after the kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Cons",                              true,  "cut within the kind"),
            ("apiVersion: tollgate.dev/v1alpha1",                                          true,  "cut before the kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumr\nmetadata: {name: a}\nspec: {apiKeys: []}", true, "apiKeys implies a Consumer"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a",      true,  "no YAML: cut within a mapping"),
            ("{\"kind\": \"Consumer\", \"spec\": ",                                        true,  "no JSON either"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Budgt\nmetadata: {name: a}",        false, "some other kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nspec: {per: [consumer]",    false, "a Budget that names consumers"),
            ("apiVersion: v1\nkind: Secret\nmetadata: {",                                  false, "some other kind, cut"),
        ];
        for (text, want, why) in rows {
            let (loaded, problems) = parse("in.yaml", text, &|_| None);
            let kinds: Vec<_> = loaded
                .iter()
                .filter(|one| one.kind != "Budget")
                .map(|one| (one.kind, one.is_rejected()))
                .collect();
            assert_eq!(kinds, if want { vec![("Consumer", true)] } else { Vec::new() }, "{why}");
            assert!(!problems.is_empty(), "{why}: no problem reported");
        }
    }

    #[test]
    fn a_mistyped_kind_fails_closed_and_the_problem_names_the_field() {
        #[rustfmt::skip]
        let rows = [
            // head                                                  spec                      left as                 field
            ("kind: budget",                                         "{}",                     Some("Budget"),         "kind"),
            ("kind: Budgte",                                         "{}",                     Some("Budget"),         "kind"),
            ("kind: Quota",                                          "{limit: 1, window: {}}", Some("Budget"),         "kind"),
            ("Kind: Budget",                                         "{limit: 1, window: {}}", Some("Budget"),         "kind"),
            ("apiVersion: tollgate.dev/v1alpha1\nkind: Budgets",     "{}",                     Some("Budget"),         "kind"),
            ("apiVersion: tollgate.dev/v1\nkind: Budget",            "{}",                     Some("Budget"),         "apiVersion"),
            ("apiVersion: tolgate.dev/v1alpha1\nkind: Budget",       "{}",                     Some("Budget"),         "apiVersion"),
            ("apiVersion: v1\nkind: Budget",                         "{}",                     Some("Budget"),         "apiVersion"),
            ("kind: Budget",                                         "{limit: 1",              Some("Budget"),         ""),
            ("kind: Comsumer",                                       "{apiKeys: [{key: sk-1}]}", Some("Consumer"),     "kind"),
            ("kind: securitypolicy",                                 "{}",                     Some("SecurityPolicy"), "kind"),
            ("kind: AiGatewayRoute",                                 "{}",                     Some("AIGatewayRoute"), "kind"),
            ("kind: Teapot",                                         "{}",                     None,                   "kind"),
        ];
        for (head, spec, kind, field) in rows {
            let (loaded, problems) =
                parse("in.yaml", &format!("{head}\nmetadata: {{name: a}}\nspec: {spec}"), &|_| None);
            assert_eq!(
                loaded.first().map(|one| (one.kind, one.is_rejected())),
                kind.zip(Some(true)),
                "{head}"
            );
            let reported: Vec<_> = problems.iter().map(|one| (&*one.field, one.severity)).collect();
            assert_eq!(reported, [(field, Severity::Rejected)], "{head}");
            assert!(
                loaded.iter().all(|one| !one
                    .source()
                    .redacted(crate::Audience::Admins)
                    .to_string()
                    .contains("sk-1")),
                "{head}"
            );
        }
    }

    #[test]
    fn kinds_of_other_projects_are_only_ignored() {
        for (version, kind) in [
            ("billing.example.com/v1", "Budget"),
            ("gateway.networking.k8s.io/v1", "TCPRoute"),
            ("v1", "Node"),
        ] {
            let (loaded, problems) = parse(
                "in.yaml",
                &format!("apiVersion: {version}\nkind: {kind}\nmetadata: {{name: a}}"),
                &|_| None,
            );
            assert!(loaded.is_empty(), "{kind}");
            assert_eq!(problems[0].severity, Severity::Ignored, "{kind}");
        }
    }
}
