//! The Budgets behind the limits that a key, a user or a team gets without a manifest: a budget of money, and requests
//! and tokens per minute.
//!
//! They are ordinary Budgets, which are found again by their names: the holder's, and a suffix such as `.day` or `.rpm`.

use serde_json::{Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::limits::{Limits, LimitsChange, Period};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{ResourceMap, StoredResource, name_of};
use tollgate_config::{ActiveConfig, key_budgets};
use tollgate_crds::{CompiledBudget, ResourceName, Role, Snapshot};
use tollgate_identity::person;
use tollgate_ratelimit::money::{format_dollars, format_usd};
use tollgate_ratelimit::unit::Unit;

use super::forms::{self, Written};
use super::names;

/// The annotation with the role that has set a limit. An admin's limit has none.
const SET_BY: &str = "tollgate.dev/set-by";
/// A longer Consumer name is shortened in the names of Budgets.
const MAX_CONSUMER_BYTES: usize = 100;

/// Whose requests some limits cover.
pub(crate) struct LimitHolder {
    namespace: String,
    /// The start of the names of its Budgets.
    stem: String,
    /// The Budgets' `match`.
    selection: Value,
    /// The Budgets' `per`. The forms of teams have one, and leave `.month` out of the name.
    per: Option<&'static str>,
}

/// What one of the Budgets limits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Measure {
    Cost(Period),
    Requests,
    Tokens,
}

/// The resources before a change, and their snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Current<'a> {
    pub(crate) resources: &'a ResourceMap,
    pub(crate) snapshot: &'a Snapshot,
}

/// One of a holder's Budgets.
struct Existing<'a> {
    measure: Measure,
    key: &'a ResourceKey,
    stored: &'a StoredResource,
}

impl<'a> Current<'a> {
    pub(crate) fn of(config: &'a ActiveConfig) -> Self {
        Self { resources: &config.view.resources, snapshot: &config.snapshot }
    }
}

impl LimitHolder {
    /// `bucket` is the key's name, or that of the first key that it has replaced.
    pub(crate) fn key(consumer: &ResourceName, bucket: &str) -> Self {
        Self {
            namespace: consumer.namespace.clone(),
            stem: format!("{}{}", Self::prefix_of_keys(consumer), person::label(bucket)),
            selection: json!({"consumer": consumer.name, "apiKey": bucket}),
            per: None,
        }
    }

    /// All keys of a Consumer that have Budgets, each with its bucket name. A key may have been deleted.
    pub(crate) fn keys_of(consumer: &ResourceName, resources: &ResourceMap) -> Vec<(String, Self)> {
        let prefix = Self::prefix_of_keys(consumer);
        let mut found: Vec<(String, Self)> = Vec::new();
        for (key, stored) in with_prefix(resources, &consumer.namespace, &prefix) {
            // Another Consumer's name may begin like this one's, and then adds a segment.
            if key.name[prefix.len()..].split('.').count() != 2 {
                continue;
            }
            let object = stored.entry.written.to_raw_json().unwrap_or_default();
            if let Some(bucket) = object["spec"]["match"]["apiKey"].as_str()
                && found.iter().all(|(known, _)| known != bucket)
            {
                found.push((bucket.to_owned(), Self::key(consumer, bucket)));
            }
        }
        found
    }

    fn prefix_of_keys(ResourceName { name, .. }: &ResourceName) -> String {
        let name = if name.len() > MAX_CONSUMER_BYTES { &person::label(name) } else { name };
        format!("{}{name}.", key_budgets::PREFIX)
    }

    pub(crate) fn user(user: &str) -> Self {
        Self::of_platform(format!("user.{}", person::label(user)), json!({"user": user}), None)
    }

    pub(crate) fn team(team: &str) -> Self {
        Self::of_platform(format!("team.{}", person::label(team)), json!({"team": team}), Some("team"))
    }

    /// Each member of a team, separately.
    pub(crate) fn members(team: &str) -> Self {
        let selection = json!({"team": team, "user": "*"});
        Self::of_platform(format!("members.{}", person::label(team)), selection, Some("user"))
    }

    /// One user's requests in one team.
    pub(crate) fn member(team: &str, user: &str) -> Self {
        let stem = format!("member.{}.{}", person::label(team), person::label(user));
        Self::of_platform(stem, json!({"team": team, "user": user}), None)
    }

    fn of_platform(stem: String, selection: Value, per: Option<&'static str>) -> Self {
        Self { namespace: person::NAMESPACE.to_owned(), stem, selection, per }
    }

    /// The holder's budget and rates.
    pub(crate) fn limits(&self, current: Current<'_>) -> Limits {
        let mut limits = Limits::default();
        for existing in self.existing(current.resources) {
            let Some(limit) = existing.compiled(current.snapshot).map(|compiled| compiled.budget.limit)
            else {
                continue;
            };
            match existing.measure {
                Measure::Cost(period) => {
                    limits.budget = Some(format_dollars(limit));
                    limits.period = Some(period);
                }
                Measure::Requests => limits.requests_per_minute = Some(limit),
                Measure::Tokens => limits.tokens_per_minute = Some(limit),
            }
        }
        limits
    }

