//! Converts LiteLLM's lists of allowed models (`proxy/auth/auth_checks.py`). The result never allows more than they do.
//!
//! A *deployment* is an entry of LiteLLM's `model_list`. An *access group* is a name for a set of deployments, which a
//! list can use in place of their names. A *bare* name has no provider prefix: `gpt-5`, not `openai/gpt-5`.

use std::collections::BTreeMap;

use tollgate_ratelimit::selector::matches;

use super::prices;
use super::providers::BARE_NAMES;

/// The model names that the configuration defines.
pub(super) struct Models {
    pub(super) deployments: Vec<DeployedModel>,
    /// The target of each alias.
    pub(super) aliases: BTreeMap<String, String>,
}

/// The name under which clients request a deployment, and its access groups.
pub(super) struct DeployedModel {
    pub(super) name: String,
    pub(super) access_groups: Vec<String>,
}

/// The patterns of the allowed models.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Allowed(pub(super) Vec<String>);

impl Models {
    /// Reads the `models` of a key, team, user or organization. An empty list allows all.
    pub(super) fn allowed(&self, list: &[String]) -> Allowed {
        let has = |name: &str| list.iter().any(|item| item == name);
        // These special items are from `SpecialModelNames` in `proxy/_types.py`. `all-team-models` can allow everything
        // here, because the caller intersects the result with the team's list.
        if has("no-default-models") {
            return Allowed(Vec::new());
        } else if list.is_empty() || has("*") || has("all-proxy-models") || has("all-team-models") {
            return Allowed::all();
        }

        // An item is an access group, or else a model pattern.
        let is_group = |name: &String| self.deployments.iter().any(|one| one.access_groups.contains(name));
        let mut patterns: Vec<String> =
            list.iter().filter(|name| !is_group(name) && !name.is_empty()).cloned().collect();
        // Add the bare form of each pattern that has a provider prefix.
        let bare: Vec<String> = patterns.iter().flat_map(|pattern| self.without_provider(pattern)).collect();
        patterns.extend(bare);

        let members = self.safe_members(list, &patterns);
        patterns.extend(members);
        Allowed(self.with_aliases(patterns))
    }

    /// The members of the access groups in `list` that can be added to `patterns` without allowing too much.
    ///
    /// A member's name may be a wildcard such as `gpt-*`, which also matches a deployment `gpt-5` outside the group.
    /// LiteLLM refuses that deployment, and patterns have no exceptions, so such a member is left out.
    fn safe_members(&self, list: &[String], patterns: &[String]) -> Vec<String> {
        let members: Vec<&String> = self.members_of(list).collect();
        let is_allowed =
            |name: &String| members.contains(&name) || patterns.iter().any(|pattern| matches(pattern, name));
        let mut safe = Vec::new();
        for &member in &members {
            if self.names().filter(|name| matches(member, name)).all(is_allowed) {
                safe.push(member.clone());
            }
        }
        safe
    }

    /// The names of all deployments and aliases.
    fn names(&self) -> impl Iterator<Item = &String> {
        self.deployments.iter().map(|one| &one.name).chain(self.aliases.keys())
    }

    /// The names of the deployments that are in one of these access groups.
    fn members_of(&self, groups: &[String]) -> impl Iterator<Item = &String> {
        let is_member =
            move |one: &&DeployedModel| one.access_groups.iter().any(|group| groups.contains(group));
        self.deployments.iter().filter(is_member).map(|one| &one.name)
    }

    /// Returns the bare patterns that a prefixed wildcard allows. `openai/*` also allows `gpt-4.1`, but only because
    /// LiteLLM knows that name as OpenAI's (`_model_custom_llm_provider_matches_wildcard_pattern`). `BARE_NAMES` has
    /// each provider's known names as patterns, called families here.
    fn without_provider(&self, pattern: &str) -> Vec<String> {
        let Some((prefix, rest)) = pattern.split_once('/') else { return Vec::new() };
        if !rest.contains('*') {
            return Vec::new();
        }

        let families =
            BARE_NAMES.iter().filter(|(provider, _)| *provider == prefix).flat_map(|(_, families)| *families);
        let common = families.filter_map(|family| narrower(rest, family));
        common.flat_map(|bare| self.without_invented_names(bare)).collect()
    }

    /// Returns the pattern `bare`, unless it would also match a name that the operator has made up. In that case,
    /// returns the configuration's names that match it and are the provider's own.
    fn without_invented_names(&self, bare: &str) -> Vec<String> {
        let matching = self.names().filter(|name| matches(bare, name) && *name != bare);
        let (known, invented): (Vec<_>, Vec<_>) =
            matching.cloned().partition(|name| prices::is_built_in(name));
        if invented.is_empty() { vec![bare.to_owned()] } else { known }
    }

    /// Adds each alias whose target matches one of `patterns`, unless the alias has a wildcard. The result is sorted.
    pub(super) fn with_aliases(&self, mut patterns: Vec<String>) -> Vec<String> {
        let aliases =
            self.aliases.iter().filter(|(_, target)| patterns.iter().any(|pattern| matches(pattern, target)));
        let aliases: Vec<String> =
            aliases.map(|(alias, _)| alias.clone()).filter(|alias| !alias.contains('*')).collect();
        patterns.extend(aliases);
        patterns.sort();
        patterns.dedup();
        patterns
    }

    /// Whether [`Self::allowed`] left out a member of an access group when it converted `list` to `allowed`.
    pub(super) fn is_narrowed(&self, list: &[String], allowed: &Allowed) -> bool {
        self.members_of(list).any(|name| !allowed.covers(name))
    }
}

/// The narrower of two patterns, if one covers the other.
fn narrower<'p>(one: &'p str, other: &'p str) -> Option<&'p str> {
    if matches(one, other) { Some(other) } else { matches(other, one).then_some(one) }
}

impl Allowed {
    pub(super) fn all() -> Self {
        Self(vec!["*".to_owned()])
    }

    /// Whether this list allows everything that `pattern` matches. It does if one of its patterns matches the text of
    /// `pattern`, as `gpt-*` matches `gpt-4*`.
    pub(super) fn covers(&self, pattern: &str) -> bool {
        self.0.iter().any(|own| matches(own, pattern))
    }

    /// The patterns that every list covers. Patterns that only overlap are dropped.
    pub(super) fn intersect(lists: &[&Self]) -> Self {
        let all = lists.iter().flat_map(|Self(patterns)| patterns);
        let mut common: Vec<String> =
            all.filter(|pattern| lists.iter().all(|list| list.covers(pattern))).cloned().collect();
        common.sort();
        common.dedup();
        Self(common)
    }
}
