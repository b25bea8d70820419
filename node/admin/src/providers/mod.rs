//! The endpoints that list, test, add, rotate and remove providers. A provider is an AIServiceBackend, with the
//! resources of its credential. A *preset* is a kind of provider, such as Bedrock, and defines the fields of its form.
//!
//! ```text
//! preset + values ─ draft ─▶ resources ─┬─ edit ──▶ forms::submit
//!                                       └─ compile ─▶ client ─ probe ─▶ models, or a cause
//! ```

mod client;
mod draft;
mod edit;
mod failure;
mod mutations;
mod presets;
mod probe;

use std::collections::{BTreeMap, BTreeSet};

use http::HeaderMap;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::providers::{
    ConnectionTest, ConnectionTestRequest, FieldValues, ProviderList, ProviderRequest, ProviderStatus,
    RemoveProviderRequest, RotateProviderRequest,
};
use tollgate_config::ActiveConfig;
use tollgate_config::entry::{ResourceMap, Source};
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{Backend, Egress, ResourceName, Snapshot};
use tollgate_routing::health::State;

use self::client::Subject;
use self::draft::{BACKEND, Credential, Draft, filled};
use self::edit::{Current, NewSettings};
pub(super) use self::presets::origin;
use self::presets::{Preset, URL};
use super::admin_request::AdminRequest;
use super::cluster_health::ClusterHealth;
use super::forms;
use super::reply::{Json, JsonResult};
use super::routing::{self, Editor, Table};

/// The names of all presets.
pub fn preset_names() -> Vec<&'static str> {
    Preset::all().into_iter().map(Preset::name).collect()
}

/// Handles `GET /v1/providers`.
pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<ProviderList> {
    let config = admin.gateway.config.latest();
    let health = ClusterHealth::read(&admin, &config);

    let mut providers = BTreeMap::new();
    // Only AIServiceBackends are providers. Backends of other kinds are named `kind/name`.
    for backend in config.snapshot.backends.iter().filter(|backend| !backend.name.name.contains('/')) {
        providers.insert(backend.name.clone(), describe(backend, &health));
    }
    // Add where each stored provider comes from. One that the snapshot lacks was rejected.
    for (key, stored) in of_kind(&config.view.resources, BACKEND) {
        let name = ResourceName::new(&key.namespace, &key.name);
        let provider = providers.entry(name).or_insert_with(|| ProviderStatus {
            name: key.name.clone(),
            namespace: key.namespace.clone(),
            health: State::Down.name().to_owned(),
            health_detail: Some("its configuration is rejected".to_owned()),
            ..ProviderStatus::default()
        });
        provider.source = forms::source_name(stored);
        provider.is_editable = forms::is_editable(stored);
    }

    let mut models: BTreeMap<ResourceName, BTreeSet<String>> = BTreeMap::new();
    for entry in Table::read(&config.view.resources, &config.snapshot).entries() {
        for target in entry.targets {
            models.entry(target.backend).or_default().insert(entry.name.clone());
        }
    }
    for (name, provider) in &mut providers {
        provider.models = models.remove(name).into_iter().flatten().collect();
        provider.is_disabled = config.disabled.contains(name);
    }
    let presets = Preset::all().into_iter().map(Preset::describe).collect();
    Json(ProviderList { providers: providers.into_values().collect(), presets })
}

/// Handles `/v1/providers/test`. It tests a new provider, a saved one with changed settings, or a saved one as it is,
/// optionally with another credential.
pub(super) async fn test(AdminRequest { admin, body, .. }: AdminRequest) -> JsonResult<ConnectionTest> {
    let ConnectionTestRequest { preset, name, namespace, values } = body.json().await?;
    let config = admin.gateway.config.latest();
    let values = filled(&values);
    let Some(name) = name else {
        let preset = preset.ok_or_else(|| ApiError::bad_request("expected a preset or a name"))?;
        return Ok(Json(test_new(&config, Preset::named(&preset)?, &values).await));
    };

    let current = Current { resources: &config.view.resources, snapshot: &config.snapshot };
    let backend = current.backend(&forms::resource_name(namespace.as_deref(), &name))?;
    if let Some(NewSettings { preset, values }) = edit::new_settings(backend, preset.as_deref(), &values)? {
        return Ok(Json(test_new(&config, preset, &values).await));
    }
    let credential = match Credential::read(&values) {
        Ok(credential) => credential,
        Err(failure) => return Ok(Json(probe::failed(failure))),
    };
    if let Some(credential) = &credential {
        edit::check_kind(backend, credential)?;
    }
    // Send the headers that the first route to this backend would add.
    let mut candidates = config.snapshot.routes.rules().iter().flat_map(|rule| &rule.candidates);
    let candidate = candidates.find(|candidate| candidate.backend.name == backend.name);
    let headers = candidate.into_iter().flat_map(|candidate| candidate.headers.set.iter().cloned()).collect();
    Ok(Json(probe::run(Subject { backend, credential, egress: backend.egress.clone(), headers }).await))
}

