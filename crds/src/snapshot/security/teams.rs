//! Compiled Team resources. A Team holds the labels, model aliases and allowlist that a team's consumers share.
//!
//! A consumer only names its team. *Binding* the consumer looks up the Team of that name and applies its settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Allowlist, Consumer, KeySuccessors};
use crate::snapshot::ResourceName;

const MAX_TYPO_EDITS: usize = 2;

/// The settings that all credentials of a team share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Team {
    /// The name of the Team resource.
    pub resource: ResourceName,
    /// The labels that all of the team's consumers have.
    pub labels: BTreeMap<String, String>,
    /// The model that each of the team's model names stands for.
    pub model_aliases: BTreeMap<String, String>,
    /// What the team may use, and from where.
    pub allowlist: Allowlist,
    /// Whether this is a stand-in for an invalid Team. Its limits are unknown, so the team's requests are refused.
    pub is_invalid: bool,
}

/// All Teams, by the team's name as consumers have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TeamTable {
    pub(crate) by_name: BTreeMap<String, Arc<Team>>,
    /// An invalid Team whose name cannot be read. It could be meant for any team, so it binds every consumer whose team
    /// is not in `by_name`.
    pub(crate) unnamed: Option<Arc<Team>>,
}

impl Team {
    /// Whether the team can call `model`, by its name or by an alias. `bind` drops a consumer's aliases for any
    /// other model.
    pub(crate) fn reaches(&self, model: &str) -> bool {
        let is_reached =
            |(alias, target): (&String, &String)| target == model && self.allowlist.allows_model(alias);
        self.allowlist.allows_model(model) || self.model_aliases.iter().any(is_reached)
    }
}

impl TeamTable {
    /// Looks up the Team that has this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Team>> {
        self.by_name.get(name)
    }

    /// Returns the Teams with their names, ordered by name.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (&String, &Arc<Team>)> {
        self.by_name.iter()
    }

    /// Returns the Teams whose name may be a typo for `name`: it differs in case, or by two letters at most.
    pub fn similar_to(&self, name: &str) -> impl Iterator<Item = (&String, &Arc<Team>)> {
        let wanted = name.to_lowercase();
        self.all()
            .filter(move |(other, _)| strsim::osa_distance(&other.to_lowercase(), &wanted) <= MAX_TYPO_EDITS)
    }

    /// A consumer that has nothing but its team. It stands for the members who sign in, and have no Consumer.
    pub fn member(&self, team: &str) -> Consumer {
        self.bind(Consumer {
            name: ResourceName::new("", ""),
            full_name: String::new(),
            identity: 0,
            organization: None,
            team: Some(team.to_owned()),
            user: None,
            labels: BTreeMap::new(),
            trusted_for_end_users: false,
            allowlist: Allowlist::default(),
            bound_by: None,
            key_successors: KeySuccessors::default(),
            model_aliases: BTreeMap::new(),
            end_user: None,
            is_tenant: false,
        })
    }

    /// The Team that binds the consumers of a team.
    pub(crate) fn binding(&self, team: Option<&str>) -> Option<&Arc<Team>> {
        self.get(team?).or(self.unnamed.as_ref())
    }

    /// Gives a consumer the limits, labels and aliases of its team. Call it for every consumer with a team.
    pub fn bind(&self, mut consumer: Consumer) -> Consumer {
        let Some(team) = self.binding(consumer.team.as_deref()) else { return consumer };
        consumer.labels.extend(team.labels.clone());
        consumer.model_aliases.retain(|_, model| team.reaches(model));
        for (alias, model) in &team.model_aliases {
            consumer.model_aliases.entry(alias.clone()).or_insert_with(|| model.clone());
        }
        Consumer { bound_by: Some(Arc::clone(team)), ..consumer }
    }
}

impl Consumer {
    /// The allowlists of the consumer's Team and of the consumer. A call must satisfy all of them.
    pub fn allowlists(&self) -> impl Iterator<Item = &Allowlist> {
        self.bound_by.iter().map(|team| &team.allowlist).chain([&self.allowlist])
    }

    /// The labels that do not come from the consumer's Team.
    pub fn own_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        if let Some(team) = &self.bound_by {
            labels.retain(|name, _| !team.labels.contains_key(name));
        }
        labels
    }
}
