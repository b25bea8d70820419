//! A builder for a complete gateway manifest.

use std::fmt::Write as _;

/// Accumulates resources and rules. [`Manifest::text`] returns the YAML.
pub struct Manifest {
    resources: String,
    rules: Vec<String>,
}

/// A backend's API, address and credential.
pub struct Backend<'a> {
    pub name: &'a str,
    /// `OpenAI`, `Anthropic`, `Cohere`, `GCPVertexAI` or `AWSBedrock`.
    pub schema: &'a str,
    /// `http://host:port`.
    pub url: &'a str,
    pub key: Key<'a>,
}

/// How the gateway authenticates to a backend.
#[derive(Clone, Copy)]
pub enum Key<'a> {
    /// `Authorization: Bearer`.
    Bearer(&'a str),
    /// `x-api-key`.
    Anthropic(&'a str),
    /// SigV4 with this secret access key.
    Amazon(&'a str),
}

impl Manifest {
    pub fn new() -> Self {
        Self { resources: GATEWAY.to_owned(), rules: Vec::new() }
    }

    /// Adds a backend with its endpoint and credential.
    pub fn backend(mut self, backend: &Backend<'_>) -> Self {
        let Backend { name, schema, url, key } = backend;
        let (host, port) = url.trim_start_matches("http://").rsplit_once(':').expect("a URL with a port");
        let secret_ref = format!("{{secretRef: {{name: {name}}}}}");
        let (secret, policy) = match key {
            Key::Bearer(key) => (format!("apiKey: {key}"), format!("type: APIKey, apiKey: {secret_ref}")),
            Key::Anthropic(key) => {
                (format!("apiKey: {key}"), format!("type: AnthropicAPIKey, anthropicAPIKey: {secret_ref}"))
            }
            Key::Amazon(key) => (
                format!(
                    "credentials: \"[default]\\naws_access_key_id=AKIATEST\\naws_secret_access_key={key}\\n\""
                ),
                format!(
                    "type: AWSCredentials, awsCredentials: {{region: us-east-1, credentialsFile: {secret_ref}}}"
                ),
            ),
        };
        // `GCPVertexAI` with an API key means Google's Gemini API.
        let prefix = match *schema {
            "GCPVertexAI" => "/v1beta",
            "Cohere" => "/v2",
            "AWSBedrock" => "/",
            _ => "/v1",
        };
        write!(
            self.resources,
            "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec: {{endpoints: [{{ip: {{address: {host}, port: {port}}}}}]}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}}}
spec:
  backendRef: {{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}
  schema: {{name: {schema}, prefix: {prefix}}}
---
apiVersion: v1
kind: Secret
metadata: {{name: {name}}}
stringData: {{{secret}}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: {name}}}
spec: {{targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {name}}}], {policy}}}
"
        )
        .expect("writing to a string cannot fail");
        self
    }

    /// Adds a rule for one model, with `backends` in priority order. `extra` holds additional fields of the rule, in
    /// YAML flow style and with a leading comma.
    pub fn rule(mut self, model: &str, backends: &[&str], extra: &str) -> Self {
        let references: Vec<String> = backends
            .iter()
            .enumerate()
            .map(|(priority, name)| format!("{{name: {name}, priority: {priority}}}"))
            .collect();
        self.rules.push(format!(
            "  - {{matches: [{{headers: [{{type: Exact, name: x-ai-eg-model, value: {model}}}]}}], backendRefs: [{}]{extra}}}\n",
            references.join(", ")
        ));
        self
    }

    /// Adds the HTTPRoute through which `ledger.py` sends a marker request, which it then waits for in the ledger. The
    /// mock provider does not count that path.
    pub fn ledger_marker(mut self, backend: &str) -> Self {
        write!(
            self.resources,
            "---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {{name: marker}}
spec:
  parentRefs: [{{name: tollgate}}]
  rules:
  - matches: [{{path: {{type: Exact, value: /simulate/stats}}}}]
    backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {backend}}}]
"
        )
        .expect("writing to a string cannot fail");
        self
    }

    /// Returns the manifest as YAML.
    pub fn text(&self) -> String {
        let routes = self.rules.chunks(MAX_RULES).enumerate();
        let routes = routes.map(|(at, rules)| format!("---\n{}{}", route(at), rules.concat()));
        self.resources.clone() + &routes.collect::<Vec<_>>().concat()
    }
}

const GATEWAY: &str = "\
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

/// The maximum number of rules in one route.
const MAX_RULES: usize = 15;

fn route(number: usize) -> String {
    format!(
        "\
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {{name: clients-{number}}}
spec:
  parentRefs: [{{name: tollgate}}]
  rules:
"
    )
}
