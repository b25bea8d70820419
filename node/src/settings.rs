//! The command line: as typed here, as needed in the commands.

mod keys;
mod ledger;
mod run;
mod values;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use tollgate_runtime::clock;

pub(crate) use keys::{KeyCommand, NewKey};
pub(crate) use ledger::{AuditLook, Explain, Keeping, LedgerLook, Times, VolumeCommand};
use values::{secret, some_seconds};

/// Port 1975 and 1064 are those of Envoy AI Gateway's stand-alone mode: what points there works here.
const DEFAULT_LISTEN: &str = "127.0.0.1:1975";
const DEFAULT_ADMIN: &str = "127.0.0.1:1064";
/// Beside the clients' port.
pub(crate) const DEFAULT_CLUSTER: &str = "127.0.0.1:1976";

/// Classes of this one are ours.
const DEFAULT_CONTROLLER: &str = "tollgate.dev/gateway";

/// What `--version` prints after the name.
const VERSION: &str = if tollgate_cluster::planted::COMPILED_IN {
    concat!(env!("CARGO_PKG_VERSION"), " (test build with planted faults: do not deploy)")
} else {
    env!("CARGO_PKG_VERSION")
};

/// An AI gateway: one endpoint for all models, with failover, metering and true limits.
#[derive(Debug, Parser)]
#[command(name = "tollgate", version = VERSION, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Runs a node
    ///
    /// With nothing given: clients on 127.0.0.1:1975, admin on 127.0.0.1:1064, routes made from OPENAI_API_KEY,
    /// ANTHROPIC_API_KEY and AZURE_OPENAI_API_KEY where set, and a built-in demo model, tollgate-demo.
    Run(Box<Run>),
    /// Writes a first file of configuration, for the providers whose keys are in the environment.
    Init {
        /// The file; nothing that exists is written over.
        #[arg(default_value = "tollgate.yaml")]
        file: PathBuf,
    },
    /// Checks manifests and prints every problem, and every remark on what is not honoured; exits 1 if there is a problem.
    Validate(Validate),
    /// Puts the resources of manifests into the cluster: all of them, or none if one is rejected.
    Apply(Apply),
    /// Shows resources, and what is wrong with them.
    Get(Get),
    /// Takes resources away that were applied.
    Delete(Delete),
    /// Shows the cluster as one of its nodes sees it.
    Status(Look),
    /// Shows the cluster at work, anew each second: nodes, who spends how fast, what is left of budgets.
    Top(Top),
    /// Budgets and what is left of them.
    #[command(subcommand)]
    Budget(BudgetCommand),
    /// Keys of consumers.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Who spent what.
    Ledger(Box<LedgerLook>),
    /// The Parquet files that the ledger's older rows are in.
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Why requests were refused, cut or failed over; with --model, what a call would meet now.
    Explain(Box<Explain>),
    /// Who changed what, and when.
    Audit(AuditLook),
    /// Who was refused lately, on any node, and what they were told.
    Refusals(RefusalsLook),
    /// The cluster's nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Regions, and what they hold of budgets.
    #[command(subcommand)]
    Region(RegionCommand),
    /// Replaces a secret of the cluster while it runs.
    #[command(subcommand)]
    Rotate(RotateCommand),
    /// Has a node write all that it has applied to a snapshot in its data folder, from which it starts the next time.
    Snapshot(Ask),
    /// Prints the custom resource definitions as YAML.
    Crds,
    /// Prints what a shell needs to complete this command: `source <(tollgate completions bash)`.
    Completions { shell: clap_complete::Shell },
    /// Prints a manual page: `tollgate man run | man -l -`.
    Man {
        /// The command, such as `run` or `budget give`; without one it is that of `tollgate`.
        command: Vec<String>,
        /// Write the pages of all commands into this folder instead
        #[arg(long, value_name = "DIR", conflicts_with = "command")]
        all: Option<PathBuf>,
    },
    /// Runs a provider to try things against: true token counts, streaming, scripted failures.
    SimulateProvider(Box<tollgate_simulator::Options>),
}

