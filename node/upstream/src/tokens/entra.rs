//! Obtains Microsoft Entra tokens, as the `azure-identity` library does.
//!
//! An application uses the client credentials grant (RFC 6749, section 4.4). It authenticates with its secret, or with
//! a federated credential (RFC 7523, section 2.2): another provider's token, or that of the pod (workload identity). A
//! managed identity gets its tokens from an endpoint on the machine.

use std::time::Duration;

use serde_json::Value;
use tollgate_crds::{AzureApp, AzureAppCredential, Egress};
use tollgate_runtime::clock;

use super::token_response::TokenResponse;
use crate::fetch::{FetchRequest, fetch_text, form_request, get_request};
use crate::oidc;

const ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
const PUBLIC_AUTHORITY: &str = "https://login.microsoftonline.com";
/// The instance metadata service of virtual machines.
const IMDS: &str = "http://169.254.169.254";
/// With these variables, Azure's SDKs sign in as an application instead of using the machine's identity. Tollgate
/// ignores them, and warns about that.
const UNSUPPORTED_VARIABLES: [&str; 2] = ["AZURE_CLIENT_SECRET", "AZURE_CLIENT_CERTIFICATE_PATH"];
const MANAGED_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up an environment variable that is not empty.
type Variables<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// Obtains a token for Azure's model APIs.
pub(super) async fn token(app: &AzureApp, egress: &Egress) -> Result<TokenResponse, String> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.trim().is_empty());
    let assertion = match &app.credential {
        AzureAppCredential::Secret(secret) => {
            let request = grant_request(app, &[("client_secret", secret.expose())], &variable)?;
            return TokenResponse::fetch(request, egress).await;
        }
        AzureAppCredential::Federated(client) => oidc::token(client, egress).await?,
        AzureAppCredential::Node => {
            for name in UNSUPPORTED_VARIABLES.iter().filter(|name| variable(name).is_some()) {
                tracing::warn!(
                    "{name} is not supported. The node's own identity {} is used instead",
                    app.client_id
                );
            }
            let Some(file) = variable("AZURE_FEDERATED_TOKEN_FILE") else {
                return managed_token(managed_request(app, &variable)?).await;
            };
            // Read on every use, because the token is rotated.
            std::fs::read_to_string(&file)
                .map_err(|error| format!("AZURE_FEDERATED_TOKEN_FILE={file}: {error}"))?
        }
    };
    let credential = [("client_assertion_type", ASSERTION), ("client_assertion", assertion.trim())];
    TokenResponse::fetch(grant_request(app, &credential, &variable)?, egress).await
}

fn grant_request(
    app: &AzureApp,
    credential: &[(&str, &str)],
    variable: Variables<'_>,
) -> Result<FetchRequest, String> {
    let authority = authority(variable);
    let scope = format!("{}/.default", resource(&authority));
    let mut fields = vec![("grant_type", "client_credentials"), ("client_id", app.client_id.as_str())];
    fields.extend(credential);
    fields.push(("scope", &scope));
    form_request(&format!("{authority}/{}/oauth2/v2.0/token", app.tenant), &fields)
}

/// The base URL of Entra in this cloud. The variable may omit the scheme.
fn authority(variable: Variables<'_>) -> String {
    let configured = variable("AZURE_AUTHORITY_HOST");
    let authority = configured.as_deref().unwrap_or(PUBLIC_AUTHORITY).trim().trim_end_matches('/');
    if authority.contains("://") { authority.to_owned() } else { format!("https://{authority}") }
}

/// The audience of the model APIs in the cloud of `authority` (`KnownFormRecognizerAudience` in Azure's SDK).
fn resource(authority: &str) -> &'static str {
    match authority.rsplit('.').next() {
        Some("us") => "https://cognitiveservices.azure.us",
        Some("cn") => "https://cognitiveservices.azure.cn",
        Some(_) | None => "https://cognitiveservices.azure.com",
    }
}

