//! Shows a caller's budgets in the shapes of LiteLLM 1.116.0 (`info_key_fn`, `user_info` and `team_info` in
//! `proxy/management_endpoints`).
//!
//! LiteLLM has one budget where a caller may have many here, so each answer shows the one with the least left.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tollgate_config::ActiveConfig;
use tollgate_config::litellm_fields::LiteLlmFields;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{CompiledBudget, Consumer, KeyRecord};
use tollgate_identity::consumer::key_name;
use tollgate_identity::secret;
use tollgate_pipeline::quota::BudgetStatus;
use tollgate_pipeline::refusal::Refusal;
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::window::{Fixed, Period, Rolling, Window};

use super::Subject;

/// A bucket of an enforced budget of money.
pub(super) struct CostBucket {
    /// Whose spend it counts. `None` if it is shared beyond the team.
    owner: Option<Subject>,
    has_all_models: bool,
    duration: Option<String>,
    status: BudgetStatus,
    resets_at: Option<String>,
}

/// The caller, and the buckets that they spend from.
pub(super) struct Reader<'a> {
    pub(super) config: &'a ActiveConfig,
    pub(super) consumer: Option<&'a Consumer>,
    pub(super) key: Option<&'a KeyRecord>,
    pub(super) buckets: Vec<&'a CostBucket>,
}

/// The `budget_duration` of a window. `None` if it never resets.
pub fn budget_duration(window: &Window) -> Option<String> {
    let duration = match window {
        Window::Lifetime => return None,
        Window::Rolling(Rolling { period_ms, .. }) => return Some(format!("{}s", period_ms.div_ceil(1_000))),
        Window::Fixed(Fixed { every, .. }) => match every {
            Period::Second => "1s",
            Period::Minute => "1m",
            Period::Hour => "1h",
            Period::Day => "1d",
            Period::Week => "7d",
            Period::Month => "30d",
            Period::Year => "12mo",
        },
    };
    Some(duration.to_owned())
}

impl CostBucket {
    pub(super) fn new(compiled: &CompiledBudget, status: BudgetStatus, resets_at: Option<String>) -> Self {
        let budget = &compiled.budget;
        // A pattern such as `user: "*"` puts many users into one bucket.
        let exact =
            budget.covers.matchers.iter().filter(|one| one.patterns.iter().all(|name| !name.contains('*')));
        let dimensions: Vec<&Dimension> =
            exact.map(|matcher| &matcher.dimension).chain(&budget.per).collect();
        let is_of_key = |dimension: &&Dimension| {
            matches!(dimension, Dimension::ApiKey | Dimension::EndUser | Dimension::Session { .. })
        };
        let owner = if dimensions.iter().any(is_of_key) {
            Some(Subject::Key)
        } else if dimensions.contains(&&Dimension::User) || dimensions.contains(&&Dimension::Consumer) {
            Some(Subject::User)
        } else {
            dimensions.contains(&&Dimension::Team).then_some(Subject::Team)
        };
        let has_all_models =
            compiled.model_patterns().next().is_none() && !budget.per.contains(&Dimension::Model);
        Self { owner, has_all_models, duration: budget_duration(&budget.window), status, resets_at }
    }
}

