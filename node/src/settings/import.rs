//! Arguments of `tollgate import`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Convert a LiteLLM proxy's configuration, keys and budgets into manifests.
    ///
    /// Run it with the environment variables that the proxy has. Every setting that is not carried over is listed on
    /// standard error.
    Litellm(LitellmArgs),
}

/// Arguments of `tollgate import litellm`.
#[derive(Debug, Args)]
pub(crate) struct LitellmArgs {
    /// LiteLLM's config.yaml.
    #[arg(value_name = "CONFIG")]
    pub(crate) config: PathBuf,
    /// A JSON export of LiteLLM's database, with its keys, teams and budgets. The manual has the psql command.
    #[arg(long, value_name = "FILE")]
    pub(crate) database: Option<PathBuf>,
    /// The file to create, readable only by its owner. An existing file is never overwritten [default: standard output].
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Leave out allowed_ips, for example because a firewall enforces it.
    #[arg(long)]
    pub(crate) ignore_allowed_ips: bool,
}
