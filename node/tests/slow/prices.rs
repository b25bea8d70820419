//! Compares the built-in catalog with the genai-prices package that it is generated from: every model has a price, and
//! ledger costs equal the package's own calculation, for response bodies from every provider.
//!
//! `crds/renew-catalog` updates the catalog and the pinned version in `python/requirements/prices.txt`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use tollgate_harness::google::TokenEndpoint;
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, TestRequest, until};

const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of concurrent requests.
const CLIENTS: usize = 8;

/// Returns the output of a script in `python/`, or `None` if Python is unavailable.
fn run_script(script: &str, arguments: &[(&str, &str)]) -> Option<String> {
    match Venv::prepare("prices") {
        Ok(venv) => {
            let script = Script { name: script, environment: arguments, timeout: TIMEOUT };
            Some(venv.run(&script).unwrap_or_else(|output| panic!("{output}")))
        }
        Err(reason) => {
            skip(&reason, PYTHON);
            None
        }
    }
}

#[test]
fn the_tests_use_the_version_that_the_catalog_was_made_from() {
    let pinned = include_str!("../python/requirements/prices.txt").trim().replace("==", " ");
    let catalog = include_str!("../../../crds/src/catalog/models.txt");
    assert!(catalog.contains(&format!("source {pinned},")), "not made from {pinned}: run crds/renew-catalog");
}

#[tokio::test]
async fn every_token_priced_model_of_the_package_has_a_price() {
    let arguments = [("PRICE_CASES", "names")];
    let Some(names) = run_script("price_cases.py", &arguments) else { return };
    assert!(names.lines().count() > 2_000, "{names}");
    let manifest = manifest("127.0.0.1:1", &TokenEndpoint::start(3_600).await);
    let (snapshot, _) = tollgate_crds::compile(&tollgate_crds::parse("prices.yaml", &manifest, &|_| None).0);
    let today = u32::try_from(jiff::Timestamp::now().as_second() / 86_400).unwrap();
    let is_missing = |line: &&str| {
        let case: Value = serde_json::from_str(line).unwrap();
        let backend = case["backend"].as_str().unwrap();
        let model = case["model"].as_str().unwrap();
        let backend = snapshot.backends.iter().find(|one| one.name.name == backend).unwrap();
        snapshot.quota.prices.find(backend, model, today).is_none()
    };
    let missing: Vec<&str> = names.lines().filter(is_missing).collect();
    assert!(missing.is_empty(), "the catalog has no price for:\n{}", missing.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ledger_costs_match_the_package() {
    let left_s = 3_600 - jiff::Timestamp::now().as_second().unsigned_abs() % 3_600; // Some prices change on the hour.
    tokio::time::sleep(Duration::from_secs(if left_s < 120 { left_s } else { 0 })).await;
    let Some(cases) = run_script("price_cases.py", &[]) else { return };
    let cases: Vec<Value> = cases.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(cases.len() > 1_000, "{}", cases.len());
    let google = TokenEndpoint::start(3_600).await;
    let gateway = Gateway::start(&manifest(&upstream().await, &google)).await;

    let mut waiting = cases.iter().map(request_for);
    let mut running = JoinSet::new();
    loop {
        while running.len() < CLIENTS
            && let Some(request) = waiting.next()
        {
            let client = gateway.client;
            running.spawn(async move { client.send(&request).await.expect(200).status });
        }
        let Some(done) = running.join_next().await else { break };
        done.unwrap();
    }

    let mut expected: BTreeMap<(String, String), u64> = BTreeMap::new();
    for case in &cases {
        let text = |field: &str| case[field].as_str().unwrap().to_owned();
        let key = (format!("default/{}", text("backend")), text("model"));
        *expected.entry(key).or_default() += case["nano_usd"].as_u64().unwrap();
    }
    let rows = until("all requests in the ledger", async || {
        let rows = gateway.admin_json("/v1/ledger?group_by=backend,model").await["rows"].take();
        let requests = rows.as_array()?.iter().filter_map(|row| row["requests"].as_u64()).sum::<u64>();
        (requests == cases.len() as u64).then_some(rows)
    })
    .await;
    let recorded = rows.as_array().unwrap().iter().map(|row| {
        let text = |field: &str| row[field].as_str().unwrap().to_owned();
        ((text("backend"), text("model")), row["cost_nano_usd"].as_u64().unwrap())
    });
    let recorded: BTreeMap<_, _> = recorded.collect();
    let differ: Vec<String> = expected
        .iter()
        .filter(|(key, cost)| recorded.get(key) != Some(cost))
        .map(|(key, cost)| format!("{key:?}: {cost} by the package, {:?} in the ledger", recorded.get(key)))
        .collect();
    assert!(differ.is_empty(), "{} of {} differ:\n{}", differ.len(), expected.len(), differ.join("\n"));
}

/// Builds the client request for a case.
fn request_for(case: &Value) -> TestRequest {
    let model = case["model"].as_str().unwrap();
    let request = match case["ask"].as_str().unwrap() {
        "chat" => TestRequest::chat(model),
        "responses" => {
            TestRequest::post("/v1/responses", json!({"model": model, "input": "Hello?"}).to_string())
        }
        "images" => TestRequest::post(
            "/v1/images/generations",
            json!({"model": model, "prompt": "A cat."}).to_string(),
        ),
        "messages" => TestRequest::messages(model),
        "generate" => {
            let contents = json!({"contents": [{"role": "user", "parts": [{"text": "Hello?"}]}]});
            TestRequest::post(&format!("/v1beta/models/{model}:generateContent"), contents.to_string())
        }
        other => panic!("{other}"),
    };
    request
        .header("x-wanted", case["backend"].as_str().unwrap())
        .header("x-answer", &case["answer"].to_string())
}

/// Starts a provider that responds with the value of the request's `x-answer` header.
async fn upstream() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)));
        }
    });
    address
}

