//! `tollgate prices import` and `tollgate prices fallback`, run against real nodes.

use std::fs::{self, File};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::NamedTempFile;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::stub::{self, StubServer};
use tollgate_harness::{Gateway, Process, TestRequest, until};

/// One input token and one output token of `acme-1` cost 0.005 USD, and of `gpt-5` 0.003 USD.
const GENAI_PRICES: &str = r#"[
  {"id": "openai", "models": [
    {"id": "acme-1", "match": {"equals": "acme-1"}, "prices": {"input_mtok": 2000, "output_mtok": 3000}},
    {"id": "gpt-5", "match": {"equals": "gpt-5"}, "prices": {"input_mtok": 1000, "output_mtok": 2000}},
    {"id": "acme-film", "match": {"equals": "acme-film"}, "prices": {"requests_kcount": 1}}
  ]},
  {"id": "elsewhere", "models": [{"id": "other", "match": {"equals": "other"}, "prices": {"input_mtok": 1}}]}
]"#;
const TOO_LARGE_BYTES: usize = (64 << 20) + 1;

/// LiteLLM's format for the models `acme-1` to `acme-{count}`. One input and one output token cost 0.009 USD.
fn litellm(count: usize) -> String {
    let model = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 0.004, "output_cost_per_token": 0.005});
    (1..=count).map(|number| (format!("acme-{number}"), model.clone())).collect::<Value>().to_string()
}

/// A provider that reports one input and one output token.
async fn provider() -> StubServer {
    StubServer::start(|_| (200, stub::chat())).await
}

fn manifest(provider: &StubServer, models: &[&str]) -> String {
    let rules: String = models.iter().map(|model| rule(model, "{name: openai}", "")).collect();
    GATEWAY.to_owned() + &openai("openai", &provider.address.to_string()) + &route("all", "", &rules)
}

/// Runs a command against `node`, and returns its exit code and output.
async fn run_cli(node: &Gateway, command: &str) -> (i32, String) {
    let admin = node.admin.address.to_string();
    Process::run(&command.split(' ').collect::<Vec<_>>(), &[("TOLLGATE_ADMIN", admin.as_str())]).await
}

async fn expect_cli(node: &Gateway, command: &str, code: i32, words: &[&str]) {
    let (got, output) = run_cli(node, command).await;
    assert!(got == code && words.iter().all(|words| output.contains(words)), "{command}: {got}\n{output}");
}

fn file_with(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(file.path(), content).unwrap();
    file
}

fn import(file: &NamedTempFile) -> String {
    format!("prices import {}", file.path().display())
}

async fn wait_for_cost(node: &Gateway, model: &str, usd: &str) {
    until(&format!("{model} to cost {usd}"), async || {
        let response = node.send(&TestRequest::chat(model)).await;
        (response.header("x-tollgate-cost-usd") == Some(usd)).then_some(())
    })
    .await;
}

/// The name and revision of each PriceList.
async fn price_lists(node: &Gateway) -> Vec<(String, Value)> {
    let listed = node.admin_json("/v1/resources?kind=PriceList").await;
    let lists = listed["resources"].as_array().unwrap().iter();
    lists.map(|list| (list["name"].as_str().unwrap().to_owned(), list["revision"].clone())).collect()
}

#[tokio::test]
async fn an_import_in_either_format_changes_the_cost_on_another_node() {
    let provider = provider().await;
    let cluster = Cluster::start(2, &manifest(&provider, &["gpt-5", "acme-1", "acme-1100"])).await;
    let [first, second] = [0, 1].map(|index| cluster.nodes[index].as_ref().unwrap());
    let file = file_with(GENAI_PRICES);
    let report = [
        "added openai acme-1: input 2000, output 3000",
        "changed openai gpt-5: input ",
        "1 added, 1 changed, 0 unchanged; skipped 1 of other vendors and 1 without",
    ];
    expect_cli(first, &format!("{} --dry-run", import(&file)), 0, &report).await;
    assert!(price_lists(first).await.is_empty(), "a dry run stores nothing");

    expect_cli(first, &import(&file), 0, &report).await;
    wait_for_cost(second, "acme-1", "0.005").await;
    wait_for_cost(second, "gpt-5", "0.003").await;

    let large = file_with(litellm(1_100));
    expect_cli(second, &import(&large), 0, &["input 2000 -> 4000", "1099 added, 1 changed"]).await;
    for (model, usd) in [("acme-1", "0.009"), ("acme-1100", "0.009"), ("gpt-5", "0.003")] {
        wait_for_cost(first, model, usd).await;
    }

    let before = price_lists(first).await;
    assert_eq!(
        before.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>(),
        ["imported-1", "imported-2"]
    );
    expect_cli(first, &import(&large), 0, &["1100 unchanged", "nothing changed"]).await;
    assert_eq!(price_lists(first).await, before);
}

