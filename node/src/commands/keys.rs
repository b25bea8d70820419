//! `tollgate key`: creates, rotates and revokes API keys. Keys are generated locally, and only their hashes are sent to
//! a node.

use std::process::ExitCode;

use http::Method;
use jiff::Timestamp;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body, send_request};
use super::budget::format_time;
use super::fail;
use super::inspect::{align, items, print_result, print_warnings, show};
use crate::settings::{AdminArgs, CreateKeyArgs, KeyCommand};

const PATH: &str = "/v1/keys";
/// Lets SDKs and people recognize a Tollgate key.
const PREFIX: &str = "sk-tollgate-";
/// Random bytes in a key: 256 bits cannot be guessed.
const KEY_BYTES: usize = 32;
/// The exit code if a key is revoked on some nodes, but its deletion is not committed. 2 is a usage error.
const PARTLY_REVOKED: u8 = 3;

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
    CreateKeyArgs { consumer, name, until, models, at_once, target }: &CreateKeyArgs,
) -> Result<String, String> {
    let name = name.clone().map_or_else(|| unused_name(target, consumer, "key"), Ok)?;
    let (key, hash) = generate_key()?;
    let mut spec = json!({"name": name, "hash": hash});
    if let Some(until) = until {
        spec["notAfter"] = json!(until.to_string());
    }
    if !models.is_empty() {
        spec["limitedTo"]["models"] = json!(models);
    }
    if let Some(max) = at_once {
        spec["limitedTo"]["requestsAtOnce"] = json!(max);
    }
    update_keys(target, &json!({"consumer": consumer, "add": spec}))?;
    eprintln!(
        "{consumer}/{name} is created, and is valid on each node that has received the change. The key is not shown again:"
    );
    Ok(key)
}

fn replace(target: &AdminArgs, old: &str, until: Timestamp) -> Result<String, String> {
    let (consumer, name) = split_key_name(old)?;
    let stem = name.trim_end_matches(|c: char| c.is_ascii_digit()).trim_end_matches('-');
    let next = unused_name(target, consumer, if stem.is_empty() { name } else { stem })?;
    let (key, hash) = generate_key()?;
    let end = json!({"name": name, "notAfter": until.to_string()});
    let add = json!({"name": next, "hash": hash, "like": name});
    update_keys(target, &json!({"consumer": consumer, "add": add, "end": end}))?;
    eprintln!("{old} is valid until {until}; {consumer}/{next} replaces it. The key is not shown again:");
    Ok(key)
}

fn delete(target: &AdminArgs, key: &str) -> Result<ExitCode, String> {
    let (consumer, name) = split_key_name(key)?;
    let request = json_body(&json!({"consumer": consumer, "remove": name}));
    let response = send_request(target, Method::POST, PATH, Some(request))?;
    let body = response.json();
    if let Err(message) = response.into_text(target) {
        let failure = fail(&message);
        return Ok(if body["error"]["revocation"].is_null() { failure } else { PARTLY_REVOKED.into() });
    }
    let unconfirmed = &body["revocation"]["unconfirmed"];
    match unconfirmed.as_array().map(Vec::len) {
        None => eprintln!("{key} is revoked"), // An older node does not ask for confirmations.
        Some(0) => eprintln!("{key} is revoked on all nodes"),
        Some(_) => eprintln!("{key} is revoked, but some nodes have not confirmed it"),
    }
    print_warnings(unconfirmed);
    Ok(ExitCode::SUCCESS)
}

/// Generates a key and returns it with its hash.
fn generate_key() -> Result<(String, String), String> {
    let mut bytes = [0; KEY_BYTES];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| "the system's random number generator failed".to_owned())?;
    let key = format!("{PREFIX}{}", hex::encode(bytes));
    let hash = format!("sha256:{}", hex::encode(digest(&SHA256, key.as_bytes())));
    Ok((key, hash))
}

/// Splits `CONSUMER/KEY`. The consumer may include its namespace.
fn split_key_name(key: &str) -> Result<(&str, &str), String> {
    let named = key.rsplit_once('/').filter(|(consumer, name)| !consumer.is_empty() && !name.is_empty());
    named.ok_or_else(|| format!("expected CONSUMER/KEY, as shown by `tollgate key list`, got `{key}`"))
}

/// Returns the first `{stem}-N` that the consumer has never used as a key name, because the ledger identifies keys by
/// name.
fn unused_name(target: &AdminArgs, consumer: &str, stem: &str) -> Result<String, String> {
    let rows = |path: &str, field: &str| {
        let response = call_admin(target, Method::GET, path)?;
        let mut response: Value =
            serde_json::from_str(&response).map_err(|error| format!("{}: {error}", target.admin))?;
        Ok::<_, String>(response[field].as_array_mut().map(std::mem::take).unwrap_or_default())
    };
    let full = if consumer.contains('/') { consumer.to_owned() } else { format!("default/{consumer}") };
    let recorded =
        format!("/v1/ledger?group_by=key&freshness=replica&consumer={}", super::inspect::escape_query(&full));
    let recorded = rows(&recorded, "rows").or_else(|_| rows(&format!("{recorded}&partial=true"), "rows"));
    let all = [rows(PATH, "keys")?, recorded?].concat();
    let is_taken = |name: &str| {
        let of_consumer = |one: &Value| {
            let full = one["consumer"].as_str().unwrap_or_default();
            full == consumer || full.strip_prefix("default/") == Some(consumer)
        };
        all.iter().any(|one| one["key"] == name && of_consumer(one))
    };
    let unused = (1..=u32::MAX).map(|number| format!("{stem}-{number}")).find(|name| !is_taken(name));
    unused.ok_or_else(|| format!("all names {stem}-N are taken; use --name"))
}

fn update_keys(target: &AdminArgs, body: &Value) -> Result<(), String> {
    call_admin_with_body(target, Method::POST, PATH, Some(json_body(body))).map(|_| ())
}

fn json_body(body: &Value) -> RequestBody {
    RequestBody { content_type: "application/json", body: body.to_string().into() }
}

fn format_keys(response: &Value) -> String {
    let rows = items(&response["keys"]).map(|key| {
        let end = &key["not_after_ms"];
        let until = if end.is_null() { "for ever".to_owned() } else { format_time(end) };
        let until = if key["revoked"] == true { "revoked" } else { until.as_str() };
        json!([key["consumer"], key["key"], until, key["last_used"]])
    });
    align(&["CONSUMER", "KEY", "VALID UNTIL", "LAST USED"], rows)
}
