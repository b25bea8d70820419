//! A Team binds every credential of its team, and no other.

use serde_json::json;
use tollgate_harness::{TestRequest, until};

use super::{ADMIN, World, id_claims, person, secret};

const TEAM: &str = "kind: Team\nmetadata: {name: any-name}\n\
    spec: {name: search, labels: {tier: low}, modelAliases: {fast: small}, limitedTo: {models: [small]}}\n";
const CONSUMERS: &str = "---
kind: Consumer
metadata: {name: wide}
spec:
  team: search
  labels: {tier: high}
  modelAliases: {small: large, own: small}
  limitedTo: {models: ['*']}
  apiKeys: [{key: sk-wide}]
---
kind: Consumer
metadata: {name: narrow}
spec: {team: search, limitedTo: {models: [fast]}, apiKeys: [{key: sk-narrow}]}
---
kind: Consumer
metadata: {name: subject}
spec: {team: search, jwt: {issuer: ISSUER, subject: robot}}
";

async fn world(resources: &str) -> World {
    World::with(|manifest| format!("{manifest}{CONSUMERS}{}{resources}", super::escalation::JWT_POLICY)).await
}

#[tokio::test]
async fn a_team_binds_keys_tokens_and_jwts_until_it_is_deleted() {
    let world = world("").await;
    let (session, model_token) = world.sign_in("mia", &["team-search"]).await;
    let jwt = |name: &str| {
        let claims = id_claims(&world.openid.server.url(), &person(name, &["team-search"]));
        tollgate_harness::tokens::token(&world.openid.key, "1", &claims)
    };
    let own_key = world.create_key(&session, &json!({"add": {}})).await;
    let credentials = ["sk-wide".to_owned(), own_key, model_token, jwt("mia"), jwt("robot")];
    let statuses = async |key: &str| {
        [world.chat(key, "small").await, world.chat(key, "fast").await, world.chat(key, "large").await]
    };

    let output = world.apply(TEAM, 0).await;
    assert!(output.contains("modelAliases[small]"), "the Consumer's alias leads past the Team: {output}");
    for (index, credential) in credentials.iter().enumerate() {
        assert_eq!(statuses(credential).await, [200, 200, 403], "credential {index}");
    }
    assert_eq!(statuses("sk-narrow").await, [403, 200, 403], "a Consumer narrows its Team");
    assert_eq!(statuses("sk-zebra").await, [200, 404, 200], "another team");
    assert_eq!(world.chat("sk-wide", "own").await, 200);
    let listed =
        world.gateway.send(&TestRequest::get("/v1/models").header("authorization", "Bearer sk-wide")).await;
    assert!(listed.text().contains("fast") && !listed.text().contains("large"), "{}", listed.text());
    world.wait_for(ADMIN, "/v1/ledger?group_by=model", "small").await;
    assert!(!world.get(ADMIN, "/v1/ledger?group_by=model&team=search").await.to_string().contains("large"));

    world.run(ADMIN, "delete team any-name", 0).await;
    for (index, credential) in credentials.iter().enumerate() {
        let [small, fast, large] = statuses(credential).await;
        assert!([small, large] == [200; 2] && fast != 200, "credential {index}: {small}, {fast}, {large}");
    }
}

#[tokio::test]
async fn the_labels_of_a_team_replace_those_of_its_consumers() {
    let budget = "kind: Budget\nmetadata: {name: low}\n\
        spec: {match: {labels: {tier: low}}, unit: requests, limit: 1, window: {every: year}}\n";
    let world = world(&format!("---\n{TEAM}---\n{budget}")).await;
    let (_, model_token) = world.sign_in("mia", &["team-search"]).await;
    assert_eq!(world.chat("sk-wide", "fast").await, 200);
    assert_eq!(world.chat(&model_token, "fast").await, 429);
    assert_eq!(world.chat("sk-zebra", "small").await, 200);
}

