//! Converts the connection parameters of a *deployment*, an entry of LiteLLM's `model_list`, into an AIServiceBackend.
//! Deployments with the same address and credentials share one.
//!
//! A *template* is a string that may refer to environment variables, such as `${API_BASE}/v1`. The generated manifests
//! keep these references where possible, so that the node substitutes them when it loads the file.

use http::Uri;
use serde_json::{Value, json};
use tollgate_ratelimit::selector::matches;

use super::fields::Fields;
use super::providers::{Api, Provider};
use super::variables::{UNSET, escape};
use super::{Import, clouds, prices};

/// The default for an address whose variable is not set. The top-level domain never resolves (RFC 6761).
const UNSET_URL: &str = "http://unset.invalid";
/// Endpoint paths that people include in `api_base`.
const ENDPOINTS: [&str; 6] =
    ["/chat/completions", "/embeddings", "/messages", "/api/chat", "/api/generate", "/v2/chat"];

/// How to reach a deployment.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Connection {
    /// The spec of the AIServiceBackend.
    pub(super) spec: Value,
    /// The spec of a BackendSecurityPolicy, and the data of its Secret. Both get the name of the backend.
    pub(super) policy: Option<Value>,
    pub(super) secret: Option<Value>,
    /// The spec of a Backend, if the connection has TLS settings of its own.
    pub(super) address: Option<Value>,
    /// Whether the server is the operator's own. LiteLLM charges nothing for a model that it has no price for, and that
    /// is right only for such a server.
    pub(super) is_self_hosted: bool,
}

/// What a deployment needs from its backend.
pub(super) struct Requirements<'a> {
    pub(super) provider: &'static str,
    pub(super) model: &'a str,
    pub(super) price: Option<Value>,
    /// Limits are set per backend, so a deployment that has some cannot share it.
    pub(super) has_limits: bool,
}

/// An AIServiceBackend, and the models that deployments use at it.
pub(super) struct Backend {
    pub(super) name: String,
    pub(super) provider: &'static str,
    pub(super) connection: Connection,
    /// The models and their entries for the PriceList.
    pub(super) models: Vec<(String, Option<Value>)>,
    has_limits: bool,
}

#[derive(Default)]
pub(super) struct Backends(pub(super) Vec<Backend>);

/// Why an entry of `model_list` is left out. No variant has a setting's value, because the report never shows one.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum DeploymentError {
    #[error("Its litellm_credential_name is not in credential_list")]
    UnknownCredential,
    #[error("It has a mock_response. `tollgate simulate-provider` can take its place")]
    MockResponse,
    #[error("It is blocked or belongs to one team, and a route would serve it to all")]
    Restricted,
    #[error("It has no valid model_name")]
    InvalidName,
    #[error("It has no litellm_params.model, or its variable is not set")]
    NoModel,
    #[error("It has no valid litellm_params.model")]
    InvalidModel,
    #[error(
        "Tollgate does not know this provider. If it has an OpenAI-compatible API, use openai/ and api_base"
    )]
    UnknownProvider,
    #[error("Its api_key is not a valid HTTP header value")]
    InvalidKey,
    #[error("It has no api_base")]
    NoUrl,
    #[error("Its api_base is not an http:// or https:// URL without a user name")]
    InvalidUrl,
    #[error("Its api_base has a query")]
    UrlWithQuery,
    #[error("Its api_base has a path, which an Azure OpenAI backend cannot have")]
    AzureUrlWithPath,
    #[error("Its ssl_verify names a file that cannot be read")]
    UnreadableCaFile,
    #[error("Its endpoint has a path, which a Bedrock backend cannot have")]
    BedrockUrlWithPath,
    #[error("Tollgate supports only Google's and Anthropic's models on Vertex AI")]
    UnsupportedVertexModel,
}

impl Backends {
    /// Assigns a deployment to an existing backend that it can share, or else to a new one. Returns the backend's name.
    pub(super) fn add(
        &mut self,
        import: &mut Import<'_>,
        connection: Connection,
        wanted: Requirements<'_>,
    ) -> String {
        let Requirements { provider, model, price, has_limits } = wanted;
        // A backend has one price per model, so overlapping model names with different prices need separate backends.
        let conflicts = |(other, other_price): &(String, Option<Value>)| {
            *other_price != price && (matches(other, model) || matches(model, other))
        };
        let can_share = |backend: &Backend| {
            let is_same_server = backend.provider == provider && backend.connection == connection;
            let is_exclusive = has_limits || backend.has_limits;
            is_same_server && !is_exclusive && !backend.models.iter().any(conflicts)
        };
        let index = self.0.iter().position(can_share).unwrap_or(self.0.len());
        if index == self.0.len() {
            let name = import.manifests.name("AIServiceBackend", provider);
            self.0.push(Backend { name, provider, connection, models: Vec::new(), has_limits });
        }

        let backend = &mut self.0[index];
        if !backend.models.iter().any(|(other, _)| other == model) {
            backend.models.push((model.to_owned(), price));
        }
        backend.name.clone()
    }

