//! `tollgate key`: creates, rotates and revokes API keys. Keys are generated locally, and only their hashes are sent to
//! a node.

use std::process::ExitCode;

use http::Method;
use jiff::Timestamp;
use serde_json::{Map, json};
use tollgate_admin_types::error::ErrorResponse;
use tollgate_admin_types::keys::{AddedKey, KeyChange, KeyChangeResult, KeyExpiry, KeyList};
use tollgate_identity::{person, secret};

use super::admin_client::{AdminResponse, RequestBody, post_json, send_request};
use super::fail;
use super::output::{align, parse_response, print_result, print_warning, show};
use super::times::format_time;
use crate::settings::{AdminArgs, CreateKeyArgs, KeyCommand};

const PATH: &str = "/v1/keys";
/// The exit code if a key is revoked on some nodes, but its deletion is not committed. 2 is a usage error.
pub(super) const PARTLY_REVOKED: u8 = 3;

pub(crate) fn run(command: &KeyCommand) -> ExitCode {
    match command {
        KeyCommand::List(query_args) => show(query_args, PATH, format_keys),
        KeyCommand::Create(new) => print_result(create(new).map(|key| key + "\n")),
        KeyCommand::Replace { key, until, target } => {
            print_result(replace(target, key, *until).map(|key| key + "\n"))
        }
        KeyCommand::Delete { key, target } => delete(target, key).unwrap_or_else(|message| fail(&message)),
    }
}

fn create(
    CreateKeyArgs { consumer, team, name, until, models, at_once, target }: &CreateKeyArgs,
) -> Result<String, String> {
    let (key, hash) = secret::generate(secret::KEY_PREFIX);

    // The new key has the same format as in a manifest.
    let mut spec = Map::new();
    spec.insert("hash".to_owned(), hash.into());
    if let Some(name) = name {
        spec.insert("name".to_owned(), json!(name));
    }
    if let Some(until) = until {
        spec.insert("notAfter".to_owned(), until.to_string().into());
    }
    let mut limits = Map::new();
    if !models.is_empty() {
        limits.insert("models".to_owned(), json!(models));
    }
    if let Some(max) = at_once {
        limits.insert("requestsAtOnce".to_owned(), json!(max));
    }
    if !limits.is_empty() {
        spec.insert("limitedTo".to_owned(), limits.into());
    }

    let request = KeyChange {
        consumer: consumer.clone().unwrap_or_default(),
        team: team.clone(),
        add: Some(spec),
        ..KeyChange::default()
    };
    let added = add_key(target, &request)?;
    eprintln!("{added} is created, and all reachable nodes have it. The key is not shown again:");
    Ok(key)
}

fn replace(target: &AdminArgs, old: &str, until: Timestamp) -> Result<String, String> {
    // The error does not quote the text, which may be a key's value.
    let (consumer, name) = split_key_name(old).ok_or(
        "expected CONSUMER/KEY, as shown by `tollgate key list`. Only `tollgate key delete` takes a key's value",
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
    let expiry = not_after.map(|at| format!(" (valid until {at})")).unwrap_or_default();
    Ok(format!("{}/{name}{expiry}", without_default_namespace(&consumer)))
}

fn delete(target: &AdminArgs, key: &str) -> Result<ExitCode, String> {
    let response = request_removal(target, key)?;

    // The body is either an error or a result. Both are parsed first, because `into_text` consumes the response.
    let is_partly_revoked = is_partly_revoked(&response);
    let result: KeyChangeResult = response.json().unwrap_or_default();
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
    key.rsplit_once('/').filter(|(consumer, name)| !consumer.is_empty() && person::is_label(name))
}

fn format_keys(list: &KeyList) -> String {
    let rows = list.keys.iter().map(|key| {
        let until = if key.revoked {
            "revoked".to_owned()
        } else if key.lapsed {
            "lapsed".to_owned()
        } else if key.not_after_ms.is_none() {
            "for ever".to_owned()
        } else {
            format_time(key.not_after_ms)
        };
        json!([key.consumer, key.key, until, key.last_used, key.team])
    });
    align(&["CONSUMER", "KEY", "VALID UNTIL", "LAST USED", "TEAM"], rows)
}
