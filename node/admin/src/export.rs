//! Serves `/v1/export`: the stored resources as a file that can be applied.

use std::collections::BTreeSet;
use tollgate_config::exports;

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources::Export;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{Source, StoredResource};
use tollgate_config::records::Record;
use tollgate_config::revoked_keys::is_revocation;
use tollgate_crds::{Audience, REDACTED, escape_variables};

use super::admin_request::AdminRequest;
use super::forms;
use super::listing::{self, Listing, Page};
use super::manifest_text::{name_secrets, new_variable};
use super::params::{Parameter, Values, pairs};
use super::reply::{Json, JsonResult};

pub(super) const PARAMETERS: [Parameter; 3] = [
    Parameter::new("all", Values::Boolean, "Include the resources from files and from Kubernetes."),
    Parameter::new("limit", Values::PositiveInteger, "The number of Consumers and Budgets on a page."),
    listing::AFTER,
];

/// Handles `/v1/export`. Consumers and Budgets are divided into pages. All other resources are on the first, so that
/// the names of their variables are unique.
pub(super) async fn export(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<Export> {
    let listing = Listing::parse(uri.query(), usize::MAX)?;
    let includes_all = pairs(uri.query()).iter().any(|(name, value)| name == "all" && value != "false");
    let config = admin.gateway.config.latest();

    let is_wanted = |stored: &StoredResource| includes_all || forms::is_editable(stored);
    let resources = config.view.resources.iter();
    let left_out = resources.clone().filter(|(_, stored)| !is_wanted(stored)).count();
    let wanted = resources.filter(|(_, stored)| is_wanted(stored));
    let (paged, mut others): (Vec<_>, Vec<_>) = wanted.partition(|(key, _)| is_paged(key));
    if !listing.is_first_page() {
        others.clear();
    }
    let Page { entries, next } = listing.page(&paged, |(key, _)| ResourceKey::clone(key))?;

    let mut manifests = String::new();
    let mut variables = BTreeSet::new();
    let mut secrets = BTreeSet::new();
    for (key, stored) in others.iter().chain(entries) {
        let mut object = exported(key, stored, &mut secrets)?;
        exports::mark(&mut object, &admin.store.cluster_id());
        let names = stored.entry.written.variables().map(|(name, _)| name);
        variables.extend(
            names.filter(|name| key.kind != "Consumer" || object.to_string().contains(*name)).cloned(),
        );
        manifests.extend(["---\n", &tollgate_crds::yaml_of(&object)]);
    }
    let (variables, secrets) = (variables.into_iter().collect(), secrets.into_iter().collect());
    Ok(Json(Export { manifests, variables, secrets, left_out, next }))
}

fn is_paged(key: &ResourceKey) -> bool {
    ["Budget", "Consumer"].contains(&&*key.kind)
}

/// The manifest of a resource. Adds the variables that stand for its secrets to `secrets`.
fn exported(
    key: &ResourceKey,
    stored: &StoredResource,
    secrets: &mut BTreeSet<String>,
) -> Result<Value, ApiError> {
    let source = stored.entry.good.as_ref().unwrap_or(&stored.entry.written);
    let real = source.to_raw_json();
    let real =
        real.ok_or_else(|| ApiError::conflict(format!("{key} is not valid YAML, so it cannot be exported")))?;
    // These Secrets hold facts that keep access closed, such as a revocation, and no secret.
    let is_fact = stored.entry.source == Source::Api && (Record::of(key).is_some() || is_revocation(key));
    let mut shown = if is_fact { real.clone() } else { source.redacted(Audience::Admins) };
    if let Some(loaded) = stored.good.as_ref().or(stored.written.as_ref()).filter(|_| key.kind == "Consumer")
    {
        replace_keys_by_hashes(&mut shown, &loaded.to_json());
    }
    let mut real = real;
    if !source.substitutes() {
        escape_variables(&mut shown);
        escape_variables(&mut real);
    }
    if !is_paged(key) {
        let mut variable =
            |field: &str| format!("${{{}:-{REDACTED}}}", new_variable(&key.name, field, secrets));
        name_secrets("", &mut shown, &real, &mut variable);
    }
    Ok(shown)
}

/// A Consumer may have a key itself, which loading turns into a name and a hash.
fn replace_keys_by_hashes(shown: &mut Value, loaded: &Value) {
    let keys = shown.pointer_mut("/spec/apiKeys").and_then(Value::as_array_mut).into_iter().flatten();
    for (key, loaded) in keys.zip(loaded["spec"]["apiKeys"].as_array().into_iter().flatten()) {
        if let Some(fields) = key.as_object_mut()
            && fields.remove("key").is_some()
        {
            fields.extend(["name", "hash"].map(|field| (field.to_owned(), loaded[field].clone())));
        }
    }
}
