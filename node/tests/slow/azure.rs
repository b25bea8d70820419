//! Azure with Entra tokens: a client secret is exchanged for a token, which is renewed and never used after expiry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, KeyKind, backend, key, route, rule};
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

/// Entra's token endpoint for one tenant: gives out `token-1`, `token-2`, …, each for three seconds.
struct Entra {
    url: String,
    issued: Arc<AtomicU64>,
    denies: Arc<AtomicBool>,
}

impl Entra {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let given = Arc::new(AtomicU64::new(0));
        let denies = Arc::new(AtomicBool::new(false));
        let counter = Arc::clone(&given);
        let refuses = Arc::clone(&denies);
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut read = Vec::new();
                while !is_complete(&read) && stream.read_buf(&mut read).await.unwrap_or(0) > 0 {}
                let text = String::from_utf8(read).unwrap();
                assert!(text.starts_with("POST /a-tenant/oauth2/v2.0/token "), "{text}");
                for part in [
                    "grant_type=client_credentials&client_id=an-app",
                    "client_secret=s%26cret",
                    "scope=https%3A%2F%2Fcognitiveservices.azure.com%2F.default",
                ] {
                    assert!(text.contains(part), "{part} in {text}");
                }
                let (status, body) = if refuses.load(Ordering::SeqCst) {
                    ("401 Unauthorized", r#"{"error":"invalid_client","error_description":"AADSTS7000215: Invalid client secret"}"#.to_owned())
                } else {
                    let number = counter.fetch_add(1, Ordering::SeqCst) + 1;
                    (
                        "200 OK",
                        format!(
                            r#"{{"token_type":"Bearer","expires_in":3,"access_token":"token-{number}"}}"#
                        ),
                    )
                };
                let length = body.len();
                let head = format!(
                    "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
                );
                let _it_may_be_gone = stream.write_all((head + &body).as_bytes()).await;
            }
        });
        Self { url, issued: given, denies }
    }
}

/// Whether a form request has been read completely.
fn is_complete(read: &[u8]) -> bool {
    String::from_utf8_lossy(read)
        .split_once("\r\n\r\n")
        .is_some_and(|(_, form)| form.contains("scope=") && form.ends_with(".default"))
}

fn manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: azure}", ""))
        + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: app}\nstringData: {client-secret: \"s&cret\"}\n---\n\
           apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {name: azure}\nspec:\n  \
           type: AzureCredentials\n  azureCredentials: {clientID: an-app, tenantID: a-tenant, clientSecretRef: {name: app}}\n  \
           credentialOverride: {fromRequestHeaders: {}}\n  \
           targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: azure}]\n"
}

/// The operator names a deployment, so only the response identifies the model to price.
#[tokio::test]
async fn a_deployment_is_priced_by_its_model() {
    let upstream = StubServer::start(|_request| {
        let usage = json!({"prompt_tokens": 1_000_000, "completion_tokens": 0, "total_tokens": 1_000_000});
        let message = json!({"role": "assistant", "content": "ok"});
        let choices = json!([{"index": 0, "message": message, "finish_reason": "stop"}]);
        let response = json!({"id": "a", "object": "chat.completion", "model": "gpt-4o-2024-08-06", "choices": choices, "usage": usage});
        (200, response.to_string())
    })
    .await;
    let manifest = GATEWAY.to_owned()
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &upstream.address.to_string())
        + &key("azure", KeyKind::Azure, "k")
        + &route("all", "", &rule("our-chat", "{name: azure}", ""));
    let gateway = Gateway::start(&manifest).await;
    gateway.send(&TestRequest::chat("our-chat")).await.expect(200);
    let row = gateway.ledger_row("our-chat", 1).await;
    assert_eq!((&row["cost_usd"], &row["unpriced_requests"]), (&json!("2.50"), &json!(0)), "{row}");
}

#[tokio::test]
async fn an_applications_secret_is_exchanged_for_tokens() {
    let mock_provider = MockProvider::start(&[]).await;
    let entra = Entra::start().await;
    let manifest = manifest(&mock_provider);
    let variables = [("AZURE_AUTHORITY_HOST", entra.url.as_str())];
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    let used = mock_provider.last_request().await["headers"]["authorization"].clone();
    assert!(used.as_str().unwrap().starts_with("Bearer token-"), "{used}");
    // Renewal needs no requests.
    until("a third token", async || (entra.issued.load(Ordering::SeqCst) >= 3).then_some(())).await;
    gateway.send(&TestRequest::chat("gpt").header("x-aigw-azure-access-token", "theirs")).await.expect(200);
    let headers = mock_provider.last_request().await["headers"].take();
    assert_eq!(headers["authorization"], "Bearer theirs");
    assert_eq!(headers.get("x-aigw-azure-access-token"), None);

    entra.denies.store(true, Ordering::SeqCst);
    let refused = until("a request without a valid token", async || {
        let response = gateway.send(&TestRequest::chat("gpt")).await;
        (response.status != 200).then_some(response)
    })
    .await;
    assert!(refused.status == 502 && refused.text().contains("access token"), "{refused:?}");
    let output = gateway.process.output();
    assert!(
        output.contains("AADSTS7000215") && !output.contains("s&cret"),
        "the log says why, and not the secret"
    );
    entra.denies.store(false, Ordering::SeqCst);
    until("a new token", async || {
        (gateway.send(&TestRequest::chat("gpt")).await.status == 200).then_some(())
    })
    .await;
}
