//! Budget: a limit on requests, tokens or cost in a time window.

use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{AmountText, DayText, GatewayDuration, HeaderName, Pattern, Untyped};
use super::{Resource, TOLLGATE_GROUP};

/// Limits requests, tokens or cost in a time window, in total or separately per team, user, model or other dimension.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BudgetSpec {
    /// Selects the requests that the budget applies to. All conditions must match, and `*` in a value matches any
    /// sequence of characters. Defaults to all requests.
    #[serde(default, rename = "match")]
    pub(crate) covers: BudgetMatch,
    /// The dimensions that split the budget into separate buckets: organization, team, user, consumer, endUser, apiKey,
    /// session, model, route, backend, header:NAME or label:NAME. If empty, all requests share one bucket. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "set"))]
    pub(crate) per: Vec<DimensionSpec>,
    /// Settings for `per: [session]`.
    pub(crate) sessions: Option<SessionsSpec>,
    /// The unit to count: requests, inputTokens, outputTokens, totalTokens, cachedInputTokens, reasoningTokens, cost,
    /// or {cel: expression}. An expression has the same variables as an AIGatewayRoute's llmRequestCosts.
    pub(crate) unit: Untyped,
    /// The limit of each bucket: an integer with an optional suffix k, M or G. For the unit cost, an amount of money
    /// such as `250.00 USD`.
    pub(crate) limit: AmountText,
    /// Limits for single buckets, which replace `limit` there. A bucket keeps its spend when its override is added,
    /// changed or removed. At most 1,000.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub(crate) overrides: Vec<BudgetOverride>,
    /// When the budget resets. Exactly one of `every`, `rolling` and `lifetime` must be set.
    pub(crate) window: BudgetWindow,
    /// The part of each bucket that only one region may spend, keyed by region name (the --region flag of the nodes).
    /// The amounts have the same format as `limit`, and their sum must not exceed `limit`. Not supported for rolling
    /// windows. At most 64 regions.
    #[serde(default)]
    // Omits the CEL rule of `AmountText`: for 64 entries it exceeds the API server's cost limit.
    #[schemars(extend("maxProperties" = 64, "additionalProperties" = {"x-kubernetes-int-or-string": true}))]
    pub(crate) reserved: BTreeMap<String, AmountText>,
    /// How the limit is enforced. `strict`, the default, reserves a request's cost before admitting it. `{bounded:
    /// {perNode: amount}}` lets each node exceed the limit by that amount. `shadow` only counts.
    #[serde(default)]
    pub(crate) enforcement: Option<Untyped>,
    /// How much a request reserves. With Adaptive, the default, a request reserves an estimate of its usage when little
    /// budget remains. With Full, it always reserves the worst case, so that the provider's bill cannot exceed the
    /// reservation.
    #[serde(default)]
    pub(crate) reservation: ReservationSpec,
    /// The action for a request that exceeds the budget. Refuse, the default, refuses it. NextPriority sends it to the
    /// backends of the next priority.
    #[serde(default)]
    pub(crate) on_exhausted: OnExhaustedSpec,
    /// The HTTP status of a refusal that the client should not retry: 429, the default, or 402. Many agents retry every
    /// 429 for minutes, and stop at 402. A refusal that ends within a minute always has 429.
    #[serde(default)]
    #[schemars(schema_with = "refusal_status")]
    pub(crate) refusal_status: Option<u16>,
}

/// How a Budget treats agent sessions.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SessionsSpec {
    /// A session's spend is forgotten when it has been idle for this long, from 1s to 744h. Defaults to 1h.
    pub(crate) idle_timeout: Option<GatewayDuration>,
    /// What happens to a request that names no session. Defaults to Share.
    #[serde(default)]
    pub(crate) without_session: WithoutSession,
}

/// What happens to a request that names no session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum WithoutSession {
    /// All such requests of a consumer count as one session.
    #[default]
    Share,
    /// The budget does not apply.
    Skip,
    /// The request is refused with status 400.
    Refuse,
}

/// The limit of one bucket.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BudgetOverride {
    /// The bucket, as an exact value for each dimension in `per`, such as `{team: search}`. Consumers, routes and
    /// backends are `namespace/name`, or a name in the Budget's namespace. An API key is its consumer and `/name`.
    #[serde(rename = "for")]
    #[schemars(extend("minProperties" = 1, "maxProperties" = 8))]
    pub(crate) bucket: BTreeMap<String, String>,
    /// The bucket's limit, in the same format as the Budget's.
    #[schemars(schema_with = "amount_without_rule")]
    pub(crate) limit: AmountText,
    /// The bucket's burst. Requires a rolling window. Defaults to the Budget's burst, scaled like the limit.
    #[serde(default)]
    #[schemars(schema_with = "amount_without_rule")]
    pub(crate) burst: Option<AmountText>,
    /// The time (RFC 3339) at which the override ends. The bucket then has its override without `until` again, or else
    /// the Budget's limit. By default, it never ends.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) until: Option<String>,
}

fn refusal_status(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "integer", "enum": [402, 429]})
}

/// Omits the CEL rule of `AmountText`: in a long list it exceeds the API server's cost limit.
fn amount_without_rule(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-int-or-string": true})
}

