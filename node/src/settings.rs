//! The command-line interface. Doc comments on commands and arguments become `--help` and the man pages.

mod backup;
mod budget;
mod components;
mod guardrail;
mod import;
mod keys;
mod kubernetes;
mod ledger;
mod login;
mod metrics;
mod network;
mod nodes;
mod prices;
mod requests;
mod run;
mod values;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use tollgate_ratelimit::ledger::regions::Rules;
use tollgate_runtime::clock;

pub(crate) use backup::{BackupArgs, RestoreArgs};
pub(crate) use budget::{AdjustmentArgs, BudgetCommand};
pub(crate) use guardrail::{GuardrailCommand, GuardrailTestArgs};
pub(crate) use import::{ImportCommand, LitellmArgs};
pub(crate) use keys::{CreateKeyArgs, KeyCommand};
pub(crate) use kubernetes::{KubernetesArgs, KubernetesCommand};
pub(crate) use ledger::{
    AuditArgs, Explain, HistoryArgs, InvoiceArgs, LedgerArgs, PseudonymizeArgs, ReconcileArgs, StatementArgs,
    TimeRange, VolumeCommand,
};
pub(crate) use login::{CreateTokenArgs, LoginArgs, OffboardArgs, TokenArgs, TokenCommand};
pub(crate) use nodes::{NodeCommand, RegionCommand};
pub(crate) use prices::{FallbackArgs, ImportArgs, PricesCommand};
pub(crate) use requests::RequestsArgs;
use values::{nonzero_seconds, secret};

/// Ports 1975 and 1064 match Envoy AI Gateway's standalone mode, so that its clients work unchanged.
const DEFAULT_LISTEN: &str = "127.0.0.1:1975";
pub(crate) const DEFAULT_ADMIN: &str = "127.0.0.1:1064";
/// The port after the client port.
pub(crate) const DEFAULT_CLUSTER: &str = "127.0.0.1:1976";

/// The `controllerName` of the GatewayClasses that Tollgate serves by default.
const DEFAULT_CONTROLLER: &str = "tollgate.dev/gateway";

/// What `--version` prints after the name.
const VERSION: &str = if tollgate_cluster::planted::COMPILED_IN {
    concat!(env!("CARGO_PKG_VERSION"), " (test build with planted faults: do not deploy)")
} else {
    env!("CARGO_PKG_VERSION")
};