#[tokio::test]
async fn a_team_limits_addresses_and_the_sum_of_its_requests() {
    let world = world("").await;
    let team =
        |limits: &str| format!("kind: Team\nmetadata: {{name: search}}\nspec: {{limitedTo: {limits}}}");
    world.apply(&team("{addresses: [10.0.0.0/8]}"), 0).await;
    assert_eq!([world.chat("sk-wide", "large").await, world.chat("sk-zebra", "large").await], [403, 200]);

    world.apply(&team("{requestsAtOnce: 1}"), 0).await;
    // The slot returns when a request ends.
    for _ in 0..3 {
        assert_eq!(world.chat("sk-wide", "large").await, 200);
    }
    let budgets = world.get(ADMIN, "/v1/budgets?team=search&search=at-once").await;
    assert_eq!(budgets["budgets"][0]["limit"], 1, "{budgets}");
}

#[tokio::test]
async fn an_invalid_team_refuses_only_its_own_team() {
    let world = world("").await;
    let file = world.gateway.file();
    let others = std::fs::read_to_string(&file).unwrap() + "---\n";
    std::fs::write(&file, others.clone() + &TEAM.replace("limitedTo", "limitTo")).unwrap();
    until("the refusal", async || (world.chat("sk-wide", "large").await == 403).then_some(())).await;
    assert_eq!(world.chat("sk-zebra", "large").await, 200);

    std::fs::write(&file, others + TEAM).unwrap();
    until("the repair", async || (world.chat("sk-wide", "fast").await == 200).then_some(())).await;
    let refusal = world.run(ADMIN, "team set search --models large", 1).await;
    assert!(refusal.contains("manifest.yaml"), "{refusal}");
    // Its budget is another resource.
    world.apply(super::team_forms::PRICES, 0).await;
    world.run(ADMIN, "team set search --budget 5", 0).await;
}

#[tokio::test]
async fn an_unreadable_team_stops_nobody_and_holds_new_keys() {
    let world = world("").await;
    world.wait_for_format(9).await;
    let file = world.gateway.file();
    let late =
        "---\nkind: Consumer\nmetadata: {name: late}\nspec: {team: search, apiKeys: [{key: sk-late}]}\n---\n";
    let others = std::fs::read_to_string(&file).unwrap() + late;
    std::fs::write(&file, others.clone() + "kind: Team\nmetadata: {name: search\n").unwrap();
    world.wait_for(ADMIN, "/v1/resources", "late").await;
    assert_eq!([world.chat("sk-wide", "large").await, world.chat("sk-zebra", "large").await], [200; 2]);
    assert_ne!(world.chat("sk-late", "large").await, 200);

    std::fs::write(&file, others + TEAM).unwrap();
    until("the new key", async || (world.chat("sk-late", "small").await == 200).then_some(())).await;
    assert_eq!(world.chat("sk-late", "large").await, 403);
}

#[tokio::test]
async fn a_new_key_inherits_the_limits_of_its_creators_consumers() {
    let world = world("").await;
    let consumer = |user: &str, number: u8, spec: &str| {
        format!("---\nkind: Consumer\nmetadata: {{name: {user}{number}}}\nspec: {{user: {user}, {spec}}}\n")
    };
    let manifest = [
        consumer("ann", 1, "team: interns, limitedTo: {models: [small]}"),
        consumer("bob", 1, "team: interns, apiKeys: [{key: sk-bob, limitedTo: {models: [small]}}]"),
        consumer("cat", 1, "team: search"),
        consumer("dan", 1, "team: interns"),
        // Each of these allows what the other forbids.
        consumer("eve", 1, "team: interns, limitedTo: {models: [small]}"),
        consumer("eve", 2, "team: interns, limitedTo: {models: [large], addresses: [10.0.0.0/8]}"),
    ];
    world.apply(&(TEAM.to_owned() + &manifest.concat()), 0).await;

    #[rustfmt::skip]
    let rows = [
        ("ann", " --team interns", json!({}),                    [200, 403]),
        ("bob", " --team interns", json!({}),                    [200, 403]),
        ("cat", "",                json!({}),                    [200, 403]), // Her token names no team.
        ("dan", " --team interns", json!({}),                    [200, 200]),
        ("eve", " --team interns", json!({"models": ["large"]}), [403, 403]),
    ];
    for (user, team, limits, want) in rows {
        let token = secret(
            &world.run(ADMIN, &format!("token create {user} --role member --user {user}{team}"), 0).await,
        );
        let key = world.create_key(&token, &json!({"add": {"limitedTo": limits}})).await;
        assert_eq!([world.chat(&key, "small").await, world.chat(&key, "large").await], want, "{user}");
        let wider =
            world.send(&token, "POST /v1/keys", &json!({"add": {"limitedTo": {"models": ["*"]}}})).await;
        assert_eq!(wider.status, if user == "dan" { 200 } else { 403 }, "{user}");
    }
}

