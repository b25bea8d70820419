//! Signing in, and what the tokens of a session are good for.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process, TestRequest, TestResponse, tokens, until};

use super::{ADMIN, RESOURCES, World, code, id_claims, parameter, person};

#[tokio::test]
async fn only_a_valid_response_of_the_provider_signs_a_person_in() {
    let world = World::start().await;
    #[rustfmt::skip]
    let rows = [
        ("nonce",          json!("replayed"),             502, "nonce"),
        ("aud",            json!("another-client"),       502, "audience"),
        ("azp",            json!("another-client"),       502, "another client"),
        ("iss",            json!("https://example.com"),  502, "issuer"),
        ("exp",            json!(2),                      502, "xpired"),
        ("email_verified", json!(false),                  403, "has not verified"),
        ("groups",         json!(["guests"]),             403, "matches no rule"),
        ("groups",         Value::Null,                   403, "sent no claim `groups`"),
    ];
    for (claim, value, status, message) in rows {
        let mut claims = person("mia", &["team-search"]);
        claims[claim] = value;
        let response = world.try_sign_in(&claims, None).await;
        assert!(response.status == status && response.text().contains(message), "{claim}: {response:?}");
    }
}

#[tokio::test]
async fn a_browser_session_needs_the_browser_that_began_it() {
    let world = World::start().await;
    let get = async |path: &str, cookie: &str| {
        world.gateway.admin.send(&TestRequest::get(path).header("cookie", cookie)).await
    };
    let cookie = |response: &TestResponse| {
        response.header("set-cookie").unwrap().split(';').next().unwrap().to_owned()
    };
    let begun = get("/auth/login?next=by%3Dteam%26x%3D%0D%0A//evil", "").await.expect(303);
    let url = begun.header("location").unwrap();
    let callback = format!(
        "/auth/callback?state={}&code={}",
        parameter(url, "state"),
        code(url, &person("mia", &["team-search"]))
    );
    get(&callback, "").await.expect(400);
    get(&callback, &cookie(&get("/auth/login", "").await)).await.expect(400);

    let finished = get(&callback, &cookie(&begun)).await.expect(303);
    assert_eq!(finished.header("location"), Some("https://tollgate.example.com/?by=team&x=%0D%0A%2F%2Fevil"));
    assert!(finished.header("set-cookie").unwrap().ends_with("HttpOnly; SameSite=Lax; Secure"));
    assert_eq!(get("/v1/me", &cookie(&finished)).await.expect(200).json()["user"], "mia@example.com");
    let change = TestRequest::post("/v1/keys", r#"{"add": {}}"#).header("cookie", &cookie(&finished));
    world.gateway.admin.send(&change).await.expect(403);
    world.gateway.admin.send(&change.header("x-requested-with", "test")).await.expect(200);
}

#[tokio::test]
async fn claims_select_budgets_and_tokens_stay_in_their_place() {
    let policy = "---\nkind: SecurityPolicy\nmetadata: {name: sso}\nspec:\n  targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: all}]\n  \
        jwt: {optional: true, providers: [{name: idp, issuer: 'ISSUER', remoteJWKS: {uri: 'ISSUER/keys'}}]}\n";
    let world = World::with(|manifest| manifest.replace("limit: 100,", "limit: 3,") + policy).await;
    let (session, token) = world.sign_in("mia", &["team-search"]).await;
    let jwt = tokens::token(
        &world.openid.key,
        "1",
        &id_claims(&world.openid.server.url(), &person("max", &["team-search"])),
    );
    // Claude Code sends its token in both headers.
    let both = TestRequest::chat("small")
        .header("authorization", &format!("Bearer {token}"))
        .header("x-api-key", &token);
    world.gateway.send(&both).await.expect(200);
    assert!(!world.forwarded.lock().contains(&token));
    let statuses =
        [world.chat(&jwt, "small").await, world.chat(&token, "small").await, world.chat(&jwt, "small").await];
    assert_eq!(statuses, [200, 200, 429], "both people spend from their team's bucket");
    world.wait_for(ADMIN, "/v1/ledger?group_by=organization&user=max@example.com", "acme").await;

    assert_eq!(world.chat("sk-zebra", "small").await, 200, "API keys work beside JWTs");
    let by_name = json!({"model": "small", "key": "zebra-bot/zebra-key"});
    assert_eq!(
        world.send(ADMIN, "POST /v1/explain", &by_name).await.expect(200).json()["refused"],
        Value::Null
    );
    assert_eq!((world.chat("sk-unknown", "small").await, world.chat(&session, "small").await), (401, 401));
    world.send(&token, "GET /v1/me", &Value::Null).await.expect(401);
    assert_eq!(world.sign_in("fin", &["finance"]).await.1, "", "read-only people get no model token");

    let script = super::secret(&world.run(&session, "token create script --role member", 0).await);
    world.get(&script, "/v1/me").await;
    let without_members = std::fs::read_to_string(world.gateway.file()).unwrap().replace("team-*", "other-*");
    std::fs::write(world.gateway.file(), without_members).unwrap();
    until("the session to lose its role", async || {
        (world.send(&session, "GET /v1/me", &Value::Null).await.status == 401).then_some(())
    })
    .await;
    assert_eq!(world.chat(&token, "small").await, 401);
    world.send(&script, "GET /v1/me", &Value::Null).await.expect(401);
}

#[tokio::test]
async fn a_jwt_needs_a_role_that_may_call_models() {
    for issuer in ["issuer: 'ISSUER', ", ""] {
        let resources = format!(
            "---\nkind: SecurityPolicy\nmetadata: {{name: sso}}\nspec:\n  \
             targetRefs: [{{group: gateway.networking.k8s.io, kind: HTTPRoute, name: all}}]\n  \
             jwt: {{providers: [{{name: idp, {issuer}remoteJWKS: {{uri: 'ISSUER/keys'}}}}]}}\n"
        );
        let world = World::with(|manifest| manifest.to_owned() + &resources).await;
        #[rustfmt::skip]
        let rows = [
            ("groups",         json!(["team-search"]), 200),
            ("groups",         json!(["guests"]),      401),
            ("groups",         json!(["finance"]),     401), // read-only
            ("groups",         Value::Null,            401),
            ("email",          Value::Null,            401),
            ("email_verified", json!(false),           401),
        ];
        for (claim, value, status) in rows {
            let mut claims = id_claims(&world.openid.server.url(), &person("max", &["team-search"]));
            claims[claim] = value;
            let bearer = format!("Bearer {}", tokens::token(&world.openid.key, "1", &claims));
            for request in ["/v1/models", "/key/info"]
                .map(TestRequest::get)
                .into_iter()
                .chain([TestRequest::chat("small")])
            {
                let response = world.gateway.send(&request.header("authorization", &bearer)).await;
                assert_eq!(response.status, status, "{issuer}{claims}: {response:?}");
            }
        }
    }
}

#[tokio::test]
async fn the_cli_refreshes_its_session_until_the_provider_refuses() {
    let world = World::start().await;
    let home = tempfile::tempdir().unwrap();
    let admin = world.gateway.admin.address.to_string();
    let variables = [("XDG_CONFIG_HOME", home.path().to_str().unwrap()), ("BROWSER", "true")];
    let mut login = Process::start(&["login", "--admin", &admin], &variables);
    let url = format!("?{}", login.announced("/authorize?").await);
    let callback = format!(
        "/auth/callback?state={}&code={}",
        parameter(&url, "state"),
        code(&url, &person("mia", &["team-search"]))
    );
    let redirect = world.gateway.admin.send(&TestRequest::get(&callback)).await.expect(303);
    let (port, query) = redirect.header("location").unwrap().split_once("/?").unwrap();
    let cli = tollgate_harness::Client::new(port);
    cli.send(&TestRequest::get("/?state=other&code=other")).await;
    cli.send(&TestRequest::get(&format!("/?{query}"))).await.expect(200);
    assert!(login.exited().await.success(), "{}", login.output());

    let file = home.path().join("tollgate/sessions.json");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let age = || {
        let mut sessions: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        sessions[format!("http://{admin}")]["received_ms"] = json!(0);
        std::fs::write(&file, sessions.to_string()).unwrap();
    };
    let run = async |arguments: &[&str]| Process::run(arguments, &variables).await;
    assert_eq!(world.chat(run(&["token"]).await.1.trim(), "small").await, 200);
    assert_eq!(run(&["key", "create", "ci", "--admin", &admin]).await.0, 1);

    *world.openid.refreshed.lock() = person("mia", &["lead-search"]);
    age();
    assert_eq!(run(&["key", "create", "ci", "--admin", &admin]).await.0, 0, "a refresh brings the new role");
    *world.openid.refreshed.lock() = Value::Null;
    age();
    let (status, output) = run(&["token"]).await;
    assert!(status == 1 && output.contains("invalid_grant") && output.contains("tollgate login"), "{output}");
    run(&["logout", "--admin", &admin]).await;
    assert!(run(&["token"]).await.1.contains("not signed in"));
}

#[tokio::test]
async fn a_sign_in_closes_both_ports_of_a_node_without_an_admin_token() {
    let sign_in = RESOURCES.split("---").nth(1).unwrap().replace("ISSUER", "http://127.0.0.1:1");
    let gateway = Gateway::with(Settings::default()).await;
    let put =
        || TestRequest { method: http::Method::PUT, ..TestRequest::post("/v1/resources", sign_in.clone()) };
    assert!(gateway.admin.send(&put()).await.expect(422).text().contains("lock you out"));
    let token = TestRequest::post("/v1/tokens", r#"{"name": "root", "role": "admin"}"#);
    let token =
        format!("Bearer {}", gateway.admin.send(&token).await.expect(200).json()["token"].as_str().unwrap());
    gateway.admin.send(&put().header("authorization", &token)).await.expect(200);

    gateway.admin.send(&TestRequest::get("/v1/status")).await.expect(401);
    gateway.send(&TestRequest::chat("tollgate-demo")).await.expect(401);
    let unreachable = gateway.admin.send(&TestRequest::get("/auth/login")).await.expect(502);
    assert!(unreachable.text().contains("OpenID discovery at http://127.0.0.1:1 failed"), "{unreachable:?}");
    let delete = TestRequest {
        method: http::Method::DELETE,
        ..TestRequest::get("/v1/resources/SignIn/default/company")
    };
    gateway.admin.send(&delete.header("authorization", &token)).await.expect(200);
    gateway.send(&TestRequest::chat("tollgate-demo")).await.expect(401);
}

#[tokio::test]
async fn a_person_who_signs_in_is_explained_and_can_be_pseudonymized() {
    let world = World::with(|manifest| manifest.replace("limit: 20,", "limit: 1,")).await;
    let (_, served) = world.sign_in("mia", &["team-search"]).await;
    let (_, refused) = world.sign_in("noa", &["team-search"]).await;
    let statuses = [
        world.chat(&served, "small").await,
        world.chat(&served, "small").await,
        world.chat(&refused, "unknown").await,
    ];
    assert_eq!(statuses, [200, 429, 404]);
    let explanation =
        world.send(ADMIN, "POST /v1/explain", &json!({"model": "small", "key": served})).await.json();
    assert_eq!(json!([explanation["status"], explanation["team"]]), json!([429, "search"]));

    let paths = ["/v1/ledger?group_by=user,consumer,end_user", "/v1/incidents"];
    world.wait_for(ADMIN, paths[0], "mia").await;
    world.wait_for(ADMIN, paths[1], "noa").await;
    until("data format 7", async || {
        (world.get(ADMIN, "/v1/volumes").await["format"].as_u64()? >= 7).then_some(())
    })
    .await;
    world.run(ADMIN, "pseudonymize mia@example.com noa@example.com --confirm", 0).await;
    for path in paths {
        let text = world.get(ADMIN, path).await.to_string();
        assert!(!text.contains("example.com"), "{text}");
    }
}

#[tokio::test]
async fn a_new_cluster_key_ends_sign_ins_unless_they_overlap() {
    let world = World::start().await;
    let (session, model) = world.sign_in("mia", &["team-search"]).await;
    for (command, status) in [
        ("rotate cluster-key --overlap 1h", 200),
        ("rotate ca --overlap 1d", 200),
        ("rotate cluster-key", 401),
        ("rotate cluster-key --overlap 1h", 401),
    ] {
        world.run(ADMIN, command, 0).await;
        world.send(&session, "GET /v1/me", &Value::Null).await.expect(status);
        assert_eq!(world.chat(&model, "small").await, status);
    }
    let (session, _) = world.sign_in("mia", &["team-search"]).await;
    world.get(&session, "/v1/me").await;
}