/// An AI gateway: one endpoint for all models, with failover, metering and strict limits.
#[derive(Debug, Parser)]
#[command(name = "tollgate", version = VERSION, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a gateway node.
    ///
    /// By default, the node serves clients on 127.0.0.1:1975 and the admin API on 127.0.0.1:1064. If no routes are
    /// configured, it serves the built-in model tollgate-demo and each provider whose API key is set: OPENAI_API_KEY,
    /// ANTHROPIC_API_KEY, GEMINI_API_KEY or AZURE_OPENAI_API_KEY.
    Run(Box<Run>),
    /// Create a configuration file for the providers whose API keys are in the environment.
    Init {
        /// The file to create. An existing file is never overwritten.
        #[arg(default_value = "tollgate.yaml")]
        file: PathBuf,
    },
    /// Convert the configuration of another gateway into manifests.
    #[command(subcommand)]
    Import(ImportCommand),
    /// Check manifests and print errors and warnings. Exits with status 1 on errors.
    Validate(Validate),
    /// Create or update resources from manifests. If any is rejected, nothing changes.
    Apply(Apply),
    /// List resources and their errors.
    Get(Get),
    /// Delete resources that were created with `apply`.
    Delete(Delete),
    /// Show the cluster's status as seen by one node.
    Status(QueryArgs),
    /// Show a live view of nodes, spending rates and remaining budgets.
    Top(Top),
    /// Inspect, top up and reset budgets.
    #[command(subcommand)]
    Budget(BudgetCommand),
    /// Manage consumers' API keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Test Guardrails.
    #[command(subcommand)]
    Guardrail(GuardrailCommand),
    /// Sign in with your company's OpenID provider. Other commands then act with your role.
    Login(LoginArgs),
    /// Forget the session of `tollgate login`.
    Logout(AdminArgs),
    /// Print a short-lived token for model requests, or manage tokens for the admin API.
    Token(TokenArgs),
    /// Import model prices, or set a price for unlisted models.
    #[command(subcommand)]
    Prices(PricesCommand),
    /// Report usage and cost.
    Ledger(Box<LedgerArgs>),
    /// Manage ledger volumes, the Parquet files that hold older usage.
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Check the cluster against a checklist for production. Exits with 1 if there are findings.
    Doctor(DoctorArgs),
    /// End a person's sessions, tokens and keys on all nodes.
    Offboard(OffboardArgs),
    /// Compare the ledger with providers' reports or billing exports, and explain the difference.
    Reconcile(ReconcileArgs),
    /// Divide a month's cost, or an invoice's total, among the teams.
    Statement(StatementArgs),
    /// Replace a person's names in the ledger and in the logs, erase their prompts and responses, and keep the totals.
    Pseudonymize(PseudonymizeArgs),
    /// Find requests on all nodes, or show one with its attempts, timing, tokens and cost.
    Requests(Box<RequestsArgs>),
    /// Explain why requests were refused, truncated or failed over, or dry-run one with --model.
    Explain(Box<Explain>),
    /// Show the audit log of changes.
    Audit(AuditArgs),
    /// List recently refused requests on all nodes, with their error messages.
    Refusals(RefusalsArgs),
    /// Manage cluster nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Manage regions and their quota.
    #[command(subcommand)]
    Region(RegionCommand),
    /// Manage the Kubernetes clusters that supply resources and endpoints.
    #[command(subcommand)]
    Kubernetes(KubernetesCommand),
    /// Rotate a cluster secret without downtime.
    #[command(subcommand)]
    Rotate(RotateCommand),
    /// Write a Raft snapshot to a node's data directory, for use at its next start.
    Snapshot(AdminArgs),
    /// Copy a running cluster's state and ledger to a directory or to S3.
    Backup(BackupArgs),
    /// Prepare the data directory of a new cluster's first node from a backup.
    Restore(RestoreArgs),
    /// Print the Kubernetes custom resource definitions (CRDs) as YAML.
    Crds,
    /// Print a shell completion script: `source <(tollgate completions bash)`.
    Completions { shell: clap_complete::Shell },
    /// Print a man page: `tollgate man run | man -l -`.
    Man {
        /// The subcommand, such as `run` or `budget give` [default: the main page].
        command: Vec<String>,
        /// Write the pages of all commands to this directory.
        #[arg(long, value_name = "DIR", conflicts_with = "command")]
        all: Option<PathBuf>,
    },
    /// Run a mock provider for testing, with exact token counts, streaming and scripted failures.
    SimulateProvider(Box<tollgate_simulator::Options>),
}

