//! The arguments of `tollgate run`, and the values that the node derives from them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use tollgate_admin::SharedToken;
use tollgate_cluster::identity::wrapping::Wrapping;
use tollgate_cluster::state::presence::RemoveAfter;
use tollgate_crds::CompileSettings;
use tollgate_ratelimit::quota_state::regions::Rules;
use tollgate_runtime::clock;

use super::values::{self, nonzero_seconds, secret};
use super::wrapping::{PreviousWrappingArgs, WrappingArgs};
use super::{
    DEFAULT_ADMIN, DEFAULT_CLUSTER, DEFAULT_CONTROLLER, DEFAULT_LISTEN, HistoryArgs, KubernetesArgs, Switch,
    metrics, network, requests,
};

/// Arguments of `tollgate run`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
#[command(group(ArgGroup::new("peers").multiple(true)))]
pub(crate) struct Run {
    /// Manifest files, or directories of .yaml, .yml and .json files. Reloaded on change. Can be repeated.
    #[arg(short = 'f', long = "file", alias = "config", value_name = "FILE_OR_DIR", num_args = 1..)]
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
    #[arg(long, value_name = "ADDR", value_parser = values::address)]
    listen: Option<SocketAddr>,

    /// Short for `--listen 127.0.0.1:PORT`.
    #[arg(long, conflicts_with = "listen")]
    port: Option<u16>,

    /// Short for `--listen IP:1975`, or with --port for `--listen IP:PORT`.
    #[arg(long, value_name = "IP", conflicts_with = "listen")]
    host: Option<std::net::IpAddr>,

    /// Always open all Gateway ports, on the IP address of --listen. This is the default without --listen.
    #[arg(long)]
    gateway_ports: bool,

    /// Address for health checks, metrics and the admin API. A non-loopback address requires TOLLGATE_ADMIN_TOKEN.
    #[arg(long, value_name = "ADDR", default_value = DEFAULT_ADMIN, value_parser = values::address)]
    pub(crate) admin: SocketAddr,

    /// Token that the admin API requires, even on loopback.
    #[arg(long, env = "TOLLGATE_ADMIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) admin_token: Option<String>,

    /// File with the admin tokens that are valid, one on each line. Reloaded on change. Takes precedence over
    /// --admin-token.
    #[arg(long, value_name = "FILE")]
    pub(crate) admin_token_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) network: network::NetworkArgs,

    /// Where to write the access log: `stdout`, `off`, or a file to append to.
    #[arg(long, value_name = "SINK", default_value = "stdout")]
    pub(crate) access_log: String,

    #[command(flatten)]
    pub(crate) metrics: metrics::MetricArgs,

    /// Export pseudonyms in traces, instead of the names of users, consumers and budgets.
    #[arg(long, env = "TOLLGATE_TRACE_PSEUDONYMS")]
    pub(crate) trace_pseudonyms: bool,

    /// Directory for the node's identity, Raft log and journal [default: $XDG_DATA_HOME/tollgate or
    /// ~/.local/share/tollgate].
    #[arg(long, env = "TOLLGATE_DATA", value_name = "DIR")]
    data: Option<PathBuf>,

    /// TCP and UDP address for traffic between nodes [default: 127.0.0.1:1976, or a free port if that is in use].
    #[arg(long, value_name = "ADDR", value_parser = values::address)]
    pub(crate) cluster: Option<SocketAddr>,

    /// Address that other nodes use to reach this one [default: the --cluster address].
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,

    /// Addresses of nodes in the cluster to join. Can be repeated.
    ///
    /// All addresses of a DNS name are tried repeatedly. An existing member uses these addresses only to discover
    /// peers.
    #[arg(long, value_name = "HOST:PORT", num_args = 1.., group = "peers")]
    pub(crate) join: Vec<String>,

    /// File that contains the join token. The first node writes it to `join-token` in its data directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) join_token_file: Option<PathBuf>,

    /// The join token, as an alternative to --join-token-file.
    #[arg(long, env = "TOLLGATE_JOIN_TOKEN", hide_env_values = true, value_name = "TOKEN", value_parser = secret)]
    pub(crate) join_token: Option<String>,

    /// Shared directory or `s3://BUCKET/PREFIX` through which machines with the same command line form one cluster.
    ///
    /// The first machine founds the cluster, and the others find its join token and addresses there. Whoever can read
    /// the store can join.
    #[arg(long, env = "TOLLGATE_JOIN_STORE", value_name = "DIR_OR_URL", group = "peers", conflicts_with_all = ["join_secret", "join_token_file", "join_token"])]
    pub(crate) join_store: Option<String>,

    /// Kubernetes Secret that holds the join token under the key `token`.
    ///
    /// The Secret must exist in the namespace of this pod or of KUBECONFIG, but may be empty. The bootstrap node writes
    /// the token, and the other nodes wait for it.
    #[arg(long, value_name = "SECRET", conflicts_with_all = ["join_token_file", "join_token"], requires = "join")]
    pub(crate) join_secret: Option<String>,

    /// Name of the node that bootstraps the cluster if --join-secret has no token and no --join address responds.
    #[arg(long = "bootstrap-node", alias = "founder", value_name = "NODE", requires = "join_secret")]
    pub(crate) founder: Option<String>,

    /// Number of Raft voters [default: 3 for a new cluster, otherwise unchanged].
    #[arg(long, value_name = "N", value_parser = ["1", "3", "5"])]
    voters: Option<String>,

    /// Serve traffic but never vote, even if the cluster lacks voters.
    #[arg(long, requires = "peers")]
    pub(crate) learner: bool,

    /// Leave the cluster on SIGTERM, as `tollgate node leave` does. Use this for autoscaled nodes.
    ///
    /// If the machine starts again, it joins as a new node.
    #[arg(long, requires = "peers")]
    pub(crate) leave_on_stop: bool,

    /// Remove a stopped or dead node after this time, or `never`. Applies to the whole cluster, and stays until a node starts with another value [default: 72h].
    ///
    /// A node is never removed before the partition timeout has passed. It joins again by itself if it returns.
    #[arg(long, value_name = "DURATION", value_parser = values::remove_after)]
    pub(crate) remove_after: Option<RemoveAfter>,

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

    /// End a connection to a backend whose machine acknowledges nothing for this long. A longer time lets calls survive
    /// longer network outages. Linux only.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = nonzero_seconds)]
    pub(crate) backend_ack_timeout: Duration,

    /// Maximum number of concurrent requests. Further requests are refused with 503.
    #[arg(long = "max-concurrent-requests", alias = "max-running", value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max_running: u64,

    /// Maximum number of open client connections. Further connections wait.
    #[arg(long, value_name = "N", default_value_t = 16_384, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) max_connections: u32,

    /// Number of threads that serve requests [default: one for each core that the node may use]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) workers: Option<u16>,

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
    pub(crate) backups: super::backup::ScheduledBackupArgs,

    #[command(flatten)]
    pub(crate) keys: super::keys::KeyOptions,

    #[command(flatten)]
    pub(crate) prices: super::prices::ScheduledImportArgs,

    #[command(flatten)]
    pub(super) logs: requests::LogArgs,

    #[command(flatten)]
    pub(crate) wrapping: WrappingArgs,

    #[command(flatten)]
    pub(crate) previous_wrapping: PreviousWrappingArgs,

    #[arg(skip)]
    pub(crate) loaded: LoadedSecrets,
}

