//! `tollgate team`: lists teams, and sets their models, budgets and members.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::ExitCode;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use serde_json::json;
use tollgate_admin_types::teams::{
    self as api, LimitForm, MAX_USER_FILE_BYTES, MemberList, OverrideForm, RemoveTeamForm, TeamForm,
    TeamLimit, TeamList, TeamStatus, UsersForm, UsersResult,
};
use tollgate_ratelimit::money::format_dollars;

use super::admin_client::post_json;
use super::forms::submit;
use super::output::{align, escape_query, fetch, parse_response, print_result, print_warning, show};
use super::terminal::report;
use crate::settings::{ImportUsersArgs, MembersArgs, OverrideArgs, RemoveTeamArgs, SetTeamArgs, TeamCommand};

pub(crate) fn run(command: &TeamCommand) -> ExitCode {
    match command {
        TeamCommand::List(query_args) => show(query_args, api::PATH, team_table),
        TeamCommand::Members(MembersArgs { team, query_args }) => {
            show(query_args, &format!("{}?team={}", api::MEMBERS_PATH, escape_query(team)), member_table)
        }
        TeamCommand::Set(args) => print_result(set(args)),
        TeamCommand::Override(OverrideArgs { team, limit, user, until, form, target }) => {
            let body = OverrideForm {
                team: team.clone(),
                user: user.clone(),
                limit: limit.clone(),
                until: until.clone(),
            };
            print_result(submit(target, form, api::OVERRIDE_PATH, &body))
        }
        TeamCommand::Import(args) => print_result(import(args)),
        TeamCommand::Remove(RemoveTeamArgs { team, form, target }) => {
            print_result(submit(target, form, api::REMOVE_PATH, &RemoveTeamForm { name: team.clone() }))
        }
    }
}

fn team_table(list: &TeamList) -> String {
    if list.teams.is_empty() {
        return "There are no teams. Create one with `tollgate team set NAME`.\n".to_owned();
    }
    let rows = list.teams.iter().map(|team| {
        let models = if team.models.is_empty() { "all".to_owned() } else { team.models.join(",") };
        let budget = team.budget.as_ref().map(describe_limit);
        let member_budget = team.member_budget.as_ref().map(describe_limit);
        json!([team.name, team.member_count, team.key_count, budget, member_budget, models])
    });
    align(&["team", "members", "keys", "budget", "per member", "models"], rows)
}

fn describe_limit(TeamLimit { limit, every, overrides, .. }: &TeamLimit) -> String {
    let period = every.as_ref().map_or_default(|every| format!("/{every}"));
    // The override for the whole team that applies now. One with an end takes precedence over one without.
    let in_force = overrides.iter().filter(|one| one.user.is_none()).max_by_key(|one| one.until_ms);
    let others = match (in_force, overrides.len()) {
        (Some(own), _) => {
            let end = own.until_ms.and_then(|ms| Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok());
            let until = end.map_or_default(|end| format!(" until {end}"));
            format!(" (now ${}{until})", format_dollars(own.limit))
        }
        (None, 0) => String::new(),
        (None, 1) => " (1 override)".to_owned(),
        (None, count) => format!(" ({count} overrides)"),
    };
    format!("${}{period}{others}", format_dollars(*limit))
}

fn member_table(list: &MemberList) -> String {
    if list.members.is_empty() {
        return "No user has a Consumer in this team.\n".to_owned();
    }
    let rows =
        list.members.iter().map(|member| json!([member.user, member.key_count, member.consumers.join(",")]));
    align(&["user", "keys", "consumers"], rows)
}

fn set(args: &SetTeamArgs) -> Result<String, String> {
    let SetTeamArgs { team, models, label, alias, budget, member_budget, every, form, target } = args;
    if every.is_some() && budget.is_none() && member_budget.is_none() {
        return Err("--every needs --budget or --member-budget".to_owned());
    }
    let list: TeamList = fetch(target, &format!("{}?team={}", api::PATH, escape_query(team.trim())))?;
    let TeamStatus { labels, model_aliases, .. } = list.teams.into_iter().next().unwrap_or_default();
    let limit = |limit: &String| LimitForm { limit: limit.clone(), every: every.clone() };
    let body = TeamForm {
        name: team.clone(),
        is_new: false,
        models: models.clone(),
        labels: updated(labels, label),
        model_aliases: updated(model_aliases, alias),
        budget: budget.as_ref().map(limit),
        member_budget: member_budget.as_ref().map(limit),
    };
    submit(target, form, api::PATH, &body)
}

/// Applies `changes` to `entries`. An empty value removes its entry. Returns `None` if there are no changes.
fn updated(
    mut entries: BTreeMap<String, String>,
    changes: &[(String, String)],
) -> Option<BTreeMap<String, String>> {
    if changes.is_empty() {
        return None;
    }
    entries.extend(changes.iter().cloned());
    entries.retain(|_, value| !value.is_empty());
    Some(entries)
}

fn import(
    ImportUsersArgs { file, team, keys, form, query_args }: &ImportUsersArgs,
) -> Result<String, String> {
    let csv_base64 = BASE64_STANDARD.encode(read_file(file)?);
    let body = UsersForm { csv_base64, team: team.clone(), creates_keys: *keys };
    if form.manifest {
        return submit(&query_args.target, form, api::USERS_PATH, &body);
    }

    let query = if form.dry_run { "?dry-run=true" } else { "" };
    let text = post_json(&query_args.target, &format!("{}{query}", api::USERS_PATH), &body)?;
    let UsersResult { form: result, users } = parse_response(&text)?;
    for warning in &result.change.warnings {
        print_warning(warning);
    }
    if form.dry_run {
        for sentence in result.change.effects.iter().flat_map(|effects| &effects.summary) {
            report(sentence);
        }
        report("This is a preview. Nothing was changed.");
    } else if !result.change.resources.is_empty() {
        report(&format!("To undo this, run `tollgate rollback --only {}`.", result.change.revision));
    }
    if query_args.json {
        return Ok(text);
    }
    let rows = users.iter().map(|user| {
        let key = if user.gets_key { Some(user.key.as_deref().unwrap_or("(new)")) } else { None };
        json!([user.line, user.user, user.team, user.action, key])
    });
    Ok(align(&["line", "user", "team", "action", "key"], rows))
}

/// Reads at most one byte more than the node accepts, which is enough for it to refuse the file.
fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(MAX_USER_FILE_BYTES as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    Ok(bytes)
}
