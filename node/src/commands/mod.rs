//! The CLI's subcommands.

mod admin_client;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod budget;
pub(crate) mod crds;
pub(crate) mod doctor;
pub(crate) mod explain;
pub(crate) mod guardrail;
pub(crate) mod help;
pub(crate) mod import;
pub(crate) mod init;
pub(crate) mod inspect;
pub(crate) mod keys;
pub(crate) mod kubernetes;
pub(crate) mod ledger;
pub(crate) mod login;
pub(crate) mod offboard;
pub(crate) mod prices;
pub(crate) mod pseudonymize;
pub(crate) mod reconcile;
pub(crate) mod refusals;
pub(crate) mod regions;
pub(crate) mod requests;
pub(crate) mod resources;
pub(crate) mod run;
mod sessions;
pub(crate) mod simulate_provider;
pub(crate) mod statement;
mod terminal;
mod times;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod validate;

use terminal::{fail, print, report};
