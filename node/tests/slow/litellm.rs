//! `tollgate import litellm`: a node serves the manifests that it writes.

use std::os::unix::fs::PermissionsExt as _;

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest};

const CONFIG: &str = r#"
model_list:
  - model_name: GPT 4o
    litellm_params: {model: gpt-4o, api_key: os.environ/OPENAI_API_KEY, extra_headers: {X-Title: demo}}
  - model_name: azure
    litellm_params: {model: azure/mine, api_base: os.environ/BASE, api_key: k}
  - model_name: gemini
    litellm_params: {model: gemini/gemini-2.5-flash, api_base: os.environ/BASE, api_key: k}
  - model_name: bedrock
    litellm_params: {model: bedrock/amazon.nova-pro-v1:0, aws_bedrock_runtime_endpoint: os.environ/BASE,
                     aws_access_key_id: a, aws_secret_access_key: b}
  - model_name: embed
    litellm_params: {model: ollama/nomic-embed-text, api_base: os.environ/BASE}
    model_info: {mode: embedding}
  - model_name: anthropic/*
    litellm_params: {model: anthropic/*}
  - model_name: down
    litellm_params: {model: hosted_vllm/x, api_base: "http://127.0.0.1:1/v1", api_key: os.environ/NOT_SET}
router_settings:
  num_retries: 0
  fallbacks: [
    {"down": ["claude-haiku-4-5"]}
  ]
litellm_settings: {max_budget: 1000, cache: true}
general_settings: {master_key: os.environ/MASTER}
"#;

fn export() -> Value {
    let key = |name: &str, mut row: Value| {
        row["token"] = hex::encode(digest(&SHA256, name.as_bytes())).into();
        row
    };
    json!({
        "keys": [
            key("sk-team", json!({"team_id": "t"})),
            key("sk-blocked", json!({"blocked": true})),
            key("sk-expired", json!({"expires": "2020-01-01T00:00:00"})),
            key("sk-spent", json!({"max_budget": 5, "spend": 5.1})),
        ],
        "teams": [{"team_id": "t", "team_alias": "Search", "models": ["GPT 4o"], "max_budget": 100, "budget_duration": "30d"}],
        "users": null, "organizations": null, "budgets": null, "memberships": null, "end_users": null,
    })
}

#[tokio::test]
async fn imported_models_keys_and_budgets_work_at_the_first_try() {
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let directory = tempfile::tempdir().unwrap();
    let [config, database, output] = ["config.yaml", "export.json", "out.yaml"]
        .map(|name| directory.path().join(name).to_str().unwrap().to_owned());
    std::fs::write(&config, CONFIG).unwrap();
    std::fs::write(&database, export().to_string()).unwrap();
    let base = format!("http://{}", mock_provider.address());
    let v1 = format!("{base}/v1");
    let variables = &[
        ("BASE", &*base),
        ("OPENAI_BASE_URL", &v1),
        ("ANTHROPIC_API_BASE", &base),
        ("OPENAI_API_KEY", "sk-provider"),
        ("MASTER", "sk-master"),
    ];
    let command = ["import", "litellm", &config, "--database", &database, "-o", &output];
    let (code, report) = Process::run(&command, variables).await;
    assert!(code == 0 && report.contains("litellm_settings.cache") && report.contains("NOT_SET"), "{report}");
    assert_eq!(std::fs::metadata(&output).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(Process::run(&command, variables).await.0, 1, "an existing file is kept");
    let manifest = &std::fs::read_to_string(&output).unwrap();
    assert!(!manifest.contains("sk-"), "{manifest}");

    let gateway = Gateway::with(Settings { manifest, variables, ..Settings::default() }).await;
    let embed = TestRequest::post("/v1/embeddings", r#"{"model": "embed", "input": "a"}"#);
    #[rustfmt::skip]
    let rows = [
        ("sk-master",  TestRequest::chat("azure"),  200),
        ("sk-master",  TestRequest::chat("gemini"), 200),
        ("sk-master",  TestRequest::chat("bedrock"), 200),
        ("sk-master",  TestRequest::chat("anthropic/claude-sonnet-4-5"), 200),
        ("sk-master",  TestRequest::chat("down"),   200),
        ("sk-master",  embed,                       200),
        ("sk-team",    TestRequest::chat("GPT 4o"), 200),
        ("sk-team",    TestRequest::chat("azure"),  403),
        ("sk-spent",   TestRequest::chat("GPT 4o"), 429),
        ("sk-blocked", TestRequest::chat("GPT 4o"), 401),
        ("sk-expired", TestRequest::chat("GPT 4o"), 401),
    ];
    for (key, request, status) in rows {
        gateway.send(&request.header("authorization", &format!("Bearer {key}"))).await.expect(status);
    }
    assert_eq!(mock_provider.last_request().await["headers"]["x-title"], "demo");
    assert_eq!(mock_provider.request_count("claude-haiku-4-5").await, 1);
}

#[test]
fn imported_keys_may_call_what_litellm_allows() {
    let venv = match Venv::prepare("litellm") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let binary = tollgate_harness::binary();
    let port = tollgate_harness::ports::reserve().to_string();
    let environment = &[("TEST_BINARY", binary.to_str().unwrap()), ("TEST_PORT", &port)];
    let script =
        Script { name: "litellm_access.py", environment, timeout: std::time::Duration::from_mins(5) };
    venv.run(&script).unwrap_or_else(|output| panic!("{output}"));
}
