//! Expands the shorthands that configuration files allow into the form that the Kubernetes API server would store.
//!
//! | shorthand | expansion |
//! | --- | --- |
//! | no `apiVersion` | the kind's storage version |
//! | `models: [gpt-5, "claude-*"]` in a route's rule | `matches` on `x-ai-eg-model` |
//! | `model: gpt-5` of a route's backend | `modelNameOverride` |
//! | `key: TEXT` of a Consumer, without a `name` | its `hash`, and a name |
//! | a Budget's `limit: 100 USD` or `$100`, without a `unit` | `unit: cost` |
//! | `"3"` for an integer, `"true"` for a boolean, `1.5` for a decimal string | the type that the schema has |
//!
//! `inline_backend` expands the short form of an AIServiceBackend.

use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};

use super::lines::Lines;
use crate::compile::is_money;
use crate::resources::kinds;
use crate::snapshot::MODEL_HEADER;

/// Expands all shorthands. Invalid input is left unchanged for schema validation to report.
pub(super) fn expand(object: &mut Value, lines: &Lines) {
    let Some(kind) = object["kind"].as_str().map(str::to_owned) else { return };
    if object.get("apiVersion").is_none()
        && let Some(known) = kinds().iter().find(|known| known.kind == kind)
    {
        object["apiVersion"] = known.api_version().into();
    }
    let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else { return };
    match &*kind {
        "AIGatewayRoute" => items(spec, "rules").for_each(expand_rule),
        "Consumer" => {
            for (i, entry) in items(spec, "apiKeys").enumerate() {
                hash_key(entry, i, lines);
            }
        }
        "Budget" if spec.get("limit").and_then(Value::as_str).is_some_and(is_money) => {
            spec.entry("unit").or_insert("cost".into());
        }
        _ => {}
    }
}

/// The names in each rule's `models`. Call it before `expand`, which replaces the field.
pub(super) fn models(object: &Value) -> Vec<Vec<String>> {
    // Also accept misspellings of `models`. The route is then rejected, but broader rules must not serve its models.
    let is_models = |field: &str| ["models", "model"].iter().any(|name| field.eq_ignore_ascii_case(name));
    let names = |rule: &Value| {
        let fields = rule.as_object().into_iter().flatten().filter(|(field, _)| is_models(field));
        fields.flat_map(|(_, names)| as_list(names)).filter_map(Value::as_str).map(str::to_owned).collect()
    };
    as_list(&object["spec"]["rules"]).iter().map(names).collect()
}

/// Treats a single value as a list of one.
pub(super) fn as_list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// The objects in the list `name` of `object`.
fn items<'a>(
    object: &'a mut Map<String, Value>,
    name: &str,
) -> impl Iterator<Item = &'a mut Map<String, Value>> {
    let items = object.get_mut(name).and_then(Value::as_array_mut);
    items.into_iter().flatten().filter_map(Value::as_object_mut)
}

/// Expands `model` in a rule's backends, and the rule's `models`. If the rule also has `matches`, `models` stays for
/// validation to report.
fn expand_rule(rule: &mut Map<String, Value>) {
    for backend in items(rule, "backendRefs").filter(|entry| !entry.contains_key("modelNameOverride")) {
        if let Some(model) = backend.remove("model") {
            backend.insert("modelNameOverride".to_owned(), model);
        }
    }
    let Some(models) = rule.get("models") else { return };
    let texts: Option<Vec<&str>> = as_list(models).iter().map(Value::as_str).collect();
    let Some(texts) = texts else { return };
    if texts.is_empty() || rule.contains_key("matches") {
        return;
    }
    let matches: Vec<Value> = texts.into_iter().map(|model| json!({"headers": [header(model)]})).collect();
    rule.remove("models");
    rule.insert("matches".to_owned(), matches.into());
}

/// The header match for a model name. `*` matches any sequence of characters, as in budgets.
pub(super) fn header(model: &str) -> Value {
    if !model.contains('*') {
        return json!({"name": MODEL_HEADER, "value": model});
    }
    let parts: Vec<String> = model.split('*').map(escaped).collect();
    json!({"name": MODEL_HEADER, "type": "RegularExpression", "value": parts.join(".*")})
}

