//! Stored responses, conversations, encrypted reasoning and session affinity.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{ask, create, delete, json, manifest, provider_id, send, start};

/// A request that would be sent to a random account if nothing tied it to one.
fn turn(number: usize) -> TestRequest {
    ask().with("prompt_cache_key", number.to_string())
}

fn get(id: &str) -> TestRequest {
    TestRequest::get(&format!("/v1/responses/{id}"))
}

#[tokio::test]
async fn follow_ups_reach_their_account_from_any_node_after_a_restart() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider, "")).await;
    let mut ids = Vec::new();
    for (number, node) in cluster.nodes.iter().flatten().cycle().take(12).enumerate() {
        until("the route", async || (send(node, "ann", ask()).await.status == 200).then_some(())).await;
        ids.push(create(node, "ann", turn(number)).await);
    }
    cluster.stop(1).await;
    cluster.restart(1).await;
    for (number, (id, node)) in ids.iter().zip(cluster.nodes.iter().flatten().cycle().skip(1)).enumerate() {
        let events =
            send(node, "ann", turn(99 - number).with("previous_response_id", &**id).streamed()).await;
        let events = events.expect(200).events();
        let [first, last] =
            [&events[0], &events[events.len() - 1]].map(|event| event.json()["response"].take());
        assert_eq!((&first["id"], &first["previous_response_id"]), (&last["id"], &json!(id)));

        let stored = send(node, "ann", get(last["id"].as_str().unwrap())).await.expect(200);
        assert_eq!((&stored.json()["id"], &stored.json()["previous_response_id"]), (&last["id"], &json!(id)));
        let hidden = provider_id(&mock_provider).await;
        assert!(events.iter().all(|event| !event.data.contains(&hidden)) && !stored.text().contains(&hidden));
    }
    let requests = mock_provider.requests().await;
    let keys: BTreeSet<_> =
        requests.iter().map(|request| request["headers"]["authorization"].to_string()).collect();
    assert!(keys.len() > 1, "{keys:?}");
}

#[tokio::test]
async fn ids_survive_the_rotation_of_provider_and_consumer_keys() {
    let (mock_provider, gateway) = start("").await;
    let mut ids = Vec::new();
    for number in 0..12 {
        ids.push(create(&gateway, "ann", turn(number)).await);
    }
    std::fs::write(
        gateway.file(),
        manifest(&mock_provider, "").replace(".old", ".new").replace("sk-ann", "sk-new"),
    )
    .unwrap();
    until("the new key", async || (send(&gateway, "new", ask()).await.status == 200).then_some(())).await;
    for id in ids {
        assert_eq!(create(&gateway, "new", get(&id)).await, id);
    }
}

#[tokio::test]
async fn foreign_forged_and_deleted_ids_get_the_same_response() {
    let (mock_provider, gateway) = start("").await;
    let [id, deleted] = [create(&gateway, "ann", ask()).await, create(&gateway, "bob", ask()).await];
    json(&gateway, "bob", delete(&format!("/v1/responses/{deleted}"))).await;
    json(&gateway, "ann", get(&id)).await;
    let raw = provider_id(&mock_provider).await;
    let forged = id[..id.len() - 8].to_owned();
    let error =
        async |request, id: &str| send(&gateway, "bob", request).await.expect(404).text().replace(id, "ID");
    let missing = error(get(&deleted), &deleted).await;
    let received = mock_provider.requests().await.len();
    for id in [&id, &raw, &forged] {
        let path = format!("/v1/responses/{id}");
        let cancel = TestRequest::post(&format!("{path}/cancel"), "");
        for request in [get(id), delete(&path), cancel, TestRequest::get(&format!("{path}/input_items"))] {
            assert_eq!(error(request, id).await, missing);
        }
    }
    for id in [&id, &forged] {
        assert!(
            error(ask().with("previous_response_id", &**id), id)
                .await
                .contains("previous_response_not_found")
        );
    }
    assert_eq!(mock_provider.requests().await.len(), received);
    assert_eq!(gateway.send(&get(&id)).await.status, 401);
    // The provider's error must not reveal its ID.
    assert!(error(ask().with("previous_response_id", &*deleted), &deleted).await.contains("'ID'"));
}

