//! Starts and queries the provider and the nodes. Their data and logs are in the run's directory.
//!
//! Each process runs on its own *host*, which is a network namespace. Nodes are identified by their index.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tollgate_harness::slow_disk::SlowDisks;

use super::client::{self, ADMIN_TOKEN, RequestSpec};
use super::network::{Host, Network};
use super::regions;

const CLIENT_PORT: u16 = 1975;
const ADMIN_PORT: u16 = 1064;
pub(super) const CLUSTER_PORT: u16 = 1976;
pub(super) const PROVIDER_PORT: u16 = 1100;
const ADMIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a status request. It is short, so that finding the leader does not delay a fault.
const STATUS_TIMEOUT: Duration = Duration::from_millis(900);
/// The timeout of a CLI command that changes membership.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// The environment variable that selects a fault in a binary built with `planted-faults`.
const PLANTED_FAULT_VAR: &str = "TOLLGATE_PLANTED_FAULT";

/// The environment of a run.
#[derive(Clone, Debug)]
pub(super) struct Testbed {
    pub(super) network: Network,
    pub(super) nodes: usize,
    /// The one-way latency between regions, or 0 for a single region.
    pub(super) distance_ms: u64,
    /// Whether the run has no client requests and no configuration changes.
    pub(super) is_idle: bool,
    /// The binary under test.
    pub(super) binary: PathBuf,
    /// An older version that nodes run until they are upgraded.
    pub(super) older: Option<PathBuf>,
    /// The path of libfaketime, if clock faults are enabled.
    pub(super) faketime: Option<PathBuf>,
    /// Controls a preloaded library that delays the nodes' disk flushes. Set only if that fault is enabled.
    pub(super) slow_disks: Option<Arc<SlowDisks>>,
    /// The name of the planted fault to enable: a deliberate bug in the nodes, which the run should detect.
    pub(super) planted: Option<String>,
    /// The run's directory.
    pub(super) directory: PathBuf,
}

/// The binary that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    Older,
    UnderTest,
}

/// The address of a node's client listener.
pub(super) fn client_address(index: usize) -> SocketAddr {
    (Host::Node(index).address(), CLIENT_PORT).into()
}

/// The address of a node's admin API.
pub(super) fn admin_address(index: usize) -> SocketAddr {
    (Host::Node(index).address(), ADMIN_PORT).into()
}

pub(super) fn provider_address() -> SocketAddr {
    (Host::Provider.address(), PROVIDER_PORT).into()
}

fn cluster_address(index: usize) -> SocketAddr {
    (Host::Node(index).address(), CLUSTER_PORT).into()
}

/// Fetches JSON from a node's admin API. Returns null unless the status is 200.
pub(super) async fn admin_json(index: usize, path: &str) -> Value {
    let response = client::send(admin_address(index), &RequestSpec::admin(path), ADMIN_TIMEOUT).await;
    response.filter(|response| response.status == 200).map_or(Value::Null, |response| response.json())
}

/// The elements of a JSON array. Any other value has none.
pub(super) fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// The term and the leader's index according to a node, or `None` if it reports no leader in time.
pub(super) async fn reported_leader(index: usize) -> Option<(u64, usize)> {
    let response =
        client::send(admin_address(index), &RequestSpec::admin("/v1/status"), STATUS_TIMEOUT).await?;
    let cluster = response.json()["cluster"].take();
    let mut members = cluster["nodes"].as_array()?.iter();
    let leader = members.find(|member| member["id"] == cluster["leader"])?;
    Some((cluster["term"].as_u64()?, index_of(leader)?))
}

/// The index of a node in a list from the admin API.
fn index_of(member: &Value) -> Option<usize> {
    member["name"].as_str()?.strip_prefix("node-")?.parse().ok()
}

impl Testbed {
    /// Starts the mock provider. It accepts any API key, and `--accounts` makes it store objects such as files.
    pub(super) fn start_provider(&self, extra_args: &[&str]) -> Result<Child, String> {
        let listen = provider_address().to_string();
        let args =
            [&["simulate-provider", "--listen", &listen, "--no-auth", "--accounts"], extra_args].concat();
        self.start(Host::Provider, "provider", &self.binary, &args)
    }

    /// Starts a node, with its existing data if it has any. `ahead_s` is the offset of its wall clock.
    pub(super) fn start_node(&self, index: usize, version: Version, ahead_s: i64) -> Result<Child, String> {
        if self.faketime.is_some() {
            self.set_clock(index, ahead_s)?;
        }
        let name = format!("node-{index}");
        let data = self.data(index).to_string_lossy().into_owned();
        let listen = client_address(index).to_string();
        let admin = admin_address(index).to_string();
        let cluster = cluster_address(index).to_string();
        let mut args = vec!["run", "--node", &name, "--data", &data, "--access-log", "off"];
        args.extend(["--listen", &listen, "--admin", &admin, "--cluster", &cluster]);
        if self.distance_ms > 0 {
            args.extend(["--region", regions::NAMES[index % regions::NAMES.len()]]);
        }
        let others: Vec<String> = (0..self.nodes)
            .filter(|other| *other != index)
            .map(|other| cluster_address(other).to_string())
            .collect();
        let token = self.join_token_file();
        let token_text = token.to_string_lossy();
        // The first node starts without a token and creates the cluster. Every later start joins it.
        if token.exists() {
            args.extend(others.iter().flat_map(|other| ["--join", other]));
            args.extend(["--join-token-file", &token_text]);
        }
        let binary = match &self.older {
            Some(older) if version == Version::Older => older,
            Some(_) | None => &self.binary,
        };
        self.start(Host::Node(index), &name, binary, &args)
    }

