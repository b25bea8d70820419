//! Nobody gains by the kind of credential, by a name, or by replacing a key.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World, secret};

/// Both people may call only `small`: Mia through a Consumer that names her subject, and Lena through her own.
const PEOPLE: &str = "kind: Consumer\nmetadata: {name: bound}\n\
    spec: {team: search, limitedTo: {models: [small]}, jwt: {issuer: ISSUER, subject: mia}, USER}\n\
    ---\nkind: Consumer\nmetadata: {name: lena-at-example.com}\nspec: {user: lena@example.com, team: search, limitedTo: {models: [small]}}\n\
    ---\nkind: Consumer\nmetadata: {name: search.admins}\nspec: {team: search, apiKeys: [{key: sk-admins}]}\n\
    ---\nkind: Consumer\nmetadata: {name: imported}\nspec: {team: search, user: mia@example.com, apiKeys: [{key: sk-imported}]}\n";
pub(super) const JWT_POLICY: &str = "---\nkind: SecurityPolicy\nmetadata: {name: jwt}\nspec:\n  \
    targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}]\n  \
    jwt: {optional: true, providers: [{name: company, issuer: ISSUER, remoteJWKS: {uri: ISSUER/keys}}]}\n";

/// Instead of the people's Consumers, their Team has the limit.
const TEAM: &str = "---\nkind: Team\nmetadata: {name: search}\nspec: {limitedTo: {models: [small]}}\n";

fn limited_by_team() -> String {
    PEOPLE.replace("limitedTo: {models: [small]}", "modelAliases: {small: large}") + TEAM
}

async fn world(people: &str, user: &str) -> World {
    let world = World::with(|manifest| {
        manifest.replace("limit: 20,", "limit: 9000,").replace("limit: 100,", "limit: 9000,") + JWT_POLICY
    })
    .await;
    until("data format 8", async || {
        (world.get(ADMIN, "/v1/volumes").await["format"].as_u64()? >= 8).then_some(())
    })
    .await;
    world.apply(&people.replace("ISSUER", &world.openid.server.url()).replace("USER", user), 0).await;
    world
}

fn in_hours(hours: i64) -> String {
    (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(hours)).to_string()
}

fn random_operation(random: &mut StdRng, step: usize) -> (&'static str, Value) {
    let kind = random.random_range(0..8);
    let mut pick = |values: Value| values.as_array().unwrap().choose(random).unwrap().clone();
    let name = pick(json!(["key-1", "key-2", "key-3"]));
    let hours = pick(json!([1, 100, 2_000, 9_000])).as_i64().unwrap();
    if kind < 2 {
        let role = pick(json!(["member", "member", "team-admin", "read-only", "admin"]));
        let user = pick(json!([null, null, null, "mia@example.com", "zebra-user"]));
        return (
            "POST /v1/tokens",
            json!({"name": format!("t{step}"), "role": role, "user": user, "not_after": in_hours(hours)}),
        );
    }
    let consumer = pick(json!([
        "",
        "",
        "bound",
        "imported",
        "search.admins",
        "ci",
        "zebra-bot",
        "mia@example.com",
        "lena@example.com"
    ]));
    let limits = pick(json!([{}, {}, {"models": ["large"]}, {"models": ["*"]}, {"models": []}]));
    let end = json!({"name": name, "notAfter": in_hours(hours)});
    let mut change = match kind {
        2 => json!({"add": {"like": name}, "end": end}),
        3 => pick(json!([{"end": end}, {"add": {"like": name}}])),
        _ => json!({"add": {"limitedTo": limits}}),
    };
    change["consumer"] = consumer;
    ("POST /v1/keys", change)
}

