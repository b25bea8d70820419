//! Limits a new key of another Consumer to the `limitedTo` of its creator's own Consumer.

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_crds::{Loaded, Network};
use tollgate_ratelimit::selector::matches;

/// Fills in the limits that `key` lacks, and fails if it asks for more than `own`, the Consumer of its creator, has.
/// `namespace` is the namespace of the key's Consumer.
pub(super) fn apply(own: &Loaded, key: &mut Value, namespace: &str) -> Result<(), ApiError> {
    let limits = own.to_json()["spec"]["limitedTo"].as_object().cloned().unwrap_or_default();
    for (field, allowed) in limits.iter().filter(|(_, allowed)| !is_unlimited(allowed)) {
        let has_namespace = ["routes", "gateways", "backends"].contains(&field.as_str());

        let requested = &mut key["limitedTo"][field];
        let patterns = qualified_names(allowed, has_namespace.then_some(&own.name.namespace));
        if is_unlimited(requested) {
            *requested = if allowed.is_array() { patterns.clone().into() } else { allowed.clone() };
        }

        // An object holds label patterns, an array holds name patterns or networks, and a number is a maximum.
        let is_within = match (allowed, requested) {
            (Value::Object(labels), Value::Object(requested)) => labels.iter().all(|(name, pattern)| {
                let value = requested.entry(name).or_insert_with(|| pattern.clone());
                pattern.as_str().zip(value.as_str()).is_some_and(|(pattern, value)| matches(pattern, value))
            }),
            (Value::Array(_), requested) => {
                let covers = if field == "addresses" { covers_network } else { matches };
                let names = qualified_names(requested, has_namespace.then_some(namespace));
                names.iter().all(|name| patterns.iter().any(|pattern| covers(pattern, name)))
            }
            (Value::Number(allowed), requested) => requested.as_u64() <= allowed.as_u64(),
            _ => false,
        };
        if !is_within {
            return Err(ApiError::forbidden(format!("limitedTo.{field} must be within your own: {allowed}")));
        }
    }
    Ok(())
}

/// The names in a list. If `namespace` is set, it is added to the names that have none.
fn qualified_names(list: &Value, namespace: Option<&str>) -> Vec<String> {
    let qualify = |name: &str| match namespace {
        Some(namespace) if !name.contains('/') => format!("{namespace}/{name}"),
        Some(_) | None => name.to_owned(),
    };
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(qualify).collect()
}

fn is_unlimited(limit: &Value) -> bool {
    limit.is_null() || limit.as_array().is_some_and(Vec::is_empty)
}

fn covers_network(allowed: &str, requested: &str) -> bool {
    match (Network::parse(allowed), Network::parse(requested)) {
        (Some(allowed), Some(requested)) => allowed.covers(&requested),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_gets_every_limit_of_its_creator() {
        let own = "kind: Consumer\nmetadata: {name: a, namespace: ours}\nspec: {limitedTo: {models: ['sm*'], routes: [chat], \
                   addresses: [10.0.0.0/8], backendLabels: {region: 'eu-*'}, requestsAtOnce: 5}}";
        let own = tollgate_crds::parse_as_is("a", own).0.remove(0);
        let inherited = json!({
            "models": ["sm*"], "routes": ["ours/chat"], "addresses": ["10.0.0.0/8"], "backendLabels": {"region": "eu-*"}, "requestsAtOnce": 5,
        });
        #[rustfmt::skip]
        let rows = [
            ("models",         json!([]),                   Some(json!(["sm*"]))),
            ("models",         json!(["small"]),            Some(json!(["small"]))),
            ("models",         json!(["*"]),                None),
            ("routes",         json!(["chat"]),             None),
            ("addresses",      json!(["10.1.0.0/16"]),      Some(json!(["10.1.0.0/16"]))),
            ("addresses",      json!(["10.0.0.0/7"]),       None),
            ("backendLabels",  json!({"zdr": "yes"}),       Some(json!({"zdr": "yes", "region": "eu-*"}))),
            ("backendLabels",  json!({"region": "us-1"}),   None),
            ("requestsAtOnce", json!(6),                    None),
        ];
        for (field, requested, want) in rows {
            let mut key = json!({"limitedTo": {field: requested}});
            let got = apply(&own, &mut key, "default").ok().map(|()| key["limitedTo"].take());
            let want = want.map(|value| {
                let mut all = inherited.clone();
                all[field] = value;
                all
            });
            assert_eq!(got, want, "{field}: {requested}");
        }
    }
}
