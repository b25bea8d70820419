//! Compiles AIServiceBackends and InferencePools into backends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tollgate_api::endpoint::Schema;

use super::credentials::{self, BackendAuth, ConfiguredCredential};
use super::edits::{self, Edits};
use super::endpoints::{Upstream, UpstreamResolver};
use super::index::{Entry, Index, pool_name};
use super::pools;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    AiServiceBackendSpec, BackendRef, FilterMode, HeaderValueFilter, InferencePoolSpec, SchemaName,
    VersionedSchema,
};
use crate::snapshot::{Backend, BetaFilter, Egress, ResourceName};

/// A backend whose egress (direct or through a proxy) is not resolved yet.
#[derive(Debug)]
pub(super) struct PreparedBackend<'a> {
    name: ResourceName,
    pub(super) loaded: &'a Loaded,
    schema: Schema,
    version: Option<String>,
    prefix: Option<String>,
    upstream: Upstream,
    auth: Option<BackendAuth>,
    edits: Edits,
    betas: Vec<BetaFilter>,
}

/// A backend that route rules can use.
#[derive(Debug)]
pub(super) struct UsableBackend {
    pub(super) backend: Arc<Backend>,
    pub(super) edits: Edits,
    pub(super) fallback: bool,
}

/// Prepares every AIServiceBackend and referenced InferencePool that is safe to call, and reports the others.
pub(super) fn prepare<'a>(
    (index, upstreams): (&Index<'a>, &UpstreamResolver<'a, '_>),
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
        let upstream = pools::resolve((index, upstreams), pool, problems);
        let backend = upstream.and_then(|upstream| {
            prepare_pool(pool.loaded, upstream, auth_by_backend.get(&name).cloned(), problems)
        });
        prepared.extend(backend.map(|backend| (name, backend)));
    }
    prepared
}

/// The InferencePools that routes refer to. Other pools and their pods are ignored.
fn referenced_pools<'a>(index: &Index<'a>) -> Vec<Entry<'a, InferencePoolSpec>> {
    let mut names = BTreeSet::new();
    for route in index.routes.iter() {
        let references = route.spec.rules.iter().flat_map(|rule| &rule.backend_refs);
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

/// The name of the referenced object in the backend table.
pub(super) fn backend_name(route: &Loaded, reference: &BackendRef) -> ResourceName {
    let target = target(route, reference);
    if reference.kind.is_some() { pool_name(&target) } else { target }
}

/// Prepares an InferencePool. Its model servers use the OpenAI dialect.
fn prepare_pool<'a>(
    loaded: &'a Loaded,
    upstream: Upstream,
    auth: Option<BackendAuth>,
    problems: &mut Vec<Problem>,
) -> Option<PreparedBackend<'a>> {
    if matches!(auth, Some(BackendAuth::Unusable)) {
        problems.push(loaded.problem("", "", EXPECTED_VALID_POLICY));
        return None;
    }
    let name = pool_name(&loaded.name);
    let (schema, edits) = (Schema::OpenAi, Edits::default());
    let betas = Vec::new();
    Some(PreparedBackend { name, loaded, schema, version: None, prefix: None, upstream, auth, edits, betas })
}

