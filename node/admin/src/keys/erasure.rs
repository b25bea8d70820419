//! Erases what callers of the admin API have stored about a person: the metadata of their keys, and their details in
//! LiteLLM's API.

use serde_json::Value;
use tollgate_admin_types::error::ApiError;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::ResourceMap;
use tollgate_config::litellm_fields::LiteLlmFields;
use tollgate_crds::{KeyRecord, Snapshot};

use super::select::short_name;
use super::target::consumer_key;
use crate::change::{ChangeOptions, ChangeRequest, FormChange, change};
use crate::{Admin, forms};

/// The author in the history and the audit log. It says nothing about the person.
const AUTHOR: &str = "erasure";

/// Erases the details of the Consumers with the full names `consumers`, and of the keys that one of `names` identifies.
pub(crate) async fn erase(admin: &Admin, consumers: &[String], names: &[&String]) -> Result<(), ApiError> {
    let is_named = |key: &KeyRecord| {
        let spellings = [
            &*key.key,
            key.key.trim_start_matches("default/"),
            short_name(key),
            key.id().map_or("", |id| id),
        ];
        names.iter().any(|name| spellings.contains(&name.as_str()))
    };
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        let mut change = FormChange::default();
        for consumer in snapshot.consumers.all() {
            let is_theirs = consumers.contains(&consumer.full_name);
            let keys: Vec<_> =
                snapshot.consumers.keys_of(consumer).filter(|key| is_theirs || is_named(key)).collect();
            if !is_theirs && keys.is_empty() {
                continue;
            }
            let Some(stored) =
                resources.get(&consumer_key(&consumer.name)).filter(|one| forms::is_editable(one))
            else {
                continue;
            };
            let Some(mut manifest) = stored.written.as_deref().and_then(ConsumerManifest::read) else {
                continue;
            };

            let mut is_changed = false;
            let erased =
                manifest.keys.iter_mut().filter(|one| keys.iter().any(|key| one["name"] == short_name(key)));
            for key in erased.filter_map(Value::as_object_mut) {
                is_changed |= key.remove("metadata").is_some();
            }
            let fields = LiteLlmFields::of(stored);
            let without_details =
                LiteLlmFields { alias: None, email: None, metadata: None, ..fields.clone() };
            if is_theirs && without_details != fields {
                without_details.write(&mut manifest.object);
                is_changed = true;
            }
            if is_changed {
                change.sources.push(manifest.into_source());
            }
        }
        Ok(change)
    };
    change(admin, &ChangeRequest::Keys(&plan), ChangeOptions::DEFAULT, AUTHOR).await.map(drop)
}