    /// The holder's budget of money.
    pub(crate) fn cost_budget<'a>(&self, current: Current<'a>) -> Option<&'a CompiledBudget> {
        let mut all = self.existing(current.resources);
        all.find(|one| one.measure.unit() == Unit::Cost)?.compiled(current.snapshot)
    }

    /// All of the holder's Budgets.
    pub(crate) fn all(&self, resources: &ResourceMap) -> impl Iterator<Item = ResourceKey> {
        self.removable_by(Role::Admin, resources)
    }

    /// The Budgets that a form may delete, and that no higher role has set.
    pub(crate) fn removable_by(
        &self,
        role: Role,
        resources: &ResourceMap,
    ) -> impl Iterator<Item = ResourceKey> {
        let own = self.existing(resources).filter(|one| self.manifest(one).is_ok());
        own.filter(move |one| forms::is_editable(one.stored) && one.set_by() <= role)
            .map(|one| one.key.clone())
    }

    /// Whether a higher role than `role` has set one of the limits.
    pub(crate) fn is_imposed_on(&self, role: Role, resources: &ResourceMap) -> bool {
        self.existing(resources).any(|one| self.manifest(&one).is_ok() && one.set_by() > role)
    }

    /// Writes the budget and the rates of `change`, on behalf of `role`.
    pub(crate) fn set(
        &self,
        change: &LimitsChange,
        role: Role,
        current: Current<'_>,
        written: &mut Written,
    ) -> Result<(), ApiError> {
        let budget = match &change.budget {
            Patch::Set(amount) => {
                read_dollars("budget", &amount.to_text())?.map_or(Patch::Remove, Patch::Set)
            }
            Patch::Keep => Patch::Keep,
            Patch::Remove => Patch::Remove,
        };
        let period = change.period.or(self.limits(current).period).unwrap_or(Period::Month);
        if !budget.is_keep() || change.period.is_some() {
            self.set_one((Measure::Cost(period), budget), role, current, written)?;
        }

        let rates = [
            (Measure::Requests, change.requests_per_minute, "requests_per_minute"),
            (Measure::Tokens, change.tokens_per_minute, "tokens_per_minute"),
        ];
        for (measure, rate, field) in rates.into_iter().filter(|(_, rate, _)| !rate.is_keep()) {
            if rate == Patch::Set(0) {
                return Err(ApiError::bad_request(format!(
                    "{field}: expected at least 1, or null for no limit"
                )));
            }
            self.set_one((measure, rate), role, current, written)?;
        }
        Ok(())
    }

    fn set_one(
        &self,
        (measure, limit): (Measure, Patch<u64>),
        role: Role,
        Current { resources, snapshot }: Current<'_>,
        written: &mut Written,
    ) -> Result<(), ApiError> {
        let old = self.existing(resources).find(|one| one.measure.unit() == measure.unit());
        let old_limit = old.as_ref().and_then(|old| old.compiled(snapshot)).map(|old| old.budget.limit);
        let limit = limit.applied_to(old_limit);

        let mut object = self.new_manifest(measure);
        let mut set_by = role;
        if let Some(old) = &old {
            object = self.manifest(old)?;
            let is_same_budget = limit.is_some() && old.measure == measure;
            if is_same_budget && limit == old_limit && old.set_by() >= role {
                return Ok(());
            }
            let may_raise = role > Role::Member && role >= old.set_by();
            let is_lowered = is_same_budget && limit <= old_limit;
            if !may_raise && !is_lowered {
                let message = format!("you can only lower the limit of {}; ask an admin", name_of(old.key));
                return Err(ApiError::forbidden(message).with_code(ErrorCode::LimitNotRaisable));
            }
            // A Budget cannot change its window, so another period means another Budget.
            if !is_same_budget {
                written.delete.push(old.key.clone());
                object["metadata"]["name"] = self.name(measure).into();
                object["spec"]["window"] = measure.window();
            }
            set_by = role.max(old.set_by());
        }

        let Some(limit) = limit else { return Ok(()) };
        object["spec"]["limit"] =
            if measure.unit() == Unit::Cost { format_usd(limit).into() } else { limit.into() };
        if set_by != Role::Admin {
            object["metadata"]["annotations"][SET_BY] = json!(set_by);
        } else if let Some(annotations) =
            object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
        {
            annotations.remove(SET_BY);
        }
        written.apply.push(object);
        Ok(())
    }

    fn existing<'a>(&self, resources: &'a ResourceMap) -> impl Iterator<Item = Existing<'a>> {
        with_prefix(resources, &self.namespace, &self.stem).filter_map(|(key, stored)| {
            let suffix = &key.name[self.stem.len()..];
            let measure = Measure::all().find(|measure| suffix == self.suffix(*measure))?;
            Some(Existing { measure, key, stored })
        })
    }

    fn name(&self, measure: Measure) -> String {
        format!("{}{}", self.stem, self.suffix(measure))
    }

    fn suffix(&self, measure: Measure) -> String {
        match measure {
            Measure::Cost(Period::Month) if self.per.is_some() => String::new(),
            Measure::Cost(Period::Never) => ".total".to_owned(),
            Measure::Cost(period) => format!(".{}", period.name()),
            Measure::Requests => ".rpm".to_owned(),
            Measure::Tokens => ".tpm".to_owned(),
        }
    }

    /// The stored manifest, for editing. Fails if somebody has used the name for another Budget.
    fn manifest(&self, existing: &Existing<'_>) -> Result<Value, ApiError> {
        let object = existing.stored.entry.written.to_raw_json().unwrap_or_default();
        if object["spec"]["match"] == self.selection {
            return Ok(object);
        }
        Err(ApiError::conflict(format!(
            "nothing was changed: {} exists, and has another `match`; change it with `tollgate apply`",
            name_of(existing.key)
        )))
    }

    fn new_manifest(&self, measure: Measure) -> Value {
        let metadata = forms::metadata(&ResourceName::new(&self.namespace, self.name(measure)));
        let mut spec =
            json!({"match": self.selection, "unit": measure.unit().name(), "window": measure.window()});
        if let Some(per) = self.per {
            spec["per"] = json!([per]);
        }
        json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "Budget", "metadata": metadata, "spec": spec})
    }
}

