//! A marker in each marked field of each kind is hidden, and comes back when the view is applied.

use serde_json::json;

use super::*;
use crate::resources::kinds;

const MARKER: &str = "MARKER";

/// One object for each marked field below `shape`, with the field's path.
fn planted(shape: &Shape) -> Vec<(String, Value)> {
    let nested = |child, wrap: &dyn Fn(String, Value) -> (String, Value)| {
        planted(child).into_iter().map(|(path, value)| wrap(path, value)).collect::<Vec<_>>()
    };
    let text = json!(format!("https://a.test/b?key={MARKER}"));
    match (&shape.kind, shape.secrecy) {
        (ShapeKind::Object(_), Some(_)) => vec![(".k".to_owned(), json!({"k": text}))],
        (ShapeKind::List(_), Some(_)) => vec![("[0]".to_owned(), json!([text]))],
        (_, Some(_)) => vec![(String::new(), text)],
        (ShapeKind::List(list), None) => {
            nested(&list.item, &|path, value| (format!("[0]{path}"), json!([value])))
        }
        (ShapeKind::Object(object), None) => {
            let fields = object.fields.iter();
            fields
                .flat_map(|(name, child)| {
                    nested(child, &|path, value| (format!(".{name}{path}"), json!({name: value})))
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

#[test]
fn every_marked_field_is_hidden_and_restored() {
    let mut count = 0;
    for kind in kinds() {
        for (path, mut object) in planted(object::shape_of(kind.kind).unwrap()) {
            object["apiVersion"] = kind.api_version().into();
            object["kind"] = kind.kind.into();
            object["metadata"] = json!({"name": "a"});
            let (loaded, problems) = crate::parse_as_is("a.yaml", &object.to_string());
            let shown = loaded[0].source().redacted(Audience::Others);
            let problem = loaded[0].problem(&path[1..], format!("https://a.test/b?key={MARKER}"), "");
            assert!(
                !format!("{shown} {problems:?} {problem}").contains(MARKER),
                "{}{path}: {problems:?}",
                kind.kind
            );

            let (applied, _) = crate::parse_as_is("b.yaml", &shown.to_string());
            let restored = applied[0].with_secrets_of(Some(&loaded[0])).unwrap().unwrap();
            assert_eq!(restored.to_raw_json(), Some(object), "{}{path}", kind.kind);
            assert!(applied[0].with_secrets_of(None).is_err(), "{}{path}", kind.kind);
            count += 1;
        }
    }
    assert!(count >= 30, "{count}");
}

#[test]
fn a_misplaced_secret_is_hidden_too() {
    for (kind, spec) in [
        ("AIServiceBackend", "{headerMutation: {set: [{name: a, valeu: MARKER}]}}"),
        ("AIServiceBackend", "{headerMutation: {set: 'a: MARKER'}}"),
        (
            "AIGatewayRoute",
            "{rules: [{backendRefs: [{headerMutations: {set: [{name: a, value: MARKER}]}}]}]}",
        ),
        (
            "AIGatewayRoutes",
            "{rules: [{backendRefs: [{headerMutation: {set: [{name: a, value: MARKER}]}}]}]}",
        ),
        ("Consumer", "{apiKeys: [MARKER, {hash: MARKER}, {key: '${KEY:-MARKER}'}]}"),
        ("Consumer", "{apiKey: MARKER}"),
        ("AdminToken", "{role: admin, token: MARKER}"),
    ] {
        let mut source = ResourceSource::plain(
            "a.yaml",
            &format!("{{kind: {kind}, metadata: {{name: a}}, spec: {spec}}}"),
        );
        source.variables = Some(std::collections::BTreeMap::new());
        let shown = source.redacted(Audience::Admins);
        assert!(!shown.to_string().contains(MARKER) && shown["metadata"]["name"] == "a", "{shown}");
    }
}

#[test]
fn a_secret_follows_its_name_when_a_list_is_reordered() {
    let backend = |headers: &str| {
        let text = format!(
            "kind: AIServiceBackend\nmetadata: {{name: a}}\nspec: {{url: 'http://a', headerMutation: {{set: [{headers}]}}}}"
        );
        crate::parse("a.yaml", &text, &|_| Some("$1".to_owned())).0.remove(0)
    };
    let stored = backend("{name: a, value: 'Bearer ${KEY}'}, {name: b, value: two}");
    let restored =
        backend("{name: b, value: REDACTED}, {name: a, value: REDACTED}").with_secrets_of(Some(&stored));
    let headers =
        restored.unwrap().unwrap().load().0.unwrap().json()["spec"]["headerMutation"]["set"].clone();
    assert_eq!(headers, json!([{"name": "b", "value": "two"}, {"name": "a", "value": "Bearer $1"}]));
    assert!(backend("{name: c, value: REDACTED}").with_secrets_of(Some(&stored)).is_err());
}

#[test]
fn a_key_in_the_url_of_the_short_form_is_hidden_and_restored() {
    let backend = |key: &str| {
        let text =
            format!("kind: AIServiceBackend\nmetadata: {{name: a}}\nspec: {{url: 'http://a/{key}/v1'}}");
        crate::parse("a.yaml", &text, &|_| None).0.remove(0)
    };
    let stored = backend("0123456789abcdef0123");
    let shown = backend(REDACTED);
    assert_eq!(stored.source().redacted(Audience::Admins)["spec"]["url"], "http://a/REDACTED/v1");
    assert_eq!(
        shown.with_secrets_of(Some(&stored)).unwrap().unwrap().to_raw_json(),
        stored.source().to_raw_json()
    );
    assert!(shown.with_secrets_of(None).is_err());
}
