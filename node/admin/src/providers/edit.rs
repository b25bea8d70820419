//! Computes the resources that add, update, rotate or remove a provider. This module does no I/O.
//!
//! A provider is an AIServiceBackend. Its credential is either the backend's own `apiKey`, or a BackendSecurityPolicy
//! that targets the backend and usually names a Secret. Several backends can share a policy or a Secret.
//!
//! A saved credential is never sent to a new address: a change of any other field needs the credential entered again.
//! For the secrets that a form cannot show, see [`mutations`].

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::providers::{FieldValues, ProviderRequest};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{ResourceMap, name_of};
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{Backend, GoogleAccount, ResourceName, Snapshot};

use super::draft::{BACKEND, Credential, Draft, POLICY, SECRET, filled, is_same_url};
use super::mutations;
use super::presets::{self, Preset, URL, is_credential};
use crate::forms::{self, Written};
use crate::routing::Editor;

/// The fields of an AIServiceBackend that a [`Draft`] decides.
const CONNECTION_FIELDS: [&str; 5] = ["provider", "url", "apiKey", "schema", "backendRef"];
/// Where the spec of a BackendSecurityPolicy can name the Secret of a credential.
const SECRET_REFERENCES: [&str; 5] = [
    "/spec/apiKey/secretRef",
    "/spec/azureAPIKey/secretRef",
    "/spec/anthropicAPIKey/secretRef",
    "/spec/awsCredentials/credentialsFile/secretRef",
    "/spec/gcpCredentials/credentialsFile/secretRef",
];

/// The configuration that a form edits.
#[derive(Clone, Copy)]
pub(super) struct Current<'a> {
    pub(super) resources: &'a ResourceMap,
    pub(super) snapshot: &'a Snapshot,
}

/// A BackendSecurityPolicy.
struct Policy {
    key: ResourceKey,
    object: Value,
}

/// Adds a provider under a name that is not in use.
pub(super) fn add(
    current: Current<'_>,
    name: &ResourceName,
    request: &ProviderRequest,
) -> Result<Written, ApiError> {
    if current.resources.contains_key(&key(BACKEND, name)) || current.backend(name).is_ok() {
        return Err(ApiError::conflict(format!("nothing was changed: the provider {name} exists already")));
    }
    let preset = request.preset.as_deref().ok_or_else(|| ApiError::bad_request("expected a preset"))?;
    let apply = Draft::new(Preset::named(preset)?, name, &filled(&request.values))?.manifests(name);
    // The first manifest is the backend, and the rest are its credential.
    current.check_unused(name, &apply[1..], &[])?;
    Ok(Written { apply, delete: Vec::new() })
}

/// Updates a provider. A change of only the credential is a rotation. Any other change rebuilds the connection fields
/// and the credential's resources, and keeps the rest of the backend.
pub(super) fn update(
    current: Current<'_>,
    name: &ResourceName,
    request: &ProviderRequest,
    routes: &mut Editor<'_>,
) -> Result<Written, ApiError> {
    let mut object = current.written(&key(BACKEND, name))?;
    let backend = current.backend(name)?;
    let values = filled(&request.values);
    let Some(NewSettings { preset, values }) = new_settings(backend, request.preset.as_deref(), &values)?
    else {
        let has_credential = values.keys().any(|field| is_credential(field));
        if has_credential {
            return rotate(current, name, &values, routes);
        }
        // The unchanged backend is written too, so that the form's manifest has it.
        return Ok(Written { apply: vec![object], delete: Vec::new() });
    };

    let draft = Draft::new(preset, name, &values)?;
    mutations::check_address(current.resources, backend, &draft)?;
    let mut spec = object["spec"].as_object().cloned().unwrap_or_default();
    spec.retain(|field, _| !CONNECTION_FIELDS.contains(&field.as_str()));
    spec.extend(draft.spec.as_object().cloned().unwrap_or_default());
    object["spec"] = spec.into();
    let mut apply = draft.manifests(name);
    // The first manifest is the draft's bare backend, which the merged one replaces.
    apply[0] = object;

    // A shared policy would go on sending its credential, now to the new address.
    if let Some(shared) = current.policies_of(name).iter().find(|policy| policy.target_count() > 1) {
        let policy = name_of(&shared.key);
        return Err(ApiError::conflict(format!(
            "nothing was changed: {name} shares {policy} with other backends"
        )));
    }
    let mut delete = current.own_credentials(name);
    current.check_unused(name, &apply[1..], &delete)?;
    let is_overwritten =
        |old: &ResourceKey| old.name == name.name && apply.iter().any(|new| new["kind"] == old.kind);
    delete.retain(|old| !is_overwritten(old));
    Ok(Written { apply, delete })
}

