//! Imports LiteLLM's database: its API keys (*virtual keys*) become Consumers, and all limits become Budgets.
//!
//! In LiteLLM, a key must also pass the checks of its *owners*: its team, user and organization
//! (`proxy/auth/auth_checks.py`, `common_checks`). So each row yields Budgets for its limits, and a [`Grant`] for
//! everything else that it allows, such as models. The owners are converted first. Each key's Consumer then gets the
//! intersection of its own grant and those of its owners.
//!
//! A row's `budget_id` may name a row of LiteLLM's budget table, its *linked budget*, which has further limits.
//! [`Fields`] holds the unread columns of a row: reading one removes it, and `finish` reports the rest as not imported.
//! A [`Scope`] says which requests a Budget matches. `Table::label` gives a row's readable name.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Import;
use super::access::{Allowed, Models};
use super::aliases::{Aliases, Holder};
use super::database::{Database, DatabaseError, DatabaseRow, Table};
use super::fields::{Fields, texts};
use super::limits::{self, Scope, count};
use super::report::Kind;
use super::restrictions::{Grant, KeyLimits, check_key, limited_to};
use super::settings::KeyPolicy;
use super::teams;

/// The Consumer label of keys that have a user and no team. By default, only they count toward the user's spending
/// limit.
const PERSONAL_LABEL: &str = "litellm-key";
const PERSONAL_VALUE: &str = "personal";

/// If a key has one of these columns, its value replaces that of the key's linked budget
/// (`LiteLLM_VerificationTokenView` in `types/proxy/auth/user_api_key_auth.py`).
const REPLACED_BY_KEYS: [&str; 5] = ["max_budget", "rpm_limit", "tpm_limit", "tpd_limit", "model_max_budget"];

/// The IDs of the rows that a key belongs to.
struct Owners<'a> {
    team: Option<&'a str>,
    user: Option<&'a str>,
    own_organization: Option<&'a str>,
    team_organization: Option<&'a str>,
}

/// Identifies the row that a grant comes from.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GrantSource {
    table: &'static str,
    id: String,
}

/// Converts the rows of one export.
struct Converter<'i, 'a> {
    import: &'i mut Import<'a>,
    database: &'i Database,
    models: &'i Models,
    /// The grants of teams, users, organizations and memberships.
    grants: BTreeMap<GrantSource, Grant>,
    /// The `spec` of each Team, by the ID of its row.
    team_specs: BTreeMap<String, Value>,
    /// Whether any end user has a Budget. If so, every Consumer is allowed to name end users in its requests.
    has_end_user_limits: bool,
}

/// Writes a Consumer for each key, and the Budgets of all rows. Budgets that match no imported key are removed again.
pub(super) fn write(
    import: &mut Import<'_>,
    database: &Database,
    models: &Models,
    policy: &KeyPolicy,
) -> Result<(), DatabaseError> {
    for name in &database.unknown {
        import.report.dropped(name, "This part of the database export is not imported");
    }
    let mut converter = Converter {
        import,
        database,
        models,
        grants: BTreeMap::new(),
        team_specs: BTreeMap::new(),
        has_end_user_limits: false,
    };
    converter.write_owners(policy)?;
    converter.write_teams();
    converter.write_end_users()?;
    // The master key is not a virtual key, so its row is skipped.
    for (hash, row) in database.keys.rows.iter().filter(|(hash, _)| policy.master_hash.as_ref() != Some(hash))
    {
        converter.write_key(hash, row, policy)?;
    }
    for name in import.manifests.remove_unmatched_budgets() {
        import.report.dropped(format!("Budget {name}"), "No imported key is subject to this limit");
    }
    Ok(())
}

