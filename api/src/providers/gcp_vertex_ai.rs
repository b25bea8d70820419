//! Gemini on Google Vertex AI. A backend without a project uses an API key, and its prefix selects the Gemini API
//! (`v1beta`) or Vertex AI express mode (`v1/publishers/google`).

use super::{Address, JSON, Project, Provider, encoded};
use crate::dialects::embeddings::google::{Api, EmbedMethod};
use crate::endpoint::Endpoint;
use crate::error::Untranslatable;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "gcp.vertex_ai",
    wire,
    path,
    headers: |_| vec![JSON],
    body: |draft, address| {
        if address.wire == Wire::CreateCache {
            draft.set("model", serde_json::json!(format!("models/{}", address.model)).to_string().into());
        } else if address.wire != Wire::Interactions {
            draft.remove("model"); // The path names the model.
        }
    },
};

/// The format in which Google serves a client's endpoint, or `None` if it does not.
fn wire(endpoint: Endpoint) -> Option<Wire> {
    if endpoint.takes_conversation() {
        Some(Wire::GenerateContent)
    } else if endpoint.only_counts() {
        Some(Wire::CountContents)
    } else if endpoint == Endpoint::Embeddings {
        Some(Wire::GoogleEmbeddings)
    } else if matches!(endpoint, Endpoint::CreateCache | Endpoint::Interactions) {
        Some(Wire::of(endpoint))
    } else {
        None
    }
}

/// The URL path of a request. Except for a new cache or an interaction, it ends in `models/MODEL:VERB`.
fn path(address: &Address<'_>) -> Result<String, Untranslatable> {
    if matches!(address.wire, Wire::CreateCache | Wire::Interactions) {
        return match (api(address.project, address.prefix), address.prefix) {
            (Api::Gemini, Some(prefix)) => Ok(address.prefixed_path(prefix)),
            _ => Err(Untranslatable::new(
                "files, caches and interactions are supported at the Gemini API, but not at Vertex AI",
            )),
        };
    }
    // Without `alt=sse`, Google streams one JSON array.
    let verb = if address.wire == Wire::GoogleEmbeddings {
        EmbedMethod::of(api(address.project, address.prefix), address.model).verb()
    } else if address.wire == Wire::CountContents {
        "countTokens"
    } else if address.stream {
        "streamGenerateContent?alt=sse"
    } else {
        "generateContent"
    };
    match (address.project, address.prefix) {
        (Some(_), _) => model_path(address, "google", verb),
        (None, Some(prefix)) => {
            Ok(format!("{}/models/{}:{verb}", address.root(prefix), encoded(address.model)))
        }
        (None, None) => Err(no_project(address)),
    }
}

/// Determines which Google API a backend uses. Express mode is Vertex AI without a project.
pub(crate) fn api(project: Option<Project<'_>>, prefix: Option<&str>) -> Api {
    let is_express = prefix.is_some_and(|prefix| prefix.contains("publishers/"));
    if project.is_some() || is_express { Api::Vertex } else { Api::Gemini }
}

/// The path of a publisher's model in the project.
pub(super) fn model_path(
    address: &Address<'_>,
    publisher: &str,
    verb: &str,
) -> Result<String, Untranslatable> {
    let Project { name, region } = address.project.ok_or_else(|| no_project(address))?;
    Ok(format!(
        "{}/projects/{}/locations/{}/publishers/{publisher}/models/{}:{verb}",
        address.root("/v1"),
        encoded(name),
        encoded(region),
        encoded(address.model)
    ))
}

fn no_project(address: &Address<'_>) -> Untranslatable {
    Untranslatable::new(format!(
        "the backend of model {} has no BackendSecurityPolicy of type GCPCredentials, which sets the project and \
         region",
        address.model
    ))
}
