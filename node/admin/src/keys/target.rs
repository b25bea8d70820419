//! Finds the Consumer that a key change means, and checks that the caller may change its keys.
//!
//! | caller | adds keys to | removes the keys of |
//! | --- | --- | --- |
//! | admin | any Consumer | any Consumer |
//! | team admin | their own, and the team's Consumers without a user | their own, and the team's Consumers |
//! | member | their own | their own |
//!
//! If an admin has created the Consumer, others can only replace its keys: see [`super::replacement`].

use std::sync::Arc;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::keys::KeyChange;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Consumer, Grant, ResourceName, Role, Snapshot};
use tollgate_identity::person;

use crate::forms;
use crate::names::{Kind, Resolved};
use crate::principal::Principal;

/// The Consumer of a key change.
pub(super) struct Target {
    pub(super) name: ResourceName,
    /// `None` if the Consumer does not exist or is invalid.
    pub(super) existing: Option<Arc<Consumer>>,
    /// The fields that a new Consumer gets.
    pub(super) organization: Option<String>,
    pub(super) team: Option<String>,
    pub(super) user: Option<String>,
    /// The warnings about the names that the request has typed.
    pub(super) warnings: Vec<String>,
}

impl Target {
    /// Resolves the Consumer that `request` names. Fails if the caller may not change its keys.
    pub(super) fn find(
        request: &KeyChange,
        principal: &Principal,
        snapshot: &Snapshot,
    ) -> Result<Self, ApiError> {
        let requested = request.consumer.trim();
        let Grant { role, organization, team, user, read_content: _ } = principal.grant.clone();
        let typed_team = request.team.as_deref().map(|typed| principal.resolve(snapshot, Kind::Team, typed));
        let requested_team = typed_team.as_ref().map(|team| team.name.clone());
        let typed_user = requested.contains('@').then(|| principal.resolve(snapshot, Kind::User, requested));
        let is_own = match &typed_user {
            Some(typed) => principal.is_user(Some(&typed.name)),
            // Any other name may be a Consumer's, so it is not resolved as a user.
            None => {
                requested.is_empty()
                    || principal.is_user(Some(requested))
                    || principal.is_user(Some(&requested.to_lowercase()))
            }
        };
        // The request names the caller, another person by e-mail address, or a Consumer as `[namespace/]name`.
        let mut target = if is_own {
            let name = own_consumer(principal, snapshot)
                .ok_or_else(|| ApiError::bad_request("consumer: expected a name or an e-mail address"))?;
            // Only an admin may choose the team. Everybody else gets the team that they signed in with.
            let team = requested_team.clone().filter(|_| role == Role::Admin).or(team);
            Self { organization, team, user, ..Self::named(name, snapshot) }
        } else if let Some(typed) = &typed_user {
            Self { team: requested_team.clone(), ..Self::personal(&typed.name, request, snapshot) }
        } else {
            let (namespace, name) = requested.split_once('/').unwrap_or((person::NAMESPACE, requested));
            Self { team: requested_team.clone(), ..Self::named(ResourceName::new(namespace, name), snapshot) }
        };

        // The name that is derived from a person may already belong to somebody else's Consumer.
        if let Some((existing, user)) = target.existing.as_ref().zip(target.user.as_ref())
            && existing.user.as_ref() != Some(user)
            && !is_bound_to(principal, snapshot, existing)
        {
            return Err(ApiError::conflict(format!(
                "the Consumer {} exists, and its user is not {user}",
                target.name
            )));
        }

        if role == Role::Admin {
            target.warnings.extend(typed_team.as_ref().and_then(Resolved::warning));
            // A first key is how a user becomes known, so a new user is no cause for a warning.
            target.warnings.extend(typed_user.as_ref().and_then(Resolved::spelling_warning));
            return Ok(target);
        }
        if requested_team.is_some() && requested_team != principal.grant.team {
            return Err(ApiError::forbidden("you can manage keys only for the team that you signed in with"));
        }
        if is_own { Ok(target) } else { target.within_scope(request, principal, snapshot) }
    }

    /// Gives a new Consumer this user. Fails if the Consumer exists, and has another.
    pub(super) fn with_user(self, user: Option<&str>) -> Result<Self, ApiError> {
        let Some(user) = user else { return Ok(self) };
        if self.existing.as_ref().is_some_and(|existing| existing.user.as_deref() != Some(user)) {
            return Err(ApiError::conflict(format!(
                "the Consumer {} exists, and its user is not {user}",
                self.name
            )));
        }
        Ok(Self { user: Some(user.to_owned()), ..self })
    }

    /// The team that a new key would have.
    pub(super) fn team(&self) -> Option<&String> {
        self.team.as_ref().or(self.existing.as_ref().and_then(|existing| existing.team.as_ref()))
    }

    /// The Consumer with this name, which may not exist. The fields for a new Consumer are left empty.
    fn named(name: ResourceName, snapshot: &Snapshot) -> Self {
        let existing = snapshot.consumers.by_name(&name.to_string()).cloned();
        Self { name, existing, organization: None, team: None, user: None, warnings: Vec::new() }
    }

