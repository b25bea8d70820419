//! Lists the teams and their members, within the caller's scope.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_admin_types::teams::{MemberList, TeamList, TeamMember, TeamResource, TeamStatus};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Consumer, Role};
use tollgate_ratelimit::quota_state::rows::Column;

use super::edit::key_of;
use super::limits::{Holder, TeamBudget};
use crate::admin_request::AdminRequest;
use crate::forms;
use crate::listing::{Listing, Page};
use crate::names::Kind;
use crate::principal::Principal;
use crate::reply::{Json, JsonResult};

/// A team, with those of its Consumers that the caller may see.
struct VisibleTeam<'a> {
    name: &'a str,
    consumers: Vec<&'a Consumer>,
}

/// Handles `/v1/teams`.
pub(crate) async fn list(AdminRequest { admin, principal, uri, .. }: AdminRequest) -> JsonResult<TeamList> {
    let mut listing = Listing::parse(uri.query(), usize::MAX)?;
    let config = admin.gateway.config.latest();
    let mut teams = visible_teams(&config, &principal, &mut listing);
    teams.retain(|team| listing.matches_search(|| team.name.to_owned()));
    let Page { entries, next } = listing.page(&teams, |team| team.name.to_owned())?;
    let page = entries.iter().map(|team| status(team, &config, &principal));
    Ok(Json(TeamList { teams: page.collect(), total: teams.len(), next }))
}

/// Handles `/v1/teams/members`.
pub(crate) async fn members(
    AdminRequest { admin, principal, uri, .. }: AdminRequest,
) -> JsonResult<MemberList> {
    let mut listing = Listing::parse(uri.query(), usize::MAX)?;
    let config = admin.gateway.config.latest();
    let teams = visible_teams(&config, &principal, &mut listing);

    let mut by_user: BTreeMap<&str, Vec<&Consumer>> = BTreeMap::new();
    for consumer in teams.iter().flat_map(|team| &team.consumers) {
        if let Some(user) = &consumer.user {
            by_user.entry(user).or_default().push(consumer);
        }
    }
    let found: Vec<_> =
        by_user.into_iter().filter(|(user, _)| listing.matches_search(|| (*user).to_owned())).collect();
    let Page { entries, next } = listing.page(&found, |(user, _)| (*user).to_owned())?;
    let page = entries.iter().map(|(user, consumers)| TeamMember {
        user: (*user).to_owned(),
        consumers: consumers.iter().map(|consumer| consumer.full_name.clone()).collect(),
        key_count: key_count(&config, consumers),
    });
    Ok(Json(MemberList { members: page.collect(), total: found.len(), next }))
}

/// The teams that the caller may see and that pass the filter on the team, ordered by name.
fn visible_teams<'a>(
    config: &'a ActiveConfig,
    principal: &'a Principal,
    listing: &mut Listing,
) -> Vec<VisibleTeam<'a>> {
    let mut by_name: BTreeMap<&str, Vec<&Consumer>> = BTreeMap::new();
    if principal.scope().is_none() {
        by_name.extend(config.snapshot.teams.all().map(|(name, _)| (name.as_str(), Vec::new())));
    } else if let Some(own) = &principal.grant.team {
        by_name.insert(own, Vec::new());
    }
    for consumer in config.snapshot.consumers.all() {
        if let Some(team) = &consumer.team
            && principal.sees(Some(team), consumer.user.as_deref())
        {
            by_name.entry(team).or_default().push(consumer);
        }
    }

    listing.resolve_filter(Kind::Team, by_name.keys().copied());
    let filter = listing.filters.iter().find(|filter| filter.field.column() == Column::Team);
    by_name.retain(|name, _| filter.is_none_or(|filter| filter.matches(name)));
    by_name.into_iter().map(|(name, consumers)| VisibleTeam { name, consumers }).collect()
}

fn status(
    VisibleTeam { name, consumers }: &VisibleTeam<'_>,
    config: &ActiveConfig,
    principal: &Principal,
) -> TeamStatus {
    let resources = &config.view.resources;
    let limit = |holder| {
        let mut limit = TeamBudget { team: name, holder, resources }.status()?;
        // A member does not see the limits of other members.
        if principal.grant.role == Role::Member {
            limit.overrides.retain(|one| one.user.is_none() || principal.is_user(one.user.as_deref()));
        }
        Some(limit)
    };
    let users: BTreeSet<_> = consumers.iter().filter_map(|consumer| consumer.user.as_ref()).collect();
    let status = TeamStatus {
        name: (*name).to_owned(),
        member_count: users.len(),
        key_count: key_count(config, consumers),
        budget: limit(Holder::Team),
        member_budget: limit(Holder::Member),
        ..TeamStatus::default()
    };

    let Some(team) = config.snapshot.teams.get(name) else { return status };
    let resource = resources.get(&key_of(&team.resource)).map(|stored| TeamResource {
        namespace: team.resource.namespace.clone(),
        name: team.resource.name.clone(),
        source: forms::source_name(stored),
        is_editable: forms::is_editable(stored),
        is_invalid: team.is_invalid,
    });
    TeamStatus {
        resource,
        models: team.allowlist.model_patterns().to_vec(),
        labels: team.labels.clone(),
        model_aliases: team.model_aliases.clone(),
        ..status
    }
}

fn key_count(config: &ActiveConfig, consumers: &[&Consumer]) -> usize {
    consumers.iter().map(|consumer| config.snapshot.consumers.keys_of(consumer).count()).sum()
}
