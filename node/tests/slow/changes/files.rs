//! What nodes do with their files: mistakes, restarts, rollouts and rotated provider keys.

use tollgate_harness::until;

use super::site::{Site, assert_has, budget, chat, consumer, resource};

#[tokio::test]
async fn a_typo_in_a_new_budget_stops_nobody_and_opens_nothing() {
    let mut site = Site::new().await;
    let served = site.base(&consumer("search", "team: search"));
    site.add(&(served.clone() + &consumer("leaver", ""))).await;
    site.add("").await;

    let fixed = served + &consumer("chat", "team: chat") + &budget("chat", "chat", 1);
    site.write(0, &fixed.replace("match: {team:", "match: {teams:"));
    site.wait_for("leaver", "m", 401).await;
    site.expect("search", 200).await;
    site.expect("chat", 401).await;
    let output = site.apply(&consumer("other", "team: chat")).await;
    assert_has(&output, &["Consumer default/other", "a valid Budget default/chat"]);

    site.stop(1).await;
    site.start(1, &[]).await;
    site.expect("search", 200).await;
    site.expect("other", 401).await;

    site.write(0, &fixed);
    site.wait_for("chat", "m", 429).await;
    site.expect("other", 429).await;
    let refusal = site.node(0).send(&chat("sk-other", "m")).await;
    assert_has(refusal.text(), &["is exhausted for team chat"]);
}

#[tokio::test]
async fn old_files_undo_nothing_and_are_reported() {
    let mut site = Site::new().await;
    let [first, second, third] = ["a", "b", "c"].map(|name| site.base(&consumer(name, "")));
    site.add(&first).await;
    site.add(&first).await;
    site.write(0, &second);
    site.wait_for("b", "m", 200).await;
    site.write(0, &third);
    site.wait_for("c", "m", 200).await;
    site.wait_for_problems(0, |problems| problems.contains("files of node node-1")).await;
    let revision = site.newest_revision().await;

    // A restart, a rollout that comes late, and a new node with the oldest files.
    site.stop(1).await;
    site.start(1, &[]).await;
    site.stop(1).await;
    site.write(1, &second);
    site.start(1, &[]).await;
    site.add(&first).await;
    site.wait_for_problems(0, |problems| problems.contains("files of node node-2")).await;
    assert_eq!(site.newest_revision().await, revision);

    // An edit of old files applies alone.
    site.write(2, &(first.clone() + &consumer("d", "")));
    site.wait_for("d", "m", 200).await;
    for (name, status) in [("a", 401), ("b", 401), ("c", 200)] {
        site.expect(name, status).await;
    }

    // A revert by a node that has had the newer files applies.
    site.write(0, &second);
    site.wait_for("b", "m", 200).await;
    site.expect("c", 401).await;
    site.write(2, &second);
    site.wait_for("d", "m", 401).await;
    site.wait_for_problems(0, |problems| problems == "[]").await;
}

#[tokio::test]
async fn a_comment_in_old_files_brings_no_key_back() {
    let mut site = Site::new().await;
    let new = site.base(&consumer("stays", ""));
    let old = new.clone() + &consumer("leaver", "");
    site.add(&old).await;
    site.add(&old).await;
    site.write(0, &new);
    site.wait_for("leaver", "m", 401).await;

    site.write(1, &(old + "# a comment\n" + &consumer("later", "")));
    site.wait_for("later", "m", 200).await;
    site.expect("leaver", 401).await;
}

