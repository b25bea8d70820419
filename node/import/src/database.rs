//! Parses the export of LiteLLM's database: one JSON object with the rows of each table of `proxy/schema.prisma`.
//!
//! A *template* is a string in the syntax of manifests, in which a literal `$` is written `$$`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::variables::{escape, map_strings};

/// The columns to drop, separated by spaces. They record history or belong to LiteLLM's own user interface, so they are
/// not settings of the gateway.
const IGNORED_COLUMNS: &str = "created_at created_by updated_at updated_by settings_updated_at last_active key_id \
    key_name total_spend \
    model_spend budget_reset_at budget_reset_count soft_budget_cooldown rotation_count last_rotation_at key_rotation_at \
    password password_reset_required last_breach_check_at spend_reset_window teams members user_alias alias name";
/// Limits and flags that LiteLLM keeps in the column `metadata`.
const IN_METADATA: [&str; 4] = ["model_rpm_limit", "model_tpm_limit", "team_member_budget_id", "scim_active"];
/// The max length of a row's label. At up to four bytes per character, this leaves room for a suffix within the 256
/// bytes that a Budget can match.
const MAX_LABEL_CHARS: usize = 60;

/// The columns of a row that are not empty. Strings are templates.
pub(super) type DatabaseRow = Map<String, Value>;

/// The rows of a table by their ID.
#[derive(Default)]
pub(super) struct Table {
    pub(super) rows: BTreeMap<String, DatabaseRow>,
    /// A unique, readable name for each row by its ID, for Consumers and the ledger.
    labels: BTreeMap<String, String>,
}

pub(super) struct Database {
    pub(super) keys: Table,
    pub(super) teams: Table,
    pub(super) users: Table,
    pub(super) organizations: Table,
    pub(super) budgets: Table,
    /// The ID is that of the team, a slash, and that of the user.
    pub(super) memberships: Table,
    pub(super) end_users: Table,
    /// The `aliases` of each row of `LiteLLM_ModelTable`, by the ID in a team's `model_id`.
    pub(super) team_aliases: BTreeMap<String, Value>,
    /// The names of the export's other top-level fields, which are reported as not imported.
    pub(super) unknown: Vec<String>,
}

/// Why the database export cannot be imported.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    #[error("the database export is not JSON (line {}, column {})", .0.line(), .0.column())]
    NotJson(#[from] serde_json::Error),
    #[error("the database export is not a JSON object")]
    NotAnObject,
    #[error("the database export: {name}: {source}")]
    Table { name: &'static str, source: TableError },
    #[error("the database export: {row}: its budget is not in the export")]
    UnknownBudget { row: String },
    #[error("the database export: {column}: expected a list")]
    NotAList { column: String },
}

/// What is wrong with one table of the export.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    #[error("expected this table (use the query in the manual)")]
    Missing,
    #[error("expected a list of rows")]
    NotRows,
    #[error("expected an ID in every row")]
    MissingId,
    #[error("expected each ID once")]
    DuplicateId,
}

impl Database {
    /// Parses the export. Every table that can restrict a key is required.
    pub(super) fn parse(text: &str) -> Result<Self, DatabaseError> {
        let export: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        let Value::Object(mut export) = map_strings(export, &escape) else {
            return Err(DatabaseError::NotAnObject);
        };
        let team_aliases = parse_team_aliases(export.remove("model_tables").unwrap_or_default())?;

        // Takes a table by its name, its ID columns, and the column with a readable name (empty if it has none).
        let mut table = |name: &'static str, id: &[&str], alias: &str| {
            let rows = export.remove(name).ok_or(TableError::Missing);
            rows.and_then(|rows| Table::parse(rows, id, alias))
                .map_err(|source| DatabaseError::Table { name, source })
        };
        Ok(Self {
            keys: table("keys", &["token"], "key_alias")?,
            teams: table("teams", &["team_id"], "team_alias")?,
            users: table("users", &["user_id"], "user_email")?,
            organizations: table("organizations", &["organization_id"], "organization_alias")?,
            budgets: table("budgets", &["budget_id"], "")?,
            memberships: table("memberships", &["team_id", "user_id"], "")?,
            end_users: table("end_users", &["user_id"], "")?,
            team_aliases,
            unknown: export.keys().cloned().collect(),
        })
    }
}

