//! Content in exports and in spans. `observed.py` has a real S3 server and a real collector.

use std::io::Read as _;

use serde_json::Value;
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, until};

use super::{chat, manifest, provider, send};
use crate::every_route::resource;

#[tokio::test]
async fn only_the_content_logs_with_export_are_copied() {
    let mock = Mock::start(provider).await;
    let directory = tempfile::tempdir().unwrap();
    let manifest = &(manifest(&mock)
        + &resource("ContentLog", "ads", "match: {team: ads}")
        + &resource("ContentLog", "search", "match: {team: search}, export: true"));
    let arguments = &["--content-export", directory.path().to_str().unwrap()];
    let gateway = Gateway::with(Settings { manifest, arguments, ..Settings::default() }).await;
    send(&gateway, &chat("bob", "good", "Not for export"), 200).await;
    let id = send(&gateway, &chat("ann", "good", "For export"), 200).await;
    let children = |path: std::path::PathBuf| {
        std::fs::read_dir(path).into_iter().flatten().map(|entry| entry.unwrap().path())
    };
    let lines = until("the export", async || {
        // NAMESPACE/NAME/DAY/FILE
        let files =
            children(directory.path().into()).flat_map(children).flat_map(children).flat_map(children);
        let mut text = String::new();
        for file in files.filter(|file| file.extension().is_some_and(|extension| extension == "gz")) {
            flate2::read::GzDecoder::new(std::fs::File::open(file).unwrap())
                .read_to_string(&mut text)
                .unwrap();
        }
        (text.lines().count() >= 2).then_some(text)
    })
    .await;
    for line in lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
        assert_eq!([&line["request_id"], &line["team"]], [&id, "search"]);
        assert!(line["body"].as_str().unwrap().contains("For export"), "{line}");
    }
}

#[tokio::test]
async fn spans_have_masked_content_only_where_a_content_log_asks_for_it() {
    let mock = Mock::start(provider).await;
    let collector = Mock::start(|_| Script::json(200, "{}")).await;
    let manifest = &(manifest(&mock)
        + &resource("Guardrail", "g", "rules: [{name: mail, detect: [email], action: Mask, restore: true}]")
        + &resource("ContentLog", "ads", "match: {team: ads}")
        + &resource("ContentLog", "search", "match: {team: search}, spans: [OpenTelemetry, OpenInference]"));
    let url = format!("http://{}", collector.address);
    let variables = &[("OTEL_EXPORTER_OTLP_ENDPOINT", &*url), ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json")];
    let gateway = Gateway::with(Settings { manifest, variables, ..Settings::default() }).await;
    send(&gateway, &chat("bob", "good", "Private"), 200).await;
    send(&gateway, &chat("ann", "good", "Greet a@example.org").streamed(), 200).await;
    let mut spans = Vec::new();
    until("both spans", async || {
        for request in collector.take_requests() {
            let export: Value = serde_json::from_slice(request.body()).unwrap();
            spans.extend(export["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap().clone());
        }
        (spans.len() >= 2).then_some(())
    })
    .await;
    let all = Value::from(spans.clone()).to_string();
    assert!(!all.contains("Private") && !all.contains("a@example.org"), "{all}");
    for name in [
        "gen_ai.input.messages",
        "gen_ai.output.messages",
        "input.value",
        "llm.input_messages.0.message.content",
        "llm.output_messages.0.message.content",
    ] {
        let mut attributes = spans.iter().flat_map(|span| span["attributes"].as_array().unwrap());
        let value = attributes.find(|one| one["key"] == name).unwrap_or_else(|| panic!("{name} in {all}"));
        assert!(value.to_string().contains("Greet [EMAIL_"), "{value}");
    }
}
