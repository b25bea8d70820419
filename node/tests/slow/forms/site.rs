//! A node and model servers for the tests of forms.

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::stub::{self, StubServer};
use tollgate_harness::{Gateway, Process, TestRequest, TestResponse};

pub(super) const KEY: &str = "sk-right-0123456789";
pub(super) const NEW_KEY: &str = "sk-newer-0123456789";
pub(super) const WRONG_KEY: &str = "sk-wrong-0123456789";

pub(super) struct Site {
    pub(super) gateway: Gateway,
}

impl Site {
    /// A node without any configuration.
    pub(super) async fn empty() -> Self {
        Self::with(Settings::default()).await
    }

    pub(super) async fn with(settings: Settings<'_>) -> Self {
        Self { gateway: Gateway::with(settings).await }
    }

    pub(super) async fn post(&self, path: &str, body: Value) -> TestResponse {
        self.gateway.admin.send(&TestRequest::post(path, body.to_string())).await
    }

    /// Posts a form that must succeed.
    pub(super) async fn submit(&self, path: &str, body: Value) -> Value {
        self.post(path, body).await.expect(200).json()
    }

    pub(super) async fn add(&self, name: &str, server: &StubServer, models: &[&str]) -> Value {
        let values = json!({"url": server.url(), "api_key": KEY});
        self.submit(
            "/v1/providers",
            json!({"name": name, "preset": "url", "values": values, "models": models}),
        )
        .await
    }

    pub(super) async fn test(&self, preset: &str, values: Value) -> Value {
        self.submit("/v1/providers/test", json!({"preset": preset, "values": values})).await
    }

    pub(super) async fn provider(&self, name: &str) -> Value {
        let list = self.gateway.admin_json("/v1/providers").await;
        list["providers"]
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["name"] == name)
            .cloned()
            .unwrap_or_default()
    }

    /// The text of a model's response, or the status of a failed request.
    pub(super) async fn ask(&self, model: &str) -> String {
        let response = self.gateway.send(&TestRequest::chat(model)).await;
        if response.status != 200 {
            return response.status.to_string();
        }
        response.json()["choices"][0]["message"]["content"].as_str().unwrap().to_owned()
    }

    pub(super) async fn undo(&self, result: &Value) {
        self.submit("/v1/rollback", json!({"only": result["revision"]})).await;
    }

    /// Runs `tollgate` with these words, and with `KEY` and `NEW_KEY` in its environment.
    pub(super) async fn command(&self, words: &str) -> (i32, String) {
        let admin = self.gateway.admin.address.to_string();
        let arguments: Vec<&str> = words.split(' ').chain(["--admin", &admin]).collect();
        Process::run(&arguments, &[("KEY", KEY), ("NEW_KEY", NEW_KEY), ("WRONG_KEY", WRONG_KEY)]).await
    }

    pub(super) async fn assert_nothing_is_stored(&self) {
        let list = self.gateway.admin_json("/v1/resources").await;
        assert!(
            list["resources"].as_array().unwrap().iter().all(|one| one["source"] == "environment"),
            "{list}"
        );
    }

    /// Asserts that nothing that the node shows or logs has `secret`.
    pub(super) async fn assert_hidden(&self, secret: &str) {
        let history = self.gateway.admin_json("/v1/history").await;
        let revisions = history["revisions"].as_array().unwrap().iter();
        let mut paths: Vec<String> =
            revisions.map(|one| format!("/v1/history/{}", one["revision"])).collect();
        let lists = ["providers", "routing", "resources", "audit", "status", "requests"];
        paths.extend(lists.map(|list| format!("/v1/{list}")));
        for path in paths {
            let shown = self.gateway.admin_json(&path).await.to_string();
            assert!(!shown.contains(secret), "{path}: {shown}");
        }
        assert!(!self.gateway.process.output().contains(secret));
    }
}

/// A server like llama.cpp's, which lists its models without a key. It answers with its `name`, the model and, if it
/// has got `NEW_KEY`, the word `new`. It quotes a wrong key, as OpenAI does.
pub(super) async fn server(name: &'static str) -> StubServer {
    StubServer::start(move |request| {
        let key = request.header("authorization").unwrap_or_default().trim_start_matches("Bearer ");
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let error = |status, message: &str| (status, json!({"error": {"message": message}}).to_string());
        match (request.method_and_path.as_str(), body["model"].as_str()) {
            ("GET /v1/models", _) => (200, json!({"data": [{"id": "small"}, {"id": "large"}]}).to_string()),
            ("POST /v1/chat/completions", _) if ![KEY, NEW_KEY].contains(&key) => {
                error(401, &format!("Bad key {key}"))
            }
            ("POST /v1/chat/completions", None) => error(400, "'messages' is required"),
            ("POST /v1/chat/completions", Some(model)) => {
                let suffix = if key == NEW_KEY { " new" } else { "" };
                (200, stub::chat().replace("\"hi\"", &format!("\"{name} {model}{suffix}\"")))
            }
            _ => error(404, "File Not Found"),
        }
    })
    .await
}
