//! Converts the model aliases of a LiteLLM key and its team into a Consumer's `modelAliases`.
//!
//! An alias is another name for a model, such as `fast` for `gpt-4o-mini`. LiteLLM resolves a requested name once with
//! the team's aliases, and then twice with the key's.
//!
//! The key, its team, its user and its organization can each have a list of allowed models, and a request must pass
//! every list. LiteLLM checks some lists against the alias and others against the model behind it
//! (`_can_object_call_model` in `proxy/auth/auth_checks.py`). This module runs those checks at import time and writes
//! the results into the lists, so that an imported key may use exactly the same aliases as before.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::access::Allowed;
use super::restrictions::Grant;

/// The limits of a Consumer's `modelAliases`.
const MAX_ALIASES: usize = 256;
const MAX_NAME_BYTES: usize = 256;

/// Whose list of allowed models a [`Grant`] has. This decides which name LiteLLM looks up in the list.
#[derive(Clone, Copy)]
pub(super) enum Holder {
    /// An organization. Its check ignores the key's aliases.
    Organization,
    /// A user's membership in a team. Its check ignores the team's aliases.
    Member,
    /// The key itself, its team or its user. Their checks use both sets of aliases.
    Other,
}

/// The aliases that apply to one key. Each map leads from an alias to its target, which may be another alias.
pub(super) struct Aliases {
    team: BTreeMap<String, String>,
    key: BTreeMap<String, String>,
    /// Whether some aliases were left out, because they were invalid or too many.
    pub(super) is_incomplete: bool,
}

impl Aliases {
    /// Reads the aliases from the team's and the key's database column. Each is a JSON object, or null.
    pub(super) fn new(team_column: &Value, key_column: &Value) -> Self {
        let team = valid_aliases(team_column);
        let key = valid_aliases(key_column);
        let is_incomplete = has_dropped_entries(team_column, &team) || has_dropped_entries(key_column, &key);
        Self { team, key, is_incomplete }
    }

    /// Returns the aliases that LiteLLM allows under all `grants`, each with the model that it finally stands for.
    ///
    /// Also adds those aliases to every grant's model list, and removes the refused aliases from it.
    pub(super) fn resolve(&self, grants: &mut [(Holder, Grant)]) -> BTreeMap<String, String> {
        let mut allowed: BTreeMap<String, String> = BTreeMap::new();
        let mut refused: BTreeSet<&str> = BTreeSet::new();
        for alias in self.team.keys().chain(self.key.keys()) {
            if grants.iter().all(|(holder, grant)| self.passes_check(*holder, &grant.models, alias)) {
                let model = self.apply_key_aliases(self.apply_team_aliases(alias));
                allowed.insert(alias.clone(), model.to_owned());
            } else {
                refused.insert(alias.as_str());
            }
        }

        for (_, grant) in grants {
            let Allowed(patterns) = &mut grant.models;
            patterns.retain(|pattern| !refused.contains(pattern.as_str()));
            patterns.extend(allowed.keys().cloned());
        }
        allowed
    }

    /// Whether a request for `alias` passes LiteLLM's check against the `models` that `holder` allows.
    fn passes_check(&self, holder: Holder, models: &Allowed, alias: &str) -> bool {
        let is_listed_or_team_alias = |name: &str| models.covers(name) || self.team.contains_key(name);
        match holder {
            Holder::Organization => is_listed_or_team_alias(alias),
            Holder::Member => models.covers(self.apply_key_aliases(alias)),
            Holder::Other => {
                // If the key's aliases change the name, LiteLLM checks the resulting model instead of the alias.
                let after_team = self.apply_team_aliases(alias);
                let after_key = self.apply_key_aliases(after_team);
                let checked_name = if after_key == after_team { alias } else { after_key };
                is_listed_or_team_alias(checked_name)
            }
        }
    }

    fn apply_team_aliases<'a>(&'a self, name: &'a str) -> &'a str {
        apply_once(&self.team, name)
    }

    /// Applies the key's aliases twice, as LiteLLM does. With `a -> b`, `b -> c` and `c -> d`, `a` becomes `c`.
    fn apply_key_aliases<'a>(&'a self, name: &'a str) -> &'a str {
        apply_once(&self.key, apply_once(&self.key, name))
    }
}

/// The target of `name` if it is one of `aliases`, and otherwise `name` itself.
fn apply_once<'a>(aliases: &'a BTreeMap<String, String>, name: &'a str) -> &'a str {
    aliases.get(name).map_or(name, String::as_str)
}

/// The entries of `column` that fit into a Consumer's `modelAliases`. The team and the key each get half of its limit.
fn valid_aliases(column: &Value) -> BTreeMap<String, String> {
    let entries = column.as_object().into_iter().flatten();
    entries
        .filter_map(|(alias, target)| Some((alias.clone(), target.as_str()?.to_owned())))
        .filter(|(alias, target)| is_valid_name(alias) && is_valid_name(target))
        .take(MAX_ALIASES / 2)
        .collect()
}

/// Whether `column` holds anything besides the `valid` aliases that were read from it.
fn has_dropped_entries(column: &Value, valid: &BTreeMap<String, String>) -> bool {
    match column.as_object() {
        Some(entries) => entries.len() > valid.len(),
        None => !column.is_null(),
    }
}

/// Whether `modelAliases` accepts `name` as an alias or a target.
fn is_valid_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.contains(|letter: char| letter == '*' || letter.is_control())
}