/// Arguments of `tollgate run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Manifests: files, or folders of .yaml, .yml and .json files; several after one -f, or each with its own. Watched:
    /// an edit takes effect by itself.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1..)]
    files: Vec<PathBuf>,

    /// Servers of tools as agents list them: JSON with `mcpServers`. They are behind /mcp; programs that it names run here.
    /// Watched like manifests.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    mcp_config: Vec<PathBuf>,

    /// Where clients connect [default: 127.0.0.1:1975]. It serves the Gateway of its own port; where none names that, the one
    /// of the host that a client wants, or else the oldest. Where that leaves a listener out, the ports of all are opened too.
    #[arg(long, value_name = "ADDR")]
    listen: Option<SocketAddr>,

    /// Open the ports that Gateways name in any case, on the IP address of --listen; as without --listen.
    #[arg(long)]
    gateway_ports: bool,

    /// Where health, metrics and the admin API are. Off loopback, TOLLGATE_ADMIN_TOKEN must be set.
    #[arg(long, value_name = "ADDR", default_value = DEFAULT_ADMIN)]
    pub(crate) admin: SocketAddr,

    /// The token that the admin API asks for, on loopback too.
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) admin_token: Option<String>,

    /// Access log: `stdout`, `off`, or a file to append to.
    #[arg(long, value_name = "SINK", default_value = "stdout")]
    pub(crate) access_log: String,

    /// Where this node keeps what it must not lose: its identity, the log, its journal [default: tollgate in the user's
    /// data folder].
    #[arg(long, env = "TOLLGATE_DATA", value_name = "DIR")]
    data: Option<PathBuf>,

    /// Where the other nodes reach this one, TCP and UDP [default: 127.0.0.1:1976, or a free port where that is taken].
    #[arg(long, value_name = "ADDR")]
    pub(crate) cluster: Option<SocketAddr>,

    /// The address that other nodes are told, if it is not the one of --cluster.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,

    /// Joins the cluster of these nodes; several after one --join, or each with its own. A name may have many addresses: all
    /// of them are asked, again and again. Without meaning for a node that
    /// belongs to one already, but that it finds the others there.
    #[arg(long, value_name = "HOST:PORT", num_args = 1..)]
    pub(crate) join: Vec<String>,

    /// The file with the cluster's join token: the first node wrote it to join-token in its data folder.
    #[arg(long, value_name = "FILE")]
    pub(crate) join_token_file: Option<PathBuf>,

    /// The cluster's join token, if it is not in a file.
    #[arg(long, env = "TOLLGATE_JOIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) join_token: Option<String>,

    /// The Secret with the cluster's join token under the key `token`, in the namespace of this pod or of KUBECONFIG. It has
    /// to be there, perhaps empty: the founder writes the token into it, all others wait for it.
    #[arg(long, value_name = "SECRET", conflicts_with_all = ["join_token_file", "join_token"], requires = "join")]
    pub(crate) join_secret: Option<String>,

    /// The node of this name founds the cluster, if there is no token in --join-secret and nobody answers at --join.
    #[arg(long, value_name = "NODE", requires = "join_secret")]
    pub(crate) founder: Option<String>,

    /// How many nodes should vote: 1, 3 or 5 [default: 3 for a new cluster, otherwise as it is].
    #[arg(long, value_name = "N", value_parser = ["1", "3", "5"])]
    voters: Option<String>,

    /// Serves and never votes, however few nodes there are: for nodes that come and go with the load.
    #[arg(long, requires = "join")]
    pub(crate) learner: bool,

    /// What people call this node [default: the machine's name].
    #[arg(long, value_name = "NAME")]
    node: Option<String>,

    /// The region that it stands in: backends there come first, and voters are spread over regions, …
    #[arg(long, value_name = "REGION", default_value = "")]
    pub(crate) region: String,

    /// … and over the zones of one.
    #[arg(long, value_name = "ZONE", default_value = "")]
    pub(crate) zone: String,

    /// Its region keeps no quota of its own, however many nodes it has: all of them lease from the cluster's leader.
    #[arg(long)]
    pub(crate) no_region_quota: bool,

    /// Whether the resources of Kubernetes are mirrored, from the API server of KUBECONFIG or of the pod [default: on in a
    /// pod, off elsewhere].
    #[arg(long, value_name = "WHETHER", num_args = 0..=1, default_missing_value = "on")]
    kubernetes: Option<Switch>,

    /// GatewayClasses of this controller are served, in Kubernetes; those of others are left alone.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CONTROLLER)]
    pub(crate) controller_name: String,

    /// The largest request body, in bytes, where no ClientTrafficPolicy says otherwise.
    #[arg(long, value_name = "BYTES", default_value_t = 32 * 1024 * 1024)]
    pub(crate) max_body: usize,

    /// Request bodies that are held at once, in bytes; what finds no room is refused with 503. A body is held until its
    /// answer begins.
    #[arg(long, value_name = "BYTES", default_value_t = 512 * 1024 * 1024)]
    pub(crate) body_memory: usize,

    /// A client that sends no request, or takes nothing of its answer, for this long is disconnected.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = some_seconds)]
    pub(crate) client_timeout: Duration,

    /// Requests that may run at once; more are refused with 503.
    #[arg(long, value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_running: u64,

    /// How long a request may wait for what its budgets give before it is refused [default: 250ms and ten round trips for
    /// the cluster's word, 5s for what other requests hold as they run].
    #[arg(long, value_name = "DURATION", value_parser = clock::milliseconds)]
    admission_wait: Option<Duration>,

    /// After SIGTERM, running answers get this long to finish.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = clock::seconds)]
    pub(crate) drain_timeout: Duration,

    #[command(flatten)]
    pub(crate) keeping: Keeping,
}

/// On or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

/// Arguments of `tollgate validate`.
#[derive(Debug, Args)]
pub(crate) struct Validate {
    /// Manifests: files, or folders of .yaml, .yml and .json files; several after one -f, or each with its own.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
}

/// Which node is asked.
#[derive(Clone, Debug, Args)]
pub(crate) struct Ask {
    /// The admin API of a node: the address that its own --admin names, or a URL.
    #[arg(long, env = "TOLLGATE_ADMIN", value_name = "ADDR", default_value = DEFAULT_ADMIN)]
    pub(crate) admin: String,

