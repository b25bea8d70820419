//! Configuration resources and changes to them: `/v1/resources`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_crds::{Problem, Severity};

use crate::effects::Effects;

/// The base path of the resource endpoints.
pub const PATH: &str = "/v1/resources";
pub const DIFF_PATH: &str = "/v1/diff";
pub const EXPORT_PATH: &str = "/v1/export";
/// The media type that `tollgate apply` sends: resources with their substituted variables and source locations.
pub const WRITTEN_MEDIA_TYPE: &str = "application/vnd.tollgate.written+json";

/// One page of the stored resources.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResourceList {
    pub revision: u64,
    pub resources: Vec<ResourceStatus>,
    /// The number of resources on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A stored resource and its problems.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResourceStatus {
    pub group: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub source: String,
    pub at: Location,
    pub revision: u64,
    /// `good`, `rejected`, or `rejected: the last good version serves`.
    pub status: String,
    pub problems: Vec<ConfigProblem>,
    /// The resource as it was written, without secrets.
    pub object: Value,
}

/// One page of the resources as a file that can be applied.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Export {
    /// YAML documents, each of which starts with `---`.
    pub manifests: String,
    /// The variables that the manifests need.
    pub variables: Vec<String>,
    /// The variables that stand for secrets. A cluster that has these secrets does not need them.
    pub secrets: Vec<String>,
    /// The number of resources that are left out, because files or Kubernetes define them.
    pub left_out: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The result of applying or deleting resources.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangeResult {
    pub revision: u64,
    pub dry_run: bool,
    pub resources: Vec<ResourceChange>,
    pub warnings: Vec<String>,
    /// In a dry run: what would happen to the buckets of the Budgets. Of more than ten, only the exhausted ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<BudgetEffect>,
    /// In a dry run that would change something: what callers would notice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effects: Option<Effects>,
    /// In a comparison with `diff`: the nodes' files that would lose resources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaced_files: Vec<String>,
    /// In a rollback: the changes that only a file or Kubernetes can make.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub manual_steps: Vec<ManualStep>,
}

/// What a change has done to one resource.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResourceChange {
    pub resource: String,
    /// `created`, `changed`, `unchanged` or `deleted`.
    pub action: String,
    /// In a dry run, a rollback and the history: the values that differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldChange>,
}

/// A value that was added, changed or removed. A secret is shown as `(hidden)`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FieldChange {
    /// Such as `spec.limit`, or `${NAME}` for the value of a variable.
    pub path: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// A part of a rollback that the resource's owner has to make.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ManualStep {
    pub resource: String,
    /// Such as `the file tollgate.yaml`, or `Kubernetes`.
    pub owner: String,
    /// The old manifest as YAML, without secrets. Null if the resource should be deleted.
    pub manifest: Option<String>,
}

/// Amounts are in the budget's unit, and costs in nano-USD.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetEffect {
    pub budget: String,
    /// The name of its unit.
    pub counts: String,
    /// Whether it only counts, and never refuses.
    pub is_shadow: bool,
    /// Null for a new budget.
    pub limit_before: Option<u64>,
    pub limit: u64,
    /// The number of its buckets that are in use.
    pub buckets: usize,
    /// How many of them would have nothing left.
    pub exhausted: usize,
    /// The ten that would have the least left.
    pub fullest: Vec<BucketEffect>,
}

/// What a change to a Budget would do to one of its buckets.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BucketEffect {
    pub r#for: String,
    pub spent: u64,
    /// With grants and overrides.
    pub allowed_before: u64,
    pub allowed: u64,
}

/// A problem in a resource.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfigProblem {
    pub resource: String,
    pub field: String,
    pub value: String,
    pub expected: String,
    /// `rejected` or `not honoured`.
    pub severity: String,
    pub at: Option<Location>,
}

/// A line of a configuration file.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Location {
    pub file: String,
    pub line: usize,
}

impl From<&Problem> for ConfigProblem {
    fn from(problem: &Problem) -> Self {
        let Problem { resource, field, value, expected, kind: _, severity, location: at } = problem.clone();
        let severity = match severity {
            Severity::Rejected => "rejected",
            Severity::Ignored => "not honoured",
        };
        let at = at.map(|at| Location { file: at.file, line: at.line });
        Self { resource, field, value, expected, severity: severity.to_owned(), at }
    }
}

/// Matches a kind case-insensitively, in singular or plural: `budgets` matches `Budget`.
pub fn is_kind(requested: &str, kind: &str) -> bool {
    let requested = requested.to_ascii_lowercase();
    let kind = kind.to_ascii_lowercase();
    let plural = kind.strip_suffix('y').map_or_else(|| format!("{kind}s"), |stem| format!("{stem}ies"));
    requested == kind || requested == plural
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_match_in_any_case_and_in_plural() {
        #[rustfmt::skip]
        let rows = [
            ("budget",                "Budget",                true),
            ("Budgets",               "Budget",                true),
            ("backendsecuritypolicies", "BackendSecurityPolicy", true),
            ("budge",                 "Budget",                false),
            ("",                      "Budget",                false),
        ];
        for (requested, kind, want) in rows {
            assert_eq!(is_kind(requested, kind), want, "{requested}");
        }
    }
}