#[tokio::test]
async fn a_typo_in_the_name_of_a_team_lifts_no_limit() {
    let team = |metadata: &str, name: &str| {
        format!(
            "---\nkind: Team\nmetadata: {{name: {metadata}}}\nspec: {{{name} limitedTo: {{models: [small]}}}}\n"
        )
    };
    let original = team("search", "");
    let world = world(&original).await;
    let file = world.gateway.file();
    let others = std::fs::read_to_string(&file).unwrap().replace(&original, "");
    // The marker shows when an edit has been loaded.
    let edit = async |marker: &str, text: &str| {
        std::fs::write(
            &file,
            format!("{others}{text}---\nkind: Consumer\nmetadata: {{name: {marker}}}\nspec: {{}}\n"),
        )
        .unwrap();
        world.wait_for(ADMIN, "/v1/resources", marker).await;
        [
            world.chat("sk-narrow", "large").await,
            world.chat("sk-wide", "large").await,
            world.chat("sk-wide", "own").await,
        ]
    };
    assert_eq!(edit("marker-1", &team("serach", "")).await, [403, 403, 200]);
    assert_eq!(edit("marker-2", &team("serach", "")).await, [403, 403, 200]);
    assert_eq!(edit("marker-3", &team("Search", "")).await, [403, 403, 200]);
    assert_eq!(edit("marker-4", &team("search", "name: serach,")).await, [403, 403, 200]);
    assert_eq!(edit("marker-5", &team("unrelated", "")).await, [403, 200, 200], "a deletion");
}

#[tokio::test]
async fn a_persons_own_keys_share_the_inherited_labels_and_concurrency_limit() {
    let laptop = "---\nkind: Consumer\nmetadata: {name: laptop}\nspec: {user: mia@example.com, team: interns, \
        labels: {tier: intern}, limitedTo: {models: [small], requestsAtOnce: 1}}\n";
    let world = world(laptop).await;
    let (session, _) = world.sign_in("mia", &["team-interns"]).await;
    for _ in 0..2 {
        let key = world.create_key(&session, &json!({"add": {}})).await;
        assert_eq!([world.chat(&key, "small").await, world.chat(&key, "large").await], [200, 403]);
    }
    let own = world.get(ADMIN, "/v1/resources/Consumer/default/mia-at-example.com").await;
    assert_eq!(own["object"]["spec"]["labels"], json!({"tier": "intern"}));
    assert_eq!(own["object"]["spec"]["limitedTo"], json!({"requestsAtOnce": 1}));
}

#[tokio::test]
async fn a_new_consumer_gets_the_attributes_and_aliases_of_its_creator() {
    let consumer = |name: &str, user: &str| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{user: {user}@example.com, team: interns, \
             organization: school, labels: {{tier: low}}, modelAliases: {{large: small}}, limitedTo: {{models: [large]}}}}\n"
        )
    };
    let world = world(&(consumer("laptop", "mia") + &consumer("lena-at-example.com", "lena"))).await;
    for (person, group, typed, created) in
        [("mia", "team-interns", "", "mia-at-example.com"), ("lena", "lead-interns", "ci", "interns.ci")]
    {
        let (session, _) = world.sign_in(person, &[group]).await;
        world.create_key(&session, &json!({"consumer": typed, "add": {}})).await;
        let stored = world.get(ADMIN, &format!("/v1/resources/Consumer/default/{created}")).await;
        let spec = &stored["object"]["spec"];
        assert_eq!(
            json!([spec["labels"], spec["modelAliases"], spec["organization"].is_string()]),
            json!([{"tier": "low"}, {"large": "small"}, true]),
            "{person}"
        );
    }
}