    /// The token that it asks for, where one was set.
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) admin_token: Option<String>,
}

/// Arguments of `tollgate apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Manifests: files, or folders of .yaml, .yml and .json files. ${VARIABLES} are put in here, from this environment.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Only says what would be done.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also what came from the files of a node: for when no node has them any more.
    #[arg(long)]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

/// Arguments of `tollgate get`.
#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Such as budget, budgets or AIGatewayRoute; all kinds without one.
    pub(crate) kind: Option<String>,
    /// NAME or NAMESPACE/NAME; all of the kind without one.
    pub(crate) name: Option<String>,
    /// The resource as it was applied, without its secrets.
    #[arg(short = 'o', long, value_name = "FORMAT")]
    pub(crate) output: Option<Output>,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

/// How resources are printed.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Output {
    Yaml,
    Json,
    Name,
}

/// Arguments of `tollgate delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Such as budget or AIGatewayRoute.
    #[arg(requires = "name", required_unless_present = "files", conflicts_with = "files")]
    kind: Option<String>,
    /// NAME or NAMESPACE/NAME.
    name: Option<String>,
    /// The resources of these manifests.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1..)]
    pub(crate) files: Vec<PathBuf>,
    /// Also what came from the files of a node: for when no node has them any more.
    #[arg(long)]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

impl Delete {
    /// The kind and the name, where no files are given.
    pub(crate) fn named(&self) -> Option<(&str, &str)> {
        Some((self.kind.as_deref()?, self.name.as_deref()?))
    }
}

/// Arguments of commands that print data.
#[derive(Debug, Args)]
pub(crate) struct Look {
    #[command(flatten)]
    pub(crate) ask: Ask,
    /// Prints what the admin API answers.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Arguments of `tollgate top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    #[command(flatten)]
    pub(crate) ask: Ask,
    /// Between two looks.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = clock::seconds)]
    pub(crate) interval: Duration,
    /// Looks for one interval, prints what was seen, and ends.
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum BudgetCommand {
    /// All budgets.
    List(Look),
    /// Whether the scarcest buckets last to the end of their windows.
    Forecast(Look),
    /// One budget with its buckets.
    Show {
        /// Its name, as the list has it.
        name: String,
        #[command(flatten)]
        look: Look,
    },
    /// Gives more of a budget, for its present window only.
    Give {
        #[command(flatten)]
        entry: Entry,
        /// How much, as in manifests: 50k, or "25.00 USD".
        amount: String,
    },
    /// Has a budget begin anew: what was spent in its present window is given again.
    Reset(Entry),
    /// What operators gave, when and why.
    Log(Look),
}

/// What an operator does to a budget, and why.
#[derive(Debug, Args)]
pub(crate) struct Entry {
    /// Its name, as the list has it.
    pub(crate) name: String,
    /// One bucket of a divided budget: alice, or user=alice.
    #[arg(long = "for", value_name = "WHOM")]
    pub(crate) whom: Option<String>,
    /// Why: it stands in the log.
    #[arg(long)]
    pub(crate) reason: String,
    /// Who does it.
    #[arg(long, value_name = "NAME", env = "USER", default_value = "somebody")]
    pub(crate) by: String,
    /// The same id is entered once, however often it is said [default: a random one].
    #[arg(long)]
    pub(crate) id: Option<String>,
    #[command(flatten)]
    pub(crate) look: Look,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// All nodes.
    List(Look),
    /// The node that is asked finishes its requests, gives back its leases and its vote, and stops for good.
    Leave(Ask),
    /// Lets a node vote, instead of one that nobody named so if there are as many voters as are wanted. It stays so.
    Promote {
        /// Its name or its id.
        node: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// A node that is gone never comes back: what it held counts as spent.
    Forget {
        /// Its name or its id.
        node: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// The majority is gone for good: tells what is lost, and makes a new majority of the nodes that are left.
    Recover {
        /// The nodes that don't answer are stopped and never come back. Without it nothing is changed.
        #[arg(long)]
        confirm: bool,
        #[command(flatten)]
        look: Look,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RegionCommand {
    /// Lists them: nodes, distance, what each holds, and how long it could go on alone.
    List(Look),
    /// Frees what is withheld for a region whose quota was lost. What it spent and never reported can then be spent again.
    Release {
        /// Its name.
        region: String,
        #[command(flatten)]
        ask: Ask,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum RotateCommand {
    /// Makes another join token and prints it; the one before lets nobody in any more. Nodes that are in stay in.
    JoinToken {
        /// It lets nodes in for so many hours only.
        #[arg(long, value_name = "HOURS", value_parser = clap::value_parser!(u32).range(1..))]
        valid_hours: Option<u32>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Makes another key for gossip; nodes understand each other all the while.
    GossipKey(Ask),
}

/// Arguments of `tollgate refusals`.
#[derive(Debug, Args)]
pub(crate) struct RefusalsLook {
    #[command(flatten)]
    pub(crate) look: Look,
    /// Only of this consumer, as namespace/name or its name alone.
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
}
