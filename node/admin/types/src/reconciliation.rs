//! Comparisons with providers' bills: `/v1/ledger/reconciliation` and `/v1/reconciliation/daily`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tollgate_finance::focus::Export;
use tollgate_finance::reconcile::report::AccountReport;

use crate::regions::MissingRegion;

/// The sums of billing exports, as `tollgate reconcile` sends them.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Exports {
    /// One per provider.
    pub exports: Vec<Export>,
}

/// A comparison of the ledger with each provider account.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Reconciliation {
    pub accounts: Vec<AccountReport>,
    /// The regions whose recent usage the ledger lacks.
    pub missing_regions: Vec<MissingRegion>,
}

/// The leader's daily comparisons.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DailyChecks {
    /// Only the totals, without `lines` and `teams`.
    pub accounts: Vec<DailyCheck>,
}

/// The latest daily comparison of one account.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DailyCheck {
    /// When it was made, in Unix milliseconds.
    pub at_ms: u64,
    #[serde(flatten)]
    pub report: AccountReport,
}
