//! A key from its creation to its deletion, through the admin API.

use std::cell::Cell;

use serde_json::{Value, json};
use tollgate_harness::{TestRequest, until};
use tollgate_identity::secret;

use super::{Shop, authorized};

#[tokio::test]
async fn one_call_gives_a_key_its_limits_and_a_repeat_creates_nothing() {
    let shop = Shop::start(&[]).await;
    let metadata = json!({"plan": "pro ${HOME}", "seats": [1, {"key": "yes"}]});
    let new = json!({"id": "cus_Nffr8Fe", "limits": {"budget": 2, "models": ["small"]}, "expires_at": "30d", "metadata": metadata});
    let results = futures_util::future::join_all([(); 4].map(|()| shop.key("create", new.clone()))).await;
    let keys: Vec<&str> = results.iter().filter_map(|result| result["key"].as_str()).collect();
    let [key] = keys[..] else { panic!("{results:?}") };
    assert_eq!(shop.get("/v1/keys").await["total"], 1);
    assert_eq!(shop.chats(key, "large").await, [403]);
    assert_eq!(shop.chats(key, "small").await, [200, 200, 429]);

    let is_spent = |info: &Value| info["spent_usd"] == "2.00";
    let info =
        until("the spend", async || Some(shop.key("lookup", json!({"value": key})).await).filter(is_spent))
            .await;
    assert_eq!(
        (&info["id"], &info["metadata"], &info["limits"]["period"]),
        (&new["id"], &metadata, &json!("month"))
    );

    // IDs that differ only in case are two customers.
    let other = shop.create(json!({"id": "cus_nffr8fe", "limits": {"requests_per_minute": 1}})).await;
    assert_eq!(shop.chats(&other, "large").await, [200, 429]);
    let [first, second] =
        [shop.create(json!({"consumer": "app"})).await, shop.create(json!({"consumer": "app"})).await];
    assert_ne!(first, second);
}

#[tokio::test]
async fn spend_survives_a_change_a_suspension_and_a_replacement() {
    let shop = Shop::start(&[]).await;
    let key = shop.create(json!({"id": "a", "limits": {"budget": "1 USD"}})).await;
    let neighbor = shop.create(json!({"id": "b"})).await;
    assert_eq!(shop.chats(&key, "small").await, [200, 429]);

    shop.key("update", json!({"id": "a", "limits": {"budget": 3}})).await;
    shop.key("suspend", json!({"id": "a"})).await;
    assert_eq!([shop.chats(&key, "small").await, shop.chats(&neighbor, "small").await], [[401], [200]]);
    // A rollback must not bring a suspended key back.
    shop.send(TestRequest::post("/v1/rollback", "{}")).await;
    assert_eq!(shop.chats(&key, "small").await, [401]);
    shop.key("update", json!({"id": "a", "limits": {"budget": 3}})).await;
    shop.key("resume", json!({"id": "a"})).await;
    shop.wait_until_served(&key).await;

    let replaced = shop.key("replace", json!({"id": "a"})).await;
    let next = replaced["key"].as_str().unwrap();
    assert_eq!(shop.chats(next, "small").await, [200, 429]);
    shop.key("revoke", json!({"id": "a"})).await;
    assert_eq!([shop.chats(&key, "small").await, shop.chats(next, "small").await], [[401], [401]]);
    assert_eq!((shop.names("Consumer").await, shop.names("Budget").await), (vec!["b".to_owned()], vec![]));
}

#[tokio::test]
async fn a_mistake_has_a_code_and_changes_nothing() {
    let shop = Shop::start(&[]).await;
    #[rustfmt::skip]
    let rows = [
        ("create", json!({"id": "a", "limits": {"budget": ""}}),             "invalid_request", "budget"),
        ("create", json!({"id": "a", "limits": {"budget": -1}}),             "invalid_request", "budget"),
        ("create", json!({"id": "a", "limits": {"budget": "5 EUR"}}),        "invalid_request", "budget"),
        ("create", json!({"id": "a", "limits": {"requests_per_minute": 0}}), "invalid_request", "at least 1"),
        ("create", json!({"id": "a", "limits": {"concurrent_requests": 0}}), "invalid_request", "at least 1"),
        ("create", json!({"id": "a", "limits": {"period": "day"}}),          "invalid_request", "budget"),
        ("create", json!({"id": "a", "budget": 5}),                          "invalid_request", "unknown field"),
        ("create", json!({"id": "a", "expires_at": "2020-01-01"}),           "invalid_request", "in the past"),
        ("create", json!({"id": "a", "metadata": {"a": "x".repeat(5000)}}),  "invalid_request", "metadata"),
        ("create", json!({"id": " "}),                                       "invalid_name",    "id"),
        ("create", json!({"consumer": "Acme Inc"}),                          "invalid_name",    "letters"),
        ("update", json!({"id": "a"}),                                       "key_not_found",   "ID"),
        ("revoke", json!({}),                                                "invalid_request", "exactly one"),
    ];
    for (operation, body, code, words) in rows {
        let error = shop.try_key(operation, &body).await.json()["error"].take();
        assert!(
            error["code"] == code && error["message"].as_str().unwrap().contains(words),
            "{body}: {error}"
        );
    }
    assert_eq!([shop.names("Consumer").await.len(), shop.names("Budget").await.len()], [0, 0]);
}

