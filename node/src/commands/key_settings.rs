//! The subcommands of `tollgate key` that show and change one key.

use http::Method;
use serde_json::json;
use tollgate_admin_types::key_lifecycle::{
    KeyInfo, KeyResult, KeySelector, KeyUpdate, LOOKUP_PATH, UPDATE_PATH,
};
use tollgate_admin_types::limits::{Limits, Period};
use tollgate_identity::secret;

use super::admin_client::{RequestBody, post_json, send_request};
use super::output::{cell, parse_response, print_warning, render, sanitize};
use crate::settings::{AdminArgs, OneKeyArgs, QueryArgs, UpdateKeyArgs};

pub(super) fn show(OneKeyArgs { key, query_args }: &OneKeyArgs) -> Result<String, String> {
    render(query_args, find(&query_args.target, key)?.1, format_key)
}

pub(super) fn update(
    UpdateKeyArgs { one, until, limits, metadata }: &UpdateKeyArgs,
) -> Result<String, String> {
    let OneKeyArgs { key, query_args } = one;
    let (KeySelector { id, name, value }, _) = find(&query_args.target, key)?;
    let update = KeyUpdate {
        id,
        name,
        value,
        limits: limits.to_change(),
        expires_at: until.clone().unwrap_or_default(),
        metadata: metadata.clone().unwrap_or_default(),
    };
    render_change(query_args, post_json(&query_args.target, UPDATE_PATH, &update)?)
}

/// Suspends or resumes a key, depending on `path`.
pub(super) fn switch(OneKeyArgs { key, query_args }: &OneKeyArgs, path: &str) -> Result<String, String> {
    let (selector, _) = find(&query_args.target, key)?;
    render_change(query_args, post_json(&query_args.target, path, &selector)?)
}

/// The selector for a text that may be a key's ID. Returns `None` if it must not leave this machine.
pub(super) fn as_id(key: &str) -> Option<KeySelector> {
    let is_value = key.trim().starts_with(secret::KEY_PREFIX);
    (!is_value).then(|| KeySelector { id: Some(key.to_owned()), ..KeySelector::default() })
}

pub(super) fn print_warnings(KeyResult { warnings, nodes, .. }: &KeyResult) {
    for warning in warnings.iter().chain(nodes.unconfirmed.iter().map(|region| &region.message)) {
        print_warning(warning);
    }
}

/// Finds the key with this value, name or ID. Returns its selector and the node's description of it.
fn find(target: &AdminArgs, key: &str) -> Result<(KeySelector, String), String> {
    let by_value = KeySelector { value: Some(secret::hash(key.trim())), ..KeySelector::default() };
    let by_name =
        key.contains('/').then(|| KeySelector { name: Some(key.to_owned()), ..KeySelector::default() });
    for selector in [Some(by_value), by_name, as_id(key)].into_iter().flatten() {
        let response = send_request(target, Method::POST, LOOKUP_PATH, Some(RequestBody::json(&selector)))?;
        if !response.is_unknown_key() {
            return Ok((selector, response.into_text(target)?));
        }
    }
    // The error does not quote the text, which may be a key's value.
    Err("no key has this name, ID or value; see `tollgate key list`".to_owned())
}

fn render_change(query_args: &QueryArgs, response: String) -> Result<String, String> {
    print_warnings(&parse_response(&response)?);
    render(query_args, response, |result: &KeyResult| format_key(&result.info))
}

fn format_key(key: &KeyInfo) -> String {
    let Limits { budget, period, requests_per_minute, tokens_per_minute, concurrent_requests, models } =
        &key.limits;
    let rows = [
        ("Name", json!(key.name)),
        ("ID", json!(key.id)),
        ("State", json!(key.state)),
        ("Team", json!(key.team)),
        ("User", json!(key.user)),
        ("Created", json!(key.created_at)),
        ("Expires", json!(key.expires_at)),
        ("Budget", json!(budget.as_deref().map(|budget| format_budget(budget, *period)))),
        ("Spent", json!(key.spent_usd.as_ref().map(|spent| format!("{spent} USD")))),
        ("Resets", json!(key.resets_at)),
        ("Requests per minute", json!(requests_per_minute)),
        ("Tokens per minute", json!(tokens_per_minute)),
        ("Concurrent requests", json!(concurrent_requests)),
        ("Models", json!((!models.is_empty()).then(|| models.join(", ")))),
        ("Metadata", json!(key.metadata)),
    ];
    let present = rows.iter().filter(|(_, value)| !value.is_null());
    let lines: Vec<String> =
        present.map(|(label, value)| format!("{label:<21}{}\n", sanitize(&cell(value)))).collect();
    lines.concat()
}

pub(super) fn format_budget(dollars: &str, period: Option<Period>) -> String {
    match period.filter(|period| *period != Period::Never) {
        Some(period) => format!("{dollars} USD per {}", period.name()),
        None => format!("{dollars} USD"),
    }
}
