//! The node's own identity at Azure and AWS, and roles in other accounts. The mocks follow `azure-identity` and the API
//! reference of AWS STS.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tempfile::NamedTempFile;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, backend, route, rule};
use tollgate_harness::stub::{StubRequest, StubServer, chat};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

use crate::federation::policy;

const ROLE: &str = "role_arn = arn:aws:iam::2:role/models\nexternal_id = ours\n";

fn file_with(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

/// Entra, both endpoints for managed identities, and a model that names the token that it got.
fn azure(request: &StubRequest) -> (u16, String) {
    let query = "resource=https%3A%2F%2Fcognitiveservices.azure.com&client_id=an-app";
    let is = |path: &str, version: &str| {
        request.method_and_path == format!("GET {path}?api-version={version}&{query}")
    };
    let managed =
        |token: &str| json!({"access_token": token, "expires_on": "4000000000", "token_type": "Bearer"});
    let response = if request.field("client_assertion").as_deref() == Some("of-the-pod") {
        json!({"access_token": "workload", "expires_in": 3_600, "token_type": "Bearer"})
    } else if is("/metadata/identity/oauth2/token", "2018-02-01")
        && request.header("metadata") == Some("true")
    {
        managed("machine")
    } else if is("/msi/token", "2019-08-01") && request.header("x-identity-header") == Some("h") {
        managed("app-service")
    } else if let Some(authorization) = request.header("authorization") {
        let mut response: serde_json::Value = serde_json::from_str(&chat()).unwrap();
        response["id"] = authorization.replace("Bearer ", "by ").to_uppercase().into();
        response
    } else {
        return (400, json!({"error": "invalid_request"}).to_string());
    };
    (200, response.to_string())
}

#[tokio::test]
async fn azure_needs_no_secret() {
    let server = StubServer::start(azure).await;
    let url = server.url();
    let manifest = GATEWAY.to_owned()
        + &backend("azure", "{name: AzureOpenAI, version: v1}", url.trim_start_matches("http://"))
        + &policy("azure", "AzureCredentials", "clientID: an-app, tenantID: a-tenant")
        + &route("all", "", &rule("gpt", "{name: azure}", ""));
    let token = file_with("of-the-pod\n");
    let app_service = format!("{url}/msi/token");
    for (own, expected) in [
        (&[("AZURE_FEDERATED_TOKEN_FILE", token.path().to_str().unwrap())][..], "BY WORKLOAD"),
        (&[("IDENTITY_ENDPOINT", &app_service), ("IDENTITY_HEADER", "h")], "BY APP-SERVICE"),
        (&[], "BY MACHINE"),
    ] {
        let mocked = [("AZURE_AUTHORITY_HOST", &*url), ("AZURE_POD_IDENTITY_AUTHORITY_HOST", &url)];
        let variables = [&mocked[..], own, &[("AZURE_CLIENT_SECRET", "unused")]].concat();
        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
        assert_eq!(gateway.send(&TestRequest::chat("gpt")).await.expect(200).json()["id"], expected);
        let warning = "AZURE_CLIENT_SECRET is not supported. The node's own identity an-app";
        until(warning, async || gateway.process.output().contains(warning).then_some(())).await;
    }
}

/// The access key ID in an `Authorization` header.
fn signer(authorization: &str) -> &str {
    authorization.split("Credential=").nth(1).and_then(|scope| scope.split('/').next()).unwrap_or_default()
}

/// A container's endpoint, STS with a role that trusts the container, and a bucket that only `reader` may use. Also
/// returns the signers of the bucket's requests.
async fn aws(reader: &'static str) -> (StubServer, Arc<Mutex<Vec<String>>>) {
    let signers = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&signers);
    let denied = (403, "<Error><Code>AccessDenied</Code></Error>".to_owned());
    let server = StubServer::start(move |request| {
        let authorization = request.header("authorization").unwrap_or_default();
        if request.method_and_path == "GET /container" {
            let keys = json!({"AccessKeyId": "ASIACONTAINER", "SecretAccessKey": "s", "Token": "t", "Expiration": "2099-01-01T00:00:00Z"});
            return (200, keys.to_string());
        }
        if request.field("Action").as_deref() == Some("AssumeRole") {
            let is_trusted = signer(authorization) == "ASIACONTAINER"
                && authorization.contains("/sts/aws4_request")
                && request.header("x-amz-security-token") == Some("t")
                && request.field("ExternalId").as_deref() == Some("ours");
            let keys = "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ASIAROLE</AccessKeyId><SecretAccessKey>r</SecretAccessKey><SessionToken>u</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>";
            return if is_trusted { (200, keys.to_owned()) } else { denied.clone() };
        }
        seen.lock().push(signer(authorization).to_owned());
        if signer(authorization) != reader {
            return denied.clone();
        }
        if request.method_and_path.contains("list-type") {
            (200, "<ListBucketResult></ListBucketResult>".to_owned())
        } else {
            (404, String::new())
        }
    });
    (server.await, signers)
}

