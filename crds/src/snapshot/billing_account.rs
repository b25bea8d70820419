//! A compiled BillingAccount: an account at a provider, whose reports of usage and cost are compared with the ledger.
//!
//! It says where the reports are read and which backends they cover. A `BillRule` maps charges on a bill to models and
//! token types.

use tollgate_ratelimit::selector::matches;
use tollgate_ratelimit::unit::Amount;

use super::{Backend, ResourceName, Sensitive};
use crate::resources::{BilledTokenType, ChargeKind, ReportProvider};

/// A valid BillingAccount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BillingAccount {
    /// The BillingAccount's name.
    pub name: ResourceName,
    /// The provider whose API serves the reports.
    pub provider: ReportProvider,
    /// The API's address, without `/v1`.
    pub url: String,
    /// The key with which the reports are read.
    pub admin_key: Sensitive,
    /// The backends that the account pays for.
    pub scope: BackendScope,
    /// The threshold of the leader's daily check. If `None`, the account is not checked daily.
    pub daily: Option<Threshold>,
    /// Whether usage without an API key is excluded from comparisons and statements.
    pub excludes_usage_without_key: bool,
}

/// Classifies the charges on a bill whose name contains a given text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BillRule {
    /// The text to find in a charge's name, in lower case.
    pub contains: String,
    /// The model, or a pattern for the models that share the charge.
    pub model: Option<String>,
    /// The type of the tokens that the charge counts.
    pub token_type: Option<BilledTokenType>,
    /// How the charge is counted. If `None`, the charge keeps its kind.
    pub treat_as: Option<ChargeKind>,
}

/// A set of backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendScope {
    /// All backends of these vendors.
    Vendors(Vec<&'static str>),
    /// The backends whose `namespace/name` matches one of these patterns.
    Names(Vec<String>),
}

/// An alert is raised if a day's reported cost differs from the ledger by more than both of these values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threshold {
    /// The relative difference, in billionths of a percent of the day's cost.
    pub nano_percent: u64,
    /// The absolute difference, in nano-dollars.
    pub nano_usd: Amount,
}

impl BackendScope {
    /// Whether the set contains the backend.
    pub fn covers(&self, backend: &Backend) -> bool {
        self.covers_name(&backend.name.to_string(), backend.vendor().unwrap_or_default())
    }

    /// Whether the set contains the backend with this name and vendor. That backend may no longer exist.
    pub fn covers_name(&self, name: &str, vendor: &str) -> bool {
        match self {
            Self::Vendors(vendors) => vendors.contains(&vendor),
            Self::Names(patterns) => patterns.iter().any(|pattern| matches(pattern, name)),
        }
    }
}
