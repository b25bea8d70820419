//! What the commands say about common mistakes.

use std::fs;

use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

use super::site::{assert_has, resource};

const VALID: &str = "\
kind: AIServiceBackend
metadata: {name: up}
spec: {url: 'http://127.0.0.1:9', apiKey: k}
---
kind: AIGatewayRoute
metadata: {name: chat}
spec: {rules: [{models: [gpt-5], backendRefs: [{name: up}]}]}
---
kind: Consumer
metadata: {name: ann}
spec: {team: search, apiKeys: [{key: sk-1}], limitedTo: {models: [gpt-5], routes: [chat]}}
---
kind: Budget
metadata: {name: daily}
spec:
  match: {team: search, backends: [up]}
  per: [consumer]
  overrides: [{for: {consumer: ann}, limit: 20 USD}]
  limit: 10 USD
  window: {every: day}
";

async fn validate(text: &str) -> (i32, Vec<String>) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let (code, output) = Process::run(&["validate", "-f", file.path().to_str().unwrap()], &[]).await;
    (code, output.lines().filter(|line| line.contains("expected")).map(str::to_owned).collect())
}

#[tokio::test]
async fn one_mistake_gives_one_message() {
    assert_eq!(validate(VALID).await, (0, Vec::new()));
    #[rustfmt::skip]
    let rows = [
        // right                   wrong                       exit  message
        ("apiKey: k",              "api_key: k",               1,    "probably apiKey"),
        ("url:",                   "uri:",                     1,    "probably url"),
        ("{models: [gpt-5], back", "{model: [gpt-5], back",    1,    "probably models"),
        ("{models: [gpt-5], back", "{models: [], back",        1,    "a list of model names"),
        ("key: sk-1",              "kay: sk-1",                1,    "probably key"),
        ("  limit: 10",            "  limt: 10",               1,    "probably limit"),
        ("{team: search, api",     "{teem: search, api",       1,    "probably team"),
        ("metadata: {name: daily", "metdata: {name: daily",    1,    "metdata"),
        ("apiKey: k}",             "apiKey: k",                1,    "valid YAML"),
        ("apiKey: k",              "apiKey: '${UNSET}'",       1,    "UNSET"),
        ("kind: AIServiceBackend", "kind: AIServiceBacknd",    1,    "expected AIServiceBackend"),
        ("match: {team: search",   "match: {team: serch",      0,    "spec.match.team"),
        ("{consumer: ann}",        "{consumer: anne}",         0,    "spec.overrides[0].for"),
        ("[gpt-5], routes",        "[gtp-5], routes",          0,    "spec.limitedTo.models[0]"),
        ("routes: [chat]",         "routes: [chatt]",          0,    "spec.limitedTo.routes[0]"),
    ];
    for (right, wrong, exit, message) in rows {
        let (code, messages) = validate(&VALID.replace(right, wrong)).await;
        assert_eq!((code, messages.len()), (exit, 1), "{wrong}: {messages:#?}");
        assert_has(&messages[0], &[message]);
    }

    let (code, messages) =
        validate("model_list:\n- model_name: a\n  litellm_params: {model: openai/gpt-5}\n").await;
    assert_eq!((code, messages.len()), (1, 1), "{messages:#?}");
    assert_has(&messages[0], &["tollgate import litellm"]);
}

#[tokio::test]
async fn a_long_route_and_an_azure_backend_without_a_version_serve() {
    let provider = MockProvider::start(&["--no-auth"]).await;
    let backend = format!("schema: {{name: AzureOpenAI}}, url: 'http://{}', apiKey: k", provider.address());
    let rule = |number| format!("{{name: r{number}, models: [m{number}], backendRefs: [{{name: up}}]}}");
    let rules: Vec<String> = (0..200).map(rule).collect();
    let text = resource("AIServiceBackend", "up", &backend)
        + &resource("AIGatewayRoute", "long", &format!("rules: [{}]", rules.join(", ")));
    let node = Gateway::start(&text).await;
    node.send(&TestRequest::chat("m199")).await.expect(200);
    assert_has(&provider.last_request().await.to_string(), &["api-version=2025-04-01-preview"]);

    let (code, messages) = validate(&text.replace("name: r199", "name: r0")).await;
    assert_eq!((code, messages.len()), (1, 1), "{messages:#?}");
    assert_has(&messages[0], &["spec.rules[199].name"]);
}

#[tokio::test]
async fn the_flags_of_other_gateways_work() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, VALID).unwrap();
    for address in [["--port", "0"], ["--listen", "localhost:0"]] {
        let arguments = ["run", "--config", file.path().to_str().unwrap(), "--admin", "localhost:0"];
        let mut node = Process::start(&[&arguments[..], &address].concat(), &[]);
        assert_has(&node.announced("clients on ").await, &["127.0.0.1:"]);
    }
    let (code, output) = Process::run(&["run", "--listen", ":4000"], &[]).await;
    assert_eq!(code, 2, "{output}");
    assert_has(&output, &["0.0.0.0:4000"]);
}

#[tokio::test]
async fn run_warns_about_provider_keys_that_are_open_to_the_network() {
    const WARNING: &str = "can use the provider keys";
    let local = Gateway::start(VALID.split("---\nkind: Consumer").next().unwrap()).await;
    let file = local.file();
    let arguments = ["run", "-f", file.to_str().unwrap(), "--admin", "127.0.0.1:0", "--listen", "0.0.0.0:0"];
    let exposed = Process::start(&arguments, &[]);
    until("the warning", async || exposed.output().contains(WARNING).then_some(())).await;
    assert!(!local.process.output().contains(WARNING));
}
