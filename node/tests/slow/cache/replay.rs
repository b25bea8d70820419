//! Which responses are stored, and what a hit looks like.

use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{Provider, ask, chat, metric, reload, status};
use crate::every_route::{resource, signed};
use crate::kept_turns::reference;

#[tokio::test]
async fn every_api_gets_its_own_bytes_again_from_every_provider() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("")).await;
    let mut requests = vec![(Format::Embeddings, "gpt", false), (Format::Embeddings, "cohere", false)];
    for is_stream in [false, true] {
        requests.push((Format::Completions, "gpt", is_stream));
        for format in [Format::Chat, Format::Messages, Format::Gemini, Format::Cohere, Format::Responses] {
            requests.extend(["gpt", "claude", "gemini", "cohere"].map(|model| (format, model, is_stream)));
        }
    }
    for (format, model, is_stream) in requests {
        let case = format!("{format:?} at {model}, streamed: {is_stream}");
        let request = signed("alice", format.request(model, "Hi", is_stream));
        let before = provider.calls();
        let first = gateway.send(&request).await.expect(200);
        let second = gateway.send(&request).await.expect(200);
        assert_eq!([status(&first), status(&second)], ["fwd=miss", "hit"], "{case}");
        assert_eq!(provider.calls(), before + 1, "{case}");
        assert_eq!(format.payload(&second), format.payload(&first), "{case}");
        assert!(format == Format::Responses || second.text() == first.text(), "{case}: {second:?}");
        for name in ["content-type", "x-tollgate-dropped-fields"] {
            assert_eq!(second.header(name), first.header(name), "{case}");
        }
        assert_eq!(
            second.header("x-tollgate-cost-usd").map(|cost| cost.parse().unwrap()),
            Some(0.0),
            "{case}"
        );
        assert!(second.header("age").is_some() && first.header("age").is_none(), "{case}");
    }
}

#[tokio::test]
async fn a_hit_of_the_responses_api_has_its_own_ids_and_can_be_continued() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("sharing: Team")).await;
    for model in ["gpt", "claude"] {
        let request = TestRequest::responses(model);
        let first = gateway.send(&signed("alice", request.clone())).await.expect(200).json();
        let hit = gateway.send(&signed("alice", request.clone())).await.expect(200);
        assert_eq!(status(&hit), "hit");
        let hit = hit.json();
        assert_ne!(hit["id"], first["id"], "{model}");
        if model == "claude" {
            assert_ne!(hit["output"][0]["id"], first["output"][0]["id"]);
            gateway.send(&signed("alice", reference(&hit))).await.expect(200);
        }

        let next = request.clone().with("input", "And?").with("previous_response_id", hit["id"].clone());
        gateway.send(&signed("alice", next.clone())).await.expect(200);
        let sent = String::from_utf8(provider.mock.take_requests().pop().unwrap().body().to_vec()).unwrap();
        let answer = hit["output"][0]["content"][0]["text"].to_string();
        assert!(sent.contains("How much is the fish?") && sent.contains(&answer), "{sent}");

        // The route does not share stored objects, so a team mate has no part in either response.
        gateway.send(&signed("bob", next)).await.expect(404);
        assert_eq!(status(&gateway.send(&signed("bob", request)).await), "fwd=miss");
    }
}

