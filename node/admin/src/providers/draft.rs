//! Turns a filled-in provider form into resources, in their shortest form. This module does no I/O.
//!
//! A *preset* is a kind of provider, such as Bedrock, and defines the form's fields. A *draft* is the unsaved result:
//! an AIServiceBackend and, for AWS and Google credentials, a BackendSecurityPolicy with its Secret. A draft is either
//! stored ([`Draft::manifests`]) or compiled for a connection test ([`Draft::compile`]).

use std::net::IpAddr;
use std::sync::Arc;

use http::{HeaderValue, Uri};
use serde_json::{Value, json};
use tollgate_admin_types::providers::FieldValues;
use tollgate_crds::providers::Provider;
use tollgate_crds::{AwsKeys, Backend, REDACTED, ResourceName, Sensitive, ServiceAccount};

use super::failure::{Cause, Failure};
use super::presets::{
    ACCESS_KEY_ID, API_KEY, API_VERSION, PROJECT, Preset, REGION, SECRET_ACCESS_KEY, SERVICE_ACCOUNT_KEY,
    SESSION_TOKEN, URL,
};
use crate::forms;

pub(super) const BACKEND: &str = "AIServiceBackend";
pub(super) const POLICY: &str = "BackendSecurityPolicy";
pub(super) const SECRET: &str = "Secret";

/// These path endings are removed from a base URL, because people often paste an operation's full URL instead.
const OPERATIONS: [&str; 6] =
    ["/chat/completions", "/completions", "/responses", "/messages", "/embeddings", "/models"];

/// A credential that a form has been given.
pub(super) enum Credential {
    ApiKey(String),
    Aws(AwsKeys),
    Google { file: String, account: ServiceAccount },
}

/// The resources of one provider.
#[derive(Clone)]
pub(super) struct Draft {
    /// The spec of the AIServiceBackend.
    pub(super) spec: Value,
    /// The spec of a BackendSecurityPolicy, without its targets.
    policy: Option<Value>,
    /// The `stringData` of that policy's Secret.
    secret: Option<Value>,
}

/// A base URL, without a trailing slash.
struct BaseUrl {
    origin: String,
    path: String,
}

/// Trims the values, and drops the blank ones.
pub(super) fn filled(values: &FieldValues) -> FieldValues {
    let trimmed = values.iter().map(|(name, value)| (name.clone(), value.trim().to_owned()));
    trimmed.filter(|(_, value)| !value.is_empty()).collect()
}

impl Credential {
    /// Reads the credential in `values`, if they have one.
    pub(super) fn read(values: &FieldValues) -> Result<Option<Self>, Failure> {
        if let Some(file) = values.get(SERVICE_ACCOUNT_KEY) {
            let account = tollgate_crds::google_account(file).map_err(|expected| {
                Cause::Credential
                    .because(format!("The service account key is not valid: expected {expected}."))
            })?;
            return Ok(Some(Self::Google { file: file.clone(), account }));
        }
        let api_key = credential_field(values, API_KEY)?;
        let session_token = credential_field(values, SESSION_TOKEN)?.map(Sensitive::new);
        match (credential_field(values, ACCESS_KEY_ID)?, credential_field(values, SECRET_ACCESS_KEY)?) {
            (None, None) if session_token.is_none() => Ok(api_key.map(Self::ApiKey)),
            (Some(access_key_id), Some(secret)) if api_key.is_none() => {
                let secret_access_key = Sensitive::new(secret);
                Ok(Some(Self::Aws(AwsKeys { access_key_id, secret_access_key, session_token })))
            }
            _ => {
                Err(Cause::Credential
                    .because("Enter either an access key ID with its secret, or an API key."))
            }
        }
    }

    /// The key under which a Secret holds this credential.
    pub(super) const fn secret_key(&self) -> &'static str {
        match self {
            Self::ApiKey(_) => "apiKey",
            Self::Aws(_) => "credentials",
            Self::Google { .. } => "service_account.json",
        }
    }

    /// The credential as a Secret holds it.
    pub(super) fn secret_text(&self) -> String {
        match self {
            Self::ApiKey(text) | Self::Google { file: text, .. } => text.clone(),
            Self::Aws(AwsKeys { access_key_id, secret_access_key, session_token }) => {
                let mut lines = vec![
                    "[default]".to_owned(),
                    format!("aws_access_key_id = {access_key_id}"),
                    format!("aws_secret_access_key = {}", secret_access_key.expose()),
                ];
                lines.extend(
                    session_token.iter().map(|token| format!("aws_session_token = {}", token.expose())),
                );
                lines.join("\n")
            }
        }
    }
}

