//! The arguments of `tollgate guardrail`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::QueryArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum GuardrailCommand {
    /// Show what a text would trigger in each Guardrail, whatever its `match`.
    Test(GuardrailTestArgs),
}

/// Arguments of `tollgate guardrail test`.
#[derive(Debug, Args)]
pub(crate) struct GuardrailTestArgs {
    /// The text. The default is standard input.
    pub(crate) text: Option<String>,
    /// Test the Guardrails of this file or directory instead of a node's. Services are not asked. Can be repeated.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR")]
    pub(crate) files: Vec<PathBuf>,
    /// Only these Guardrails. `*` is a wildcard.
    #[arg(long, value_name = "NAME")]
    pub(crate) guardrail: Option<String>,
    /// Apply the rules for responses instead of those for requests.
    #[arg(long)]
    pub(crate) response: bool,
    /// Test the text as a tool's result, not as a user's message or a model's output.
    #[arg(long)]
    pub(crate) tool_result: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}
