//! What `tollgate diff` and `apply --dry-run` show.

use tollgate_harness::until;

use super::site::{Site, assert_has, budget, chat, consumer, resource, route};

/// Sends requests to a node, and waits until the request logs have `total`.
async fn send(site: &Site, index: usize, requests: &[(&str, &str)], total: usize) {
    for (name, model) in requests {
        site.node(index).send(&chat(&format!("sk-{name}"), model)).await.expect(200);
    }
    until("the request log", async || {
        let list = site.node(0).admin_json("/v1/requests").await;
        (list["requests"].as_array().unwrap().len() == total).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_diff_shows_values_and_effects_and_changes_nothing() {
    let mut site = Site::new().await;
    let search = consumer("ann", "team: search");
    let live = site.backend()
        + &route("chat", "m, old")
        + &search
        + &consumer("bob", "team: chat")
        + &consumer("eve", "")
        + &budget("chat", "chat", 7_000);
    site.add(&live).await;
    site.add("").await;
    send(&site, 0, &[("ann", "old"), ("ann", "m"), ("bob", "m"), ("bob", "m"), ("eve", "m")], 5).await;
    send(&site, 1, &[("ann", "old"), ("ann", "old")], 7).await;
    until("the spend", async || {
        let budgets = site.node(0).admin_json("/v1/budgets").await;
        (budgets["budgets"][0]["buckets"][0]["spent"] == 2).then_some(())
    })
    .await;
    let revision = site.newest_revision().await;

    let reformatted =
        site.save("same.yaml", &format!("# A copy.\n{}", live.replace("name: main", "name: 'main'")));
    assert_eq!(site.run(&["diff", "-f", &reformatted]).await, (0, String::new()));

    let next = site.backend().replace("sk-provider", "sk-rotated")
        + &route("chat", "m, new")
        + &search
        + &consumer("bob", "team: chat, limitedTo: {models: [m]}")
        + &budget("chat", "chat", 2);
    let (code, output) = site.run(&["diff", "-f", &site.save("next.yaml", &next)]).await;
    assert_eq!(code, 1, "{output}");
    #[rustfmt::skip]
    assert_has(&output, &[
        "~ spec.limit: 7000 -> 2",
        "~ spec.apiKey: (hidden) -> (hidden)",
        "Consumer default/eve deleted",
        "These models would appear: new.",
        "These models would disappear: old.",
        "The caller default/eve would lose the key main.",
        "The budget default/chat would be exhausted at once for everybody.",
        "3 of team search's requests in the last hour would get 404",
        "2 of team chat's requests in the last hour would get 429",
        "1 of default/eve's requests in the last hour would get 401",
    ]);
    assert!(!output.contains("sk-") && !output.contains("default/ann"), "{output}");

    let limited = live.replace("team: search", "team: search, limitedTo: {models: [m]}");
    let (_, output) = site.run(&["diff", "-f", &site.save("limited.yaml", &limited)]).await;
    assert_has(
        &output,
        &["The caller default/ann would lose the model old.", "3 of team search's", "would get 403"],
    );

    let typo = site.save("typo.yaml", &live.replace("limit:", "limt:"));
    assert_eq!(site.run(&["diff", "-f", &typo]).await.0, 2);
    let part = site.save("part.yaml", &(site.backend() + &search));
    assert_eq!(
        site.command(&["diff", "-f", &part]).await,
        "",
        "a small part of a file does not stand for the file"
    );
    assert_has(&site.run(&["diff", "--prune", "-f", &part]).await.1, &["Consumer default/bob deleted"]);
    assert_eq!(site.newest_revision().await, revision);
}

#[tokio::test]
async fn a_dry_run_knows_the_default_routes_and_anonymous_callers() {
    let mut site = Site::new().await;
    site.add("").await;
    send(&site, 0, &[("nobody", "tollgate-demo")], 1).await;

    let routes = site.save("routes.yaml", &site.base(""));
    #[rustfmt::skip]
    assert_has(&site.command(&["apply", "--dry-run", "-f", &routes]).await, &[
        "+ spec.rules[0].models[0]: m",
        "These models would disappear: tollgate-demo.",
        "1 of the anonymous requests in the last hour would get 404",
    ]);
    let first_key = site.save("key.yaml", &consumer("ann", ""));
    let output = site.command(&["apply", "--dry-run", "-f", &first_key]).await;
    assert_has(&output, &["The caller anonymous would lose all access", "would get 401"]);
}

#[tokio::test]
async fn a_budget_may_precede_its_team_and_a_new_one_is_judged() {
    let mut site = Site::new().await;
    site.add("").await;
    site.apply(&site.base(&consumer("ann", "team: search"))).await;
    assert_has(&site.apply(&budget("legal", "legal", 1)).await, &["this pattern matches nothing", "created"]);
    site.apply(&consumer("lee", "team: legal")).await;
    site.expect("lee", 200).await;
    site.expect("lee", 429).await;

    send(&site, 0, &[("ann", "m"); 5], 7).await;
    let two_each =
        resource("Budget", "each", "per: [team], unit: requests, limit: 2, window: {every: month}");
    let output = site.command(&["apply", "--dry-run", "-f", &site.save("each.yaml", &two_each)]).await;
    assert_has(&output, &["3 of team search's requests in the last hour would get 429"]);
    assert!(!output.contains("team legal"), "{output}");
}
