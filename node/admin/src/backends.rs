//! Handles `/v1/backends/disable` and `/v1/backends/enable`, which take a backend out of service on all nodes and put
//! it back. The switch is stored as a change to the replicated configuration.

use std::collections::BTreeSet;

use tollgate_admin_types::backends::{SwitchRequest, SwitchResult};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::formats;
use tollgate_config::entry::ResourceMap;
use tollgate_config::{ActiveConfig, disabled};
use tollgate_crds::{ResourceName, Rule, Snapshot};

use super::admin_request::AdminRequest;
use super::change::{ChangeOptions, ChangeRequest, change};
use super::reply::{Json, JsonResult};
use super::revocation;

/// How many routes an error names.
const MAX_NAMED_ROUTES: usize = 5;

/// Handles `/v1/backends/disable`.
pub(super) async fn disable(request: AdminRequest) -> JsonResult<SwitchResult> {
    switch(request, true).await
}

/// Handles `/v1/backends/enable`.
pub(super) async fn enable(request: AdminRequest) -> JsonResult<SwitchResult> {
    switch(request, false).await
}

/// Stores whether the request's backend is `disabled`, and waits for the other nodes to confirm the change.
async fn switch(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
    disabled: bool,
) -> JsonResult<SwitchResult> {
    let SwitchRequest { backend, force } = body.json().await?;
    let backend = find(&admin.gateway.config.latest(), backend.trim())?;
    let edit = |_: &ResourceMap, _: &Snapshot| {
        if disabled && !force {
            check_others_serve(&admin.gateway.config.latest(), &backend)?;
        }
        Ok(vec![disabled::manifest(&backend, disabled)])
    };
    let Json(changed) =
        change(&admin, &ChangeRequest::Edit(&edit), ChangeOptions::DEFAULT, &operator).await?;

    let mut warnings = changed.warnings;
    let report = revocation::confirm(&admin, changed.revision).await;
    for node in report.unconfirmed.iter().flat_map(|region| &region.nodes) {
        warnings.push(format!(
            "node {} has not confirmed the change, and applies it when it catches up",
            node.name
        ));
    }
    if disabled && !admin.store.has_format(formats::DISABLED_BACKENDS) {
        warnings.push("nodes of an earlier release use the backend until they are upgraded".to_owned());
    }
    Ok(Json(SwitchResult { backend: backend.to_string(), disabled, warnings }))
}

/// Finds the backend for model requests that has this name. A disabled one is found even if it has been deleted.
fn find(config: &ActiveConfig, name: &str) -> Result<ResourceName, ApiError> {
    // An AIServiceBackend has a plain name. The name of any other backend starts with its kind, as in
    // `inferencepool/a`.
    let serves_models =
        |known: &&ResourceName| !known.name.contains('/') || known.name.starts_with("inferencepool/");
    let known = config.snapshot.backends.iter().map(|backend| &backend.name).filter(serves_models);
    let found: BTreeSet<&ResourceName> = known
        .chain(config.disabled.iter())
        .filter(|known| known.name == name || known.to_string() == name)
        .collect();
    match Vec::from_iter(found)[..] {
        [only] => Ok(only.clone()),
        [] => Err(ApiError::not_found(format!(
            "there is no AIServiceBackend or InferencePool {name}; see `tollgate backend list`"
        ))),
        _ => Err(ApiError::bad_request(format!("several backends are named {name}: add the namespace"))),
    }
}

/// Whether `backend` is the only enabled backend of a rule. Fallbacks for oversized prompts do not count, because they
/// serve no ordinary requests.
fn is_last_backend(config: &ActiveConfig, rule: &Rule, backend: &ResourceName) -> bool {
    let ordinary = rule.candidates.iter().filter(|candidate| !candidate.is_context_fallback);
    let mut enabled = ordinary
        .map(|candidate| &candidate.backend.name)
        .filter(|name| !config.disabled.contains(name))
        .peekable();
    enabled.peek().is_some() && enabled.all(|name| name == backend)
}

/// Fails if disabling `backend` would leave a rule without a backend.
fn check_others_serve(config: &ActiveConfig, backend: &ResourceName) -> Result<(), ApiError> {
    let rules = config.snapshot.routes.rules().iter().filter(|rule| is_last_backend(config, rule, backend));
    let routes: BTreeSet<String> = rules.map(|rule| rule.route.to_string()).collect();
    if routes.is_empty() {
        return Ok(());
    }
    let more = if routes.len() > MAX_NAMED_ROUTES { " and others" } else { "" };
    let named = routes.into_iter().take(MAX_NAMED_ROUTES).collect::<Vec<_>>().join(", ");
    Err(ApiError::conflict(format!(
        "nothing was changed: {backend} is the last backend of a rule in {named}{more}, whose requests would be \
         refused. To disable it anyway, add --force"
    )))
}
