//! Creating and deleting API keys, as an admin and as people with fewer rights.

use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World, secret};

#[tokio::test]
async fn created_keys_survive_a_manifest_and_deleted_keys_stay_deleted() {
    let world = World::start().await;
    let manifest =
        "kind: Consumer\nmetadata: {name: erin}\nspec: {team: ads, apiKeys: [{key: sk-one}, {key: sk-two}]}";
    world.apply(manifest, 0).await;
    let created = secret(&world.run(ADMIN, "key create erin --team ads", 0).await);
    world.run(ADMIN, "key delete erin/key-1", 0).await;
    let statuses = async || {
        [
            world.chat("sk-one", "small").await,
            world.chat("sk-two", "small").await,
            world.chat(&created, "small").await,
        ]
    };
    assert_eq!(statuses().await, [401, 200, 200]);

    let output = world.apply(&manifest.replace("ads", "sales"), 0).await;
    assert!(output.contains("erin/key-1 was deleted and stays revoked"), "{output}");
    assert_eq!(statuses().await, [401, 200, 200]);
    assert!(world.apply(&manifest.replace("ads", "sales"), 0).await.contains("unchanged"));
    assert!(
        world
            .apply(&manifest.replace("}]", "}, {key: sk-three}]"), 1)
            .await
            .contains("has made a key with this name")
    );
    assert!(world.run(ADMIN, "key create erin --team ads", 1).await.contains("belongs to the team sales"));

    world.apply("kind: Consumer\nmetadata: {name: erin}\nspec: {team: ads}", 0).await;
    assert_eq!(statuses().await, [401, 401, 200], "a manifest still removes the keys that it had declared");
    let mut exported = world.get(ADMIN, "/v1/resources/Consumer/default/erin").await["object"].take();
    exported["spec"]["apiKeys"] = json!([]);
    world.apply(&exported.to_string(), 0).await;
    assert_eq!(statuses().await, [401, 401, 401], "an exported manifest removes created keys");

    // This key is in the node's own file.
    world.run(ADMIN, "key delete zebra-bot/zebra-key", 0).await;
    let reloaded =
        std::fs::read_to_string(world.gateway.file()).unwrap().replace("user: zebra-user", "user: renamed");
    std::fs::write(world.gateway.file(), reloaded).unwrap();
    world.wait_for(ADMIN, "/v1/keys", "renamed").await;
    assert_eq!(world.chat("sk-zebra", "small").await, 401);
    assert!(world.run(ADMIN, "key list", 0).await.contains("revoked"));
}

#[tokio::test]
async fn a_key_for_an_email_address_is_that_persons_key() {
    let world = World::start().await;
    let key = secret(&world.run(ADMIN, "key create Mia+AI@Example.com --team search", 0).await);
    assert_eq!(world.chat(&key, "small").await, 200);
    let (session, token) = world.sign_in("mia+ai", &["team-search"]).await;
    assert_eq!(world.chat(&token, "small").await, 200);
    until("one row for the key and the token", async || {
        let row = world.get(&session, "/v1/ledger?group_by=team,user,consumer").await["rows"][0].clone();
        (json!([row["team"], row["user"], row["requests"]]) == json!(["search", "mia+ai@example.com", 2]))
            .then_some(())
    })
    .await;
    world.run(&session, "key delete mia+ai@example.com/key-1", 0).await;
    assert_eq!(world.chat(&key, "small").await, 401);
    assert!(
        world.run(&session, "key create", 0).await.contains("/key-2 (valid until"),
        "the ledger has key-1"
    );
}

