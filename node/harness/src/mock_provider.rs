//! The mock provider as a child process, with access to its stats and recorded requests.

use serde_json::Value;

use super::{Client, Process, TestRequest};

/// A running mock provider.
pub struct MockProvider {
    _process: Process,
    pub client: Client,
}

impl MockProvider {
    /// Starts a mock provider with additional arguments.
    pub async fn start(arguments: &[&str]) -> Self {
        let mut all = vec!["simulate-provider", "--listen", "127.0.0.1:0"];
        all.extend(arguments);
        let mut process = Process::start(&all, &[]);
        let url = process.announced("listening on ").await;
        Self { _process: process, client: Client::new(&url) }
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        self.client.address.to_string()
    }

    pub fn port(&self) -> u16 {
        self.client.address.port()
    }

    /// The counts for all models.
    pub async fn total(&self) -> Value {
        self.stats().await["total"].take()
    }

    /// The counts for one model.
    pub async fn model(&self, name: &str) -> Value {
        self.stats().await["models"][name].take()
    }

    /// The number of requests received for this model.
    pub async fn request_count(&self, model: &str) -> u64 {
        self.model(model).await["requests"].as_u64().unwrap_or(0)
    }

    /// The most recent request.
    pub async fn last_request(&self) -> Value {
        self.requests().await.pop().unwrap()
    }

    /// The 100 most recent requests.
    pub async fn requests(&self) -> Vec<Value> {
        let response = self.client.send(&TestRequest::get("/simulate/requests")).await;
        let Value::Array(requests) = response.expect(200).json()["requests"].take() else {
            panic!("expected a `requests` array from /simulate/requests")
        };
        requests
    }

    /// Resets the stats and replaces the failure script. The script is the `fail` parameter of `/simulate/reset`, and
    /// says which requests fail and how.
    pub async fn play(&self, script: &str) {
        let path = format!("/simulate/reset?fail={script}");
        self.client.send(&TestRequest::post(&path, "")).await.expect(200);
    }

    async fn stats(&self) -> Value {
        let response = self.client.send(&TestRequest::get("/simulate/stats")).await;
        response.expect(200).json()
    }
}
