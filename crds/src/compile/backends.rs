//! Compiles AIServiceBackends and InferencePools into backends.
//!
//! Three things are called a backend here. An AIServiceBackend sets the API, and refers to an address such as Envoy
//! Gateway's Backend resource. The snapshot's `Backend` type is the compiled result.
//!
//! `loaded.problem(field, value, expected)` builds an error, and `loaded.ignored` a warning about a field without
//! effect. An empty `field` means the whole resource.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_api_types::endpoint::Schema;

use super::annotations::choice;
use super::credentials::{self, BackendAuth, ConfiguredCredential};
use super::edits::{self, Edits};
use super::endpoints::{Upstream, UpstreamResolver};
use super::index::{Entry, Index, pool_name};
use super::pools;
use crate::catalog::{OnDisconnect, PriceRegion};
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::providers::Provider;
use crate::resources::{
    AiServiceBackendSpec, BackendRef, FilterMode, HeaderValueFilter, InferencePoolSpec, SchemaName,
    VersionedSchema,
};
use crate::snapshot::{Backend, BetaFilter, CacheMarkers, Egress, ResourceName};

/// A backend whose egress (direct or through a proxy) is not resolved yet.
#[derive(Debug)]
pub(super) struct PreparedBackend<'a> {
    /// The AIServiceBackend or InferencePool, on which problems are reported.
    pub(super) loaded: &'a Loaded,
    backend: Backend,
    edits: Edits,
    /// Whether the Backend sets `fallback: true`, which lowers its default priority.
    fallback: bool,
}

/// Azure refuses requests without an `api-version`. This is the newest dated one in Microsoft's "Azure OpenAI API
/// lifecycle". Unlike the newest stable one, it has the Responses API.
const DEFAULT_AZURE_VERSION: &str = "2025-04-01-preview";

/// A backend that route rules can use.
#[derive(Debug)]
pub(super) struct UsableBackend {
    pub(super) backend: Arc<Backend>,
    /// The backend's header and body mutations.
    pub(super) edits: Edits,
    /// Whether the Backend sets `fallback: true`, which lowers its default priority.
    pub(super) fallback: bool,
}

/// Prepares every AIServiceBackend and referenced InferencePool that is safe to call, and reports the others.
pub(super) fn prepare<'a>(
    index: &Index<'a>,
    upstreams: &UpstreamResolver<'a, '_>,
    problems: &mut Vec<Problem>,
) -> BTreeMap<ResourceName, PreparedBackend<'a>> {
    let auth_by_backend = credentials::compile(index, problems);
    let mut prepared = BTreeMap::new();
    for entry in index.service_backends.iter() {
        let auth = auth_by_backend.get(&entry.loaded.name).cloned();
        if let Some(backend) = prepare_one(upstreams, entry, auth, problems) {
            prepared.insert(entry.loaded.name.clone(), backend);
        }
    }
    for pool in referenced_pools(index) {
        let name = pool_name(&pool.loaded.name);
        let auth = auth_by_backend.get(&name).cloned();
        if let Some(upstream) = pools::resolve(index, upstreams, pool, problems)
            && has_valid_policy(pool.loaded, auth.as_ref(), problems)
        {
            // The model servers of a pool use the default schema, OpenAI.
            prepared.insert(name.clone(), PreparedBackend::new(pool.loaded, name, upstream, auth));
        }
    }
    prepared
}

/// The InferencePools that routes refer to. Other pools and their pods are ignored.
fn referenced_pools<'a>(index: &Index<'a>) -> Vec<Entry<'a, InferencePoolSpec>> {
    let mut names = BTreeSet::new();
    for route in index.routes.iter() {
        let references = route.spec.rules.iter().flat_map(|rule| &rule.backend_refs);
        // Only a reference to an InferencePool sets `kind`.
        let pools = references.filter(|reference| reference.kind.is_some());
        names.extend(pools.map(|reference| target(route.loaded, reference)));
    }
    names.iter().filter_map(|name| index.pools.find(name)).collect()
}

/// The object that a rule refers to.
pub(super) fn target(route: &Loaded, reference: &BackendRef) -> ResourceName {
    let namespace = reference.namespace.as_ref().map_or(&*route.name.namespace, |namespace| namespace);
    ResourceName::new(namespace, &*reference.name)
}

/// The name of the referenced object in the backend table. A pool's name is changed by `pool_name`, so that it cannot
/// collide with an AIServiceBackend's name.
pub(super) fn backend_name(route: &Loaded, reference: &BackendRef) -> ResourceName {
    let target = target(route, reference);
    if reference.kind.is_some() { pool_name(&target) } else { target }
}

