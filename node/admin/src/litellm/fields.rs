//! Reads the fields of a request. A field is read by taking it, and a request fails if one with a value is left, so no
//! restriction is dropped silently.

use jiff::SignedDuration;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::limits::{AmountText, LimitsChange, Period};
use tollgate_runtime::clock;

use crate::admin_request::AdminRequest;
use crate::params::pairs;

/// The fields that restrict nothing, and have no effect here.
const IGNORED: [&str; 6] = ["send_invite_email", "soft_budget", "tags", "config", "sort_by", "sort_order"];
/// The entries of `metadata` that LiteLLM enforces (`LiteLLM_ManagementEndpoint_MetadataFields` in `_types.py`).
const RESTRICTING_METADATA: [&str; 17] = [
    "model_rpm_limit",
    "model_tpm_limit",
    "model_itpm_limit",
    "model_otpm_limit",
    "mcp_rpm_limit",
    "tag_rpm_limit",
    "enforced_params",
    "enforced_batch_output_expires_after",
    "enforced_file_expires_after",
    "allowed_vector_store_indexes",
    "allowed_passthrough_routes",
    "denied_passthrough_routes",
    "end_user_budget_id",
    "require_trace_id",
    "guardrails",
    "policies",
    "team_member_key_duration",
];
/// The names in `models` that allow all models (`SpecialModelNames` in `_types.py`).
const ALL_MODELS: [&str; 2] = ["all-proxy-models", "all-team-models"];
const MAX_PAGE_SIZE: usize = 100;

/// The fields of a body or a query that have not been read yet.
pub(super) struct Fields(Map<String, Value>);

/// The budget of a key, user or team, as a request sets it.
pub(super) struct BudgetFields {
    pub(super) amount: Patch<AmountText>,
    pub(super) duration: Patch<String>,
}

/// A part of a list.
pub(super) struct Paging {
    pub(super) page: usize,
    pub(super) size: usize,
}

impl Fields {
    pub(super) async fn of_body(request: &mut AdminRequest) -> Result<Self, ApiError> {
        request.body.take().json().await.map(Self)
    }

    pub(super) fn of_query(request: &AdminRequest) -> Self {
        Self(pairs(request.uri.query()).into_iter().map(|(name, value)| (name, value.into())).collect())
    }

    pub(super) const fn new(fields: Map<String, Value>) -> Self {
        Self(fields)
    }

    pub(super) fn patch<T: DeserializeOwned>(&mut self, name: &str) -> Result<Patch<T>, ApiError> {
        let Some(value) = self.0.remove(name) else { return Ok(Patch::Keep) };
        serde_json::from_value(value).map_err(|error| ApiError::bad_request(format!("{name}: {error}")))
    }

    pub(super) fn optional<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, ApiError> {
        Ok(self.patch(name)?.applied_to(None))
    }