/// Escapes text for use in a regular expression.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if !(character.is_alphanumeric() || "-_/: ".contains(character)) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// Replaces a plaintext `key` with its hash, so that the key is not kept in the resource. `entry` is item `i` of a
/// Consumer's `apiKeys`.
fn hash_key(entry: &mut Map<String, Value>, i: usize, lines: &Lines) {
    let Some(value) = entry.remove("key") else { return };
    if entry.contains_key("hash") {
        // Both `key` and `hash` are set. Leave an empty `key`, so that validation reports it without the secret.
        entry.insert("key".to_owned(), "".into());
        return;
    }
    // YAML parses an all-digit key as a number. If the key came from a variable, `lines` still has its exact text.
    let raw = lines.text(&format!("spec.apiKeys[{i}].key")).map(str::to_owned);
    let text = raw.or_else(|| match value {
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.to_string()),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    });
    // An empty or invalid key gives an empty hash, which validation rejects.
    let hash = match text {
        Some(text) if !text.is_empty() => format!("sha256:{}", hex::encode(digest(&SHA256, text.as_bytes()))),
        Some(_) | None => String::new(),
    };
    entry.insert("hash".to_owned(), hash.into());
    entry.entry("name").or_insert_with(|| format!("key-{}", i + 1).into());
}

#[cfg(test)]
mod tests {
    use super::super::{parse, parse_as_is};

    const ROUTE: &str =
        "apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIGatewayRoute\nmetadata: {name: a}\n";
    const CONSUMER: &str = "apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a}\n";
    const BUDGET: &str = "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: a}\n";
    /// Hashes of the keys `0123` and `abc`.
    const HASHES: [&str; 2] = [
        "sha256:1be2e452b46d7a0d9656bbb1f768e8248eba1b75baed65f5d99eafa948899a6a",
        "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
    ];

    #[test]
    fn short_forms_are_expanded() {
        let matches = |header: &str| format!("matches: [{{headers: [{{name: x-ai-eg-model, {header}}}]}}]");
        let [number, abc] = HASHES;
        #[rustfmt::skip]
        let rows = [
            (ROUTE, "{rules: [{models: [gpt-5]}]}".to_owned(), format!("{{rules: [{{{}}}]}}", matches("value: gpt-5"))),
            (ROUTE, "{rules: [{models: [\"gpt-5.*\"]}]}".to_owned(),
                    format!("{{rules: [{{{}}}]}}", matches("type: RegularExpression, value: 'gpt-5\\..*'"))),
            (ROUTE, "{rules: [{backendRefs: [{name: b, model: m}]}]}".to_owned(),
                    "{rules: [{backendRefs: [{name: b, modelNameOverride: m}]}]}".to_owned()),
            (CONSUMER, "{apiKeys: [{key: abc}, {name: x, key: \"${DIGITS}\"}]}".to_owned(),
                     format!("{{apiKeys: [{{name: key-1, hash: \"{abc}\"}}, {{name: x, hash: \"{number}\"}}]}}")),
            (CONSUMER, "\n  apiKeys:\n  - key: ${DIGITS}".to_owned(), format!("{{apiKeys: [{{name: key-1, hash: \"{number}\"}}]}}")),
            (BUDGET, "{limit: 1.50 USD, window: {every: day}}".to_owned(), "{limit: 1.50 USD, unit: cost, window: {every: day}}".to_owned()),
            (BUDGET, "{limit: $1500, window: {every: day}}".to_owned(), "{limit: $1500, unit: cost, window: {every: day}}".to_owned()),
            (BUDGET, "{limit: 5 UDS, window: {every: day}}".to_owned(), "{limit: 5 UDS, unit: cost, window: {every: day}}".to_owned()),
        ];
        let variable = |name: &str| (name == "DIGITS").then(|| "0123".to_owned());
        for (head, short, long) in rows {
            let (_, without_version) = head.split_once('\n').unwrap();
            let (short, problems) = parse("a.yaml", &format!("{without_version}spec: {short}\n"), &variable);
            assert_eq!(problems, [], "{long}");
            let (long, problems) = parse_as_is("a.yaml", &format!("{head}spec: {long}\n"));
            assert_eq!(problems, []);
            assert_eq!(short[0].json(), long[0].json());
        }
    }

