//! The two cost Budgets that the forms of a team write: one for the team, and one for each of its members.
//!
//! They are ordinary Budgets, which are found again by their names. For the team `search`, these are `team.search` and
//! `members.search`, with a suffix such as `.week` unless the period is a month.

use jiff::Timestamp;
use jiff::civil::Date;
use serde_json::{Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::teams::{LimitForm, LimitOverride, OverrideForm, TeamLimit};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::ResourceMap;
use tollgate_identity::person;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::unit::Unit;
use tollgate_runtime::clock;

use crate::forms::{self, Written};
use crate::limit_budgets::read_dollars;

const PERIODS: [&str; 4] = ["day", "week", "month", "year"];
const DEFAULT_PERIOD: &str = "month";

/// Whose spend a Budget limits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Team,
    Member,
}

/// One of a team's two Budgets, which need not exist.
#[derive(Clone, Copy)]
pub(super) struct TeamBudget<'a> {
    pub(super) team: &'a str,
    pub(super) holder: Holder,
    pub(super) resources: &'a ResourceMap,
}

impl Holder {
    /// The Budget's `per`. The team's own Budget has one too, because an override names a bucket by its `per` value.
    const fn dimension(self) -> &'static str {
        match self {
            Self::Team => "team",
            Self::Member => "user",
        }
    }
}

impl TeamBudget<'_> {
    /// The key of the Budget that exists, or else of a new monthly one.
    fn key(self) -> ResourceKey {
        let mut keys = PERIODS.into_iter().map(|period| self.key_for(period));
        keys.find(|key| self.resources.contains_key(key)).unwrap_or_else(|| self.key_for(DEFAULT_PERIOD))
    }

    /// A Budget cannot change its window, so each period has a name of its own.
    fn key_for(self, period: &str) -> ResourceKey {
        let prefix = match self.holder {
            Holder::Team => "team",
            Holder::Member => "members",
        };
        let suffix = if period == DEFAULT_PERIOD { String::new() } else { format!(".{period}") };
        forms::key("Budget", person::NAMESPACE, &format!("{prefix}.{}{suffix}", person::label(self.team)))
    }

    /// Whether a Budget's `spec` is that of this team and holder. Somebody may have used the name for another Budget.
    fn is_described_by(self, spec: &Value) -> bool {
        spec["match"]["team"] == self.team
            && spec["per"] == json!([self.holder.dimension()])
            && spec["unit"] == "cost"
    }

    /// The Budget's limit and overrides, if it exists.
    pub(super) fn status(self) -> Option<TeamLimit> {
        let key = self.key();
        let stored = self.resources.get(&key)?;
        let object = stored.good.as_ref().or(stored.written.as_ref())?.to_json();
        let spec = &object["spec"];
        if !self.is_described_by(spec) {
            return None;
        }

        let amount = |limit: &Value| tollgate_crds::read_amount(limit.as_str()?, &Unit::Cost).ok();
        let running = spec["overrides"].as_array().into_iter().flatten().filter(|one| !has_ended(one));
        let overrides = running.map(|one| LimitOverride {
            user: one["for"]["user"].as_str().map(str::to_owned),
            limit: amount(&one["limit"]).unwrap_or_default(),
            until_ms: end_of(one).and_then(|end| u64::try_from(end.as_millisecond()).ok()),
        });
        Some(TeamLimit {
            name: format!("{}/{}", key.namespace, key.name),
            limit: amount(&spec["limit"])?,
            every: spec["window"]["every"].as_str().map(str::to_owned),
            source: forms::source_name(stored),
            is_editable: forms::is_editable(stored),
            overrides: overrides.collect(),
        })
    }

    /// The stored manifest, for editing. Fails if the name belongs to another Budget.
    fn manifest(self) -> Result<Option<Value>, ApiError> {
        let key = self.key();
        let Some(stored) = self.resources.get(&key) else { return Ok(None) };
        match stored.entry.written.to_raw_json() {
            Some(object) if self.status().is_some() => Ok(Some(object)),
            Some(_) | None => Err(ApiError::conflict(format!(
                "nothing was changed: Budget {}/{} exists, and a form can edit only a cost budget that matches the team \
                 and has `per: [{}]`; change it with `tollgate apply`",
                key.namespace,
                key.name,
                self.holder.dimension()
            ))),
        }
    }

    /// Deletes the Budget, if it exists.
    pub(super) fn remove(self, written: &mut Written) {
        if self.status().is_some() {
            written.delete.push(self.key());
        }
    }

    /// Creates, changes or deletes the Budget.
    pub(super) fn set(
        self,
        LimitForm { limit, every }: &LimitForm,
        written: &mut Written,
    ) -> Result<(), ApiError> {
        let Some(limit) = read_dollars("limit", limit)? else {
            self.remove(written);
            return Ok(());
        };
        if let Some(every) = every.as_deref().filter(|every| !PERIODS.contains(every)) {
            return Err(ApiError::bad_request(format!(
                "every: expected day, week, month or year, got `{every}`"
            )));
        }
        let current = self.status();
        let is_same_period = current.as_ref().is_some_and(|current| current.every == *every);
        let new_period = if is_same_period { None } else { every.as_ref() };
        let is_same_limit = current.as_ref().is_some_and(|current| current.limit == limit);
        // Nothing changes, which is allowed even if the Budget is read-only.
        if new_period.is_none() && is_same_limit {
            self.keep(written);
            return Ok(());
        }

        let mut object = self.manifest()?.unwrap_or_else(|| self.new_manifest());
        object["spec"]["limit"] = format_usd(limit).into();
        if let Some(every) = new_period {
            let key = self.key_for(every);
            // Another period means another Budget, which replaces the old one.
            if key != self.key() {
                self.remove(written);
            }
            object["metadata"]["name"] = key.name.clone().into();
            set_period(&mut object, every);
        }
        written.apply.push(object);
        Ok(())
    }

    /// Writes the Budget as it is, so that the form's manifest is complete.
    pub(super) fn keep(self, written: &mut Written) {
        if self.status().is_some_and(|status| status.is_editable) {
            written.apply.extend(self.manifest().ok().flatten());
        }
    }

    fn new_manifest(self) -> Value {
        let covers = match self.holder {
            Holder::Team => json!({"team": self.team}),
            // The team's service keys have no user, and are not members.
            Holder::Member => json!({"team": self.team, "user": "*"}),
        };
        json!({
            "apiVersion": "tollgate.dev/v1alpha1",
            "kind": "Budget",
            "metadata": {"name": self.key().name},
            "spec": {
                "match": covers,
                "per": [self.holder.dimension()],
                "unit": "cost",
                "window": {"every": DEFAULT_PERIOD},
            },
        })
    }

    /// Sets or removes the override of one bucket, and drops the overrides that have ended. `value` is the bucket's
    /// team or user.
    pub(super) fn with_override(self, value: &str, form: &OverrideForm) -> Result<Value, ApiError> {
        let Some(mut object) = self.manifest()? else {
            let missing = if self.holder == Holder::Team { "budget" } else { "budget per member" };
            return Err(ApiError::unprocessable(format!(
                "the team {} has no {missing}; set one first",
                self.team
            )));
        };
        let limit = read_dollars("limit", &form.limit)?;
        let until = form.until.as_deref().map(str::trim).filter(|until| !until.is_empty());
        let bucket = json!({self.holder.dimension(): value});

        let mut overrides = object["spec"]["overrides"].as_array().cloned().unwrap_or_default();
        // A bucket can have both a permanent and a temporary override. The form replaces the one of its own kind, or
        // removes both if it has neither a limit nor an end.
        let removes_both = limit.is_none() && until.is_none();
        let is_same_kind = |one: &Value| end_of(one).is_some() == until.is_some();
        let is_replaced = |one: &Value| one["for"] == bucket && (removes_both || is_same_kind(one));
        overrides.retain(|one| !is_replaced(one) && !has_ended(one));
        if let Some(limit) = limit {
            let mut new = json!({"for": bucket, "limit": format_usd(limit)});
            if let Some(until) = until {
                let zone = object["spec"]["window"]["timeZone"].as_str().unwrap_or("UTC");
                new["until"] = read_end(until, zone)?.to_string().into();
            }
            overrides.push(new);
        }

        if !overrides.is_empty() {
            object["spec"]["overrides"] = overrides.into();
        } else if let Some(spec) = object["spec"].as_object_mut() {
            spec.remove("overrides");
        }
        Ok(object)
    }
}

