//! `tollgate team`: models, budgets, overrides that end, and users from a CSV file.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World};

/// One request costs far more than a cent, and far less than a million dollars.
pub(super) const PRICES: &str = "---\nkind: PriceList\nmetadata: {name: dear}\n\
    spec: {prices: [{models: ['*'], perMillionTokens: {input: '10000', output: '10000'}}]}\n";

async fn world() -> World {
    let world = World::with(|manifest| manifest.to_owned() + PRICES).await;
    world.wait_for_format(9).await;
    world
}

async fn team(world: &World, name: &str) -> Value {
    world.get(ADMIN, &format!("/v1/teams?team={name}")).await["teams"][0].clone()
}

async fn wait_for_status(world: &World, key: &str, status: u16) {
    until(&format!("status {status}"), async || (world.chat(key, "small").await == status).then_some(()))
        .await;
}

#[tokio::test]
async fn a_team_is_previewed_created_changed_and_undone() {
    let world = world().await;
    let command = "team set R&D --models small --alias fast=small --label site=a --budget 1,000,000";
    let manifest = world.run(ADMIN, &format!("{command} --manifest"), 0).await;
    assert!(manifest.contains("kind: Team") && manifest.contains("1000000"), "{manifest}");
    assert!(world.run(ADMIN, &format!("{command} --dry-run"), 0).await.contains("small"));
    assert_eq!(team(&world, "R%26D").await, Value::Null);

    let output = world.run(ADMIN, command, 0).await;
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(world.get(ADMIN, "/v1/budgets?team=R%26D&search=team.").await["total"], 1);
    assert!(!world.get(ADMIN, "/v1/ledger?team=R%26D").await.to_string().contains("no team matches"));
    let key =
        world.create_key(ADMIN, &json!({"consumer": "ann@example.com", "team": "R&D", "add": {}})).await;
    assert_eq!([world.chat(&key, "fast").await, world.chat(&key, "large").await], [200, 403]);

    let output = world.run(ADMIN, "team set R&D --models small,large --label site= --label cost=7", 0).await;
    assert_eq!(world.chat(&key, "large").await, 200);
    let status = team(&world, "R%26D").await;
    assert_eq!(status["labels"], json!({"cost": "7"}));
    assert_eq!(status["model_aliases"], json!({"fast": "small"}));
    assert_eq!(status["budget"]["limit"], 1_000_000_000_000_000_u64);
    assert_eq!([&status["member_count"], &status["key_count"]], [1, 1]);

    let undo = output.split('`').nth(1).unwrap().trim_start_matches("tollgate ");
    world.run(ADMIN, undo, 0).await;
    assert_eq!(world.chat(&key, "large").await, 403);
    let effects = world.run(ADMIN, "team set R&D --models large --dry-run", 0).await;
    assert!(effects.contains("ann-at-example.com") && effects.contains("the model small"), "{effects}");

    assert!(world.run(ADMIN, "team set r&d --budget 5", 1).await.contains("use `R&D`"));
    assert!(world.run(ADMIN, "team set R&D --budget 1,500", 1).await.contains("the comma could mean either"));
    assert!(world.run(ADMIN, "team remove R&D", 0).await.contains("keep working"));
    assert_eq!(world.chat(&key, "large").await, 200);
}

#[tokio::test]
async fn a_raise_ends_by_itself_and_leaves_the_lasting_override() {
    let world = world().await;
    world.run(ADMIN, "team set search --member-budget 0", 0).await;
    let key = async |consumer: &str| {
        world.create_key(ADMIN, &json!({"consumer": consumer, "team": "search", "add": {}})).await
    };
    let ann = key("ann@example.com").await;
    let bob = key("bob@example.com").await;
    assert_eq!(world.chat(&key("service").await, "small").await, 200, "a service is no member");
    assert_eq!(world.chat(&ann, "small").await, 429);

    world.run(ADMIN, "team override search 0.000001 --user Ann@example.com", 0).await;
    let end = Timestamp::now() + SignedDuration::from_secs(12);
    world.run(ADMIN, &format!("team override search 1000000 --user ann@example.com --until {end}"), 0).await;
    wait_for_status(&world, &ann, 200).await;
    assert_eq!(world.chat(&bob, "small").await, 429);
    assert_eq!(team(&world, "search").await["member_budget"]["overrides"].as_array().unwrap().len(), 2);

    tokio::time::sleep(end.duration_since(Timestamp::now()).try_into().unwrap_or_default()).await;
    until("the end of the raise", async || {
        let budgets = world.get(ADMIN, "/v1/budgets?search=members&user=ann@example.com").await;
        (budgets["budgets"][0]["buckets"][0]["limit"] == 1_000).then_some(())
    })
    .await;
    wait_for_status(&world, &ann, 429).await;
    let lasting = json!([{"user": "ann@example.com", "limit": 1_000, "until_ms": null}]);
    assert_eq!(team(&world, "search").await["member_budget"]["overrides"], lasting);

    assert!(world.run(ADMIN, "team override search 5", 1).await.contains("has no budget"));
    world.run(ADMIN, "team set search --budget 1", 0).await;
    assert!(world.run(ADMIN, "team override search 5 --until 2020-01-01", 1).await.contains("in the future"));
    world.run(ADMIN, "team override search 5 --until 2099-12-31", 0).await;
    // 2100-01-01T00:00:00Z.
    assert_eq!(team(&world, "search").await["budget"]["overrides"][0]["until_ms"], 4_102_444_800_000_u64);
}

