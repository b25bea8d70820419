//! `tollgate token`: prints a person's token for model requests, and manages the tokens of the admin API.

use std::process::ExitCode;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::budget::format_time;
use super::inspect::{align, format_fields, items, parse_response, print_result, show};
use super::sessions;
use crate::settings::{AdminArgs, CreateTokenArgs, DEFAULT_ADMIN, TokenArgs, TokenCommand};

const PATH: &str = "/v1/tokens";

pub(crate) fn run(TokenArgs { command, target }: &TokenArgs) -> ExitCode {
    match command {
        None => print_result(model_token(target)),
        Some(TokenCommand::Create(args)) => print_result(create(args)),
        Some(TokenCommand::List(query_args)) => show(query_args, PATH, format_tokens),
        Some(TokenCommand::Delete { name, target }) => {
            let path = format!("{PATH}/{}", utf8_percent_encode(name, NON_ALPHANUMERIC));
            print_result(call_admin(target, Method::DELETE, &path).map(|_| format!("{name} is deleted\n")))
        }
    }
}

/// Coding agents run this command without options, so the only session is the default.
fn model_token(target: &AdminArgs) -> Result<String, String> {
    let only = sessions::only_address()?.filter(|_| target.admin == DEFAULT_ADMIN);
    let target = AdminArgs { admin: only.unwrap_or_else(|| target.admin.clone()), ..target.clone() };
    let tokens = sessions::current(&target)?;
    let tokens = tokens
        .ok_or_else(|| format!("not signed in to {}: run `tollgate login --admin URL`", target.admin))?;
    Ok(tokens.model_token.ok_or("the role read-only may not call models")? + "\n")
}

fn create(
    CreateTokenArgs { name, role, team, user, read_content, until, target }: &CreateTokenArgs,
) -> Result<String, String> {
    let mut spec = json!({"name": name, "role": role, "team": team, "user": user, "not_after": until.map(|at| at.to_string())});
    // Older nodes reject this field.
    if *read_content {
        spec["read_content"] = true.into();
    }
    let created =
        parse_response(&call_admin_with_body(target, Method::POST, PATH, Some(RequestBody::json(&spec)))?)?;
    let [name, token] = format_fields(&created, ["name", "token"]);
    let expiry = created["not_after"].as_str().map(|at| format!(" (valid until {at})")).unwrap_or_default();
    eprintln!("{name}{expiry} is created. The token is not shown again:");
    Ok(token + "\n")
}

fn format_tokens(response: &Value) -> String {
    let row = |token: &Value| {
        json!([
            token["name"],
            format!(
                "{}{}",
                token["role"].as_str().unwrap_or_default(),
                if token["read_content"] == true { " +content" } else { "" }
            ),
            token["team"],
            token["user"],
            format_time(&token["not_after_ms"])
        ])
    };
    align(&["NAME", "ROLE", "TEAM", "USER", "EXPIRES"], items(&response["tokens"]).map(row))
}