#[tokio::test]
async fn nobody_creates_a_key_beyond_their_own_access() {
    let world = World::start().await;
    let restricted = "kind: Consumer\nmetadata: {name: lena-at-example.com}\nspec: {user: lena@example.com, team: search, limitedTo: {models: ['sm*']}}";
    world.apply(restricted, 0).await;
    world.run(ADMIN, "key create managed --team search --until 2098-01-01", 0).await;
    let (lead, lead_token) = world.sign_in("lena", &["lead-search"]).await;
    let (member, _) = world.sign_in("mia", &["team-search"]).await;
    let own = world.create_key(&member, &json!({"add": {"name": "own"}})).await;
    let service = world.create_key(&lead, &json!({"consumer": "zebra-bot", "add": {}})).await;
    assert_eq!(
        world.get(&lead, "/v1/keys?search=bot").await["keys"][0]["consumer"],
        "default/search.zebra-bot"
    );
    for key in [&lead_token, &service] {
        assert_eq!((world.chat(key, "small").await, world.chat(key, "large").await), (200, 403));
    }

    let secret_ref = json!({"secretRef": {"name": "one", "key": "apiKey"}});
    #[rustfmt::skip]
    let rows = [
        (&member, json!({"consumer": "lena@example.com", "add": {}}),                   403, "another person"),
        (&member, json!({"consumer": "second", "add": {}}),                             403, "a second consumer has new buckets"),
        (&member, json!({"consumer": "search.zebra-bot", "remove": "key-1"}),           403, "the team's key"),
        (&member, json!({"team": "zebra", "add": {}}),                                  403, "another team"),
        (&member, json!({"add": {"notAfter": "2099-01-01T00:00:00Z"}}),                 403, "beyond the max lifetime"),
        (&member, json!({"add": secret_ref}),                                           403, "a Secret"),
        (&member, json!({"add": {"limitedTo": {"models": ["${KEY}"]}}}),                400, "a variable"),
        (&lead,   json!({"consumer": "mia@example.com", "add": {}}),                    403, "a member's name"),
        (&lead,   json!({"consumer": "new@example.com", "add": {}}),                    403, "an unknown person's name"),
        (&lead,   json!({"consumer": "default/zebra-bot", "add": {}}),                  403, "another team's consumer"),
        (&lead,   json!({"consumer": "ci", "add": {"limitedTo": {"models": ["*"]}}}),   403, "more models than the lead"),
        (&lead,   json!({"consumer": "ci", "add": {"limitedTo": {"models": "large"}}}), 422, "no list"),
        (&lead,   json!({"consumer": "eng-at-example.com", "add": {}}),                 400, "search.eng@example.com is a person"),
        (&lead,   json!({"consumer": "managed", "add": {}}),                            403, "an admin's consumer"),
        (&lead,   json!({"consumer": "Not Valid", "add": {}}),                          422, "no resource name"),
    ];
    for (session, change, status, why) in rows {
        let response = world.send(session, "POST /v1/keys", &change).await;
        assert_eq!(response.status, status, "{why}: {}", response.text());
    }

    assert!(world.run(&lead, "key replace managed/key-1", 0).await.contains("key-2 (valid until 2098-01-01"));
    assert!(
        world
            .run(&lead, "key delete zebra-bot/key-1", 0)
            .await
            .starts_with("search.zebra-bot/key-1 is revoked")
    );

    let expiry = async || world.get(&member, "/v1/keys").await["keys"][0]["not_after_ms"].as_u64().unwrap();
    let before = expiry().await;
    let extension = json!({"end": {"name": "own", "notAfter": "2099-01-01T00:00:00Z"}});
    world.send(&member, "POST /v1/keys", &extension).await.expect(200);
    assert_eq!(expiry().await, before);

    let (moved, _) = world.sign_in("mia", &["team-ads"]).await;
    world.send(&moved, "POST /v1/keys", &json!({"add": {}})).await.expect(409);
    world.run(&lead, "key delete mia@example.com/own", 0).await;
    assert_eq!(world.chat(&own, "small").await, 401);
    world.create_key(&moved, &json!({"add": {}})).await;
    assert_eq!(world.get(&moved, "/v1/keys").await["keys"][0]["team"], "ads");
}

