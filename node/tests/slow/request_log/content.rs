//! What ContentLogs store, and who can read it.

use std::path::Path;

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::mock::Mock;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{READER, chat, content_reader, manifest, provider, read_content, record, run, send};
use crate::every_route::{post, resource};

fn logging(mock: &Mock, spec: &str) -> String {
    manifest(mock) + &resource("ContentLog", "all", spec) + &content_reader("")
}

/// The prompt's entry and the response's.
async fn entries(gateway: &Gateway, id: &str) -> [Value; 2] {
    until("the prompt and the response", async || {
        serde_json::from_value(read_content(gateway, id).await.json()["entries"].take()).ok()
    })
    .await
}

fn replace_manifest(gateway: &Gateway, manifest: &str) {
    let next = gateway.directory.path().join("next.txt");
    std::fs::write(&next, manifest).unwrap();
    std::fs::rename(next, gateway.file()).unwrap();
}

fn text(entry: &Value) -> &str {
    entry["messages"][0]["parts"][0]["content"].as_str().unwrap()
}

fn all_bytes(directory: &Path) -> Vec<u8> {
    let read = |entry: std::io::Result<std::fs::DirEntry>| match entry.unwrap().path() {
        path if path.is_dir() => all_bytes(&path),
        path => std::fs::read(path).unwrap_or_default(),
    };
    std::fs::read_dir(directory).unwrap().flat_map(read).collect()
}

#[tokio::test]
async fn content_is_stored_masked_also_if_the_client_gets_it_restored() {
    let mock = Mock::start(provider).await;
    let mail =
        resource("Guardrail", "g", "rules: [{name: mail, detect: [email], action: Mask, restore: true}]");
    let gateway = Gateway::start(&(logging(&mock, "") + &mail)).await;
    let plain = chat("ann", "good", "Write to a@example.org now");
    for request in [plain.clone(), plain.streamed()] {
        let response = gateway.send(&request).await.expect(200);
        assert!(response.text().contains("a@example.org"), "{response:?}");
        for entry in entries(&gateway, response.header("x-tollgate-request-id").unwrap()).await {
            assert!(
                text(&entry).starts_with("Write to [EMAIL_") && text(&entry).ends_with("] now"),
                "{entry}"
            );
            assert!(!entry.to_string().contains("a@example.org"), "{entry}");
        }
    }
}

#[tokio::test]
async fn a_broken_stream_and_a_long_prompt_are_stored_as_far_as_they_go() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&logging(&mock, "maxSize: 1Ki")).await;
    let id = send(&gateway, &chat("ann", "cut", "Half a thought").streamed(), 200).await;
    assert_eq!(text(&entries(&gateway, &id).await[1]), "Half a thought");
    let id = send(&gateway, &chat("ann", "good", &"x".repeat(5_000)), 200).await;
    for entry in entries(&gateway, &id).await {
        assert_eq!(
            (entry["extent"].as_str(), entry["body"].as_str().unwrap().len()),
            (Some("truncated"), 1_024)
        );
    }
}

#[tokio::test]
async fn only_the_selected_requests_are_stored() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&logging(&mock, "match: {team: search}, samplePercent: 50")).await;
    let mut stored = [0, 0];
    for index in 0..200 {
        let id = send(&gateway, &chat(["ann", "bob"][index % 2], "good", "Hi"), 200).await;
        let has_content = record(&gateway, &id).await["has_content"] == true;
        read_content(&gateway, &id).await.expect(if has_content { 200 } else { 404 });
        stored[index % 2] += usize::from(has_content);
    }
    // Six standard deviations.
    assert!((20..=80).contains(&stored[0]) && stored[1] == 0, "{stored:?}");
}

