//! Arguments of `tollgate login` and `tollgate token`.

use clap::{Args, Subcommand};
use jiff::Timestamp;
use tollgate_admin::expiry::parse_expiry;

use super::{AdminArgs, QueryArgs};

/// Arguments of `tollgate login`.
#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// The team to act for, if you are in several.
    #[arg(long)]
    pub(crate) team: Option<String>,
    /// Sign in with a browser on another machine, and paste the code that it shows.
    #[arg(long)]
    pub(crate) no_browser: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate token`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct TokenArgs {
    #[command(subcommand)]
    pub(crate) command: Option<TokenCommand>,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token with a role in the admin API, for Prometheus or a script. It is printed only once.
    Create(CreateTokenArgs),
    /// List the tokens that have a role.
    List(QueryArgs),
    /// Delete a token.
    Delete {
        /// The token's name (see `token list`), or the token itself.
        name: String,
        #[command(flatten)]
        target: AdminArgs,
    },
}

/// Arguments of `tollgate token create`.
#[derive(Debug, Args)]
pub(crate) struct CreateTokenArgs {
    /// The token's name in the audit log.
    pub(crate) name: String,
    /// What the token may do.
    #[arg(long, value_parser = ["admin", "read-only", "team-admin", "member"])]
    pub(crate) role: String,
    /// The team. Required for the role team-admin.
    #[arg(long)]
    pub(crate) team: Option<String>,
    /// The user that the token acts for. Required for the role member.
    #[arg(long)]
    pub(crate) user: Option<String>,
    /// Let the token read the prompts and responses that ContentLogs have stored, within its role.
    #[arg(long)]
    pub(crate) read_content: bool,
    /// When the token expires: a duration from now (12h, 90d), a UTC date or an RFC 3339 timestamp [default: never, or
    /// the latest time that your role allows].
    #[arg(long, value_name = "TIME", value_parser = parse_expiry)]
    pub(crate) until: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate offboard`.
#[derive(Debug, Args)]
pub(crate) struct OffboardArgs {
    /// The user as in the ledger, usually an e-mail address.
    pub(crate) user: String,
    /// Also revoke the service keys and tokens that the user has created.
    #[arg(long)]
    pub(crate) revoke_service_keys: bool,
    /// Let the user sign in again.
    #[arg(long, conflicts_with = "revoke_service_keys")]
    pub(crate) undo: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}
