//! Nothing that one request does holds up the other requests of its worker.

use std::fs;
use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::system_faults::{Blocked, SystemFaults};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{metric, routes};
use crate::every_route::resource;

const DONE: &str = "data: [DONE]\n\n";

/// The CPU time in a `stat` file of `/proc`, in ticks.
fn cpu_ticks(path: &str) -> u64 {
    let stat = fs::read_to_string(format!("{path}/stat")).unwrap();
    let (_, fields) = stat.rsplit_once(')').unwrap();
    fields.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

/// The paths in `/proc` of a process's workers.
fn workers(process: &str) -> Vec<String> {
    let tasks = fs::read_dir(format!("{process}/task")).unwrap().map(|task| task.unwrap().path());
    let is_worker = |task: &std::path::PathBuf| {
        fs::read_to_string(task.join("comm")).is_ok_and(|name| name.starts_with("worker-"))
    };
    tasks.filter(is_worker).map(|task| task.display().to_string()).collect()
}

#[tokio::test]
async fn scans_and_translations_of_large_prompts_leave_the_worker() {
    let provider = MockProvider::start(&[]).await;
    let rules =
        "match: {models: [gpt]}, rules: [{name: all, detect: [email, phone], action: Mask, restore: true}]";
    let manifest = routes(&provider) + &resource("Guardrail", "personal", rules);
    let arguments = &["--workers", "1"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    let process = format!("/proc/{}", gateway.process.id());
    let [worker] = &workers(&process)[..] else { panic!("there is not exactly one worker") };

    let message = |number| json!({"role": "user", "content": format!("Write to person{number}@example.org")});
    let messages: Vec<_> = (0..20_000).map(message).collect();
    for (model, is_http_2) in [("gpt", false), ("gpt", true), ("claude", false)] {
        let request = TestRequest::chat(model).with("messages", json!(messages)).simulate("tokens=1");
        let worker_before = cpu_ticks(worker);
        let all_before = cpu_ticks(&process);
        let response =
            if is_http_2 { gateway.client.send_h2(&request).await } else { gateway.send(&request).await };
        response.expect(200);
        let on_worker = cpu_ticks(worker) - worker_before;
        let in_all = cpu_ticks(&process) - all_before;
        assert!(2 * on_worker < in_all, "{model}: {on_worker} of {in_all} ticks were on the worker");
    }
}

#[tokio::test]
async fn a_large_response_is_parsed_away_from_the_worker() {
    let vector = |index| json!({"object": "embedding", "index": index, "embedding": [0.1, 0.2]});
    let vectors: Vec<_> = (0..100_000).map(vector).collect();
    let body = json!({"object": "list", "data": vectors, "usage": {"prompt_tokens": 9, "total_tokens": 9}});
    let body = body.to_string();
    let length = body.len();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let backend = openai("one", &listener.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
        let head = format!("HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: {length}");
        socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
        let _closed = socket.read_to_end(&mut Vec::new()).await;
    });
    let manifest = [GATEWAY, &backend, &route("all", "", &rule("gpt", "{name: one}", ""))].concat();
    let arguments = &["--workers", "1"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    let process = format!("/proc/{}", gateway.process.id());
    let [worker] = &workers(&process)[..] else { panic!("there is not exactly one worker") };

    let worker_before = cpu_ticks(worker);
    let all_before = cpu_ticks(&process);
    let request = TestRequest::post("/v1/embeddings", r#"{"model": "gpt", "input": "Hello"}"#);
    assert_eq!(gateway.send(&request).await.expect(200).text().len(), length);
    let on_worker = cpu_ticks(worker) - worker_before;
    let in_all = cpu_ticks(&process) - all_before;
    assert!(2 * on_worker < in_all, "{on_worker} of {in_all} ticks were on the worker");
    assert_eq!(gateway.ledger_row("gpt", 1).await["usage"]["input"], 9);
}

#[tokio::test]
async fn streams_continue_while_journal_writes_block() {
    let provider = MockProvider::start(&[]).await;
    let system = SystemFaults::build();
    let budget = "match: {models: [claude]}, unit: requests, limit: 1000000, window: {lifetime: true}";
    let manifest = routes(&provider) + &resource("Budget", "strict", budget);
    let settings =
        Settings { manifest: &manifest, arguments: &["--workers", "1"], variables: &system.variables() };
    let gateway = Gateway::with(settings).await;
    let stream = |model| TestRequest::chat(model).streamed().simulate("tokens=12,slow=300ms");
    let unlimited = gateway.client.open(&stream("gpt")).await;
    let mut strict = gateway.client.open(&stream("claude")).await;

    system.block(Blocked::JournalWrites);
    let late = TestRequest::chat("gpt");
    let streams = async {
        assert!(unlimited.rest().await.text().ends_with(DONE));
        let mut received = Vec::new();
        while let Ok(chunk) = timeout(Duration::from_secs(4), strict.next_chunk()).await {
            received.push(String::from_utf8(chunk.expect("it has not ended").unwrap().into()).unwrap());
        }
        assert!(received.len() > 1 && !received.concat().contains(DONE), "{received:?}");
    };
    let (refused, ()) = tokio::join!(gateway.send(&late), streams);
    refused.expect(503);
    let probe = gateway.admin.send(&TestRequest::get("/readyz")).await.expect(503);
    assert!(probe.text().contains("the disk is too slow"), "{probe:?}");
    gateway.admin.send(&TestRequest::get("/healthz")).await.expect(200);

    system.unblock(Blocked::JournalWrites);
    assert!(strict.rest().await.text().ends_with(DONE));
    until("new requests to be served", async || (gateway.send(&late).await.status == 200).then_some(()))
        .await;
    assert_eq!(gateway.ledger_row("gpt", 2).await["requests"], 2);
}

#[tokio::test]
async fn the_probes_and_the_lag_show_a_stuck_worker() {
    let provider = MockProvider::start(&[]).await;
    let system = SystemFaults::build();
    let manifest = routes(&provider);
    let settings =
        Settings { manifest: &manifest, arguments: &["--workers", "3"], variables: &system.variables() };
    let gateway = Gateway::with(settings).await;
    let probe = async |path, status| {
        let reached = async || {
            let response = gateway.admin.send(&TestRequest::get(path)).await;
            (response.status == status).then_some(response)
        };
        until(path, reached).await
    };

    system.block(Blocked::FirstWorker);
    assert!(probe("/readyz", 503).await.text().contains("worker 0 has been stuck"));
    gateway.admin.send(&TestRequest::get("/healthz")).await.expect(200);
    assert!(metric(&gateway, r#"tollgate_worker_lag_seconds{worker="0"}"#).await >= 10.0);
    for _ in 0..6 {
        gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    }
    assert!(probe("/healthz", 503).await.text().contains("worker 0 has been stuck"));

    system.unblock(Blocked::FirstWorker);
    probe("/healthz", 200).await;
    probe("/readyz", 200).await;
}
