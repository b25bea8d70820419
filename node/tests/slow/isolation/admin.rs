//! A member cannot keep others out of the admin API.

use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, TestRequest, WAIT_TIMEOUT, until};

use super::{manifest, stall};
use crate::every_route::upstream::Upstream;
use crate::every_route::{post, resource, signed};

const MEMBER: &str = "---
kind: Secret
apiVersion: v1
metadata: {name: member}
stringData: {token: sk-member-with-a-stalled-script}
";
/// As many as the admin API runs at once.
const STALLED_REQUESTS: usize = 16;

#[tokio::test]
async fn stalled_requests_block_neither_metrics_nor_a_revocation() {
    let upstream = Upstream::start().await;
    let token = "role: member, team: red, user: mia, secretRef: {name: member, key: token}";
    let manifest = manifest(&upstream)
        + MEMBER
        + &resource("AdminToken", "member", token)
        + &resource("Consumer", "leaked", "apiKeys: [{name: old, key: sk-leaked}]");
    let arguments = &["--client-timeout", "2s"];
    let variables = &[("TOLLGATE_ADMIN_TOKEN", "sk-root")];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, variables }).await;
    let as_member = |request| signed("member-with-a-stalled-script", request);
    let chat = signed("leaked", TestRequest::chat("gpt-test"));
    gateway.send(&chat).await.expect(200);
    gateway.admin.send(&as_member(TestRequest::get("/v1/keys"))).await.expect(200);

    let request = as_member(post("/v1/keys", &json!({"consumer": "mia"})).header("expect", "100-continue"));
    let mut stalled = Vec::new();
    for _ in 0..STALLED_REQUESTS {
        let mut connection = stall(gateway.admin, &request, request.body.len()).await;
        // `100 Continue` or a refusal shows that the node has taken up the request.
        timeout(WAIT_TIMEOUT, connection.read_u8()).await.unwrap().unwrap();
        stalled.push(connection);
    }
    gateway.admin.send(&signed("root", TestRequest::get("/metrics"))).await.expect(200);
    let revocation = post("/v1/keys", &json!({"consumer": "leaked", "remove": "old"}));
    gateway.admin.send(&signed("root", revocation)).await.expect(200);
    until("the key to be refused", async || (gateway.send(&chat).await.status == 401).then_some(())).await;
}