impl Draft {
    /// Validates the form's values, and builds the resources. `values` must have passed through [`filled`].
    pub(super) fn new(preset: Preset, name: &ResourceName, values: &FieldValues) -> Result<Self, Failure> {
        check_fields(preset, values)?;
        let url = values.get(URL).map(|url| BaseUrl::parse(url)).transpose()?;
        let credential = Credential::read(values)?;
        let spec = match preset {
            Preset::Named(provider) => named_spec(provider, url),
            Preset::Url => json!({"url": url.map(|url| url.origin + &url.path)}),
            Preset::Azure => azure_spec(url, values)?,
            Preset::Bedrock => bedrock_spec(url, values, credential.as_ref())?,
            Preset::Vertex => vertex_spec("GCPVertexAI", url, values, credential.as_ref())?,
            Preset::VertexClaude => vertex_spec("GCPAnthropic", url, values, credential.as_ref())?,
        };
        let mut draft = Self { spec, policy: None, secret: None };
        if let Some(Credential::ApiKey(key)) = &credential {
            draft.spec["apiKey"] = key.clone().into();
            return Ok(draft);
        }

        // Without an API key, a cloud provider needs a policy. It names a Secret if a credential was entered, and
        // otherwise the node's own cloud identity is used.
        let (kind, field, mut settings) = match preset {
            Preset::Named(_) | Preset::Url | Preset::Azure => return Ok(draft),
            Preset::Bedrock => ("AWSCredentials", "awsCredentials", json!({"region": values[REGION]})),
            Preset::Vertex | Preset::VertexClaude => {
                let settings = json!({"projectName": identifier(values, PROJECT)?, "region": values[REGION]});
                ("GCPCredentials", "gcpCredentials", settings)
            }
        };
        if let Some(credential) = credential {
            settings["credentialsFile"] = json!({"secretRef": {"name": name.name}});
            draft.secret = Some(json!({credential.secret_key(): credential.secret_text()}));
        }
        draft.policy = Some(json!({"type": kind, field: settings}));
        Ok(draft)
    }

    /// The AIServiceBackend, followed by the resources of its credential. All have the provider's name.
    pub(super) fn manifests(self, name: &ResourceName) -> Vec<Value> {
        let metadata = forms::metadata(name);
        let mut manifests = vec![json!({"kind": BACKEND, "metadata": metadata, "spec": self.spec})];
        if let Some(mut spec) = self.policy {
            spec["targetRefs"] =
                json!([{"group": "aigateway.envoyproxy.io", "kind": BACKEND, "name": name.name}]);
            manifests.push(json!({"kind": POLICY, "metadata": metadata, "spec": spec}));
        }
        if let Some(data) = self.secret {
            manifests.push(json!({"kind": SECRET, "metadata": metadata, "stringData": data}));
        }
        manifests
    }

    /// The backend that these resources would give.
    pub(super) fn compile(self, name: &ResourceName) -> Result<Arc<Backend>, Failure> {
        let mut loaded = Vec::new();
        let mut problems = Vec::new();
        for manifest in self.manifests(name) {
            let (one, found) = forms::parse_literal(manifest);
            loaded.extend(one);
            problems.extend(found);
        }
        let (snapshot, found) = tollgate_crds::compile(&loaded);
        problems.extend(found);
        snapshot.backends.first().cloned().ok_or_else(|| {
            let expected = problems.first().map(|one| format!(": {} must be {}", one.field, one.expected));
            Cause::InvalidValue
                .because(format!("These values give no valid backend{}.", expected.unwrap_or_default()))
        })
    }
}

impl BaseUrl {
    /// Errors do not quote the URL, which may hold a key.
    fn parse(text: &str) -> Result<Self, Failure> {
        let invalid = |message: &str| Cause::InvalidUrl.because(message);
        if text.contains(REDACTED) {
            return Err(invalid("The URL has a hidden part, shown as REDACTED. Enter the whole URL."));
        }
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let scheme = scheme.to_ascii_lowercase();
        if scheme != "http" && scheme != "https" {
            return Err(invalid("The URL must begin with http:// or https://."));
        }
        // The only query allowed is the API version, which ends the URLs in Azure's portal. It is dropped.
        let (rest, has_other_query) = match rest.split_once('?') {
            Some((rest, query)) => (rest, !query.starts_with("api-version=")),
            None => (rest, false),
        };
        if has_other_query || rest.contains(['@', '#']) {
            return Err(invalid(
                "The URL must have no user name, query or fragment. Enter a key in its own field.",
            ));
        }
        let uri: Uri = format!("{scheme}://{rest}").parse().map_err(|_| invalid("The URL is not valid."))?;
        let authority = uri.authority().filter(|authority| !authority.host().is_empty());
        let authority = authority.ok_or_else(|| invalid("The URL has no host."))?;
        let has_port = authority.as_str() != authority.host();
        if has_port && authority.port_u16().is_none_or(|port| port == 0) {
            return Err(invalid("The URL's port must be from 1 to 65535."));
        }
        if is_link_local(authority.host()) {
            return Err(invalid(
                "The URL has a link-local address, at which clouds serve a machine's credentials.",
            ));
        }
        let path = uri.path().trim_end_matches('/');
        let path = OPERATIONS.iter().find_map(|operation| path.strip_suffix(operation)).unwrap_or(path);
        Ok(Self { origin: format!("{scheme}://{authority}"), path: path.to_owned() })
    }
}

