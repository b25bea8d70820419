//! Adds Envoy AI Gateway's field defaults to the generated CRDs.
//!
//! Tollgate's own schemas do not declare these defaults, because its compiler applies them. Envoy AI Gateway relies on
//! the API server to fill them in, so it needs them if it runs with the CRDs that Tollgate installed.
//!
//! Source: the `kubebuilder:default` markers in its `api/v1beta1` and `api/v1alpha1`.

use serde_json::Value;

const SELECTOR: &str = "perModelQuotas.quota.bucketRules.clientSelectors";

/// Each row has the kind, the path of the field's parent within `spec`, the field, and its default as JSON. The path is
/// given in parts that are joined with dots, and has no list indexes.
#[rustfmt::skip]
const DEFAULTS: [(&str, &[&str], &str, &str); 17] = [
    ("AIGatewayRoute", &["rules"],                                      "modelsOwnedBy",   r#""Envoy AI Gateway""#),
    ("AIGatewayRoute", &["rules.backendRefs"],                          "priority",        "0"),
    ("MCPRoute",       &[],                                             "path",            r#""/mcp""#),
    ("MCPRoute",       &["backendRefs"],                                "group",           r#""""#),
    ("MCPRoute",       &["backendRefs"],                                "kind",            r#""Service""#),
    ("MCPRoute",       &["backendRefs"],                                "path",            r#""/mcp""#),
    ("MCPRoute",       &["backendRefs.securityPolicy.apiKey"],          "injectionPolicy", r#""Always""#),
    ("MCPRoute",       &["backendSelector"],                            "defaultAction",   r#""Deny""#),
    ("MCPRoute",       &["backendSelector.rules"],                      "action",          r#""Allow""#),
    ("MCPRoute",       &["securityPolicy.authorization"],               "defaultAction",   r#""Deny""#),
    ("MCPRoute",       &["securityPolicy.authorization.rules"],         "action",          r#""Allow""#),
    ("MCPRoute",       &["securityPolicy.authorization.rules.source.jwt.claims"], "valueType", r#""String""#),
    ("MCPRoute",       &["securityPolicy.oauth.jwks.remoteJWKS"],       "cacheDuration",   r#""300s""#),
    ("QuotaPolicy",    &[SELECTOR, "headers"],                          "invert",          "false"),
    ("QuotaPolicy",    &[SELECTOR, "methods"],                          "invert",          "false"),
    ("QuotaPolicy",    &[SELECTOR, "path"],                             "invert",          "false"),
    ("QuotaPolicy",    &[SELECTOR, "sourceCIDR"],                       "invert",          "false"),
];

/// Adds the defaults to the schema of a kind.
pub(super) fn add(kind: &str, mut schema: Value) -> Value {
    for &(row_kind, parents, field, default) in &DEFAULTS {
        if row_kind != kind {
            continue;
        }

        let mut path = vec!["spec"];
        path.extend(parents.iter().flat_map(|parent| parent.split('.')));
        path.push(field);

        let mut node = &mut schema;
        for name in path {
            // In a list, the properties are those of its items.
            let parent = if node.get("items").is_some() { &mut node["items"] } else { node };
            node = parent["properties"].get_mut(name).expect("the table names existing fields");
        }
        node["default"] = serde_json::from_str(default).expect("the table has valid JSON");
    }
    schema
}
