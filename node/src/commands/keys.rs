//! `tollgate key`: creates, rotates and revokes API keys. Keys are generated locally, and only their hashes are sent to
//! a node.

use std::process::ExitCode;

use http::{Method, StatusCode};
use jiff::Timestamp;
use serde_json::{Map, Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::ErrorResponse;
use tollgate_admin_types::key_lifecycle::{
    CREATE_PATH, KeyInfo, KeyResult, LOOKUP_PATH, NewKey, RESUME_PATH, REVOKE_PATH, SUSPEND_PATH,
};
use tollgate_admin_types::keys::{AddedKey, KeyChange, KeyChangeResult, KeyExpiry, KeyList};
use tollgate_admin_types::limits::LimitsChange;
use tollgate_identity::consumer::is_key_name;
use tollgate_identity::secret;
use tollgate_ratelimit::money::format_usd;

use super::admin_client::{AdminResponse, RequestBody, post_json, send_request};
use super::output::{align, parse_response, print_result, print_warning, show};
use super::times::format_time;
use super::{fail, key_settings};
use crate::settings::{AdminArgs, CreateKeyArgs, KeyCommand};

const PATH: &str = "/v1/keys";
/// The exit code if a key is revoked on some nodes, but its deletion is not committed. 2 is a usage error.
pub(super) const PARTLY_REVOKED: u8 = 3;

pub(crate) fn run(command: &KeyCommand) -> ExitCode {
    match command {
        KeyCommand::List(query_args) => show(query_args, PATH, format_keys),
        KeyCommand::Create(new) => print_result(create(new)),
        KeyCommand::Show(args) => print_result(key_settings::show(args)),
        KeyCommand::Update(args) => print_result(key_settings::update(args)),
        KeyCommand::Suspend(args) => print_result(key_settings::switch(args, SUSPEND_PATH)),
        KeyCommand::Resume(args) => print_result(key_settings::switch(args, RESUME_PATH)),
        KeyCommand::Replace { key, until, target } => {
            print_result(replace(target, key, *until).map(|key| key + "\n"))
        }
        KeyCommand::Delete { key, target } => delete(target, key).unwrap_or_else(|message| fail(&message)),
    }
}

/// Returns the text to print.
fn create(args: &CreateKeyArgs) -> Result<String, String> {
    let CreateKeyArgs { consumer, id, team, name, until, limits, metadata, query_args } = args;
    let (key, hash) = secret::generate(secret::KEY_PREFIX);
    let new = NewKey {
        id: id.clone(),
        consumer: consumer.clone(),
        team: team.clone(),
        name: name.clone(),
        limits: limits.to_change(),
        expires_at: until.map(|until| until.to_string()),
        metadata: metadata.clone(),
        hash: Some(hash),
    };
    if let Some(change) = plain_addition(&new).filter(|_| !query_args.json) {
        let added = add_key(&query_args.target, &change)?;
        eprintln!("{added} is created, and all reachable nodes have it. The key is not shown again:");
        return Ok(key + "\n");
    }

    let response = post_json(&query_args.target, CREATE_PATH, &new)?;
    let result: KeyResult = parse_response(&response)?;
    key_settings::print_warnings(&result);
    let key = result.is_new.then_some(key);
    if query_args.json {
        let mut received: Map<String, Value> = parse_response(&response)?;
        received.insert("key".to_owned(), key.into());
        return Ok(format!("{:#}\n", Value::from(received)));
    }
    let name = result.info.id.as_deref().unwrap_or_else(|| without_default_namespace(&result.info.name));
    let Some(key) = key else {
        eprintln!("{name} exists already, and is unchanged. `tollgate key replace` gives it a new value.");
        return Ok(String::new());
    };
    eprintln!("{name} is created, and all reachable nodes have it. The key is not shown again:");
    Ok(key + "\n")
}

/// The same addition as a request that nodes of all releases know. Returns `None` if that cannot express it.
fn plain_addition(new: &NewKey) -> Option<KeyChange> {
    let NewKey { id: None, metadata: None, consumer, team, name, limits, expires_at, hash } = new else {
        return None;
    };
    let LimitsChange {
        budget: Patch::Keep,
        period: None,
        requests_per_minute: Patch::Keep,
        tokens_per_minute: Patch::Keep,
        concurrent_requests,
        models,
    } = limits
    else {
        return None;
    };

    // The new key has the same format as in a manifest.
    let mut limited_to = Map::new();
    limited_to.extend(models.value().map(|models| ("models".to_owned(), json!(models))));
    limited_to.extend(concurrent_requests.value().map(|max| ("requestsAtOnce".to_owned(), json!(max))));
    let mut spec = Map::new();
    for (field, value) in [("hash", hash), ("name", name), ("notAfter", expires_at)] {
        spec.extend(value.as_deref().map(|value| (field.to_owned(), value.into())));
    }
    if !limited_to.is_empty() {
        spec.insert("limitedTo".to_owned(), limited_to.into());
    }
    let consumer = consumer.clone().unwrap_or_default();
    Some(KeyChange { consumer, team: team.clone(), add: Some(spec), ..KeyChange::default() })
}

fn replace(target: &AdminArgs, old: &str, until: Timestamp) -> Result<String, String> {
    let old = &name_of_id(target, old).unwrap_or_else(|| old.to_owned());
    // The error does not quote the text, which may be a key's value.
    let (consumer, name) = split_key_name(old).ok_or(
        "expected CONSUMER/KEY, as shown by `tollgate key list`, or a key's ID. This command does not take a key's value",
    )?;
    let (key, hash) = secret::generate(secret::KEY_PREFIX);
    // `like` makes the node give the new key the old one's limits (`limitedTo`) and buckets.
    let spec = Map::from_iter([("hash".to_owned(), hash.into()), ("like".to_owned(), name.into())]);
    let end = KeyExpiry { name: name.to_owned(), not_after: until.to_string() };
    let request =
        KeyChange { consumer: consumer.to_owned(), add: Some(spec), end: Some(end), ..KeyChange::default() };
    let added = add_key(target, &request)?;
    eprintln!("{old} is valid until {until} at the latest; {added} replaces it. The key is not shown again:");
    Ok(key)
}

/// The name of the key with this ID. A text that can be a name is not taken as an ID.
fn name_of_id(target: &AdminArgs, key: &str) -> Option<String> {
    let selector = key_settings::as_id(key).filter(|_| split_key_name(key).is_none())?;
    let info: KeyInfo = parse_response(&post_json(target, LOOKUP_PATH, &selector).ok()?).ok()?;
    Some(without_default_namespace(&info.name).to_owned())
}

/// Sends a change that adds a key. Returns the key's name and expiry, for a message.
fn add_key(target: &AdminArgs, request: &KeyChange) -> Result<String, String> {
    let result: KeyChangeResult = parse_response(&post_json(target, PATH, request)?)?;
    for warning in &result.change.warnings {
        print_warning(warning);
    }
    // An older node does not say which key it has added.
    let Some(AddedKey { consumer, name, not_after, .. }) = result.added else {
        return Ok("the key".to_owned());
    };
    let expiry = not_after.map_or_default(|at| format!(" (valid until {at})"));
    Ok(format!("{}/{name}{expiry}", without_default_namespace(&consumer)))
}

fn delete(target: &AdminArgs, key: &str) -> Result<ExitCode, String> {
    let mut response = request_removal(target, key)?;
    let mut result: KeyChangeResult = response.json().unwrap_or_default();
    if let Some(selector) = key_settings::as_id(key).filter(|_| response.status.is_client_error()) {
        let by_id = send_request(target, Method::POST, REVOKE_PATH, Some(RequestBody::json(&selector)))?;
        if by_id.status != StatusCode::NOT_FOUND {
            let KeyResult { info, nodes, .. } = by_id.json().unwrap_or_default();
            result.removed = Some(info.name);
            result.revocation = Some(nodes);
            response = by_id;
        }
    }

    let is_partly_revoked = is_partly_revoked(&response);
    if let Err(message) = response.into_text(target) {
        let failure = fail(&message);
        return Ok(if is_partly_revoked { PARTLY_REVOKED.into() } else { failure });
    }

    // An older node does not say which key it has removed, but it takes only names.
    let key = result.removed.as_deref().map_or(key, without_default_namespace);
    match &result.revocation {
        // An older node does not ask for confirmations.
        None => eprintln!("{key} is revoked"),
        Some(report) if report.unconfirmed.is_empty() => eprintln!("{key} is revoked on all nodes"),
        Some(report) => {
            eprintln!("{key} is revoked, but some nodes have not confirmed it");
            for region in &report.unconfirmed {
                print_warning(&region.message);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Asks the node to remove the key with this name or value. Of a value, only the hash is sent.
fn request_removal(target: &AdminArgs, key: &str) -> Result<AdminResponse, String> {
    let remove = |consumer: &str, key: String| {
        let request = KeyChange { consumer: consumer.to_owned(), remove: Some(key), ..KeyChange::default() };
        send_request(target, Method::POST, PATH, Some(RequestBody::json(&request)))
    };
    let by_value = || remove("", secret::hash(key.trim()));
    let Some((consumer, name)) = split_key_name(key) else { return by_value() };

    let by_name = remove(consumer, name.to_owned())?;
    if !by_name.status.is_client_error() {
        return Ok(by_name);
    }
    // A value from a manifest can look like a name.
    let by_value = by_value()?;
    Ok(if by_value.status.is_success() || is_partly_revoked(&by_value) { by_value } else { by_name })
}

fn is_partly_revoked(response: &AdminResponse) -> bool {
    response.json::<ErrorResponse>().is_some_and(|body| body.error.revocation.is_some())
}

fn without_default_namespace(name: &str) -> &str {
    name.strip_prefix("default/").unwrap_or(name)
}

/// Splits `CONSUMER/KEY`. The consumer may include its namespace.
fn split_key_name(key: &str) -> Option<(&str, &str)> {
    key.rsplit_once('/').filter(|(consumer, name)| !consumer.is_empty() && is_key_name(name))
}

fn format_keys(list: &KeyList) -> String {
    let rows = list.keys.iter().map(|key| {
        let until = if key.revoked {
            "revoked".to_owned()
        } else if key.lapsed {
            "lapsed".to_owned()
        } else if key.suspended {
            "suspended".to_owned()
        } else if key.not_after_ms.is_none() {
            "for ever".to_owned()
        } else {
            format_time(key.not_after_ms)
        };
        let budget =
            key.limits.budget.as_deref().map(|budget| key_settings::format_budget(budget, key.limits.period));
        json!([
            key.consumer,
            key.key,
            until,
            key.last_used,
            key.team,
            key.id,
            key.spent_nano_usd.map(format_usd),
            budget
        ])
    });
    align(&["CONSUMER", "KEY", "VALID UNTIL", "LAST USED", "TEAM", "ID", "SPENT", "BUDGET"], rows)
}