/// Conditions on a request. In every value, `*` matches any sequence of characters.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BudgetMatch {
    /// The consumer's organization.
    pub(crate) organization: Option<Pattern>,
    /// The consumer's team.
    pub(crate) team: Option<Pattern>,
    /// The consumer's user.
    pub(crate) user: Option<Pattern>,
    /// The Consumer, as `namespace/name`, or as a name in the Budget's namespace.
    pub(crate) consumer: Option<Pattern>,
    /// The name of an API key, usually together with `consumer`. A key that has replaced another one has the name of
    /// the first key that was replaced.
    pub(crate) api_key: Option<Pattern>,
    /// The end user named in a request from a Consumer with trustedForEndUsers. For other Consumers, the Consumer's
    /// name is used as the end user.
    pub(crate) end_user: Option<Pattern>,
    /// Labels that the consumer must have. At most 8.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 8))]
    pub(crate) labels: BTreeMap<String, Pattern>,
    /// The requested model must match one of these. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) models: Vec<Pattern>,
    /// The selected AIGatewayRoute must match one of these, given as `namespace/name` or as a name in the Budget's
    /// namespace. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) routes: Vec<Pattern>,
    /// The selected AIServiceBackend must match one of these, in the same format as `routes`. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) backends: Vec<Pattern>,
    /// Request headers that must all match. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) headers: Vec<HeaderPattern>,
}

/// A header condition.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderPattern {
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// The value to match. `*` matches any sequence of characters.
    #[schemars(extend("x-tollgate-secret" = "adminOnly"))]
    pub(crate) value: Pattern,
}

/// When a budget resets: on a calendar schedule, continuously, or never.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "[has(self.every), has(self.rolling), has(self.lifetime)].filter(present, present).size() == 1",
        "message": "must have exactly one of every, rolling, lifetime",
    },
    {"rule": "!has(self.timeZone) || has(self.every)", "message": "timeZone requires the field 'every'"},
    {"rule": "!has(self.burst) || has(self.rolling)", "message": "burst requires the field 'rolling'"},
    {
        "rule": "!has(self.hour) || has(self.every) && self.every in ['day', 'week', 'month', 'year']",
        "message": "hour can only be set with every: day, week, month or year",
        "fieldPath": ".hour",
    },
    {
        "rule": "!has(self.day) || has(self.every) && (string(self.day).endsWith('day') ? self.every == 'week' : self.every in ['month', 'year'])",
        "message": "day must be a weekday name with every: week, or a number with every: month or year",
        "fieldPath": ".day",
    },
    {
        "rule": "!has(self.month) || has(self.every) && self.every == 'year'",
        "message": "month can only be set with every: year",
        "fieldPath": ".month",
    },
]))]
pub(crate) struct BudgetWindow {
    /// Resets the budget at the start of each second, minute, hour, day, week, month or year.
    pub(crate) every: Option<PeriodSpec>,
    /// The IANA time zone of the calendar. Requires `every`. Defaults to UTC.
    #[schemars(length(min = 1, max = 64))]
    pub(crate) time_zone: Option<String>,
    /// The hour at which a day, week, month or year starts, from 0 to 23. Defaults to 0.
    #[schemars(range(min = 0, max = 23))]
    pub(crate) hour: Option<i8>,
    /// The day on which the window starts: a name such as Wednesday for a week, or 1 to 31 for a month or year. In a
    /// shorter month, the last day is used. Defaults to Monday or 1.
    pub(crate) day: Option<DayText>,
    /// The month in which a year starts, from 1 to 12. Defaults to 1.
    #[schemars(range(min = 1, max = 12))]
    pub(crate) month: Option<i8>,
    /// Refills the budget continuously, at a rate of `limit` per this duration.
    pub(crate) rolling: Option<GatewayDuration>,
    /// The max amount that can be spent at once. Requires `rolling`. Defaults to `limit`.
    pub(crate) burst: Option<AmountText>,
    /// The budget never resets. Must be true if set.
    #[schemars(extend("x-kubernetes-validations" = [{"rule": "self", "message": "lifetime must be true if set"}]))]
    #[expect(dead_code, reason = "implied when every and rolling are unset")]
    pub(crate) lifetime: Option<bool>,
}

/// The period of a calendar window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum PeriodSpec {
    /// Each second.
    Second,
    /// Each minute.
    Minute,
    /// Each hour.
    Hour,
    /// Each day.
    Day,
    /// Each week, from Monday by default.
    Week,
    /// Each month, from the first day by default.
    Month,
    /// Each year, from January 1 by default.
    Year,
}

/// The action for a request that matches an exhausted budget.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum OnExhaustedSpec {
    /// Refuses the request.
    #[default]
    Refuse,
    /// Sends the request to the backends of the next priority.
    NextPriority,
}

/// How much of a budget a request reserves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum ReservationSpec {
    /// An estimate of the usage when little budget remains.
    #[default]
    Adaptive,
    /// Always the worst case.
    Full,
}

/// A dimension that splits a budget into buckets.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(transparent)]
pub(crate) struct DimensionSpec(
    #[schemars(
        length(max = 264),
        regex(
            pattern = r"^(organization|team|user|consumer|endUser|apiKey|session|model|route|backend|header:[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+|label:[!-~]+)$"
        )
    )]
    pub(crate) String,
);

pub(super) fn definition() -> Definition {
    definition_of_spec::<BudgetSpec>("Budget", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::Budget(Box::new(spec))
    })
    .with_crd(Crd { plural: "budgets", short_names: &[] })
}
