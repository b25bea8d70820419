//! Creates the personal Consumers of many users, and their first keys, from a CSV file.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::teams::{ImportedUser, MAX_USER_FILE_BYTES, UsersForm, UsersResult};
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::ResourceMap;
use tollgate_config::people::People;
use tollgate_crds::{Consumer, Snapshot};
use tollgate_identity::{person, secret};

use super::user_file::{self, BadRow, FileError, UserRow};
use crate::admin_request::{AdminRequest, RequestBody};
use crate::forms::{self, Written};
use crate::names::{self, Kind, KnownNames};
use crate::reply::{JSON, Json, JsonResult};
use crate::{keys, revocation};

/// Leaves room for the base64 of the largest file.
const MAX_BODY_BYTES: usize = MAX_USER_FILE_BYTES * 3 / 2;
const KEY_NAME: &str = "imported";
/// The number of names in a warning.
const MAX_NAMED: usize = 10;

/// Turns rows into Consumers.
struct Importer<'a> {
    resources: &'a ResourceMap,
    snapshot: &'a Snapshot,
    people: &'a People,
    /// The Consumers of each user, by the user's name in lower case.
    by_user: BTreeMap<String, Vec<&'a Consumer>>,
    /// The team of the rows that name none.
    default_team: Option<&'a str>,
    creates_keys: bool,
}

/// What an import does, apart from the resources that it writes.
#[derive(Default)]
struct Outcome {
    users: Vec<ImportedUser>,
    /// The teams that no Consumer or policy had.
    new_teams: BTreeSet<String>,
    /// The warnings about names that were read in another spelling.
    spelling_warnings: BTreeSet<String>,
    /// The users' other Consumers that are not in their team.
    left_behind: BTreeSet<String>,
}

/// Handles `/v1/teams/users`. Importing a file again changes nothing.
pub(crate) async fn import_users(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<UsersResult> {
    let form = read_form(body).await?;
    let bytes = BASE64_STANDARD.decode(&form.csv_base64);
    let bytes = bytes.map_err(|error| ApiError::bad_request(format!("csv_base64: {error}")))?;
    let file = user_file::read(&bytes).map_err(|error| refused(&error))?;
    let default_team = form.team.as_deref().filter(|team| !team.trim().is_empty()).map(names::team);
    let default_team =
        default_team.transpose().map_err(|error| ApiError::bad_request(format!("team: {error}")))?;

    // `write` runs again after a conflict. This keeps the outcome of its last run.
    let last = Mutex::new(Outcome::default());
    let write = |resources: &ResourceMap, snapshot: &Snapshot| {
        let importer = Importer {
            resources,
            snapshot,
            people: &admin.gateway.config.latest().people,
            by_user: consumers_by_user(snapshot),
            default_team: default_team.as_deref(),
            creates_keys: form.creates_keys,
        };
        let (written, outcome) = importer.import(&file.rows)?;
        *last.lock() = outcome;
        Ok(written)
    };
    let Json(mut result) = forms::submit(&admin, uri.query(), &operator, &write).await?;
    let Outcome { mut users, new_teams, spelling_warnings, left_behind } = last.into_inner();

    result.change.warnings.extend(file.warnings);
    result.change.warnings.extend(spelling_warnings.into_iter().take(MAX_NAMED));
    result.change.warnings.extend(warning_about(&new_teams, "new teams without a Team resource"));
    result
        .change
        .warnings
        .extend(warning_about(&left_behind, "other Consumers of these users stay in another team"));
    if result.change.dry_run {
        // The generated keys were not stored, so they are not shown.
        for user in &mut users {
            user.key = None;
        }
    } else {
        // Waiting for the other nodes makes the new keys work on all of them at once.
        revocation::confirm(&admin, result.change.revision).await;
    }
    Ok(Json(UsersResult { form: result, users }))
}

async fn read_form(body: RequestBody) -> Result<UsersForm, ApiError> {
    // Prevents CSRF: browsers cannot send this content type cross-origin without a preflight.
    if body.media_type != JSON {
        let reason = format!("expected the content type {JSON}, got `{}`", body.media_type);
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }
    let bytes = body.bytes(MAX_BODY_BYTES).await;
    let bytes = bytes.map_err(|reason| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, reason))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| ApiError::bad_request(format!("invalid request body: {error}")))
}

fn warning_about(names: &BTreeSet<String>, what: &str) -> Option<String> {
    if names.is_empty() {
        return None;
    }
    let first: Vec<_> = names.iter().take(MAX_NAMED).map(String::as_str).collect();
    Some(format!("{what} ({}): {}", names.len(), first.join(", ")))
}

fn consumers_by_user(snapshot: &Snapshot) -> BTreeMap<String, Vec<&Consumer>> {
    let mut by_user: BTreeMap<_, Vec<&Consumer>> = BTreeMap::new();
    for consumer in snapshot.consumers.all().filter(|consumer| !consumer.is_tenant) {
        if let Some(user) = &consumer.user {
            by_user.entry(user.to_lowercase()).or_default().push(consumer);
        }
    }
    by_user
}

fn refused(error: &FileError) -> ApiError {
    ApiError::unprocessable(format!("nothing was changed: {error}"))
}