    /// The personal Consumer of the user with this e-mail address, which may not exist.
    fn personal(user: &str, request: &KeyChange, snapshot: &Snapshot) -> Self {
        let of_user = |user: &str| Self {
            user: Some(user.to_owned()),
            ..Self::named(personal_consumer(user, snapshot), snapshot)
        };
        let target = of_user(user);
        // If this spelling has no Consumer, an existing key can only be in that of the lower-case address.
        let names_existing_key = request.remove.is_some() || request.end.is_some();
        if names_existing_key && target.existing.is_none() { of_user(&user.to_lowercase()) } else { target }
    }

    /// Checks a change by a caller who is not an admin to a Consumer other than their personal one, and returns the
    /// final target. For a team's service Consumer, its name gets the team's prefix. The error does not depend on
    /// whether a Consumer outside the caller's scope exists.
    fn within_scope(
        self,
        request: &KeyChange,
        principal: &Principal,
        snapshot: &Snapshot,
    ) -> Result<Self, ApiError> {
        let Grant { role, organization, team, user, read_content: _ } = principal.grant.clone();
        let is_visible = |one: &&Arc<Consumer>| {
            principal.sees(one.team.as_deref(), one.user.as_deref()) || principal.is_user(one.user.as_deref())
        };
        let visible = self.existing.as_ref().filter(is_visible);
        // Another Consumer of the caller's own user.
        if visible.is_some_and(|existing| principal.is_user(existing.user.as_deref())) {
            return Ok(Self { organization, team, user, ..self });
        }

        let names_service = self.user.is_none() && !request.consumer.contains('/');
        let target = if visible.is_some() {
            self
        } else if let Some(own_team) = &team
            && role == Role::TeamAdmin
            && names_service
        {
            let target = Self::named(service_name(own_team, &self.name.name)?, snapshot);
            if target.existing.as_ref().is_some_and(|existing| !is_visible(&existing)) {
                return Err(ApiError::forbidden(format!("the name {} is taken", target.name)));
            }
            Self { organization, team, ..target }
        } else {
            let scope = if role == Role::Member {
                "your own keys"
            } else {
                "your own keys and your team's. People create their own keys"
            };
            return Err(ApiError::forbidden(format!("you can manage only {scope}")));
        };

        if request.add.is_some() && target.existing.as_ref().is_some_and(|existing| existing.user.is_some()) {
            return Err(ApiError::forbidden("you cannot create a key in another person's name"));
        }
        Ok(target)
    }
}

/// The key of a Consumer in the store.
pub(crate) fn consumer_key(ResourceName { namespace, name }: &ResourceName) -> ResourceKey {
    forms::key("Consumer", namespace, name)
}

/// The name of a user's personal Consumer. A manifest may have named it after the user in lower case.
pub(crate) fn personal_consumer(user: &str, snapshot: &Snapshot) -> ResourceName {
    let name_for = |user: &str| ResourceName::new(person::NAMESPACE, person::consumer_name(user));
    let is_theirs = |name: &ResourceName| {
        let consumer = snapshot.consumers.by_name(&name.to_string());
        consumer.is_some_and(|consumer| consumer.user.as_deref() == Some(user))
    };
    let exact = name_for(user);
    let lowercase = name_for(&user.to_lowercase());
    if !is_theirs(&exact) && is_theirs(&lowercase) { lowercase } else { exact }
}

/// The name of a team's Consumer for a service, such as `search.ci` for `ci` in the team `search`. The prefix keeps
/// teams from taking each other's names.
fn service_name(team: &str, requested: &str) -> Result<ResourceName, ApiError> {
    let prefix = format!("{}.", person::label(team));
    let name = format!("{prefix}{}", requested.strip_prefix(&prefix).unwrap_or(requested));
    if person::is_personal(&name) {
        return Err(ApiError::bad_request("consumer: names with `-at-` are reserved for people"));
    }
    Ok(ResourceName::new(person::NAMESPACE, name))
}

/// The name of the Consumer that the caller's own model requests are booked to: the one whose `jwt` names them, or else
/// a name derived from their user. `None` if the caller has neither.
pub(super) fn own_consumer(principal: &Principal, snapshot: &Snapshot) -> Option<ResourceName> {
    let bound = bound_consumer(principal, snapshot).map(|consumer| consumer.name.clone());
    bound.or_else(|| {
        Some(ResourceName::new(person::NAMESPACE, person::consumer_name(principal.grant.user.as_ref()?)))
    })
}

/// The Consumer whose `jwt` names the caller, unless it belongs to a tenant. A person is matched by the subject of
/// their sign-in. A token that an admin has created has no subject, so it is matched by its user.
fn bound_consumer<'s>(principal: &Principal, snapshot: &'s Snapshot) -> Option<&'s Arc<Consumer>> {
    let consumers = &snapshot.consumers;
    let issuer = &snapshot.sign_in.as_ref()?.issuer;
    let bound = match principal.person() {
        Some(person) => consumers.by_subject(issuer, &person.subject),
        None => consumers.of_issuer(issuer).find(|one| principal.is_user(one.user.as_deref())),
    };
    bound.filter(|bound| !bound.is_tenant)
}

/// Whether the `jwt` of `consumer` names the caller.
pub(super) fn is_bound_to(principal: &Principal, snapshot: &Snapshot, consumer: &Consumer) -> bool {
    bound_consumer(principal, snapshot).is_some_and(|bound| bound.name == consumer.name)
}
