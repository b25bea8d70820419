//! Finds the keys that a request names. A key outside the caller's scope counts as unknown.

use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::key_lifecycle::KeySelector;
use tollgate_crds::{ConsumerTable, KeyRecord};
use tollgate_identity::{person, secret};

use crate::names;
use crate::principal::Principal;

/// The selected keys of one Consumer, newest last. There are several only if a key with an ID has been replaced.
pub(crate) fn select(
    selector: &KeySelector,
    principal: &Principal,
    consumers: &ConsumerTable,
) -> Result<Vec<KeyRecord>, ApiError> {
    let is_visible = |key: &&KeyRecord| is_visible(key, principal);
    let (mut keys, missing): (Vec<&KeyRecord>, _) = match selector {
        KeySelector { id: Some(id), name: None, value: None } => {
            let id = names::clean(id);
            (of_one_consumer(&id, consumers.keys_with_id(&id).filter(is_visible).collect())?, "ID")
        }
        KeySelector { id: None, name: Some(name), value: None } => {
            let name = name.trim();
            let found = consumers.key(name).or_else(|| consumers.key(&full_name(name)?));
            (found.into_iter().filter(is_visible).collect(), "name")
        }
        // A response has both.
        KeySelector { id: Some(id), name: Some(name), value: None } => {
            let is_named = |key: &&KeyRecord| *key.key == **name;
            let named = consumers.keys_with_id(id).filter(is_visible).find(is_named);
            let is_sibling =
                |key: &&KeyRecord| named.is_some_and(|named| named.consumer.name == key.consumer.name);
            (consumers.keys_with_id(id).filter(is_sibling).collect(), "ID and name")
        }
        KeySelector { id: None, name: None, value: Some(value) } => {
            (consumers.by_hash(&hash_of(value)).into_iter().filter(is_visible).collect(), "value")
        }
        KeySelector { .. } => {
            return Err(ApiError::bad_request("expected exactly one of id, name and value"));
        }
    };
    if keys.is_empty() {
        // The error does not quote the text, which may be a key's value.
        return Err(
            ApiError::not_found(format!("no key has this {missing}")).with_code(ErrorCode::KeyNotFound)
        );
    }
    keys.sort_by_key(|key| key.generation());
    Ok(keys.into_iter().cloned().collect())
}

pub(crate) fn is_visible(KeyRecord { consumer, .. }: &KeyRecord, principal: &Principal) -> bool {
    let user = consumer.user.as_deref();
    principal.sees(consumer.team.as_deref(), user) || principal.is_user(user)
}

/// The key's name within its Consumer.
pub(crate) fn short_name(KeyRecord { consumer, key, .. }: &KeyRecord) -> &str {
    key.strip_prefix(&*consumer.full_name).unwrap_or(key).trim_start_matches('/')
}

/// The name of the Consumer that a key with this ID gets by default.
pub(crate) fn consumer_of_id(id: &str) -> String {
    person::label(id)
}

/// Teams may use the same ID. The Consumer that is named after it wins, because only an admin can have created that.
fn of_one_consumer<'a>(id: &str, mut keys: Vec<&'a KeyRecord>) -> Result<Vec<&'a KeyRecord>, ApiError> {
    let default = format!("{}/{}", person::NAMESPACE, consumer_of_id(id));
    if keys.iter().any(|key| key.consumer.full_name == default) {
        keys.retain(|key| key.consumer.full_name == default);
    }
    if keys.iter().any(|key| key.consumer.name != keys[0].consumer.name) {
        let names: Vec<&str> = keys.iter().map(|key| &*key.key).collect();
        let message = format!("several keys have this ID, so use one of their names: {}", names.join(", "));
        return Err(ApiError::conflict(message).with_code(ErrorCode::AmbiguousId));
    }
    Ok(keys)
}

/// Adds the namespace to `CONSUMER/KEY`. The consumer may be a user's e-mail address.
fn full_name(name: &str) -> Option<String> {
    let (consumer, key) = name.split_once('/')?;
    let consumer =
        if consumer.contains('@') { &person::consumer_name(&consumer.to_lowercase()) } else { consumer };
    Some(format!("{}/{consumer}/{key}", person::NAMESPACE))
}

fn hash_of(value: &str) -> String {
    let value = value.trim();
    if value.starts_with(secret::HASH_PREFIX) { value.to_ascii_lowercase() } else { secret::hash(value) }
}
