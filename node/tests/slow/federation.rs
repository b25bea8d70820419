//! OpenID Connect federation: a provider's tokens are exchanged for cloud credentials, so no cloud secret is stored.
//! Credentials are renewed under load and never used after expiry.

use std::time::{Duration, Instant};

use serde_json::json;

use tollgate_harness::clouds::CloudMocks;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, backend, route, rule};
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

const HOUR: Duration = Duration::from_hours(1);

/// A policy of this type for one backend; `credentials` is the content of the type's own field.
pub(crate) fn policy(backend: &str, policy_type: &str, credentials: &str) -> String {
    let (first, rest) = policy_type.split_at(policy_type.find("Credentials").unwrap());
    let field = first.to_lowercase() + rest;
    format!(
        "---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: BackendSecurityPolicy
metadata: {{name: {backend}}}
spec:
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: {backend}}}]
  type: {policy_type}
  {field}: {{{credentials}}}
"
    )
}

/// A backend at each cloud, by the name of the model that it serves.
fn manifest(clouds: &CloudMocks, address: &str) -> String {
    let exchange = clouds.exchange();
    let pool = "projectName: a-project, region: global, workloadIdentityFederationConfig: {projectID: '42', workloadIdentityPoolName: pool, workloadIdentityProviderName: provider";
    let google = format!("{pool}, oidcExchangeToken: {{{exchange}}}}}");
    let account = format!(
        "{pool}, oidcExchangeToken: {{{exchange}}}, serviceAccountImpersonation: {{serviceAccountName: gemini}}}}"
    );
    let azure = format!("clientID: an-app, tenantID: a-tenant, oidcExchangeToken: {{{exchange}}}");
    let amazon = format!(
        "region: us-east-1, oidcExchangeToken: {{{exchange}, awsRoleArn: 'arn:aws:iam::1:role/models'}}"
    );
    let backends = [
        ("azure", "{name: AzureOpenAI, version: v1}", "AzureCredentials", azure),
        ("google", "{name: GCPVertexAI}", "GCPCredentials", google),
        ("account", "{name: GCPVertexAI}", "GCPCredentials", account),
        ("amazon", "{name: AWSBedrock}", "AWSCredentials", amazon),
    ];
    let mut text = GATEWAY.to_owned()
        + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: client}\nstringData: {client-secret: \"s&cret\"}\n";
    let mut rules = String::new();
    for (name, schema, policy_type, credentials) in backends {
        text += &backend(name, schema, address);
        text += &policy(name, policy_type, &credentials);
        rules += &rule(name, &format!("{{name: {name}}}"), "");
    }
    text + &route("all", "", &rules)
}

async fn gateway(manifest: &str, clouds: &CloudMocks, more: &[(&str, &str)]) -> Gateway {
    let cloud_variables = clouds.variables();
    let variables = cloud_variables.iter().map(|(name, value)| (*name, value.as_str()));
    let variables: Vec<_> = variables.chain(more.iter().copied()).collect();
    Gateway::with(Settings { manifest, arguments: &[], variables: &variables }).await
}

#[tokio::test]
async fn every_cloud_accepts_an_oidc_token() {
    let mock_provider = MockProvider::start(&[]).await;
    let clouds = CloudMocks::start(HOUR).await;
    let gateway = gateway(&manifest(&clouds, &mock_provider.address()), &clouds, &[]).await;
    #[rustfmt::skip]
    let cases = [
        // model    what the provider sees
        ("azure",   "Bearer entra-"),
        ("google",  "Bearer google-"),
        ("account", "Bearer account-"),
        ("amazon",  "AWS4-HMAC-SHA256 Credential=ASIA-"),
    ];
    for (model, shown) in cases {
        gateway.send(&TestRequest::chat(model)).await.expect(200);
        let headers = mock_provider.last_request().await["headers"].take();
        assert!(headers["authorization"].as_str().unwrap().starts_with(shown), "{model}: {headers}");
    }
    assert_eq!(clouds.issued(), 9, "one OIDC token per backend, plus the exchanged tokens");
    assert!(!gateway.process.output().contains("cret"), "{}", gateway.process.output());
}