    #[test]
    fn invalid_short_forms_are_reported_without_the_key() {
        #[rustfmt::skip]
        let rows = [
            (ROUTE,  "{rules: [{models: [1]}]}",                  "spec.rules[0].models"),   // no text
            (ROUTE,  "{rules: [{models: [a], matches: []}]}",     "spec.rules[0].models"),   // one or the other
            (CONSUMER, "{apiKeys: [{key: [sk-1]}]}",                "spec.apiKeys[0].hash"),
            (CONSUMER, "{apiKeys: [{key: \"${NONE:-}\"}]}",         "spec.apiKeys[0].hash"),   // an empty key is rejected
            (CONSUMER, "{apiKeys: [{key: sk-1, hash: a}]}",         "spec.apiKeys[0].key"),
            (CONSUMER, "{apiKeys: [{key: sk-1, secretRef: {name: a, key: b}}]}", "spec.apiKeys[0]"),
            (CONSUMER, "{apiKeys: [{name: a, hash: sk-1}]}",        "spec.apiKeys[0].hash"),   // a key where its hash belongs
            (CONSUMER, "{apiKeys: [{name: a, kye: sk-1}]}",         "spec.apiKeys[0].kye"),
            (BUDGET, "{limit: 10, window: {every: day}}",         "spec.unit"),
        ];
        for (head, spec, field) in rows {
            let (loaded, problems) = parse("a.yaml", &format!("{head}spec: {spec}\n"), &|_| None);
            assert!(loaded[0].is_rejected(), "{spec}");
            assert!(problems.iter().any(|problem| problem.field == field), "{spec}: {problems:?}");
            assert!(!problems.iter().any(|problem| problem.to_string().contains("sk-1")), "{problems:?}");
            assert!(
                !loaded[0].source().redacted(crate::Audience::Admins).to_string().contains("sk-1"),
                "{spec}"
            );
        }
    }

    #[test]
    fn quotes_that_change_no_meaning_are_accepted_in_files_and_named_elsewhere() {
        let prices = "apiVersion: tollgate.dev/v1alpha1\nkind: PriceList\nmetadata: {name: a}\n";
        #[rustfmt::skip]
        let rows = [
            (ROUTE,  "{rules: [{backendRefs: [{name: b, weight: '3'}]}]}",                           "without quotes, got \"3\""),
            (BUDGET, "{unit: requests, limit: 1, window: {lifetime: 'true'}}",                       "without quotes, got \"true\""),
            (prices, "{prices: [{models: [m], perMillionTokens: {input: 0.0000001, output: '2'}}]}", "(put it in quotes), got 1e-7"),
        ];
        for (head, spec, message) in rows {
            let text = format!("{head}spec: {spec}\n");
            let (loaded, problems) = parse("a.yaml", &text, &|_| None);
            assert_eq!([problems, parse_as_is("api", &loaded[0].json().to_string()).1], [[], []], "{spec}");
            let problem = parse_as_is("a.yaml", &text).1[0].to_string();
            assert!(problem.ends_with(message), "{problem}");
        }
    }

    /// The Kubernetes API server has no short forms, so its objects are read unchanged.
    #[test]
    fn api_server_objects_are_not_expanded() {
        let (_, problems) =
            parse_as_is("a", &format!("{BUDGET}spec: {{limit: 1 USD, window: {{every: day}}}}\n"));
        assert!(problems.iter().any(|problem| problem.field == "spec.unit"), "{problems:?}");
    }

    /// The source text is stored, so keys in it must be redacted.
    #[test]
    fn keys_are_not_shown() {
        let text = format!("{CONSUMER}spec: {{apiKeys: [{{key: sk-1}}, {{key: \"${{K}}\"}}]}}\n");
        let (loaded, _) = parse("a.yaml", &text, &|_| Some("sk-2".to_owned()));
        assert!(!loaded[0].json().to_string().contains("sk-"), "{}", loaded[0].json());
        let shown = loaded[0].source().redacted(crate::Audience::Admins).to_string();
        assert!(shown.contains("REDACTED") && shown.contains("${K}") && !shown.contains("sk-"), "{shown}");
    }
}
