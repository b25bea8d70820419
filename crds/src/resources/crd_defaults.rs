//! The defaults that Envoy AI Gateway's CRDs have and that the schemas here do not yield, because the compiler applies
//! them itself. Envoy AI Gateway relies on them if it uses the CRDs that Tollgate installed.
//!
//! Source: the `kubebuilder:default` markers in its `api/v1beta1` and `api/v1alpha1`.

use serde_json::Value;

const SELECTOR: &str = "perModelQuotas.quota.bucketRules.clientSelectors";

/// The kind, the path of the parent below `spec` without list indexes, the field, and its default as JSON.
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
    for &(own_kind, parents, field, default) in &DEFAULTS {
        if own_kind != kind {
            continue;
        }

        let mut path = vec!["spec"];
        path.extend(parents.iter().flat_map(|parent| parent.split('.')));
        path.push(field);

        let mut at = &mut schema;
        for name in path {
            let parent = if at.get("items").is_some() { &mut at["items"] } else { at };
            at = parent["properties"].get_mut(name).expect("the table names existing fields");
        }
        at["default"] = serde_json::from_str(default).expect("the table has valid JSON");
    }
    schema
}
