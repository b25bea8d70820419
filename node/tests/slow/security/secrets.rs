//! Plants a marker in every secret field, makes every backend fail and quote what it got, and searches for the marker
//! wherever the gateway writes.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tollgate_crds::Audience;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::mock::{Framing, Mock, Script};
use tollgate_harness::{Gateway, Process, TestRequest, until};

const MARKER: &str = "PLANTED";
const RESOURCES: &str = include_str!("secrets.yaml");

/// Fails in the way that the client's `x-fail` header asks for, and quotes the request's headers and URL.
fn quote(request: &Request<Bytes>) -> Script {
    let values =
        request.headers().values().map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    let message = format!("{} {}", request.uri(), values.collect::<Vec<_>>().join(" "));
    let is_form =
        request.headers().get("content-type").is_some_and(|kind| kind.as_bytes().ends_with(b"urlencoded"));
    let message =
        if is_form { format!("{} {message}", String::from_utf8_lossy(request.body())) } else { message };
    let error = json!({"error": {"type": "invalid_request_error", "code": -1, "message": message}});
    let output = json!({"id": "a", "object": "chat.completion.chunk", "model": "m", "choices": [{"index": 0, "delta": {"content": "Hi"}}]});
    match request.headers().get("x-fail").map(|how| how.to_str().unwrap()) {
        Some("first-event") => Script::stream(vec![format!("data: {error}\n\n")]),
        Some("later-event") => {
            Script::stream(vec![format!("data: {output}\n\n"), format!("data: {error}\n\n")])
        }
        Some("compressed") => Script { framing: Framing::Gzip, ..Script::json(400, error.to_string()) },
        _ => Script::json(400, error.to_string()),
    }
}

fn failing_requests() -> Vec<TestRequest> {
    let initialize = json!({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "a", "version": "1"}}});
    let mut all = vec![
        TestRequest::get("/v1/files"),
        TestRequest::get("/plain"),
        TestRequest::get("/guarded").header("x-token", "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJhIn0.c2ln"),
        TestRequest::get("/asked"),
        TestRequest::post("/mcp", initialize.to_string())
            .header("accept", "application/json, text/event-stream"),
        TestRequest::chat("checked"),
        TestRequest::chat("exchanged"),
        TestRequest::chat("federated"),
    ];
    for how in ["status", "compressed", "first-event", "later-event"] {
        let requests =
            [TestRequest::chat("gpt"), TestRequest::messages("gpt"), TestRequest::responses("gpt")];
        all.extend(requests.map(|request| request.streamed().header("x-fail", how)));
    }
    all
}

fn files_with_marker(directory: &Path) -> Vec<String> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let search = |path: std::path::PathBuf| match std::fs::read(&path) {
        Ok(bytes) if memchr::memmem::find(&bytes, MARKER.as_bytes()).is_some() => {
            vec![path.display().to_string()]
        }
        Err(_) if path.is_dir() => files_with_marker(&path),
        Ok(_) | Err(_) => Vec::new(),
    };
    paths.flat_map(search).collect()
}