/// The variables of a container whose config file has this default profile, and the files that they name.
fn container(server: &StubServer, profile: &str) -> (Vec<(&'static str, String)>, [NamedTempFile; 2]) {
    let files = [file_with(&format!("[default]\n{profile}")), file_with("of-the-container")];
    let variables = vec![
        ("HOME", "/nonexistent".to_owned()),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
        ("AWS_CONFIG_FILE", files[0].path().display().to_string()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{}/container", server.url())),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", files[1].path().display().to_string()),
        ("AWS_ENDPOINT_URL", server.url()),
        ("AWS_ALLOW_HTTP", "true".to_owned()),
    ];
    (variables, files)
}

#[tokio::test]
async fn a_profile_with_a_role_signs_as_that_role_or_says_who_does() {
    let provider = MockProvider::start(&[]).await;
    let (server, _) = aws("").await;
    let assumed = format!("{ROLE}credential_source = EcsContainer");
    let untrusted = assumed.replace("ours", "theirs");
    let secret = json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "role"}, "stringData": {"credentials": format!("[default]\n{assumed}")}});
    #[rustfmt::skip]
    let rows = [
        // the node's profile  the policy's source                              signer            in the log
        (&*assumed,            "",                                              "ASIAROLE",       ""),
        ("",                   ", credentialsFile: {secretRef: {name: role}}",  "ASIAROLE",       ""),
        (&*untrusted,          "",                                              "",               "cannot assume the role arn:aws:iam::2:role/models"),
        ("sso_session = work", "",                                              "ASIACONTAINER",  "sso_session is not supported. Requests are signed by the container's role"),
    ];
    for (profile, source, expected, logged) in rows {
        let manifest = format!("{GATEWAY}---\n{secret}\n")
            + &backend("aws", "{name: AWSBedrock}", &provider.address())
            + &policy("aws", "AWSCredentials", &format!("region: us-east-1{source}"))
            + &route("all", "", &rule("nova", "{name: aws}", ""));
        let (variables, _files) = container(&server, profile);
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let gateway =
            Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;

        let response = gateway.send(&TestRequest::chat("nova")).await;
        response.expect(if expected.is_empty() { 502 } else { 200 });
        if !expected.is_empty() {
            let request = provider.last_request().await;
            assert_eq!(signer(request["headers"]["authorization"].as_str().unwrap()), expected, "{profile}");
        }
        until(logged, async || gateway.process.output().contains(logged).then_some(())).await;
    }
}

#[tokio::test]
async fn s3_uses_the_profile_or_else_the_identity_that_it_used_before() {
    for (reader, expected) in
        [("ASIAROLE", &["ASIAROLE"][..]), ("ASIACONTAINER", &["ASIAROLE", "ASIACONTAINER"])]
    {
        let (server, signers) = aws(reader).await;
        let (mut variables, _files) = container(&server, &format!("{ROLE}credential_source = EcsContainer"));
        variables.push(("TOLLGATE_BACKUP_PASSPHRASE", "a passphrase that is long enough".to_owned()));
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let (_, output) = Process::run(&["restore", "s3://bucket/backups"], &variables).await;

        assert!(!output.contains("AccessDenied") || reader == "ASIACONTAINER", "{output}");
        assert_eq!(output.contains("signed without the AWS profile"), reader == "ASIACONTAINER", "{output}");
        signers.lock().dedup();
        assert_eq!(*signers.lock(), expected, "{output}");
    }
}