/// Whether two URLs are the same base URL.
pub(super) fn is_same_url(one: &str, other: &str) -> bool {
    let parts = |text| BaseUrl::parse(text).ok().map(|url| (url.origin, url.path));
    one == other || parts(one).is_some_and(|one| Some(one) == parts(other))
}

fn is_link_local(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_unicast_link_local(),
        Err(_) => false,
    }
}

fn check_fields(preset: Preset, values: &FieldValues) -> Result<(), Failure> {
    let fields = preset.fields();
    if values.keys().any(|name| fields.iter().all(|field| field.name != *name)) {
        let names: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
        let message = format!("The preset {} has only the fields {}.", preset.name(), names.join(", "));
        return Err(Cause::InvalidValue.because(message));
    }
    let Some(missing) = fields.iter().find(|field| field.is_required && !values.contains_key(&field.name))
    else {
        return Ok(());
    };
    let cause = match missing.name.as_str() {
        URL => Cause::InvalidUrl,
        API_KEY => Cause::Credential,
        _ => Cause::InvalidValue,
    };
    Err(cause.because(format!("{} ({}) is required.", missing.label, missing.name)))
}

/// The spec for a provider that Tollgate knows by name. It has a `url` only if that differs from the default.
fn named_spec(provider: &Provider, url: Option<BaseUrl>) -> Value {
    let mut spec = json!({"provider": provider.name()});
    let Some(BaseUrl { origin, mut path }) = url else { return spec };
    let default = format!("{}{}", provider.default_url.unwrap_or_default(), provider.suffix);
    if path.is_empty() {
        // Use the default URL's path, such as `/v1` in `https://api.openai.com/v1`.
        path = default.splitn(4, '/').nth(3).map_or_default(|path| format!("/{path}"));
    } else if !path.ends_with(provider.suffix) {
        path += provider.suffix;
    }
    let url = origin + &path;
    if url != default {
        spec["url"] = url.into();
    }
    spec
}

fn azure_spec(url: Option<BaseUrl>, values: &FieldValues) -> Result<Value, Failure> {
    // Only the origin is kept. The schema has fixed paths, while the portal's URLs name a deployment or a project.
    let mut spec = json!({"url": url.map(|url| url.origin), "schema": {"name": "AzureOpenAI"}});
    if values.contains_key(API_VERSION) {
        spec["schema"]["version"] = identifier(values, API_VERSION)?.into();
    }
    Ok(spec)
}

fn bedrock_spec(
    url: Option<BaseUrl>,
    values: &FieldValues,
    credential: Option<&Credential>,
) -> Result<Value, Failure> {
    let region = identifier(values, REGION)?;
    let origin = |is_fips| tollgate_crds::providers::aws_origin("bedrock-runtime", region, is_fips);
    let is_fips = match &url {
        Some(url) => url.origin == origin(true),
        None => std::env::var("AWS_USE_FIPS_ENDPOINT").is_ok_and(|value| value.eq_ignore_ascii_case("true")),
    };
    let public = origin(is_fips);
    Ok(json!({"url": cloud_endpoint(url, public, credential)?, "schema": {"name": "AWSBedrock"}}))
}

fn vertex_spec(
    schema: &str,
    url: Option<BaseUrl>,
    values: &FieldValues,
    credential: Option<&Credential>,
) -> Result<Value, Failure> {
    // `us` and `eu` are multi-regions (Vertex AI, "Deployments and endpoints").
    let public = match identifier(values, REGION)? {
        "global" => "https://aiplatform.googleapis.com".to_owned(),
        area if !area.contains('-') => format!("https://aiplatform.{area}.rep.googleapis.com"),
        region => format!("https://{region}-aiplatform.googleapis.com"),
    };
    Ok(json!({"url": cloud_endpoint(url, public, credential)?, "schema": {"name": schema}}))
}

/// The origin to call: the entered URL, or else the cloud's `public` endpoint. Without a credential, the node's own
/// cloud identity is used, and a form may send that only to the public endpoint.
fn cloud_endpoint(
    url: Option<BaseUrl>,
    public: String,
    credential: Option<&Credential>,
) -> Result<String, Failure> {
    match url {
        Some(url) if url.origin != public && credential.is_none() => Err(Cause::Credential
            .because("A private endpoint needs a key. To use the node's identity there, apply a manifest.")),
        Some(url) => Ok(url.origin),
        None => Ok(public),
    }
}