#[tokio::test]
async fn a_holder_sees_their_own_requests_and_no_others() {
    let shop = Shop::start(&[]).await;
    let own = shop.create(json!({"consumer": "app"})).await;
    let sibling = shop.create(json!({"consumer": "app"})).await;
    shop.chats::<1>(&sibling, "large").await;
    shop.chats::<2>(&own, "small").await;
    let ask = async |key: &str, query: &str| {
        shop.gateway.send(&authorized(TestRequest::get(&format!("/key/requests{query}")), key)).await
    };
    let requests = until("both requests", async || {
        let requests = ask(&own, "").await.expect(200).json()["requests"].take();
        (requests.as_array()?.len() == 2).then_some(requests)
    })
    .await;
    for request in requests.as_array().unwrap() {
        assert_eq!((&request["model"], &request["cost_usd"]), (&json!("small"), &json!("1.00")));
    }
    let by_id = format!("?id={}", requests[0]["request_id"].as_str().unwrap());
    assert_eq!(ask(&own, &by_id).await.json()["requests"], json!([requests[0]]));
    assert_eq!(ask(&sibling, &by_id).await.json()["requests"], json!([]));
    ask(&own, "?key=key-2").await.expect(400);
    ask("sk-unknown", "").await.expect(401);
}

#[tokio::test]
async fn expired_keys_are_collected_with_their_budgets_and_nothing_else_is() {
    let shop = Shop::start(&["--delete-expired-keys", "1s"]).await;
    let declared = "kind: Consumer\nmetadata: {name: declared}\nspec: {apiKeys: [{key: sk-old, notAfter: '2020-01-01T00:00:00Z'}]}";
    shop.send(TestRequest::post("/v1/resources", declared)).await.expect(200);
    let valid = shop.create(json!({"consumer": "app", "expires_at": "1h", "limits": {"budget": 9}})).await;
    let budgets = shop.names("Budget").await;
    let sandbox =
        shop.create(json!({"id": "sandbox_1", "limits": {"budget": 9, "requests_per_minute": 9}})).await;
    assert_eq!(shop.chats(&sandbox, "small").await, [200]);
    shop.key("update", json!({"id": "sandbox_1", "expires_at": "2s"})).await;
    shop.create(json!({"consumer": "app", "expires_at": "2s", "limits": {"budget": 9}})).await;

    until("the collection", async || (shop.get("/v1/keys").await["total"] == 2).then_some(())).await;
    assert_eq!(
        (shop.names("Consumer").await, shop.names("Budget").await),
        (vec!["app".to_owned(), "declared".to_owned()], budgets)
    );
    assert_eq!([shop.chats(&sandbox, "small").await, shop.chats(&valid, "small").await], [[401], [200]]);
    shop.wait_for_cost("sandbox_1", 1).await;
}

#[tokio::test]
async fn the_collection_of_the_last_key_does_not_open_the_gateway() {
    let shop = Shop::start(&["--delete-expired-keys", "1s"]).await;
    let key = shop.create(json!({"id": "only", "expires_at": "2s"})).await;
    until("the collection", async || (shop.get("/v1/keys").await["total"] == 0).then_some(())).await;
    assert_eq!([shop.chats(&key, "small").await, shop.chats("", "small").await], [[401], [401]]);
}

#[tokio::test]
async fn a_resource_can_be_written_back_as_it_was_read() {
    let shop = Shop::start(&[]).await;
    let key = shop
        .create(json!({"consumer": "app", "metadata": {"note": "${HOME}"}, "limits": {"budget": 1}}))
        .await;
    let plain = "kind: Consumer\nmetadata: {name: plain}\nspec: {apiKeys: [{key: sk-plain}]}";
    shop.send(TestRequest::post("/v1/resources", plain)).await.expect(200);
    for path in
        ["/v1/resources?kind=Consumer", "/v1/resources?kind=Budget", "/v1/resources/Consumer/default/plain"]
    {
        let read = shop.get(path).await;
        shop.send(TestRequest::post("/v1/resources", read.to_string())).await.expect(200);
    }
    assert_eq!(
        [shop.chats(&key, "small").await, shop.chats("sk-plain", "small").await],
        [[200, 429], [200, 200]]
    );
    assert_eq!(shop.key("lookup", json!({"value": key})).await["metadata"], json!({"note": "${HOME}"}));
}

