//! A rollback removes the keys that the undone revisions have added, and no other.

use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_harness::TestRequest;

use super::site::{Site, assert_has, consumer, resource};

#[tokio::test]
async fn an_undone_consumer_keeps_only_its_later_keys() {
    let mut site = Site::new().await;
    site.add(&site.base("")).await;
    site.apply(&(consumer("ann", "") + &consumer("bob", ""))).await;
    let created = site.newest_revision().await;
    let later = add_key(&site, "ann", "later").await;

    let output = site.command(&["rollback", "--only", &created]).await;
    assert_has(&output, &["Consumer default/ann stays", "Consumer default/bob deleted"]);
    assert_eq!(site.statuses(&later, "m").await, [200]);
    site.expect("ann", 401).await;
    site.expect("bob", 401).await;
}

#[tokio::test]
async fn a_token_that_was_created_again_stays() {
    let mut site = Site::new().await;
    site.add_with("", &[("TOLLGATE_ADMIN_TOKEN", "root")]).await;
    let run =
        async |arguments: &[&str]| site.command(&[arguments, &["--admin-token", "root"]].concat()).await;
    let token =
        |name| resource("AdminToken", name, &format!("role: read-only, hash: 'sha256:{}'", name.repeat(32)));
    run(&["apply", "-f", &site.save("tokens.yaml", &(token("aa") + &token("bb")))]).await;
    let history = TestRequest::get("/v1/history").header("authorization", "Bearer root");
    let applied = site.node(0).admin.send(&history).await.json()["revisions"][0]["revision"].to_string();
    run(&["token", "delete", "aa"]).await;
    run(&["token", "create", "aa", "--role", "read-only"]).await;

    let output = run(&["rollback", "--only", &applied]).await;
    assert_has(&output, &["AdminToken default/aa stays", "AdminToken default/bb deleted"]);
}

/// The model: a key that `/v1/keys` has added works until it is removed there, whatever is applied or undone.
#[tokio::test]
async fn seeded_rollbacks_among_key_changes_match_a_model() {
    let mut site = Site::new().await;
    site.add(&site.base(&consumer("other", ""))).await;
    for seed in 0..3 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut revisions = vec![site.history().await[0]["revision"].clone()];
        for number in 0..3 {
            site.apply(&resource("Consumer", &format!("c{seed}-{number}"), "team: first")).await;
            revisions.push(site.history().await[0]["revision"].clone());
        }
        // The value, the name and the expected status of each key.
        let mut keys: Vec<(String, String, u16)> = Vec::new();
        for step in 0..30 {
            let name = format!("c{seed}-{}", rng.random_range(0..3));
            match rng.random_range(0..7) {
                0 | 1 => {
                    site.apply(&resource("Consumer", &name, &format!("team: t{step}"))).await;
                    revisions.push(site.history().await[0]["revision"].clone());
                }
                2 | 3 => {
                    let key = add_key(&site, &name, &format!("k{step}")).await;
                    keys.push((key, format!("{name}/k{step}"), 200));
                }
                4 => {
                    let valid = keys.iter_mut().filter(|(_, _, status)| *status == 200);
                    let Some((_, name, status)) = valid.choose(&mut rng) else { continue };
                    site.command(&["key", "delete", name]).await;
                    *status = 401;
                }
                _ => {
                    let revision = revisions.iter().choose(&mut rng).unwrap();
                    let forms = [json!({"to": revision}), json!({"only": revision}), json!({})];
                    check_rollback(&site, forms.iter().choose(&mut rng).unwrap(), &keys).await;
                }
            }
        }
        check_rollback(&site, &json!({"to": revisions[0]}), &keys).await;
    }
}

/// Sends a rollback, which may be refused, and checks that each key still gets its status.
async fn check_rollback(site: &Site, body: &Value, keys: &[(String, String, u16)]) {
    let response = site.node(0).admin.send(&TestRequest::post("/v1/rollback", body.to_string())).await;
    assert!(matches!(response.status, 200 | 409 | 422), "{}", response.text());
    for (key, name, status) in keys {
        assert_eq!(site.statuses(key, "m").await, [*status], "{name} after {body}: {}", response.text());
    }
}

/// Creates a key, and returns its value.
async fn add_key(site: &Site, consumer: &str, name: &str) -> String {
    let body = json!({"consumer": consumer, "add": {"name": name}}).to_string();
    let result = site.node(0).admin.send(&TestRequest::post("/v1/keys", body)).await.expect(200).json();
    result["added"]["key"].as_str().unwrap().to_owned()
}
