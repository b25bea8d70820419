//! The OpenID Connect settings, and the mapping from verified claims to a role and a team.
//!
//! ```text
//! claims ─ person ─▶ Person (kept in the session) ─ authorize ─▶ Authorization (on every request)
//! ```
//!
//! A session holds claims and no role, so a rule that is removed stops applying at once.
//!
//! The roles, from lowest to highest, are member, team admin, read-only and admin. Read-only sees every team, but
//! cannot change anything or call models.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tollgate_ratelimit::selector::matches;

use super::{Grant, Role, Sensitive, Snapshot};

/// The same limit as for the fields of a Consumer, in bytes.
const MAX_NAME_BYTES: usize = 128;
/// The max total size of a person's groups, and of their teams. A session must fit into a cookie of 4096 bytes.
const MAX_LIST_BYTES: usize = 900;

/// The OpenID Connect provider and the rules that assign roles.
#[derive(Clone, Debug)]
pub struct SignIn {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The client's ID.
    pub client_id: String,
    /// The client's secret. `None` for a public client.
    pub client_secret: Option<Sensitive>,
    /// The URL at which browsers reach the admin port, without a trailing slash.
    pub url: String,
    /// The scopes in addition to `openid`. `None` selects the default.
    pub scopes: Option<Vec<String>>,
    /// Whether the CLI may request the scope `offline_access`.
    pub offline_access: bool,
    /// How long a session is valid before the provider is asked again.
    pub token_lifetime: Duration,
    /// The max lifetime of self-service keys and tokens. `None` selects the default.
    pub max_key_days: Option<u32>,
    /// The time after a user's last sign-in at which their personal keys lapse: they stop working until the user signs
    /// in again.
    pub confirm_within: Option<Duration>,
    /// The Unix time in seconds before which no key lapses.
    pub confirm_from_s: u64,
    pub(crate) user_claim: String,
    pub(crate) team_claim: Option<String>,
    pub(crate) organization_claim: Option<String>,
    pub(crate) groups_claim: String,
    pub(crate) rules: Vec<RoleRule>,
}

/// Gives a role to the people who match its `group` and `user` patterns.
#[derive(Clone, Debug)]
pub(crate) struct RoleRule {
    pub(crate) group: Option<String>,
    /// In lower case.
    pub(crate) user: Option<String>,
    pub(crate) role: Role,
    pub(crate) team: Option<String>,
    pub(crate) read_content: bool,
}

/// What the provider says about a person. Sessions hold it as JSON, so new fields need a default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The `sub` claim.
    pub subject: String,
    /// The user in budgets and in the ledger.
    pub user: String,
    /// When the provider said this, in Unix milliseconds. 0 if that is unknown.
    #[serde(default)]
    pub confirmed_ms: u64,
    organization: Option<String>,
    /// The values of the team claim.
    teams: Vec<String>,
    /// The groups that a rule matched, those with the highest role first.
    groups: Vec<String>,
    /// The team that the person chose to act for.
    chosen_team: Option<String>,
}

/// What a person may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorization {
    /// The role in the admin API, and the identity in budgets.
    pub grant: Grant,
    /// Whether the person may call models, which the role read-only alone does not allow.
    pub may_call_models: bool,
    /// The teams that the person can choose from.
    pub teams: Vec<String>,
}

/// A role that a rule gives a person, and the team in which they have it.
struct TeamRole {
    role: Role,
    team: Option<String>,
}

impl Snapshot {
    /// The SignIn whose rules apply to the tokens of `issuer`, if any. An error means that the rules are unknown,
    /// because the SignIn is invalid. It is a message for the person.
    pub fn sign_in_for(&self, issuer: &str) -> Result<Option<&SignIn>, &'static str> {
        let is_same = |other: &str| other.trim_end_matches('/') == issuer.trim_end_matches('/');
        if let Some(sign_in) = &self.sign_in
            && is_same(&sign_in.issuer)
        {
            return Ok(Some(sign_in));
        }
        // An invalid SignIn names this issuer, or has an unreadable issuer that might be this one.
        if self.sign_in_issuers.iter().any(|other| other.as_deref().is_none_or(is_same)) {
            return Err("the SignIn of its issuer is invalid; see its status");
        }
        Ok(None)
    }
}

impl SignIn {
    /// Whether users are named by their verified e-mail address, which is converted to lower case.
    pub fn lowercases_users(&self) -> bool {
        self.user_claim == "email"
    }

    /// The names of the configured claims that are missing.
    pub fn missing_claims(&self, claims: &Value) -> Vec<&str> {
        let groups = self.rules.iter().any(|rule| rule.group.is_some()).then_some(&self.groups_claim);
        let names =
            [Some(&self.user_claim), self.team_claim.as_ref(), self.organization_claim.as_ref(), groups];
        names.into_iter().flatten().map(String::as_str).filter(|name| claim(claims, name).is_null()).collect()
    }

