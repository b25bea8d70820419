//! Generates manifests from environment variables, so that a node can start without configuration files.
//!
//! They are ordinary manifests and need no special handling. They reference API keys as `${NAME}`, like any file.

use std::fmt::Write as _;
use std::net::SocketAddr;

use http::Uri;
use http::uri::InvalidUri;

/// Name of the built-in demo model.
pub const DEMO_MODEL: &str = "tollgate-demo";

const AZURE_VARIABLES: [&str; 3] = ["AZURE_OPENAI_ENDPOINT", "AZURE_OPENAI_API_KEY", "OPENAI_API_VERSION"];

/// Looks up an environment variable. Tests supply their own values.
pub(crate) type EnvLookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The generated manifests, and the names of their providers for the startup log.
#[derive(Debug, PartialEq, Eq)]
pub struct GeneratedConfig {
    pub manifest: String,
    pub providers: Vec<&'static str>,
}

/// Why the variables of a provider cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum EnvironmentError {
    #[error("Azure OpenAI needs {}; not set: {}", AZURE_VARIABLES.join(", "), missing.join(", "))]
    IncompleteAzure { missing: Vec<&'static str> },
    #[error("{variable}: expected an http:// or https:// URL, got `{url}` ({source})")]
    InvalidUrl { variable: &'static str, url: String, source: UrlError },
}

/// What is wrong with a base URL.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    #[error(transparent)]
    Syntax(InvalidUri),
    #[error("missing or unsupported scheme")]
    Scheme,
    #[error("no host")]
    NoHost,
}

/// How a provider's BackendSecurityPolicy gets its API key.
#[derive(Clone, Copy)]
struct ApiKey {
    /// The policy's `type`.
    kind: &'static str,
    /// The policy's field for that type.
    field: &'static str,
    /// The environment variable that holds the key.
    variable: &'static str,
}

/// A provider whose variables are set.
struct Provider {
    name: &'static str,
    /// The API format, as an AIServiceBackend's `schema.name`.
    schema: &'static str,
    /// The API version. Only Azure has one.
    version: Option<String>,
    key: ApiKey,
    base: BaseUrl,
    /// The name of each extra header, and the variable that holds its value.
    headers: Vec<(&'static str, &'static str)>,
}

struct BaseUrl {
    https: bool,
    host: String,
    port: u16,
    /// The URL's path, without a trailing slash.
    prefix: String,
}

/// Generates routes and backends for the providers in the environment, and for the demo model served at `demo`.
pub fn manifests(env: EnvLookup<'_>, demo: SocketAddr) -> Result<GeneratedConfig, EnvironmentError> {
    let openai = openai(env)?;
    let azure = azure(env)?;
    let anthropic = anthropic(env)?;
    let gemini = gemini(env)?;

    let mut text = String::from(GATEWAY);
    let mut rules = rule(&exact(DEMO_MODEL), &["demo"]);
    let base =
        BaseUrl { https: false, host: demo.ip().to_string(), port: demo.port(), prefix: "/v1".to_owned() };
    text.push_str(&backend("demo", &base));
    text.push_str(&service("demo", "OpenAI", None, &base, &[]));

    // Claude and Gemini models go to their vendors, if configured. Other models go to OpenAI, with failover to Azure.
    // If neither OpenAI nor Azure is configured, the other models go to the first configured vendor.
    let mut default_backends: Vec<&str> =
        [&openai, &azure].into_iter().flatten().map(|provider| provider.name).collect();
    for (vendor, models) in [(&anthropic, "claude-.*"), (&gemini, "gemini-.*")] {
        let Some(vendor) = vendor else { continue };
        rules.push_str(&rule(&matching(models), &[vendor.name]));
        if default_backends.is_empty() {
            default_backends.push(vendor.name);
        }
    }
    if !default_backends.is_empty() {
        rules.push_str(&rule(&matching(".+"), &default_backends));
    }

    let mut providers = Vec::new();
    for provider in [openai, azure, anthropic, gemini].into_iter().flatten() {
        providers.push(provider.name);
        text.push_str(&provider.manifests());
    }
    text.push_str(ROUTE);
    text.push_str(&rules);
    Ok(GeneratedConfig { manifest: text, providers })
}