impl<'a> Converter<'_, 'a> {
    /// Wraps a row for reading. The report names it `table[label]`.
    fn fields(&self, table: &str, label: &str, row: &DatabaseRow) -> Fields<'a> {
        Fields::new(format!("{table}[{label}]"), row.clone().into(), self.import.variables)
    }

    /// Writes the Budgets of all organizations, teams and users, and remembers their grants.
    fn write_owners(&mut self, policy: &KeyPolicy) -> Result<(), DatabaseError> {
        let Database { teams, users, organizations, .. } = self.database;
        // `dimension` is the field of a Budget's `match` that selects such an owner.
        for (table, rows, dimension) in [
            ("organizations", organizations, "organization"),
            ("teams", teams, "team"),
            ("users", users, "user"),
        ] {
            for (id, row) in &rows.rows {
                let label = rows.label(id);
                let mut fields = self.fields(table, &label, row);
                let scope = Scope::new(format!("{dimension}-{label}"), &json!({dimension: label}));
                // These columns are read from the original row elsewhere. Taking them keeps them out of the report.
                for link in ["organization_id", "team_id", "team_member_budget_id", "model_id"] {
                    fields.take(link);
                }
                if table == "users" && !policy.applies_user_budget_to_teams {
                    self.write_personal_spending_limit(&mut fields, &scope);
                }
                // This role can read the admin API, but cannot call models (`proxy/auth/route_checks.py`).
                let is_viewer = fields.peek("user_role").is_some_and(|role| role == "proxy_admin_viewer");
                // This is the ordinary role, so it needs no mention in the report.
                if fields.peek("user_role").is_some_and(|role| role == "internal_user") {
                    fields.take("user_role");
                }
                let mut grant = self.write_row(fields, scope, &[])?;
                grant.is_blocked |= is_viewer;
                self.grants.insert(GrantSource { table, id: id.clone() }, grant);
            }
        }
        Ok(())
    }

    /// Writes a user's spending limit so that it covers only their keys without a team, as is LiteLLM's default. This
    /// consumes the columns, so `write_row` does not write the limit again.
    fn write_personal_spending_limit(&mut self, user: &mut Fields<'a>, scope: &Scope) {
        let mut personal = Scope { spent: user.number("spend").unwrap_or(0.0), ..scope.clone() };
        personal.spec["match"]["labels"] = json!({PERSONAL_LABEL: PERSONAL_VALUE});
        if let Some(usd) = user.number("max_budget") {
            limits::write_cost(self.import, &personal, usd, user);
        }
    }

    /// Writes a Team for each team, from the grants that `write_owners` has remembered.
    fn write_teams(&mut self) {
        let Database { teams, team_aliases, .. } = self.database;
        for (id, row) in &teams.rows {
            // A team's `model_id` names its row of model aliases.
            let of_team = row.get("model_id").and_then(|id| team_aliases.get(&id.to_string()));
            let aliases = Aliases::new(of_team.unwrap_or(&Value::Null), &Value::Null);
            let grant = &self.grants[&GrantSource { table: "teams", id: id.clone() }];
            if let Some(spec) = teams::write(self.import, &teams.label(id), grant, &aliases) {
                self.team_specs.insert(id.clone(), spec);
            }
        }
    }

    /// Writes the Budgets of a user within a team, once per pair, and returns the grant.
    fn member_grant(&mut self, team: &str, user: &str) -> Result<Grant, DatabaseError> {
        let Database { teams, users, memberships, .. } = self.database;
        let id = format!("{team}/{user}");
        if let Some(grant) = self.grants.get(&GrantSource { table: "memberships", id: id.clone() }) {
            return Ok(grant.clone());
        }
        let mut row = memberships.rows.get(&id).cloned().unwrap_or_default();
        let ignored_columns = self.apply_member_default(team, &mut row);

        let team = teams.label(team);
        let user = users.label(user);
        let fields = self.fields("memberships", &format!("{team}/{user}"), &row);
        let grant = self.write_row(
            fields,
            Scope::new(format!("member-{team}-{user}"), &json!({"team": team, "user": user})),
            ignored_columns,
        )?;
        self.grants.insert(GrantSource { table: "memberships", id }, grant.clone());
        Ok(grant)
    }

    /// Applies the team's default budget for members to a `membership` row, and returns the columns of the linked
    /// budget that must have no effect. As in LiteLLM's `resolve_effective_team_member_budget`:
    ///
    /// - A membership without its own linked budget links to the default.
    /// - A membership whose own budget has no `max_budget` takes that from the default.
    /// - In the default, a `max_budget` of 0 means no limit.
    fn apply_member_default(&self, team: &str, membership: &mut DatabaseRow) -> &'static [&'static str] {
        let team = self.database.teams.rows.get(team);
        let Some(default_id) = team.and_then(|team| team.get("team_member_budget_id")) else { return &[] };
        let budget = |id: &Value| self.database.budgets.rows.get(id.as_str()?);
        let limiting_default = budget(default_id).filter(|row| self.has_spending_limit(row));

        let Some(own_id) = membership.get("budget_id") else {
            membership.insert("budget_id".to_owned(), default_id.clone());
            return if limiting_default.is_some() { &[] } else { &["max_budget"] };
        };
        if let Some(own) = budget(own_id)
            && let Some(default) = limiting_default
            && !own.contains_key("max_budget")
        {
            // The limit comes from the default. The duration comes from the member's own budget, if that has one.
            for column in ["max_budget", "budget_duration"] {
                if let Some(value) = own.get(column).or(default.get(column)) {
                    membership.insert(column.to_owned(), value.clone());
                }
            }
        }
        &[]
    }

    fn has_spending_limit(&self, budget: &DatabaseRow) -> bool {
        // The row is wrapped only to parse a number, so it needs no name.
        self.fields("", "", budget).number("max_budget").is_some_and(|usd| usd > 0.0)
    }

    /// Writes the Budgets of end users, the people on whose behalf a key is used. A blocked one gets a limit of 0
    /// requests.
    fn write_end_users(&mut self) -> Result<(), DatabaseError> {
        let budgets_before = self.import.manifests.of_kind("Budget").count();
        for (id, row) in self.database.end_users.rows.iter().filter(|(id, _)| !id.is_empty()) {
            let fields = self.fields("end_users", id, row);
            let path = fields.path.clone();
            let scope = Scope::new(format!("end-user-{id}"), &json!({"endUser": id}));
            let grant = self.write_row(fields, scope.clone(), &[])?;
            if grant.is_blocked {
                limits::write(
                    self.import,
                    &scope,
                    "blocked",
                    json!({"unit": "requests", "limit": 0, "window": {"lifetime": true}}),
                );
            } else if grant.models != Allowed::all() || grant.at_once.is_some() {
                self.import.report.add(
                    Kind::Unenforced,
                    path,
                    "An end user cannot have a model list or a concurrency limit",
                );
            }
        }
        self.has_end_user_limits = self.import.manifests.of_kind("Budget").count() > budgets_before;
        Ok(())
    }

    /// Writes the Budgets of a row and of its linked budget, reports the unread columns, and returns the row's grant.
    /// `ignored` lists the columns of the linked budget that must have no effect.
    fn write_row(
        &mut self,
        mut row: Fields<'a>,
        mut scope: Scope,
        ignored: &[&str],
    ) -> Result<Grant, DatabaseError> {
        scope.spent = row.number("spend").unwrap_or(0.0);
        let linked = self.linked_budget(&mut row, ignored)?;

        // Parsing has removed the columns that are false, so any value of `blocked` blocks.
        let mut grant = Grant {
            is_blocked: row.take("blocked").is_some(),
            models: Allowed::all(),
            at_once: None,
            labels: Vec::new(),
        };
        for mut fields in [Some(row), linked].into_iter().flatten() {
            limits::write_all(self.import, &scope, &mut fields, self.models);
            fields.take("budget_duration"); // It has no effect without `max_budget`.
            self.restrict_models(&mut grant, &mut fields)?;
            self.restrict_concurrency(&mut grant, &mut fields, &scope);
            let mut metadata = fields.child("metadata");
            grant.labels.extend(super::guardrails::labels(self.import, &mut metadata));
            metadata.finish(&mut self.import.report);
            fields.finish(&mut self.import.report);
        }
        Ok(grant)
    }

    /// The columns of the budget that `row` links to, without the `ignored` ones.
    fn linked_budget(
        &self,
        row: &mut Fields<'a>,
        ignored: &[&str],
    ) -> Result<Option<Fields<'a>>, DatabaseError> {
        let Some(id) = row.text("budget_id") else { return Ok(None) };
        let Some(mut budget) = self.database.budgets.rows.get(&id).cloned() else {
            return Err(DatabaseError::UnknownBudget { row: row.path.clone() });
        };
        budget.retain(|column, _| !ignored.contains(&column.as_str()));
        Ok(Some(Fields::new(row.path_of("budget"), budget.into(), self.import.variables)))
    }

    /// Narrows a grant to the model lists in `fields`.
    fn restrict_models(&mut self, grant: &mut Grant, fields: &mut Fields<'_>) -> Result<(), DatabaseError> {
        for column in ["models", "allowed_models"] {
            let Some(list) = fields.take(column) else { continue };
            let list = if list.is_array() { texts(&list) } else { None };
            let list = list.ok_or_else(|| DatabaseError::NotAList { column: fields.path_of(column) })?;
            let allowed = self.models.allowed(&list);
            if self.models.is_narrowed(&list, &allowed) {
                let reason = "A wildcard in an access group is not allowed, because it covers models \
                                  outside the group";
                self.import.report.changed(fields.path_of(column), reason);
            }
            grant.models = Allowed::intersect(&[&grant.models, &allowed]);
        }
        Ok(())
    }

    /// Lowers a grant's concurrency limit to the one in `fields`.
    fn restrict_concurrency(&mut self, grant: &mut Grant, fields: &mut Fields<'_>, scope: &Scope) {
        let Some(limit) = fields.number("max_parallel_requests").map(count) else { return };
        grant.at_once = Some(grant.at_once.map_or(limit, |other| other.min(limit)));
        // Tollgate limits concurrency only per key, and not for a team or another owner as a whole.
        let is_owner = scope.spec["match"]["consumer"].is_null();
        if is_owner {
            let path = fields.path_of("max_parallel_requests");
            self.import.report.add(
                Kind::Unenforced,
                path,
                "This limit applies to each key, not to their sum",
            );
        }
    }

    /// The grants of a key's owners. `None` if a team or an organization is not in the export. Each has a `Holder`,
    /// because LiteLLM checks aliases differently against the model lists of different kinds of owner.
    fn grants_of(&self, owners: &Owners<'_>) -> Option<Vec<(Holder, Grant)>> {
        let find = |table: &'static str, id: &str| {
            self.grants.get(&GrantSource { table, id: id.to_owned() }).cloned()
        };
        let mut grants = Vec::new();
        if let Some(team) = owners.team {
            grants.push((Holder::Other, find("teams", team)?));
        }
        // A key may name a user that has no row.
        if let Some(user) = owners.user
            && let Some(mut grant) = find("users", user)
        {
            // A user's model list applies only to keys without a team.
            if owners.team.is_some() {
                grant.models = Allowed::all();
            }
            grants.push((Holder::Other, grant));
        }
        for organization in [owners.own_organization, owners.team_organization].into_iter().flatten() {
            grants.push((Holder::Organization, find("organizations", organization)?));
        }
        Some(grants)
    }

    /// Reads the aliases of a key and its team, and reports those that cannot be imported.
    fn aliases(&mut self, team: Option<&str>, key: &mut Fields<'_>) -> Aliases {
        let Database { teams, team_aliases, .. } = self.database;
        let id = team.and_then(|team| teams.rows.get(team)?.get("model_id"));
        let of_team = id.and_then(|id| team_aliases.get(&id.to_string()));
        let is_missing_from_export = id.is_some() && of_team.is_none();
        if is_missing_from_export && let Some(team) = team {
            let reason =
                "The team's model aliases need `model_tables` in the export (use the query in the manual)";
            self.import.report.dropped(format!("teams[{}].model_id", teams.label(team)), reason);
        }
        let aliases = Aliases::new(of_team.unwrap_or(&Value::Null), &key.take("aliases").unwrap_or_default());
        if aliases.is_incomplete {
            let reason = "Only 128 aliases of a key and of its team are imported, and none with a wildcard";
            self.import.report.changed(key.path_of("aliases"), reason);
        }
        aliases
    }

    /// Writes a key's Consumer and Budgets, or reports why the key is left out.
    fn write_key(&mut self, hash: &str, row: &DatabaseRow, policy: &KeyPolicy) -> Result<(), DatabaseError> {
        let Database { keys, teams, users, organizations, .. } = self.database;
        let mut fields = self.fields("keys", &keys.label(hash), row);
        let path = fields.path.clone();
        let team = fields.text("team_id");
        let user = fields.text("user_id");
        let team_organization = team
            .as_ref()
            .and_then(|team| teams.rows.get(team)?.get("organization_id")?.as_str().map(str::to_owned));
        let own_organization = fields.text("organization_id");

        // Check the key itself, and collect the grants of its owners.
        let KeyLimits { not_after, addresses } =
            match check_key(self.import, hash, &mut fields, team.as_deref()) {
                Ok(limits) => limits,
                Err(reason) => {
                    self.import.report.add(Kind::LeftOut, path, &reason.to_string());
                    return Ok(());
                }
            };
        let owners = Owners {
            team: team.as_deref(),
            user: user.as_deref(),
            own_organization: own_organization.as_deref(),
            team_organization: team_organization.as_deref(),
        };
        let Some(mut grants) = self.grants_of(&owners) else {
            self.import.report.add(Kind::LeftOut, path, "Its team or organization is not in the export");
            return Ok(());
        };
        let aliases = self.aliases(team.as_deref(), &mut fields);
        if let (Some(team), Some(user)) = (&team, &user) {
            grants.push((Holder::Member, self.member_grant(team, user)?));
        }

        // Write the key's own Budgets, and add its own grant.
        let name = self.import.manifests.name("Consumer", &keys.label(hash));
        let overridden_columns: Vec<_> =
            REPLACED_BY_KEYS.into_iter().filter(|column| row.contains_key(*column)).collect();
        let scope = Scope::new(format!("key-{name}"), &json!({"consumer": name}));
        grants.push((Holder::Other, self.write_row(fields, scope, &overridden_columns)?));
        // Keep the aliases that LiteLLM would allow for this key, and make the grants' model lists allow exactly those.
        let aliases = aliases.resolve(&mut grants);
        let grants: Vec<Grant> = grants.into_iter().map(|(_, grant)| grant).collect();
        // Intersect the grants into the Consumer's `limitedTo`. This fails if the key is blocked or has no model left.
        let limited_to = match limited_to(self.import, &grants, &path, policy) {
            Ok(limited_to) => limited_to,
            Err(reason) => {
                self.import.report.add(Kind::LeftOut, path, &reason.to_string());
                return Ok(());
            }
        };

        // Write the Consumer, without the settings that its Team already has.
        let label = |table: &Table, id: Option<&String>| id.map(|id| table.label(id));
        let mut spec = json!({
            "organization": label(organizations, own_organization.as_ref().or(team_organization.as_ref())),
            "team": label(teams, team.as_ref()),
            "user": label(users, user.as_ref()),
            "labels": {PERSONAL_LABEL: (team.is_none() && user.is_some()).then_some(PERSONAL_VALUE)},
            "trustedForEndUsers": self.has_end_user_limits.then_some(true),
            "modelAliases": aliases,
            "limitedTo": limited_to,
            "apiKeys": [{
                "name": "litellm",
                "hash": format!("sha256:{hash}"),
                "notAfter": not_after,
                "limitedTo": {"addresses": addresses},
            }],
        });
        for label in grants.iter().flat_map(|grant| &grant.labels) {
            spec["labels"][label] = "enabled".into();
        }
        if let Some(team_spec) = team.and_then(|team| self.team_specs.get(&team)) {
            teams::remove_repeated(&mut spec, team_spec);
        }
        self.import.manifests.push(json!({"kind": "Consumer", "metadata": {"name": name}, "spec": spec}));
        Ok(())
    }
}
