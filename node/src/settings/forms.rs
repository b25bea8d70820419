//! The flags shared by the commands that submit a *form*: a simple admin API request, such as that of `team set` or
//! `backend add`, from which the node generates the resources to change.

use clap::Args;

/// The flags of every command that submits a form.
#[derive(Debug, Args)]
pub(crate) struct FormArgs {
    /// Show the differences and their effects, and change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Print the resources as YAML for a configuration file, and change nothing.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) manifest: bool,
}
