//! Adding, testing, rotating and removing a provider.

use serde_json::json;
use tollgate_harness::gateway::Settings;
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, until};

use super::site::{KEY, NEW_KEY, Site, WRONG_KEY, server};

#[tokio::test]
async fn an_empty_node_gets_a_provider_and_the_change_can_be_undone() {
    let site = Site::empty().await;
    let own = server("own").await;
    let values = json!({"url": format!(" {}/v1/ ", own.url()), "api_key": format!("{KEY}\n")});
    assert_eq!(site.test("url", values.clone()).await["models"], json!(["large", "small"]));

    let form = json!({"name": "own", "preset": "url", "values": values, "models": ["small"]});
    let preview = site.submit("/v1/providers?dry-run=true", form.clone()).await;
    assert!(preview["resources"][0]["fields"].is_array() && preview["effects"].is_object(), "{preview}");
    assert_eq!(site.ask("small").await, "404");

    let added = site.submit("/v1/providers", form.clone()).await;
    assert!(!format!("{preview}{added}").contains(KEY));
    assert_eq!(site.provider("own").await["health"], "unknown");
    assert_eq!(site.ask("small").await, "own small");
    assert_eq!(site.ask("large").await, "404");
    let listed = site.provider("own").await;
    assert_eq!(
        json!([listed["health"], listed["models"], listed["is_editable"]]),
        json!(["healthy", ["small"], true])
    );
    site.post("/v1/providers", form).await.expect(409);
    site.assert_hidden(KEY).await;

    let manifest = added["manifest"].as_str().unwrap();
    let variables = &[("OWN_API_KEY", KEY)];
    let from_git = Site { gateway: Gateway::with(Settings { manifest, variables, arguments: &[] }).await };
    assert_eq!(from_git.ask("small").await, "own small", "{manifest}");

    site.undo(&added).await;
    assert_eq!(site.ask("small").await, "404");
}

#[tokio::test]
async fn a_wrong_key_and_a_wrong_url_name_their_cause() {
    let site = Site::empty().await;
    let own = server("own").await;
    let website = StubServer::start(|_| (200, "<html></html>".to_owned())).await;
    let url = own.url();
    #[rustfmt::skip]
    let rows = [
        (url.clone(),                     WRONG_KEY, "credential",          "rejected the key"),
        (url.clone(),                     "",        "credential",          "requires an API key"),
        (format!("{url}/api"),            KEY,       "not_found",           "/v1 instead"),
        (own.address.to_string(),         KEY,       "invalid_url",         "http://"),
        ("http://127.0.0.1:1".to_owned(), KEY,       "unreachable",         "refused"),
        (website.url(),                   KEY,       "unexpected_response", "not with a list"),
    ];
    for (url, key, cause, words) in rows {
        let result = site.test("url", json!({"url": url, "api_key": key})).await;
        assert_eq!(json!([result["is_ok"], result["cause"]]), json!([false, cause]), "{url}: {result}");
        let message = result["message"].as_str().unwrap();
        assert!(message.contains(words) && !message.contains("sk-"), "{url}: {message}");
    }
    until("the audit record", async || {
        site.gateway.admin_json("/v1/audit").await.to_string().contains("providers").then_some(())
    })
    .await;
    site.assert_hidden(WRONG_KEY).await;
}

