//! The benchmark targets: the provider, and the proxies in front of it. Each is a separate process on loopback.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::chat::{self, Model};
use crate::http1::Connection;
use crate::load::expect_success;
use crate::options::Options;
use crate::process::{Process, free_address};
use crate::{aigw, envoy, gateway, litellm, messages};

/// The time from accepting connections to the first successful response.
const SERVING_TIMEOUT: Duration = Duration::from_mins(1);

/// The kind of target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TargetKind {
    /// The provider without a proxy.
    Direct,
    /// A minimal proxy on hyper.
    Bare,
    Tollgate,
    /// Envoy as a plain proxy.
    Envoy,
    EnvoyAiGateway,
    /// The Python proxy.
    LiteLlm,
    LiteLlmRust,
}

impl TargetKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Bare => "bare hyper",
            Self::Tollgate => "tollgate",
            Self::Envoy => "envoy",
            Self::EnvoyAiGateway => "envoy ai gw",
            Self::LiteLlm => "litellm",
            Self::LiteLlmRust => "litellm rs",
        }
    }

    /// Whether it is another project's program, which the benchmark can do without.
    pub(crate) fn is_peer(self) -> bool {
        !matches!(self, Self::Direct | Self::Bare | Self::Tollgate)
    }

    /// LiteLLM's Rust gateway passes chat completions to the Python proxy.
    pub(crate) fn serves(self, model: Model) -> bool {
        self != Self::LiteLlmRust || model.is_anthropic()
    }

    pub(crate) fn limits(self) -> Limits {
        match self {
            Self::LiteLlm | Self::LiteLlmRust => litellm::LIMITS,
            Self::EnvoyAiGateway => Limits { rewrites_responses: true, ..Self::Envoy.limits() },
            Self::Direct | Self::Bare | Self::Tollgate | Self::Envoy => Limits {
                max_connections: usize::MAX,
                min_window: Duration::ZERO,
                drain_time: Duration::ZERO,
                rewrites_responses: false,
            },
        }
    }
}

/// What a measurement must allow for with a target.
pub(crate) struct Limits {
    /// Above this, the target builds a backlog that would slow down the next target's measurement.
    pub(crate) max_connections: usize,
    /// The target completes too few requests in a shorter measurement.
    pub(crate) min_window: Duration,
    /// The time for the requests that are still open when a measurement ends.
    pub(crate) drain_time: Duration,
    /// Whether a response can differ in length from the provider's.
    pub(crate) rewrites_responses: bool,
}

/// A running target.
pub(crate) struct Target {
    pub(crate) kind: TargetKind,
    pub(crate) address: SocketAddr,
    /// The proxy process. `None` for `Direct`.
    pub(crate) process: Option<Process>,
}

impl Target {
    /// The processes of the proxy.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.process.as_ref().map_or_default(Process::pids)
    }

    /// An HTTP request in the model's API, with a body of about `kilobytes` KB.
    pub(crate) fn request(&self, model: Model, kilobytes: usize) -> Vec<u8> {
        if !model.is_anthropic() {
            return chat::request(self.address, model, kilobytes);
        }
        let path =
            if self.kind == TargetKind::EnvoyAiGateway { "/anthropic/v1/messages" } else { "/v1/messages" };
        messages::request(self.address, path, model, kilobytes)
    }
}

/// Starts targets, which all use the same upstream.
pub(crate) struct Launcher {
    pub(crate) upstream: SocketAddr,
    pub(crate) directory: PathBuf,
    pub(crate) workers: usize,
    pub(crate) gateway: Option<PathBuf>,
    envoy: Option<PathBuf>,
    aigw: Option<PathBuf>,
    litellm: Option<PathBuf>,
    _upstream: Process,
}

impl Launcher {
    /// Starts the upstream, and prints a warning for each target that is unavailable.
    pub(crate) async fn new(options: &Options, directory: &Path) -> Result<Self, String> {
        let find = |kind: TargetKind, binary: fn() -> Result<PathBuf, String>| {
            let found = (!options.skipped.contains(&kind)).then(binary)?;
            found.map_err(|reason| warn_skipped(kind.name(), &reason)).ok()
        };
        let gateway = find(TargetKind::Tollgate, gateway::binary);
        let envoy = find(TargetKind::Envoy, envoy::binary);
        let aigw = find(TargetKind::EnvoyAiGateway, aigw::packages);
        let litellm = find(TargetKind::LiteLlm, litellm::binary);
        let upstream = free_address()?;
        let mut command = role_command("upstream", upstream)?;
        let mut process =
            Process::start("upstream", with_worker_threads(&mut command, options.workers), directory)?;
        process.wait_until_listening(upstream).await?;
        Ok(Self {
            upstream,
            directory: directory.to_owned(),
            workers: options.workers,
            gateway,
            envoy,
            aigw,
            litellm,
            _upstream: process,
        })
    }

