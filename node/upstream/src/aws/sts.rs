//! Assumes an IAM role through AWS STS (`AssumeRoleWithWebIdentity`). The web identity token comes from a file, as with
//! Kubernetes service accounts (IRSA), or from an OpenID provider.

use std::time::Duration;

use http::{HeaderValue, header};
use jiff::Timestamp;
use tollgate_crds::{AwsFederation, AwsKeys, Sensitive};

use super::credential_chain::{AwsCredentials, CredentialChain};
use crate::fetch::{fetch_text, form_request, xml_element};
use crate::oidc;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The default role session name, which appears in AWS logs.
const DEFAULT_SESSION_NAME: &str = "tollgate";

/// Assumes the role that the environment names. Returns `None` if web identity is not configured.
pub(super) async fn web_identity_credentials(
    chain: &CredentialChain,
) -> Option<Result<AwsCredentials, String>> {
    let file = chain.variable("AWS_WEB_IDENTITY_TOKEN_FILE")?;
    let role = chain.variable("AWS_ROLE_ARN")?;
    Some(assume_with_token_file(chain, &file, &role).await)
}

/// Assumes a role with a token from an OpenID provider.
pub(super) async fn federated_credentials(
    chain: &CredentialChain,
    federation: &AwsFederation,
) -> Result<AwsCredentials, String> {
    let token = oidc::token(&federation.client, &chain.egress).await?;
    assume(chain, &federation.role_arn, &token).await
}

async fn assume_with_token_file(
    chain: &CredentialChain,
    file: &str,
    role: &str,
) -> Result<AwsCredentials, String> {
    // Read on every use, because the token is rotated.
    let token = std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    assume(chain, role, token.trim()).await
}

async fn assume(chain: &CredentialChain, role: &str, token: &str) -> Result<AwsCredentials, String> {
    let session = chain.variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| DEFAULT_SESSION_NAME.to_owned());
    let fields = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", role),
        ("RoleSessionName", &session),
        ("WebIdentityToken", token),
    ];
    let mut request = form_request(&endpoint(chain), &fields)?;
    request.headers_mut().insert(header::ACCEPT, HeaderValue::from_static("application/xml"));
    parse_credentials(&fetch_text(request, TIMEOUT, &chain.egress).await?)
}

fn endpoint(chain: &CredentialChain) -> String {
    let configured = chain.variable("AWS_ENDPOINT_URL_STS").or_else(|| chain.variable("AWS_ENDPOINT_URL"));
    let configured = configured.map(|url| format!("{}/", url.trim_end_matches('/')));
    configured.unwrap_or_else(|| {
        let region = chain.variable("AWS_REGION").unwrap_or_else(|| chain.region.clone());
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        format!("https://sts.{region}.{domain}/")
    })
}

/// Parses the STS response. The four required elements contain no XML entities.
fn parse_credentials(xml: &str) -> Result<AwsCredentials, String> {
    let text = |name: &str| {
        let found = xml_element(xml, name).map(str::to_owned);
        found.ok_or_else(|| format!("the AWS STS response has no {name}"))
    };
    let expiration = text("Expiration")?;
    Ok(AwsCredentials {
        keys: AwsKeys {
            access_key_id: text("AccessKeyId")?,
            secret_access_key: Sensitive::new(text("SecretAccessKey")?),
            session_token: Some(Sensitive::new(text("SessionToken")?)),
        },
        expires_at_s: Some(parse_expiration(&expiration)?),
    })
}

/// Parses an RFC 3339 timestamp into Unix seconds.
pub(super) fn parse_expiration(text: &str) -> Result<u64, String> {
    let time: Timestamp = text.parse().map_err(|_| format!("invalid credential expiration `{text}`"))?;
    Ok(u64::try_from(time.as_second()).unwrap_or(0))
}