#[tokio::test]
async fn openai_accepts_an_oidc_token() {
    let mock_provider = MockProvider::start(&[]).await;
    let clouds = CloudMocks::start(HOUR).await;
    let credentials = format!(
        "organization: org-1, project: proj-1, workloadIdentityFederationConfig: {{identityProviderID: idp, \
         serviceAccountID: robot, tokenURL: '{}/oauth/token', subjectToken: {{oidcExchangeToken: {{{}}}}}}}",
        clouds.server.url(),
        clouds.exchange()
    );
    let manifest = manifest(&clouds, &mock_provider.address())
        + &backend("openai", "{name: OpenAI}", &mock_provider.address())
        + &policy("openai", "OpenAICredentials", &credentials)
            .replace("openaiCredentials", "openAICredentials")
        + &route("openai", "", &rule("gpt", "{name: openai}", ""));
    let gateway = gateway(&manifest, &clouds, &[]).await;
    gateway.send(&TestRequest::chat("gpt").header("openai-project", "other")).await.expect(200);
    let headers = mock_provider.last_request().await["headers"].take();
    assert!(headers["authorization"].as_str().unwrap().starts_with("Bearer openai-"), "{headers}");
    assert_eq!([&headers["openai-organization"], &headers["openai-project"]], ["org-1", "proj-1"]);
}

/// During renewal under load, no request waits and the upstream never sees an expired credential.
#[tokio::test]
async fn credentials_change_under_load_and_no_request_fails() {
    let clouds = CloudMocks::start(Duration::from_secs(4)).await;
    let upstream = clouds.upstream().await;
    let manifest = manifest(&clouds, &upstream.address.to_string());
    let gateway = gateway(&manifest, &clouds, &[]).await;
    gateway.send(&TestRequest::chat("azure")).await.expect(200);
    let begun = Instant::now();
    let before = clouds.issued();
    // One renewal of all four backends takes nine tokens.
    let renewals = || (clouds.issued() - before) / 9;
    let callers = (0..8).map(async |_| {
        let mut sent = 0;
        until("four renewals under load", async || {
            gateway.send(&TestRequest::chat("azure")).await.expect(200);
            sent += 1;
            (sent > 12 && renewals() >= 4).then_some(())
        })
        .await;
    });
    futures_util::future::join_all(callers).await;
    let renewals = renewals();
    let half_lives = begun.elapsed().as_secs() / 2;
    assert!(renewals <= half_lives + 2, "{renewals} renewals in {half_lives} half-lives");
}

