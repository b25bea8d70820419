//! The configuration that `tollgate init` writes serves its alias at each provider, at the catalog's price.

use std::fs;
use std::process::Command;

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

#[tokio::test]
async fn the_starter_models_have_prices() {
    let mock_provider = MockProvider::start(&["--strict"]).await;
    for (key_variable, url_variable, path) in [
        ("OPENAI_API_KEY", "OPENAI_BASE_URL", "/v1"),
        ("ANTHROPIC_API_KEY", "ANTHROPIC_BASE_URL", ""),
        ("GEMINI_API_KEY", "GOOGLE_GEMINI_BASE_URL", ""),
    ] {
        let url = format!("http://{}{path}", mock_provider.address());
        let variables = [(key_variable, "any"), (url_variable, url.as_str())];
        let directory = tempfile::tempdir().unwrap();
        let mut init = Command::new(tollgate_harness::binary());
        let output =
            init.arg("init").current_dir(directory.path()).env_clear().envs(variables).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let key = printed.split_whitespace().find(|word| word.starts_with("sk-")).unwrap();
        let manifest = fs::read_to_string(directory.path().join("tollgate.yaml")).unwrap();

        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
        let request = TestRequest::chat("assistant").header("authorization", &format!("Bearer {key}"));
        let response = gateway.client.send_with_retries(&request).await.expect(200);
        let cost = gateway.logged(&response).await["cost_nano_usd"].as_u64();
        assert!(cost.is_some_and(|cost| cost > 0), "{key_variable}: {cost:?}");
    }
}
