//! The gateway as a child process, with a manifest file that the test may edit.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use super::{Client, Process, TestRequest, until};

/// A running gateway.
pub struct Gateway {
    pub process: Process,
    /// A client for the gateway's listener.
    pub client: Client,
    /// A client for the admin API.
    pub admin: Client,
    /// Holds `manifest.yaml`, which is watched, and `access.log`.
    pub directory: TempDir,
}

/// Options for starting a gateway.
#[derive(Clone, Copy, Default)]
pub struct Settings<'a> {
    /// The content of `manifest.yaml`. If empty, `-f` is not passed.
    pub manifest: &'a str,
    /// Additional arguments of `tollgate run`.
    pub arguments: &'a [&'a str],
    /// Environment variables.
    pub variables: &'a [(&'a str, &'a str)],
}

impl Gateway {
    /// Starts a gateway with this manifest.
    pub async fn start(manifest: &str) -> Self {
        Self::with(Settings { manifest, ..Settings::default() }).await
    }

    /// Starts a gateway with these settings.
    pub async fn with(settings: Settings<'_>) -> Self {
        Self::with_binary(&crate::binary(), settings).await
    }

    /// Like `with`, using another `tollgate` binary.
    pub async fn with_binary(binary: &Path, settings: Settings<'_>) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("manifest.yaml");
        let log = directory.path().join("access.log");
        let mut arguments = vec!["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
        if !settings.arguments.contains(&"--access-log") {
            arguments.extend(["--access-log", log.to_str().unwrap()]);
        }

        if !settings.manifest.is_empty() {
            fs::write(&file, settings.manifest).unwrap();
            arguments.extend(["-f", file.to_str().unwrap()]);
        }
        arguments.extend(settings.arguments);
        let mut process = Process::start_binary(binary, &arguments, settings.variables);
        let client = Client::new(&process.announced("clients on ").await);
        let admin = Client::new(&process.announced("admin on ").await);
        Self { process, client, admin, directory }
    }

    /// The path of the manifest file.
    pub fn file(&self) -> PathBuf {
        self.directory.path().join("manifest.yaml")
    }

    pub async fn send(&self, request: &TestRequest) -> super::TestResponse {
        self.client.send(request).await
    }

    /// Gets JSON from an admin API path.
    pub async fn admin_json(&self, path: &str) -> Value {
        self.admin.send(&TestRequest::get(path)).await.expect(200).json()
    }

    pub async fn metrics(&self) -> String {
        let response = self.admin.send(&TestRequest::get("/metrics")).await;
        response.expect(200).text().to_owned()
    }

    /// Waits until the model's ledger row has at least `requests` requests, and returns the row.
    pub async fn ledger_row(&self, model: &str, requests: u64) -> Value {
        until(&format!("{requests} requests for {model} in the ledger"), async || {
            let rows = self.admin_json("/v1/ledger").await["rows"].take();
            let mut rows = rows.as_array().unwrap().iter();
            let row = rows.find(|row| row["model"] == model)?;
            (row["requests"].as_u64()? >= requests).then(|| row.clone())
        })
        .await
    }

    /// Waits for the access log line with this response's request id.
    pub async fn logged(&self, response: &super::TestResponse) -> Value {
        let id = response.header("x-tollgate-request-id").unwrap().to_owned();
        self.logged_where(|line| line["request_id"] == id.as_str()).await
    }

    /// Waits for the first access log line that matches.
    pub async fn logged_where(&self, matches: impl Fn(&Value) -> bool) -> Value {
        until("a line in the access log", async || self.log().into_iter().find(&matches)).await
    }

    /// All complete lines of the access log.
    pub fn log(&self) -> Vec<Value> {
        let text = fs::read_to_string(self.directory.path().join("access.log")).unwrap();
        let complete = text.rfind('\n').map_or("", |end| &text[..end]);
        let lines = complete
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")));
        lines.collect()
    }
}
