//! Who gets a link, in which form, and for whom it works.

use serde_json::{Value, json};
use tollgate_harness::{TestRequest, tokens, until};

use super::mock::Mock;
use super::{ADMIN_URL, World, link_in, parameter, whoami};
use crate::tools::fixture::{SESSIONS, STATELESS, User, text};

#[tokio::test]
async fn a_link_works_only_for_its_user() {
    let world = World::start(1).await;
    let ann = world.client("ann").await;
    let _listening = ann.listen(json!({})).await;
    assert_eq!(ann.tools().await, ["connect_code"]);
    let refusal = ann.call("connect_code", json!({})).await;
    let link = link_in(&refusal);
    assert_eq!(link_in(&whoami(&ann).await), link, "any tool of the server gets the link");

    world.open("bob", link).await.expect(403);
    world.open("ann", &format!("{link}&scope=admin")).await.expect(403);
    let anonymous = world.node().admin.send(&TestRequest::get(&link[ADMIN_URL.len()..])).await.expect(303);
    assert_eq!(parameter(anonymous.header("location").unwrap(), "client_id").unwrap(), "tollgate");
    assert_eq!(world.code.state().requests.len(), 0, "nothing has reached the server yet");

    // Ann passes on the provider's page instead, and Bob consents there.
    let page = world.provider_page("ann", link).await;
    world.open("bob", &world.code.consent(&page, "bob")).await.expect(403);
    let callback = world.code.consent(&page, "ann");
    let (without_issuer, _) = callback.split_once("&iss=").unwrap();
    for forged in [without_issuer.to_owned(), format!("{callback}/"), callback.replace("/code/", "/wiki/")] {
        world.open("ann", &forged).await.expect(403);
    }
    assert_eq!(world.code.requests("POST /token").len(), 0);

    ann.heard.lock().clear();
    world.open("ann", &callback).await.expect(303);
    ann.hears("notifications/tools/list_changed").await;
    assert_eq!(ann.tools().await, ["code__whoami"]);
    assert_eq!(whoami(&ann).await, "ann");
    assert!(ann.call("connect_code", json!({})).await.starts_with("code is connected"));
    assert_eq!(world.client("bob").await.tools().await, ["connect_code"]);

    // The server lets its list be cached, which must not outlast the connection.
    ann.heard.lock().clear();
    let request = json!({"id": world.connection("ann").await["id"]});
    world.send(&world.session("bob").await, "/v1/mcp-connections/disconnect", &request).await.expect(404);
    world.send(&world.session("ann").await, "/v1/mcp-connections/disconnect", &request).await.expect(200);
    ann.hears("notifications/tools/list_changed").await;
    assert_eq!(ann.tools().await, ["connect_code"]);
}

#[tokio::test]
async fn only_a_verified_person_uses_a_grant() {
    let key = tokens::key_pair();
    let other_route = format!(
        "---\nkind: MCPRoute\nmetadata: {{name: partners}}\nspec:\n  path: /partners\n  parentRefs: [{{name: tollgate}}]\n  \
         backendRefs: [{{name: code, group: \
         gateway.envoyproxy.io, kind: Backend, prefixMode: Never, securityPolicy: {{userSignIn: {{}}}}}}]\n  \
         securityPolicy: {{oauth: {{issuer: 'https://partner.example', audiences: [tools], protectedResourceMetadata: \
         {{resource: 'https://ai.example/partners'}}, jwks: {{localJWKS: {{type: Inline, inline: '{}'}}}}}}}}\n---\n\
         kind: Consumer\nmetadata: {{name: partner}}\nspec: {{user: ann@example.com, jwt: {{issuer: \
         'https://partner.example', subject: declared}}}}\n",
        tokens::keys(&key)
    );
    let world = World::with(1, Mock::start().await, "", &other_route).await;
    assert_eq!(whoami(&world.connect("ann").await).await, "ann");
    for name in ["bot", "app"] {
        let client = world.client(name).await;
        assert_eq!(client.tools().await, [""; 0], "{name}");
        assert!(whoami(&client).await.contains("use a personal key"), "{name}");
    }

    // Another issuer is free to choose its subjects. Only the operator can say that one of them is Ann.
    for (subject, expected) in [("ann@example.com", "code: this server needs"), ("declared", "ann")] {
        let claims = json!({"iss": "https://partner.example", "aud": "tools", "sub": subject, "exp": 4_000_000_000_u64});
        let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "whoami"}});
        let request = TestRequest::post("/partners", call.to_string())
            .header("authorization", &format!("Bearer {}", tokens::token(&key, "1", &claims)));
        let result = text(&world.node().send(&request).await.expect(200).json());
        assert!(result.starts_with(expected), "{subject}: {result}");
    }
}