/// Replaces a provider's credential where it is stored: in the backend's `apiKey`, or in its policy's Secret.
pub(super) fn rotate(
    current: Current<'_>,
    name: &ResourceName,
    values: &FieldValues,
    routes: &mut Editor<'_>,
) -> Result<Written, ApiError> {
    let mut object = current.written(&key(BACKEND, name))?;
    let backend = current.backend(name)?;
    let credential =
        Credential::read(values)?.ok_or_else(|| ApiError::bad_request("expected a new credential"))?;
    check_kind(backend, &credential)?;
    let unsupported = |reason: &str| {
        ApiError::conflict(format!(
            "nothing was changed: {name} {reason}, so change it with `tollgate apply`"
        ))
    };
    if backend.credential.as_ref().is_some_and(|credential| credential.keys.len() > 1) {
        return Err(unsupported("has several API keys"));
    }

    let policies = current.policies_of(name);
    let Some(policy) = policies.first() else {
        object["spec"]["apiKey"] = credential.secret_text().into();
        return Ok(Written { apply: vec![object], delete: Vec::new() });
    };
    let secret_key = policy.secret().ok_or_else(|| unsupported("has its credential in no Secret"))?;
    let is_shared =
        current.policies().filter(|other| other.secret().as_ref() == Some(&secret_key)).count() > 1;
    let profile = &policy.object["spec"]["awsCredentials"]["credentialsFile"]["profile"];
    let has_profiles = is_shared || profile.as_str().is_some_and(|profile| profile != "default");
    if backend.aws.is_some() && has_profiles {
        return Err(unsupported("has a credentials file that may hold other profiles"));
    }
    if is_shared || policy.target_count() > 1 {
        routes.warn(format!("other backends use {} too, and get the new credential", name_of(&secret_key)));
    }

    let mut secret = current.written(&secret_key)?;
    let field = credential.secret_key();
    // The old value may be in `data`, or come from an environment variable that an annotation names.
    remove_field(&mut secret, "/data", field);
    remove_field(&mut secret, "/metadata/annotations", &format!("substitution.aigw.run/env/{field}"));
    secret["stringData"][field] = credential.secret_text().into();
    Ok(Written { apply: vec![secret], delete: Vec::new() })
}

/// Deletes a provider and the credential that only it uses, and takes it out of the routes.
pub(super) fn remove(
    current: Current<'_>,
    name: &ResourceName,
    routes: &mut Editor<'_>,
) -> Result<Written, ApiError> {
    let backend = key(BACKEND, name);
    // Fails if the backend is missing or not editable.
    current.written(&backend)?;
    routes.remove_backend(name)?;
    let mut delete = current.own_credentials(name);
    delete.push(backend);
    Ok(Written { apply: Vec::new(), delete })
}

/// All fields of a provider whose settings a request changes.
pub(super) struct NewSettings {
    pub(super) preset: Preset,
    pub(super) values: FieldValues,
}

/// Merges the form's `values` into the backend's saved settings. Returns `None` if at most the credential changes.
/// The result never has the saved credential, so this fails if the backend has one and `values` has no new one.
pub(super) fn new_settings(
    backend: &Backend,
    preset: Option<&str>,
    values: &FieldValues,
) -> Result<Option<NewSettings>, ApiError> {
    let saved_preset = Preset::of(backend);
    let preset = preset.map(Preset::named).transpose()?.or(saved_preset);
    let mut saved = presets::settings(backend);
    let mut values = values.clone();
    // The form shows the URL redacted, and may send it back like that.
    if let (Some(url), Some(old)) = (values.get_mut(URL), saved.get(URL))
        && tollgate_crds::redact_url(old) == *url
    {
        url.clone_from(old);
    }
    let is_saved = |field: &str, value: &str| match saved.get(field) {
        Some(old) if field == URL => is_same_url(old, value),
        old => old.is_some_and(|old| old == value),
    };
    let mut changed = values.clone();
    changed.retain(|field, value| !is_saved(field, value));
    let is_same_preset = preset.map(Preset::name) == saved_preset.map(Preset::name);
    if is_same_preset && changed.keys().all(|field| is_credential(field)) {
        return Ok(None);
    }

    let preset = preset.ok_or_else(|| ApiError::bad_request("expected a preset"))?;
    if presets::has_credential(backend) && !changed.keys().any(|field| is_credential(field)) {
        return Err(ApiError::bad_request(
            "Enter the credential again: a saved one is used only with the address and settings that it was saved with.",
        ));
    }
    // A cloud's public endpoint is derived from the region, which may have changed, so the saved one is dropped.
    let is_cloud = matches!(preset, Preset::Bedrock | Preset::Vertex | Preset::VertexClaude);
    let is_public =
        |url: &String| url.ends_with(".googleapis.com") || url.starts_with("https://bedrock-runtime.");
    if is_cloud && saved.get(URL).is_some_and(is_public) {
        saved.remove(URL);
    }
    let mut all = if is_same_preset { saved } else { values };
    all.extend(changed);
    Ok(Some(NewSettings { preset, values: all }))
}

