//! Converts the model aliases of a key and its team (`_can_object_call_model` in `proxy/auth/auth_checks.py`).
//!
//! An alias is another name for a model. LiteLLM resolves a requested name with the team's aliases, and then twice
//! with the key's. It also checks the name against the model lists of the key and its owners, and each check treats
//! aliases differently. This module repeats those checks, so that an imported key may use exactly the same aliases.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::access::Allowed;
use super::restrictions::Grant;

/// The limits of a Consumer's `modelAliases`.
const MAX_ALIASES: usize = 256;
const MAX_NAME_BYTES: usize = 256;

/// The owner of a list of allowed models. Each list is part of a [`Grant`], which is what one database row allows.
#[derive(Clone, Copy)]
pub(super) enum Holder {
    /// Its check knows only the team's aliases.
    Organization,
    /// A user's membership in a team. Its check knows only the key's aliases.
    Member,
    /// The key, its team or its user.
    Other,
}

/// The aliases that apply to one key.
pub(super) struct Aliases {
    team: BTreeMap<String, String>,
    key: BTreeMap<String, String>,
    /// Whether some aliases were left out, because they were invalid or too many.
    pub(super) is_incomplete: bool,
}

impl Aliases {
    pub(super) fn new(team: &Value, key: &Value) -> Self {
        let valid_of_team = valid_aliases(team);
        let valid_of_key = valid_aliases(key);
        let is_incomplete = has_more(team, valid_of_team.len()) || has_more(key, valid_of_key.len());
        Self { team: valid_of_team, key: valid_of_key, is_incomplete }
    }

    /// Edits the grants so that they allow exactly the aliases that LiteLLM allows. Returns each allowed alias with the
    /// model that it finally stands for.
    pub(super) fn resolve(&self, grants: &mut [(Holder, Grant)]) -> BTreeMap<String, String> {
        let names: BTreeSet<&String> = self.team.keys().chain(self.key.keys()).collect();
        let is_allowed =
            |alias: &&String| grants.iter().all(|(holder, grant)| self.allows(*holder, &grant.models, alias));
        let (allowed, refused): (Vec<_>, Vec<_>) = names.into_iter().partition(is_allowed);
        for (_, Grant { models: Allowed(patterns), .. }) in grants {
            patterns.retain(|pattern| !refused.contains(&pattern));
            patterns.extend(allowed.iter().map(|alias| (*alias).clone()));
        }
        allowed.into_iter().map(|alias| (alias.clone(), self.by_key(self.by_team(alias)).clone())).collect()
    }

    /// Whether LiteLLM's check of a holder's `list` passes for an alias.
    fn allows(&self, holder: Holder, list: &Allowed, alias: &String) -> bool {
        // A name that is one of the team's aliases passes without being in the list.
        let is_allowed = |name: &String| list.covers(name) || self.team.contains_key(name);
        let after_team = self.by_team(alias);
        let target = self.by_key(after_team);
        match holder {
            Holder::Member => list.covers(self.by_key(alias)),
            // If the key's aliases change the name, the resulting model is checked instead of the alias.
            Holder::Other if target != after_team => is_allowed(target),
            Holder::Other | Holder::Organization => is_allowed(alias),
        }
    }

    /// Applies the team's aliases to a name.
    fn by_team<'a>(&'a self, name: &'a String) -> &'a String {
        self.team.get(name).unwrap_or(name)
    }

    /// Applies the key's aliases to a name, twice as LiteLLM does.
    fn by_key<'a>(&'a self, name: &'a String) -> &'a String {
        let once = |name| self.key.get(name).unwrap_or(name);
        once(once(name))
    }
}

/// The aliases in a column that a Consumer can have. The team and the key each get half of the limit.
fn valid_aliases(column: &Value) -> BTreeMap<String, String> {
    let all = column.as_object().into_iter().flatten();
    let texts = all.filter_map(|(alias, model)| Some((alias.clone(), model.as_str()?.to_owned())));
    texts.filter(|(alias, model)| is_name(alias) && is_name(model)).take(MAX_ALIASES / 2).collect()
}

/// Whether a column has anything besides its `valid` aliases.
fn has_more(column: &Value, valid: usize) -> bool {
    match column.as_object() {
        Some(all) => all.len() > valid,
        None => !column.is_null(),
    }
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && !name.contains(|letter: char| letter == '*' || letter.is_control())
}
