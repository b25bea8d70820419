//! Starts a three-node cluster with the commands that an operator would use.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::admin;
use crate::process::{Process, free_address};
use crate::targets::{Launcher, with_worker_threads};

/// The time allowed for all three nodes to become ready voters.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// Waits for the join token, which the first node writes after it bootstraps the cluster.
async fn wait_for_token(token: &Path) -> Result<(), String> {
    let start = Instant::now();
    while !token.exists() {
        if start.elapsed() > READY_TIMEOUT {
            return Err(format!("{} was not created within {READY_TIMEOUT:?}", token.display()));
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Three running nodes.
pub(crate) struct Nodes {
    pub(crate) clients: Vec<SocketAddr>,
    pub(crate) admins: Vec<SocketAddr>,
    processes: Vec<Process>,
    /// The command of the last node, and the directory of its log.
    last: Option<(Command, PathBuf)>,
}

impl Nodes {
    pub(crate) async fn start(name: &str, manifest: &str, launcher: &Launcher) -> Result<Self, String> {
        let binary = launcher.gateway.as_deref().ok_or("the tollgate binary was not found")?;
        let directory = launcher.directory.join(name);
        let file = directory.join("manifest.yaml");
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(&file, manifest))
            .map_err(|error| format!("{}: {error}", file.display()))?;
        let mut nodes = Self { clients: Vec::new(), admins: Vec::new(), processes: Vec::new(), last: None };
        let first = free_address()?;
        for number in 0..3 {
            let mut command = Command::new(binary);
            let clients = free_address()?;
            let admin = free_address()?;
            let cluster = if number == 0 { first } else { free_address()? };
            command.args(["run", "--listen", &clients.to_string(), "--admin", &admin.to_string()]);
            command.args(["--cluster", &cluster.to_string(), "--node", &format!("{name}-{number}")]);
            command.arg("--data").arg(directory.join(format!("data-{number}")));
            command.arg("--access-log").arg(directory.join(format!("access-{number}.log")));
            if number == 0 {
                command.arg("-f").arg(&file);
            } else {
                command.args(["--join", &first.to_string()]);
                command.arg("--join-token-file").arg(directory.join("data-0/join-token"));
            }
            let name = format!("{name}-{number}");
            nodes.add(&name, &mut command, (clients, admin), (launcher.workers, &directory)).await?;
            nodes.last = Some((command, directory.clone()));
            wait_for_token(&directory.join("data-0/join-token")).await?;
        }
        nodes.wait_until_ready().await?;
        Ok(nodes)
    }

    async fn add(
        &mut self,
        name: &str,
        command: &mut Command,
        (clients, admin): (SocketAddr, SocketAddr),
        (workers, directory): (usize, &Path),
    ) -> Result<(), String> {
        let mut process = Process::start(name, with_worker_threads(command, workers), directory)?;
        process.wait_until_listening(clients).await?;
        self.clients.push(clients);
        self.admins.push(admin);
        self.processes.push(process);
        Ok(())
    }

    async fn wait_until_ready(&self) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let mut ready_nodes = 0;
            for admin in &self.admins {
                let voters = admin::metric(*admin, "tollgate_raft_voters").await.unwrap_or(0.0);
                let config = admin::metric(*admin, "tollgate_config_revision").await.unwrap_or(0.0);
                let ready = admin::get(*admin, "/readyz").await.is_ok();
                ready_nodes += usize::from(voters >= 3.0 && config >= 1.0 && ready);
            }
            if ready_nodes == self.admins.len() {
                sleep(Duration::from_secs(2)).await; // Budgets reach the ledger asynchronously.
                return Ok(());
            }
            if start.elapsed() > READY_TIMEOUT {
                let outputs: Vec<String> = self.processes.iter().map(Process::output_tail).collect();
                return Err(format!(
                    "fewer than three voters are ready after {READY_TIMEOUT:?}; {}",
                    outputs.join("\n")
                ));
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Stops the last node, starts it again, and waits until it is ready.
    pub(crate) async fn restart_last(&mut self) -> Result<(), String> {
        let (command, directory) = self.last.as_mut().ok_or("there is no node")?;
        self.processes.pop();
        self.processes.push(Process::start("restarted", command, directory)?);
        let start = Instant::now();
        while let Err(reason) = admin::get(self.admins[self.admins.len() - 1], "/readyz").await {
            if start.elapsed() > READY_TIMEOUT {
                return Err(format!("the node is not ready after {READY_TIMEOUT:?}: {reason}"));
            }
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::pid).collect()
    }
}
