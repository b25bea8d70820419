//! A key's own limits bind its holder, who can neither raise them nor get around them.

use serde_json::{Value, json};

use super::{ADMIN, World};

/// Calls `/v1/keys/<operation>`. Returns the status and the body.
async fn call(world: &World, token: &str, operation: &str, body: Value) -> (u16, Value) {
    let response = world.send(token, &format!("POST /v1/keys/{operation}"), &body).await;
    (response.status, response.json())
}

async fn key_of(world: &World, token: &str, operation: &str, body: Value) -> String {
    let (status, result) = call(world, token, operation, body).await;
    assert_eq!(status, 200, "{result}");
    result["key"].as_str().unwrap().to_owned()
}

/// A world with the member Mia, whose key `paid` an admin has limited. Returns her session and that key.
async fn limited_member(limits: Value) -> (World, String, String) {
    let world = World::start().await;
    world.wait_for_format(10).await;
    world.run(ADMIN, "prices set * --input 1 --output 1", 0).await;
    let (mia, _) = world.sign_in("mia", &["team-search"]).await;
    let key = key_of(&world, &mia, "create", json!({"name": "paid"})).await;
    assert_eq!(call(&world, ADMIN, "update", json!({"value": key, "limits": limits})).await.0, 200);
    (world, mia, key)
}

#[tokio::test]
async fn a_member_can_lower_a_limit_but_not_raise_or_remove_it() {
    let limits = json!({"budget": 5, "requests_per_minute": 10, "models": ["small"]});
    let (world, mia, key) = limited_member(limits).await;
    for raise in [
        json!({"budget": 6}),
        json!({"budget": null}),
        json!({"period": "day"}),
        json!({"requests_per_minute": 11}),
        json!({"requests_per_minute": null}),
        json!({"models": ["*"]}),
        json!({"models": []}),
        json!({"models": null}),
    ] {
        let (status, body) = call(&world, &mia, "update", json!({"value": key, "limits": raise})).await;
        assert_eq!((status, &body["error"]["code"]), (403, &json!("limit_not_raisable")), "{raise}: {body}");
    }
    let lower = json!({"value": key, "limits": {"budget": 4, "requests_per_minute": 9}});
    let (_, result) = call(&world, &mia, "update", lower).await;
    assert_eq!(
        (&result["limits"]["budget"], &result["limits"]["requests_per_minute"]),
        (&json!("4.00"), &json!(9))
    );
    assert_eq!(call(&world, &mia, "update", json!({"value": key, "limits": {"budget": 5}})).await.0, 403);
    assert_eq!(call(&world, ADMIN, "update", json!({"value": key, "limits": {"budget": 50}})).await.0, 200);
}

#[tokio::test]
async fn a_members_next_key_gets_no_new_allowance_and_a_colleagues_is_not_affected() {
    let (world, mia, key) = limited_member(json!({"requests_per_minute": 1})).await;
    assert_eq!([world.chat(&key, "small").await, world.chat(&key, "small").await], [200, 429]);

    let added = key_of(&world, &mia, "create", json!({})).await;
    let replacement = key_of(&world, &mia, "replace", json!({"value": key})).await;
    let released_way = world.create_key(&mia, &json!({"add": {}})).await;
    let keys = [key, added, replacement, released_way];
    for key in &keys {
        assert_eq!(world.chat(key, "small").await, 429);
    }
    for key in keys {
        assert_eq!(call(&world, &mia, "revoke", json!({"value": key})).await.0, 200);
    }
    let after_all = key_of(&world, &mia, "create", json!({})).await;
    assert_eq!(world.chat(&after_all, "small").await, 429);

    let (colleague, _) = world.sign_in("colleague", &["team-search"]).await;
    let theirs = key_of(&world, &colleague, "create", json!({})).await;
    assert_eq!([world.chat(&theirs, "small").await, world.chat(&theirs, "small").await], [200, 200]);
}

#[tokio::test]
async fn only_the_role_that_has_suspended_a_key_or_a_higher_one_resumes_it() {
    let (world, mia, key) = limited_member(json!({})).await;
    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    let selector = json!({"value": key});
    for (suspends, refused, resumes) in
        [(&*mia, None, &*mia), (&lead, Some(&*mia), &lead), (ADMIN, Some(&lead), ADMIN)]
    {
        assert_eq!(call(&world, suspends, "suspend", selector.clone()).await.1["state"], "suspended");
        if let Some(lower) = refused {
            assert_eq!(call(&world, lower, "resume", selector.clone()).await.0, 403);
        }
        assert_eq!(world.chat(&key, "small").await, 401);
        assert_eq!(call(&world, resumes, "resume", selector.clone()).await.1["state"], "active");
        assert_eq!(world.chat(&key, "small").await, 200);
    }

    call(&world, ADMIN, "suspend", selector.clone()).await;
    let (status, replaced) = call(&world, &mia, "replace", selector).await;
    assert!(status == 403 || replaced["state"] == "suspended", "{replaced}");
}

#[tokio::test]
async fn a_keys_limits_only_narrow_those_of_its_team() {
    let world = World::start().await;
    world.wait_for_format(10).await;
    world.run(ADMIN, "team set search --models small", 0).await;
    world.run(ADMIN, "budget set search 2 --unit requests --team search", 0).await;
    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    let ample = json!({"id": "cus_1", "limits": {"requests_per_minute": 1000, "models": ["*"]}});
    let key = key_of(&world, &lead, "create", ample).await;
    assert_eq!(world.chat(&key, "large").await, 403);
    for status in [200, 200, 429] {
        assert_eq!(world.chat(&key, "small").await, status);
    }
}
