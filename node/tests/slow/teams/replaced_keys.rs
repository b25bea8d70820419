//! A replacement continues the buckets, overrides and limits of the key that it replaces.

use serde_json::json;
use tollgate_harness::until;

use super::{ADMIN, World, secret};

/// Gives each key 3 requests, apart from these overrides.
fn budget(overrides: &str) -> String {
    format!(
        "kind: Budget\nmetadata: {{name: keys}}\n\
         spec: {{per: [apiKey], unit: requests, limit: 3, window: {{lifetime: true}}, overrides: [{overrides}]}}"
    )
}

async fn world(overrides: &str) -> World {
    let world = World::with(|manifest| manifest.replace("limit: 20,", "limit: 9000,")).await;
    world.wait_for_format(9).await;
    world.apply(&budget(overrides), 0).await;
    world
}

async fn new_key(world: &World, command: &str) -> String {
    secret(&world.run(ADMIN, &format!("key {command}"), 0).await)
}

/// Asserts that exactly `count` more requests are served.
async fn assert_left(world: &World, key: &str, count: usize) {
    for _ in 0..count {
        // A raise reaches the node's wallet a moment after it is committed.
        until("a served request", async || (world.chat(key, "small").await == 200).then_some(())).await;
    }
    assert_eq!(world.chat(key, "small").await, 429);
}

#[tokio::test]
async fn a_rotation_is_no_top_up() {
    let world = world("").await;
    let manifest = "kind: Consumer\nmetadata: {name: app}\nspec: {apiKeys: [{key: sk-first}]}";
    world.apply(manifest, 0).await;
    assert_eq!(world.chat("sk-first", "small").await, 200);
    let second = new_key(&world, "replace app/key-1").await;
    assert_left(&world, &second, 2).await;
    assert_left(&world, "sk-first", 0).await;

    let third = new_key(&world, "replace app/key-2").await;
    world.run(ADMIN, "key delete app/key-2", 0).await;
    world.apply(&manifest.replace("{key: sk-first}", ""), 0).await;
    assert_left(&world, &third, 0).await;
    let give = json!({"budget": "keys", "for": "app/key-3", "amount": 1, "reason": "a test"});
    world.send(ADMIN, "POST /v1/budgets/give", &give).await.expect(200);
    assert_left(&world, &third, 1).await;
    world.wait_for(ADMIN, "/v1/ledger?group_by=key", "key-3").await;

    // Keys that replace nothing have buckets of their own.
    assert_left(&world, &new_key(&world, "create app").await, 3).await;
    let copy = world.create_key(ADMIN, &json!({"consumer": "app", "add": {"like": "key-3"}})).await;
    assert_left(&world, &copy, 3).await;
}

#[tokio::test]
async fn an_override_follows_the_key_under_any_of_its_names() {
    let first = "{for: {apiKey: app/key-1}, limit: 1}";
    let world = world(first).await;
    new_key(&world, "create app").await;
    let second = new_key(&world, "replace app/key-1").await;
    assert_left(&world, &second, 1).await;

    world.apply(&budget(&format!("{{for: {{apiKey: app/key-2}}, limit: 5}}, {first}")), 0).await;
    new_key(&world, "replace app/key-2").await;
    for name in ["key-1", "key-2"] {
        world.run(ADMIN, &format!("key delete app/{name}"), 0).await;
    }
    new_key(&world, "replace app/key-3").await;
    world.run(ADMIN, "key delete app/key-3", 0).await;
    assert_left(&world, &new_key(&world, "replace app/key-4").await, 4).await;

    let consumer = world.get(ADMIN, "/v1/resources/Consumer/default/app").await;
    let successors = &consumer["object"]["metadata"]["annotations"]["tollgate.dev/key-successors"];
    assert_eq!(successors, "key-2=key-1,key-4=key-1,key-5=key-1", "no override names key-3");

    new_key(&world, "create app --name other").await;
    let takeover = json!({"consumer": "app", "add": {"name": "key-2", "like": "other"}, "remove": "other"});
    world.send(ADMIN, "POST /v1/keys", &takeover).await.expect(422);
}

#[tokio::test]
async fn a_key_can_end_at_once_and_is_not_revived_by_its_replacement() {
    let world = world("").await;
    let first = new_key(&world, "create app").await;
    let second = new_key(&world, "replace app/key-1 --until 0s").await;
    assert_eq!([world.chat(&first, "small").await, world.chat(&second, "small").await], [401, 200]);
    new_key(&world, "replace app/key-1").await;
    assert_eq!(world.chat(&first, "small").await, 401);
}

#[test]
fn a_key_and_its_replacement_share_their_slots() {
    let manifest = "kind: Consumer\nmetadata: {name: app, annotations: {tollgate.dev/key-successors: new=old}}\n\
        spec: {apiKeys: [{name: new, key: a, limitedTo: {requestsAtOnce: 4}}, \
        {name: old, key: b, limitedTo: {requestsAtOnce: 2}}, {name: other, key: c, limitedTo: {requestsAtOnce: 1}}]}";
    let (snapshot, _) = tollgate_crds::compile(&tollgate_crds::parse("a.yaml", manifest, &|_| None).0);
    let budgets = snapshot.quota.budgets.all().map(|compiled| &compiled.budget);
    let limits: Vec<_> =
        budgets.map(|budget| (&*budget.covers.matchers[0].patterns[0], budget.limit)).collect();
    assert_eq!(limits, [("default/app/old", 4), ("default/app/old", 4), ("default/app/other", 1)]);
}
