//! The production checklist: `/v1/doctor`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Extensible;

/// An item of the checklist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    OpenRoutes,
    ClientTls,
    AdminAuth,
    AdminTls,
    Certificates,
    Nodes,
    Voters,
    Zones,
    Clock,
    Configuration,
    Budgets,
    Prices,
    ProviderIds,
}

/// The result of the checklist.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Report {
    pub checks: Vec<Extensible<Check>>,
    /// The checks without a finding.
    pub passed: Vec<Extensible<Check>>,
    pub findings: Vec<Finding>,
    /// What may be a mistake, but fails no check.
    pub warnings: Vec<String>,
    /// Nodes of release 0.2.0 do not report it.
    pub catalog: Option<CatalogAge>,
}

/// How old the catalog's prices are.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CatalogAge {
    /// The day of the last import, or of the built-in prices if they are newer.
    pub date: String,
    /// The days since then.
    pub days: u32,
}

/// A failed check.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Finding {
    pub check: Extensible<Check>,
    /// What is wrong.
    pub problem: String,
    /// What to do about it.
    pub action: String,
}

impl Check {
    /// The whole checklist, in the order in which it is reported.
    pub const ALL: [Self; 13] = [
        Self::OpenRoutes,
        Self::ClientTls,
        Self::AdminAuth,
        Self::AdminTls,
        Self::Certificates,
        Self::Nodes,
        Self::Voters,
        Self::Zones,
        Self::Clock,
        Self::Configuration,
        Self::Budgets,
        Self::Prices,
        Self::ProviderIds,
    ];
}
