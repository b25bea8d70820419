//! The `tollgate` binary. This file only dispatches to the subcommands.
//!
//! See [`tollgate_pipeline`] for request handling, [`tollgate_config`] for configuration loading, and [`wiring`] for
//! how a node combines them.

// Proving that the future of a connection is `Send` descends through every step of a request.
#![recursion_limit = "256"]

mod admin_token;
mod commands;
mod dispatch;
mod join_store;
mod listen;
mod settings;
mod startup;
mod wiring;

use std::process::ExitCode;

use clap::FromArgMatches as _;

use settings::{Cli, Command};

fn main() -> ExitCode {
    let cli = Cli::from_arg_matches(&settings::command().get_matches());
    match cli.unwrap_or_else(|error| error.exit()).command {
        Command::Run(settings) => commands::run::run(settings),
        Command::Init { file } => commands::init::run(&file),
        Command::Import(command) => commands::import::run(&command),
        Command::Validate(settings) => commands::validate::run(&settings),
        Command::Schema => commands::schema::run(),
        Command::Diff(settings) => commands::resources::diff(&settings),
        Command::History(settings) => commands::history::history(&settings),
        Command::Rollback(settings) => commands::history::rollback(&settings),
        Command::Apply(settings) => commands::resources::apply(&settings),
        Command::Get(settings) => commands::get::get(&settings),
        Command::Export(args) => commands::export::run(&args),
        Command::Delete(settings) => commands::resources::delete(&settings),
        Command::Status(args) => commands::status::run(&args),
        Command::Top(settings) => commands::top::top(&settings),
        Command::Budget(command) => commands::budget::run(&command),
        Command::Key(command) => commands::keys::run(&command),
        Command::Backend(command) => commands::backend::run(&command),
        Command::Guardrail(command) => commands::guardrail::run(&command),
        Command::Login(args) => commands::login::login(&args),
        Command::Logout(target) => commands::login::logout(&target),
        Command::Token(args) => commands::token::run(&args),
        Command::Prices(command) => commands::prices::run(&command),
        Command::Ledger(args) => commands::ledger::run(&args),
        Command::Segment(command) => commands::ledger::segments(&command),
        Command::Doctor(args) => commands::doctor::run(&args),
        Command::Team(command) => commands::team::run(&command),
        Command::Offboard(args) => commands::offboard::run(&args),
        Command::Reconcile(args) => commands::reconcile::run(&args),
        Command::Statement(args) => commands::statement::run(&args),
        Command::Pseudonymize(args) => commands::pseudonymize::run(&args),
        Command::Requests(args) => commands::requests::run(&args),
        Command::Explain(args) => commands::explain::run(&args),
        Command::Audit(args) => commands::audit::run(&args),
        Command::Refusals(args) => commands::refusals::run(&args),
        Command::Kubernetes(command) => commands::kubernetes::run(&command),
        Command::Region(command) => commands::regions::run(&command),
        Command::Node(command) => commands::nodes::run(&command),
        Command::Rotate(command) => commands::rotate::run(&command),
        Command::Snapshot(target) => commands::nodes::snapshot(&target),
        Command::Backup(args) => commands::backup::backup(&args),
        Command::Restore(args) => commands::backup::restore(&args),
        Command::Crds => commands::crds::run(),
        Command::Completions { shell } => commands::help::completions(shell),
        Command::Man { all: Some(directory), .. } => commands::help::write_man_pages(&directory),
        Command::Man { command, all: None } => commands::help::man(&command),
        Command::SimulateProvider(options) => commands::simulate_provider::run(*options),
    }
}