/// Sends the provider's ID until it happens to reach its account.
async fn continue_raw(gateway: &Gateway, user: &str, raw: &str) -> Value {
    let mut number = 0;
    until("the right account", async || {
        number += 1;
        let response = send(gateway, user, turn(number).with("previous_response_id", raw)).await;
        (response.status == 200).then(|| response.json())
    })
    .await
}

#[tokio::test]
async fn a_providers_id_works_in_bodies_but_never_gains_an_owner() {
    let (mock_provider, gateway) = start("").await;
    json(&gateway, "ann", get(&create(&gateway, "ann", ask()).await)).await;
    let raw = provider_id(&mock_provider).await;
    let continued = continue_raw(&gateway, "eve", &raw).await;
    let stored = json(&gateway, "eve", get(continued["id"].as_str().unwrap())).await;
    assert_eq!([&continued["previous_response_id"], &stored["previous_response_id"]], [&raw, &raw]);

    let conversation = create(&gateway, "eve", TestRequest::post("/v1/conversations", "{}")).await;
    let input = json!([{"role": "user", "content": [{"type": "input_file", "file_id": "file-1"}]}]);
    send(&gateway, "eve", ask().with("conversation", conversation).with("input", input)).await.expect(400);
}

#[tokio::test]
async fn a_route_can_refuse_or_reveal_the_providers_ids() {
    let (mock_provider, revealing) = start("tollgate.dev/object-ids: provider").await;
    let raw = create(&revealing, "ann", ask()).await;
    continue_raw(&revealing, "ann", &raw).await;
    send(&revealing, "ann", get(&raw)).await.expect(404);

    for value in ["gateway-only", "a typo"] {
        let strict =
            Gateway::start(&manifest(&mock_provider, &format!("tollgate.dev/object-ids: {value}"))).await;
        let file = json!([{"role": "user", "content": [{"type": "file", "file": {"file_id": "file-1"}}]}]);
        for request in
            [ask().with("previous_response_id", &*raw), TestRequest::chat("gpt").with("messages", file)]
        {
            let refused = send(&strict, "ann", request).await.expect(404);
            assert_eq!(strict.logged(&refused).await["end"], "unknown_object");
        }
    }
}

#[tokio::test]
async fn a_team_shares_its_objects_if_the_route_says_so() {
    let (_mock_provider, gateway) = start("tollgate.dev/object-sharing: team").await;
    let id = create(&gateway, "ann", TestRequest::post("/v1/conversations", "{}")).await;
    let path = format!("/v1/conversations/{id}");
    for number in 0..6 {
        json(&gateway, "bob", turn(number).with("conversation", &*id)).await;
    }
    assert_eq!(create(&gateway, "bob", TestRequest::get(&path)).await, id);
    send(&gateway, "eve", TestRequest::get(&format!("{path}/items"))).await.expect(404);
}

#[tokio::test]
async fn encrypted_reasoning_returns_to_its_account() {
    let (_mock_provider, gateway) = start("").await;
    let mut history = Vec::new();
    for number in 0..12 {
        history.push(json!({"role": "user", "content": "Go on"}));
        let request =
            turn(number).with("store", false).with("include", json!(["reasoning.encrypted_content"]));
        let response = json(&gateway, "ann", request.with("input", history.clone())).await;
        assert!(response["output"][0]["encrypted_content"].is_string());
        history.extend(response["output"].as_array().unwrap().clone());
    }
}

#[tokio::test]
async fn a_session_keeps_its_backend_and_key_while_they_work() {
    for (annotations, is_sticky) in [("", true), ("tollgate.dev/session-affinity: disabled", false)] {
        let (mock_provider, gateway) = start(annotations).await;
        let key = async |session: usize| {
            let request = TestRequest::chat("gpt").header("x-claude-code-session-id", &session.to_string());
            json(&gateway, "ann", request).await;
            mock_provider.last_request().await["headers"]["authorization"].to_string()
        };
        let mut all = BTreeSet::new();
        let mut moves = 0;
        for session in 0..24 {
            let first = key(session).await;
            moves += usize::from(key(session).await != first);
            all.insert(first);
        }
        assert_eq!((all.len() > 1, moves == 0), (true, is_sticky));
        let usual = key(0).await;
        mock_provider.play("429:retry-after=60,ok").await;
        assert!(!is_sticky || key(0).await != usual);
    }
}