/// The aliases in the optional table `model_tables`, by the ID of their row.
fn parse_team_aliases(rows: Value) -> Result<BTreeMap<String, Value>, DatabaseError> {
    let rows: Option<Vec<DatabaseRow>> = serde_json::from_value(rows)
        .map_err(|_| DatabaseError::Table { name: "model_tables", source: TableError::NotRows })?;
    let mut aliases = BTreeMap::new();
    for mut row in rows.into_iter().flatten().map(normalize) {
        if let Some(id) = row.get("id").map(Value::to_string) {
            aliases.insert(id, row.remove("aliases").unwrap_or_default());
        }
    }
    Ok(aliases)
}

impl Table {
    /// Parses a table. The values of `id_columns` form a row's ID. `alias_column` has its readable name, and is empty
    /// for a table without one.
    fn parse(rows: Value, id_columns: &[&str], alias_column: &str) -> Result<Self, TableError> {
        // `json_agg` returns null for an empty table.
        let rows: Option<Vec<DatabaseRow>> = serde_json::from_value(rows).map_err(|_| TableError::NotRows)?;
        let mut table = Self::default();
        let mut aliases = BTreeMap::new();
        for mut row in rows.unwrap_or_default() {
            let id = id_columns.iter().map(|column| row.remove(*column)?.as_str().map(str::to_owned));
            let id = id.collect::<Option<Vec<_>>>().ok_or(TableError::MissingId)?.join("/");
            let alias = row.remove(alias_column).and_then(|alias| alias.as_str().map(str::to_owned));
            aliases.insert(id.clone(), alias.filter(|alias| !alias.trim().is_empty()));
            if table.rows.insert(id, normalize(row)).is_some() {
                return Err(TableError::DuplicateId);
            }
        }

        // Labels must be unique, so a repeated one gets a suffix: `a`, `a-2`, `a-3`.
        let mut taken = std::collections::BTreeSet::new();
        for (id, alias) in aliases {
            // A key without an alias is named by the start of its hash.
            let unnamed = if id_columns == ["token"] {
                format!("key-{}", id.chars().take(8).collect::<String>())
            } else {
                id.clone()
            };
            let base = label(&alias.unwrap_or(unnamed));
            let mut name = base.clone();
            let mut number = 1;
            while !taken.insert(name.clone()) {
                number += 1;
                name = format!("{base}-{number}");
            }
            table.labels.insert(id, name);
        }
        Ok(table)
    }

    /// The label of the row with this ID. An ID without a row gets a label made from the ID itself.
    pub(super) fn label(&self, id: &str) -> String {
        self.labels.get(id).cloned().unwrap_or_else(|| label(id))
    }
}

/// Makes a label of a text. It is shortened, and `*` is replaced so that a Budget does not read it as a pattern.
fn label(text: &str) -> String {
    let letters = text.chars().take(MAX_LABEL_CHARS);
    let label: String =
        letters.map(|letter| if letter == '*' || letter.is_control() { '_' } else { letter }).collect();
    if label.is_empty() { "_".to_owned() } else { label }
}

/// Normalizes a row: parses nested JSON, moves limits out of `metadata`, and drops empty and historical columns.
fn normalize(mut row: DatabaseRow) -> DatabaseRow {
    let empty = [Value::Null, false.into(), "".into(), json!([]), json!({})];
    for column in [
        "metadata",
        "model_max_budget",
        "budget_limits",
        "aliases",
        "config",
        "permissions",
        "router_settings",
    ] {
        // Some versions store JSON as a string inside the JSON column.
        if let Some(parsed) =
            row.get(column).and_then(Value::as_str).and_then(|text| serde_json::from_str(text).ok())
        {
            row.insert(column.to_owned(), parsed);
        }
    }

    let mut hoisted = DatabaseRow::new();
    if let Some(Value::Object(metadata)) = row.get_mut("metadata") {
        hoisted.extend(IN_METADATA.iter().filter_map(|name| metadata.remove_entry(*name)));
        metadata.retain(|_, value| !empty.contains(value));
    }
    // A user whom SCIM has deactivated counts as blocked.
    if hoisted.remove("scim_active").is_some_and(|active| active == false) {
        row.insert("blocked".to_owned(), true.into());
    }
    row.extend(hoisted);
    row.retain(|name, value| {
        !empty.contains(value) && !IGNORED_COLUMNS.split_whitespace().any(|record| record == name)
    });
    row
}