async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let _the_gateway_sends_all = body.collect().await;
    let body = Bytes::copy_from_slice(head.headers["x-answer"].as_bytes());
    Ok(Response::builder().header("content-type", "application/json").body(Full::new(body)).unwrap())
}

/// One backend of every kind, selected by the `x-wanted` header.
fn manifest(address: &str, google: &TokenEndpoint) -> String {
    let amazon = ["bedrock", "amazon-claude", "amazon-openai"];
    let others = [
        "openai",
        "openai-responses",
        "openai-images",
        "azure",
        "anthropic",
        "gemini",
        "google-claude",
        "cohere",
        "typesafe",
    ];
    // These vendors are recognized by the backend's name.
    let compatible = ["xai", "deepseek", "mistral", "groq", "together", "openrouter"];
    let routes = amazon.iter().chain(&others).chain(&compatible).map(|name| {
        let rule = format!("  - {{matches: [{{headers: [{{name: x-wanted, value: {name}}}]}}], backendRefs: [{{name: {name}}}]}}\n");
        route(name, "", &rule)
    });
    let targets = amazon
        .map(|name| format!("{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {name}}}"));
    GATEWAY.to_owned()
        + &openai("openai", address)
        + &openai("openai-responses", address)
        + &openai("openai-images", address)
        + &compatible.map(|name| openai(name, address)).concat()
        + &anthropic("anthropic", address)
        + &backend("cohere", "{name: Cohere}", address)
        + &backend("typesafe", "{name: TypeSafe}", address)
        + &backend("azure", "{name: AzureOpenAI, version: 2025-01-01-preview}", address)
        + &key("azure", KeyKind::Azure, "key")
        + &backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", address)
        + &key("gemini", KeyKind::OpenAi, "key")
        + &backend("google-claude", "{name: GCPAnthropic}", address)
        + &google.policy(&["google-claude"], "").replace("us-central1", "global")
        + &backend(amazon[0], "{name: AWSBedrock}", address)
        + &backend(amazon[1], "{name: AWSAnthropic}", address)
        + &backend(amazon[2], "{name: AWSOpenAI}", address)
        + &format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: amazon}}\nstringData:\n  credentials: |\n    [default]\n    \
             aws_access_key_id = AKIATEST\n    aws_secret_access_key = secret\n---\n\
             apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: amazon}}\nspec:\n  \
             type: AWSCredentials\n  awsCredentials: {{region: us-east-1, credentialsFile: {{secretRef: {{name: amazon}}}}}}\n  \
             targetRefs: [{}]\n",
            targets.join(", ")
        )
        + &routes.collect::<String>()
}