#[tokio::test]
async fn an_import_from_stdin_survives_a_reload_and_a_restart() {
    let provider = provider().await;
    let data = tempfile::tempdir().unwrap();
    let file = file_with(GENAI_PRICES);
    let settings = Settings {
        manifest: &manifest(&provider, &["acme-1"]),
        arguments: &["--data", data.path().to_str().unwrap()],
        variables: &[],
    };
    let mut node = Gateway::with(settings).await;
    let imported = Command::new(tollgate_harness::binary())
        .args(["prices", "import", "-", "--admin", &node.admin.address.to_string()])
        .stdin(File::open(file.path()).unwrap())
        .output()
        .unwrap();
    assert!(imported.status.success(), "{imported:?}");

    // Only the new file has a route for this model.
    fs::write(node.file(), manifest(&provider, &["acme-1", "gpt-5"])).unwrap();
    wait_for_cost(&node, "gpt-5", "0.003").await;

    node.process.terminate();
    node.process.exited().await;
    let restarted = Gateway::with(settings).await;
    wait_for_cost(&restarted, "acme-1", "0.005").await;
    expect_cli(&restarted, &import(&file), 0, &["2 unchanged", "nothing changed"]).await;
}

#[tokio::test]
async fn a_url_is_downloaded_and_bad_inputs_are_named() {
    let redirect = |to| Script { headers: vec![("location", to)], ..Script::json(302, "{}") };
    let server = Mock::start(move |request| match request.uri().path() {
        "/prices.json" => Script::json(200, litellm(1)),
        "/moved" => redirect("/prices.json"),
        "/loop" => redirect("/loop"),
        "/page" => Script::json(200, "\n<!DOCTYPE html><html></html>"),
        "/large" => Script::json(200, vec![b' '; TOO_LARGE_BYTES]),
        _ => Script::json(404, "{}"),
    })
    .await;
    let provider = provider().await;
    let node = Gateway::start(&manifest(&provider, &["acme-1"])).await;
    let import_url = |path: &str| format!("prices import http://{}{path}", server.address);
    let [large, truncated, unrelated] = ["", &GENAI_PRICES[..100], r#"{"a": 1}"#].map(file_with);
    large.as_file().set_len(TOO_LARGE_BYTES as u64).unwrap();
    let compressed = file_with(tollgate_harness::mock::gzip(GENAI_PRICES.as_bytes()));
    #[rustfmt::skip]
    let rows = [
        (import_url("/absent"),       "404 Not Found"),
        (import_url("/loop"),         "more than 5 redirects"),
        (import_url("/page"),         "got an HTML page"),
        (import_url("/large"),        "too large"),
        (import(&large) + ".absent",  "No such file"),
        (import(&large),              "too large"),
        (import(&truncated),          "not valid JSON"),
        (import(&unrelated),          "no usable prices"),
        (import(&compressed),         "expected uncompressed JSON"),
    ];
    for (command, cause) in rows {
        expect_cli(&node, &command, 1, &[cause]).await;
    }
    expect_cli(&node, "prices fallback --input 1,50 --output 2", 2, &["expected a price such as"]).await;
    assert!(price_lists(&node).await.is_empty());

    expect_cli(&node, &import_url("/moved"), 0, &["1 added"]).await;
    wait_for_cost(&node, "acme-1", "0.009").await;
}

#[tokio::test]
async fn a_fallback_price_admits_unlisted_models_and_marks_their_rows() {
    let provider = provider().await;
    let budget =
        "---\nkind: Budget\nmetadata: {name: money}\nspec: {limit: 1000 USD, window: {lifetime: true}}\n";
    let node = Gateway::start(&(manifest(&provider, &["gpt-5", "acme-1"]) + budget)).await;
    let refused = node.send(&TestRequest::chat("acme-1")).await.expect(403);
    assert!(refused.text().contains("tollgate prices fallback"), "{}", refused.text());

    let fallback = "prices fallback --input 2 --output 8.00";
    expect_cli(&node, fallback, 0, &["PriceList default/fallback created"]).await;
    wait_for_cost(&node, "acme-1", "0.00001").await;
    node.client.send_with_retries(&TestRequest::chat("gpt-5")).await.expect(200);
    assert_only_the_unlisted_model_is_provisional(&node).await;

    until("all rows in a volume", async || {
        run_cli(&node, "volume close").await.1.contains(" 0 rows in memory").then_some(())
    })
    .await;
    assert_only_the_unlisted_model_is_provisional(&node).await;
}

async fn assert_only_the_unlisted_model_is_provisional(node: &Gateway) {
    for (model, provisional) in [("acme-1", 1), ("gpt-5", 0)] {
        let row = node.ledger_row(model, 1).await;
        assert_eq!(row["provisional_requests"], provisional, "{row}");
        // Once the rows are in a segment, this query reads its summary.
        let (_, table) = run_cli(node, &format!("ledger --model {model} --group-by model")).await;
        assert_eq!(table.contains("(provisional)"), provisional > 0, "{table}");
    }
}

#[tokio::test]
async fn an_operators_list_named_fallback_is_not_overwritten() {
    let list =
        "kind: PriceList\nmetadata: {name: fallback}\nspec: {prices: [{models: [a], perRequest: \"1\"}]}\n";
    let node = Gateway::start(GATEWAY).await;
    let file = file_with(list);
    expect_cli(&node, &format!("apply -f {}", file.path().display()), 0, &["created"]).await;
    expect_cli(&node, "prices fallback --input 2 --output 8", 1, &["without `layer: Fallback`"]).await;
}

#[tokio::test]
async fn the_leader_imports_on_a_schedule_and_holds_back_what_is_implausible() {
    let provider = provider().await;
    // The built-in price of gpt-5 is a thousand times lower.
    let prices = r#"[{"id": "openai", "models": [
        {"id": "acme-1", "match": {"equals": "acme-1"}, "prices": {"input_mtok": 200, "output_mtok": 300}},
        {"id": "gpt-5", "match": {"equals": "gpt-5"}, "prices": {"input_mtok": 1250, "output_mtok": 10000}}]}]"#;
    let source = StubServer::start(move |_| (200, prices.to_owned())).await;
    let url = format!("http://{}/prices.json", source.address);
    let cluster =
        Cluster::with(&manifest(&provider, &["gpt-5", "acme-1"]), &[("TOLLGATE_PRICES_FROM", &url)]).await;
    for node in cluster.running() {
        wait_for_cost(node, "acme-1", "0.0005").await;
        wait_for_cost(node, "gpt-5", "0.00001125").await;
        let report = node.admin_json("/v1/doctor").await;
        assert!(report["catalog"]["days"].as_u64().unwrap() <= 1, "{report}");
        assert!(report["warnings"].to_string().contains("openai gpt-5: input 1.25 -> 1250"), "{report}");
    }
}