#[tokio::test]
async fn no_credential_exceeds_its_creator_or_outlives_them() {
    let of_team = limited_by_team();
    let mia = "user: mia@example.com";
    for (seed, people, user) in [(1, PEOPLE, mia), (2, PEOPLE, ""), (3, &of_team, mia), (4, &of_team, "")] {
        let world = world(people, user).await;
        let mut random = StdRng::seed_from_u64(seed);
        for (name, group, roles) in
            [("mia", "team-search", ["member"; 2]), ("lena", "lead-search", ["member", "team-admin"])]
        {
            let (session, model) = world.sign_in(name, &[group]).await;
            let claims = super::id_claims(&world.openid.server.url(), &super::person(name, &[group]));
            let mut tokens = vec![session];
            let mut keys = vec![model, tollgate_harness::tokens::token(&world.openid.key, "1", &claims)];
            for step in 0..120 {
                let (operation, body) = random_operation(&mut random, step);
                let created = world.send(tokens.choose(&mut random).unwrap(), operation, &body).await.json();
                keys.extend(created["added"]["key"].as_str().map(str::to_owned));
                tokens.extend(created["token"].as_str().map(str::to_owned));
            }
            assert!(
                keys.len() > 6 && tokens.len() > 2,
                "{name}: {} keys and {} tokens",
                keys.len(),
                tokens.len()
            );
            assert_eq!([world.chat(&keys[0], "small").await, world.chat(&keys[1], "small").await], [200; 2]);
            for token in &tokens {
                let me = world.get(token, "/v1/me").await;
                assert!(
                    roles.iter().any(|role| me["role"] == *role) && me["team"] == "search",
                    "seed {seed}: {me}"
                );
                assert_eq!(me["user"], format!("{name}@example.com"));
            }
            for (index, key) in keys.iter().enumerate() {
                assert_ne!(world.chat(key, "large").await, 200, "seed {seed}: key {index} of {name}");
            }
            // No alias has led to the forbidden model either.
            let usage = "/v1/ledger?team=search&group_by=model";
            world.wait_for(ADMIN, usage, "small").await;
            assert!(!world.get(ADMIN, usage).await.to_string().contains("large"), "seed {seed}: {name}");
            world.run(ADMIN, &format!("offboard {name}@example.com --revoke-service-keys"), 0).await;
            for credential in keys.iter().chain(&tokens) {
                assert!(
                    world.chat(credential, "small").await == 401 && !world.is_signed_in(credential).await,
                    "seed {seed}: {name}"
                );
            }
        }
    }
}

#[tokio::test]
async fn an_admins_key_can_be_replaced_but_not_multiplied() {
    let world = world(PEOPLE, "").await;
    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    let budget = "kind: Budget\nmetadata: {name: keys}\nspec: {per: [apiKey], unit: requests, limit: 50, window: {every: day}, \
                  overrides: [{for: {apiKey: search.admins/key-3}, limit: 1}]}";
    world.apply(budget, 0).await;
    let replace = |name: &str, hours| json!({"add": {"like": name}, "end": {"name": name, "notAfter": in_hours(hours)}});
    #[rustfmt::skip]
    let rows = [
        (json!({"add": {}}),                  403, "its name only looks like the team's"),
        (json!({"add": {"like": "key-1"}}),   403, "the old key would stay"),
        (replace("key-1", 1_000),             403, "the old key would stay too long"),
        (replace("key-1", 24),                200, "a replacement"),
        (replace("key-1", 24),                403, "a second replacement"),
        (replace("key-2", 24),                403, "three keys at once"),
        (json!({"remove": "key-1"}),          200, "the old key"),
        (replace("key-2", -1),                200, "a later replacement"),
        (replace("key-2", 24),                403, "an expired key"),
        (replace("key-3", 24),                403, "a budget has an override for it"),
    ];
    for (mut change, status, why) in rows {
        change["consumer"] = "search.admins".into();
        let response = world.send(&lead, "POST /v1/keys", &change).await;
        assert_eq!(response.status, status, "{why}: {}", response.text());
    }
}

#[tokio::test]
async fn a_key_that_an_admin_has_withdrawn_cannot_be_added_again() {
    let world = World::start().await;
    let (member, _) = world.sign_in("mia", &["team-search"]).await;
    let add = async |text: &str| {
        let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, text.as_bytes()));
        world
            .send(&member, "POST /v1/keys", &json!({"add": {"name": text, "hash": format!("sha256:{hash}")}}))
            .await
            .status
    };
    for name in ["own", "deleted", "ended", "with-consumer"] {
        assert_eq!(add(name).await, 200);
    }
    world.run(ADMIN, "key delete mia@example.com/deleted", 0).await;
    let end = json!({"consumer": "mia@example.com", "end": {"name": "ended", "notAfter": in_hours(-1)}});
    world.send(ADMIN, "POST /v1/keys", &end).await.expect(200);
    for name in ["own", "ended"] {
        world.send(&member, "POST /v1/keys", &json!({"remove": name})).await.expect(200);
    }
    world.run(ADMIN, "delete consumer mia-at-example.com", 0).await;
    assert_eq!(
        [add("deleted").await, add("ended").await, add("with-consumer").await, add("own").await],
        [403, 403, 403, 200]
    );
}

#[tokio::test]
async fn a_key_ends_with_the_token_that_created_it() {
    let world = World::start().await;
    let (member, _) = world.sign_in("mia", &["team-search"]).await;
    let token = secret(&world.run(&member, "token create ci --role member --until 2h", 0).await);
    let added = world.send(&token, "POST /v1/keys", &json!({"add": {}})).await.expect(200).json();
    assert!(*added["added"]["not_after"].as_str().unwrap() < *in_hours(3), "{added}");
}
