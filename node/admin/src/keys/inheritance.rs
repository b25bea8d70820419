//! Limits a new key to what admins have allowed its creator, so that nobody gains access by creating a key.
//!
//! Restrictions are written as `limitedTo` on a key, a Consumer or a Team. The creator's *own* Consumer is the one that
//! their model requests are booked to. If it has a `limitedTo`, that applies. Otherwise the key must be within the
//! limits of one of the user's *other* Consumers. Combining the limits of several could allow what none of them does.
//!
//! A key has no organization, labels or aliases, so the Consumer gets them: the creator's own one, or a new one for a
//! service. The own Consumer also gets `requestsAtOnce`, because each new key would otherwise add to the concurrency.

use std::sync::Arc;

use serde_json::{Map, Value};
use tollgate_admin_types::error::ApiError;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::ResourceMap;
use tollgate_crds::{Consumer, Loaded, Network, ResourceName, Snapshot};
use tollgate_ratelimit::selector::matches;

use super::target::Target;
use crate::forms;

const AT_ONCE: &str = "requestsAtOnce";

/// The limits that apply together to a call with one existing credential: its key's, its Consumer's and its Team's.
type Layers<'a> = Vec<Limits<'a>>;

/// The fields of a `limitedTo` that restrict something. There is at least one.
struct Limits<'a> {
    fields: Map<String, Value>,
    /// The namespace of the resource that has them.
    namespace: &'a str,
}

/// The person who creates a key.
pub(super) struct Creator<'a> {
    /// The Consumer that their own model requests are booked to.
    pub(super) own: Option<ResourceName>,
    /// The user whose other Consumers count. `None` if the key replaces one that an admin has created.
    pub(super) user: Option<&'a str>,
    pub(super) resources: &'a ResourceMap,
    pub(super) snapshot: &'a Snapshot,
}

impl<'a> Limits<'a> {
    /// Reads the `limitedTo` of `parent`, which is a part of `loaded`.
    fn of(parent: &Value, loaded: &'a Loaded) -> Option<Self> {
        Self::in_namespace(parent, &loaded.name.namespace)
    }

    fn in_namespace(parent: &Value, namespace: &'a str) -> Option<Self> {
        let mut fields = parent["limitedTo"].as_object()?.clone();
        fields.retain(|_, allowed| !is_unlimited(allowed));
        (!fields.is_empty()).then_some(Self { fields, namespace })
    }

    fn of_spec(loaded: &'a Loaded) -> Option<Self> {
        Self::of(&loaded.to_json()["spec"], loaded)
    }
}

impl<'a> Creator<'a> {
    /// Gives `key`, a new key of `target`, the limits that it lacks. Fails if it asks for more than the creator has.
    /// `manifest` is the manifest of `target`, and gets what a key cannot have.
    pub(super) fn restrict(
        &self,
        key: &mut Value,
        target: &Target,
        manifest: &mut ConsumerManifest,
    ) -> Result<(), ApiError> {
        let namespace = &target.name.namespace;
        let is_own = self.own.as_ref() == Some(&target.name);
        let own = self.own.as_ref().and_then(|own| self.snapshot.consumers.by_name(&own.to_string()));
        let own = own.filter(|_| !is_own);
        let takes_attributes = is_own || target.existing.is_none();
        if let Some(own) = own.filter(|_| takes_attributes) {
            inherit_attributes(&mut manifest.object["spec"], own);
        }
        let own_manifest = self.own.as_ref().and_then(|own| self.active("Consumer", own));
        if let Some(limits) = own_manifest.and_then(Limits::of_spec) {
            // A key of the own Consumer is already bound by that Consumer's limits.
            if !is_own {
                apply(&limits, key, namespace)?;
            }
            if let Some(own) = own {
                self.inherit_aliases(own, target, manifest)?;
            }
            // A lone `requestsAtOnce` may have been copied here for an earlier key, so the other Consumers still count.
            if limits.fields.keys().any(|field| field != AT_ONCE) {
                return Ok(());
            }
        }

        let team = target.team();
        let mut others: Vec<_> = self.snapshot.consumers.all().filter(|other| self.is_other(other)).collect();
        // The Consumers in the new key's team are tried first.
        others.sort_by_key(|other| other.team.as_ref() != team);
        let alternatives = others.iter().flat_map(|other| {
            self.restrictions(other, team.is_none()).into_iter().map(|layers| (Arc::as_ref(other), layers))
        });
        if let Some((source, layers)) = fit_into_first(alternatives, key, namespace)? {
            self.inherit_aliases(source, target, manifest)?;
            let spec = &mut manifest.object["spec"];
            if let Some(max) = layers.iter().find_map(|limits| limits.fields.get(AT_ONCE))
                && is_own
                && spec.pointer("/limitedTo/requestsAtOnce").is_none()
            {
                spec["limitedTo"][AT_ONCE] = max.clone();
            }
        }
        for other in others.into_iter().filter(|_| takes_attributes) {
            inherit_attributes(&mut manifest.object["spec"], other);
        }
        Ok(())
    }