#[tokio::test]
async fn doctor_reports_a_scheduled_import_that_fails() {
    let source = StubServer::start(|_| (200, "<html>".to_owned())).await;
    let arguments = &["--prices-from", &format!("http://{}/prices.json", source.address)];
    let node =
        Gateway::with(Settings { manifest: &manifest(&source, &["gpt-5"]), arguments, variables: &[] }).await;
    until("the finding", async || {
        node.admin_json("/v1/doctor").await["findings"].to_string().contains("got an HTML page").then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_real_file_of_litellm_prices_a_preset() {
    let venv = match Venv::prepare("litellm") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let find = "import importlib.util; print(importlib.util.find_spec('litellm').submodule_search_locations[0], end='')";
    let package = Command::new(venv.program("python")).args(["-c", find]).output().unwrap().stdout;
    let file = format!("{}/model_prices_and_context_window_backup.json", String::from_utf8(package).unwrap());

    let provider = provider().await;
    let backend = format!(
        "---\nkind: AIServiceBackend\nmetadata: {{name: a}}\nspec: {{provider: cerebras, url: 'http://{}/v1', apiKey: k}}\n",
        provider.address
    );
    let node = Gateway::start(
        &[GATEWAY, &backend, &route("all", "", &rule("gpt-oss-120b", "{name: a}", ""))].concat(),
    )
    .await;
    expect_cli(&node, &format!("prices import {file}"), 0, &["added cerebras gpt-oss-120b", "\napplied"])
        .await;
    wait_for_cost(&node, "gpt-oss-120b", "0.0000011").await;
}