#[tokio::test]
async fn users_are_imported_once_and_can_be_undone() {
    let world = world().await;
    world.run(ADMIN, "team set search --models small", 0).await;
    let file = world.gateway.directory.path().join("users.csv");
    let import = async |text: &str, flags: &str, code| {
        std::fs::write(&file, text).unwrap();
        world.run(ADMIN, &format!("team import {} --team interns{flags}", file.display()), code).await
    };
    let members =
        async |team: &str| world.get(ADMIN, &format!("/v1/teams/members?team={team}")).await["total"].take();
    let users = "\u{feff}Name;E-Mail;Team\r\nAnn;Ann@Example.com;Search\r\nBob;bob@example.com;\r\nCy;c@example.com;${HOME}\r\n";

    let preview = import(users, " --keys --dry-run", 0).await;
    assert!(preview.contains("ann@example.com") && !preview.contains("sk-tollgate-"), "{preview}");
    assert!(import(&format!("{users}Dan;dan;x\r\n"), "", 1).await.contains("line 5: user"));
    assert_eq!(members("search").await, 0);

    let output = import(users, " --keys", 0).await;
    let keys: Vec<&str> = output.split_whitespace().filter(|word| word.starts_with("sk-tollgate-")).collect();
    assert_eq!([world.chat(keys[0], "small").await, world.chat(keys[0], "large").await], [200, 403]);
    assert_eq!(world.chat(keys[1], "large").await, 200);
    assert_eq!([members("search").await, members("interns").await, members("$%7BHOME%7D").await], [1, 1, 1]);

    let again = import(users, " --keys", 0).await;
    assert!(again.matches("unchanged").count() == 3 && !again.contains("sk-tollgate-"), "{again}");
    let moved = import("bob@example.com,search", "", 0).await;
    assert!(moved.contains("moved"), "{moved}");
    assert_eq!([world.chat(keys[1], "small").await, world.chat(keys[1], "large").await], [200, 403]);

    let created = import("dan@example.com", " --keys", 0).await;
    let key = created.split_whitespace().find(|word| word.starts_with("sk-tollgate-")).unwrap();
    assert_eq!(world.chat(key, "small").await, 200);
    world.run(ADMIN, "rollback", 0).await;
    assert_eq!([world.chat(key, "small").await, world.chat(keys[0], "small").await], [401, 200]);

    world.run(ADMIN, "offboard ann@example.com", 0).await;
    assert!(import(users, " --keys", 1).await.contains("line 2: ann@example.com is offboarded"));
}

#[tokio::test]
async fn a_budget_needs_only_its_teams_prices_and_can_change_its_period() {
    let world = World::with(|manifest| manifest.to_owned() + &PRICES.replace("'*'", "small")).await;
    world.wait_for_format(9).await;
    let refusal = world.run(ADMIN, "team set search --budget 5", 1).await;
    assert!(refusal.contains("a price for the model large") && !refusal.contains("form:"), "{refusal}");
    world.run(ADMIN, "team set search --models small --budget 5 --member-budget 1", 0).await;
    assert!(
        world
            .run(ADMIN, "team set search --models small,large", 1)
            .await
            .contains("a price for the model large")
    );
    assert_eq!(world.run(ADMIN, "team set search --manifest", 0).await.matches("kind: Budget").count(), 2);
    assert!(world.run(ADMIN, "team set search --alias big=large", 0).await.contains("modelAliases[big]"));

    world.run(ADMIN, "team override search 7 --until 2099-01-01", 0).await;
    let output = world.run(ADMIN, "team set search --budget 100 --every day", 0).await;
    assert!(output.contains("has an override") && output.contains("another period"), "{output}");
    let listed = world.run(ADMIN, "team list", 0).await;
    assert!(listed.contains("$100.00/day (now $7.00 until 2099-01-02T00:00:00Z)"), "{listed}");
    assert_eq!(world.get(ADMIN, "/v1/resources?kind=Budget&search=team.").await["total"], 1);
}

#[tokio::test]
async fn an_import_gives_no_second_key_and_names_what_it_does_not_move() {
    let world = world().await;
    let laptop = "kind: Consumer\nmetadata: {name: laptop}\nspec: {user: fay@example.com, team: old, apiKeys: [{key: sk-fay}]}";
    world.apply(laptop, 0).await;
    let file = world.gateway.directory.path().join("users.csv");
    std::fs::write(&file, "fay@example.com,new").unwrap();
    let output = world.run(ADMIN, &format!("team import {} --keys", file.display()), 0).await;
    assert!(
        output.contains("stay in another team (1): default/laptop") && !output.contains("sk-tollgate-"),
        "{output}"
    );
}
