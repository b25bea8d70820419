//! Configurations with more keys and budgets than one page, one atomic change or an older data format holds.

use std::fmt::Write as _;
use std::fs;

use serde_json::json;

use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

/// More than the 10,000 budgets of data format 7.
const KEYS: usize = 10_500;

/// A Consumer and a Budget of two requests for each key. `padding` is the size of an annotation of each.
fn keys(count: usize, padding: usize) -> String {
    let annotations = format!("annotations: {{note: '{}'}}", "x".repeat(padding));
    (0..count).fold(String::new(), |mut text, number| {
        write!(
            text,
            "---\nkind: Consumer\nmetadata: {{name: c{number}, {annotations}}}\n\
             spec: {{team: t{}, apiKeys: [{{name: k, key: sk-{number}}}]}}\n\
             ---\nkind: Budget\nmetadata: {{name: b{number}, {annotations}}}\n\
             spec: {{match: {{consumer: c{number}}}, unit: requests, limit: 2, window: {{every: month}}}}\n",
            number % 50
        )
        .unwrap();
        text
    })
}

fn routes(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt-4.1", "{name: openai}", ""))
}

async fn tollgate(node: &Gateway, arguments: &[&str]) -> (i32, String) {
    Process::run(&[arguments, &["--admin", &node.admin.address.to_string()]].concat(), &[]).await
}

async fn status(node: &Gateway, key: &str) -> u16 {
    node.send(&TestRequest::chat("gpt-4.1").header("authorization", &format!("Bearer {key}"))).await.status
}

async fn assert_has_its_budget(node: &Gateway, key: &str) {
    until("the key", async || (status(node, key).await == 200).then_some(())).await;
    assert_eq!([status(node, key).await, status(node, key).await], [200, 429], "{key}");
}

#[tokio::test]
async fn each_of_many_keys_in_a_file_has_its_budget_and_can_be_revoked() {
    let mock_provider = MockProvider::start(&[]).await;
    let node = Gateway::start(&(routes(&mock_provider) + &keys(KEYS, 0))).await;
    for number in [KEYS - 1, 0] {
        assert_has_its_budget(&node, &format!("sk-{number}")).await;
    }
    let body = json!({"consumer": "c7", "remove": "k"}).to_string();
    node.admin.send(&TestRequest::post("/v1/keys", body)).await.expect(200);
    assert_eq!([status(&node, "sk-7").await, status(&node, "sk-8").await], [401, 200]);

    for (path, list) in [("/v1/budgets?", "budgets"), ("/v1/resources?kind=consumer&", "resources")] {
        let page = node.admin_json(&format!("{path}limit=10000&page=2")).await;
        assert_eq!(
            (page[list].as_array().unwrap().len(), &page["total"]),
            (KEYS - 10_000, &json!(KEYS)),
            "{path}"
        );
    }
    // The command reads more than one page.
    let (code, listed) = tollgate(&node, &["get"]).await;
    let count = |kind| listed.lines().filter(|line| line.starts_with(kind)).count();
    assert_eq!((code, count("Consumer"), count("Budget")), (0, KEYS, KEYS));
}

#[tokio::test]
async fn a_change_that_cannot_be_atomic_needs_in_parts() {
    let mock_provider = MockProvider::start(&[]).await;
    let node = Gateway::start("").await;
    let file = node.directory.path().join("keys.yaml");
    fs::write(&file, routes(&mock_provider) + &keys(700, 10_000)).unwrap();
    let apply = ["apply", "-f", file.to_str().unwrap()];

    let (code, output) = tollgate(&node, &apply).await;
    assert!(code == 1 && output.contains("12 MiB") && output.contains("--in-parts"), "{output}");
    assert_eq!(node.admin_json("/v1/resources?kind=consumer").await["total"], 0);

    let (code, output) = tollgate(&node, &[&apply[..], &["--in-parts"]].concat()).await;
    assert!(code == 0 && output.contains("part 2 of"), "{output}");
    for key in ["sk-0", "sk-699"] {
        assert_has_its_budget(&node, key).await;
    }
}

#[tokio::test]
async fn a_removal_that_a_mistake_holds_back_is_reported() {
    let consumer = |name: &str| {
        format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: sk-{name}}}]}}\n")
    };
    let gateway = tollgate_harness::Gateway::start(&(consumer("broken") + &consumer("leaked"))).await;
    std::fs::write(gateway.file(), consumer("broken").replace("broken}\n", "broken\n")).unwrap();
    tollgate_harness::until("the warning", async || {
        gateway.admin_json("/v1/status").await.to_string().contains("Consumer default/leaked").then_some(())
    })
    .await;
}