/// Returns false and reports a problem if the backend's BackendSecurityPolicy is invalid.
fn has_valid_policy(loaded: &Loaded, auth: Option<&BackendAuth>, problems: &mut Vec<Problem>) -> bool {
    let is_invalid = matches!(auth, Some(BackendAuth::Unusable));
    if is_invalid {
        let expected = "a valid BackendSecurityPolicy (the backend is disabled until its policy is fixed)";
        problems.push(loaded.problem("", "", expected));
    }
    !is_invalid
}

/// Prepares one AIServiceBackend, whose BackendSecurityPolicy is `auth`. Returns `None` if it must be disabled. It does
/// not return early for invalid mutations or addresses, so that its other problems are reported too.
fn prepare_one<'a>(
    upstreams: &UpstreamResolver<'_, '_>,
    entry: Entry<'a, AiServiceBackendSpec>,
    auth: Option<BackendAuth>,
    problems: &mut Vec<Problem>,
) -> Option<PreparedBackend<'a>> {
    let AiServiceBackendSpec { schema, backend_ref, header_mutation, body_mutation, header_value_filters } =
        entry.spec;
    let VersionedSchema { name, version, prefix } = schema;
    let loaded = entry.loaded;
    let schema = api_schema(*name);
    let beta_filters = betas(loaded, schema, header_value_filters, problems);
    let is_chat_only = is_chat_only(loaded, schema, problems);
    let marker_choices = [("auto", CacheMarkers::Auto), ("never", CacheMarkers::Never)];
    let cache_markers = choice(loaded, "tollgate.dev/cache-markers", &marker_choices, problems);
    let price_region = choice(loaded, "tollgate.dev/price-region", &PriceRegion::ALL, problems);
    let version = api_version(loaded, schema, version.as_deref(), problems);
    let edits = edits::read(loaded, "spec", header_mutation.as_ref(), body_mutation.as_ref(), problems);
    let upstream = upstreams.resolve(loaded, backend_ref, problems);
    if let Err(expected) = &upstream {
        problems.push(loaded.problem("spec.backendRef", excerpt(&backend_ref.name), expected.clone()));
    }
    // A configuration file may set `apiKey` and `provider` directly on the backend. `inline` returns those fields.
    let auth = match (&loaded.inline().api_key, auth) {
        (Some(_), Some(_)) => {
            let expected = "either apiKey or a BackendSecurityPolicy, not both (the backend is disabled)";
            problems.push(loaded.problem("spec.apiKey", "", expected));
            return None;
        }
        (Some(key), None) => Some(credentials::inline_key(schema, key)),
        (None, auth) => auth,
    };
    if !has_valid_policy(loaded, auth.as_ref(), problems) {
        return None;
    }
    if lacks_project(schema, prefix.as_deref(), auth.as_ref()) {
        let expected = "a BackendSecurityPolicy of type GCPCredentials that sets the project and region (the backend is disabled without it)";
        problems.push(loaded.problem("spec.schema.name", format!("{name:?}"), expected));
        return None;
    }
    // The errors of `upstream` and `edits` were reported above, and disable the backend here.
    let prepared = PreparedBackend::new(loaded, loaded.name.clone(), upstream.ok()?, auth);
    let stops = loaded.inline().provider.is_some_and(Provider::stops_on_disconnect);
    let on_disconnect = stops.then_some(OnDisconnect::Stops);
    let preset = loaded.inline().provider.or_else(|| preset_by_host(&prepared.backend)).map(Provider::name);
    let backend = Backend {
        schema,
        version,
        prefix: prefix.clone(),
        beta_filters,
        is_chat_only,
        cache_markers,
        preset,
        on_disconnect,
        price_region,
        ..prepared.backend
    };
    Some(PreparedBackend { loaded, backend, edits: edits?, fallback: prepared.fallback })
}

/// The API version to send upstream. Reports a configured version that the schema does not use.
fn api_version(
    loaded: &Loaded,
    schema: Schema,
    configured: Option<&str>,
    problems: &mut Vec<Problem>,
) -> Option<String> {
    let uses_version = matches!(schema, Schema::AzureOpenAi | Schema::AwsAnthropic | Schema::GcpAnthropic);
    if !uses_version {
        if configured.is_some() {
            let expected =
                "no version (only AzureOpenAI, AWSAnthropic and GCPAnthropic use it; set a path with prefix)";
            problems.push(loaded.ignored("spec.schema.version", expected));
        }
        return None;
    }
    let default = (schema == Schema::AzureOpenAi).then_some(DEFAULT_AZURE_VERSION);
    configured.filter(|version| !version.is_empty()).or(default).map(str::to_owned)
}

/// The hosted provider at whose address the backend is.
fn preset_by_host(backend: &Backend) -> Option<&'static Provider> {
    let crate::Endpoint::Host { host, .. } = backend.endpoints.first()? else { return None };
    crate::providers::at_host(host)
}