impl Importer<'_> {
    fn consumers_of(&self, user: &str) -> &[&Consumer] {
        self.by_user.get(&user.to_lowercase()).map_or(&[], Vec::as_slice)
    }

    fn import(&self, rows: &[UserRow]) -> Result<(Written, Outcome), ApiError> {
        let mut written = Written::default();
        let mut outcome = Outcome::default();
        let mut bad_rows = Vec::new();
        for row in &self.resolve_names(rows, &mut outcome, &mut bad_rows) {
            match self.import_user(row) {
                Ok((user, manifest)) => {
                    let others =
                        self.consumers_of(&row.user).iter().filter(|one| one.full_name != user.consumer);
                    let elsewhere = others.filter(|one| one.team != user.team);
                    outcome.left_behind.extend(elsewhere.map(|one| one.full_name.clone()));
                    outcome.users.push(user);
                    written.apply.extend(manifest);
                }
                Err(bad) => bad_rows.push(bad),
            }
        }
        if bad_rows.is_empty() { Ok((written, outcome)) } else { Err(refused(&FileError::Rows(bad_rows))) }
    }

    /// Returns the rows with the spellings to use, and with the default team. Of the rows that then have the same user,
    /// only the first is kept.
    fn resolve_names(
        &self,
        rows: &[UserRow],
        outcome: &mut Outcome,
        bad_rows: &mut Vec<BadRow>,
    ) -> Vec<UserRow> {
        let mut teams = KnownNames::new(self.snapshot, Kind::Team);
        let mut users = KnownNames::new(self.snapshot, Kind::User);
        let mut resolved: Vec<UserRow> = Vec::new();
        let mut positions: BTreeMap<String, usize> = BTreeMap::new();
        for row in rows {
            let user = users.resolve(&row.user);
            outcome.spelling_warnings.extend(user.spelling_warning());
            let team = row.team.as_deref().or(self.default_team).map(|typed| teams.resolve(typed));
            if let Some(team) = &team {
                outcome.spelling_warnings.extend(team.spelling_warning());
                if !team.is_known {
                    outcome.new_teams.insert(team.name.clone());
                }
            }

            let row = UserRow { line: row.line, user: user.name, team: team.map(|team| team.name) };
            if let Some(&position) = positions.get(&row.user) {
                bad_rows.extend(row.contradicts(&resolved[position]));
                continue;
            }
            positions.insert(row.user.clone(), resolved.len());
            resolved.push(row);
        }
        resolved
    }

    /// Returns what happens to a user, and their Consumer if it changes. Without a `team`, an existing user stays in
    /// theirs.
    fn import_user(
        &self,
        UserRow { line, user, team }: &UserRow,
    ) -> Result<(ImportedUser, Option<Value>), BadRow> {
        let bad = |reason: String| BadRow { line: *line, reason };
        if self.people.check_user(user).is_err() {
            return Err(bad(format!("{user} is offboarded")));
        }
        let resource_name = keys::personal_consumer(user, self.snapshot);
        let consumer = resource_name.to_string();
        let name = resource_name.name;
        let stored = self.resources.get(&forms::key("Consumer", person::NAMESPACE, &name));
        let existing = self.snapshot.consumers.by_name(&consumer);
        if stored.is_some() && existing.is_none_or(|existing| existing.user.as_ref() != Some(user)) {
            return Err(bad(format!("the Consumer {consumer} is invalid, or its user is not {user}")));
        }

        let old_team = existing.and_then(|existing| existing.team.as_deref());
        let team = team.as_deref().or(old_team);
        let action = match existing {
            None => "created",
            Some(_) if team != old_team => "moved",
            Some(_) => "unchanged",
        };
        // A user who has a key in another Consumer gets none, because it would lack that Consumer's limits.
        let has_key =
            self.consumers_of(user).iter().any(|one| self.snapshot.consumers.keys_of(one).next().is_some());
        let gets_key = self.creates_keys && !has_key;
        let mut imported = ImportedUser {
            line: *line,
            user: user.clone(),
            team: team.map(str::to_owned),
            consumer: consumer.clone(),
            action: action.to_owned(),
            gets_key,
            key: None,
        };
        if action == "unchanged" && !gets_key {
            return Ok((imported, None));
        }

        let mut manifest = match stored {
            None => ConsumerManifest::new(person::NAMESPACE, &name),
            Some(stored) if !forms::is_editable(stored) => {
                let source = forms::source_name(stored);
                return Err(bad(format!("the Consumer {consumer} comes from {source}, so change it there")));
            }
            Some(stored) => {
                let manifest = stored.written.as_deref().and_then(ConsumerManifest::read);
                manifest.ok_or_else(|| bad(format!("the Consumer {consumer} is invalid")))?
            }
        };
        manifest.object["spec"]["user"] = json!(user);
        if let Some(team) = team {
            manifest.object["spec"]["team"] = json!(team);
        }
        if gets_key {
            imported.key = Some(add_key(&mut manifest));
        }
        Ok((imported, manifest.into_source().to_raw_json()))
    }
}

/// Adds a new key, and returns its secret.
fn add_key(manifest: &mut ConsumerManifest) -> String {
    let (key, hash) = secret::generate(secret::KEY_PREFIX);
    // The Consumer has no usable key, but it may have a revoked one of this name.
    manifest.keys.retain(|old| old["name"] != KEY_NAME);
    manifest.keys.push(json!({"name": KEY_NAME, "hash": hash}));
    manifest.created.insert(KEY_NAME.to_owned());
    key
}