#[tokio::test]
async fn a_slip_in_an_edit_lifts_no_restriction() {
    let mut site = Site::new().await;
    let callers = consumer("search", "team: search") + &consumer("chat", "team: chat");
    let limit = "match: {team: search, models: [m]}, unit: requests, limit: 0, window: {every: day}";
    let guard = "match: {team: chat, routes: [chat]}, rules: [{name: all, patterns: ['.']}]";
    let valid = site.base(&callers)
        + &consumer("barred", "limitedTo: {models: [other]}")
        + &consumer("free", "")
        + &resource("Budget", "search", limit)
        + &resource("Guardrail", "chat", guard);
    site.add(&valid).await;

    let slips = [
        ("team: search, models", "team: , models", "spec.match.team"),
        ("search, models: [m]", "search, models: [mm]", "spec.match.models[0]"),
        ("team: chat, routes", "team: caht, routes", "spec.match.team"),
        ("routes: [chat]", "routes: [caht]", "spec.match.routes[0]"),
        ("{models: [other]}", "{models: }", "spec.limitedTo.models"),
    ];
    for (number, (right, wrong, field)) in slips.into_iter().enumerate() {
        let marker = format!("marker-{number}");
        site.write(0, &(valid.replace(right, wrong) + &consumer(&marker, "")));
        site.wait_for(&marker, "m", 200).await;
        site.wait_for_problems(0, |problems| problems.contains(field)).await;
        for (name, status) in [("search", 429), ("chat", 400), ("barred", 403), ("free", 200)] {
            site.expect(name, status).await;
        }
    }
}

#[tokio::test]
async fn an_invalid_first_gateway_leaves_the_default_one_serving() {
    let mut site = Site::new().await;
    let served = site.base(&consumer("search", ""));
    site.add(&served).await;

    let gateway = resource("Gateway", "front", "gatewayClassName: tollgate, listners: []");
    let route = resource("AIGatewayRoute", "new", "rules: [{models: [new], backendRefs: [{name: up}]}]");
    site.write(0, &(served.clone() + &gateway + &route));
    site.wait_for_problems(0, |problems| problems.contains("listners")).await;
    site.expect("search", 200).await;
    site.wait_for("search", "new", 404).await;
    assert_has(&site.command(&["key", "create", "late"]).await, &["a valid Gateway default/front"]);

    site.write(0, &(served + &route));
    site.wait_for("search", "new", 200).await;
}

#[tokio::test]
async fn a_half_written_old_file_brings_no_key_back() {
    let mut site = Site::new().await;
    let half = site.base(&consumer("stays", ""));
    let old = half.clone() + &consumer("leaver", "") + &consumer("last", "");
    site.add(&old).await;
    site.add(&old).await;
    site.write(0, &(half.clone() + &consumer("last", "")));
    site.wait_for("leaver", "m", 401).await;

    site.write(1, &half);
    site.wait_for("last", "m", 401).await;
    site.write(1, &old);
    site.wait_for("last", "m", 200).await;
    site.add(&old).await;
    site.expect("leaver", 401).await;
}

#[tokio::test]
async fn a_new_value_of_a_variable_applies_and_an_old_one_does_not() {
    let mut site = Site::new().await;
    let text = site.base(&resource("Consumer", "a", "apiKeys: [{key: '${KEY}'}]"));
    site.add_with(&text, &[("KEY", "sk-old")]).await;
    site.add_with(&text, &[("KEY", "sk-old")]).await;
    site.add_with(&text, &[("KEY", "sk-new")]).await;
    site.wait_for("new", "m", 200).await;

    site.stop(1).await;
    site.start(1, &[("KEY", "sk-old")]).await;
    site.add_with(&text, &[("KEY", "sk-old")]).await;
    site.expect("old", 401).await;
}

#[tokio::test]
async fn a_rotated_provider_key_reaches_the_nodes_that_lack_the_variable() {
    let mut site = Site::new().await;
    let url = format!("http://{}/v1", site.provider.address());
    let with_key = |key| [("OPENAI_API_KEY", key), ("OPENAI_BASE_URL", url.as_str())];
    site.add("").await;
    site.add_with("", &with_key("sk-first")).await;
    let route = resource("AIGatewayRoute", "chat", "rules: [{models: [m], backendRefs: [{name: openai}]}]");
    let admin = site.node(1).admin.address.to_string();
    let arguments = ["apply", "-f", &site.save("route.yaml", &route), "--admin", &admin];
    assert_eq!(tollgate_harness::Process::run(&arguments, &[]).await.0, 0);
    site.wait_for("anybody", "m", 200).await;

    site.stop(1).await;
    site.start(1, &with_key("sk-second")).await;
    until("the new key", async || {
        site.node(0).send(&chat("sk-anybody", "m")).await.expect(200);
        site.provider.last_request().await.to_string().contains("sk-second").then_some(())
    })
    .await;
}
