//! Assumes an IAM role through AWS STS (`AssumeRoleWithWebIdentity`). The web identity token comes from a file, as with
//! Kubernetes service accounts (IRSA), or from an OpenID provider.

use std::time::Duration;

use http::{HeaderValue, header};
use jiff::Timestamp;
use tollgate_crds::{AwsFederation, AwsKeys, Sensitive};

use super::surroundings::{Found, Surroundings};
use crate::ask::{ask, element, form};
use crate::oidc;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The default role session name, which appears in AWS logs.
const SESSION: &str = "tollgate";

/// Assumes the role that the environment names. Returns `None` if web identity is not configured.
pub(super) async fn by_web_identity(around: &Surroundings) -> Option<Result<Found, String>> {
    let file = around.variable("AWS_WEB_IDENTITY_TOKEN_FILE")?;
    let role = around.variable("AWS_ROLE_ARN")?;
    Some(exchange(around, &file, &role).await)
}

/// Assumes a role with a token from an OpenID provider.
pub(super) async fn federated(around: &Surroundings, federation: &AwsFederation) -> Result<Found, String> {
    let token = oidc::token(&federation.client, around.way()).await?;
    assume(around, &federation.role_arn, &token).await
}

async fn exchange(around: &Surroundings, file: &str, role: &str) -> Result<Found, String> {
    // Read on every use, because the token is rotated.
    let token = std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    assume(around, role, token.trim()).await
}

async fn assume(around: &Surroundings, role: &str, token: &str) -> Result<Found, String> {
    let session = around.variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| SESSION.to_owned());
    let fields = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", role),
        ("RoleSessionName", &session),
        ("WebIdentityToken", token),
    ];
    let mut request = form(&endpoint(around), &fields)?;
    request.headers_mut().insert(header::ACCEPT, HeaderValue::from_static("application/xml"));
    read(&ask(request, TIMEOUT, around.way()).await?)
}

fn endpoint(around: &Surroundings) -> String {
    let said = around.variable("AWS_ENDPOINT_URL_STS").or_else(|| around.variable("AWS_ENDPOINT_URL"));
    let said = said.map(|url| format!("{}/", url.trim_end_matches('/')));
    said.unwrap_or_else(|| {
        let region = around.variable("AWS_REGION").unwrap_or_else(|| around.region().to_owned());
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        format!("https://sts.{region}.{domain}/")
    })
}

/// Parses the STS response. The four required elements contain no XML entities.
fn read(xml: &str) -> Result<Found, String> {
    let text = |name: &str| {
        let found = element(xml, name).map(str::to_owned);
        found.ok_or_else(|| format!("the AWS STS response has no {name}"))
    };
    let expiration = text("Expiration")?;
    Ok(Found {
        keys: AwsKeys {
            access_key_id: text("AccessKeyId")?,
            secret_access_key: Sensitive::new(text("SecretAccessKey")?),
            session_token: Some(Sensitive::new(text("SessionToken")?)),
        },
        until_s: Some(seconds(&expiration)?),
    })
}

/// Parses an RFC 3339 timestamp into Unix seconds.
pub(super) fn seconds(text: &str) -> Result<u64, String> {
    let time: Timestamp = text.parse().map_err(|_| format!("invalid credential expiration `{text}`"))?;
    Ok(u64::try_from(time.as_second()).unwrap_or(0))
}
