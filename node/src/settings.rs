//! The command-line interface. Doc comments on commands and arguments become `--help` and the man pages.

mod backend;
mod backup;
mod bills;
mod budget;
mod components;
mod examples;
mod forms;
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
#[cfg(test)]
mod reference_test;
mod requests;
mod resources;
mod rotate;
mod run;
mod teams;
mod topics;
mod values;
mod wrapping;

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use tollgate_cluster::planted;
use tollgate_cluster::state::cluster::FORMAT;
use tollgate_runtime::clock;

pub(crate) use backend::{AddBackendArgs, BackendCommand, FieldArgs, RotateBackendArgs, RouteArgs};
pub(crate) use backup::{BackupArgs, RestoreArgs};
pub(crate) use bills::{InvoiceArgs, ReconcileArgs, StatementArgs, parse_month};
pub(crate) use budget::{AdjustmentArgs, BudgetCommand, SetBudgetArgs};
pub(crate) use forms::FormArgs;
pub(crate) use guardrail::{GuardrailCommand, GuardrailTestArgs};
pub(crate) use import::{ImportCommand, LitellmArgs};
pub(crate) use keys::{CreateKeyArgs, KeyCommand, OneKeyArgs, UpdateKeyArgs};
pub(crate) use kubernetes::{KubernetesArgs, KubernetesCommand};
pub(crate) use ledger::{
    AuditArgs, Explain, HistoryArgs, LedgerArgs, PseudonymizeArgs, SegmentCommand, TimeRange,
};
pub(crate) use login::{CreateTokenArgs, LoginArgs, OffboardArgs, TokenArgs, TokenCommand};
pub(crate) use nodes::{NodeCommand, RegionCommand};
pub(crate) use prices::{FallbackArgs, ImportArgs, PricesCommand, SetPriceArgs};
pub(crate) use requests::RequestsArgs;
pub(crate) use resources::{Apply, Delete, Diff, ExportArgs, Get, History, Output, Rollback, Validate};
pub(crate) use rotate::{RotateCommand, RotateKeyArgs};
pub(crate) use run::Run;
pub(crate) use teams::{
    ImportUsersArgs, MembersArgs, OverrideArgs, RemoveTeamArgs, SetTeamArgs, TeamCommand,
};
pub(crate) use topics::command;
use values::secret;

/// Ports 1975 and 1064 match Envoy AI Gateway's standalone mode, so that its clients work unchanged.
const DEFAULT_LISTEN: &str = "127.0.0.1:1975";
pub(crate) const DEFAULT_ADMIN: &str = "127.0.0.1:1064";
/// The port after the client port.
pub(crate) const DEFAULT_CLUSTER: &str = "127.0.0.1:1976";

/// The file that `tollgate init` writes by default.
pub(crate) const STARTER_FILE: &str = "tollgate.yaml";

/// The `controllerName` of the GatewayClasses that Tollgate serves by default.
const DEFAULT_CONTROLLER: &str = "tollgate.dev/gateway";

/// The commit that this binary was built from, or `unknown`.
pub(crate) const COMMIT: &str = env!("TOLLGATE_COMMIT");

/// What `--version` prints after the name.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let warning = if planted::COMPILED_IN { " (test build with planted faults: do not deploy)" } else { "" };
    format!("{} (commit {COMMIT}, data format {FORMAT}){warning}", env!("CARGO_PKG_VERSION"))
});

/// An AI gateway: one endpoint for all models, with failover, metering and strict limits.
#[derive(Debug, Parser)]
#[command(name = "tollgate", version = VERSION.as_str(), arg_required_else_help = true)]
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
    ///
    /// This also writes `tollgate.schema` beside it, from which editors complete and check the file.
    Init {
        /// The file to create. An existing file is never overwritten.
        #[arg(default_value = STARTER_FILE)]
        file: PathBuf,
    },
    /// Convert the configuration of another gateway into manifests.
    #[command(subcommand)]
    Import(ImportCommand),
    /// Check manifests and print errors and warnings. Exits with status 1 on errors.
    Validate(Validate),
    /// Print the JSON Schema of manifest files, for completion in editors.
    Schema,
    /// Show how manifests differ from the cluster, and what callers would notice. Exits with 1 if they differ.
    ///
    /// The resources may come from any source. After an error, the exit status is 2.
    Diff(Diff),
    /// Create or update resources from manifests. If any is rejected, nothing changes.
    Apply(Apply),
    /// List resources and their errors.
    Get(Get),
    /// Print the resources as one file that `apply` accepts, for this cluster or another.
    ///
    /// Secrets are replaced by variables. If such a variable is not set, `apply` keeps the cluster's secret.
    Export(ExportArgs),
    /// Delete resources that were created with `apply`.
    Delete(Delete),
    /// List the changes to the configuration, or show one.
    History(History),
    /// Undo changes to the configuration. Revoked keys stay revoked.
    ///
    /// For a resource that a file or Kubernetes owns, this prints the old manifest instead, and exits with 3.
    Rollback(Rollback),
    /// Show the cluster's status as seen by one node.
    Status(QueryArgs),
    /// Show a live view of nodes, spending rates and remaining budgets.
    Top(Top),
    /// Set, inspect, top up and reset budgets.
    #[command(subcommand)]
    Budget(BudgetCommand),
    /// Manage consumers' API keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Add providers as backends, route models to them, show their health, and take them out of service.
    #[command(subcommand, visible_alias = "provider")]
    Backend(BackendCommand),
    /// Test Guardrails.
    #[command(subcommand)]
    Guardrail(GuardrailCommand),
    /// Sign in with your company's OpenID provider. Other commands then act with your role.
    Login(LoginArgs),
    /// End the session of `tollgate login`.
    Logout(AdminArgs),
    /// Print a short-lived token for model requests, or manage tokens for the admin API.
    Token(TokenArgs),
    /// List, set and import the prices of models.
    #[command(subcommand)]
    Prices(PricesCommand),
    /// Report usage and cost.
    Ledger(Box<LedgerArgs>),
    /// Manage ledger segments, the Parquet files that hold older usage.
    #[command(subcommand, name = "segment", alias = "volume")]
    Segment(SegmentCommand),
    /// Check the cluster against a checklist for production. Exits with 1 if there are findings.
    Doctor(DoctorArgs),
    /// Manage teams: their models, budgets and members.
    #[command(subcommand)]
    Team(TeamCommand),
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
        /// The subcommand, such as `run` or `budget credit` [default: the main page].
        command: Vec<String>,
        /// Write the pages of all commands to this directory.
        #[arg(long, value_name = "DIR", conflicts_with = "command")]
        all: Option<PathBuf>,
    },
    /// Run a mock provider for testing, with exact token counts, streaming and scripted failures.
    SimulateProvider(Box<tollgate_mock_provider::Options>),
}

/// The value of an on/off flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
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