    /// Returns the available targets.
    pub(crate) fn kinds(&self) -> Vec<TargetKind> {
        let mut kinds = vec![TargetKind::Direct, TargetKind::Bare];
        kinds.extend(self.gateway.as_ref().map(|_| TargetKind::Tollgate));
        kinds.extend(self.envoy.as_ref().map(|_| TargetKind::Envoy));
        kinds.extend(self.aigw.as_ref().map(|_| TargetKind::EnvoyAiGateway));
        kinds.extend(self.litellm.iter().flat_map(|_| [TargetKind::LiteLlm, TargetKind::LiteLlmRust]));
        kinds
    }

    /// Starts a new target and waits until it serves requests.
    pub(crate) async fn start(&self, kind: TargetKind) -> Result<Target, String> {
        self.start_with(kind, "").await
    }

    /// Like `start`. Tollgate also gets the resources in `manifest`.
    pub(crate) async fn start_with(&self, kind: TargetKind, manifest: &str) -> Result<Target, String> {
        let address = if kind == TargetKind::Direct { self.upstream } else { free_address()? };
        let command = match kind {
            TargetKind::Direct => None,
            TargetKind::Bare => {
                let mut command = role_command("bare-proxy", address)?;
                command.arg(self.upstream.to_string());
                Some(command)
            }
            TargetKind::Tollgate => {
                let binary = self.gateway.as_deref().ok_or("the tollgate binary was not found")?;
                Some(gateway::command(binary, address, self, manifest)?)
            }
            TargetKind::LiteLlm | TargetKind::LiteLlmRust => {
                let binary = self.litellm.as_deref().ok_or("the litellm program was not found")?;
                let command =
                    if kind == TargetKind::LiteLlm { litellm::command } else { litellm::rust_command };
                Some(command(binary, address, self)?)
            }
            TargetKind::EnvoyAiGateway => {
                let packages = self.aigw.as_deref().ok_or("the aigw program was not found")?;
                Some(aigw::command(packages, address, self)?)
            }
            TargetKind::Envoy => {
                let binary = self.envoy.as_deref().ok_or("the envoy binary was not found")?;
                let mut command = envoy::command(binary, address, self)?;
                command.arg("--concurrency").arg(self.workers.to_string());
                Some(command)
            }
        };
        let Some(mut command) = command else {
            return Ok(Target { kind, address, process: None });
        };
        let name = kind.name().replace(' ', "-");
        let mut process =
            Process::start(&name, with_worker_threads(&mut command, self.workers), &self.directory)?;
        process.wait_until_listening(address).await?;
        wait_until_serving(address)
            .await
            .map_err(|reason| format!("{name}: {reason}; {}", process.output_tail()))?;
        let target = Target { kind, address, process: Some(process) };
        if kind == TargetKind::LiteLlmRust {
            litellm::check_rust(address, &target.request(Model::Message, 1)).await?;
            litellm::check_rust(address, &target.request(Model::MessageStream, 1)).await?;
        }
        Ok(target)
    }
}

/// A target can accept connections before it has loaded its configuration.
async fn wait_until_serving(address: SocketAddr) -> Result<(), String> {
    let start = Instant::now();
    loop {
        let mut connection = Connection::connect(address).await?;
        connection.send(&chat::request(address, Model::Small, 1)).await?;
        match expect_success(&mut connection).await {
            Err(_) if start.elapsed() < SERVING_TIMEOUT => sleep(Duration::from_millis(50)).await,
            result => return result.map(drop),
        }
    }
}

/// Returns the command that runs this binary in another role.
fn role_command(name: &str, address: SocketAddr) -> Result<Command, String> {
    let this = std::env::current_exe().map_err(|error| format!("cannot find this executable: {error}"))?;
    let mut command = Command::new(this);
    command.arg(name).arg(address.to_string());
    Ok(command)
}

/// Sets the number of Tokio worker threads, so that all processes have the same number.
pub(crate) fn with_worker_threads(command: &mut Command, workers: usize) -> &mut Command {
    command.env("TOKIO_WORKER_THREADS", workers.to_string())
}

/// Prints a warning, so that a missing table row is noticed.
pub(crate) fn warn_skipped(name: &str, reason: &str) {
    println!("!!! {name} is NOT measured: {reason}");
}
