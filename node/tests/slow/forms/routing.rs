//! Fallbacks, aliases and canaries.

use std::collections::BTreeSet;

use serde_json::json;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{TestRequest, until};

use super::site::{KEY, Site, server};

#[tokio::test]
async fn a_second_provider_of_a_model_is_its_fallback() {
    let site = Site::empty().await;
    let first = server("first").await;
    let second = server("second").await;
    site.add("z-first", &first, &["small", "large"]).await;
    let added = site.add("a-second", &second, &["small"]).await;
    assert!(added["warnings"].to_string().contains("last fallback"), "{added}");
    for _ in 0..10 {
        assert_eq!(site.ask("small").await, "first small");
    }
    let listed = site.gateway.admin_json("/v1/routing?search=small").await;
    let fallback = &listed["models"][0]["targets"][1];
    assert_eq!(
        json!([listed["total"], fallback["backend"], fallback["priority"]]),
        json!([1, "a-second", 1])
    );

    drop(first);
    until("the fallback", async || (site.ask("small").await == "second small").then_some(())).await;
    site.submit("/v1/providers/remove", json!({"name": "z-first"})).await;
    assert_eq!([site.ask("small").await, site.ask("large").await], ["second small", "404"]);
}

#[tokio::test]
async fn an_alias_gets_a_canary_and_loses_it_again() {
    let site = Site::empty().await;
    let own = server("own").await;
    site.add("own", &own, &["small"]).await;
    let set = |targets| json!({"name": "Team/Chat 1.0", "targets": targets});
    site.submit("/v1/routing", set(json!([{"backend": "own", "model": "small"}]))).await;

    let both =
        json!([{"backend": "own", "model": "small", "weight": 3}, {"backend": "own", "model": "large"}]);
    let canary = site.submit("/v1/routing", set(both)).await;
    let mut answers = BTreeSet::new();
    until("both models", async || {
        answers.insert(site.ask("Team/Chat 1.0").await);
        (answers.len() == 2).then_some(())
    })
    .await;
    assert_eq!(Vec::from_iter(answers), ["own large", "own small"]);

    site.undo(&canary).await;
    for _ in 0..20 {
        assert_eq!(site.ask("Team/Chat 1.0").await, "own small");
    }
    site.post("/v1/routing", set(json!([{"backend": "unknown"}]))).await.expect(404);
    site.post("/v1/routing", set(json!([{"backend": "own", "weight": 0}]))).await.expect(400);
    site.submit("/v1/routing", set(json!([]))).await;
    assert_eq!([site.ask("Team/Chat 1.0").await, site.ask("small").await], ["404", "own small"]);
}

#[tokio::test]
async fn the_providers_of_the_environment_keep_their_traffic() {
    let openai = server("openai").await;
    let own = server("own").await;
    let base_url = format!("{}/v1", openai.url());
    let variables = &[("OPENAI_API_KEY", KEY), ("OPENAI_BASE_URL", &base_url)];
    let site = Site::with(Settings { variables, ..Settings::default() }).await;
    assert_eq!(site.provider("openai").await["models"], json!(["*"]));

    site.add("own", &own, &["small"]).await;
    assert_eq!([site.ask("small").await, site.ask("large").await], ["openai small", "openai large"]);
    let listed = site.provider("openai").await;
    assert_eq!(json!([listed["source"], listed["is_editable"]]), json!(["environment", false]));
    site.submit("/v1/routing", json!({"name": "small", "targets": [{"backend": "own"}]})).await;
    assert_eq!([site.ask("small").await, site.ask("large").await], ["own small", "openai large"]);
}

#[tokio::test]
async fn a_new_route_attaches_to_the_only_gateway() {
    let manifest = "{kind: Gateway, metadata: {name: edge}, \
                    spec: {gatewayClassName: tollgate, listeners: [{name: http, protocol: HTTP, port: 1975}]}}";
    let site = Site::with(Settings { manifest, ..Settings::default() }).await;
    let own = server("own").await;
    site.add("own", &own, &["small"]).await;
    assert_eq!(site.ask("small").await, "own small");
}

#[tokio::test]
async fn new_models_and_aliases_stay_under_the_policies_of_their_route() {
    let site = Site::empty().await;
    let own = server("own").await;
    site.add("own", &own, &["small"]).await;
    let budget = "{apiVersion: tollgate.dev/v1alpha1, kind: Budget, metadata: {name: closed}, \
                  spec: {match: {routes: [own]}, unit: requests, limit: 0, window: {every: day}}}";
    site.gateway.admin.send(&TestRequest::post("/v1/resources", budget)).await.expect(200);

    let alias = |name, model| json!({"name": name, "targets": [{"backend": "own", "model": model}]});
    let update = |models| json!({"name": "own", "is_update": true, "models": models});
    #[rustfmt::skip]
    let steps = [
        ("/v1/providers", update(json!(["large"])),         "large", "a model in place of the only one"),
        ("/v1/providers", update(json!(["large", "tiny"])), "tiny",  "one more model"),
        ("/v1/routing",   alias("fast", "tiny"),            "fast",  "an alias"),
        ("/v1/routing",   alias("next", "unlisted"),        "next",  "an alias for a model that no rule has"),
    ];
    for (path, body, model, why) in steps {
        let result = site.submit(path, body).await;
        assert_eq!((site.ask(model).await.as_str(), &result["warnings"]), ("429", &json!([])), "{why}");
    }
}