/// Builds the request for App Service and Container Apps, or else for a virtual machine (`ManagedIdentityCredential`).
fn managed_request(app: &AzureApp, variable: Variables<'_>) -> Result<FetchRequest, String> {
    let url = |endpoint: &str, version: &str| {
        let fields = [
            ("api-version", version),
            ("resource", resource(&authority(variable))),
            ("client_id", &app.client_id),
        ];
        format!(
            "{endpoint}?{}",
            form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
        )
    };
    let unsupported = |host: &str| {
        Err(format!("the managed identity of {host} is not supported, and no other one is used"))
    };

    // Each kind of Azure host is recognized by the variables that it sets.
    if let Some(endpoint) = variable("IDENTITY_ENDPOINT") {
        let Some(secret) = variable("IDENTITY_HEADER") else { return unsupported("Azure Arc") };
        if variable("IDENTITY_SERVER_THUMBPRINT").is_some() {
            return unsupported("Service Fabric");
        }
        // App Service or Container Apps.
        return get_request(&url(&endpoint, "2019-08-01"), &[("x-identity-header", &secret)]);
    }
    if variable("MSI_ENDPOINT").is_some() {
        return unsupported("Cloud Shell and Azure Machine Learning");
    }

    // A virtual machine.
    let host = variable("AZURE_POD_IDENTITY_AUTHORITY_HOST");
    let host = host.as_deref().unwrap_or(IMDS).trim_end_matches('/');
    get_request(
        &url(&format!("{host}/metadata/identity/oauth2/token"), "2018-02-01"),
        &[("metadata", "true")],
    )
}

async fn managed_token(request: FetchRequest) -> Result<TokenResponse, String> {
    // The endpoint is local to the machine, so no proxy applies.
    let response = fetch_text(request, MANAGED_TIMEOUT, &Egress::Direct).await.map_err(|error| {
        format!(
            "AZURE_FEDERATED_TOKEN_FILE is not set, and there is no managed identity: {}",
            String::from(error)
        )
    })?;
    let token = parse_managed(&response, clock::unix_ms() / 1_000);
    token.ok_or_else(|| "the managed identity's response has no access_token and expires_on".to_owned())
}

/// These endpoints write numbers as strings. They cache tokens, so only `expires_on` tells how long one still lasts.
fn parse_managed(response: &str, now_s: u64) -> Option<TokenResponse> {
    let response: Value = serde_json::from_str(response).ok()?;
    let number = |name: &str| response[name].as_u64().or_else(|| response[name].as_str()?.parse().ok());
    let lifetime_s =
        number("expires_on").map(|at_s| at_s.saturating_sub(now_s)).or_else(|| number("expires_in"))?;
    let token = response["access_token"].as_str()?.to_owned();
    (lifetime_s > 0).then(|| TokenResponse::new(token, Duration::from_secs(lifetime_s)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn app() -> AzureApp {
        AzureApp {
            tenant: "t-1".to_owned(),
            client_id: "c-1".to_owned(),
            credential: AzureAppCredential::Node,
        }
    }

    #[test]
    fn the_authority_decides_the_endpoint_and_the_scope() {
        for (authority, host, cloud) in [
            (None, "login.microsoftonline.com", "com"),
            (Some("https://login.microsoftonline.us/"), "login.microsoftonline.us", "us"),
            (Some("login.chinacloudapi.cn"), "login.chinacloudapi.cn", "cn"),
        ] {
            let variable = |_: &str| authority.map(str::to_owned);
            let request = grant_request(&app(), &[("client_secret", "a&b=c d")], &variable).unwrap();
            assert_eq!(request.uri().to_string(), format!("https://{host}/t-1/oauth2/v2.0/token"));
            let expected = format!(
                "grant_type=client_credentials&client_id=c-1&client_secret=a%26b%3Dc+d&scope=https%3A%2F%2Fcognitiveservices.azure.{cloud}%2F.default"
            );
            assert_eq!(request.into_body(), expected);
        }
    }

    #[test]
    fn an_unsupported_managed_identity_is_named() {
        for (names, host) in [
            (&["IDENTITY_ENDPOINT", "IDENTITY_HEADER", "IDENTITY_SERVER_THUMBPRINT"][..], "Service Fabric"),
            (&["IDENTITY_ENDPOINT", "IMDS_ENDPOINT"], "Azure Arc"),
            (&["MSI_ENDPOINT"], "Cloud Shell"),
        ] {
            let variable = |name: &str| names.contains(&name).then(|| "http://127.0.0.1:1".to_owned());
            assert!(managed_request(&app(), &variable).unwrap_err().contains(host));
        }
    }

    #[test]
    fn a_cached_token_lasts_only_until_it_expires() {
        let response = r#"{"access_token": "t", "expires_in": "86399", "expires_on": "1600"}"#;
        let lifetime = |now_s| parse_managed(response, now_s)?.to_expiring().unwrap().lifetime;
        assert_eq!([lifetime(1_000), lifetime(1_600)], [Some(Duration::from_mins(10)), None]);
    }
}
