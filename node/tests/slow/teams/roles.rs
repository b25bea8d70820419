//! Every route of the admin API with every role, inside and outside the role's scope.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tollgate_harness::until;

use super::{ADMIN, World, secret};

const ROLES: [&str; 4] = ["admin", "read-only", "team-admin", "member"];

/// What the roles may do with a route.
enum Rule {
    Public,
    /// These roles may call it, and it has no scope.
    Only(&'static [&'static str]),
    /// Every role may read. A scoped role sees this text, and nothing of the other team, even with this query.
    ScopedRead(&'static str, &'static str),
    /// These roles may write. A scoped role succeeds with the first request, and fails with the second.
    ScopedWrite(&'static [&'static str], [(&'static str, &'static str); 2]),
}

const ALL: Rule = Rule::Only(&ROLES);
const ADMINS: Rule = Rule::Only(&["admin"]);
const READERS: Rule = Rule::Only(&["admin", "read-only"]);
const WRITERS: &[&str] = &["admin", "team-admin", "member"];

#[rustfmt::skip]
const RULES: &[(&str, Rule)] = &[
    ("GET /healthz",                Rule::Public),
    ("GET /readyz",                 Rule::Public),
    ("GET /auth/config",            Rule::Public),
    ("GET /auth/login",             Rule::Public),
    ("GET /auth/callback",          Rule::Public),
    ("POST /auth/logout",           Rule::Public),
    ("POST /auth/start",            Rule::Public),
    ("POST /auth/token",            Rule::Public),
    ("GET /auth/mcp/connect",       Rule::Public),
    ("GET /auth/mcp/{namespace}/{name}/callback",    Rule::Public),
    ("GET /auth/mcp/{namespace}/{name}/client.json", Rule::Public),
    ("GET /v1/mcp-connections",     ALL), // Everybody gets only their own: see `tools::sign_in`.
    ("POST /v1/mcp-connections/disconnect", ALL),
    ("GET /",                       ALL),
    ("GET /openapi.json",           ALL),
    ("GET /v1/me",                  ALL),
    ("GET /v1/ledger",              Rule::ScopedRead("mia", "team=z*&group_by=team,user,consumer,key")),
    ("GET /v1/incidents",           Rule::ScopedRead("mia", "consumer=z*")),
    ("GET /v1/requests",            Rule::ScopedRead("mia", "consumer=z*&team=z*&user=z*")),
    ("GET /v1/requests/{id}/content", Rule::Only(&[])), // It needs readContent, which no role has by itself.
    ("GET /v1/models",              ALL),
    ("POST /v1/models/try",         Rule::Only(WRITERS)),
    ("GET /v1/capacities",          READERS),
    ("GET /v1/reconciliation/daily", READERS),
    ("GET /v1/refusals",            Rule::ScopedRead("mia", "consumer=z*")),
    ("GET /v1/budgets",             Rule::ScopedRead("user=mia", "")),
    ("GET /v1/budgets/forecast",    Rule::ScopedRead("user=mia", "team=z*&unused=true")),
    ("GET /v1/budgets/log",         Rule::ScopedRead("user=mia", "")),
    ("GET /v1/keys",                Rule::ScopedRead("mia", "user=z*")),
    ("GET /v1/teams",               Rule::ScopedRead("search", "team=z*")),
    ("GET /v1/teams/members",       Rule::ScopedRead("mia", "team=z*")),
    ("POST /v1/teams",              ADMINS),
    ("POST /v1/teams/override",     ADMINS),
    ("POST /v1/teams/remove",       ADMINS),
    ("POST /v1/teams/users",        ADMINS),
    ("GET /v1/tokens",              Rule::ScopedRead("mia", "")),
    ("POST /v1/keys",               Rule::ScopedWrite(WRITERS, [("", r#"{"add": {}}"#), ("", r#"{"consumer": "default/zebra-bot", "remove": "zebra-key"}"#)])),
    ("POST /v1/keys/create",        Rule::ScopedWrite(WRITERS, [("", r#"{"name": "mine"}"#), ("", r#"{"consumer": "default/zebra-bot"}"#)])),
    ("POST /v1/keys/lookup",        Rule::ScopedWrite(&ROLES, [("", r#"{"name": "mia@example.com/key-1"}"#), ("", r#"{"value": "sk-zebra"}"#)])),
    ("POST /v1/keys/update",        Rule::ScopedWrite(WRITERS, [("", r#"{"name": "OWN/mine"}"#), ("", r#"{"name": "zebra-bot/zebra-key"}"#)])),
    ("POST /v1/keys/suspend",       Rule::ScopedWrite(WRITERS, [("", r#"{"name": "OWN/mine"}"#), ("", r#"{"name": "zebra-bot/zebra-key"}"#)])),
    ("POST /v1/keys/resume",        Rule::ScopedWrite(WRITERS, [("", r#"{"name": "OWN/mine"}"#), ("", r#"{"name": "zebra-bot/zebra-key"}"#)])),
    ("POST /v1/keys/replace",       Rule::ScopedWrite(WRITERS, [("", r#"{"name": "OWN/mine"}"#), ("", r#"{"name": "zebra-bot/zebra-key"}"#)])),
    ("POST /v1/keys/revoke",        Rule::ScopedWrite(WRITERS, [("", r#"{"name": "OWN/mine"}"#), ("", r#"{"name": "zebra-bot/zebra-key"}"#)])),
    ("POST /v1/budgets",            ADMINS),
    ("GET /v1/export",              ADMINS),
    ("GET /v1/prices",              READERS),
    ("POST /v1/prices",             ADMINS),
    ("POST /v1/tokens",             Rule::ScopedWrite(WRITERS, [("", r#"{"name": "t", "role": "member", "user": "OWN"}"#), ("", r#"{"name": "u", "role": "member", "team": "zebra"}"#)])),
    ("DELETE /v1/tokens/{name}",    Rule::ScopedWrite(WRITERS, [("t", ""), ("zebra-token", "")])),
    ("POST /v1/budgets/give",       Rule::ScopedWrite(&["admin", "team-admin"], [("", r#"{"budget": "people", "for": "mia@example.com", "amount": 1, "reason": "r"}"#), ("", r#"{"budget": "people", "for": "user=zebra-user", "amount": 1, "reason": "r"}"#)])),
    ("POST /v1/budgets/take-back",  Rule::ScopedWrite(&["admin", "team-admin"], [("", r#"{"budget": "people", "for": "mia@example.com", "amount": 1, "reason": "r"}"#), ("", r#"{"budget": "people", "for": "user=zebra-user", "amount": 1, "reason": "r"}"#)])),
    ("GET /metrics",                READERS),
    ("GET /v1/status",              READERS),
    ("GET /v1/doctor",              READERS),
    ("GET /v1/audit",               READERS),
    ("GET /v1/volumes",             READERS),
    ("GET /v1/nodes",               READERS),
    ("GET /v1/kubernetes",          READERS),
    ("GET /v1/regions",             READERS),
    ("POST /v1/explain",            READERS),
    ("POST /v1/guardrails/test",    ADMINS),
    ("GET /v1/resources",                              READERS),
    ("GET /v1/resources/{kind}/{name}",                READERS),
    ("GET /v1/resources/{kind}/{namespace}/{name}",    READERS),
    ("PUT /v1/resources",                              ADMINS),
    ("POST /v1/resources",                             ADMINS),
    ("DELETE /v1/resources",                           ADMINS),
    ("DELETE /v1/resources/{kind}/{name}",             ADMINS),
    ("DELETE /v1/resources/{kind}/{namespace}/{name}", ADMINS),
    ("POST /v1/diff",                                  ADMINS),
    ("GET /v1/history",                                READERS),
    ("GET /v1/history/{revision}",                     READERS),
    ("POST /v1/rollback",                              ADMINS),
    ("POST /v1/users/offboard",                        ADMINS),
    ("POST /v1/budgets/reset",                         ADMINS),
    ("GET /v1/ledger/reconciliation",                  READERS),
    ("POST /v1/ledger/reconciliation",                 READERS),
    ("POST /v1/ledger/pseudonymize",                   ADMINS),
    ("POST /v1/volumes/close",                         ADMINS),
    ("POST /v1/volumes/retention",                     ADMINS),
    ("GET /v1/providers",                              READERS),
    ("POST /v1/providers",                             ADMINS),
    ("POST /v1/providers/test",                        ADMINS),
    ("POST /v1/providers/rotate",                      ADMINS),
    ("POST /v1/providers/remove",                      ADMINS),
    ("GET /v1/routing",                                READERS),
    ("POST /v1/routing",                               ADMINS),
    ("GET /v1/guardrails",                             READERS),
    ("GET /v1/mcp-servers",                            READERS),
    ("POST /v1/backends/disable",                      ADMINS),
    ("POST /v1/backends/enable",                       ADMINS),
    ("POST /v1/nodes/leave",                           ADMINS),
    ("POST /v1/nodes/{id}/forget",                     ADMINS),
    ("POST /v1/nodes/{id}/promote",                    ADMINS),
    ("GET /v1/kubernetes/{name}/difference",           ADMINS),
    ("POST /v1/kubernetes/{name}/promote",             ADMINS),
    ("POST /v1/kubernetes/{name}/forget",              ADMINS),
    ("POST /v1/regions/release",                       ADMINS),
    ("POST /v1/cluster/recover",                       ADMINS),
    ("POST /v1/cluster/confirm",                       ADMINS),
    ("POST /v1/cluster/repair-time",                   ADMINS),
    ("POST /v1/budgets/return-forfeits",               ADMINS),
    ("POST /v1/budgets/fail-open",                     ADMINS),
    ("POST /v1/cluster/join-token",                    ADMINS),
    ("POST /v1/cluster/gossip-key",                    ADMINS),
    ("POST /v1/cluster/cluster-key",                   ADMINS),
    ("POST /v1/cluster/ca",                            ADMINS),
    ("GET /v1/cluster/keys",                           READERS),
    ("POST /v1/backup",                                ADMINS),
    ("GET /v1/backup/volumes/{digest}/{part}",         ADMINS),
    ("POST /v1/snapshot",                              ADMINS),
];

#[tokio::test]
async fn every_route_has_a_rule_that_holds_for_every_role() {
    let world = World::start().await;
    let sessions = populate(&world).await;
    let document = world.get(ADMIN, "/openapi.json").await;
    let routes = document["paths"].as_object().unwrap().iter().flat_map(|(path, item)| {
        item.as_object().unwrap().keys().map(move |method| format!("{} {path}", method.to_uppercase()))
    });
    assert_eq!(routes.collect::<BTreeSet<_>>(), RULES.iter().map(|rule| rule.0.to_owned()).collect());

    for (route, rule) in RULES {
        let anonymous = world.send("", &with_parameters(route, "x"), &Value::Null).await;
        let allowed: &[&str] = match rule {
            Rule::Public => {
                assert!(
                    anonymous.status != 401 && !anonymous.text().contains("zebra"),
                    "{route}: {anonymous:?}"
                );
                continue;
            }
            Rule::Only(roles) | Rule::ScopedWrite(roles, _) => roles,
            Rule::ScopedRead(..) => &ROLES,
        };
        assert_eq!(anonymous.status, 401, "{route}");
        for (role, session) in ROLES.iter().zip(&sessions) {
            // Without an overlap, a new cluster key would end the sessions of this test.
            let rotates_key = ["POST /v1/cluster/cluster-key", "POST /v1/cluster/ca"].contains(route);
            let query = if rotates_key { "?overlap_seconds=3600" } else { "" };
            let response = world.send(session, &(with_parameters(route, "x") + query), &Value::Null).await;
            let is_refused = [401, 403].contains(&response.status);
            assert_eq!(is_refused, !allowed.contains(role), "{route} as {role}: {}", response.text());
            if !is_refused {
                check_scope(&world, (route, rule), (role, session)).await;
            }
        }
    }
    assert_eq!(world.chat("sk-zebra", "small").await, 200);
}

async fn check_scope(world: &World, (route, expected): (&str, &Rule), (role, session): (&str, &str)) {
    let sees_all = ["admin", "read-only"].contains(&role);
    match expected {
        Rule::Public | Rule::Only(_) => {}
        Rule::ScopedRead(own, query) => {
            let path = route.trim_start_matches("GET ");
            world.wait_for(session, path, own).await;
            for path in [path, &format!("{path}?{query}")] {
                if sees_all {
                    world.wait_for(session, path, "zebra").await;
                } else {
                    let text = world.get(session, path).await.to_string();
                    assert!(!text.contains("zebra"), "{path} as {role}: {text}");
                    assert!(role != "member" || !text.contains("colleague"), "{path} as {role}: {text}");
                }
            }
        }
        Rule::ScopedWrite(_, [inside, outside]) => {
            let user = world.get(session, "/v1/me").await["user"].take();
            let send = async |(parameter, body): &(&str, &str)| {
                let body =
                    serde_json::from_str(&body.replace("OWN", user.as_str().unwrap())).unwrap_or_default();
                world.send(session, &with_parameters(route, parameter), &body).await
            };
            send(inside).await.expect(200);
            if !sees_all {
                let response = send(outside).await;
                assert!([400, 403, 404].contains(&response.status), "{route} as {role}: {}", response.text());
            }
        }
    }
}

fn with_parameters(route: &str, value: &str) -> String {
    route
        .split('/')
        .map(|part| if part.starts_with('{') { value } else { part })
        .collect::<Vec<_>>()
        .join("/")
}

/// Gives two people of one team, and the other team, something in every list. Returns a session for each role.
async fn populate(world: &World) -> Vec<String> {
    let mut sessions = Vec::new();
    for (name, group) in [("root", "platform"), ("fin", "finance"), ("lena", "lead-search")] {
        sessions.push(world.sign_in(name, &[group]).await.0);
    }
    let mut keys = vec![("zebra-user".to_owned(), "sk-zebra".to_owned())];
    for name in ["mia", "colleague"] {
        let (session, _) = world.sign_in(name, &["team-search"]).await;
        keys.push((format!("{name}@example.com"), world.create_key(&session, &json!({"add": {}})).await));
        world.send(&session, "POST /v1/tokens", &json!({"name": "own", "role": "member"})).await.expect(200);
        sessions.push(session);
    }
    for (user, key) in &keys {
        assert_eq!((world.chat(key, "small").await, world.chat(key, "unknown").await), (200, 404));
        let grant = json!({"budget": "people", "for": user, "amount": 1, "reason": "r"});
        world.send(ADMIN, "POST /v1/budgets/give", &grant).await.expect(200);
    }
    world.run(ADMIN, "token create zebra-token --role member --team zebra --user zebra-user", 0).await;
    until("all usage in the ledger", async || {
        (world.get(ADMIN, "/v1/ledger").await["rows"].as_array()?.len() == 3).then_some(())
    })
    .await;
    sessions
}

#[tokio::test]
async fn tokens_have_a_role_and_no_more_than_their_creator() {
    let world = World::start().await;
    let prometheus = secret(&world.run(ADMIN, "token create prometheus --role read-only", 0).await);
    world.send(&prometheus, "GET /metrics", &Value::Null).await.expect(200);
    let resources = world.get(&prometheus, "/v1/resources?kind=AdminToken").await.to_string();
    assert!(resources.contains("prometheus") && !resources.contains("sha256:"), "{resources}");
    assert!(world.run(&prometheus, "key create bob", 1).await.contains("yours is read-only"));
    assert!(world.run(ADMIN, "token create prometheus --role admin", 1).await.contains("already a token"));
    assert!(world.run(ADMIN, "token create all --role team-admin", 1).await.contains("a team for the role"));
    assert!(world.run(ADMIN, "token create all --role team-admin --team *", 1).await.contains("without `*`"));

    let (lead, _) = world.sign_in("lena", &["lead-search"]).await;
    for more in ["admin", "read-only", "team-admin --team zebra", "member --user mia", "member --until 1y"] {
        world.run(&lead, &format!("token create script --role {more}"), 1).await;
    }
    let script = secret(&world.run(&lead, "token create script --role team-admin", 0).await);
    world.run(&script, "token create another --role member", 1).await;
    world.run(&script, "key create ci", 0).await;

    let forged =
        tollgate_harness::TestRequest::post("/v1/keys", json!({"consumer": "bob", "add": {}}).to_string())
            .header("authorization", &format!("Bearer {ADMIN}"))
            .header("x-tollgate-operator", "user:lena@example.com");
    world.gateway.admin.send(&forged).await.expect(200);
    let audit = world.get(ADMIN, "/v1/audit?limit=3").await;
    let names: Vec<_> =
        audit["changes"].as_array().unwrap().iter().map(|change| change["by"].as_str().unwrap()).collect();
    let expected =
        ["unverified user:lena@example.com", "token:lena-at-example.com.script", "user:lena@example.com"];
    assert_eq!(names, expected.map(|name| format!("{name} from 127.0.0.1")));

    world.run(&lead, "token delete script", 0).await;
    world.send(&script, "GET /v1/me", &Value::Null).await.expect(401);
    let expired = format!(
        "kind: AdminToken\nmetadata: {{name: old}}\nspec: {{role: admin, notAfter: '2020-01-01T00:00:00Z', hash: 'sha256:{}'}}",
        hex::encode(ring::digest::digest(&ring::digest::SHA256, b"old"))
    );
    world.apply(&expired, 0).await;
    assert!(world.send("old", "GET /v1/me", &Value::Null).await.expect(401).text().contains("expired"));
}

#[tokio::test]
async fn only_roles_that_see_all_usage_can_divide_an_invoice() {
    let world = World::start().await;
    for (role, exit_code) in [("read-only", 0), ("team-admin --team search", 1)] {
        let create = format!("token create finance-{exit_code} --role {role}");
        let token = secret(&world.run(ADMIN, &create, 0).await);
        world.run(&token, "statement --total 100", exit_code).await;
    }
}