/// Generates the default resources: a Gateway, and a backend for each provider whose API key is set. A provider with
/// missing or invalid variables is logged and skipped.
pub(crate) fn default_manifests(env: EnvLookup<'_>) -> String {
    let mut text = String::from(GATEWAY);
    for provider in [openai(env), azure(env), anthropic(env), gemini(env)] {
        match provider {
            Ok(provider) => text.extend(provider.iter().map(Provider::manifests)),
            Err(reason) => tracing::warn!("cannot create a backend from environment variables: {reason}"),
        }
    }
    text
}

impl Provider {
    fn new(name: &'static str, schema: &'static str, key: ApiKey, base: BaseUrl) -> Self {
        Self { name, schema, version: None, key, base, headers: Vec::new() }
    }

    fn manifests(&self) -> String {
        let Self { name, schema, version, key, base, headers } = self;
        [backend(name, base), service(name, schema, version.as_deref(), base, headers), secret(name, *key)]
            .concat()
    }
}

fn openai(env: EnvLookup<'_>) -> Result<Option<Provider>, EnvironmentError> {
    if non_empty(env, "OPENAI_API_KEY").is_none() {
        return Ok(None);
    }
    let mut headers = vec![("OpenAI-Organization", "OPENAI_ORG_ID"), ("OpenAI-Project", "OPENAI_PROJECT_ID")];
    headers.retain(|(_, name)| non_empty(env, name).is_some());
    let base = base_url(env, "OPENAI_BASE_URL", "https://api.openai.com/v1")?;
    let key = ApiKey { kind: "APIKey", field: "apiKey", variable: "OPENAI_API_KEY" };
    Ok(Some(Provider { headers, ..Provider::new("openai", "OpenAI", key, base) }))
}

fn azure(env: EnvLookup<'_>) -> Result<Option<Provider>, EnvironmentError> {
    let missing: Vec<&str> =
        AZURE_VARIABLES.into_iter().filter(|name| non_empty(env, name).is_none()).collect();
    // `OPENAI_API_VERSION` alone does not ask for Azure.
    if missing.contains(&"AZURE_OPENAI_API_KEY") && missing.contains(&"AZURE_OPENAI_ENDPOINT") {
        return Ok(None);
    }
    if !missing.is_empty() {
        return Err(EnvironmentError::IncompleteAzure { missing });
    }
    // The endpoint is known to be set, so it needs no default.
    let base = base_url(env, "AZURE_OPENAI_ENDPOINT", "")?;
    let version = non_empty(env, "OPENAI_API_VERSION").map(|_| "${OPENAI_API_VERSION}".to_owned());
    let key = ApiKey { kind: "AzureAPIKey", field: "azureAPIKey", variable: "AZURE_OPENAI_API_KEY" };
    Ok(Some(Provider { version, ..Provider::new("azure-openai", "AzureOpenAI", key, base) }))
}

fn anthropic(env: EnvLookup<'_>) -> Result<Option<Provider>, EnvironmentError> {
    if non_empty(env, "ANTHROPIC_API_KEY").is_none() {
        return Ok(None);
    }
    let mut base = base_url(env, "ANTHROPIC_BASE_URL", "https://api.anthropic.com")?;
    base.prefix.push_str("/v1"); // Anthropic's base URLs do not include the version.
    let key = ApiKey { kind: "AnthropicAPIKey", field: "anthropicAPIKey", variable: "ANTHROPIC_API_KEY" };
    Ok(Some(Provider::new("anthropic", "Anthropic", key, base)))
}

/// The Gemini API, configured by the same variables as Google's SDKs.
fn gemini(env: EnvLookup<'_>) -> Result<Option<Provider>, EnvironmentError> {
    if non_empty(env, "GEMINI_API_KEY").is_none() {
        return Ok(None);
    }
    let mut base = base_url(env, "GOOGLE_GEMINI_BASE_URL", "https://generativelanguage.googleapis.com")?;
    base.prefix.push_str("/v1beta"); // Google's base URLs do not include the version.
    let key = ApiKey { kind: "APIKey", field: "apiKey", variable: "GEMINI_API_KEY" };
    Ok(Some(Provider::new("gemini", "GCPVertexAI", key, base)))
}