    /// The names of all claims, and the values of those that rules match, for a person who is refused.
    pub fn describe_claims(&self, claims: &Value) -> String {
        let names = claims.as_object().into_iter().flat_map(|all| all.keys().cloned()).collect();
        let matched = [&self.groups_claim].into_iter().chain(&self.team_claim);
        let values = matched
            .filter(|name| !claim(claims, name).is_null())
            .map(|name| format!("; `{name}` is {:?}", bounded(texts(claim(claims, name)))));
        format!("The provider sent the claims {}{}", bounded(names).join(", "), values.collect::<String>())
    }

    /// Reads a person from verified claims. The caller sets `confirmed_ms`. An error is a message for that person.
    pub fn person(&self, claims: &Value, chosen_team: Option<String>) -> Result<Person, String> {
        let first = |name: &str| texts(claim(claims, name)).into_iter().next();
        // OpenID Connect allows a subject of up to 255 characters, which is about twice the limit for names.
        let subject = first("sub").filter(|subject| subject.len() <= 2 * MAX_NAME_BYTES);
        let subject = subject.ok_or("the claim `sub` is missing or too long")?;
        let mut user = first(&self.user_claim).ok_or_else(|| {
            format!(
                "the provider sent no claim `{}`; check spec.claims.user and spec.scopes",
                self.user_claim
            )
        })?;
        if self.lowercases_users() {
            if claims["email_verified"] == false || claims["email_verified"] == "false" {
                return Err(format!("the provider has not verified the e-mail address {user}"));
            }
            user = user.to_lowercase();
        }

        // If a person has more than 200 groups, Microsoft Entra ID omits the claim and lists it in `_claim_names`
        // (OpenID Connect Core, section 5.6.2).
        if claim(claims, &self.groups_claim).is_null()
            && !claims["_claim_names"][&self.groups_claim].is_null()
        {
            return Err("the provider omitted the groups because there are too many; use application roles"
                .to_owned());
        }

        let organization = self.organization_claim.as_deref().and_then(first);
        let mut teams = self.team_claim.as_ref().map_or_default(|name| texts(claim(claims, name)));
        if let Some(name) = teams.iter().chain([&user]).chain(&organization).find(|name| !is_name(name)) {
            let name = &name[..name.floor_char_boundary(MAX_NAME_BYTES)];
            return Err(format!(
                "expected a name of at most {MAX_NAME_BYTES} bytes without `*`, got `{name}`"
            ));
        }

        // The chosen team comes first, so that it is kept if the list is cut.
        teams.sort_by_key(|team| Some(team) != chosen_team.as_ref());
        let groups = self.matched_groups(texts(claim(claims, &self.groups_claim)), chosen_team.as_deref());
        Ok(Person {
            subject,
            user,
            confirmed_ms: 0,
            organization,
            teams: bounded(teams),
            groups: bounded(groups),
            chosen_team,
        })
    }

    /// Applies the rules to find the role and the team in which the person acts. An error is a message for the person.
    pub fn authorize(&self, person: &Person) -> Result<Authorization, String> {
        let Person { user, organization, chosen_team, .. } = person;
        let mut roles: Vec<TeamRole> = self.rules.iter().flat_map(|rule| rule.roles_of(person)).collect();
        // The highest role comes first. Among equal roles, one with a team comes first.
        roles.sort_by_key(|given| (Reverse(given.role), given.team.is_none()));
        let Some(highest_role) = roles.first().map(|given| given.role) else {
            return Err(format!(
                "{user} matches no rule in spec.roles of the SignIn; ask an admin for access"
            ));
        };

        // The person acts for the team that they chose, or else for the team of their highest role that has one.
        let mut teams: Vec<String> = roles.iter().filter_map(|given| given.team.clone()).collect();
        let team = chosen_team.clone().or_else(|| teams.first().cloned());
        teams.sort();
        teams.dedup();
        if let Some(chosen) = chosen_team
            && !teams.contains(chosen)
        {
            return Err(format!("{user} is not in the team {chosen}"));
        }

        // The person's highest role in that team, other than read-only.
        let active_role = roles
            .iter()
            .find(|given| given.team == team && given.role != Role::ReadOnly)
            .map(|given| given.role);
        // Normally the highest role applies. But a person who chooses a team acts in their role in that team, even if
        // they are also read-only, which ranks higher. An admin always stays an admin.
        let role = if chosen_team.is_some() && highest_role != Role::Admin {
            active_role.unwrap_or(Role::ReadOnly)
        } else {
            highest_role
        };
        let may_call_models = role == Role::Admin || active_role.is_some();

        let read_content = self.may_read_content(person, role, team.as_deref());
        let grant =
            Grant { role, organization: organization.clone(), team, user: Some(user.clone()), read_content };
        Ok(Authorization { grant, may_call_models, teams })
    }