    /// Gives `target` the aliases with which the limits of `source` are read. Without one, a list that has its name
    /// would allow the real model of that name. Fails if that would change a service's other keys.
    fn inherit_aliases(
        &self,
        source: &Consumer,
        target: &Target,
        manifest: &mut ConsumerManifest,
    ) -> Result<(), ApiError> {
        let of_team =
            target.team().and_then(|team| self.snapshot.teams.get(team)).map(|team| &team.model_aliases);
        let present = target.existing.as_ref().map(|existing| &existing.model_aliases).or(of_team);
        for (alias, model) in &source.model_aliases {
            let is_usable =
                source.allowlists().all(|list| list.allows_model(alias) || list.allows_model(model));
            let is_literal = !alias.contains('$') && !model.contains('$');
            if !is_usable || !is_literal || present.is_some_and(|present| present.contains_key(alias)) {
                continue;
            }
            if self.own.as_ref() != Some(&target.name) && !manifest.keys.is_empty() {
                return Err(ApiError::forbidden(format!(
                    "your limits depend on the alias {alias}, which {} lacks; choose a new consumer",
                    target.name
                )));
            }
            manifest.object["spec"]["modelAliases"][alias] = model.clone().into();
        }
        Ok(())
    }

    /// Whether this is a Consumer of the creator's user besides their own. A tenant's Consumer does not count.
    fn is_other(&self, consumer: &Consumer) -> bool {
        let users = consumer.user.as_deref().zip(self.user);
        users.is_some_and(|(user, creator)| user.eq_ignore_ascii_case(creator))
            && self.own.as_ref() != Some(&consumer.name)
            && !consumer.is_tenant
    }

    /// The alternative sets of limits under which the user can call as `consumer`. There is one for each key if all its
    /// keys are restricted, and otherwise at most one, without a key's limits. `includes_team` adds the limits of the
    /// Consumer's Team, and is set if the new key has no team of its own.
    fn restrictions(&self, consumer: &Consumer, includes_team: bool) -> Vec<Layers<'a>> {
        let Some(loaded) = self.active("Consumer", &consumer.name) else { return Vec::new() };
        let team = consumer.bound_by.as_ref().filter(|_| includes_team);
        let team = team.and_then(|team| self.active("Team", &team.resource));
        let shared = || Limits::of_spec(loaded).into_iter().chain(team.and_then(Limits::of_spec));

        let object = loaded.to_json();
        let keys = object["spec"]["apiKeys"].as_array().into_iter().flatten();
        // `None` if any key is unrestricted.
        let key_limits: Option<Vec<_>> = keys.map(|key| Limits::of(key, loaded)).collect();
        let mut alternatives: Vec<Layers<'a>> = Vec::new();
        for limits in key_limits.unwrap_or_default() {
            alternatives.push(std::iter::once(limits).chain(shared()).collect());
        }
        if alternatives.is_empty() {
            alternatives.push(shared().collect());
        }
        alternatives.retain(|layers| !layers.is_empty());
        alternatives
    }

    /// The last valid version of a resource, which stays active while the latest is invalid.
    fn active(&self, kind: &str, name: &ResourceName) -> Option<&'a Loaded> {
        let stored = self.resources.get(&forms::key(kind, &name.namespace, &name.name))?;
        stored.good.as_deref().or(stored.written.as_deref())
    }
}

/// Gives `key` the limits of `earlier` that it lacks, and fails if it asks for more. Both are keys in `namespace`.
pub(super) fn inherit(key: &mut Value, earlier: &Value, namespace: &str) -> Result<(), ApiError> {
    Limits::in_namespace(earlier, namespace).map_or(Ok(()), |limits| apply(&limits, key, namespace))
}

/// Whether `key` has all limits of `earlier`, or narrower ones.
pub(super) fn is_within(key: &Value, earlier: &Value, namespace: &str) -> bool {
    let mut filled = key.clone();
    inherit(&mut filled, earlier, namespace).is_ok() && filled == *key
}

/// Copies the organization and the labels of `from` that a Consumer's `spec` does not have yet.
fn inherit_attributes(spec: &mut Value, from: &Consumer) {
    // A `$` would start a variable.
    if let Some(organization) = from.organization.as_ref().filter(|name| !name.contains('$'))
        && spec.get("organization").is_none()
    {
        spec["organization"] = organization.clone().into();
    }
    for (name, value) in from.own_labels() {
        let is_missing = spec.get("labels").and_then(|labels| labels.get(&name)).is_none();
        if is_missing && !value.contains('$') {
            spec["labels"][name] = value.into();
        }
    }
}

