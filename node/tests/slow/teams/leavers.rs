//! What ends a person's access: `tollgate offboard`, and a provider that no longer confirms them.

use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World, person, secret};

impl World {
    pub(super) async fn is_signed_in(&self, token: &str) -> bool {
        self.send(token, "GET /v1/me", &Value::Null).await.status == 200
    }
}

#[tokio::test]
async fn offboarding_ends_every_credential_and_lists_service_keys() {
    let declared = "---\nkind: Consumer\nmetadata: {name: laptop}\nspec: {user: Lena@Example.com, apiKeys: [{key: sk-laptop}]}\n";
    let world = World::with(|manifest| manifest.to_owned() + declared).await;
    let claims = person("lena", &["lead-search"]);
    let tokens = world.try_sign_in(&claims, None).await.expect(200).json();
    let [session, model] = ["session_token", "model_token"].map(|name| tokens[name].as_str().unwrap());
    *world.openid.refreshed.lock() = claims.clone();
    let key = world.create_key(session, &json!({"add": {}})).await;
    let service = world.create_key(session, &json!({"consumer": "indexer", "add": {}})).await;
    let token = secret(&world.run(session, "token create ci --role member", 0).await);
    let (colleague, _) = world.sign_in("mia", &["team-search"]).await;
    let working = async || {
        let refresh =
            world.send("", "POST /auth/token", &json!({"refresh_token": tokens["refresh_token"]})).await;
        let mut all =
            vec![refresh.status == 200, world.is_signed_in(session).await, world.is_signed_in(&token).await];
        for credential in [model, &key, "sk-laptop"] {
            all.push(world.chat(credential, "small").await == 200);
        }
        all
    };
    assert_eq!(working().await, [true; 6]);

    assert!(world.run(ADMIN, "offboard lena@example.com --undo", 1).await.contains("is not offboarded"));
    let output = world.run(ADMIN, "offboard LENA@example.com", 0).await;
    for name in [
        "laptop/key-1",
        "lena-at-example.com/key-1",
        "lena-at-example.com.ci",
        "keys:\n  default/search.indexer/key-1",
    ] {
        assert!(output.contains(name), "{name}: {output}");
    }
    assert_eq!(working().await, [false; 6]);
    assert!(world.try_sign_in(&claims, None).await.expect(403).text().contains("offboarded"));
    assert!(world.is_signed_in(&colleague).await && world.chat(&service, "small").await == 200);
    world.run(ADMIN, "offboard lena@example.com --revoke-service-keys", 0).await;
    assert_eq!(world.chat(&service, "small").await, 401);

    world.run(ADMIN, "offboard lena@example.com --undo", 0).await;
    assert_eq!(working().await, [false; 6]);
    let (_, model) = world.sign_in("lena", &["lead-search"]).await;
    assert_eq!(world.chat(&model, "small").await, 200);
    let audit = world.run(ADMIN, "audit user lena", 0).await;
    assert!(audit.contains("offboarded") && audit.contains("readmitted"), "{audit}");
}

#[tokio::test]
async fn personal_keys_lapse_until_their_owner_signs_in() {
    let world = World::with(|manifest| {
        manifest.replace("  roles:", "  confirmWithin: 20s\n  tokenLifetime: 20s\n  roles:")
    })
    .await;
    let unconfirmed = secret(&world.run(ADMIN, "key create new@example.com", 0).await);
    assert_eq!(world.chat(&unconfirmed, "small").await, 401);
    let (session, _) = world.sign_in("lena", &["lead-search"]).await;
    let key = world.create_key(&session, &json!({"add": {}})).await;
    let service = world.create_key(&session, &json!({"consumer": "indexer", "add": {}})).await;
    let token = secret(&world.run(&session, "token create ci --role member", 0).await);

    until("the lapse", async || (!world.is_signed_in(&token).await).then_some(())).await;
    let statuses = async || {
        [
            world.chat(&key, "small").await,
            world.chat(&service, "small").await,
            world.chat("sk-zebra", "small").await,
        ]
    };
    assert_eq!(statuses().await, [401, 200, 200]);
    assert_eq!(world.run(ADMIN, "key list", 0).await.matches("lapsed").count(), 2);
    world.sign_in("lena", &["lead-search"]).await;
    assert!(statuses().await == [200; 3] && world.is_signed_in(&token).await);
    assert!(!world.get(ADMIN, "/v1/audit").await.to_string().contains("confirmed-user"));
}

#[tokio::test]
async fn nothing_lapses_before_the_start_date() {
    let settings = "  confirmWithin: 7d\n  confirmFrom: '2099-01-01T00:00:00Z'\n  roles:";
    let world = World::with(|manifest| manifest.replace("  roles:", settings)).await;
    let key = secret(&world.run(ADMIN, "key create new@example.com", 0).await);
    assert_eq!(world.chat(&key, "small").await, 200);
}