#[tokio::test]
async fn models_are_listed_and_tried_with_the_callers_own_credential() {
    let world = World::with(|manifest| {
        manifest
            .replace("limit: 20,", "limit: 1,")
            .replace("key: sk-zebra}]", "key: sk-zebra}], limitedTo: {models: [small]}")
    })
    .await;
    let (member, _) = world.sign_in("mia", &["team-search"]).await;
    let names = |list: Value| {
        list["models"].as_array().unwrap().iter().map(|model| model["id"].clone()).collect::<Value>()
    };
    assert_eq!(names(world.get(&member, "/v1/models").await), json!(["small", "large"]));
    let with_key = tollgate_harness::TestRequest::get("/v1/models")
        .header("authorization", &format!("Bearer {ADMIN}"))
        .header("x-tollgate-key", "sk-zebra");
    assert_eq!(names(world.gateway.admin.send(&with_key).await.json()), json!(["small"]));

    let message = json!({"model": "large", "prompt": "Hello!"});
    for (token, status) in [(&*member, 200), (&member, 429), (ADMIN, 401)] {
        let trial = world.send(token, "POST /v1/models/try", &message).await.expect(200).json();
        assert_eq!(trial["status"], status, "{trial}");
    }
    world.wait_for(ADMIN, "/v1/ledger?group_by=user&model=large", "mia@example.com").await;
}

#[tokio::test]
async fn a_permission_for_a_teams_content_does_not_grow_with_another_role() {
    let world =
        World::with(|manifest| manifest.replace("role: team-admin,", "role: team-admin, readContent: true,"))
            .await;
    for (groups, expected) in
        [(&["lead-search"][..], true), (&["lead-search", "platform"], false), (&["team-search"], false)]
    {
        let (session, _) = world.sign_in("lena", groups).await;
        assert_eq!(world.get(&session, "/v1/me").await["read_content"] == true, expected, "{groups:?}");
    }
    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    assert!(
        world.run(&lead, "token create script --role member --read-content", 1).await.contains("only admins")
    );
}

#[tokio::test]
async fn a_leaked_value_is_revoked_and_never_printed() {
    let world = World::start().await;
    let declared = "kind: Consumer\nmetadata: {name: app}\n\
        spec: {apiKeys: [{key: Zm9v/YmFy+w==}, {key: looks/like-a-name}, {key: sk-stays}]}";
    world.apply(declared, 0).await;
    let created = secret(&world.run(ADMIN, "key create indexer", 0).await);
    let (member, _) = world.sign_in("mia", &["team-search"]).await;
    let own = secret(&world.run(&member, "key create", 0).await);

    let foreign = world.run(&member, &format!("key delete {created}"), 1).await;
    assert_eq!(
        foreign,
        world.run(&member, "key delete sk-unknown", 1).await,
        "a foreign key is an unknown one"
    );
    assert!(!world.run(ADMIN, &format!("key replace {created}"), 1).await.contains(&created));
    for (token, key, name) in [
        (ADMIN, &*created, "indexer/key-1"),
        (ADMIN, "Zm9v/YmFy+w==", "app/key-1"),
        (ADMIN, "looks/like-a-name", "app/key-2"),
        (&*member, &*own, "mia-at-example.com/key-1"),
    ] {
        assert_eq!(world.chat(key, "small").await, 200, "{name}");
        let output = world.run(token, &format!("key delete {key}"), 0).await;
        assert!(output.contains(name) && !output.contains(key), "{output}");
        assert_eq!(world.chat(key, "small").await, 401, "{name}");
    }
    assert!(!world.run(ADMIN, &format!("key delete {created}"), 1).await.contains(&created));
    assert_eq!(world.chat("sk-stays", "small").await, 200);

    let token = secret(&world.run(ADMIN, "token create script --role admin", 0).await);
    assert!(!world.run(&member, &format!("token delete {token}"), 1).await.contains(&token));
    let output = world.run(ADMIN, &format!("token delete {token}"), 0).await;
    assert!(output.contains("script") && !output.contains(&token), "{output}");
    assert!(!world.is_signed_in(&token).await);
}
