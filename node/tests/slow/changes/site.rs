//! A cluster in which each node has a configuration file of its own, and the manifests that the tests write.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;
use tempfile::TempDir;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Client, Gateway, MockProvider, Process, TestRequest, until};

pub(super) struct Site {
    pub(super) provider: MockProvider,
    /// `None` while a node is stopped.
    nodes: Vec<Option<Gateway>>,
    directory: TempDir,
}

pub(super) fn resource(kind: &str, name: &str, spec: &str) -> String {
    format!("---\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// A Consumer whose key is `sk-NAME`.
pub(super) fn consumer(name: &str, fields: &str) -> String {
    resource("Consumer", name, &format!("apiKeys: [{{name: main, key: sk-{name}}}], {fields}"))
}

pub(super) fn budget(name: &str, team: &str, requests: u64) -> String {
    let spec =
        format!("match: {{team: {team}}}, unit: requests, limit: {requests}, window: {{lifetime: true}}");
    resource("Budget", name, &spec)
}

/// A route to the backend of [`Site::backend`].
pub(super) fn route(name: &str, models: &str) -> String {
    resource("AIGatewayRoute", name, &format!("rules: [{{models: [{models}], backendRefs: [{{name: up}}]}}]"))
}

pub(super) fn chat(key: &str, model: &str) -> TestRequest {
    TestRequest::chat(model).header("authorization", &format!("Bearer {key}"))
}

impl Site {
    pub(super) async fn new() -> Self {
        let provider = MockProvider::start(&["--no-auth"]).await;
        Self { provider, nodes: Vec::new(), directory: tempfile::tempdir().unwrap() }
    }

    pub(super) fn backend(&self) -> String {
        resource(
            "AIServiceBackend",
            "up",
            &format!("url: 'http://{}', apiKey: sk-provider", self.provider.address()),
        )
    }

    /// The backend, a route for the model `m`, and `more`.
    pub(super) fn base(&self, more: &str) -> String {
        self.backend() + &route("chat", "m") + more
    }

    /// Writes a file, and returns its path.
    pub(super) fn save(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        fs::write(self.path("next"), text).unwrap();
        fs::rename(self.path("next"), &path).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Writes the configuration file of a node.
    pub(super) fn write(&self, index: usize, text: &str) {
        self.save(&format!("node-{index}.yaml"), text);
    }

    /// Adds a node with this file, or with none if the text is empty.
    pub(super) async fn add(&mut self, text: &str) {
        self.add_with(text, &[]).await;
    }

    pub(super) async fn add_with(&mut self, text: &str, variables: &[(&str, &str)]) {
        let index = self.nodes.len();
        if !text.is_empty() {
            self.write(index, text);
        }
        self.nodes.push(None);
        self.start(index, variables).await;
    }

    pub(super) async fn stop(&mut self, index: usize) {
        let mut node = self.nodes[index].take().unwrap();
        node.process.terminate();
        node.process.exited().await;
    }

    /// Starts a node with its data. It has stored its file by the time that it serves.
    pub(super) async fn start(&mut self, index: usize, variables: &[(&str, &str)]) {
        let mut arguments = vec![
            format!("--node=node-{index}"),
            format!("--data={}", self.path(&format!("data-{index}")).display()),
        ];
        let file = self.path(&format!("node-{index}.yaml"));
        if file.exists() {
            arguments.push(format!("--file={}", file.display()));
        }
        if let Some(running) = self.nodes.iter_mut().flatten().next() {
            let address = running.process.announced("cluster on ").await;
            arguments.push(format!("--join={}", address.trim_end_matches(',')));
            arguments.push(format!("--join-token-file={}", self.path("data-0/join-token").display()));
        }
        let mut arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        arguments.extend(["--cluster", "127.0.0.1:0", "--drain-timeout", "1"]);
        self.nodes[index] =
            Some(Gateway::with(Settings { arguments: &arguments, variables, manifest: "" }).await);
    }

    pub(super) fn node(&self, index: usize) -> &Gateway {
        self.nodes[index].as_ref().unwrap()
    }

    pub(super) fn clients(&self) -> impl Iterator<Item = &Client> {
        self.nodes.iter().flatten().map(|node| &node.client)
    }

    /// The status that each running node gives a request.
    pub(super) async fn statuses(&self, key: &str, model: &str) -> Vec<u16> {
        let mut all = Vec::new();
        for client in self.clients() {
            all.push(client.send(&chat(key, model)).await.status);
        }
        all
    }

    /// Checks the status that the running nodes give the Consumer `name` for the model `m`.
    pub(super) async fn expect(&self, name: &str, status: u16) {
        let statuses = self.statuses(&format!("sk-{name}"), "m").await;
        assert!(statuses.iter().all(|got| *got == status), "{name} got {statuses:?}, not {status}");
    }

    pub(super) async fn wait_for(&self, name: &str, model: &str, status: u16) {
        until(&format!("{status} for {name} and {model}"), async || {
            self.statuses(&format!("sk-{name}"), model).await.iter().all(|got| *got == status).then_some(())
        })
        .await;
    }

    /// Waits until the problems that a node reports, as JSON text, satisfy `is_expected`.
    pub(super) async fn wait_for_problems(&self, index: usize, is_expected: impl Fn(&str) -> bool) {
        until("the problems of the configuration", async || {
            let status = self.node(index).admin_json("/v1/status").await;
            is_expected(&status["config"]["problems"].to_string()).then_some(())
        })
        .await;
    }

    /// Runs a command against a running node. Returns its exit status and its output.
    pub(super) async fn run(&self, arguments: &[&str]) -> (i32, String) {
        let admin = self.nodes.iter().flatten().next().unwrap().admin.address.to_string();
        Process::run(&[arguments, &["--admin", &admin]].concat(), &[]).await
    }

    /// Runs a command that must succeed.
    pub(super) async fn command(&self, arguments: &[&str]) -> String {
        let (code, output) = self.run(arguments).await;
        assert_eq!(code, 0, "{arguments:?}: {output}");
        output
    }

    pub(super) async fn apply(&self, text: &str) -> String {
        self.command(&["apply", "-f", &self.save("applied.yaml", text)]).await
    }

    /// The revisions, newest first.
    pub(super) async fn history(&self) -> Vec<Value> {
        let list = self.nodes.iter().flatten().next().unwrap().admin_json("/v1/history?limit=1000").await;
        list["revisions"].as_array().unwrap().clone()
    }

    pub(super) async fn newest_revision(&self) -> String {
        self.history().await[0]["revision"].to_string()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

#[track_caller]
pub(super) fn assert_has(output: &str, texts: &[&str]) {
    for text in texts {
        assert!(output.contains(text), "no `{text}` in:\n{output}");
    }
}