/// The problem text for a backend whose BackendSecurityPolicy is invalid.
const EXPECTED_VALID_POLICY: &str =
    "a valid BackendSecurityPolicy (the backend is disabled until its policy is fixed)";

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
    let betas = betas(loaded, schema, header_value_filters, problems);
    let version = match (schema, version) {
        (
            Schema::OpenAi
            | Schema::Anthropic
            | Schema::GcpVertexAi
            | Schema::AwsBedrock
            | Schema::AwsOpenAi
            | Schema::Cohere
            | Schema::TypeSafe,
            Some(_),
        ) => {
            let expected =
                "no version (only AzureOpenAI, AWSAnthropic and GCPAnthropic use it; set a path with prefix)";
            problems.push(loaded.not_honoured("spec.schema.version", expected));
            None
        }
        (_, version) => version.clone(),
    };
    let edits = edits::read(loaded, "spec", (header_mutation.as_ref(), body_mutation.as_ref()), problems);
    let upstream = upstreams.resolve(loaded, backend_ref, problems);
    if let Err(expected) = &upstream {
        problems.push(loaded.problem("spec.backendRef", excerpt(&backend_ref.name), expected.clone()));
    }
    if matches!(auth, Some(BackendAuth::Unusable)) {
        problems.push(loaded.problem("", "", EXPECTED_VALID_POLICY));
        return None;
    }
    if lacks_project(schema, prefix.as_deref(), auth.as_ref()) {
        let expected = "a BackendSecurityPolicy of type GCPCredentials that sets the project and region (the backend is disabled without it)";
        problems.push(loaded.problem("spec.schema.name", format!("{name:?}"), expected));
        return None;
    }
    Some(PreparedBackend {
        name: loaded.name.clone(),
        loaded,
        schema,
        version,
        prefix: prefix.clone(),
        upstream: upstream.ok()?,
        auth,
        edits: edits?,
        betas,
    })
}

/// Compiles the filters for `anthropic-beta`, the only header whose values can be filtered.
fn betas(
    loaded: &Loaded,
    schema: Schema,
    filters: &[HeaderValueFilter],
    problems: &mut Vec<Problem>,
) -> Vec<BetaFilter> {
    let has_betas = match schema {
        Schema::Anthropic | Schema::AwsAnthropic | Schema::GcpAnthropic => true,
        Schema::OpenAi
        | Schema::AzureOpenAi
        | Schema::GcpVertexAi
        | Schema::AwsBedrock
        | Schema::AwsOpenAi
        | Schema::Cohere
        | Schema::TypeSafe => false,
    };
    if !filters.is_empty() && !has_betas {
        let expected = "no filters (anthropic-beta is only sent to backends that use the Anthropic API)";
        problems.push(loaded.not_honoured("spec.headerValueFilters", expected));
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
    let has_project = matches!(auth, Some(BackendAuth::Usable { configured, .. }) if matches!(**configured, ConfiguredCredential::Google(_)));
    match schema {
        Schema::GcpVertexAi => !has_project && prefix.is_none(),
        Schema::GcpAnthropic => !has_project,
        Schema::OpenAi
        | Schema::AzureOpenAi
        | Schema::Anthropic
        | Schema::AwsBedrock
        | Schema::AwsAnthropic
        | Schema::AwsOpenAi
        | Schema::Cohere
        | Schema::TypeSafe => false,
    }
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

impl PreparedBackend<'_> {
    /// Builds the backend with its resolved egress.
    pub(super) fn finish(self, egress: Egress) -> UsableBackend {
        let Self { name, loaded, schema, version, prefix, upstream, auth, edits, betas } = self;
        let Upstream { endpoints, mut localities, tls, h2, fallback, picking } = upstream;
        localities.resize_with(endpoints.len(), Default::default);
        let localities =
            localities.into_iter().map(|own| own.or_from_labels(&loaded.metadata.labels)).collect();
        let (mut credential, mut google, mut aws, mut azure) = (None, None, None, None);
        let mut credential_override = None;
        if let Some(BackendAuth::Usable { configured, credential_override: own }) = auth {
            credential_override = own;
            match *configured {
                ConfiguredCredential::Key(configured) => credential = Some(configured),
                ConfiguredCredential::Google(configured) => google = Some(configured),
                ConfiguredCredential::Aws(configured) => aws = Some(configured),
                ConfiguredCredential::Azure(configured) => azure = Some(configured),
            }
        }
        let backend = Backend {
            name,
            schema,
            version,
            prefix,
            endpoints,
            localities,
            tls,
            h2,
            credential,
            google,
            aws,
            azure,
            load_balancing: picking,
            credential_override,
            egress,
            beta_filters: betas,
        };
        UsableBackend { backend: Arc::new(backend), edits, fallback }
    }
}