fn non_empty(env: EnvLookup<'_>, name: &str) -> Option<String> {
    env(name).filter(|value| !value.is_empty())
}

/// Parses the URL in the variable `name`, or `default` if it is not set.
fn base_url(env: EnvLookup<'_>, name: &'static str, default: &str) -> Result<BaseUrl, EnvironmentError> {
    let text = non_empty(env, name).unwrap_or_else(|| default.to_owned());
    let invalid = |source| EnvironmentError::InvalidUrl { variable: name, url: text.clone(), source };
    let uri: Uri = text.parse().map_err(|error| invalid(UrlError::Syntax(error)))?;
    let https = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        Some(_) | None => return Err(invalid(UrlError::Scheme)),
    };
    // An IPv6 address loses its brackets.
    let host = uri.host().ok_or_else(|| invalid(UrlError::NoHost))?.trim_matches(['[', ']']).to_owned();
    let port = uri.port_u16().unwrap_or(if https { 443 } else { 80 });
    let prefix = uri.path().trim_end_matches('/').to_owned();
    Ok(BaseUrl { https, host, port, prefix })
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
  defaultScope: All
  listeners: [{name: http, protocol: HTTP, port: 1975}]
";

const ROUTE: &str = "\
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: environment}
spec:
  parentRefs: [{name: tollgate}]
  rules:
";

/// Formats a header match for one model. The header `x-ai-eg-model` holds the request's model name.
fn exact(model: &str) -> String {
    format!("{{type: Exact, name: x-ai-eg-model, value: {model}}}")
}

/// Formats a header match for the models that match a regular expression.
fn matching(pattern: &str) -> String {
    format!("{{type: RegularExpression, name: x-ai-eg-model, value: \"{pattern}\"}}")
}

/// Formats a route rule. `backends` is in failover order.
fn rule(header: &str, backends: &[&str]) -> String {
    let mut text = format!("  - matches: [{{headers: [{header}]}}]\n    backendRefs:\n");
    for (priority, name) in backends.iter().enumerate() {
        writeln!(text, "    - {{name: {name}, priority: {priority}}}")
            .expect("writing to a string cannot fail");
    }
    text
}

/// Formats a Backend, and a BackendTLSPolicy if it uses HTTPS.
fn backend(name: &str, base: &BaseUrl) -> String {
    let BaseUrl { https, host, port, prefix: _ } = base;
    let address = match host.parse::<std::net::IpAddr>() {
        Ok(_) => format!("ip: {{address: \"{host}\", port: {port}}}"),
        Err(_) => format!("fqdn: {{hostname: \"{host}\", port: {port}}}"),
    };
    let mut text = format!(
        "\
---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {{name: {name}}}
spec:
  endpoints: [{{{address}}}]
"
    );
    if *https {
        write!(
            text,
            "\
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {{name: {name}}}
spec:
  targetRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}]
  validation: {{wellKnownCACertificates: System, hostname: \"{host}\"}}
"
        )
        .expect("writing to a string cannot fail");
    }
    text
}

