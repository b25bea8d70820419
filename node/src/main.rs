//! The `tollgate` binary. This file only dispatches to the subcommands.
//!
//! See [`request`] for request handling, [`config`] for configuration loading, and [`wiring`] for how a node combines
//! them.

mod admin;
mod commands;
mod config;
mod history;
mod identity;
mod kubernetes;
mod listen;
mod member;
mod peer;
mod quota;
mod request;
mod settings;
mod shared_health;
mod startup;
mod telemetry;
mod usage_stats;
mod wiring;

use std::process::ExitCode;

use clap::Parser;

use settings::{Cli, Command};

fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Run(settings) => commands::run::run(&settings),
        Command::Init { file } => commands::init::run(&file),
        Command::Validate(settings) => commands::validate::run(&settings),
        Command::Apply(settings) => commands::resources::apply(&settings),
        Command::Get(settings) => commands::resources::get(&settings),
        Command::Delete(settings) => commands::resources::delete(&settings),
        Command::Status(look) => commands::look::status(&look),
        Command::Top(settings) => commands::top::top(&settings),
        Command::Budget(command) => commands::budget::run(&command),
        Command::Key(command) => commands::keys::run(&command),
        Command::Ledger(look) => commands::ledger::run(&look),
        Command::Volume(command) => commands::ledger::volumes(&command),
        Command::Explain(asked) => commands::explain::run(&asked),
        Command::Audit(look) => commands::audit::run(&look),
        Command::Refusals(look) => commands::refusals::run(&look),
        Command::Region(command) => commands::regions::run(&command),
        Command::Node(command) => commands::look::nodes(&command),
        Command::Rotate(command) => commands::look::rotate(&command),
        Command::Snapshot(whom) => commands::look::snapshot(&whom),
        Command::Crds => commands::crds::run(),
        Command::Completions { shell } => commands::typed::completions(shell),
        Command::Man { all: Some(folder), .. } => commands::typed::manual(&folder),
        Command::Man { command, all: None } => commands::typed::man(&command),
        Command::SimulateProvider(options) => commands::simulate_provider::run(*options),
    }
}
