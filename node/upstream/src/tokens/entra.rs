//! Builds Microsoft Entra token requests for the client credentials grant (RFC 6749, section 4.4). The application
//! authenticates with its secret, or with another provider's token as a federated credential (RFC 7523, section 2.2).

use tollgate_crds::{AzureApp, AzureAppCredential, Egress};

use crate::fetch::{FetchRequest, form_request};
use crate::oidc;

/// The OAuth scope that Azure's model APIs require.
const SCOPE: &str = "https://cognitiveservices.azure.com/.default";
const ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// The variable that overrides the authority for clouds other than the public one, as in the Azure SDKs.
const AUTHORITY_VAR: &str = "AZURE_AUTHORITY_HOST";
const PUBLIC_AUTHORITY: &str = "https://login.microsoftonline.com";

/// Builds the token request for an application.
pub(super) async fn token_request(app: &AzureApp, egress: &Egress) -> Result<FetchRequest, String> {
    let uri = token_uri(app, std::env::var(AUTHORITY_VAR).ok().as_deref());
    let common = [("grant_type", "client_credentials"), ("client_id", app.client_id.as_str())];
    let scope = ("scope", SCOPE);
    match &app.credential {
        AzureAppCredential::Secret(secret) => {
            form_request(&uri, &[common[0], common[1], ("client_secret", secret.expose()), scope])
        }
        AzureAppCredential::Federated(client) => {
            let token = oidc::token(client, egress).await?;
            let assertion = [("client_assertion_type", ASSERTION), ("client_assertion", token.as_str())];
            form_request(&uri, &[common[0], common[1], assertion[0], assertion[1], scope])
        }
    }
}

/// The tenant's token endpoint.
fn token_uri(app: &AzureApp, authority: Option<&str>) -> String {
    let authority = authority.filter(|authority| !authority.is_empty()).unwrap_or(PUBLIC_AUTHORITY);
    format!("{}/{}/oauth2/v2.0/token", authority.trim_end_matches('/'), app.tenant)
}

#[cfg(test)]
mod tests {

    use tollgate_crds::Sensitive;

    use super::*;

    #[tokio::test]
    async fn the_tenant_is_in_the_path_and_the_secret_in_the_form() {
        let app = AzureApp {
            tenant: "t-1".to_owned(),
            client_id: "c-1".to_owned(),
            credential: AzureAppCredential::Secret(Sensitive::new("a&b=c d")),
        };
        let rows = [
            (None, "https://login.microsoftonline.com/t-1/oauth2/v2.0/token"),
            (Some(""), "https://login.microsoftonline.com/t-1/oauth2/v2.0/token"),
            (
                Some("https://login.microsoftonline.us/"),
                "https://login.microsoftonline.us/t-1/oauth2/v2.0/token",
            ),
        ];
        for (authority, expected) in rows {
            assert_eq!(token_uri(&app, authority), expected);
        }
        let body = token_request(&app, &Egress::Direct).await.unwrap().into_body();
        let expected = "grant_type=client_credentials&client_id=c-1&client_secret=a%26b%3Dc+d&scope=https%3A%2F%2Fcognitiveservices.azure.com%2F.default";
        assert_eq!(body, expected);
    }
}