/// After an invalid token response, the old credential is used until it expires. Then requests fail with the reason.
#[tokio::test]
async fn invalid_token_responses_are_logged_and_expired_tokens_are_not_used() {
    let clouds = CloudMocks::start(Duration::from_secs(2)).await;
    let upstream = clouds.upstream().await;
    let gateway = gateway(&manifest(&clouds, &upstream.address.to_string()), &clouds, &[]).await;
    #[rustfmt::skip]
    let failures = [
        // status, body                                     what the log says
        (503, "",                                           "returned 503"),
        (401, r#"{"error": "invalid_client"}"#,             "invalid_client"),
        (200, "<html>welcome</html>",                       "without issuer and token_endpoint"),
        (200, r#"{"issuer": "https://evil.test", "token_endpoint": "https://evil.test"}"#, "different issuer"),
        (302, "",                                           "returned 302"),
    ];
    for (status, body, logged) in failures {
        gateway.send(&TestRequest::chat("azure")).await.expect(200);
        clouds.force_response(Some((status, body)));
        let refused = until("a request without a valid token", async || {
            let response = gateway.send(&TestRequest::chat("azure")).await;
            (response.status != 200).then_some(response)
        })
        .await;
        assert!(refused.status == 502 && refused.text().contains("access token"), "{refused:?}");
        until(logged, async || gateway.process.output().contains(logged).then_some(())).await;
        clouds.force_response(None);
        until("a new token", async || {
            (gateway.send(&TestRequest::chat("azure")).await.status == 200).then_some(())
        })
        .await;
    }
    assert!(!gateway.process.output().contains("cret"), "{}", gateway.process.output());
}

/// The credential files that Google's libraries accept, other than service account keys.
#[tokio::test]
async fn google_default_credentials_support_users_and_external_accounts() {
    let mock_provider = MockProvider::start(&[]).await;
    let clouds = CloudMocks::start(HOUR).await;
    let directory = tempfile::tempdir().unwrap();
    let url = clouds.server.url();
    let path = |name: &str| directory.path().join(name);
    // A file that is replaced externally, like a pod's projected token.
    let identity = clouds.identity();
    std::fs::write(path("identity"), json!({"id": identity}).to_string()).unwrap();
    let audience =
        "//iam.googleapis.com/projects/42/locations/global/workloadIdentityPools/pool/providers/provider";
    let user = json!({"type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "of-a-user", "quota_project_id": "payer"});
    let external = json!({
        "type": "external_account", "audience": audience, "token_url": format!("{url}/v1/token"),
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
        "credential_source": {"file": path("identity"), "format": {"type": "json", "subject_token_field_name": "id"}},
    });
    // On AWS, the machine's keys sign a request that proves its identity.
    let mut of_amazon = external.clone();
    of_amazon["subject_token_type"] = json!("urn:ietf:params:aws:token-type:aws4_request");
    of_amazon["credential_source"] = json!({
        "environment_id": "aws1",
        "regional_cred_verification_url": "https://sts.{region}.amazonaws.com?Action=GetCallerIdentity&Version=2011-06-15",
    });
    let account = format!(
        "{url}/v1/projects/-/serviceAccounts/gemini@a-project.iam.gserviceaccount.com:generateAccessToken"
    );
    let mut acting = external.clone();
    acting["service_account_impersonation_url"] = json!(account);
    let impersonated = json!({"type": "impersonated_service_account", "service_account_impersonation_url": account, "source_credentials": user});
    let manifest = GATEWAY.to_owned()
        + &backend("gemini", "{name: GCPVertexAI}", &mock_provider.address())
        + &policy("gemini", "GCPCredentials", "projectName: a-project, region: global")
        + &route("all", "", &rule("gemini", "{name: gemini}", ""));
    #[rustfmt::skip]
    let cases = [
        // file        token       who pays
        (&user,         "user-",    Some("payer")),
        (&external,     "google-",  None),
        (&acting,       "account-", None),
        (&of_amazon,    "google-",  None),
        (&impersonated, "account-", None),
    ];
    for (content, token, payer) in cases {
        // Where `gcloud auth application-default login` writes it.
        std::fs::write(path("application_default_credentials.json"), content.to_string()).unwrap();
        let more = [
            ("CLOUDSDK_CONFIG", directory.path().to_str().unwrap()),
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ACCESS_KEY_ID", "AKIA"),
            ("AWS_SECRET_ACCESS_KEY", "s3cret"),
        ];
        let gateway = gateway(&manifest, &clouds, &more).await;
        gateway.send(&TestRequest::chat("gemini")).await.expect(200);
        let headers = mock_provider.last_request().await["headers"].take();
        assert!(headers["authorization"].as_str().unwrap().contains(token), "{content}: {headers}");
        assert_eq!(headers["x-goog-user-project"].as_str(), payer, "{content}");
    }
}

/// The two kinds of credentials of a workforce pool, as google-auth sends them.
#[tokio::test]
async fn google_workforce_credentials_are_exchanged() {
    let mock_provider = MockProvider::start(&[]).await;
    let sts = StubServer::start(|request| {
        let is_user = request.basic_auth("authorization").as_deref() == Some("c:s")
            && request.field("refresh_token").as_deref() == Some("r");
        let has_project = request.field("options").as_deref() == Some(r#"{"userProject":"payer"}"#);
        (
            if is_user || has_project { 200 } else { 400 },
            json!({"access_token": "t", "expires_in": 3_600}).to_string(),
        )
    })
    .await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let user = json!({"type": "external_account_authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "r", "token_url": sts.url()});
    let external = json!({
        "type": "external_account", "audience": "a", "subject_token_type": "t", "token_url": sts.url(),
        "credential_source": {"file": file.path()}, "workforce_pool_user_project": "payer",
    });
    let manifest = GATEWAY.to_owned()
        + &backend("gemini", "{name: GCPVertexAI}", &mock_provider.address())
        + &policy("gemini", "GCPCredentials", "projectName: a-project, region: global")
        + &route("all", "", &rule("gemini", "{name: gemini}", ""));
    for content in [user, external] {
        std::fs::write(&file, content.to_string()).unwrap();
        let variables = [("GOOGLE_APPLICATION_CREDENTIALS", file.path().to_str().unwrap())];
        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
        gateway.send(&TestRequest::chat("gemini")).await.expect(200);
    }
}
