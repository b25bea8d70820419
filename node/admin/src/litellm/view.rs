//! Describes keys, users and teams in LiteLLM's shapes (`LiteLLM_VerificationToken`, `LiteLLM_UserTable` and
//! `LiteLLM_TeamTable` in `schema.prisma`).

use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use serde_json::{Value, json};
use tollgate_admin_types::limits::Limits;
use tollgate_config::ActiveConfig;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::litellm_fields::LiteLlmFields;
use tollgate_crds::{Consumer, KeyRecord};
use tollgate_identity::secret::HASH_PREFIX;
use tollgate_ledger::query::{Field, Query};
use tollgate_pipeline::quota::budget_status_of_key;
use tollgate_protocols::key_info::litellm::budget_duration;
use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_runtime::clock;

use super::fields::period_of;
use crate::keys::target::consumer_key;
use crate::keys::{self, personal_consumer, short_name};
use crate::limit_budgets::{Current, LimitHolder};
use crate::{Admin, teams};

/// The configuration of one response. Blocks when it needs the ledger.
pub(super) struct View<'a> {
    admin: &'a Admin,
    pub(super) config: Arc<ActiveConfig>,
    /// The total cost of each key, user and team, by `Owner`. Each is read from the ledger when it is first needed.
    totals: [OnceCell<Option<HashMap<String, u64>>>; 3],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Key,
    User,
    Team,
}

impl<'a> View<'a> {
    pub(super) fn new(admin: &'a Admin) -> Self {
        Self { admin, config: admin.gateway.config.latest(), totals: Default::default() }
    }

    /// Like `new`, for the response to a change. It does not wait for the ledger, so `spend` needs a budget.
    pub(super) fn without_ledger(admin: &'a Admin) -> Self {
        Self { totals: [const { None }; 3].map(OnceCell::from), ..Self::new(admin) }
    }

    pub(super) fn key(&self, key: &KeyRecord) -> Value {
        let info = keys::info::describe(key, &self.config, &self.admin.gateway.member);
        let duration = self.budget_duration_of(key);
        let token = self.token(key);
        let fields = json!({
            "token": token,
            "token_id": token,
            "key_name": short_name(key),
            "key_alias": info.id,
            "user_id": info.user,
            "team_id": info.team,
            "expires": info.expires_at,
            "created_at": info.created_at,
            "blocked": key.is_suspended,
            "metadata": info.metadata.unwrap_or_default(),
            "models": info.limits.models,
            "max_parallel_requests": info.limits.concurrent_requests,
        });
        merged(fields, self.limits(&keys::info::holder(key), (Owner::Key, &key.key), duration))
    }

    /// The hash of a key, without its prefix.
    pub(super) fn token(&self, key: &KeyRecord) -> Option<String> {
        Some(self.config.snapshot.consumers.hash_of(&key.key)?.strip_prefix(HASH_PREFIX)?.to_owned())
    }

    pub(super) fn budget_duration_of(&self, key: &KeyRecord) -> Option<String> {
        let stored = self.config.view.resources.get(&consumer_key(&key.consumer.name))?;
        ConsumerManifest::read(stored.written.as_deref()?)?.origins.remove(short_name(key))?.budget_duration
    }

    pub(super) fn user(&self, user: &str) -> Value {
        let LiteLlmFields { alias, email, role, metadata, budget_duration, teams: _ } =
            self.fields_of_user(user);
        let own = self.own_consumer(user);
        let concurrency = own.and_then(|own| {
            self.config.snapshot.quota.budgets.get(&format!("Consumer/{}/at-once", own.full_name))
        });
        let fields = json!({
            "user_id": user,
            "user_alias": alias,
            "user_email": email,
            "user_role": role,
            "metadata": metadata.unwrap_or_default(),
            "teams": self.teams_of(user),
            "models": own.map_or(&[][..], |own| own.allowlist.model_patterns()),
            "max_parallel_requests": concurrency.map(|compiled| compiled.budget.limit),
        });
        merged(fields, self.limits(&LimitHolder::user(user), (Owner::User, user), budget_duration))
    }

    pub(super) fn own_consumer(&self, user: &str) -> Option<&Arc<Consumer>> {
        let snapshot = &self.config.snapshot;
        let own = snapshot.consumers.by_name(&personal_consumer(user, snapshot).to_string());
        own.filter(|own| own.user.as_deref() == Some(user))
    }

    pub(super) fn fields_of_user(&self, user: &str) -> LiteLlmFields {
        let stored =
            self.own_consumer(user).and_then(|own| self.config.view.resources.get(&consumer_key(&own.name)));
        stored.map_or_default(|stored| LiteLlmFields::of(stored))
    }

    /// Whether a user has this `user_email`. Most users' manifests need not be parsed for that.
    pub(super) fn has_email(&self, user: &str, email: &str) -> bool {
        let stored =
            self.own_consumer(user).and_then(|own| self.config.view.resources.get(&consumer_key(&own.name)));
        let may_have_it = stored
            .is_some_and(|stored| stored.entry.written.text().to_lowercase().contains(&email.to_lowercase()));
        may_have_it && self.fields_of_user(user).email.is_some_and(|own| own.eq_ignore_ascii_case(email))
    }

    /// The teams that a user was added to, and that of their own Consumer.
    pub(super) fn teams_of(&self, user: &str) -> BTreeSet<String> {
        let added = self.fields_of_user(user).teams.into_iter().map(|membership| membership.team);
        let existing = added.filter(|team| self.config.snapshot.teams.get(team).is_some());
        existing.chain(self.own_consumer(user).and_then(|own| own.team.clone())).collect()
    }