#[tokio::test]
async fn no_secret_leaves_its_field() {
    let backend = Mock::start(quote).await;
    let collector = Mock::start(|_| Script::json(200, "{}")).await;
    let written = tempfile::tempdir().unwrap();
    let traces = format!("http://{}", collector.address);
    let path = |name: &str| written.path().join(name).display().to_string();
    let manifest = GATEWAY.to_owned() + &RESOURCES.replace("9999", &backend.address.port().to_string());
    let variables = [("RUST_LOG", "tollgate=debug"), ("OTEL_EXPORTER_OTLP_ENDPOINT", &*traces)];
    let arguments = ["--data", &path("data"), "--access-log", &path("access.log")];
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &arguments, variables: &variables }).await;
    let mut seen = Vec::new();
    for request in failing_requests() {
        let response = gateway.send(&request.header("x-api-key", "sk-PLANTED-client")).await;
        assert_ne!(response.status, 404, "{response:?}");
        seen.push(format!("{response:?} {}", response.text()));
    }
    assert!(format!("{:?}", backend.take_requests()).contains(MARKER) && seen.concat().contains("REDACTED"));

    until("incidents and traces", async || {
        seen.extend(collector.take_requests().iter().map(|request| format!("trace {:?}", request.body())));
        let has_incidents = gateway.admin_json("/v1/incidents").await.to_string().contains("upstream_error");
        (has_incidents && seen.last()?.starts_with("trace")).then_some(())
    })
    .await;
    let operations = gateway.admin_json("/openapi.json").await;
    for (path, _) in operations["paths"].as_object().unwrap().iter().filter(|(_, one)| one["get"].is_object())
    {
        seen.push(format!("{path}: {}", gateway.admin.send(&TestRequest::get(path)).await.text()));
    }
    let admin = gateway.admin.address.to_string();
    let backup = ["backup", &path("backup"), "--admin", &admin];
    let (code, output) = Process::run(&backup, &[("TOLLGATE_BACKUP_PASSPHRASE", "a long passphrase")]).await;
    assert_eq!(code, 0, "{output}");
    seen.extend(gateway.process.output().lines().map(str::to_owned));

    let excerpt = |text: &String| {
        text.find(MARKER)
            .map(|at| text[text.floor_char_boundary(at.saturating_sub(200))..].chars().take(260).collect())
    };
    let leaks: Vec<String> =
        seen.iter().filter_map(excerpt).chain(files_with_marker(written.path())).collect();
    assert!(leaks.is_empty(), "{leaks:#?}");
}

/// A new secret field must get a marker in `secrets.yaml`.
#[test]
fn every_secret_field_has_a_marker() {
    let (loaded, _) = tollgate_crds::parse("secrets.yaml", RESOURCES, &|_| None);
    let mut hidden = BTreeSet::new();
    for one in &loaded {
        hidden_fields(("", ""), &one.source().redacted(Audience::Admins), &mut hidden);
    }
    let missing: Vec<_> =
        tollgate_crds::secret_fields().into_iter().filter(|field| !hidden.contains(field)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

/// Collects the last two names on the path of each hidden value, and of what contains it.
fn hidden_fields((parent, name): (&str, &str), value: &Value, all: &mut BTreeSet<String>) {
    if value.to_string().contains("REDACTED") {
        all.insert(format!("{parent}.{name}"));
    }
    value
        .as_object()
        .into_iter()
        .flatten()
        .for_each(|(child, value)| hidden_fields((name, child), value, all));
    value.as_array().into_iter().flatten().for_each(|item| hidden_fields((parent, name), item, all));
}

#[tokio::test]
async fn a_hidden_value_does_not_follow_an_edited_address() {
    let gateway = Gateway::start("").await;
    let admin = gateway.admin.address.to_string();
    let file = gateway.directory.path().join("edited.yaml");
    let apply = async |text: &str| {
        std::fs::write(&file, text).unwrap();
        Process::run(&["apply", "-f", file.to_str().unwrap(), "--admin", &admin], &[]).await
    };
    let url = "url: 'http://127.0.0.1:1101/v1'";
    let header = "headerMutation: {set: [{name: authorization, value: Bearer hidden}]}";
    let service = format!("service: {{type: Generic, {url}, parameters: {{api_key: hidden}}}}");
    for (kind, spec) in [
        ("AIServiceBackend", format!("{url}, {header}")),
        ("Guardrail", format!("rules: [{{name: one, {service}}}]")),
    ] {
        let (code, output) = apply(&crate::every_route::resource(kind, "one", &spec)).await;
        assert_eq!(code, 0, "{output}");
        let (_, shown) = Process::run(&["get", kind, "one", "-o", "yaml", "--admin", &admin], &[]).await;
        assert!(shown.contains("REDACTED"), "{shown}");
        assert_eq!(apply(&shown).await.0, 0, "the same address keeps its secret");

        let moved = shown.replace(":1101", ":1102");
        let (code, output) = apply(&moved).await;
        assert!(code == 1 && output.contains("not sent to a new address"), "{output}");
        assert_eq!(apply(&moved.replace("REDACTED", "entered-again")).await.0, 0);
    }
}
