//! The everyday verbs of the command line.

use serde_json::{Value, json};
use tollgate_harness::Process;

use super::Shop;

fn key_in(output: &str) -> Option<&str> {
    output.lines().find(|line| line.starts_with("sk-tollgate-"))
}

fn manifests_in(output: &str) -> String {
    output.split_inclusive('\n').filter(|line| !line.starts_with("tollgate: note")).collect()
}

#[tokio::test]
async fn a_key_is_managed_by_its_id() {
    let shop = Shop::start(&[]).await;
    let create = "key create --id cus_Nffr8Fe --budget 1 --every day --rpm 60 --tpm 200k";
    let created = shop.run(create, 0).await;
    let key = key_in(&created).unwrap();
    assert_eq!(key_in(&shop.run(create, 0).await), None);
    assert_eq!(shop.chats(key, "small").await, [200, 429]);
    assert!(shop.run(&format!("key show {key}"), 0).await.contains("1.00 USD per day"));
    assert!(shop.run("key list", 0).await.contains("cus_Nffr8Fe"));

    let updated: Value =
        serde_json::from_str(&shop.run("key update cus_Nffr8Fe --budget none --json", 0).await).unwrap();
    assert_eq!(
        (&updated["limits"]["budget"], &updated["limits"]["tokens_per_minute"]),
        (&Value::Null, &json!(200_000))
    );
    shop.run("key suspend cus_Nffr8Fe", 0).await;
    assert_eq!(shop.chats(key, "small").await, [401]);
    shop.run("key resume cus_Nffr8Fe", 0).await;
    shop.wait_until_served(key).await;

    shop.wait_for_cost("cus_Nffr8Fe", 2).await;
    assert!(shop.run("ledger --group-by key --month", 0).await.contains("cus_Nffr8Fe"));
    assert!(!shop.run("ledger --group-by key --month 2020-01", 0).await.contains("cus_Nffr8Fe"));

    let replaced = shop.run("key replace cus_Nffr8Fe", 0).await;
    shop.run("key revoke cus_Nffr8Fe", 0).await;
    assert_eq!(
        [shop.chats(key, "small").await, shop.chats(key_in(&replaced).unwrap(), "small").await],
        [[401], [401]]
    );
    assert!(shop.run("key show cus_Nffr8Fe", 1).await.contains("no key"));
}

#[tokio::test]
async fn a_url_a_price_and_a_budget_need_no_manifest() {
    let shop = Shop::start(&[]).await;
    let key = shop.create(json!({"consumer": "app"})).await;
    shop.run(&format!("provider add own --url {}/v1 --model house --no-test", shop.upstream.url()), 0).await;
    assert!(shop.run("prices list house", 0).await.contains("no price"));
    shop.run("prices set house --input 0 --output 500000", 0).await;
    assert!(shop.run("prices list house", 0).await.contains("500000"));

    shop.run("budget set app 1 --consumer app", 0).await;
    assert_eq!(shop.chats(&key, "house").await, [200, 200, 429]);
    shop.run("budget set app 2", 0).await;
    shop.wait_until_served(&key).await;
    assert_eq!(shop.chats(&key, "small").await, [429]);
    let other = shop.create(json!({"consumer": "other"})).await;
    assert_eq!(shop.chats(&other, "small").await, [200]);
}

#[tokio::test]
async fn the_budget_of_one_team_is_topped_up_before_its_first_request() {
    let shop = Shop::start(&[]).await;
    shop.run("team set ads/eu --budget 1 --member-budget 1", 0).await;
    let key = shop.create(json!({"consumer": "app", "team": "ads/eu"})).await;
    let names = shop.names("Budget").await;
    let [members, team] = &names[..] else { panic!("{names:?}") };

    // The members' budget has a bucket for each user.
    assert!(shop.run(&format!("budget credit {members} 1USD --reason r"), 1).await.contains("for: "));
    shop.run(&format!("budget credit {team} 1USD --reason r"), 0).await;
    assert_eq!(shop.chats(&key, "small").await, [200, 200, 429]);
}

#[tokio::test]
async fn an_export_changes_nothing_here_and_gives_another_cluster_the_same_keys() {
    let (shop, other) = (Shop::start(&[]).await, Shop::start(&[]).await);
    let metadata = json!({"note": "${HOME} costs $5"});
    let key = shop.create(json!({"id": "cus_1", "limits": {"budget": 1}, "metadata": metadata})).await;
    let suspended = shop.create(json!({"id": "cus_2"})).await;
    shop.key("suspend", json!({"id": "cus_2"})).await;
    let revoked = shop.create(json!({"consumer": "app"})).await;
    shop.key("revoke", json!({"value": revoked})).await;

    let exported = shop.run("export", 0).await;
    let file = shop.gateway.directory.path().join("export.txt");
    std::fs::write(&file, manifests_in(&exported)).unwrap();
    let apply = format!("apply -f {}", file.display());
    let applied = shop.run(&apply, 0).await;
    // The `$` in the metadata of cus_1 is stored in another notation.
    assert!(
        applied.lines().all(|line| line.ends_with(" unchanged") || line.contains("Consumer default/cus-1-")),
        "{applied}"
    );
    other.run(&apply, 0).await;
    for cluster in [&shop, &other] {
        assert_eq!(cluster.chats(&key, "small").await, [200, 429]);
        assert_eq!(
            [cluster.chats(&suspended, "small").await, cluster.chats(&revoked, "small").await],
            [[401], [401]]
        );
        assert_eq!(cluster.key("lookup", json!({"id": "cus_1"})).await["metadata"], metadata);
    }

    // The export revives nothing in its own cluster, and leaves a newer key with the same ID alone.
    shop.key("revoke", json!({"id": "cus_1"})).await;
    shop.key("revoke", json!({"id": "cus_2"})).await;
    let newer = shop.create(json!({"id": "cus_2"})).await;
    assert!(shop.run(&apply, 0).await.contains("cus_1 was revoked after the export"));
    assert_eq!([shop.chats(&key, "small").await, shop.chats(&newer, "small").await], [[401], [200]]);
    let exported = shop.run("export", 0).await;
    std::fs::write(&file, manifests_in(&exported)).unwrap();
    shop.key("suspend", json!({"id": "cus_2"})).await;
    assert!(shop.run(&apply, 0).await.contains("stays suspended"));
    assert_eq!(shop.chats(&newer, "small").await, [401]);
}

#[tokio::test]
async fn completion_knows_presets_and_groupings() {
    let (_, script) = Process::run(&["completions", "bash"], &[]).await;
    let offers = |words: [&str; 2]| script.lines().any(|line| words.iter().all(|word| line.contains(word)));
    assert!(offers(["bedrock", "vertex"]) && offers(["served_model", "month"]));
}
