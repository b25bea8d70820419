//! The arguments of `tollgate rotate`.

use std::time::Duration;

use clap::{Args, Subcommand};

use super::{AdminArgs, QueryArgs, values};

#[derive(Debug, Subcommand)]
pub(crate) enum RotateCommand {
    /// Create and print a new join token, and invalidate the old one. Existing members are not affected.
    JoinToken {
        /// Expire the new token after this many hours [default: never].
        #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u32).range(1..))]
        valid_hours: Option<u32>,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Replace the gossip encryption key without interrupting communication between nodes.
    GossipKey(AdminArgs),
    /// Encrypt new secrets and content with a new key, which only the current members get. People must sign in again.
    ClusterKey(RotateKeyArgs),
    /// Replace the CA and all node certificates. This also rotates the cluster key, and prints a new join token.
    Ca {
        /// Expire the new join token after this many hours [default: never].
        #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u32).range(1..))]
        valid_hours: Option<u32>,
        #[command(flatten)]
        key: RotateKeyArgs,
    },
    /// Show which nodes have the newest cluster key and CA, and which have a wrapping key.
    Status(QueryArgs),
}

/// The arguments of a rotation that makes a new cluster key.
#[derive(Debug, Args)]
pub(crate) struct RotateKeyArgs {
    /// Keep people signed in for this long. Do not use this after a leak, because the old key can forge a sign-in.
    #[arg(long, value_name = "DURATION", value_parser = values::retention)]
    pub(crate) overlap: Option<Duration>,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}
