//! Functions that return the YAML of individual resources, as a user would write it.

/// A Gateway with its class.
pub const GATEWAY: &str = "\
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: tollgate}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: tollgate}
spec:
  gatewayClassName: tollgate
  listeners: [{name: http, protocol: HTTP, port: 1975}]
";

/// A backend at a `host:port` address. `schema` is YAML, such as `{name: OpenAI}`.
pub fn backend(name: &str, schema: &str, address: &str) -> String {
    backend_with(name, schema, address, "")
}

/// Like `backend`, with additional spec fields, one per line.
pub fn backend_with(name: &str, schema: &str, address: &str, fields: &str) -> String {
    format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}}}
spec:
  schema: {schema}
  backendRef: {{group: tollgate.dev, kind: Host, name: \"{address}\"}}
{fields}"
    )
}

/// The kind of API key, which selects the type and field of a BackendSecurityPolicy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    OpenAi,
    Azure,
    Anthropic,
}

/// A backend's API key: a Secret and a BackendSecurityPolicy.
pub fn key(backend: &str, key_kind: KeyKind, key: &str) -> String {
    key_with(backend, key_kind, key, "")
}

/// Like `key`, with additional fields of the policy's spec, one per line.
pub fn key_with(backend: &str, key_kind: KeyKind, key: &str, fields: &str) -> String {
    let (kind, field) = match key_kind {
        KeyKind::OpenAi => ("APIKey", "apiKey"),
        KeyKind::Azure => ("AzureAPIKey", "azureAPIKey"),
        KeyKind::Anthropic => ("AnthropicAPIKey", "anthropicAPIKey"),
    };
    format!(
        "---
apiVersion: v1
kind: Secret
metadata: {{name: {backend}}}
stringData: {{apiKey: \"{key}\"}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: {backend}}}
spec:
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {backend}}}]
  type: {kind}
  {field}: {{secretRef: {{name: {backend}}}}}
{fields}"
    )
}

/// An OpenAI backend with an API key.
pub fn openai(name: &str, address: &str) -> String {
    backend(name, "{name: OpenAI}", address) + &key(name, KeyKind::OpenAi, "key-of-the-backend")
}

/// An Anthropic backend with an API key.
pub fn anthropic(name: &str, address: &str) -> String {
    backend(name, "{name: Anthropic}", address) + &key(name, KeyKind::Anthropic, "key-of-the-backend")
}

/// A route. `rules` is a concatenation of [`rule`]s, and `fields` holds additional spec fields, one per line.
pub fn route(name: &str, fields: &str, rules: &str) -> String {
    format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {{name: {name}}}
spec:
  parentRefs: [{{name: tollgate}}]
{fields}  rules:
{rules}"
    )
}

/// A rule for one model. `backends` holds the items of a YAML list, such as `{name: a, priority: 1}, {name: b}`.
/// `fields` holds additional fields of the rule, in YAML flow style.
pub fn rule(model: &str, backends: &str, fields: &str) -> String {
    let comma = if fields.is_empty() { "" } else { ", " };
    format!(
        "  - {{matches: [{{headers: [{{name: x-ai-eg-model, value: \"{model}\"}}]}}], backendRefs: [{backends}]{comma}{fields}}}\n"
    )
}

/// A PriceList. `entries` holds the items of a YAML list, such as `{models: [a], maxOutputTokens: 100}`.
pub fn price_list(name: &str, entries: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: PriceList\nmetadata: {{name: {name}}}\nspec: {{prices: [{entries}]}}\n"
    )
}

/// A price list that declares that the models matching `pattern` stream every token that they bill, and stop generating
/// when the client disconnects. Requests for such models can extend their reservations while they stream.
pub fn stoppable(pattern: &str) -> String {
    price_list(
        "stoppable",
        &format!("{{models: [\"{pattern}\"], hiddenReasoning: false, onDisconnect: Stops}}"),
    )
}