    /// Whether a person who acts in `role` for `team` may read logged prompts and responses.
    ///
    /// A rule's `read_content` reaches only as far as the rule's own role. So it counts only if that role covers all
    /// teams (read-only or admin), or is exactly the role and team in use. Otherwise a member's permission for their
    /// own content would widen when another rule makes them a team admin.
    fn may_read_content(&self, person: &Person, role: Role, team: Option<&str>) -> bool {
        let rules = self.rules.iter().filter(|rule| rule.read_content);
        rules.flat_map(|rule| rule.roles_of(person)).any(|given| {
            let covers_all_teams = given.role >= Role::ReadOnly;
            covers_all_teams || (given.role == role && given.team.as_deref() == team)
        })
    }

    /// The groups that some rule matches. A long list is cut, so the most important come first: groups that give the
    /// chosen team, then groups that give a higher role.
    fn matched_groups(&self, groups: Vec<String>, chosen_team: Option<&str>) -> Vec<String> {
        // The rank of a group is the best that any rule gives it, or `None` if no rule matches the group.
        let rank = |group: &str| {
            let rules = self.rules.iter().filter(|rule| rule.matches_group(group));
            let ranks = rules.map(|rule| {
                let gives_chosen_team =
                    chosen_team.is_some() && rule.team_for(group).as_deref() == chosen_team;
                (gives_chosen_team, rule.role)
            });
            ranks.max()
        };
        let mut ranked: Vec<_> =
            groups.into_iter().filter_map(|group| Some((Reverse(rank(&group)?), group))).collect();
        ranked.sort();
        ranked.into_iter().map(|(_, group)| group).collect()
    }
}

impl RoleRule {
    /// The roles that this rule gives a person, each with its team.
    fn roles_of(&self, person: &Person) -> Vec<TeamRole> {
        if !self.matches_person(person) {
            return Vec::new();
        }
        // The team comes from the rule, or else from the person's team claim.
        let teams = if self.team.is_some() { self.own_teams(person) } else { person.teams.clone() };
        // A person without any team still gets the role, unless it is team admin, which needs one.
        if self.team.is_none() && teams.is_empty() && self.role != Role::TeamAdmin {
            return vec![TeamRole { role: self.role, team: None }];
        }
        teams.into_iter().map(|team| TeamRole { role: self.role, team: Some(team) }).collect()
    }

    /// Whether a person matches the `user` and `group` patterns. A missing pattern matches everybody.
    fn matches_person(&self, person: &Person) -> bool {
        let user_matches =
            self.user.as_ref().is_none_or(|pattern| matches(pattern, &person.user.to_lowercase()));
        user_matches && (self.group.is_none() || person.groups.iter().any(|group| self.matches_group(group)))
    }

    /// The teams that the rule's `team` gives a person: one for each of their groups that matches.
    fn own_teams(&self, person: &Person) -> Vec<String> {
        if self.group.is_none() {
            // Without a group pattern, the rule applies once, and `team_for` ignores the group.
            return self.team_for("").into_iter().collect();
        }
        let groups = person.groups.iter().filter(|group| self.matches_group(group));
        groups.filter_map(|group| self.team_for(group)).collect()
    }

    fn matches_group(&self, group: &str) -> bool {
        self.group.as_ref().is_some_and(|pattern| matches(pattern, group))
    }

    /// The rule's team, with `*` replaced by the text that it matched in `group`. For example, the group pattern
    /// `team-*` and the team `*` give the group `team-search` the team `search`.
    fn team_for(&self, group: &str) -> Option<String> {
        let team = self.team.as_ref()?;
        if !team.contains('*') {
            return Some(team.clone());
        }
        let (prefix, suffix) = self.group.as_ref()?.split_once('*')?;
        let matched = group.strip_prefix(prefix)?.strip_suffix(suffix)?;
        let team = team.replace('*', matched);
        is_name(&team).then_some(team)
    }
}

/// Whether `text` is valid as a user, team or organization. Names are used as ledger filters, in which `*` would match
/// the rows of others.
fn is_name(text: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&text.len()) && !text.contains(|c: char| c == '*' || c.is_control())
}

/// Returns the claim with this name. If there is none, the name is read as a path with dots.
fn claim<'c>(claims: &'c Value, name: &str) -> &'c Value {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

/// The values of a claim that is a string, a number or a list of those.
fn texts(claim: &Value) -> Vec<String> {
    let values = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    let text =
        |value: &Value| value.as_str().map(str::to_owned).or_else(|| Some(value.as_number()?.to_string()));
    values.iter().filter_map(text).filter(|text| !text.is_empty()).collect()
}

/// Keeps the first names that fit into `MAX_LIST_BYTES` as a JSON list.
fn bounded(mut names: Vec<String>) -> Vec<String> {
    let mut bytes = 0;
    names.retain(|name| {
        // Each name also needs two quotes and a comma.
        bytes += name.len() + r#""","#.len();
        bytes <= MAX_LIST_BYTES
    });
    names
}

#[cfg(test)]
#[path = "sign_in_test.rs"]
mod tests;