/// Handles `POST /v1/providers`.
pub(super) async fn save(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let request: ProviderRequest = body.json().await?;
    let name = forms::resource_name(request.namespace.as_deref(), &request.name);
    check_name(&name.name)?;
    let form = |resources: &ResourceMap, snapshot: &Snapshot, routes: &mut Editor<'_>| {
        let current = Current { resources, snapshot };
        let written = if request.is_update {
            edit::update(current, &name, &request, routes)?
        } else {
            edit::add(current, &name, &request)?
        };
        routes.serve(&name, &request.models)?;
        Ok(written)
    };
    routing::submit(&admin, uri.query(), &operator, &form).await
}

/// Handles `/v1/providers/rotate`.
pub(super) async fn rotate(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let RotateProviderRequest { name, namespace, values } = body.json().await?;
    let name = forms::resource_name(namespace.as_deref(), &name);
    let values = filled(&values);
    if !values.keys().all(|field| presets::is_credential(field)) {
        return Err(ApiError::bad_request("expected only the fields of a credential"));
    }
    let form = |resources: &ResourceMap, snapshot: &Snapshot, routes: &mut Editor<'_>| {
        edit::rotate(Current { resources, snapshot }, &name, &values, routes)
    };
    routing::submit(&admin, uri.query(), &operator, &form).await
}

/// Handles `/v1/providers/remove`.
pub(super) async fn remove(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let RemoveProviderRequest { name, namespace } = body.json().await?;
    let name = forms::resource_name(namespace.as_deref(), &name);
    let form = |resources: &ResourceMap, snapshot: &Snapshot, routes: &mut Editor<'_>| {
        edit::remove(Current { resources, snapshot }, &name, routes)
    };
    routing::submit(&admin, uri.query(), &operator, &form).await
}

/// Describes a compiled backend. Its `source` is the environment until [`list`] finds a stored resource for it.
fn describe(backend: &Backend, health: &ClusterHealth) -> ProviderStatus {
    let mut values = presets::settings(backend);
    if let Some(url) = values.get_mut(URL) {
        *url = tollgate_crds::redact_url(url);
    }
    let verdict = health.of(&backend.name);
    ProviderStatus {
        name: backend.name.name.clone(),
        namespace: backend.name.namespace.clone(),
        preset: Preset::of(backend).map(|preset| preset.name().to_owned()),
        url: values.get(URL).cloned().unwrap_or_default(),
        schema: backend.schema.name().to_owned(),
        source: Source::Environment.to_string(),
        has_credential: presets::has_credential(backend),
        health: verdict.state.name().to_owned(),
        health_detail: verdict.detail.map(str::to_owned),
        values,
        ..ProviderStatus::default()
    }
}

/// Tests a provider that is not saved. Nothing of the configuration is used, except for a Gateway's forward proxy.
async fn test_new(config: &ActiveConfig, preset: Preset, values: &FieldValues) -> ConnectionTest {
    let name = ResourceName::new("default", "test");
    let backend = match Draft::new(preset, &name, values).and_then(|draft| draft.compile(&name)) {
        Ok(backend) => backend,
        Err(failure) => return probe::failed(failure),
    };
    let proxy = config.snapshot.listeners.iter().find_map(|listener| listener.forward_proxy.clone());
    let egress = proxy.map_or(Egress::Direct, Egress::Proxy);
    probe::run(Subject { backend: &backend, credential: None, egress, headers: HeaderMap::new() }).await
}

/// Gives one plain message for a name that each of the provider's resources would reject.
fn check_name(name: &str) -> Result<(), ApiError> {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let has_plain_ends = name.starts_with(is_plain) && name.ends_with(is_plain);
    if has_plain_ends && name.chars().all(|character| is_plain(character) || "-.".contains(character)) {
        return Ok(());
    }
    Err(ApiError::bad_request(
        "A provider's name may have only lowercase letters, digits and hyphens, as in my-server.",
    ))
}