/// Applies the first alternative that allows what `key` asks for, and returns it with its Consumer. If none allows it,
/// returns the first one's error. Without any alternative, the key stays as it is.
fn fit_into_first<'a>(
    alternatives: impl Iterator<Item = (&'a Consumer, Layers<'a>)>,
    key: &mut Value,
    namespace: &str,
) -> Result<Option<(&'a Consumer, Layers<'a>)>, ApiError> {
    let mut first_error = None;
    for (consumer, layers) in alternatives {
        let mut restricted = key.clone();
        match layers.iter().try_for_each(|limits| apply(limits, &mut restricted, namespace)) {
            Ok(()) => {
                *key = restricted;
                return Ok(Some((consumer, layers)));
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    first_error.map_or(Ok(None), Err)
}

/// Fills in the limits that `key` lacks, and fails if it asks for more than `limits` allow. `namespace` is the
/// namespace of the key's Consumer.
fn apply(limits: &Limits<'_>, key: &mut Value, namespace: &str) -> Result<(), ApiError> {
    for (field, allowed) in &limits.fields {
        let has_namespace = ["routes", "gateways", "backends"].contains(&field.as_str());

        let requested = &mut key["limitedTo"][field];
        let patterns = qualified_names(allowed, has_namespace.then_some(limits.namespace));
        if is_unlimited(requested) {
            *requested = if allowed.is_array() { patterns.clone().into() } else { allowed.clone() };
        }

        // An object holds label patterns, an array holds name patterns or networks, and a number is a maximum.
        let is_within = match (allowed, requested) {
            (Value::Object(labels), Value::Object(requested)) => labels.iter().all(|(name, pattern)| {
                let value = requested.entry(name).or_insert_with(|| pattern.clone());
                pattern.as_str().zip(value.as_str()).is_some_and(|(pattern, value)| matches(pattern, value))
            }),
            (Value::Array(_), requested) => {
                let covers = if field == "addresses" { covers_network } else { matches };
                let names = qualified_names(requested, has_namespace.then_some(namespace));
                names.iter().all(|name| patterns.iter().any(|pattern| covers(pattern, name)))
            }
            (Value::Number(allowed), requested) => requested.as_u64() <= allowed.as_u64(),
            _ => false,
        };
        if !is_within {
            return Err(ApiError::forbidden(format!("limitedTo.{field} must be within your own: {allowed}")));
        }
    }
    Ok(())
}

/// The names in a list. If `namespace` is set, it is added to the names that have none.
fn qualified_names(list: &Value, namespace: Option<&str>) -> Vec<String> {
    let qualify = |name: &str| match namespace {
        Some(namespace) if !name.contains('/') => format!("{namespace}/{name}"),
        Some(_) | None => name.to_owned(),
    };
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(qualify).collect()
}

fn is_unlimited(limit: &Value) -> bool {
    limit.is_null() || limit.as_array().is_some_and(Vec::is_empty)
}

fn covers_network(allowed: &str, requested: &str) -> bool {
    match (Network::parse(allowed), Network::parse(requested)) {
        (Some(allowed), Some(requested)) => allowed.covers(&requested),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_gets_every_limit_of_its_creator() {
        let own = "kind: Consumer\nmetadata: {name: a, namespace: ours}\nspec: {limitedTo: {models: ['sm*'], routes: [chat], \
                   addresses: [10.0.0.0/8], backendLabels: {region: 'eu-*'}, requestsAtOnce: 5}}";
        let own = tollgate_crds::parse_as_is("a", own).0.remove(0);
        let own = Limits::of_spec(&own).unwrap();
        let inherited = json!({
            "models": ["sm*"], "routes": ["ours/chat"], "addresses": ["10.0.0.0/8"], "backendLabels": {"region": "eu-*"}, "requestsAtOnce": 5,
        });
        #[rustfmt::skip]
        let rows = [
            ("models",         json!([]),                   Some(json!(["sm*"]))),
            ("models",         json!(["small"]),            Some(json!(["small"]))),
            ("models",         json!(["*"]),                None),
            ("routes",         json!(["chat"]),             None),
            ("addresses",      json!(["10.1.0.0/16"]),      Some(json!(["10.1.0.0/16"]))),
            ("addresses",      json!(["10.0.0.0/7"]),       None),
            ("backendLabels",  json!({"zdr": "yes"}),       Some(json!({"zdr": "yes", "region": "eu-*"}))),
            ("backendLabels",  json!({"region": "us-1"}),   None),
            ("requestsAtOnce", json!(6),                    None),
        ];
        for (field, requested, want) in rows {
            let mut key = json!({"limitedTo": {field: requested}});
            let got = apply(&own, &mut key, "default").ok().map(|()| key["limitedTo"].take());
            let want = want.map(|value| {
                let mut all = inherited.clone();
                all[field] = value;
                all
            });
            assert_eq!(got, want, "{field}: {requested}");
        }
    }
}