/// Replaces the window of a Budget's manifest, and keeps its time zone.
fn set_period(object: &mut Value, every: &str) {
    let window = &mut object["spec"]["window"];
    let zone = window["timeZone"].take();
    *window = json!({"every": every});
    if !zone.is_null() {
        window["timeZone"] = zone;
    }
}

/// When an override ends. `None` for a permanent one.
fn end_of(entry: &Value) -> Option<Timestamp> {
    entry["until"].as_str()?.parse().ok()
}

fn has_ended(entry: &Value) -> bool {
    end_of(entry).is_some_and(|end| end <= clock::now())
}

/// Reads when an override ends: an RFC 3339 time, or a date, which means the end of that day in `zone`.
fn read_end(text: &str, zone: &str) -> Result<Timestamp, ApiError> {
    let end_of_day =
        || Ok::<_, jiff::Error>(Date::strptime("%Y-%m-%d", text)?.tomorrow()?.in_tz(zone)?.timestamp());
    match text.parse::<Timestamp>().or_else(|_| end_of_day()) {
        Ok(end) if end > clock::now() => Ok(end),
        Ok(_) => Err(ApiError::bad_request(format!("until: expected a time in the future, got `{text}`"))),
        Err(_) => Err(ApiError::bad_request(format!(
            "until: expected a date such as 2030-01-31, or an RFC 3339 time, got `{text}`"
        ))),
    }
}
