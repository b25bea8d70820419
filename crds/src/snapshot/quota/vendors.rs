//! Decides which vendors' entries in the price catalog apply to a backend, and under which names to look up a model.
//!
//! A backend's configuration does not say who bills for it, so the vendor is inferred from its API schema, its host and
//! its name. A *maker* is the vendor that created a model. A *reseller*, such as Azure, serves the models of other
//! makers. A *preset* is the built-in configuration of a known provider.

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

/// The vendor of the backend's preset, whose prices take precedence over the vendors in [`of`]. Returns `None` if that
/// vendor is OpenAI, or is already the backend's own vendor.
pub(super) fn of_preset(backend: &Backend) -> Option<Vendor> {
    let vendor = Vendor::of_preset(backend.preset?)?;
    (vendor != Vendor::OpenAi && vendor != own_vendor(backend)).then_some(vendor)
}

/// Whether the backend's own vendor is known, and not just guessed from its schema.
pub(super) fn is_certain(backend: &Backend) -> bool {
    // Many other servers imitate these two APIs. Any other schema identifies its vendor.
    let is_imitated = matches!(backend.schema, Schema::OpenAi | Schema::Anthropic);
    !is_imitated || recognize(backend).is_some() || own_vendor(backend).name() == backend.name.name
}

fn own_vendor(backend: &Backend) -> Vendor {
    of(backend)[0]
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

/// Recognizes a vendor by the backend's host. If the host is unknown, such as a proxy, a backend that is named after a
/// vendor counts as that vendor.
fn recognize(backend: &Backend) -> Option<&'static Vendor> {
    // Each entry has a vendor, its name and its domains, in the order of the enum.
    static VENDORS: [(Vendor, &str, &[&str]); Vendor::ALL.len()] = Vendor::ALL;
    for (vendor, _, domains) in &VENDORS {
        if domains.iter().any(|domain| is_in_domain(backend, domain)) {
            return Some(vendor);
        }
    }
    for (vendor, name, _) in &VENDORS {
        // The name counts only for vendors without an API schema of their own. The enum lists them from `Xai` on.
        let borrows_schema = *vendor >= Vendor::Xai;
        if borrows_schema && **name == *backend.name.name {
            return Some(vendor);
        }
    }
    None
}

/// Whether the backend's first endpoint or its TLS server name is `domain`, or a subdomain of it.
fn is_in_domain(backend: &Backend, domain: &str) -> bool {
    let endpoint_host = match backend.endpoints.first() {
        Some(Endpoint::Host { host, .. }) => Some(host),
        Some(Endpoint::Unix { .. }) | None => None,
    };
    let server_name = backend.tls.as_ref().and_then(|tls| tls.server_name.as_ref());
    let mut hosts = endpoint_host.into_iter().chain(server_name);
    hosts.any(|host| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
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

/// Whether the `requested` model name tells more about the price than the name that the response reports, `served`.
/// It does if it is `served` plus a reseller's prefix or a variant, as in `us.anthropic.claude-…` or `…:free`.
pub(super) fn is_more_exact(backend: &Backend, requested: &str, served: &str) -> bool {
    let is_prefix_or_variant = |(before, after): (&str, &str)| {
        before.ends_with(['.', '/', ':']) || after.starts_with([':', '@', '['])
    };
    match of(backend) {
        // The requested name is that of a deployment, which can be anything.
        [Vendor::Azure, ..] => false,
        // On AWS, the requested ID or ARN is always preferred.
        [Vendor::Aws] => true,
        _ => requested.split_once(served).is_some_and(is_prefix_or_variant),
    }
}

impl Backend {
    /// The name of the vendor that bills for the backend, if it is known.
    pub fn vendor(&self) -> Option<&'static str> {
        is_certain(self).then(|| own_vendor(self).name())
    }
}