/// Arguments of `tollgate run`.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// Manifest files, or directories of .yaml, .yml and .json files. Reloaded on change. Can be repeated.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1..)]
    files: Vec<PathBuf>,

    /// JSON files that list MCP servers under `mcpServers`.
    ///
    /// The servers are served at /mcp, and stdio servers run on this node. The files are reloaded on change.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    mcp_config: Vec<PathBuf>,

    /// Address to listen on for client requests [default: 127.0.0.1:1975].
    ///
    /// This address serves the Gateway that has the same port. If no Gateway has that port, it serves the Gateway that
    /// matches the request's host, or else the oldest Gateway. If any listener is then unreachable, all Gateway ports
    /// are opened too.
    #[arg(long, value_name = "ADDR")]
    listen: Option<SocketAddr>,

    /// Always open all Gateway ports, on the IP address of --listen. This is the default without --listen.
    #[arg(long)]
    gateway_ports: bool,

    /// Address for health checks, metrics and the admin API. A non-loopback address requires TOLLGATE_ADMIN_TOKEN.
    #[arg(long, value_name = "ADDR", default_value = DEFAULT_ADMIN)]
    pub(crate) admin: SocketAddr,

    /// Token that the admin API requires, even on loopback.
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) admin_token: Option<String>,

    #[command(flatten)]
    pub(crate) network: network::NetworkArgs,

    /// Where to write the access log: `stdout`, `off`, or a file to append to.
    #[arg(long, value_name = "SINK", default_value = "stdout")]
    pub(crate) access_log: String,

    #[command(flatten)]
    pub(crate) metrics: metrics::MetricArgs,

    /// Directory for the node's identity, Raft log and journal [default: $XDG_DATA_HOME/tollgate or
    /// ~/.local/share/tollgate].
    #[arg(long, env = "TOLLGATE_DATA", value_name = "DIR")]
    data: Option<PathBuf>,

    /// TCP and UDP address for traffic between nodes [default: 127.0.0.1:1976, or a free port if that is in use].
    #[arg(long, value_name = "ADDR")]
    pub(crate) cluster: Option<SocketAddr>,

    /// Address that other nodes use to reach this one [default: the --cluster address].
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,

    /// Addresses of nodes in the cluster to join. Can be repeated.
    ///
    /// All addresses of a DNS name are tried repeatedly. An existing member uses these addresses only to discover
    /// peers.
    #[arg(long, value_name = "HOST:PORT", num_args = 1..)]
    pub(crate) join: Vec<String>,

    /// File that contains the join token. The first node writes it to `join-token` in its data directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) join_token_file: Option<PathBuf>,

    /// The join token, as an alternative to --join-token-file.
    #[arg(long, env = "TOLLGATE_JOIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) join_token: Option<String>,

    /// Kubernetes Secret that holds the join token under the key `token`.
    ///
    /// The Secret must exist in the namespace of this pod or of KUBECONFIG, but may be empty. The --founder node writes
    /// the token, and the other nodes wait for it.
    #[arg(long, value_name = "SECRET", conflicts_with_all = ["join_token_file", "join_token"], requires = "join")]
    pub(crate) join_secret: Option<String>,

    /// Name of the node that bootstraps the cluster if --join-secret has no token and no --join address responds.
    #[arg(long, value_name = "NODE", requires = "join_secret")]
    pub(crate) founder: Option<String>,

    /// Number of Raft voters [default: 3 for a new cluster, otherwise unchanged].
    #[arg(long, value_name = "N", value_parser = ["1", "3", "5"])]
    voters: Option<String>,

    /// Serve traffic but never vote, even if the cluster lacks voters. Use this for autoscaled nodes.
    #[arg(long, requires = "join")]
    pub(crate) learner: bool,

    /// Name of this node [default: the hostname].
    #[arg(long, value_name = "NAME")]
    node: Option<String>,

    /// Region of this node. Backends in the same region are preferred, and voters are spread across regions.
    #[arg(long, value_name = "REGION", default_value = "")]
    pub(crate) region: String,

    /// Availability zone of this node. Within a region, voters are spread across zones.
    #[arg(long, value_name = "ZONE", default_value = "")]
    pub(crate) zone: String,

    /// Disable regional quota for this node's region: all its nodes lease directly from the cluster leader.
    #[arg(long)]
    pub(crate) no_region_quota: bool,

    /// Max time that a partitioned region keeps serving, from 1m to 7d. Applies to the whole cluster, and stays until a node starts with another value [default: 74m].
    #[arg(long, value_name = "DURATION", value_parser = values::partition_timeout)]
    pub(crate) partition_timeout: Option<Rules>,

    /// Read resources from the Kubernetes API server of KUBECONFIG or of the pod [default: on in a pod, otherwise off].
    #[arg(long, value_name = "MODE", num_args = 0..=1, default_missing_value = "on")]
    pub(crate) kubernetes: Option<Switch>,

    /// In Kubernetes, serve only the GatewayClasses with this `controllerName`.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CONTROLLER)]
    pub(crate) controller_name: String,

    #[command(flatten)]
    pub(crate) in_kubernetes: KubernetesArgs,

    /// Maximum size of a request body in bytes, unless a ClientTrafficPolicy overrides it.
    #[arg(long, value_name = "BYTES", default_value_t = 32 * 1024 * 1024)]
    pub(crate) max_body: usize,

    /// Maximum memory for request bodies, with their copies and buffers, in bytes. Requests that do not fit are refused
    /// with 503. A body is buffered until its response starts.
    #[arg(long, value_name = "BYTES", default_value_t = 512 * 1024 * 1024)]
    pub(crate) body_memory: usize,

    /// Disconnect a client that sends no request or reads no response data for this long. A bare number is in seconds.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = nonzero_seconds)]
    pub(crate) client_timeout: Duration,

    /// Maximum number of concurrent requests. Further requests are refused with 503.
    #[arg(long, value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_running: u64,

    /// Maximum time that a request waits for budget before it is refused. A bare number is in milliseconds.
    ///
    /// By default, there are two limits. A request waits up to 250ms plus five times the measured latency of a lease for
    /// one from the cluster, and up to 5s more for a leader election or for budget that in-flight requests have reserved.
    #[arg(long, value_name = "DURATION", value_parser = clock::milliseconds)]
    pub(crate) admission_wait: Option<Duration>,

    /// Time that in-flight requests get to finish after SIGTERM. A bare number is in seconds.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = clock::seconds)]
    pub(crate) drain_timeout: Duration,

    #[command(flatten)]
    pub(crate) history: HistoryArgs,

    #[command(flatten)]
    logs: requests::LogArgs,
}

