//! BillingAccount: a provider's reports of usage and cost, which the ledger is compared with.

use schemars::JsonSchema;
use serde::Deserialize;

use super::consumer::KeyReference;
use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{Pattern, PriceText};
use super::{Resource, TOLLGATE_GROUP};

/// An organization at a provider, whose usage and cost reports `tollgate reconcile` reads.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BillingAccountSpec {
    /// Whose report API it has.
    pub(crate) provider: ReportProvider,
    /// The Secret that holds an admin key of the organization. No backend may use the same key.
    pub(crate) admin_key_ref: KeyReference,
    /// The AIServiceBackends that the organization pays for, as `namespace/name` or as names in this namespace. `*`
    /// matches any sequence of characters. Defaults to all backends of the provider. From 1 to 64.
    #[schemars(length(min = 1, max = 64))]
    pub(crate) backends: Option<Vec<Pattern>>,
    /// The address of the API, without `/v1`. Defaults to the provider's own.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) url: Option<String>,
    /// Makes the leader compare the last seven closed days once a day.
    pub(crate) daily: Option<DailyCheck>,
    /// Leaves usage without an API key, such as that of claude.ai, out of comparisons and statements.
    pub(crate) exclude_usage_without_key: Option<bool>,
}

/// The providers whose reports Tollgate reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum ReportProvider {
    /// The usage and cost endpoints of OpenAI's Admin API.
    #[serde(rename = "OpenAI")]
    OpenAi,
    /// The usage and cost endpoints of Anthropic's Analytics API.
    Anthropic,
}

/// When the webhook is told about a day. The difference must exceed both amounts.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct DailyCheck {
    /// A percentage of the day's cost. Defaults to `"1"`.
    pub(crate) threshold_percent: Option<PriceText>,
    /// An amount in USD. Defaults to `"1"`.
    #[serde(rename = "thresholdUSD")]
    pub(crate) threshold_usd: Option<PriceText>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("BillingAccount", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::BillingAccount(Box::new(spec))
    })
    .with_crd(Crd { plural: "billingaccounts", short_names: &[] })
}