/// Reads the annotation that selects one of OpenAI's two APIs. Returns true if requests must use Chat Completions, even
/// if the upstream has the Responses API.
fn is_chat_only(loaded: &Loaded, schema: Schema, problems: &mut Vec<Problem>) -> bool {
    const API: &str = "tollgate.dev/openai-api";
    let is_chat_only = choice(loaded, API, &[("auto", false), ("chat", true)], problems);
    if is_chat_only && !matches!(schema, Schema::OpenAi | Schema::AzureOpenAi | Schema::AwsOpenAi) {
        let expected = "no such annotation (only OpenAI, AzureOpenAI and AWSOpenAI use it)";
        problems.push(loaded.ignored(&format!("metadata.annotations[{API}]"), expected));
    }
    is_chat_only
}

/// Compiles the filters for `anthropic-beta`, the only header whose values can be filtered.
fn betas(
    loaded: &Loaded,
    schema: Schema,
    filters: &[HeaderValueFilter],
    problems: &mut Vec<Problem>,
) -> Vec<BetaFilter> {
    let has_betas = matches!(schema, Schema::Anthropic | Schema::AwsAnthropic | Schema::GcpAnthropic);
    if !filters.is_empty() && !has_betas {
        let expected = "no filters (anthropic-beta is only sent to backends that use the Anthropic API)";
        problems.push(loaded.ignored("spec.headerValueFilters", expected));
        return Vec::new();
    }
    let filter = |HeaderValueFilter { name: _, mode, values }: &HeaderValueFilter| match mode {
        FilterMode::Allowlist => BetaFilter::Allow(values.clone()),
        FilterMode::Denylist => BetaFilter::Deny(values.clone()),
    };
    filters.iter().map(filter).collect()
}

/// Whether the backend needs a GCP project and has none. Gemini with an API key and a `prefix` needs no project.
fn lacks_project(schema: Schema, prefix: Option<&str>, auth: Option<&BackendAuth>) -> bool {
    let has_project = match auth {
        Some(BackendAuth::Usable { configured, .. }) => {
            matches!(**configured, ConfiguredCredential::Google(_))
        }
        Some(BackendAuth::Unusable) | None => false,
    };
    let needs_project = schema == Schema::GcpAnthropic || (schema == Schema::GcpVertexAi && prefix.is_none());
    needs_project && !has_project
}

/// Converts a resource's schema name to the API schema.
pub(super) fn api_schema(name: SchemaName) -> Schema {
    match name {
        SchemaName::OpenAI => Schema::OpenAi,
        SchemaName::AzureOpenAI => Schema::AzureOpenAi,
        SchemaName::Anthropic => Schema::Anthropic,
        SchemaName::GCPVertexAI => Schema::GcpVertexAi,
        SchemaName::GCPAnthropic => Schema::GcpAnthropic,
        SchemaName::AWSBedrock => Schema::AwsBedrock,
        SchemaName::AWSAnthropic => Schema::AwsAnthropic,
        SchemaName::AWSOpenAI => Schema::AwsOpenAi,
        SchemaName::Cohere => Schema::Cohere,
        SchemaName::TypeSafe => Schema::TypeSafe,
    }
}

impl<'a> PreparedBackend<'a> {
    /// Combines an upstream and its credentials. The schema is OpenAI, and there are no edits.
    fn new(
        loaded: &'a Loaded,
        name: ResourceName,
        mut upstream: Upstream,
        auth: Option<BackendAuth>,
    ) -> Self {
        // Every endpoint gets a locality. The resource's labels supply the values that an endpoint lacks.
        upstream.localities.resize_with(upstream.endpoints.len(), Default::default);
        for locality in &mut upstream.localities {
            *locality = std::mem::take(locality).or_from_labels(&loaded.metadata().labels);
        }
        upstream.labels.extend(loaded.metadata().labels.clone());
        let fallback = upstream.fallback;
        let mut backend = upstream.into_backend(name);
        if let Some(BackendAuth::Usable { configured, credential_override }) = auth {
            backend.credential_override = credential_override;
            match *configured {
                ConfiguredCredential::Key(credential) => backend.credential = Some(credential),
                ConfiguredCredential::Google(google) => backend.google = Some(google),
                ConfiguredCredential::Aws(aws) => backend.aws = Some(aws),
                ConfiguredCredential::Azure(azure) => backend.azure = Some(azure),
                ConfiguredCredential::OpenAi(openai) => backend.openai = Some(openai),
            }
        }
        Self { loaded, backend, edits: Edits::default(), fallback }
    }

    /// Builds the backend with its resolved egress.
    pub(super) fn finish(self, egress: Egress) -> UsableBackend {
        let Self { loaded: _, backend, edits, fallback } = self;
        UsableBackend { backend: Arc::new(Backend { egress, ..backend }), edits, fallback }
    }
}