    /// Writes the backends and their prices. Call it after all budgets are written, because cost budgets need prices.
    pub(super) fn write(self, import: &mut Import<'_>) {
        for Backend { name, connection, .. } in &self.0 {
            write_connection(import, name, connection.clone());
        }
        prices::write(import, &self.0);
    }
}

/// Writes an AIServiceBackend with its credentials. The caller has reserved `name` with `Manifests::name`.
pub(super) fn write_connection(
    import: &mut Import<'_>,
    name: &str,
    Connection { mut spec, policy, secret, address, .. }: Connection,
) {
    if let Some(address) = address {
        let name = import.manifests.add("Backend", name, address);
        spec["backendRef"] = json!({"group": "gateway.envoyproxy.io", "kind": "Backend", "name": name});
    }
    // LiteLLM's HTTP client uses HTTPS_PROXY.
    let metadata = json!({"name": name, "annotations": {"tollgate.dev/forward-proxy": "environment"}});
    import.manifests.push(json!({"kind": "AIServiceBackend", "metadata": metadata, "spec": spec}));
    if let Some(data) = secret {
        import.manifests.add("Secret", name, data);
    }
    if let Some(mut policy) = policy {
        policy["targetRefs"] =
            json!([{"group": "aigateway.envoyproxy.io", "kind": "AIServiceBackend", "name": name}]);
        // The policy has an empty reference to its Secret, whose name is known only now.
        let credentials =
            ["/awsCredentials/credentialsFile/secretRef", "/gcpCredentials/credentialsFile/secretRef"];
        for pointer in credentials.into_iter().chain(["/azureCredentials/clientSecretRef"]) {
            if let Some(reference) = policy.pointer_mut(pointer) {
                *reference = json!({"name": name});
            }
        }
        import.manifests.add("BackendSecurityPolicy", name, policy);
    }
}

/// Builds a deployment's connection from its `litellm_params`. `model` is changed to the name that the backend expects.
pub(super) fn connect(
    import: &mut Import<'_>,
    provider: &Provider,
    params: &mut Fields<'_>,
    model: &mut String,
) -> Result<Connection, DeploymentError> {
    let schema = match provider.api {
        Api::Azure => return clouds::azure(import, provider, params, model),
        Api::AzureAi => return clouds::azure_ai(import, provider, params, model),
        Api::Bedrock => return clouds::bedrock(import, provider, params, model),
        Api::Vertex => return clouds::vertex(import, params, model),
        Api::OpenAi | Api::Local | Api::Anthropic | Api::Gemini | Api::Cohere => {
            provider.api.schema().unwrap_or_default()
        }
    };
    let is_openai = provider.name() == "openai";
    if is_openai && let Some(name) = model.strip_prefix("responses/") {
        *model = name.to_owned();
    } else if provider.name() == "fireworks_ai" {
        model.insert_str(0, fireworks_prefix(model));
    }

    let has_own_url = params.peek("api_base").is_some() || params.peek("base_url").is_some();
    let base = base_url(import, provider, params)?;
    let mut spec = address(import, &base, provider.suffix, schema)?;
    spec["apiKey"] = api_key(import, provider, params).into();
    // An OpenAI-compatible server at its own `http://` URL counts as self-hosted, because commercial providers use
    // HTTPS.
    let is_plain_http = import.variables.evaluate(&base).is_some_and(|url| url.starts_with("http://"));
    let is_self_hosted = provider.api == Api::Local || (is_openai && has_own_url && is_plain_http);
    Ok(Connection { spec, is_self_hosted, ..Connection::default() })
}

/// The template of the deployment's base URL.
pub(super) fn base_url(
    import: &mut Import<'_>,
    provider: &Provider,
    params: &mut Fields<'_>,
) -> Result<String, DeploymentError> {
    let variables = import.variables;
    let names = &provider.url_variables;
    let own = params.template("api_base").or_else(|| params.template("base_url"));
    // `default` is the address to use while the URL's variable is unset. If the deployment names its own server, that
    // must not be the provider's public address, or private prompts would be sent there.
    let default = match provider.default_url {
        Some(url) if own.is_none() || provider.api == Api::Local => url,
        Some(_) | None => UNSET_URL,
    };
    // The URL is the first of these that exists:
    // 1. The deployment's own.
    // 2. The provider's default, which the provider's variables can override.
    // 3. One of the provider's variables that is set.
    // 4. The provider's first variable, even though it is unset.
    let implied = || provider.default_url.map(|default| variables.first_or(names, default));
    let url = own.or_else(implied).or_else(|| variables.first_set(names));
    let url =
        url.or_else(|| names.first().map(|name| variables.reference(name))).ok_or(DeploymentError::NoUrl)?;
    Ok(variables.or_default(&url, default, &mut import.report))
}