/// A value that becomes part of a host name or a path.
fn identifier<'a>(values: &'a FieldValues, field: &str) -> Result<&'a str, Failure> {
    let value = values.get(field).map_or("", String::as_str);
    // A project in a domain is written `example.com:project`.
    let punctuation = if field == PROJECT { "-.:" } else { "-" };
    let is_allowed =
        |one: char| one.is_ascii_lowercase() || one.is_ascii_digit() || punctuation.contains(one);
    if !value.chars().all(is_allowed) {
        let message = format!("The field {field} may have only lowercase letters, digits and hyphens.");
        return Err(Cause::InvalidValue.because(message));
    }
    Ok(value)
}

/// Reads one field of a credential, without a pasted `Bearer `. It must fit into a header, and into a line of an AWS
/// credentials file.
fn credential_field(values: &FieldValues, field: &str) -> Result<Option<String>, Failure> {
    let Some(value) = values.get(field) else { return Ok(None) };
    let value = value.strip_prefix("Bearer ").unwrap_or(value).trim();
    if !value.is_ascii() || HeaderValue::from_bytes(value.as_bytes()).is_err() {
        let message =
            format!("The field {field} has a line break or a character that no key has. Copy it again.");
        return Err(Cause::Credential.because(message));
    }
    if value.contains(REDACTED) {
        let message = format!("The field {field} has the placeholder {REDACTED}. Enter the secret itself.");
        return Err(Cause::Credential.because(message));
    }
    Ok(Some(value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::providers::presets;

    fn url_of(preset: &str, values: &[(&str, &str)]) -> String {
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let name = ResourceName::new("default", "a");
        let draft = Draft::new(Preset::named(preset).unwrap(), &name, &filled(&values));
        match draft.and_then(|draft| draft.compile(&name)) {
            Ok(backend) => presets::settings(&backend)[URL].clone(),
            Err(failure) => failure.cause.name().to_owned(),
        }
    }

    #[test]
    fn a_pasted_url_becomes_a_base_url() {
        #[rustfmt::skip]
        let rows = [
            ("url",    " http://a.test:8080/v1/ ",                  "http://a.test:8080/v1"),
            ("url",    "HTTP://a.test/v1/chat/completions",         "http://a.test/v1"),
            ("url",    "http://a.test/",                            "http://a.test"),      // the schema adds /v1
            ("url",    "a.test:8080",                               "invalid_url"),
            ("url",    "http://a .test",                            "invalid_url"),
            ("url",    "http://a.test:99999",                       "invalid_url"),
            ("url",    "http://me:sk-1@a.test",                     "invalid_url"),
            ("url",    "http://a.test/v1?key=sk-1",                 "invalid_url"),
            ("url",    "http://169.254.0.1",                        "invalid_url"),
            ("url",    "http://[::ffff:169.254.0.1]",               "invalid_url"),
            ("ollama", "http://a.test:11434",                       "http://a.test:11434/v1"),
            ("gemini", "https://a.test",                            "https://a.test/v1beta"),
            ("groq",   "",                                          "https://api.groq.com/openai/v1"),
            ("azure",  "https://a.test/openai/deployments/d/chat/completions?api-version=1", "https://a.test"),
        ];
        for (preset, url, expected) in rows {
            assert_eq!(url_of(preset, &[(URL, url), (API_KEY, "sk-1")]), expected, "{url}");
        }
    }

    #[test]
    fn the_nodes_identity_goes_only_to_its_cloud() {
        assert_eq!(
            url_of("bedrock", &[(REGION, "eu-west-1")]),
            "https://bedrock-runtime.eu-west-1.amazonaws.com"
        );
        assert_eq!(url_of("bedrock", &[(REGION, "eu-west-1"), (URL, "https://a.test")]), "credential");
        assert_eq!(url_of("vertex", &[(PROJECT, "p"), (REGION, "a.test/-")]), "invalid_value");
        assert_eq!(
            url_of("vertex", &[(PROJECT, "p"), (REGION, "global"), (URL, "https://a.test")]),
            "credential"
        );
    }

    #[test]
    fn the_required_fields_of_every_preset_give_a_backend() {
        for preset in Preset::all() {
            let fields = preset.fields();
            let sample = |name: &str| if name == URL { "https://a.test" } else { "a-1" };
            let required = fields.iter().filter(|field| field.is_required);
            let values: Vec<_> = required.map(|field| (field.name.as_str(), sample(&field.name))).collect();
            assert!(url_of(preset.name(), &values).starts_with("http"), "{}", preset.name());
        }
    }
}
