//! How the gateway finds a server's provider and becomes its client, and what it refuses on the way.

use serde_json::{Value, json};
use tollgate_harness::{Process, TestRequest, until};

use super::mock::{Mock, State};
use super::{ADMIN_URL, World, parameter, whoami};

#[tokio::test]
async fn bad_metadata_is_refused_and_reaches_no_other_address() {
    let world = World::start(1).await;
    let ann = world.connect("ann").await;
    let link = world.link("bob").await;
    let bystander = Mock::start().await;
    let other = json!(bystander.url);
    let other_secure = json!(bystander.url.replace("http:", "https:"));
    #[rustfmt::skip]
    let rows = [
        ("authorization_servers",            json!([other]),               "not a public https:// address"),
        ("authorization_servers",            json!([other_secure]),        "not a public https:// address"),
        ("resource",                         other.clone(),                "for another URL"),
        ("scopes_supported",                 json!(["a".repeat(2_000)]),   "too many scopes"),
        ("issuer",                           other.clone(),                "names another issuer"),
        ("token_endpoint",                   other.clone(),                "not a public https:// address"),
        ("authorization_endpoint",           json!("javascript:alert(1)"), "not a plain HTTP URL"),
        ("code_challenge_methods_supported", Value::Null,                  "PKCE"),
        ("code_challenge_methods_supported", json!(["plain"]),             "PKCE"),
        ("issuer",                           json!("a".repeat(100_000)),   "too large"),
    ];
    let restore = || {
        let good = State::new(&world.code.url);
        let mut state = world.code.state();
        state.resource_metadata = good.resource_metadata;
        state.issuer_metadata = good.issuer_metadata;
    };
    let edit = |field: &str, value: Value| {
        restore();
        let state = &mut *world.code.state();
        let documents = [&mut state.resource_metadata, &mut state.issuer_metadata];
        *documents.into_iter().find_map(|document| document.get_mut(field)).unwrap() = value;
    };
    for (field, value, expected) in rows {
        edit(field, value);
        let response = world.open("bob", &link).await.expect(502);
        assert!(response.text().contains(expected), "{field}: {}", response.text());
        world.code.expire("ann");
        assert_eq!(whoami(&ann).await, "ann", "{field}: a connected user keeps their provider");
    }

    // The code must not go to an endpoint that was named only after the consent.
    restore();
    let callback = world.code.consent(&world.provider_page("bob", &link).await, "bob");
    edit("token_endpoint", json!(format!("{}/elsewhere", world.code.url)));
    world.open("bob", &callback).await.expect(403);
    assert_eq!(world.code.requests("POST /elsewhere").len(), 0);
    assert_eq!(bystander.state().requests.len(), 0);
}

#[tokio::test]
async fn users_share_one_registration_unless_a_metadata_document_serves() {
    let world = World::start(1).await;
    world.connect("ann").await;
    world.connect("bob").await;
    let redirect = format!("{ADMIN_URL}/auth/mcp/default/code/callback");
    let [registration] = &world.code.requests("POST /register")[..] else { panic!("not one registration") };
    let registration: Value = serde_json::from_str(&registration.body).unwrap();
    assert_eq!(registration["redirect_uris"], json!([redirect]));
    assert_eq!(registration["application_type"], "web");

    world.code.state().issuer_metadata["client_id_metadata_document_supported"] = true.into();
    let page = world.provider_page("ann", &world.link("ann").await).await;
    assert_eq!(parameter(&page, "resource").unwrap(), format!("{}/mcp", world.code.url));
    let id = parameter(&page, "client_id").unwrap();
    let document =
        world.node().admin.send(&TestRequest::get(&id[ADMIN_URL.len()..])).await.expect(200).json();
    assert_eq!((&document["client_id"], &document["redirect_uris"]), (&json!(id), &json!([redirect])));
    world.open("ann", &world.code.consent(&page, "ann")).await.expect(303);
    assert_eq!(world.code.requests("POST /token").pop().unwrap().field("client_id"), Some(id));
}

#[tokio::test]
async fn a_configured_client_is_used_only_at_its_issuer() {
    let code = Mock::start().await;
    let bystander = Mock::start().await;
    code.state().resource_metadata["authorization_servers"] = json!([bystander.url]);
    let settings = format!(
        "issuer: '{}/tenant', clientID: ours, clientSecretRef: {{name: client}}, scopes: [write], omitResource: true",
        code.url
    );
    let world = World::with(1, code, &settings, "").await;
    let page = world.provider_page("ann", &world.link("ann").await).await;
    assert_eq!(["scope", "resource"].map(|name| parameter(&page, name)), [Some("write".to_owned()), None]);
    world.open("ann", &world.code.consent(&page, "ann")).await.expect(303);
    let request = world.code.requests("POST /token").pop().unwrap();
    assert_eq!(request.basic_auth("authorization").unwrap(), "ours:configured-secret");
    assert_eq!(world.code.requests("POST /register").len() + bystander.state().requests.len(), 0);

    // A wrong secret is the operator's mistake, which ends no grant.
    let ann = world.client("ann").await;
    world.code.expire("ann");
    world.code.state().refresh_failure = Some((401, "invalid_client"));
    assert!(whoami(&ann).await.contains("did not refresh your token"));
    world.code.state().refresh_failure = None;
    until("a refresh", async || (whoami(&ann).await == "ann").then_some(())).await;
}

#[tokio::test]
async fn incomplete_settings_are_problems() {
    let world = World::start(1).await;
    let file = world.node().directory.path().join("checked.txt");
    #[rustfmt::skip]
    let rows = [
        ("userSignIn: {}", "userSignIn: {clientID: ours}",                       "userSignIn.issuer"),
        ("userSignIn: {}", "userSignIn: {issuer: 'http://login.example.com'}",   "userSignIn.issuer"),
        ("userSignIn: {}", "userSignIn: {clientSecretRef: {name: client}}",      "userSignIn.clientID"),
        ("userSignIn: {}", "userSignIn: {resource: code}",                       "userSignIn.resource"),
        ("userSignIn: {}", "userSignIn: {}, apiKey: {inline: shared}",           "no apiKey"),
        ("kind: SignIn",   "apiVersion: example.com/v1\nkind: Other",            "a SignIn resource"),
    ];
    for (old, new, expected) in rows {
        std::fs::write(&file, world.manifest.replace(old, new)).unwrap();
        let (code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
        assert!(code == 1 && output.contains(expected), "{new}: {output}");
    }
    std::fs::write(&file, world.manifest.replace("userSignIn: {}", "userSignIn: null")).unwrap();
    let (code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
    assert!(code == 0 && output.contains("securityPolicy.userSignIn"), "{output}");
}