/// The template of the deployment's key. A backend always gets one, so that it never receives a client's key.
pub(super) fn api_key(import: &mut Import<'_>, provider: &Provider, params: &mut Fields<'_>) -> String {
    let variables = import.variables;
    let names = &provider.key_variables;
    let own = params.template("api_key");
    let key = match (own.or_else(|| variables.first_set(names)), names.first()) {
        (Some(key), _) => key,
        // No key is set yet, so refer to the provider's usual variable, as in `${OPENAI_API_KEY}`.
        (None, Some(name)) if provider.api != Api::Local => format!("${{{name}}}"),
        // A local server may need no key, so its variable is optional.
        (None, _) => variables.first_or(names, UNSET),
    };
    variables.or_default(&key, UNSET, &mut import.report)
}

/// Parses the current value of a URL's template.
pub(super) fn parse_url(import: &Import<'_>, template: &str) -> Result<Uri, DeploymentError> {
    let uri = import.variables.evaluate(template).and_then(|url| url.trim().parse::<Uri>().ok());
    uri.filter(is_plain_url).ok_or(DeploymentError::InvalidUrl)
}

/// Whether this is an HTTP or HTTPS URL with a host, an optional valid port, and no user name.
fn is_plain_url(uri: &Uri) -> bool {
    let Some(authority) = uri.authority() else { return false };
    let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-._[]:".contains(letter);
    let has_valid_host = !authority.host().is_empty() && authority.as_str().chars().all(is_allowed);
    let has_no_port = authority.as_str() == authority.host();
    is_http && has_valid_host && (has_no_port || uri.port_u16().is_some_and(|port| port > 0))
}

/// Returns `template` with its path replaced by `path`. `uri` is the template's current value. If the new URL only
/// appends to that value, the variables are kept, as in `${BASE}/v1`. Otherwise the result is a literal URL.
pub(super) fn with_path(import: &Import<'_>, template: &str, uri: &Uri, path: &str) -> String {
    let origin = format!(
        "{}://{}",
        uri.scheme_str().unwrap_or_default(),
        uri.authority().map_or("", |host| host.as_str())
    );
    let url = origin + path;
    let current = import.variables.evaluate(template).unwrap_or_default();
    match url.strip_prefix(current.trim_end_matches('/')) {
        Some(rest) => format!("{}{rest}", template.trim_end_matches('/')),
        None => escape(&url),
    }
}

/// The `url` and `schema` of a backend. `base` is the template of its base URL, and `suffix` is a path that the
/// provider's API needs after it, unless `base` already ends with that.
pub(super) fn address(
    import: &Import<'_>,
    base: &str,
    suffix: &str,
    schema: &str,
) -> Result<Value, DeploymentError> {
    let uri = parse_url(import, base)?;
    if uri.query().is_some() {
        return Err(DeploymentError::UrlWithQuery);
    }
    let path = uri.path().trim_end_matches('/');
    let path = ENDPOINTS.iter().find_map(|endpoint| path.strip_suffix(endpoint)).unwrap_or(path);
    let path = if path.ends_with(suffix) { path.to_owned() } else { format!("{path}{suffix}") };
    // LiteLLM appends the endpoint to the URL as it is, but a backend's prefix defaults to /v1. A URL without a path
    // therefore needs an explicit prefix, unless it is only the placeholder for an unset variable.
    let is_url_set = !base.contains(UNSET_URL);
    let mut url = with_path(import, base, &uri, &path);
    let mut prefix = None;
    if path.is_empty() && is_url_set {
        prefix = Some(if schema == "GCPVertexAI" { "/v1beta" } else { "/" });
        // The explicit prefix is right only while the URL has no path. The variables are therefore replaced by their
        // current values, so that a later change to them cannot add one.
        url = import.variables.freeze(&url).unwrap_or(url);
    }
    // OpenAI is the default schema, so it is not written.
    let name = (schema != "OpenAI").then_some(schema);
    Ok(json!({"url": url, "schema": {"name": name, "prefix": prefix}}))
}

/// The prefix that turns a short Fireworks model name into its full resource name. It follows LiteLLM's
/// `resolve_fireworks_resource_name` in `llms/fireworks_ai/common_utils.py`.
pub(super) fn fireworks_prefix(model: &str) -> &'static str {
    let starts_with = |prefixes: &[&str]| prefixes.iter().any(|prefix| model.starts_with(prefix));
    if model == "*" || model.contains('#') || starts_with(&["accounts/", "FW-"]) {
        ""
    } else if starts_with(&["routers/", "models/"]) {
        "accounts/fireworks/"
    } else if model.ends_with("-fast")
        || ["firerouter", "auto", "auto-instant"].contains(&model)
        || starts_with(&["firerouter/"])
    {
        "accounts/fireworks/routers/"
    } else {
        "accounts/fireworks/models/"
    }
}
