//! AWS role credentials from the container credential endpoint (ECS, EKS) or the EC2 instance metadata service
//! (IMDSv2).

use std::time::Duration;

use http::{Method, Uri};
use serde::Deserialize;
use tollgate_crds::{AwsKeys, Egress, Sensitive};

use super::credential_chain::{AwsCredentials, CredentialChain};
use super::sts::parse_expiration;
use crate::fetch::{build_request, fetch_text};

/// The timeout is short because these endpoints are local: a slow response means that there is no endpoint.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The container credential agents of ECS and EKS.
const CONTAINER_URL: &str = "http://169.254.170.2";
const CONTAINER_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];

/// The EC2 instance metadata service.
const IMDS_URL: &str = "http://169.254.169.254";

/// Lifetime of the IMDSv2 session token, which is used immediately.
const TOKEN_SECONDS: &str = "60";

/// The response format of both endpoints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialsResponse {
    access_key_id: String,
    secret_access_key: String,
    token: Option<String>,
    expiration: Option<String>,
}

/// Fetches the container's credentials. Returns `None` if no container endpoint is configured.
pub(super) async fn container_credentials(chain: &CredentialChain) -> Option<Result<AwsCredentials, String>> {
    let relative = chain.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match relative {
        Some(path) => format!("{CONTAINER_URL}{path}"),
        None => chain.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?,
    };
    Some(fetch_from_container(chain, &url).await)
}

async fn fetch_from_container(chain: &CredentialChain, url: &str) -> Result<AwsCredentials, String> {
    let uri: Uri = url.parse().map_err(|error| format!("invalid credentials URL {url}: {error}"))?;
    // Never send the token unencrypted to a remote host.
    let host = uri.host().unwrap_or_default();
    if uri.scheme_str() != Some("https") && !is_loopback(host) && !CONTAINER_HOSTS.contains(&host) {
        return Err(format!("{url} must use https, loopback or a container agent address"));
    }
    let token = match chain.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        // Read on every use, because the token is rotated.
        Some(file) => Some(std::fs::read_to_string(&file).map_err(|error| format!("{file}: {error}"))?),
        None => chain.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    let headers: Vec<_> = token.iter().map(|token| ("authorization", token.trim())).collect();
    parse_credentials(&fetch_local(Method::GET, url, &headers).await?)
}

/// An IMDSv2 session.
struct ImdsSession {
    /// The base URL, without a trailing slash.
    url: String,
    token: String,
}

impl ImdsSession {
    async fn open(chain: &CredentialChain) -> Result<Self, String> {
        if chain.is_instance_metadata_disabled() {
            return Err(NO_CREDENTIALS.to_owned());
        }
        let endpoint = chain.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
        let endpoint = endpoint.as_deref().unwrap_or(IMDS_URL).trim_end_matches('/');
        let seconds = [("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_SECONDS)];
        let token = fetch_local(Method::PUT, &format!("{endpoint}/latest/api/token"), &seconds).await;
        let token = token.map_err(|error| format!("{NO_CREDENTIALS} ({error})"))?;
        Ok(Self { url: format!("{endpoint}/latest/meta-data"), token: token.trim().to_owned() })
    }

    async fn read(&self, path: &str) -> Result<String, String> {
        let headers = [("x-aws-ec2-metadata-token", self.token.as_str())];
        fetch_local(Method::GET, &format!("{}/{path}", self.url), &headers).await
    }
}

/// Returns the region of this EC2 instance.
pub(super) async fn region(chain: &CredentialChain) -> Result<String, String> {
    let region = ImdsSession::open(chain).await?.read("placement/region").await?;
    Ok(region.trim().to_owned())
}

/// Fetches the credentials of this EC2 instance's role.
pub(super) async fn instance_credentials(chain: &CredentialChain) -> Result<AwsCredentials, String> {
    let metadata = ImdsSession::open(chain).await?;
    let roles = "iam/security-credentials/";
    let role = metadata.read(roles).await?;
    let role = role.lines().next().unwrap_or_default().trim();
    if role.is_empty() {
        return Err(format!("{NO_CREDENTIALS}: the instance has no IAM role"));
    }
    parse_credentials(&metadata.read(&format!("{roles}{role}")).await?)
}

const NO_CREDENTIALS: &str =
    "no AWS credentials in the environment, web identity, shared files, or container or instance metadata";

async fn fetch_local(method: Method, url: &str, headers: &[(&str, &str)]) -> Result<String, String> {
    let request = build_request(method, url, headers, String::new())?;
    Ok(fetch_text(request, TIMEOUT, &Egress::Direct).await?)
}

fn parse_credentials(json: &str) -> Result<AwsCredentials, String> {
    // The error omits the response, which contains secrets.
    let response: CredentialsResponse =
        serde_json::from_str(json).map_err(|_| "the credential endpoint returned no keys".to_owned())?;
    Ok(AwsCredentials {
        keys: AwsKeys {
            access_key_id: response.access_key_id,
            secret_access_key: Sensitive::new(response.secret_access_key),
            session_token: response.token.map(Sensitive::new),
        },
        expires_at_s: response.expiration.as_deref().map(parse_expiration).transpose()?,
    })
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_host_name_that_looks_like_a_loopback_address_is_remote() {
        let hosts = ["localhost", "127.0.0.2", "[::1]", "127.example", "127.0.0.1.example"];
        assert_eq!(hosts.map(super::is_loopback), [true, true, true, false, false]);
    }
}
