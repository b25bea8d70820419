//! Arguments of the commands that check, change and list resources.

use std::path::PathBuf;

use clap::Args;

use super::{AdminArgs, QueryArgs};

/// Arguments of `tollgate validate`.
#[derive(Debug, Args)]
pub(crate) struct Validate {
    /// Manifest files, or directories of .yaml, .yml and .json files. Can be repeated.
    #[arg(short = 'f', long = "file", alias = "config", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
}

/// Arguments of `tollgate apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Manifest files, or directories of .yaml, .yml and .json files. ${NAME} is expanded from this command's
    /// environment.
    #[arg(short = 'f', long = "file", alias = "config", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Show the old and new values and their effects, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Split the change into parts if it is too large to be atomic. Each key comes together with its Budgets.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) in_parts: bool,
    /// Also replace resources that came from a node's files. Use this when no node has those files any more.
    #[arg(long = "force", alias = "take-over")]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate get`.
#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Resource kind, such as budget, budgets or AIGatewayRoute [default: all kinds].
    pub(crate) kind: Option<String>,
    /// Resource name, as NAME or NAMESPACE/NAME [default: all resources of the kind].
    pub(crate) name: Option<String>,
    /// Output format. `yaml` and `json` print resources as applied, without secrets [default: a table].
    #[arg(short = 'o', long, value_name = "FORMAT")]
    pub(crate) output: Option<Output>,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// Also print the resources that nodes' files or Kubernetes define.
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// The output format of `tollgate get`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Output {
    Yaml,
    Json,
    Name,
}

/// Arguments of `tollgate delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Resource kind, such as budget or AIGatewayRoute.
    #[arg(requires = "name", required_unless_present = "files", conflicts_with = "files")]
    pub(crate) kind: Option<String>,
    /// Resource name, as NAME or NAMESPACE/NAME.
    pub(crate) name: Option<String>,
    /// Delete the resources defined in these manifest files or directories.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1..)]
    pub(crate) files: Vec<PathBuf>,
    /// Show the effects without deleting anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also delete resources that came from a node's files. Use this when no node has those files any more.
    #[arg(long = "force", alias = "take-over")]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// Manifest files, or directories of .yaml, .yml and .json files. ${NAME} is expanded from this command's
    /// environment.
    #[arg(short = 'f', long = "file", alias = "config", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Compare with all files of the nodes, so that what these manifests lack counts as deleted [default: only with the
    /// files whose name, or half of whose resources, they have].
    #[arg(long)]
    pub(crate) prune: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate history`.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Show the old and new values of this revision [default: list the revisions].
    pub(crate) revision: Option<u64>,
    /// List only the revisions that change a resource whose name contains this text.
    #[arg(long, value_name = "TEXT", conflicts_with = "revision")]
    pub(crate) resource: Option<String>,
    /// List only the revisions from this source.
    #[arg(long, conflicts_with = "revision", value_parser = ["files", "api", "kubernetes", "keys", "rollback"])]
    pub(crate) source: Option<String>,
    /// Maximum number of revisions to list.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate rollback`.
#[derive(Debug, Args)]
pub(crate) struct Rollback {
    /// Return to this revision, by undoing all later ones [default: undo the newest].
    pub(crate) revision: Option<u64>,
    /// Undo this revision alone, and keep the later ones.
    #[arg(long, value_name = "REVISION", conflicts_with = "revision")]
    pub(crate) only: Option<u64>,
    /// Show the old and new values and their effects, without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}
