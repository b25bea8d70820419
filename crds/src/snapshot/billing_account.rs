//! A provider's reports of usage and cost, and the backends that they cover.

use tollgate_ratelimit::selector::matches;
use tollgate_ratelimit::unit::Amount;

use super::{Backend, ResourceName, Sensitive};
use crate::resources::ReportProvider;

/// A valid BillingAccount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BillingAccount {
    /// Its name.
    pub name: ResourceName,
    /// Whose API it has.
    pub provider: ReportProvider,
    /// The API's address, without `/v1`.
    pub url: String,
    /// Reads the reports.
    pub admin_key: Sensitive,
    /// The backends that it pays for.
    pub scope: BackendScope,
    /// Set if the leader checks it daily.
    pub daily: Option<Threshold>,
}

/// Some backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendScope {
    /// Those of these vendors.
    Vendors(Vec<&'static str>),
    /// Those that match one of these patterns for `namespace/name`.
    Names(Vec<String>),
}

/// The difference on one day that causes an alert. It must exceed both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Threshold {
    /// In billionths of a percent of the day's cost.
    pub nano_percent: u64,
    /// In nano-dollars.
    pub nano_usd: Amount,
}

impl BackendScope {
    /// Whether it has the backend.
    pub fn covers(&self, backend: &Backend) -> bool {
        self.covers_name(&backend.name.to_string(), backend.vendor().unwrap_or_default())
    }

    /// Whether it has the backend with this name and vendor, which may no longer exist.
    pub fn covers_name(&self, name: &str, vendor: &str) -> bool {
        match self {
            Self::Vendors(vendors) => vendors.contains(&vendor),
            Self::Names(patterns) => patterns.iter().any(|pattern| matches(pattern, name)),
        }
    }
}