#[tokio::test]
async fn a_rejected_key_is_not_healthy() {
    let site = Site::empty().await;
    for status in [401, 403] {
        let strict =
            StubServer::start(move |_| (status, json!({"error": {"message": "no"}}).to_string())).await;
        let name = format!("strict-{status}");
        site.add(&name, &strict, &[&name]).await;
        site.ask(&name).await;
        until(&name, async || {
            let health = site.provider(&name).await["health"].clone();
            (health == "degraded" || health == "down").then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_saved_key_stays_with_its_url() {
    let site = Site::empty().await;
    let own = server("own").await;
    let other = server("other").await;
    site.add("own", &own, &["small"]).await;
    assert_eq!(site.submit("/v1/providers/test", json!({"name": "own"})).await["is_ok"], true);

    let moved = json!({"url": other.url(), "api_key": ""});
    site.post("/v1/providers/test", json!({"name": "own", "values": moved})).await.expect(400);
    site.post("/v1/providers/rotate", json!({"name": "own", "values": moved})).await.expect(400);
    let update = |values| json!({"name": "own", "preset": "url", "values": values, "models": ["large"], "is_update": true});
    site.post("/v1/providers", update(moved)).await.expect(400);

    site.submit("/v1/providers", update(json!({"url": own.url(), "api_key": ""}))).await;
    assert_eq!([site.ask("small").await, site.ask("large").await], ["404", "own large"]);
    site.submit("/v1/providers", update(json!({"url": other.url(), "api_key": NEW_KEY}))).await;
    assert_eq!(site.ask("large").await, "other large new");
}

#[tokio::test]
async fn the_commands_do_the_same_jobs() {
    let site = Site::empty().await;
    let own = server("own").await;
    let add = format!("backend add own --preset url --url {} --all-models", own.url());
    #[rustfmt::skip]
    let steps = [
        // command                                          status  output                model    answer
        (format!("{add} --secret-env WRONG_KEY"),               1, "rejected the key",    "small", "404"),
        (format!("{add} --set api_key={KEY}"),                  1, "--secret-env",        "small", "404"),
        (format!("{add} --secret-env KEY --manifest"),          0, "${OWN_API_KEY}",      "small", "404"),
        (format!("{add} --secret-env KEY --dry-run"),           0, "apiKey: (hidden)",    "small", "404"),
        (format!("{add} --secret-env KEY"),                     0, "rollback --only",     "small", "own small"),
        ("backend test own".into(),                             0, "large",               "large", "own large"),
        ("backend presets".into(),                              0, "bedrock",             "large", "own large"),
        ("backend route chat --to own,model=large".into(),      0, "own changed",         "chat",  "own large"),
        ("backend route".into(),                                0, "chat",                "chat",  "own large"),
        ("backend rotate own --secret-env WRONG_KEY".into(),    1, "Nothing was changed", "chat",  "own large"),
        ("backend rotate own --secret-env NEW_KEY".into(),      0, "changed",             "chat",  "own large new"),
        ("backend route small --remove".into(),                 0, "changed",             "small", "404"),
        ("backend remove own".into(),                           0, "deleted",             "chat",  "404"),
    ];
    for (command, status, words, model, answer) in steps {
        let (code, output) = site.command(&command).await;
        assert!(
            code == status && output.contains(words) && !output.contains("sk-"),
            "{command}: {code} {output}"
        );
        assert_eq!(site.ask(model).await, answer, "{command}");
    }
    site.assert_nothing_is_stored().await;
    site.assert_hidden(NEW_KEY).await;
}

#[tokio::test]
async fn resources_from_a_file_are_read_only() {
    let filed = server("filed").await;
    let own = server("own").await;
    let manifest = format!(
        "{{kind: AIServiceBackend, metadata: {{name: filed}}, spec: {{url: '{}', apiKey: {KEY}}}}}\n---\n\
         {{kind: AIGatewayRoute, metadata: {{name: all}}, spec: {{rules: [{{models: [small], backendRefs: [{{name: filed}}]}}]}}}}",
        filed.url()
    );
    let site = Site::with(Settings { manifest: &manifest, ..Settings::default() }).await;
    let listed = site.provider("filed").await;
    assert_eq!(json!([listed["source"], listed["is_editable"]]), json!(["files", false]));
    for (path, body) in [
        ("/v1/providers", json!({"name": "filed", "is_update": true})),
        ("/v1/providers/rotate", json!({"name": "filed", "values": {"api_key": NEW_KEY}})),
        ("/v1/providers/remove", json!({"name": "filed"})),
        ("/v1/routing", json!({"name": "small", "targets": []})),
    ] {
        let refused = site.post(path, body).await.expect(409);
        assert!(refused.text().contains("manifest.yaml"), "{path}: {}", refused.text());
    }

    let added = site.add("own", &own, &["small", "large"]).await;
    assert!(added["warnings"].to_string().contains("does not serve small"), "{added}");
    assert_eq!([site.ask("small").await, site.ask("large").await], ["filed small", "own large"]);
}
