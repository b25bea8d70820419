//! `tollgate history` and `tollgate rollback`.

use serde_json::json;
use tollgate_harness::TestRequest;

use super::site::{Site, assert_has, budget, consumer, resource};

#[tokio::test]
async fn changes_and_deletions_are_listed_and_undone() {
    let mut site = Site::new().await;
    site.add("").await;
    site.apply(&site.base(&(consumer("ann", "team: search") + &budget("search", "search", 7_000)))).await;
    let good = site.newest_revision().await;
    site.apply(&budget("search", "search", 0)).await;
    let lowered = site.newest_revision().await;
    let key = site.command(&["key", "create", "bob"]).await;
    let key = key.split_whitespace().find(|word| word.starts_with("sk-")).unwrap();
    site.command(&["delete", "aiservicebackend", "up"]).await;
    let deleted = site.newest_revision().await;

    // The history is in snapshots.
    site.command(&["snapshot"]).await;
    site.stop(0).await;
    site.start(0, &[]).await;
    let sources: Vec<_> = site.history().await.iter().map(|revision| revision["source"].clone()).collect();
    assert_eq!(sources, ["api", "keys", "api", "api"]);
    assert_has(&site.command(&["history"]).await, &["AIServiceBackend default/up deleted", "from 127.0.0.1"]);
    assert_has(&site.command(&["history", &lowered]).await, &["~ spec.limit: 7000 -> 0"]);
    let output = site.command(&["history", &deleted]).await;
    assert_has(&output, &["- spec.url: http://", "- spec.apiKey: (hidden)"]);
    assert!(!output.contains("sk-provider"), "{output}");

    assert_has(&site.command(&["rollback", "--dry-run"]).await, &["These models would appear: m."]);
    assert_eq!(site.newest_revision().await, deleted);
    site.command(&["rollback"]).await;
    site.expect("ann", 429).await;
    site.command(&["rollback", &good]).await;
    site.wait_for("ann", "m", 200).await;
    assert_has(&site.provider.last_request().await.to_string(), &["sk-provider"]);
    assert_eq!(site.statuses(key, "m").await, [200], "a key that was created since then stays");
    assert_eq!(site.history().await[0]["source"], "rollback");

    let (code, output) = site.run(&["rollback", "--only", &lowered]).await;
    assert_eq!(code, 1, "{output}");
    assert_has(&output, &["changed Budget default/search again"]);
    assert_has(&site.run(&["rollback", "999999"]).await.1, &["no revision 999999"]);
}

#[tokio::test]
async fn a_rollback_revives_no_credential() {
    let mut site = Site::new().await;
    site.add("").await;
    let secret =
        |key: &str| format!("---\nkind: Secret\nmetadata: {{name: keys}}\nstringData: {{apiKey: {key}}}\n");
    let rotated = |key: &str, team: &str| {
        resource("Consumer", "rotated", &format!("team: {team}, apiKeys: [{{name: k, key: {key}}}]"))
    };
    let consumers = [
        consumer("revoked", ""),
        consumer("deleted", ""),
        consumer("leaver", "user: leaver@example.com"),
        consumer("ended", ""),
        rotated("sk-leaked", "old"),
        resource("Consumer", "in-secret", "apiKeys: [{name: k, secretRef: {name: keys, key: apiKey}}]"),
        secret("sk-old-secret"),
    ];
    site.apply(&site.base(&consumers.concat())).await;
    let before = site.newest_revision().await;
    let gone = ["revoked", "deleted", "leaver", "ended", "leaked", "old-secret"];
    for name in gone {
        site.expect(name, 200).await;
    }

    site.command(&["key", "delete", "revoked/main"]).await;
    assert_has(&site.run(&["rollback"]).await.1, &["which a rollback leaves alone"]);
    site.command(&["delete", "consumer", "deleted"]).await;
    site.apply(&consumer("leaver", "user: leaver@example.com, team: moved")).await;
    site.command(&["offboard", "leaver@example.com"]).await;
    let ended = consumer("ended", "").replace("name: main", "name: main, notAfter: '2020-01-01T00:00:00Z'");
    site.apply(&(rotated("sk-successor", "new") + &secret("sk-new-secret") + &ended)).await;

    let output = site.command(&["rollback", &before]).await;
    assert_has(
        &output,
        &["Consumer default/deleted created", "~ spec.team: new -> old", "does not get back"],
    );
    for name in gone {
        let statuses = site.statuses(&format!("sk-{name}"), "m").await;
        assert!(matches!(statuses[..], [401 | 403]), "{name} got {statuses:?}");
    }
    site.expect("successor", 200).await;
    site.expect("new-secret", 200).await;
}

#[tokio::test]
async fn the_rollback_of_a_file_prints_the_old_manifest() {
    let mut site = Site::new().await;
    let with_limit =
        |limit| site.base(&(consumer("ann", "team: search") + &budget("search", "search", limit)));
    let [old, new] = [7_000, 0].map(with_limit);
    site.add(&old).await;
    site.write(0, &new.replace("sk-provider", "sk-rotated"));
    site.wait_for("ann", "m", 429).await;
    assert_eq!(site.history().await[0]["by"], "files of node node-0");

    let (code, output) = site.run(&["rollback"]).await;
    assert_eq!(code, 3, "{output}");
    assert_has(&output, &["Budget default/search belongs to the file", "node-0.yaml", "limit: 7000"]);
    assert!(!output.contains("sk-"), "{output}");
    site.expect("ann", 429).await;
}

#[tokio::test]
async fn a_reader_sees_the_history_and_cannot_undo_it() {
    let mut site = Site::new().await;
    site.add_with("", &[("TOLLGATE_ADMIN_TOKEN", "root")]).await;
    let token =
        site.command(&["token", "create", "viewer", "--role", "read-only", "--admin-token", "root"]).await;
    let bearer = format!("Bearer {}", token.split_whitespace().max_by_key(|word| word.len()).unwrap());
    let send =
        async |request: TestRequest| site.node(0).admin.send(&request.header("authorization", &bearer)).await;

    let list = send(TestRequest::get("/v1/history")).await.expect(200).json();
    let revision = send(TestRequest::get(&format!("/v1/history/{}", list["revisions"][0]["revision"]))).await;
    assert!(!revision.expect(200).text().contains("sha256:"), "a hash is for admins only");
    send(TestRequest::post("/v1/rollback", json!({}).to_string())).await.expect(403);
}

#[tokio::test]
async fn a_top_up_is_taken_back() {
    let mut site = Site::new().await;
    site.add(&site.base(&(consumer("ann", "team: search") + &budget("search", "search", 1)))).await;
    site.command(&["budget", "credit", "search", "5k", "--reason", "a typo"]).await;
    site.expect("ann", 200).await;
    site.command(&["budget", "debit", "search", "--reason", "too much"]).await;
    site.wait_for("ann", "m", 429).await;
    assert_has(&site.command(&["budget", "log"]).await, &["a typo", "too much"]);
}
