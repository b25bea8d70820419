//! Assumes an IAM role through AWS STS, with other keys (`AssumeRole`) or with a token (`AssumeRoleWithWebIdentity`). The
//! token comes from a file, as with Kubernetes service accounts (IRSA), or from an OpenID provider.

use std::time::Duration;

use http::{HeaderValue, header};
use jiff::Timestamp;
use ring::digest::{SHA256, digest};
use tollgate_crds::{AwsCaller, AwsFederation, AwsKeys, AwsRole, Sensitive};
use tollgate_runtime::clock;

use super::credential_chain::{AwsCredentials, CredentialChain};
use super::sigv4::Scope;
use super::{HashedRequest, add_signature};
use crate::fetch::{FetchRequest, fetch_text, form_request, xml_element};
use crate::oidc;

const TIMEOUT: Duration = Duration::from_secs(5);

/// The default role session name, which appears in AWS logs.
const DEFAULT_SESSION_NAME: &str = "tollgate";

/// Assumes the role that the environment names. Returns `None` if web identity is not configured.
pub(super) async fn web_identity_credentials(
    chain: &CredentialChain,
) -> Option<Result<AwsCredentials, String>> {
    let file = chain.variable("AWS_WEB_IDENTITY_TOKEN_FILE")?;
    let role = plain_role(chain.variable("AWS_ROLE_ARN")?);
    Some(assume_with_token_file(chain, &file, &role).await)
}

/// Assumes a role with a token from an OpenID provider.
pub(super) async fn federated_credentials(
    chain: &CredentialChain,
    federation: &AwsFederation,
) -> Result<AwsCredentials, String> {
    let token = oidc::token(&federation.client, &chain.egress).await?;
    assume_with_token(chain, &token, &plain_role(federation.role_arn.clone())).await
}

/// A role without options. The functions of this module do not read its caller.
fn plain_role(arn: String) -> AwsRole {
    AwsRole { arn, caller: AwsCaller::Environment, external_id: None, session_name: None, duration_s: None }
}

pub(super) async fn assume_with_token_file(
    chain: &CredentialChain,
    file: &str,
    role: &AwsRole,
) -> Result<AwsCredentials, String> {
    // Read on every use, because the token is rotated.
    let token = std::fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    assume_with_token(chain, token.trim(), role).await
}

async fn assume_with_token(
    chain: &CredentialChain,
    token: &str,
    role: &AwsRole,
) -> Result<AwsCredentials, String> {
    let request = request(chain, "AssumeRoleWithWebIdentity", role, Some(("WebIdentityToken", token)))?;
    parse_credentials(&fetch_text(request, TIMEOUT, &chain.egress).await?)
}

pub(super) async fn assume_with_keys(
    chain: &CredentialChain,
    keys: &AwsKeys,
    role: &AwsRole,
) -> Result<AwsCredentials, String> {
    let external_id = role.external_id.as_deref().map(|id| ("ExternalId", id));
    let (mut head, body) = request(chain, "AssumeRole", role, external_id)?.into_parts();
    let body_hash = hex::encode(digest(&SHA256, &body));
    let hashed = HashedRequest { method: &head.method, uri: &head.uri, body_hash: &body_hash };
    let scope = Scope { region: &region(chain), service: "sts", at: clock::now() };
    add_signature(&hashed, keys, &scope, &mut head.headers)?;
    parse_credentials(&fetch_text(FetchRequest::from_parts(head, body), TIMEOUT, &chain.egress).await?)
}

/// Builds a request with the parameters that both actions have, and one more.
fn request(
    chain: &CredentialChain,
    action: &str,
    role: &AwsRole,
    own_parameter: Option<(&str, &str)>,
) -> Result<FetchRequest, String> {
    let session = role.session_name.clone().or_else(|| chain.variable("AWS_ROLE_SESSION_NAME"));
    let duration = role.duration_s.map(|seconds| seconds.to_string());
    let mut fields = vec![
        ("Action", action),
        ("Version", "2011-06-15"),
        ("RoleArn", &role.arn),
        ("RoleSessionName", session.as_deref().unwrap_or(DEFAULT_SESSION_NAME)),
    ];
    fields.extend(duration.as_deref().map(|seconds| ("DurationSeconds", seconds)));
    fields.extend(own_parameter);
    let mut request = form_request(&endpoint(chain), &fields)?;
    request.headers_mut().insert(header::ACCEPT, HeaderValue::from_static("application/xml"));
    Ok(request)
}

fn region(chain: &CredentialChain) -> String {
    chain.variable("AWS_REGION").unwrap_or_else(|| chain.region.clone())
}

fn endpoint(chain: &CredentialChain) -> String {
    let configured = chain.variable("AWS_ENDPOINT_URL_STS").or_else(|| chain.variable("AWS_ENDPOINT_URL"));
    let configured = configured.map(|url| format!("{}/", url.trim_end_matches('/')));
    configured.unwrap_or_else(|| {
        let is_fips =
            chain.variable("AWS_USE_FIPS_ENDPOINT").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        format!("{}/", tollgate_crds::providers::aws_origin("sts", &region(chain), is_fips))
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