/// Fails unless `credential` is of the kind that the backend has.
pub(super) fn check_kind(backend: &Backend, credential: &Credential) -> Result<(), ApiError> {
    let is_same_kind = match credential {
        Credential::ApiKey(_) => backend.credential.is_some() || !presets::has_credential(backend),
        Credential::Aws(_) => presets::has_access_keys(backend),
        Credential::Google { .. } => {
            backend.google.as_ref().is_some_and(|google| matches!(google.account, GoogleAccount::Key(_)))
        }
    };
    if is_same_kind {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "{} has another kind of credential. To change the kind, add it as a new provider.",
        backend.name
    )))
}

impl<'a> Current<'a> {
    pub(super) fn backend(self, name: &ResourceName) -> Result<&'a Backend, ApiError> {
        let found = self.snapshot.backends.iter().find(|backend| backend.name == *name);
        found.map(|backend| &**backend).ok_or_else(|| {
            ApiError::not_found(format!("there is no usable provider {name}; see `tollgate backend list`"))
        })
    }

    /// An editable resource, as it was written.
    fn written(self, key: &ResourceKey) -> Result<Value, ApiError> {
        forms::check_editable(self.resources, key)?;
        let object = self.resources.get(key).and_then(|stored| stored.entry.written.to_raw_json());
        object.ok_or_else(|| ApiError::not_found(format!("no {} is stored", name_of(key))))
    }

    fn policies(self) -> impl Iterator<Item = Policy> + 'a {
        of_kind(self.resources, POLICY).filter_map(|(key, stored)| {
            let loaded = stored.good.as_ref().or(stored.written.as_ref())?;
            Some(Policy { key: key.clone(), object: loaded.to_json().into_owned() })
        })
    }

    fn policies_of(self, backend: &ResourceName) -> Vec<Policy> {
        self.policies().filter(|policy| policy.targets(backend)).collect()
    }

    /// The policies that target only this backend. Also the Secret with the backend's name, if only those policies use
    /// it.
    fn own_credentials(self, backend: &ResourceName) -> Vec<ResourceKey> {
        let is_own = |policy: &Policy| policy.targets(backend) && policy.target_count() == 1;
        let (own, others): (Vec<_>, Vec<_>) = self.policies().partition(is_own);
        let secret = key(SECRET, backend);
        let uses_secret = |policy: &Policy| policy.secret().as_ref() == Some(&secret);
        let is_editable = self.resources.get(&secret).is_some_and(|stored| forms::is_editable(stored));
        let owns_secret = is_editable && own.iter().any(uses_secret) && !others.iter().any(uses_secret);

        let mut keys: Vec<ResourceKey> = own.into_iter().map(|policy| policy.key).collect();
        if owns_secret {
            keys.push(secret);
        }
        keys
    }

    /// Fails if one of `manifests` would overwrite a resource that is not `replaced`, or if a policy that stays would
    /// give the backend its credential.
    fn check_unused(
        self,
        name: &ResourceName,
        manifests: &[Value],
        replaced: &[ResourceKey],
    ) -> Result<(), ApiError> {
        let written =
            manifests.iter().map(|manifest| key(manifest["kind"].as_str().unwrap_or_default(), name));
        let policies = self.policies_of(name).into_iter().map(|policy| policy.key);
        let mut keys = written.chain(policies);
        match keys.find(|key| self.resources.contains_key(key) && !replaced.contains(key)) {
            Some(taken) => Err(ApiError::conflict(format!(
                "nothing was changed: {} exists already, so choose another name",
                name_of(&taken)
            ))),
            None => Ok(()),
        }
    }
}

impl Policy {
    fn target_count(&self) -> usize {
        self.object["spec"]["targetRefs"].as_array().map_or(0, Vec::len)
    }

    fn targets(&self, backend: &ResourceName) -> bool {
        let mut targets = self.object["spec"]["targetRefs"].as_array().into_iter().flatten();
        self.key.namespace == backend.namespace
            && targets.any(|target| target["kind"] == BACKEND && target["name"] == backend.name)
    }

    fn secret(&self) -> Option<ResourceKey> {
        let reference = SECRET_REFERENCES.iter().find_map(|pointer| self.object.pointer(pointer))?;
        let namespace = reference["namespace"].as_str().unwrap_or(&self.key.namespace);
        Some(forms::key(SECRET, namespace, reference["name"].as_str()?))
    }
}

fn key(kind: &str, name: &ResourceName) -> ResourceKey {
    forms::key(kind, &name.namespace, &name.name)
}

fn remove_field(object: &mut Value, pointer: &str, field: &str) {
    if let Some(fields) = object.pointer_mut(pointer).and_then(Value::as_object_mut) {
        fields.remove(field);
    }
}
