//! The arguments of `tollgate node` and `tollgate region`.

use clap::Subcommand;

use super::{AdminArgs, QueryArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// List all nodes.
    List(QueryArgs),
    /// Permanently remove the node at --admin. It finishes its requests, returns its leases, gives up its vote and
    /// exits.
    Leave(AdminArgs),
    /// Make a node a permanent voter. If there are already enough voters, it replaces a voter that was not promoted.
    Promote {
        /// Node name or ID.
        node: String,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Remove a node that is permanently lost. Its leases are forfeited, and it cannot return.
    #[command(name = "remove", alias = "forget")]
    Forget {
        /// Node name or ID.
        node: String,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Recover from permanent quorum loss: report what is lost, and form a new quorum from the surviving nodes.
    Recover {
        /// Confirm that the unreachable nodes are stopped and will never return. Without this flag, nothing changes.
        #[arg(long)]
        confirm: bool,
        #[command(flatten)]
        query_args: QueryArgs,
    },
    /// Confirm that the node at --admin was meant to found a new cluster, although members of another cluster call it.
    Confirm(AdminArgs),
    /// Set cluster time back after a wrong clock has moved it ahead. Budgets keep what they have spent.
    RepairTime {
        /// Confirm that the clock is right now. Without this flag, nothing changes.
        #[arg(long)]
        confirm: bool,
        #[command(flatten)]
        query_args: QueryArgs,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RegionCommand {
    /// List regions with their nodes, round-trip time, leases, and how long each could serve alone.
    List(QueryArgs),
    /// Release the budget withheld for a region that lost its regional group. Any amount that the region spent but did
    /// not report can then be spent a second time.
    Release {
        /// Region name.
        region: String,
        #[command(flatten)]
        target: AdminArgs,
    },
}
