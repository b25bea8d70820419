//! The *presets*: the kinds of provider that the console's form offers, such as OpenAI or Bedrock, with the fields of
//! each. It also maps the other way, from a compiled backend to its preset and field values, to fill in that form.

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::providers::{self as api, FieldValues, PresetField, SECRET_FIELDS};
use tollgate_api::endpoint::Schema;
use tollgate_crds::providers::{self, Api, PROVIDERS, Provider};
use tollgate_crds::{Aws, AwsSource, Backend, Endpoint};

pub(super) const URL: &str = "url";
pub(super) const API_KEY: &str = "api_key";
pub(super) const API_VERSION: &str = "api_version";
pub(super) const REGION: &str = "region";
pub(super) const PROJECT: &str = "project";
pub(super) const ACCESS_KEY_ID: &str = "access_key_id";
pub(super) const SECRET_ACCESS_KEY: &str = "secret_access_key";
pub(super) const SESSION_TOKEN: &str = "session_token";
pub(super) const SERVICE_ACCOUNT_KEY: &str = "service_account_key";

/// The titles that are not the preset's name with capital initials.
#[rustfmt::skip]
const TITLES: [(&str, &str); 21] = [
    ("openai", "OpenAI"), ("gemini", "Google Gemini"), ("hosted_vllm", "vLLM"), ("lm_studio", "LM Studio"),
    ("openai_like", "OpenAI-like"), ("litellm_proxy", "LiteLLM Proxy"), ("openrouter", "OpenRouter"),
    ("deepseek", "DeepSeek"), ("xai", "xAI"), ("deepinfra", "DeepInfra"), ("sambanova", "SambaNova"),
    ("nvidia_nim", "NVIDIA NIM"), ("huggingface", "Hugging Face"), ("dashscope", "DashScope"),
    ("dashscope_intl", "DashScope International"), ("zai", "Z.ai"), ("minimax", "MiniMax"), ("ai21", "AI21"),
    ("aiml", "AI/ML API"), ("friendliai", "FriendliAI"), ("veniceai", "Venice AI"),
];

/// A kind of provider.
#[derive(Clone, Copy)]
pub(super) enum Preset {
    /// One that `provider` in an AIServiceBackend can name.
    Named(&'static Provider),
    /// Any OpenAI-compatible server.
    Url,
    Azure,
    Bedrock,
    /// Gemini on Vertex AI.
    Vertex,
    /// Claude on Vertex AI, which has an API of its own.
    VertexClaude,
}

impl Preset {
    const UNNAMED: [Self; 5] = [Self::Url, Self::Azure, Self::Bedrock, Self::Vertex, Self::VertexClaude];

    /// The presets in the order in which a form lists them: the most common ones first.
    pub(super) fn all() -> Vec<Self> {
        let offered = PROVIDERS.iter().filter(|one| one.api.schema().is_some() && one.closed_on().is_none());
        let is_common = |provider: &&Provider| ["openai", "anthropic", "gemini"].contains(&provider.name());
        let (common, mut others): (Vec<_>, Vec<_>) = offered.partition(is_common);
        others.sort_by_cached_key(|provider| Self::Named(provider).title().to_lowercase());
        common
            .into_iter()
            .map(Self::Named)
            .chain(Self::UNNAMED)
            .chain(others.into_iter().map(Self::Named))
            .collect()
    }

    pub(super) fn named(name: &str) -> Result<Self, ApiError> {
        let unnamed = Self::UNNAMED.into_iter().find(|preset| preset.name() == name);
        let named = || providers::named(name).filter(|one| one.api.schema().is_some()).map(Self::Named);
        unnamed.or_else(named).ok_or_else(|| {
            ApiError::bad_request(format!(
                "there is no preset `{name}`; `tollgate backend presets` lists them"
            ))
        })
    }

    /// The preset whose fields can describe a backend.
    pub(super) fn of(backend: &Backend) -> Option<Self> {
        let named = backend.preset.and_then(providers::named).filter(|one| one.api.schema().is_some());
        match backend.schema {
            Schema::AzureOpenAi => Some(Self::Azure),
            Schema::AwsBedrock => Some(Self::Bedrock),
            Schema::GcpVertexAi if backend.google.is_some() => Some(Self::Vertex),
            Schema::GcpAnthropic => Some(Self::VertexClaude),
            Schema::OpenAi => {
                Some(named.filter(|one| one.api.schema() == Some("OpenAI")).map_or(Self::Url, Self::Named))
            }
            Schema::Anthropic => providers::named("anthropic").map(Self::Named),
            Schema::GcpVertexAi => providers::named("gemini").map(Self::Named),
            Schema::Cohere => providers::named("cohere").map(Self::Named),
            Schema::AwsAnthropic | Schema::AwsOpenAi | Schema::TypeSafe => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Named(provider) => provider.name(),
            Self::Url => "url",
            Self::Azure => "azure",
            Self::Bedrock => "bedrock",
            Self::Vertex => "vertex",
            Self::VertexClaude => "vertex_claude",
        }
    }

    pub(super) fn describe(self) -> api::Preset {
        api::Preset { name: self.name().to_owned(), title: self.title(), fields: self.fields() }
    }