impl Measure {
    fn all() -> impl Iterator<Item = Self> {
        Period::ALL.into_iter().map(Self::Cost).chain([Self::Requests, Self::Tokens])
    }

    const fn unit(self) -> Unit {
        match self {
            Self::Cost(_) => Unit::Cost,
            Self::Requests => Unit::Requests,
            Self::Tokens => Unit::TotalTokens,
        }
    }

    fn window(self) -> Value {
        match self {
            Self::Cost(period) => window_of(period),
            Self::Requests | Self::Tokens => json!({"rolling": "1m"}),
        }
    }
}

impl Existing<'_> {
    fn compiled<'s>(&self, snapshot: &'s Snapshot) -> Option<&'s CompiledBudget> {
        let compiled = snapshot.quota.budgets.get(&format!("{}/{}", self.key.namespace, self.key.name))?;
        (compiled.budget.unit == self.measure.unit()).then_some(compiled)
    }

    fn set_by(&self) -> Role {
        let object = self.stored.entry.written.to_raw_json().unwrap_or_default();
        serde_json::from_value(object["metadata"]["annotations"][SET_BY].clone()).unwrap_or(Role::Admin)
    }
}

/// The key, as `CONSUMER/KEY`, whose own limit the Budget with this full name is.
pub(crate) fn key_of(budget: &str, resources: &ResourceMap) -> Option<String> {
    let (namespace, name) =
        budget.split_once('/').filter(|(_, name)| name.starts_with(key_budgets::PREFIX))?;
    let object = resources.get(&forms::key("Budget", namespace, name))?.entry.written.to_raw_json()?;
    let selection = &object["spec"]["match"];
    Some(format!("{}/{}", selection["consumer"].as_str()?, selection["apiKey"].as_str()?))
}

/// The `window` of a Budget with this period.
pub(crate) fn window_of(period: Period) -> Value {
    if period == Period::Never { json!({"lifetime": true}) } else { json!({"every": period}) }
}

/// Reads an amount of dollars, with or without its currency, as nano-USD. Returns `None` for a blank text.
pub(crate) fn read_dollars(field: &str, text: &str) -> Result<Option<u64>, ApiError> {
    let text = names::clean(text);
    if text.is_empty() {
        return Ok(None);
    }
    let is_number = text.chars().all(|letter| letter.is_ascii_digit() || ".,_".contains(letter));
    let amount = if is_number { format!("{text} USD") } else { text.clone() };
    let invalid = |expected| ApiError::bad_request(format!("{field}: expected {expected}, got `{text}`"));
    tollgate_crds::read_amount(&amount, &Unit::Cost).map(Some).map_err(invalid)
}

/// The Budgets whose names start with `prefix`.
fn with_prefix<'a, 'p>(
    resources: &'a ResourceMap,
    namespace: &'p str,
    prefix: &'p str,
) -> impl Iterator<Item = (&'a ResourceKey, &'a StoredResource)> + use<'a, 'p> {
    let later =
        resources.range(forms::key("Budget", namespace, prefix)..).map(|(key, stored)| (key, &**stored));
    later.take_while(move |(key, _)| {
        key.kind == "Budget" && key.namespace == namespace && key.name.starts_with(prefix)
    })
}