#[tokio::test]
async fn content_is_encrypted_read_on_any_node_with_an_audit_entry_and_erased_with_its_person() {
    let mock = Mock::start(provider).await;
    let cluster = Cluster::start(3, &logging(&mock, "")).await;
    let [first, second] = [0, 1].map(|index| cluster.nodes[index].as_ref().unwrap());
    // Compression would leave it as it is.
    let secret = "qZ7xK2mV9wB4nJ6tR1yH8cL3";
    let own = send(second, &chat("ann", "good", secret), 200).await;
    let other = send(second, &chat("bob", "good", "Hi"), 200).await;
    assert_eq!(entries(first, &own).await.each_ref().map(text), [secret; 2]);
    let stored = all_bytes(cluster.data(1));
    assert!(memchr::memmem::find(&stored, secret.as_bytes()).is_none());

    let (code, output) = run(first, &format!("requests {own} --content"), "").await;
    assert!(code == 1 && output.contains("readContent") && !output.contains(secret), "{output}");
    let (code, output) = run(first, &format!("requests {own} --content"), READER).await;
    assert!(code == 0 && output.matches(secret).count() == 2, "{output}");
    let audit = first.admin_json("/v1/audit?limit=1").await["changes"][0].take();
    assert_eq!([&audit["action"], &audit["resource"]], ["read", &format!("content of {own}")]);
    assert!(audit["by"].as_str().unwrap().starts_with("token:support"), "{audit}");

    let erase = post("/v1/ledger/pseudonymize", &json!({"names": ["ann@example.com"], "confirm": true}));
    let report = first.admin.send(&erase).await.expect(200).json();
    assert_eq!([&report["requests"], &report["content"]], [1, 2], "{report}");
    read_content(first, &own).await.expect(404);
    assert!(!record(first, &own).await.to_string().contains("ann@"));
    entries(first, &other).await;
}

#[tokio::test]
async fn the_permission_reaches_no_further_than_the_role() {
    let mock = Mock::start(provider).await;
    let lead = content_reader("role: team-admin, team: search");
    let gateway = Gateway::start(&(manifest(&mock) + &resource("ContentLog", "all", "") + &lead)).await;
    let other = send(&gateway, &chat("bob", "good", "Hi"), 200).await;
    entries(&gateway, &send(&gateway, &chat("ann", "good", "Hi"), 200).await).await;
    assert_eq!(record(&gateway, &other).await["has_content"], true);
    read_content(&gateway, &other).await.expect(404);
    let find = TestRequest::get(&format!("/v1/requests?id={other}"))
        .header("authorization", &format!("Bearer {READER}"));
    assert_eq!(gateway.admin.send(&find).await.expect(200).json()["requests"], json!([]));
}

#[tokio::test]
async fn content_expires_before_its_record() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&logging(&mock, "retention: 1h")).await;
    let id = send(&gateway, &chat("ann", "good", "Hi"), 200).await;
    entries(&gateway, &id).await;
    replace_manifest(&gateway, &logging(&mock, "retention: 1s"));
    until("the content to expire", async || (read_content(&gateway, &id).await.status == 404).then_some(()))
        .await;
    record(&gateway, &id).await;
}

#[tokio::test]
async fn a_full_store_loses_its_oldest_content_or_refuses_requests() {
    let mock = Mock::start(provider).await;
    for (on_full, last_status, oldest_status) in [("Drop", 200, 404), ("Refuse", 503, 200)] {
        let manifest = &logging(&mock, &format!("onFull: {on_full}"));
        let arguments = &["--content-log-size", "1Mi"];
        let gateway = Gateway::with(Settings { manifest, arguments, ..Settings::default() }).await;
        let request =
            || chat("ann", "good", &hex::encode((0..50_000).map(|_| rand::random()).collect::<Vec<u8>>()));
        let oldest = send(&gateway, &request(), 200).await;
        let mut served = Vec::new();
        let last = until("twice what the store can hold", async || {
            let response = gateway.send(&request()).await;
            served.extend(
                response
                    .header("x-tollgate-request-id")
                    .filter(|_| response.status == 200)
                    .map(str::to_owned),
            );
            let is_last = response.status == last_status && (last_status == 503 || served.len() >= 20);
            is_last.then_some(response)
        })
        .await;
        assert_eq!(last.text().contains("default/all"), on_full == "Refuse", "{:.300}", last.text());
        read_content(&gateway, &oldest).await.expect(oldest_status);
        entries(&gateway, served.last().unwrap()).await;

        replace_manifest(&gateway, &logging(&mock, "onFull: Drop"));
        until("new content to be stored", async || {
            let response = gateway.send(&request()).await;
            (read_content(&gateway, response.header("x-tollgate-request-id")?).await.status == 200)
                .then_some(())
        })
        .await;
    }
}