/// The secrets that the arguments refer to. They are loaded before anything else happens.
#[derive(Debug, Default)]
pub(crate) struct LoadedSecrets {
    pub(crate) wrapping: Wrapping,
    pub(crate) admin_token: Option<SharedToken>,
}

impl Run {
    /// All configuration paths: manifests and `mcpServers` files.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        [&self.files[..], &self.mcp_config].concat()
    }

    /// The arguments that affect how resources are compiled.
    pub(crate) fn compile_settings(&self) -> CompileSettings {
        let cluster = self.cluster.or_else(|| DEFAULT_CLUSTER.parse().ok());
        CompileSettings {
            platform_namespaces: self.in_kubernetes.platform_namespaces(),
            client_port: Some(self.listen().port()),
            reserved_ports: cluster.into_iter().chain([self.admin]).map(|address| address.port()).collect(),
            gateway_ports: None, // They come from the registry of Kubernetes clusters.
        }
    }

    /// The address for client requests.
    pub(crate) fn listen(&self) -> SocketAddr {
        let mut address =
            self.listen.unwrap_or_else(|| DEFAULT_LISTEN.parse().expect("the default address is valid"));
        address.set_ip(self.host.unwrap_or(address.ip()));
        address.set_port(self.port.unwrap_or(address.port()));
        address
    }

    /// Whether all Gateway ports are opened, even if the `--listen` address reaches every listener.
    pub(crate) fn opens_all_ports(&self) -> bool {
        self.gateway_ports || (self.listen.is_none() && self.port.is_none() && self.host.is_none())
    }

    /// The data directory.
    pub(crate) fn data(&self) -> Result<PathBuf, String> {
        data_directory(self.data.clone())
    }

    /// The value of `--voters`, if given.
    pub(crate) fn voters(&self) -> Option<u8> {
        self.voters.as_deref().map(|voters| voters.parse().expect("clap accepts only 1, 3 and 5"))
    }

    /// The node's name.
    pub(crate) fn node(&self) -> String {
        let named =
            self.node.clone().or_else(tollgate_runtime::machine::hostname).map(|name| name.trim().to_owned());
        named.filter(|name| !name.is_empty()).unwrap_or_else(|| "node".to_owned())
    }

    /// How long a request may wait for budget that in-flight requests have reserved.
    pub(crate) fn reserved_budget_wait(&self) -> Duration {
        self.admission_wait.unwrap_or(Duration::from_secs(5))
    }
}

/// The value of `--data`, or its default.
pub(super) fn data_directory(data: Option<PathBuf>) -> Result<PathBuf, String> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let data_home = || variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")));
    let directory = data.or_else(|| Some(data_home()?.join("tollgate")));
    directory.ok_or_else(|| "cannot choose a data directory because HOME is not set: pass --data".to_owned())
}