#[tokio::test]
async fn a_stateless_call_continues_after_the_sign_in() {
    let world = World::start(1).await;
    let send = async |name, more: Value| {
        let client = User::unconnected(vec![world.node().client], name, STATELESS);
        let mut request = client.request("tools/call", json!({"name": "code__whoami"}));
        let mut body: Value = serde_json::from_slice(&request.body).unwrap();
        body["params"]["_meta"]["io.modelcontextprotocol/clientCapabilities"] =
            json!({"elicitation": {"url": {}}});
        body["params"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        request.body = body.to_string().into();
        world.node().send(&request.header("accept", "application/json")).await.text().to_owned()
    };
    let asked: Value = serde_json::from_str(&send("ann", json!({})).await).unwrap();
    assert_eq!(asked["result"]["resultType"], "input_required", "{asked}");
    let link = asked["result"]["inputRequests"]["tollgate/connect"]["params"]["url"].as_str().unwrap();
    let answer = |action| json!({"requestState": asked["result"]["requestState"], "inputResponses": {"tollgate/connect": {"action": action}}});

    assert!(send("ann", answer("decline")).await.contains(link), "the model can still show the link");
    assert!(send("bob", answer("accept")).await.contains("belongs to another client"));
    let (result, ()) = tokio::join!(send("ann", answer("accept")), world.follow("ann", link));
    assert!(result.contains(r#""text":"ann""#), "{result}");
}

#[tokio::test]
async fn a_missing_scope_is_asked_for_once_and_asking_is_free() {
    let prices = "---\nkind: PriceList\nmetadata: {name: tools}\nspec: {prices: [{models: [edit], perRequest: '1'}]}\n";
    let world = World::with(1, Mock::start().await, "", prices).await;
    let ann = User::new(world.node(), "ann", SESSIONS).await;
    world.follow("ann", link_in(&ann.call("code__edit", json!({})).await)).await;

    let refusal = ann.call("code__edit", json!({})).await;
    let page = world.provider_page("ann", link_in(&refusal)).await;
    assert_eq!(parameter(&page, "scope").unwrap(), "read write");
    assert_eq!(whoami(&ann).await, "ann", "the old grant works meanwhile");
    world.open("ann", &world.code.consent(&page, "ann")).await.expect(303);
    assert_eq!(ann.call("code__edit", json!({})).await, "ann");
    assert_eq!(
        ann.call("code__purge", json!({})).await,
        "code: your account lacks a permission that this needs"
    );

    // Once this call is in the ledger, so are the earlier ones.
    assert_eq!(ann.call("code__last", json!({})).await, "ann");
    let cost = until("the calls in the ledger", async || {
        let rows = world.admin("/v1/ledger?group_by=model", &Value::Null).await.json()["rows"].take();
        let has = |tool: &str| rows.as_array().unwrap().iter().find(|row| row["model"] == tool).cloned();
        has("last").and(has("edit"))
    })
    .await;
    assert_eq!(cost["cost_nano_usd"], 1_000_000_000, "{cost}");
}
