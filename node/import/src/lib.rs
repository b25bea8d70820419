//! Converts a LiteLLM proxy's configuration and database export into manifests. It does no I/O of its own.
//!
//! ```text
//! config.yaml ─ config ─▶ deployments ─▶ backends, prices ─▶ routes ─┐
//!                    └──▶ settings (master key, global limits) ──────┼─▶ manifests + report
//! export.json ─ database ─▶ keys ─▶ Consumers, Budgets ──────────────┘
//! ```
//!
//! Two invariants hold. Settings are read by removing them from [`fields::Fields`], and whatever remains is reported,
//! so nothing is dropped silently. A key whose access restrictions cannot be expressed is left out.
//!
//! Sources are paths in the Python package `litellm` 1.115.1.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod access;
mod addresses;
mod aliases;
mod backends;
mod cache;
mod clouds;
mod config;
mod database;
mod deployments;
mod fallbacks;
mod fields;
mod guardrails;
mod keys;
mod limits;
mod manifests;
mod mutations;
mod prices;
mod providers;
mod report;
mod restrictions;
mod routes;
mod settings;
mod teams;
mod tls;
mod variables;

use std::cell::RefCell;
use std::io;
use std::path::Path;

use self::addresses::InvalidAddresses;
use self::config::ConfigError;
use self::database::DatabaseError;
use self::fields::Fields;
use self::manifests::Manifests;
use self::report::Report;
use self::variables::{UNSET, Variables};

pub use self::limits::{calendar_period, parse_seconds};

/// Reads a text file.
pub(crate) type ReadFile<'a> = &'a dyn Fn(&Path) -> io::Result<String>;

/// What to import.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The path of `config.yaml`.
    pub config: &'a Path,
    /// The JSON of the database export.
    pub database: Option<&'a str>,
    /// Whether the operator enforces `allowed_ips` elsewhere.
    pub ignores_allowed_ips: bool,
    /// Looks up an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    pub read_file: ReadFile<'a>,
}

/// The result of an import.
pub struct Output {
    /// The YAML documents. Empty if there is nothing to import.
    pub manifests: String,
    /// What was not carried over, as text for the operator. It never contains a setting's value.
    pub report: String,
}

/// Why nothing was imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error(transparent)]
    AllowedIps(#[from] InvalidAddresses),
}

/// The state that all steps share.
struct Import<'a> {
    input: Input<'a>,
    variables: &'a Variables<'a>,
    report: Report,
    manifests: Manifests,
    /// The time zone of calendar budgets.
    time_zone: Option<String>,
    guardrails: guardrails::Labels,
}

/// Fails only if a file cannot be read, or if the import would widen access.
pub fn convert(input: Input<'_>) -> Result<Output, ImportError> {
    let mut report = Report::default();
    let mut config = config::load(input.config, input.read_file, &mut report)?;
    let variables = Variables::new(input.variable, config.remove("environment_variables").as_ref());
    let mut config = Fields::new("", variables.to_templates(config.into()), &variables);
    let mut sections = settings::Sections::take(&mut config);
    let time_zone = sections.library.text("timezone");
    let mut import = Import {
        input,
        variables: &variables,
        report,
        manifests: Manifests::default(),
        time_zone,
        guardrails: guardrails::Labels::new(),
    };

    let deployments = deployments::read(&mut import, &mut config, &mut sections);
    let models = routes::write(&mut import, &deployments.all, &mut sections);
    let policy = settings::write(&mut import, &mut sections, &models)?;
    guardrails::write(&mut import, &mut config);
    cache::write(&mut import, &mut sections.library);
    if let Some(export) = input.database {
        keys::write(&mut import, &database::Database::parse(export)?, &models, &policy)?;
    }
    settings::require_authentication(&mut import, &policy);
    deployments.backends.write(&mut import);
    sections.finish(&mut import.report);
    config.finish(&mut import.report);
    for name in variables.unused() {
        import
            .report
            .dropped(format!("environment_variables.{name}"), "No imported setting uses this variable");
    }
    // Give every variable that is still unset a default, or a node would reject its resource.
    // Names in aliases and fallbacks can have variables too.
    let report = RefCell::new(import.report);
    import.manifests.map_strings(&|text| variables.or_default(text, UNSET, &mut report.borrow_mut()));
    Ok(Output { manifests: import.manifests.to_yaml(), report: report.into_inner().to_string() })
}

#[cfg(test)]
mod inheritance_test;
#[cfg(test)]
mod properties_test;
#[cfg(test)]
mod provider_test;
#[cfg(test)]
#[path = "litellm_test.rs"]
mod tests;