    /// Like `patch`. An empty text counts as null.
    pub(super) fn text_patch(&mut self, name: &str) -> Result<Patch<String>, ApiError> {
        let patch = self.patch::<String>(name)?;
        Ok(if patch.value().is_some_and(|text| text.trim().is_empty()) { Patch::Remove } else { patch })
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, ApiError> {
        Ok(self.text_patch(name)?.applied_to(None))
    }

    pub(super) fn required<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, ApiError> {
        self.optional(name)?.ok_or_else(|| ApiError::bad_request(format!("{name}: expected a value")))
    }

    /// Takes a field if its value restricts nothing.
    pub(super) fn allow(&mut self, name: &str, harmless: &[Value]) {
        if self.0.get(name).is_some_and(|value| harmless.contains(value)) {
            self.0.remove(name);
        }
    }

    /// Takes the `spend` of something new, if it is zero.
    pub(super) fn allow_zero_spend(&mut self) {
        self.allow("spend", &[0.into(), 0.0.into()]);
    }

    /// Reads `models`, `rpm_limit` and `tpm_limit`.
    pub(super) fn limits(&mut self) -> Result<LimitsChange, ApiError> {
        let mut models = self.patch::<Vec<String>>("models")?;
        if models
            .value()
            .is_some_and(|models| models.iter().any(|model| ALL_MODELS.contains(&model.as_str())))
        {
            models = Patch::Remove;
        }
        Ok(LimitsChange {
            requests_per_minute: self.patch("rpm_limit")?,
            tokens_per_minute: self.patch("tpm_limit")?,
            models,
            ..LimitsChange::default()
        })
    }

    pub(super) fn budget(&mut self, amount: &str, duration: &str) -> Result<BudgetFields, ApiError> {
        let budget = BudgetFields { amount: self.patch(amount)?, duration: self.text_patch(duration)? };
        match budget.duration.value() {
            Some(text) if period_of(text).is_none() => Err(ApiError::bad_request(format!(
                "{duration}: expected one calendar period, such as 1h, 1d, 7d, 30d, 1mo or 12mo, got `{text}`"
            ))),
            Some(_) | None => Ok(budget),
        }
    }

    /// Reads `duration`, and returns the expiry in RFC 3339. `-1` means none.
    pub(super) fn expiry(&mut self) -> Result<Patch<String>, ApiError> {
        let duration = self.text_patch("duration")?;
        if duration.value().is_some_and(|text| text == "-1") {
            return Ok(Patch::Remove);
        }
        duration.try_map(|text| {
            let seconds =
                tollgate_import::parse_seconds(text).and_then(|seconds| i64::try_from(seconds).ok());
            let end =
                seconds.and_then(|seconds| clock::now().checked_add(SignedDuration::from_secs(seconds)).ok());
            let invalid =
                || ApiError::bad_request(format!("duration: expected one such as 30m or 90d, got `{text}`"));
            end.map(|end| end.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()).ok_or_else(invalid)
        })
    }

    pub(super) fn metadata(&mut self) -> Result<Patch<Map<String, Value>>, ApiError> {
        let metadata = self.patch::<Map<String, Value>>("metadata")?;
        let entries = metadata.value().into_iter().flatten();
        let mut restrictions =
            entries.filter(|(name, value)| RESTRICTING_METADATA.contains(&name.as_str()) && !is_empty(value));
        match restrictions.next() {
            Some((name, _)) => Err(unsupported(&format!("metadata.{name}"))),
            None => Ok(metadata),
        }
    }

    pub(super) fn paging(&mut self, size_field: &str) -> Result<Paging, ApiError> {
        let mut number = |name: &str, default: usize| match self.text(name)? {
            Some(text) => crate::params::count(name, &text).map_err(ApiError::bad_request),
            None => Ok(default),
        };
        Ok(Paging { page: number("page", 1)?, size: number(size_field, 10)?.min(MAX_PAGE_SIZE) })
    }

    /// Fails if a field with a value has not been read.
    pub(super) fn finish(self) -> Result<(), ApiError> {
        let mut left =
            self.0.iter().filter(|(name, value)| !IGNORED.contains(&name.as_str()) && !is_empty(value));
        left.next().map_or(Ok(()), |(name, _)| Err(unsupported(name)))
    }
}

impl BudgetFields {
    /// Adds the budget to `limits`. `stored` is the duration that an earlier request has set, and `period` that of the
    /// existing budget. A new budget without a duration never resets.
    pub(super) fn add_to(&self, limits: &mut LimitsChange, stored: Option<&str>, period: Option<Period>) {
        limits.budget = self.amount.clone();
        limits.period = match &self.duration {
            Patch::Set(duration) => period_of(duration),
            Patch::Remove => Some(Period::Never),
            Patch::Keep if period.is_some() => None,
            Patch::Keep => stored.and_then(period_of).or(Some(Period::Never)),
        };
    }
}

impl Paging {
    pub(super) fn of<T>(&self, all: Vec<T>) -> impl Iterator<Item = T> + use<T> {
        all.into_iter().skip((self.page - 1).saturating_mul(self.size)).take(self.size)
    }
}

pub(super) fn period_of(duration: &str) -> Option<Period> {
    Period::named(tollgate_import::calendar_period(duration)?)
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Number(_) => false,
    }
}

fn unsupported(field: &str) -> ApiError {
    ApiError::bad_request(format!("{field}: Tollgate cannot enforce this field, so nothing was changed"))
}