/// The value of an on/off flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

/// Arguments of `tollgate validate`.
#[derive(Debug, Args)]
pub(crate) struct Validate {
    /// Manifest files, or directories of .yaml, .yml and .json files. Can be repeated.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
}

/// How to connect to a node's admin API.
#[derive(Clone, Debug, Args)]
pub(crate) struct AdminArgs {
    /// Address or URL of a node's admin API.
    #[arg(long, env = "TOLLGATE_ADMIN", value_name = "ADDR", default_value = DEFAULT_ADMIN)]
    pub(crate) admin: String,

    /// Admin API token [default: the session of `tollgate login`, if there is one].
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) admin_token: Option<String>,

    /// File that contains the admin API token. Used if --admin-token is not set.
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN_FILE", value_name = "FILE")]
    pub(crate) admin_token_file: Option<PathBuf>,

    /// PEM file with the CA certificates to trust for an https:// address [default: those of the system].
    #[arg(long, env = "TOLLGATE_ADMIN_CA", value_name = "FILE")]
    pub(crate) admin_ca: Option<PathBuf>,
}

/// Arguments of `tollgate apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// Manifest files, or directories of .yaml, .yml and .json files. ${NAME} is expanded from this command's
    /// environment.
    #[arg(short = 'f', long = "file", value_name = "FILE_OR_DIR", num_args = 1.., required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Show what would change without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Split the change into parts if it is too large to be atomic. Each key comes together with its Budgets.
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) in_parts: bool,
    /// Also replace resources that came from a node's files. Use this when no node has those files any more.
    #[arg(long)]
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
    /// Also delete resources that came from a node's files. Use this when no node has those files any more.
    #[arg(long)]
    pub(crate) take_over: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments shared by commands that print an admin API response.
#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    #[command(flatten)]
    pub(crate) target: AdminArgs,
    /// Print the admin API's JSON response.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Arguments of `tollgate top`.
#[derive(Debug, Args)]
pub(crate) struct Top {
    #[command(flatten)]
    pub(crate) target: AdminArgs,
    /// Refresh interval. A bare number is in seconds.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = clock::seconds)]
    pub(crate) interval: Duration,
    /// Measure for one interval, print the result and exit.
    #[arg(long)]
    pub(crate) once: bool,
}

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
}

/// Arguments of `tollgate refusals`.
#[derive(Debug, Args)]
pub(crate) struct RefusalsArgs {
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
    /// Show only this consumer, given as NAME or NAMESPACE/NAME.
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
}

/// Arguments of `tollgate doctor`.
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Checks whose findings you accept, such as `client-tls,zones`.
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    pub(crate) ignore: Vec<String>,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}