/// Formats an AIServiceBackend. Its annotation makes it use the HTTP proxy that the environment specifies, if any.
fn service(
    name: &str,
    schema: &str,
    version: Option<&str>,
    base: &BaseUrl,
    headers: &[(&str, &str)],
) -> String {
    let mut text = format!(
        "\
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {{name: {name}, annotations: {{tollgate.dev/forward-proxy: environment}}}}
spec:
  backendRef: {{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}
  schema:
    name: {schema}
"
    );
    if let Some(version) = version {
        writeln!(text, "    version: \"{version}\"").expect("writing to a string cannot fail");
    } else {
        let prefix = if base.prefix.is_empty() { "/" } else { &base.prefix };
        writeln!(text, "    prefix: \"{prefix}\"").expect("writing to a string cannot fail");
    }
    if !headers.is_empty() {
        text.push_str("  headerMutation:\n    set:\n");
        for (name, variable) in headers {
            writeln!(text, "    - {{name: {name}, value: \"${{{variable}}}\"}}")
                .expect("writing to a string cannot fail");
        }
    }
    text
}

/// Formats the Secret with a provider's API key, and the BackendSecurityPolicy that uses it.
fn secret(name: &str, ApiKey { kind, field, variable }: ApiKey) -> String {
    format!(
        "\
---
apiVersion: v1
kind: Secret
metadata: {{name: {name}}}
stringData: {{apiKey: \"${{{variable}}}\"}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: {name}}}
spec:
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {name}}}]
  type: {kind}
  {field}: {{secretRef: {{name: {name}}}}}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    type Variables<'a> = &'a [(&'a str, &'a str)];

    fn generate(variables: Variables<'_>) -> Result<GeneratedConfig, EnvironmentError> {
        let lookup = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        manifests(&lookup, SocketAddr::from(([127, 0, 0, 1], 9)))
    }

    #[test]
    fn manifests_compile_without_a_problem_and_name_the_right_addresses() {
        let openai = [
            ("OPENAI_API_KEY", "sk"),
            ("OPENAI_BASE_URL", "http://[::1]:8080/openai/v1/"),
            ("OPENAI_ORG_ID", "org"),
        ];
        let anthropic = [("ANTHROPIC_API_KEY", "sk"), ("ANTHROPIC_BASE_URL", "http://localhost:11434")];
        let azure = [
            ("AZURE_OPENAI_ENDPOINT", "https://acme.openai.azure.com/"),
            ("AZURE_OPENAI_API_KEY", "k"),
            ("OPENAI_API_VERSION", "2026-03-01"),
        ];
        let gemini = [("GEMINI_API_KEY", "k")];
        let all = [openai.as_slice(), &anthropic, &azure].concat();
        #[rustfmt::skip]
        let cases: [(Variables, &[&str], &str, &str); 7] = [
            (&[],        &[],                                      "nobody",       "demo"),
            (&openai,    &["openai"],                              "gpt-5",        "openai"),
            (&anthropic, &["anthropic"],                           "gpt-5",        "anthropic"),
            (&azure,     &["azure-openai"],                        "my-deployment", "azure-openai"),
            (&gemini,    &["gemini"],                              "gemini-x",     "gemini"),
            (&gemini,    &["gemini"],                              "gpt-5",        "gemini"),
            (&all,       &["openai", "azure-openai", "anthropic"], "claude-x",     "anthropic"),
        ];
        for (variables, providers, model, backend) in cases {
            let generated = generate(variables).unwrap();
            assert_eq!(generated.providers, providers);
            let lookup = |name: &str| {
                variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            };
            let (loaded, problems) = tollgate_crds::parse("environment", &generated.manifest, &lookup);
            assert_eq!(problems, [], "{}", generated.manifest);
            let (snapshot, problems) = tollgate_crds::compile(&loaded);
            assert_eq!(problems, [], "{}", generated.manifest);
            assert!(
                snapshot.backends.iter().all(|backend| backend.egress == tollgate_crds::Egress::Environment)
            );
            let find = |model: &str| snapshot.routes.find(0, "localhost", model, &headers(model)).cloned();
            assert_eq!(find(DEMO_MODEL).unwrap().candidates[0].backend.name.name, "demo");
            let found = find(model).map(|rule| rule.candidates[0].backend.name.name.clone());
            let expected = if variables.is_empty() { None } else { Some(backend) };
            assert_eq!(found.as_deref(), expected, "{model}");
        }
    }

    fn headers(model: &str) -> http::HeaderMap {
        [(http::HeaderName::from_static(tollgate_crds::MODEL_HEADER), model.parse().unwrap())]
            .into_iter()
            .collect()
    }

    #[test]
    fn incomplete_or_invalid_variables_are_reported() {
        let cases: [(&[(&str, &str)], &str); 3] = [
            (&[("AZURE_OPENAI_API_KEY", "k")], "not set: AZURE_OPENAI_ENDPOINT, OPENAI_API_VERSION"),
            (
                &[("OPENAI_API_KEY", "k"), ("OPENAI_BASE_URL", "localhost:80")],
                "OPENAI_BASE_URL: expected an http://",
            ),
            (
                &[("ANTHROPIC_API_KEY", "k"), ("ANTHROPIC_BASE_URL", "ftp://x")],
                "ANTHROPIC_BASE_URL: expected an http://",
            ),
        ];
        for (variables, expected) in cases {
            let reason = generate(variables).unwrap_err().to_string();
            assert!(reason.contains(expected), "{reason}");
        }
    }
}
