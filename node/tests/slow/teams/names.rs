//! A team or user is the same one in whichever way its name is typed.

use serde_json::{Value, json};

use super::team_forms::PRICES;
use super::{ADMIN, World, secret};

/// The team `Data Science` may call only `small`, and the user `Ann@Example.com` nothing at all.
const POLICIES: &str = "---\nkind: Team\nmetadata: {name: data}\nspec: {name: Data Science, limitedTo: {models: [small]}}\n\
    ---\nkind: Budget\nmetadata: {name: ann}\n\
    spec: {match: {user: Ann@Example.com}, unit: requests, limit: 0, window: {every: year}}\n\
    ---\nkind: Guardrail\nmetadata: {name: legal}\nspec: {match: {team: Legal}, rules: [{name: all, patterns: ['.']}]}\n";

/// A node on which people sign in.
async fn world() -> World {
    let world = World::with(|manifest| manifest.to_owned() + PRICES + POLICIES).await;
    world.wait_for_format(9).await;
    world
}

/// A node without a SignIn, which therefore knows all of its users.
async fn world_without_sign_in() -> World {
    let world = World::with(|manifest| {
        let others = manifest.split("---\n").filter(|document| !document.contains("kind: SignIn"));
        others.collect::<Vec<_>>().join("---\n") + PRICES + POLICIES
    })
    .await;
    world.wait_for_format(9).await;
    world
}

async fn import(world: &World, text: &str) -> String {
    let file = world.gateway.directory.path().join("users.csv");
    std::fs::write(&file, text).unwrap();
    world.run(ADMIN, &format!("team import {} --keys", file.display()), 0).await
}

#[tokio::test]
async fn a_key_is_under_the_policies_of_its_team_in_any_spelling() {
    let world = world().await;
    world.apply("kind: Consumer\nmetadata: {name: twin}\nspec: {team: Zebra}", 0).await;
    #[rustfmt::skip]
    let rows = [
        // typed                 team            status  warning
        ("Data Science",         "Data Science", 403,    ""),
        ("Data Science\u{a0}",   "Data Science", 403,    ""),
        (" data  SCIENCE",       "Data Science", 403,    "existing team `Data Science`"),
        ("legal",                "Legal",        400,    "existing team `Legal`"), // only a Guardrail has it
        ("Zebra",                "Zebra",        200,    "other spelling `zebra`"), // an exact match wins
        ("ZEBRA",                "zebra",        200,    "other spelling `Zebra`"), // the one with a Budget
        ("Data Sceince ",        "Data Sceince", 200,    "is new"),
    ];
    for (number, (typed, team, status, words)) in rows.into_iter().enumerate() {
        let change = json!({"consumer": format!("app{number}"), "team": typed, "add": {}});
        let result = world.send(ADMIN, "POST /v1/keys", &change).await.expect(200).json();
        assert_eq!(world.chat(result["added"]["key"].as_str().unwrap(), "large").await, status, "{typed}");
        let listed = world.get(ADMIN, &format!("/v1/keys?consumer=app{number}")).await;
        assert_eq!(listed["keys"][0]["team"], team);
        let warning = result["warnings"][0].as_str().unwrap_or_default();
        assert!(warning.contains(words) && warning.is_empty() == words.is_empty(), "{typed}: {warning}");
    }
    assert!(world.run(ADMIN, "key create bot --team Serach", 0).await.contains("warning: the team `Serach`"));
    assert_eq!(world.get(ADMIN, "/v1/keys?team=data+science").await["total"], 3);
    assert_eq!(world.get(ADMIN, "/v1/teams?team=data+science").await["teams"][0]["name"], "Data Science");
}

#[tokio::test]
async fn a_user_keeps_their_policies_in_any_spelling() {
    let world = world_without_sign_in().await;
    let imported = import(&world, "email,team\nann@example.com,ads").await;
    let first = imported.split_whitespace().find(|word| word.starts_with("sk-tollgate-")).unwrap();
    assert_eq!(world.chat(first, "small").await, 429);
    let second = world.create_key(ADMIN, &json!({"consumer": "Ann <ANN@example.com>", "add": {}})).await;
    assert_eq!(world.chat(&second, "small").await, 429);
    world.run(ADMIN, "key delete ann@example.com/imported", 0).await;
    assert_eq!(world.chat(first, "small").await, 401);

    world.run(ADMIN, "team set ads --member-budget 1", 0).await;
    world.run(ADMIN, "team override ADS 5 --user ann@example.com", 0).await;
    let team = world.get(ADMIN, "/v1/teams?team=ads").await["teams"][0].take();
    assert_eq!(team["member_budget"]["overrides"][0]["user"], "Ann@Example.com");

    world.run(ADMIN, "offboard mailto:ann@example.com", 0).await;
    assert_eq!(world.chat(&second, "small").await, 401);
}

#[tokio::test]
async fn an_address_stays_that_of_the_person_who_signs_in() {
    let world = world().await;
    let output = world.run(ADMIN, "key create ann@example.com", 0).await;
    assert!(output.contains("ann-at-example.com/key-1") && output.contains("`Ann@Example.com`"), "{output}");
    world.run(ADMIN, "key delete Ann@Example.com/key-1", 0).await;
    assert_eq!(world.chat(&secret(&output), "small").await, 401);
}

#[tokio::test]
async fn a_file_has_each_new_team_and_user_once() {
    let world = world().await;
    let output = import(&world, "user,team\nbob,Growth\ncy,growth\nBob,GROWTH\n").await;
    assert!(output.contains("new teams without a Team resource (1): Growth"), "{output}");
    assert_eq!(world.get(ADMIN, "/v1/teams/members?team=Growth").await["total"], 2);
}

#[tokio::test]
async fn tokens_and_top_ups_reach_the_existing_team() {
    let world = world().await;
    let lead = secret(&world.run(ADMIN, "token create lead --role team-admin --team Zebra", 0).await);
    assert_eq!(world.get(&lead, "/v1/me").await["team"], "zebra");
    assert!(world.run(ADMIN, "token create typo --role team-admin --team zbera", 0).await.contains("is new"));

    // A team admin can mean only their own team, and hears nothing about others.
    world.run(&lead, "key create ci --team ZEBRA", 0).await;
    assert!(!world.run(&lead, "key create ci --team legal", 1).await.contains("Legal"));

    let give = json!({"budget": "teams", "for": "team=Zebra", "amount": 1, "reason": "a test"});
    let given: Value = world.send(ADMIN, "POST /v1/budgets/give", &give).await.expect(200).json();
    assert_eq!(given["changes"][0]["for"], "team=zebra");
}

#[tokio::test]
async fn a_team_is_removed_only_by_its_exact_name() {
    let world = world().await;
    world.run(ADMIN, "team set ads --models small", 0).await;
    assert!(world.run(ADMIN, "team remove Ads", 1).await.contains("did you mean `ads`?"));
    assert!(world.run(ADMIN, "team set legal --models small", 0).await.contains("`Legal`"));
}
