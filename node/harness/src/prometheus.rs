//! A real Prometheus that scrapes nodes and evaluates the shipped alert rules. Only their `for` durations are shortened.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::child::Server;
use super::programs::{from_conda_forge, on_path};
use super::skip::skip;
use super::{Client, Gateway, TestRequest, ports, until};

/// The shipped alert rules.
pub const RULES: &str = include_str!("../../../deploy/monitoring/alerts.yaml");

/// A running Prometheus, which is killed when dropped.
pub struct Prometheus {
    client: Client,
    server: Server,
    directory: TempDir,
}

/// Installs Prometheus and rclone once, and returns their directory. An error is a reason to skip the test.
pub fn install_monitoring_programs() -> Result<PathBuf, String> {
    from_conda_forge("monitoring", &["prometheus=2.34.0", "rclone=1.73.3"])
}

impl Prometheus {
    /// Starts Prometheus without targets. If it cannot be installed, skips the test and returns `None`.
    pub fn start() -> Option<Self> {
        let installed = |_| install_monitoring_programs().map(|directory| directory.join("prometheus"));
        let program = match on_path("prometheus").or_else(installed) {
            Ok(program) => program,
            Err(reason) => {
                skip(&reason, "prometheus or micromamba");
                return None;
            }
        };
        let directory = tempfile::tempdir().unwrap();
        write_configuration(directory.path());
        let address = format!("127.0.0.1:{}", ports::reserve());
        let mut command = Command::new(program);
        command.current_dir(directory.path()).args(["--web.listen-address", &address]);
        let server = Server::start(&mut command, &["Server is ready"]);
        Some(Self { client: Client::new(&address), server, directory })
    }

    /// Makes these nodes the only targets.
    pub fn scrape<'a>(&self, nodes: impl IntoIterator<Item = &'a Gateway>) {
        let addresses: Vec<SocketAddr> = nodes.into_iter().map(|node| node.admin.address).collect();
        self.set_targets(&json!([{"targets": addresses}]));
    }

    /// Like `scrape`, for a node with TLS on its admin port.
    pub fn scrape_with_tls(&self, node: &Gateway) {
        self.set_targets(&json!([{"targets": [node.admin.address], "labels": {"__scheme__": "https"}}]));
    }

    /// Waits until the alert is silent, causes the fault, and waits until the alert fires.
    pub async fn fires_under(&self, alert: &str, fault: impl Future<Output = ()>) {
        self.wait_until_silent(alert).await;
        fault.await;
        self.wait_until_firing(alert).await;
    }

    /// Waits until the alert has been neither pending nor firing during several successful scrapes.
    pub async fn wait_until_silent(&self, alert: &str) {
        assert!(RULES.contains(&format!("- alert: {alert}\n")), "there is no alert {alert}");
        // Scrapes are 1 s apart. A target must be up now, and have been up for four of them in the last 5 s.
        let is_scraped = "max(sum_over_time(up[5s]) and up == 1) >= 4";
        let is_active = format!(r#"count_over_time(ALERTS{{alertname="{alert}"}}[3s])"#);
        self.wait_for(&format!("{is_scraped} unless on () {is_active}")).await;
    }

    pub async fn wait_until_firing(&self, alert: &str) {
        self.wait_for(&format!(r#"ALERTS{{alertname="{alert}",alertstate="firing"}}"#)).await;
    }

    /// Waits until a PromQL query has a result.
    pub async fn wait_for(&self, query: &str) {
        let parameters = form_urlencoded::Serializer::new(String::new()).append_pair("query", query).finish();
        let request = TestRequest::get(&format!("/api/v1/query?{parameters}"));
        until(query, async || {
            let response = self.client.send(&request).await.expect(200).json();
            (!response["data"]["result"][0].is_null()).then_some(())
        })
        .await;
    }

    fn set_targets(&self, targets: &Value) {
        let draft = self.directory.path().join("draft");
        fs::write(&draft, targets.to_string()).unwrap();
        fs::rename(draft, self.directory.path().join("targets.json")).unwrap();
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("Prometheus printed:\n{}", self.server.output_tail());
        }
    }
}

/// Writes the rules and `prometheus.yml`, which Prometheus reads from its working directory.
fn write_configuration(directory: &Path) {
    let shortened =
        RULES.lines().map(|line| if line.starts_with("    for: ") { "    for: 2s" } else { line });
    fs::write(directory.join("alerts.yaml"), shortened.collect::<Vec<_>>().join("\n")).unwrap();
    let configuration = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{
            "job_name": "tollgate",
            "file_sd_configs": [{"files": ["targets.json"], "refresh_interval": "1s"}],
            // The targets are the test's own nodes, whose certificates may be the fault.
            "tls_config": {"insecure_skip_verify": true},
        }],
    });
    fs::write(directory.join("prometheus.yml"), configuration.to_string()).unwrap();
}