#[tokio::test]
async fn only_a_whole_response_of_a_primary_is_stored() {
    let provider = Provider::start().await;
    let small = "match: {consumer: bob}, unit: outputTokens, limit: 100, window: {lifetime: true}";
    let gateway =
        Gateway::start(&(provider.manifest("maxSize: 16Ki") + &resource("Budget", "small", small))).await;
    let tool = json!([{"type": "function", "function": {"name": "f"}}]);
    #[rustfmt::skip]
    let rows = [
        (chat("alice", "DOWN"),                               "none"),
        (chat("alice", "CUT").streamed(),                     "fwd=miss"),
        (chat("alice", "GARBLE").streamed(),                  "fwd=miss"),
        (chat("alice", "EMPTY"),                              "fwd=miss"),
        (chat("alice", "LONG"),                               "fwd=miss"),
        (chat("alice", "Hi").with("model", "failing"),        "fwd=miss"),
        (chat("alice", "Hi").with("tools", tool.clone()),     "fwd=bypass; detail=tools"),
        (chat("alice", "Hi").with("store", false),            "fwd=bypass; detail=no-store"),
        (chat("alice", "Hi").with("store", true),             "fwd=bypass; detail=stored-object"),
        (chat("alice", "Hi").with("model", "cohere").header("x-api-key", "own"), "fwd=bypass; detail=client-key"),
    ];
    for (request, want) in rows {
        for _ in 0..2 {
            let before = provider.calls();
            assert_eq!(status(&gateway.send(&request).await), want, "{request:?}");
            assert!(provider.calls() > before, "{request:?}");
        }
    }

    let long = chat("bob", "VERBOSE").with("max_tokens", 4_000);
    let cut = gateway.send(&long).await.expect(200);
    assert!(cut.header("x-tollgate-ended-by").is_some(), "{cut:?}");
    gateway.send(&long).await.expect(429);

    reload(&gateway, &provider.manifest("tools: true, maxMessages: 1, operations: [Chat]")).await;
    let two = json!([{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Hi"}]);
    for (request, want) in [
        (chat("alice", "Hi").with("tools", tool), "hit"),
        (chat("alice", "Hi").with("messages", two), "fwd=bypass; detail=max-messages"),
        (signed("alice", Format::Embeddings.request("gpt", "Hi", false)), "none"),
    ] {
        gateway.send(&request).await.expect(200);
        assert_eq!(status(&gateway.send(&request).await), want);
    }
}

#[tokio::test]
async fn cache_control_is_followed() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("")).await;
    let with = |control: &str| chat("alice", "Hi").header("cache-control", control);
    let missing = gateway.send(&with("only-if-cached")).await.expect(504);
    assert_eq!((missing.header("x-should-retry"), provider.calls()), (Some("false"), 0));
    for (control, want) in [
        ("no-store", "1 fwd=bypass; detail=no-store"),
        ("", "2 fwd=miss"),
        ("max-age=600", "2 hit"),
        ("no-store", "3 fwd=bypass; detail=no-store"),
        ("only-if-cached", "2 hit"),
        ("No-Cache", "4 fwd=request"),
        ("", "4 hit"),
        ("max-age=0", "5 fwd=request"),
        ("min-fresh=3600", "6 fwd=request"),
    ] {
        assert_eq!(ask(&gateway, &with(control)).await, want, "{control}");
    }

    until("the entry to age", async || {
        let hit = gateway.send(&with("")).await;
        let age: u64 = hit.header("age").unwrap().parse().unwrap();
        assert_eq!(hit.header("cache-status").unwrap(), format!("Tollgate; hit; ttl={}", 3_600 - age));
        (age >= 2).then_some(())
    })
    .await;
    assert_eq!(ask(&gateway, &with("max-age=1")).await, "7 fwd=stale");

    reload(&gateway, &provider.manifest("ttl: 1s")).await;
    assert_eq!(ask(&gateway, &with("")).await, "8 fwd=miss");
    until("the entry to expire", async || ask(&gateway, &with("")).await.starts_with("9 ").then_some(()))
        .await;
}

#[tokio::test]
async fn a_changed_policy_loses_its_entries_for_good_and_others_keep_theirs() {
    let provider = Provider::start().await;
    let sales = resource("ResponseCache", "sales", "match: {team: sales}");
    let manifest = |generation| provider.manifest(&format!("generation: '{generation}'")) + &sales;
    let gateway = Gateway::start(&manifest(1)).await;
    assert_eq!(ask(&gateway, &chat("carol", "Hi")).await, "1 fwd=miss");
    let of_sales = metric(&gateway, "tollgate_cache_bytes").await;
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "2 fwd=miss");

    reload(&gateway, &manifest(2)).await;
    let is_removed = async || metric(&gateway, "tollgate_cache_bytes").await <= of_sales;
    until("the entry to be removed", async || is_removed().await.then_some(())).await;
    reload(&gateway, &manifest(1)).await;
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "3 fwd=miss");
    assert_eq!(ask(&gateway, &chat("carol", "Hi")).await, "1 hit");
}

#[tokio::test]
async fn a_hit_is_authorized_and_guarded() {
    let provider = Provider::start().await;
    let rules = "rules: [{name: mail, detect: [email], action: Mask, restore: true}, \
                 {name: secret, patterns: [SECRET], applyTo: Responses}]";
    let manifest = provider.manifest("sharing: Team") + &resource("Guardrail", "all", rules);
    let gateway = Gateway::start(&manifest).await;

    for (number, is_stream) in [(1, false), (3, true)] {
        let mail = |name| chat(name, "ECHO ann@example.com").with("stream", is_stream);
        assert_eq!(ask(&gateway, &mail("alice")).await, format!("{number} ann@example.com fwd=miss"));
        assert_eq!(ask(&gateway, &mail("alice")).await, format!("{number} ann@example.com hit"));
        // Alice's placeholder means nothing for Bob.
        assert_eq!(ask(&gateway, &mail("bob")).await, format!("{} ann@example.com fwd=miss", number + 1));
    }
    // A retry of a blocked response gets another chance.
    for calls in [6, 8] {
        let blocked: Value = gateway.send(&chat("alice", "ECHO SECRET")).await.expect(400).json();
        assert_eq!(blocked["error"]["code"], "content_filter");
        let stream = gateway.send(&chat("alice", "ECHO SECRET").streamed()).await.expect(200);
        assert!(stream.text().contains("content_filter"), "{stream:?}");
        assert_eq!(provider.calls(), calls);
    }

    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "9 fwd=miss");
    assert_eq!(ask(&gateway, &chat("bob", "Hi")).await, "9 hit");
    let limited = manifest.replace("team: search}", "team: search, limitedTo: {models: [claude]}}");
    reload(&gateway, &limited.replace("sk-alice", "sk-replaced")).await;
    gateway.send(&chat("alice", "Hi")).await.expect(401);
    gateway.send(&chat("bob", "Hi")).await.expect(403);
    assert_eq!(ask(&gateway, &chat("replaced", "Hi")).await, "9 hit", "a change of keys keeps the entries");
}
