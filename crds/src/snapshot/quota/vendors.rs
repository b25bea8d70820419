//! Decides which vendors' catalog entries apply to a backend, and under which names to look up a model.
//!
//! A maker is the vendor that created a model. A reseller, such as Azure, serves the models of other makers.

use tollgate_api_types::endpoint::Schema;

use crate::catalog::Vendor;
use crate::snapshot::{Backend, Endpoint};

/// The vendors whose prices apply to `backend`: first the backend's own vendor, then the makers whose models it
/// resells.
pub(super) fn of(backend: &Backend) -> &'static [Vendor] {
    match (backend.schema, recognize(backend)) {
        (Schema::AwsBedrock | Schema::AwsAnthropic | Schema::AwsOpenAi, _) => &[Vendor::Aws],
        (Schema::GcpAnthropic, _) => &[Vendor::Google, Vendor::Anthropic],
        (Schema::GcpVertexAi, _) if backend.is_vertex() => &[Vendor::Vertex, Vendor::Google],
        (Schema::GcpVertexAi, _) => &[Vendor::Google],
        (Schema::Cohere, _) => &[Vendor::Cohere],
        (Schema::TypeSafe, _) => &[Vendor::TypeSafe],
        (Schema::AzureOpenAi, _) | (_, Some(&Vendor::Azure)) => {
            &[Vendor::Azure, Vendor::OpenAi, Vendor::Anthropic, Vendor::DeepSeek, Vendor::Xai]
        }
        (_, Some(vendor)) => std::slice::from_ref(vendor),
        (Schema::Anthropic, None) => &[Vendor::Anthropic],
        // Assume that an unknown host is a proxy for the maker, so that the maker's model names get the maker's prices.
        (Schema::OpenAi, None) => &[Vendor::OpenAi, Vendor::Xai, Vendor::DeepSeek, Vendor::Mistral],
    }
}

/// The vendor of the backend's preset, unless [`of`] starts with it. Its prices come before all of those.
pub(super) fn of_preset(backend: &Backend) -> Option<Vendor> {
    Vendor::of_preset(backend.preset?).filter(|vendor| *vendor != Vendor::OpenAi && *vendor != of(backend)[0])
}

/// Whether the backend is known to be its first vendor. Many other servers have OpenAI's or Anthropic's schema.
pub(super) fn is_certain(backend: &Backend) -> bool {
    // It is known if its schema is neither of those two, if it is recognized, or if it is named after the vendor.
    of_schema(backend.schema).is_empty()
        || recognize(backend).is_some()
        || of(backend)[0].name() == backend.name.name
}

/// The maker that defined the API schema. Its prices apply to its models if the backend's vendor has no price for them.
pub(super) fn of_schema(schema: Schema) -> &'static [Vendor] {
    if schema == Schema::OpenAi {
        &[Vendor::OpenAi]
    } else if schema == Schema::Anthropic {
        &[Vendor::Anthropic]
    } else {
        &[]
    }
}

/// Recognizes a vendor by the backend's host. If the host is unknown, such as a proxy, the backend's name is compared
/// with the vendors that have no API schema of their own: `Xai` and the later variants.
fn recognize(backend: &Backend) -> Option<&'static Vendor> {
    // Each entry has a vendor, its name and its domains, in the order of the enum.
    static VENDORS: [(Vendor, &str, &[&str]); Vendor::ALL.len()] = Vendor::ALL;
    let hosts = backend.endpoints.iter().take(1).filter_map(|endpoint| match endpoint {
        Endpoint::Host { host, .. } => Some(host),
        Endpoint::Unix { .. } => None,
    });
    let hosts = hosts.chain(backend.tls.iter().filter_map(|tls| tls.server_name.as_ref()));
    let is_at = |domain: &&str| {
        hosts
            .clone()
            .any(|host| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
    };
    let by_name =
        || VENDORS.iter().find(|(vendor, name, _)| *vendor >= Vendor::Xai && **name == *backend.name.name);
    VENDORS
        .iter()
        .find(|(_, _, domains)| domains.iter().any(is_at))
        .or_else(by_name)
        .map(|(vendor, ..)| vendor)
}

/// The names to look up for a model, longest first. On AWS, an ARN ends with the inference profile, and the profile is
/// the model ID with a region prefix.
pub(super) fn names<'a>(vendors: &[Vendor], model: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
    // For example, `us.anthropic.claude` also yields `anthropic.claude` and `claude`.
    let is_aws = vendors == [Vendor::Aws];
    std::iter::successors(Some(model), move |name: &&'a str| {
        if !is_aws {
            return None;
        }
        let (_prefix, rest) = name.rsplit_once('/').or_else(|| name.split_once('.'))?;
        Some(rest)
    })
}

/// The name that the maker uses for a model, without reseller prefixes as in `us.anthropic.claude-…` or `openai/gpt-…`.
pub(super) fn makers_name(model: &str) -> &str {
    let name = model.rsplit('/').next().unwrap_or(model);
    ["anthropic.", "openai."]
        .into_iter()
        .find_map(|maker| name.split_once(maker))
        .map_or(name, |(_, name)| name)
}

/// Whether the requested name tells more about the price than the one in the response. It does if it only adds a
/// reseller's prefix or a variant, as in `us.anthropic.claude-…` or `…:free`. An Azure deployment can have any name.
pub(super) fn is_more_exact(backend: &Backend, requested: &str, served: &str) -> bool {
    let adds_to_it = |(before, after): (&str, &str)| {
        before.ends_with(['.', '/', ':']) || after.starts_with([':', '@', '['])
    };
    match of(backend) {
        [Vendor::Azure, ..] => false,
        // On AWS, the requested ID or ARN is always preferred.
        [Vendor::Aws] => true,
        _ => requested.split_once(served).is_some_and(adds_to_it),
    }
}

impl Backend {
    /// The name of the vendor that bills for the backend, if it is known.
    pub fn vendor(&self) -> Option<&'static str> {
        is_certain(self).then(|| of(self)[0].name())
    }
}