#[tokio::test]
async fn a_follow_up_does_not_fail_over_to_an_account_without_its_history() {
    let (mock_provider, gateway) = start("").await;
    let mut ids = Vec::new();
    for number in 0..16 {
        ids.push(create(&gateway, "ann", turn(number)).await);
    }
    for (id, (script, status)) in
        ids.into_iter().zip([("401,ok", 502), ("429:retry-after=60,ok", 429)].into_iter().cycle())
    {
        mock_provider.play(script).await;
        send(&gateway, "ann", ask().with("previous_response_id", &*id)).await.expect(status);
        assert_eq!(mock_provider.requests().await.len(), 1);
        json(&gateway, "ann", ask().with("previous_response_id", &*id)).await;
        json(&gateway, "ann", get(&id)).await;
    }
}

#[tokio::test]
async fn a_missing_item_is_not_taken_for_a_missing_responses_api() {
    let (_mock_provider, gateway) = start("").await;
    let input = json!([{"type": "reasoning", "summary": [], "encrypted_content": "gone"}, {"role": "user", "content": "Hi"}]);
    send(&gateway, "eve", turn(1).with("input", input)).await.expect(404);
}

#[tokio::test]
async fn a_background_response_is_charged_once_whoever_polls() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let budget = "---\nkind: Budget\nmetadata: {name: all}\nspec: {unit: totalTokens, limit: 10G, window: {lifetime: true}}\n";
    let gateway = Gateway::start(&(manifest(&mock_provider, "") + budget)).await;
    let background = || ask().with("background", true);
    assert_eq!(json(&gateway, "ann", background()).await["status"], "queued"); // Nobody polls this one.

    let polled = create(&gateway, "ann", background()).await;
    let is_done = async || json(&gateway, "ann", get(&polled)).await["status"] == "completed";
    until("its end", async || is_done().await.then_some(())).await;
    json(&gateway, "ann", delete(&format!("/v1/responses/{polled}"))).await;

    let slow = create(&gateway, "ann", background().with("metadata", json!({"takes_s": 600}))).await;
    let cancelled =
        json(&gateway, "ann", TestRequest::post(&format!("/v1/responses/{slow}/cancel"), "")).await;
    assert_eq!(cancelled["status"], "cancelled");

    let running = create(&gateway, "ann", background().with("metadata", json!({"takes_s": 600}))).await;
    json(&gateway, "ann", delete(&format!("/v1/responses/{running}"))).await;

    let abandoned = background().simulate("latency=2s").header("authorization", "Bearer sk-ann");
    let is_received = async || (mock_provider.request_count("gpt").await == 5).then_some(());
    tokio::select! {
        _ = gateway.send(&abandoned) => {}
        () = until("the provider to get it", is_received) => {}
    }

    let row = gateway.ledger_row("gpt", 5).await;
    let billed = mock_provider.total().await;
    assert_eq!((&row["requests"], &row["unknown_requests"]), (&json!(5), &json!(0)));
    assert_eq!(
        (&row["usage"]["input"], &row["usage"]["output"]),
        (&billed["input_tokens"], &billed["output_tokens"])
    );
}

#[tokio::test]
async fn cache_diagnostics_compare_only_with_the_callers_own_response() {
    let (mock_provider, gateway) = start("").await;
    let id = create(&gateway, "ann", ask()).await;
    json(&gateway, "ann", TestRequest::get(&format!("/v1/responses/{id}"))).await;
    let own_id = provider_id(&mock_provider).await;
    let request = || ask().with("prompt_cache_options", json!({"comparison_response_id": id}));
    send(&gateway, "bob", request()).await.expect(404);
    send(&gateway, "ann", request()).await;
    let sent = mock_provider.last_request().await.to_string();
    assert!(
        sent.contains("comparison_response_id") && sent.contains(&own_id) && !sent.contains(&id),
        "{sent}"
    );
}