    /// Starts a process on a host, and appends its output to `NAME.log`. The process is killed when it is dropped.
    fn start(&self, host: Host, name: &str, binary: &Path, args: &[&str]) -> Result<Child, String> {
        let path = self.directory.join(format!("{name}.log"));
        let log = File::options().create(true).append(true).open(&path);
        let log = log.map_err(|error| format!("{}: {error}", path.display()))?;
        let errors = log.try_clone().map_err(|error| format!("{}: {error}", path.display()))?;
        // The command line is `ip netns exec NAMESPACE BINARY ARGS`.
        let [program, prefix @ ..] = self.network.exec_on(host);
        let mut command = Command::new(program);
        // Clear the environment, because API keys and proxy settings would change the nodes' behavior.
        command.args(prefix).arg(binary).args(args).env_clear().kill_on_drop(true);
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("TOLLGATE_ADMIN_TOKEN", ADMIN_TOKEN).env("NO_COLOR", "1");
        let mut preloaded = Vec::new();
        if let (Host::Node(_), Some(disks)) = (host, &self.slow_disks) {
            // The first variable is `LD_PRELOAD`, which is set below because libfaketime needs it too. The second names
            // the directory from which the library reads its delays.
            let [(_, library), (directory_variable, directory)] = disks.variables();
            preloaded.push(library.to_owned());
            command.env(directory_variable, directory);
        }
        if let (Host::Node(index), Some(library)) = (host, &self.faketime) {
            preloaded.push(library.display().to_string());
            // Libfaketime shifts only the wall clock, and rereads the offset from this file every second.
            command.env("FAKETIME_TIMESTAMP_FILE", self.clock_file(index));
            command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1");
        }
        command.env("LD_PRELOAD", preloaded.join(":"));
        if let (Host::Node(_), Some(fault)) = (host, &self.planted) {
            command.env(PLANTED_FAULT_VAR, fault);
        }
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        command.spawn().map_err(|error| format!("{name}: {error}"))
    }

    /// Sets the offset of a node's wall clock. Takes effect within a second.
    pub(super) fn set_clock(&self, index: usize, ahead_s: i64) -> Result<(), String> {
        let path = self.clock_file(index);
        fs::write(&path, format!("{ahead_s:+}\n")).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn clock_file(&self, index: usize) -> PathBuf {
        self.directory.join(format!("node-{index}.clock"))
    }

    /// The index of the leader with the highest reported term, or 0 if no node reports a leader.
    pub(super) async fn leader(&self) -> usize {
        let reports = join_all((0..self.nodes).map(reported_leader)).await;
        reports.into_iter().flatten().max().map_or(0, |(_term, index)| index)
    }

    /// The indexes of the voters, according to the leader.
    pub(super) async fn voters(&self) -> Vec<usize> {
        let members = admin_json(self.leader().await, "/v1/nodes").await;
        elements(&members).filter(|member| member["role"] == "voter").filter_map(index_of).collect()
    }

    /// The index of the node that leads the first region's group.
    pub(super) async fn group_leader(&self) -> Option<usize> {
        let leader = self.leader().await;
        let all_regions = admin_json(leader, "/v1/regions").await;
        let region = elements(&all_regions).find(|region| region["name"] == regions::NAMES[0])?;
        let members = admin_json(leader, "/v1/nodes").await;
        elements(&members).find(|member| member["id"] == region["quota_leader"]).and_then(index_of)
    }

    /// The nodes that should lease from an open regional group, but do not.
    pub(super) async fn nodes_without_group(&self) -> Vec<usize> {
        let mut missing = Vec::new();
        for index in regions::group_members(self.nodes, self.distance_ms) {
            let status = admin_json(index, "/v1/status").await;
            let all_regions = admin_json(index, "/v1/regions").await;
            let name = regions::NAMES[index % regions::NAMES.len()];
            let is_open =
                elements(&all_regions).any(|region| region["name"] == name && region["quota"] == "open");
            let leases_from_group = status["cluster"]["wallet"]["from"] == "region";
            if !is_open || !leases_from_group {
                missing.push(index);
            }
        }
        missing
    }

    /// Runs `tollgate node` with `args` against a node's admin API.
    pub(super) async fn command(&self, index: usize, args: &[&str]) -> Result<(), String> {
        let mut command = Command::new(&self.binary);
        command.arg("node").args(args).args(["--admin", &admin_address(index).to_string()]);
        command.env("TOLLGATE_ADMIN_TOKEN", ADMIN_TOKEN).stdin(Stdio::null()).kill_on_drop(true);
        let output = timeout(COMMAND_TIMEOUT, command.output()).await;
        let output = output.map_err(|_| "timed out".to_owned())?.map_err(|error| error.to_string())?;
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if output.status.success() { Ok(()) } else { Err(stderr) }
    }

    /// The directory at which a node's disk is mounted if disk faults are enabled.
    pub(super) fn disk(&self, index: usize) -> PathBuf {
        self.directory.join(format!("node-{index}"))
    }

    /// A node's data directory.
    pub(super) fn data(&self, index: usize) -> PathBuf {
        self.disk(index).join("data")
    }

    /// The path of the join token, which exists once the cluster is bootstrapped.
    pub(super) fn join_token_file(&self) -> PathBuf {
        self.directory.join("join-token")
    }

    /// Writes a file to the run's directory.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.directory.join(name);
        fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
    }
}