    pub(super) fn fields(self) -> Vec<PresetField> {
        let endpoint = || optional(URL, "Private endpoint", "The region's public endpoint");
        match self {
            Self::Named(provider) => named_fields(provider),
            Self::Url => {
                vec![required(URL, "Base URL", "http://localhost:8080/v1"), optional(API_KEY, "API key", "")]
            }
            Self::Azure => vec![
                required(URL, "Endpoint", "https://example.openai.azure.com"),
                required(API_KEY, "API key", ""),
                optional(API_VERSION, "API version", "2025-04-01-preview"),
            ],
            Self::Bedrock => vec![
                required(REGION, "Region", "us-east-1"),
                optional(
                    ACCESS_KEY_ID,
                    "Access key ID",
                    "Leave all keys empty to use the node's AWS identity",
                ),
                optional(SECRET_ACCESS_KEY, "Secret access key", ""),
                optional(SESSION_TOKEN, "Session token", "Only for temporary keys"),
                optional(API_KEY, "Bedrock API key", "Instead of access keys"),
                endpoint(),
            ],
            Self::Vertex | Self::VertexClaude => vec![
                required(PROJECT, "Project ID", "my-project"),
                required(REGION, "Region", "global"),
                optional(
                    SERVICE_ACCOUNT_KEY,
                    "Service account key (JSON)",
                    "Leave empty to use the node's Google identity",
                ),
                endpoint(),
            ],
        }
    }

    fn title(self) -> String {
        let title = match self {
            Self::Named(provider) => return title_of(provider.name()),
            Self::Url => "OpenAI-compatible URL (llama.cpp, vLLM, Ollama)",
            Self::Azure => "Azure OpenAI",
            Self::Bedrock => "Amazon Bedrock",
            Self::Vertex => "Vertex AI (Gemini)",
            Self::VertexClaude => "Vertex AI (Claude)",
        };
        title.to_owned()
    }
}

/// Whether a rotation replaces the field.
pub(super) fn is_credential(field: &str) -> bool {
    field == ACCESS_KEY_ID || SECRET_FIELDS.contains(&field)
}

/// The scheme, host and port of a backend's first address.
pub(crate) fn origin(backend: &Backend) -> Option<String> {
    let endpoint = backend.endpoints.first()?;
    let address = endpoint.to_string();
    Some(match endpoint {
        Endpoint::Unix { .. } => address,
        Endpoint::Host { .. } if backend.tls.is_some() => {
            format!("https://{}", address.strip_suffix(":443").unwrap_or(&address))
        }
        Endpoint::Host { .. } => format!("http://{}", address.strip_suffix(":80").unwrap_or(&address)),
    })
}

/// The path before the names of a backend's operations, without a trailing slash.
pub(super) fn prefix(backend: &Backend) -> Option<String> {
    let path = backend.prefix.as_deref()?.trim_matches('/');
    Some(if path.is_empty() { String::new() } else { format!("/{path}") })
}

/// The values of a backend's fields, except for its credential. The path of the URL may hold a secret.
pub(super) fn settings(backend: &Backend) -> FieldValues {
    let mut values = FieldValues::new();
    if let Some(origin) = origin(backend) {
        values.insert(URL.to_owned(), origin + &prefix(backend).unwrap_or_default());
    }
    if let Some(version) = backend.version.as_ref().filter(|_| backend.schema == Schema::AzureOpenAi) {
        values.insert(API_VERSION.to_owned(), version.clone());
    }
    if let Some(google) = &backend.google {
        values.insert(PROJECT.to_owned(), google.project.clone());
        values.insert(REGION.to_owned(), google.region.clone());
    }
    if let Some(aws) = &backend.aws {
        values.insert(REGION.to_owned(), aws.region.clone());
    } else if let Some(region) = values.get(URL).and_then(|url| providers::bedrock_region(url)) {
        values.insert(REGION.to_owned(), region.to_owned());
    }
    values
}

/// Whether the configuration gives the backend a credential or an identity.
pub(super) fn has_credential(backend: &Backend) -> bool {
    backend.has_credential()
}

/// Whether the backend signs with access keys that a Secret holds.
pub(super) const fn has_access_keys(backend: &Backend) -> bool {
    matches!(backend.aws, Some(Aws { source: AwsSource::Keys(_), .. }))
}

fn named_fields(provider: &Provider) -> Vec<PresetField> {
    let url = match provider.default_url {
        Some(base) => optional(URL, "Base URL", &format!("{base}{}", provider.suffix)),
        None => required(URL, "Base URL", "http://localhost:8000/v1"),
    };
    if provider.api == Api::Local {
        vec![url, optional(API_KEY, "API key", "")]
    } else {
        vec![required(API_KEY, "API key", ""), url]
    }
}

fn required(name: &str, label: &str, placeholder: &str) -> PresetField {
    PresetField { is_required: true, ..optional(name, label, placeholder) }
}

fn optional(name: &str, label: &str, placeholder: &str) -> PresetField {
    PresetField {
        name: name.to_owned(),
        label: label.to_owned(),
        is_secret: SECRET_FIELDS.contains(&name),
        is_credential: is_credential(name),
        is_required: false,
        is_multiline: name == SERVICE_ACCOUNT_KEY,
        placeholder: placeholder.to_owned(),
    }
}

fn title_of(name: &str) -> String {
    if let Some((_, title)) = TITLES.iter().find(|(known, _)| *known == name) {
        return (*title).to_owned();
    }
    let capitalize = |word: &str| {
        let capitals = if word == "ai" { word.len() } else { 1 };
        let (initial, rest) = word.split_at(capitals);
        initial.to_uppercase() + rest
    };
    name.split('_').map(capitalize).collect::<Vec<_>>().join(" ")
}
