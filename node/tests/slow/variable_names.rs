//! The name of a variable that nothing has expanded is not a credential.

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::{Gateway, Process, TestRequest};

const ALICE: &str =
    "---\nkind: Consumer\nmetadata: {name: alice}\nspec: {apiKeys: [{key: $ALICE_KEY}, {key: sk-other}]}\n";

#[tokio::test]
async fn only_the_mistaken_key_and_token_are_refused() {
    let manifest = &(GATEWAY.to_owned() + ALICE);
    let variables = &[("ALICE_KEY", "sk-real"), ("TOLLGATE_ADMIN_TOKEN", "$(ADMIN_TOKEN)")];
    let gateway = Gateway::with(Settings { manifest, variables, ..Settings::default() }).await;
    let get = |path, key| TestRequest::get(path).header("authorization", &format!("Bearer {key}"));
    gateway.send(&get("/v1/models", "$ALICE_KEY")).await.expect(401);
    gateway.send(&get("/v1/models", "sk-other")).await.expect(200);
    gateway.admin.send(&get("/v1/status", "$(ADMIN_TOKEN)")).await.expect(401);
    assert!(gateway.process.output().contains("the admin token is the name of a variable"));

    let (code, output) = Process::run(&["validate", "-f", gateway.file().to_str().unwrap()], variables).await;
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("spec.apiKeys[0].key") && !output.contains("sk-"), "{output}");
}
