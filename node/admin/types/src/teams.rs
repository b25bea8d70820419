//! Teams, their members and their budgets: `/v1/teams`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::forms::FormResult;

pub const PATH: &str = "/v1/teams";
pub const MEMBERS_PATH: &str = "/v1/teams/members";
pub const OVERRIDE_PATH: &str = "/v1/teams/override";
pub const REMOVE_PATH: &str = "/v1/teams/remove";
pub const USERS_PATH: &str = "/v1/teams/users";

/// The largest CSV file of users.
pub const MAX_USER_FILE_BYTES: usize = 4 << 20;

/// One page of the teams.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamList {
    pub teams: Vec<TeamStatus>,
    /// The number of teams on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A team that has a Team resource or a Consumer.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamStatus {
    pub name: String,
    /// Null if the team has no Team resource.
    pub resource: Option<TeamResource>,
    /// The patterns of the allowed models. If empty, all are allowed.
    pub models: Vec<String>,
    pub labels: BTreeMap<String, String>,
    pub model_aliases: BTreeMap<String, String>,
    /// The number of users who have a Consumer in the team.
    pub member_count: usize,
    pub key_count: usize,
    /// The cost limit of the whole team, if it was set with `POST /v1/teams`.
    pub budget: Option<TeamLimit>,
    /// The cost limit of each member, if it was set with `POST /v1/teams`.
    pub member_budget: Option<TeamLimit>,
}

/// The Team resource of a team.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamResource {
    pub namespace: String,
    pub name: String,
    /// `api`, `files` or `kubernetes`.
    pub source: String,
    pub is_editable: bool,
    /// Whether the resource is invalid, so that the team's requests are refused.
    pub is_invalid: bool,
}

/// A cost Budget of a team.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamLimit {
    /// The name in `/v1/budgets`.
    pub name: String,
    /// In nano-USD.
    pub limit: u64,
    /// The calendar period. Null for another kind of window.
    pub every: Option<String>,
    /// `api`, `files` or `kubernetes`.
    pub source: String,
    pub is_editable: bool,
    /// The overrides that have not ended.
    pub overrides: Vec<LimitOverride>,
}

/// Another limit for the team or for one member.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitOverride {
    /// Null for the whole team.
    pub user: Option<String>,
    /// In nano-USD.
    pub limit: u64,
    /// When the override ends, in Unix milliseconds, or null if never.
    pub until_ms: Option<u64>,
}

/// One page of a team's members.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MemberList {
    pub members: Vec<TeamMember>,
    /// The number of members on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A user who has a Consumer in a team.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamMember {
    pub user: String,
    pub consumers: Vec<String>,
    pub key_count: usize,
}

/// Creates or changes a team. What is absent stays as it is.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TeamForm {
    pub name: String,
    /// Fail if the team already has a Team resource.
    pub is_new: bool,
    /// The patterns of the allowed models. If empty, all are allowed.
    pub models: Option<Vec<String>>,
    pub labels: Option<BTreeMap<String, String>>,
    pub model_aliases: Option<BTreeMap<String, String>>,
    /// The cost limit of the whole team.
    pub budget: Option<LimitForm>,
    /// The cost limit of each member.
    pub member_budget: Option<LimitForm>,
}

/// A cost limit.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LimitForm {
    /// An amount in dollars, such as `250`. An empty text removes the Budget.
    pub limit: String,
    /// `day`, `week`, `month` or `year`. A new Budget defaults to `month`.
    pub every: Option<String>,
}

/// Gives a team, or one of its members, another limit.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OverrideForm {
    pub team: String,
    /// The member. Without one, the override is for the team's own budget.
    pub user: Option<String>,
    /// An amount in dollars. An empty text removes the overrides, or with `until`, only the one that ends.
    pub limit: String,
    /// The last day (`YYYY-MM-DD`, in the Budget's time zone), or the time of the end (RFC 3339).
    pub until: Option<String>,
}

/// Removes the Team resource of a team, and the Budgets that `POST /v1/teams` has written. The keys stay.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RemoveTeamForm {
    pub name: String,
}

/// Creates users from a CSV file with the column `email` or `user`, and optionally `team`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UsersForm {
    /// The file's bytes. At most 4 MiB and 10,000 users.
    pub csv_base64: String,
    /// The team of the rows that name none.
    pub team: Option<String>,
    /// Create a key for each user who has none.
    pub creates_keys: bool,
}

/// The result of creating users.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UsersResult {
    #[serde(flatten)]
    pub form: FormResult,
    pub users: Vec<ImportedUser>,
}

/// One row of a file of users.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImportedUser {
    /// The line in the file. The first is 1.
    pub line: u64,
    pub user: String,
    pub team: Option<String>,
    pub consumer: String,
    /// `created`, `moved` to another team, or `unchanged`.
    pub action: String,
    /// Whether the user gets a key.
    pub gets_key: bool,
    /// The new key. It is not shown again, and is null in a dry run.
    pub key: Option<String>,
}