#[tokio::test]
async fn a_reused_id_starts_at_zero_and_a_neighbor_keeps_its_spend() {
    let shop = Shop::start(&[]).await;
    let new = |id| json!({"id": id, "limits": {"budget": 1}});
    let neighbor = shop.create(new("b")).await;
    assert_eq!(shop.chats(&neighbor, "small").await, [200, 429]);
    for _ in 0..3 {
        let key = shop.create(new("a")).await;
        assert_eq!(shop.chats(&key, "small").await, [200, 429]);
        shop.key("revoke", json!({"id": "a"})).await;
    }
    assert_eq!(shop.chats(&neighbor, "small").await, [429]);
}

/// A key is accepted a moment before the quota state has replaced the deleted key's budget.
#[tokio::test]
async fn the_very_first_request_of_a_reused_id_gets_the_new_budget() {
    let shop = Shop::start(&[]).await;
    shop.create(json!({"id": "keeps-authentication-on"})).await;
    for round in 0..10 {
        let (key, hash) = secret::generate(secret::KEY_PREFIX);
        let first_status = async {
            loop {
                let [status] = shop.chats(&key, "small").await;
                if status != 401 {
                    return status;
                }
            }
        };
        let creation = shop.key("create", json!({"id": "a", "hash": hash, "limits": {"budget": 1}}));
        let (status, _) = tokio::join!(first_status, creation);
        assert_eq!([status, shop.chats::<1>(&key, "small").await[0]], [200, 429], "round {round}");
        shop.key("revoke", json!({"id": "a"})).await;
    }
}

#[tokio::test]
async fn a_new_key_is_described_with_its_own_budget() {
    let shop = Shop::start(&[]).await;
    for round in 0..10 {
        let created = shop.key("create", json!({"id": "a", "limits": {"budget": 1}})).await;
        assert!(
            created["spent_usd"] == "0.00" && created["resets_at"].is_string(),
            "round {round}: {created}"
        );
        assert_eq!(shop.chats(created["key"].as_str().unwrap(), "small").await, [200]);
        shop.key("revoke", json!({"id": "a"})).await;
    }
}

/// The quota state can retire a budget while requests still use the configuration that has it.
#[tokio::test]
async fn a_limit_is_added_and_removed_without_failing_a_request() {
    let shop = Shop::start(&[]).await;
    let key = shop.create(json!({"id": "a"})).await;
    let is_done = Cell::new(false);
    let changes = async {
        for budget in [json!(100_000), Value::Null].iter().cycle().take(20) {
            shop.key("update", json!({"id": "a", "limits": {"budget": budget}})).await;
        }
        is_done.set(true);
    };
    let requests = async {
        while !is_done.get() {
            assert_eq!(shop.chats(&key, "small").await, [200]);
        }
    };
    tokio::join!(changes, requests);
}

#[tokio::test]
async fn a_replacement_keeps_the_whole_id_in_its_name_and_the_expiry() {
    let shop = Shop::start(&[]).await;
    let first = shop.key("create", json!({"id": "cust-41", "expires_at": "1h"})).await;
    for name in ["default/cust-41/cust-41--1", "default/cust-41/cust-41--2"] {
        let next = shop.key("replace", json!({"id": "cust-41"})).await;
        assert_eq!((&next["name"], &next["expires_at"]), (&json!(name), &first["expires_at"]));
    }
}

#[tokio::test]
async fn an_update_accepts_a_response_but_no_other_team() {
    let shop = Shop::start(&[]).await;
    let mut key = shop.key("create", json!({"id": "a", "expires_at": "1h", "limits": {"budget": 1}})).await;
    key["limits"]["budget"] = json!("2.00");
    assert_eq!(shop.key("update", key.clone()).await["limits"], key["limits"]);
    key["team"] = json!("other");
    assert!(shop.try_key("update", &key).await.expect(400).text().contains("team"));
}

#[tokio::test]
async fn an_id_is_enough_to_erase_a_former_customer() {
    let shop = Shop::start(&[]).await;
    for id in ["jane@corp.com", "john"] {
        shop.chats::<1>(&shop.create(json!({"id": id})).await, "small").await;
    }
    shop.wait_for_cost("j*", 2).await;
    shop.key("revoke", json!({"id": "jane@corp.com"})).await;
    shop.run("pseudonymize jane@corp.com --confirm", 0).await;
    let ledger = shop.get("/v1/ledger?group_by=key").await.to_string();
    assert!(!ledger.contains("jane") && ledger.contains("john"), "{ledger}");
}