    /// All users who have a Consumer.
    pub(super) fn users(&self) -> BTreeSet<&str> {
        self.config.snapshot.consumers.all().filter_map(|consumer| consumer.user.as_deref()).collect()
    }

    /// The keys whose Consumer `is_wanted`, ordered by name.
    pub(super) fn keys_of(&self, is_wanted: impl Fn(&Consumer) -> bool) -> Vec<KeyRecord> {
        let consumers = &self.config.snapshot.consumers;
        consumers.all().filter(|one| is_wanted(one)).flat_map(|one| consumers.keys_of(one)).cloned().collect()
    }

    /// A team without its members, which take a search of all users.
    pub(super) fn team(&self, team: &str) -> Value {
        let LiteLlmFields { alias, metadata, budget_duration, .. } = self.fields_of_team(team);
        let found = self.config.snapshot.teams.get(team);
        let of_members = LimitHolder::members(team).limits(Current::of(&self.config));
        let fields = json!({
            "team_id": team,
            "team_alias": alias.as_deref().unwrap_or(team),
            "metadata": metadata.unwrap_or_default(),
            "models": found.map_or(&[][..], |found| found.allowlist.model_patterns()),
            "model_aliases": found.map(|found| &found.model_aliases),
            "blocked": false,
            "team_member_budget": of_members.budget.as_deref().and_then(dollars),
            "team_member_rpm_limit": of_members.requests_per_minute,
            "team_member_tpm_limit": of_members.tokens_per_minute,
        });
        merged(fields, self.limits(&LimitHolder::team(team), (Owner::Team, team), budget_duration))
    }

    pub(super) fn fields_of_team(&self, team: &str) -> LiteLlmFields {
        let found = self.config.snapshot.teams.get(team);
        let stored = found.and_then(|found| self.config.view.resources.get(&teams::key_of(&found.resource)));
        stored.map_or_default(|stored| LiteLlmFields::of(stored))
    }

    /// A user's entries in a team's `members_with_roles` and `team_memberships`.
    pub(super) fn member(&self, team: &str, user: &str) -> (Value, Value) {
        let LiteLlmFields { email, teams, .. } = self.fields_of_user(user);
        let role = teams.iter().find(|one| one.team == team).map_or("user", |one| &one.role);
        let budget = self.budget(&LimitHolder::member(team, user), "");
        let spend = budget.as_ref().map(|budget| &budget["spend"]);
        (
            json!({"user_id": user, "user_email": email, "role": role}),
            json!({"user_id": user, "team_id": team, "spend": spend, "litellm_budget_table": budget}),
        )
    }

    /// The budget, the rates and the spend. Without a budget, the spend is the ledger's total.
    fn limits(&self, holder: &LimitHolder, (owner, name): (Owner, &str), written: Option<String>) -> Value {
        let Limits { period, requests_per_minute, tokens_per_minute, .. } =
            holder.limits(Current::of(&self.config));
        let bucket = if owner == Owner::Team { Key::from_values([name]).ok() } else { None };
        let mut fields = self.budget(holder, bucket.as_ref().map_or("", |key| &key.0)).unwrap_or_else(|| {
            let spend = self.total(owner, name).and_then(|total| dollars(&format_dollars(total)));
            json!({"max_budget": null, "budget_duration": null, "budget_reset_at": null, "spend": spend})
        });
        // The duration is returned as it was written, unless the budget has another period by now.
        if let Some(written) = written.filter(|written| period.is_none() || period == period_of(written)) {
            fields["budget_duration"] = written.into();
        }
        merged(fields, json!({"rpm_limit": requests_per_minute, "tpm_limit": tokens_per_minute}))
    }

    fn budget(&self, holder: &LimitHolder, bucket: &str) -> Option<Value> {
        let compiled = holder.cost_budget(Current::of(&self.config))?;
        let status = budget_status_of_key(&self.admin.gateway.member, compiled, bucket).unwrap_or_default();
        Some(json!({
            "max_budget": dollars(&format_dollars(compiled.budget.limit)),
            "budget_duration": budget_duration(&compiled.budget.window),
            "budget_reset_at": status.resets_at(clock::unix_ms()),
            "spend": dollars(&format_dollars(status.spent)),
        }))
    }

    fn total(&self, owner: Owner, name: &str) -> Option<u64> {
        let totals = self.totals[owner as usize].get_or_init(|| {
            let columns: &[Column] = match owner {
                Owner::Key => &[Column::Consumer, Column::Key],
                Owner::User => &[Column::User],
                Owner::Team => &[Column::Team],
            };
            let group_by = columns.iter().copied().map(Field::Column).collect();
            let found = Query { group_by, allow_partial: true, ..Query::default() }
                .run(&self.admin.gateway.history.archiver);
            let lines =
                found.inspect_err(|error| tracing::warn!("cannot sum the spend: {error}")).ok()?.lines;
            let total = |line: &tollgate_ledger::query::Line| {
                (line.values().collect::<Vec<_>>().join("/"), line.counters.row().cost_nano_usd)
            };
            Some(lines.iter().map(total).collect())
        });
        Some(totals.as_ref()?.get(name).copied().unwrap_or(0))
    }
}

/// The fields of both objects. Those of `more` win.
pub(super) fn merged(mut fields: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut fields, more) {
        fields.extend(more);
    }
    fields
}

fn dollars(text: &str) -> Option<f64> {
    text.parse().ok()
}
