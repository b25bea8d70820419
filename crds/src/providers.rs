//! The table of known providers, such as `openai` or `ollama`, with each one's API, URL and key variables. It is read
//! from `providers.txt`. The `provider` field of an AIServiceBackend and the LiteLLM import both look names up here.

use std::sync::LazyLock;

/// The API that a provider is called with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    /// OpenAI's API.
    OpenAi,
    /// OpenAI's API on a server that needs no key and bills nothing.
    Local,
    /// Anthropic's API.
    Anthropic,
    /// The Gemini API.
    Gemini,
    /// Cohere's API.
    Cohere,
    /// Azure OpenAI.
    Azure,
    /// Azure AI Foundry.
    AzureAi,
    /// Amazon Bedrock.
    Bedrock,
    /// Vertex AI.
    Vertex,
}

impl Api {
    /// The `schema.name` of a backend that needs only a URL and a key. It is `None` for the clouds, which need more.
    pub const fn schema(self) -> Option<&'static str> {
        match self {
            Self::OpenAi | Self::Local => Some("OpenAI"),
            Self::Anthropic => Some("Anthropic"),
            Self::Gemini => Some("GCPVertexAI"),
            Self::Cohere => Some("Cohere"),
            Self::Azure | Self::AzureAi | Self::Bedrock | Self::Vertex => None,
        }
    }
}

/// A line of `providers.txt`.
#[derive(Debug)]
pub struct Provider {
    /// The provider's names, which LiteLLM writes before a model, as in `openai/gpt-5`. The first is the usual one.
    pub prefixes: Vec<&'static str>,
    /// The API that the provider serves.
    pub api: Api,
    /// The path to append to the base URL, which may be empty.
    pub suffix: &'static str,
    /// The base URL. `None` if the provider is self-hosted.
    pub default_url: Option<&'static str>,
    /// The environment variables in which LiteLLM looks for another base URL.
    pub url_variables: Vec<&'static str>,
    /// The variables that may hold the API key.
    pub key_variables: Vec<&'static str>,
}

/// All providers.
pub static PROVIDERS: LazyLock<Vec<Provider>> = LazyLock::new(|| {
    include_str!("providers.txt").lines().filter(|line| !line.starts_with('#')).map(parse).collect()
});

impl Provider {
    /// The provider's usual name.
    pub fn name(&self) -> &'static str {
        self.prefixes[0]
    }

    /// The host of the default URL, unless the server is self-hosted.
    pub fn public_host(&self) -> Option<&'static str> {
        if self.api == Api::Local {
            return None;
        }
        // The host follows the two slashes of the scheme.
        self.default_url?.split('/').nth(2)
    }

    /// The day on which the service closed (karthink/gptel#1503, fixie-ai/ai-benchmarks#104, charmbracelet/catwalk#80).
    /// Its name is still accepted, but no longer offered.
    pub fn closed_on(&self) -> Option<&'static str> {
        match self.name() {
            "github" => Some("2026-07-30"),
            "meta_llama" => Some("2026-07-06"),
            "anyscale" => Some("2024-08-01"),
            "lambda_ai" => Some("2025-09-25"),
            _ => None,
        }
    }

    /// Whether to suggest the provider as a backend's `provider`.
    pub(crate) fn is_offered(&self) -> bool {
        self.api.schema().is_some() && self.closed_on().is_none()
    }

    /// Whether the server only runs models, and has no API for stored objects such as files.
    pub fn stores_nothing(&self) -> bool {
        self.api == Api::Local && !matches!(self.name(), "openai_like" | "xinference")
    }

    /// Whether the server is known to stop generating when its client disconnects. Ollama cancels the request's context,
    /// vLLM aborts the request, and llama.cpp's server, on which the others are built, cancels its task.
    pub fn stops_on_disconnect(&self) -> bool {
        matches!(self.name(), "ollama" | "hosted_vllm" | "lm_studio" | "llamafile" | "docker_model_runner")
    }
}

/// The domain of AWS's services in a region (`partitions.json` in botocore 1.45).
pub fn aws_domain(region: &str) -> &'static str {
    let partitions = [
        ("cn-", "amazonaws.com.cn"),
        ("eusc-", "amazonaws.eu"),
        ("us-iso-", "c2s.ic.gov"),
        ("us-isob-", "sc2s.sgov.gov"),
        ("eu-isoe-", "cloud.adc-e.uk"),
        ("us-isof-", "csp.hci.ic.gov"),
    ];
    partitions
        .into_iter()
        .find(|(start, _)| region.starts_with(start))
        .map_or("amazonaws.com", |(_, domain)| domain)
}

/// The public origin of one of AWS's services, such as `bedrock-runtime`.
pub fn aws_origin(service: &str, region: &str, is_fips: bool) -> String {
    // The usual hosts of STS in GovCloud are FIPS endpoints, and there are no others (botocore's endpoint rules).
    let has_own_host = is_fips && !(service == "sts" && region.starts_with("us-gov-"));
    let suffix = if has_own_host { "-fips" } else { "" };
    format!("https://{service}{suffix}.{region}.{}", aws_domain(region))
}

/// The region of a public origin of Bedrock's runtime, with or without FIPS.
pub fn bedrock_region(origin: &str) -> Option<&str> {
    let region = origin.split('.').nth(1)?;
    [false, true]
        .into_iter()
        .any(|is_fips| aws_origin("bedrock-runtime", region, is_fips) == origin)
        .then_some(region)
}

/// Finds a provider by any of its names.
pub fn named(prefix: &str) -> Option<&'static Provider> {
    PROVIDERS.iter().find(|provider| provider.prefixes.contains(&prefix))
}

/// Finds the hosted provider whose default URL has this host.
pub fn at_host(host: &str) -> Option<&'static Provider> {
    PROVIDERS.iter().find(|provider| provider.public_host() == Some(host))
}

/// Parses a line. Spaces separate its columns, commas separate the items of a column, and `-` is an empty column.
fn parse(line: &'static str) -> Provider {
    let mut columns =
        line.split(' ').map(|column| column.split(',').filter(|item| *item != "-").collect::<Vec<_>>());
    let mut next = || columns.next().expect("a test parses every line");
    Provider {
        prefixes: next(),
        api: match next()[..] {
            ["Local"] => Api::Local,
            ["Anthropic"] => Api::Anthropic,
            ["Gemini"] => Api::Gemini,
            ["Cohere"] => Api::Cohere,
            ["Azure"] => Api::Azure,
            ["AzureAi"] => Api::AzureAi,
            ["Bedrock"] => Api::Bedrock,
            ["Vertex"] => Api::Vertex,
            _ => Api::OpenAi,
        },
        suffix: next().pop().unwrap_or_default(),
        default_url: next().pop(),
        url_variables: next(),
        key_variables: next(),
    }
}
