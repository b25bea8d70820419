//! `tollgate key`: creates, rotates and revokes API keys. Keys are generated locally, and only their hashes are sent to
//! a node.

use std::process::ExitCode;

use http::Method;
use jiff::Timestamp;
use serde_json::{Value, json};
use tollgate_identity::secret;

use super::admin_client::{RequestBody, call_admin_with_body, send_request};
use super::budget::format_time;
use super::fail;
use super::inspect::{align, format_fields, items, parse_response, print_result, print_warnings, show};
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
    let mut request = json!({"consumer": consumer.as_deref().unwrap_or_default(), "add": {"hash": hash}});
    if let Some(team) = team {
        request["team"] = json!(team);
    }
    let spec = &mut request["add"];
    if let Some(name) = name {
        spec["name"] = json!(name);
    }
    if let Some(until) = until {
        spec["notAfter"] = json!(until.to_string());
    }
    if !models.is_empty() {
        spec["limitedTo"]["models"] = json!(models);
    }
    if let Some(max) = at_once {
        spec["limitedTo"]["requestsAtOnce"] = json!(max);
    }
    let added = add_key(target, &request)?;
    eprintln!("{added} is created, and is valid on all reachable nodes. The key is not shown again:");
    Ok(key)
}

fn replace(target: &AdminArgs, old: &str, until: Timestamp) -> Result<String, String> {
    let (consumer, name) = split_key_name(old)?;
    let (key, hash) = secret::generate(secret::KEY_PREFIX);
    let end = json!({"name": name, "notAfter": until.to_string()});
    let added =
        add_key(target, &json!({"consumer": consumer, "add": {"hash": hash, "like": name}, "end": end}))?;
    eprintln!("{old} is valid until {until} at the latest; {added} replaces it. The key is not shown again:");
    Ok(key)
}

/// Sends a change that adds a key. Returns the key's name and expiry, for a message.
fn add_key(target: &AdminArgs, request: &Value) -> Result<String, String> {
    let response =
        parse_response(&call_admin_with_body(target, Method::POST, PATH, Some(RequestBody::json(request)))?)?;
    let Some(added) = response.get("added") else { return Ok("the key".to_owned()) }; // An older node.
    let [consumer, name] = format_fields(added, ["consumer", "name"]);
    let expiry = added["not_after"].as_str().map(|at| format!(" (valid until {at})")).unwrap_or_default();
    Ok(format!("{}/{name}{expiry}", consumer.strip_prefix("default/").unwrap_or(&consumer)))
}

fn delete(target: &AdminArgs, key: &str) -> Result<ExitCode, String> {
    let (consumer, name) = split_key_name(key)?;
    let request = RequestBody::json(&json!({"consumer": consumer, "remove": name}));
    let response = send_request(target, Method::POST, PATH, Some(request))?;
    let body = response.json();
    if let Err(message) = response.into_text(target) {
        let failure = fail(&message);
        return Ok(if body["error"]["revocation"].is_null() { failure } else { PARTLY_REVOKED.into() });
    }
    let key = body["removed"].as_str().map_or(key, |full| full.strip_prefix("default/").unwrap_or(full));
    let unconfirmed = &body["revocation"]["unconfirmed"];
    match unconfirmed.as_array().map(Vec::len) {
        None => eprintln!("{key} is revoked"), // An older node does not ask for confirmations.
        Some(0) => eprintln!("{key} is revoked on all nodes"),
        Some(_) => eprintln!("{key} is revoked, but some nodes have not confirmed it"),
    }
    print_warnings(unconfirmed);
    Ok(ExitCode::SUCCESS)
}

/// Splits `CONSUMER/KEY`. The consumer may include its namespace.
fn split_key_name(key: &str) -> Result<(&str, &str), String> {
    let named = key.rsplit_once('/').filter(|(consumer, name)| !consumer.is_empty() && !name.is_empty());
    named.ok_or_else(|| format!("expected CONSUMER/KEY, as shown by `tollgate key list`, got `{key}`"))
}

fn format_keys(response: &Value) -> String {
    let rows = items(&response["keys"]).map(|key| {
        let end = &key["not_after_ms"];
        let until = if end.is_null() { "for ever".to_owned() } else { format_time(end) };
        let until = ["revoked", "lapsed"].into_iter().find(|state| key[state] == true).unwrap_or(&until);
        json!([key["consumer"], key["key"], until, key["last_used"], key["team"]])
    });
    align(&["CONSUMER", "KEY", "VALID UNTIL", "LAST USED", "TEAM"], rows)
}