impl Reader<'_> {
    /// Fails if the query names another key, user or team. The answer would otherwise pass for theirs.
    pub(super) fn check_asks_about_self(&self, subject: Subject, query: &str) -> Result<(), Refusal> {
        let parameter = match subject {
            Subject::Key => "key",
            Subject::User => "user_id",
            Subject::Team => "team_id",
        };
        let asked = form_urlencoded::parse(query.as_bytes())
            .find(|(name, value)| name == parameter && !value.is_empty());
        let Some((_, asked)) = asked else { return Ok(()) };
        let is_own = match subject {
            Subject::Key => self.key.is_none_or(|key| {
                let own = self.config.snapshot.consumers.hash_of(&key.key).unwrap_or_default();
                own == secret::hash(&asked) || own.strip_prefix(secret::HASH_PREFIX) == Some(&asked)
            }),
            Subject::User => self.user_id() == Some(&asked),
            Subject::Team => self.team_id() == Some(&asked),
        };
        if is_own { Ok(()) } else { Err(denied(format!("{parameter}: a key can only ask about its own"))) }
    }

    pub(super) fn key_info(&self) -> Value {
        let mut info = self.tightest(|_| true);
        info["key_name"] = json!(self.key.and_then(|key| key_name(&key.consumer.full_name, Some(&key.key))));
        info["key_alias"] = json!(self.key.and_then(KeyRecord::id).map(|id| &**id));
        info["user_id"] = json!(self.user_id());
        info["team_id"] = json!(self.team_id());
        let expiry =
            self.key.and_then(|key| jiff::Timestamp::from_second(key.not_after_s?.try_into().ok()?).ok());
        info["expires"] = json!(expiry.map(|at| at.to_string()));
        info["models"] = json!(self.models());

        // Each duration can appear only once.
        let mut windows: BTreeMap<&String, &CostBucket> = BTreeMap::new();
        for bucket in self.buckets.iter().filter(|bucket| bucket.has_all_models) {
            let Some(duration) = &bucket.duration else { continue };
            if windows.get(duration).is_none_or(|other| bucket.status.left() < other.status.left()) {
                windows.insert(duration, bucket);
            }
        }
        let limit = |(duration, bucket): (&&String, &&CostBucket)| json!({"budget_duration": duration, "max_budget": dollars(bucket.status.limit), "reset_at": bucket.resets_at});
        info["budget_limits"] = windows.iter().map(limit).collect();
        let usage = windows
            .iter()
            .map(|(duration, bucket)| (*duration, json!({"current_spend": dollars(bucket.status.spent)})));
        info["budget_limits_usage"] = usage.collect();
        info
    }

    pub(super) fn user_info(&self) -> Value {
        // A key that stands for nobody else is its own user.
        let has_user = self.consumer.is_some_and(|consumer| consumer.user.is_some());
        let mut user = self.tightest(|bucket| !has_user || bucket.owner == Some(Subject::User));
        user["user_id"] = json!(self.user_id());
        json!({"user_id": self.user_id(), "user_info": user, "keys": [], "teams": Vec::from_iter(self.team())})
    }

    pub(super) fn team_info(&self) -> Result<Value, Refusal> {
        let team = self.team().ok_or_else(|| denied("this key has no team".to_owned()))?;
        Ok(json!({"team_id": self.team_id(), "team_info": team, "keys": [], "team_memberships": []}))
    }

    fn team(&self) -> Option<Value> {
        let id = self.team_id()?;
        let resource = self.consumer?.bound_by.as_ref().map(|team| &team.resource);
        let mut teams = of_kind(&self.config.view.resources, "Team");
        let stored = resource
            .and_then(|name| teams.find(|(key, _)| key.namespace == name.namespace && key.name == name.name));
        let alias = stored.and_then(|(_, stored)| LiteLlmFields::of(stored).alias);

        let mut team = self.tightest(|bucket| bucket.owner == Some(Subject::Team));
        team["team_id"] = id.into();
        team["team_alias"] = alias.as_deref().unwrap_or(id).into();
        Some(team)
    }

    /// The budget with the least left. One for all models comes before one for some.
    fn tightest(&self, is_wanted: impl Fn(&CostBucket) -> bool) -> Value {
        let wanted = self.buckets.iter().filter(|bucket| is_wanted(bucket));
        let bucket = wanted.min_by_key(|bucket| (!bucket.has_all_models, bucket.status.left()));
        json!({
            "spend": bucket.map(|bucket| dollars(bucket.status.spent)),
            "max_budget": bucket.map(|bucket| dollars(bucket.status.limit)),
            "budget_duration": bucket.map(|bucket| &bucket.duration),
            "budget_reset_at": bucket.map(|bucket| &bucket.resets_at),
        })
    }

    /// The narrowest list of models that the key, its Consumer or its Team has. Empty if none has one.
    fn models(&self) -> &[String] {
        let lists = self.key.into_iter().flat_map(KeyRecord::allowlists).filter(|list| list.limits_models());
        lists.last().map_or(&[], |list| list.model_patterns())
    }

    /// Clients expect a user or a team, so a Consumer with neither is its own user.
    fn user_id(&self) -> Option<&str> {
        let consumer = self.consumer?;
        consumer.user.as_deref().or(consumer.team.is_none().then_some(&consumer.full_name))
    }

    fn team_id(&self) -> Option<&str> {
        self.consumer?.team.as_deref()
    }
}

fn dollars(nano_usd: u64) -> Option<f64> {
    format_dollars(nano_usd).parse().ok()
}

const fn denied(reason: String) -> Refusal {
    Refusal::Denied { reason, client: None }
}
