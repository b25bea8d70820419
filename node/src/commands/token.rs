//! `tollgate token`: prints a person's token for model requests, and manages the tokens of the admin API.

use std::process::ExitCode;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use tollgate_admin_types::resources::ChangeResult;
use tollgate_admin_types::tokens::{NewToken, TokenList, TokenSpec, TokenStatus};
use tollgate_identity::secret;

use super::admin_client::{call_admin, post_json};
use super::output::{align, parse_response, print_result, print_warning, show};
use super::sessions;
use super::times::format_time;
use crate::settings::{AdminArgs, CreateTokenArgs, DEFAULT_ADMIN, TokenArgs, TokenCommand};

const PATH: &str = "/v1/tokens";

pub(crate) fn run(TokenArgs { command, target }: &TokenArgs) -> ExitCode {
    match command {
        None => print_result(model_token(target)),
        Some(TokenCommand::Create(args)) => print_result(create(args)),
        Some(TokenCommand::List(query_args)) => show(query_args, PATH, format_tokens),
        Some(TokenCommand::Delete { name, target }) => print_result(delete(target, name)),
    }
}

/// Returns the signed-in person's token for model requests. Coding agents run this command without options, so if there
/// is exactly one session, its address replaces the default `--admin`.
fn model_token(target: &AdminArgs) -> Result<String, String> {
    let mut target = target.clone();
    if let Some(address) = sessions::only_address()?
        && target.admin == DEFAULT_ADMIN
    {
        target.admin = address;
    }

    let tokens = sessions::current(&target)?;
    let tokens = tokens
        .ok_or_else(|| format!("not signed in to {}: run `tollgate login --admin URL`", target.admin))?;
    Ok(tokens.model_token.ok_or("the role read-only may not call models")? + "\n")
}

fn create(
    CreateTokenArgs { name, role, team, user, read_content, until, target }: &CreateTokenArgs,
) -> Result<String, String> {
    let spec = TokenSpec {
        name: name.clone(),
        role: serde_json::from_value(json!(role)).map_err(|error| format!("--role: {error}"))?,
        organization: None,
        team: team.clone(),
        user: user.clone(),
        read_content: *read_content,
        not_after: until.map(|at| at.to_string()),
    };
    let NewToken { name, token, not_after, warnings } = parse_response(&post_json(target, PATH, &spec)?)?;
    for warning in &warnings {
        print_warning(warning);
    }

    let expiry = not_after.map_or_default(|at| format!(" (valid until {at})"));
    eprintln!("{name}{expiry} is created. The token is not shown again:");
    Ok(token + "\n")
}

/// Deletes a token by its name or by its value. A value is neither sent nor printed.
fn delete(target: &AdminArgs, token: &str) -> Result<String, String> {
    let send = |name: &str| {
        call_admin(target, Method::DELETE, &format!("{PATH}/{}", utf8_percent_encode(name, NON_ALPHANUMERIC)))
    };
    if !secret::is_generated(secret::TOKEN_PREFIX, token.trim()) {
        send(token)?;
        return Ok(format!("{token} is deleted\n"));
    }
    let result: ChangeResult = parse_response(&send(&secret::hash(token.trim()))?)?;
    let deleted = result.resources.first().map_or("the token", |change| &change.resource);
    Ok(format!("{deleted} is deleted\n"))
}

fn format_tokens(list: &TokenList) -> String {
    let rows = list.tokens.iter().map(|TokenStatus { name, grant, not_after_ms }| {
        let content = if grant.read_content { " +content" } else { "" };
        let role = format!("{}{content}", grant.role);
        json!([name, role, grant.team, grant.user, format_time(*not_after_ms)])
    });
    align(&["NAME", "ROLE", "TEAM", "USER", "EXPIRES"], rows)
}
