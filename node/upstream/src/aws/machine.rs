//! AWS role credentials from the container credential endpoint (ECS, EKS) or the EC2 instance metadata service
//! (IMDSv2).

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Uri};
use http_body_util::Full;
use serde::Deserialize;
use tollgate_crds::{AwsKeys, Egress, Sensitive};

use super::sts::seconds;
use super::surroundings::{Found, Surroundings};
use crate::ask::ask;

/// These endpoints are local, so a slow response means that there is no endpoint.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The container credential agents of ECS and EKS.
const CONTAINER: &str = "http://169.254.170.2";
const CONTAINER_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];

/// The EC2 instance metadata service.
const MACHINE: &str = "http://169.254.169.254";

/// Lifetime of the IMDSv2 session token, which is used immediately.
const TOKEN_SECONDS: &str = "60";

/// The response format of both endpoints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    access_key_id: String,
    secret_access_key: String,
    token: Option<String>,
    expiration: Option<String>,
}

/// Fetches the container's credentials. Returns `None` if no container endpoint is configured.
pub(super) async fn of_the_container(around: &Surroundings) -> Option<Result<Found, String>> {
    let relative = around.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let url = match relative {
        Some(path) => format!("{CONTAINER}{path}"),
        None => around.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")?,
    };
    Some(ask_container(around, &url).await)
}

async fn ask_container(around: &Surroundings, url: &str) -> Result<Found, String> {
    let uri: Uri = url.parse().map_err(|error| format!("invalid credentials URL {url}: {error}"))?;
    // Never send the token unencrypted to a remote host.
    let host = uri.host().unwrap_or_default();
    if uri.scheme_str() != Some("https") && !is_loopback(host) && !CONTAINER_HOSTS.contains(&host) {
        return Err(format!("{url} must use https, loopback or a container agent address"));
    }
    let token = match around.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        // Read on every use, because the token is rotated.
        Some(file) => Some(std::fs::read_to_string(&file).map_err(|error| format!("{file}: {error}"))?),
        None => around.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    let headers: Vec<_> = token.iter().map(|token| ("authorization", token.trim())).collect();
    read(&question(Method::GET, url, &headers).await?)
}

/// An IMDSv2 session.
struct Metadata {
    /// The base URL, without a trailing slash.
    url: String,
    token: String,
}

impl Metadata {
    async fn open(around: &Surroundings) -> Result<Self, String> {
        if around.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|off| off.eq_ignore_ascii_case("true")) {
            return Err(NOWHERE.to_owned());
        }
        let endpoint = around.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
        let endpoint = endpoint.as_deref().unwrap_or(MACHINE).trim_end_matches('/');
        let seconds = [("x-aws-ec2-metadata-token-ttl-seconds", TOKEN_SECONDS)];
        let token = question(Method::PUT, &format!("{endpoint}/latest/api/token"), &seconds).await;
        let token = token.map_err(|error| format!("{NOWHERE} ({error})"))?;
        Ok(Self { url: format!("{endpoint}/latest/meta-data"), token: token.trim().to_owned() })
    }

    async fn read(&self, path: &str) -> Result<String, String> {
        let opened = [("x-aws-ec2-metadata-token", self.token.as_str())];
        question(Method::GET, &format!("{}/{path}", self.url), &opened).await
    }
}

/// Returns the region of this EC2 instance.
pub(super) async fn region(around: &Surroundings) -> Result<String, String> {
    let region = Metadata::open(around).await?.read("placement/region").await?;
    Ok(region.trim().to_owned())
}

/// Fetches the credentials of this EC2 instance's role.
pub(super) async fn of_the_machine(around: &Surroundings) -> Result<Found, String> {
    let metadata = Metadata::open(around).await?;
    let roles = "iam/security-credentials/";
    let role = metadata.read(roles).await?;
    let role = role.lines().next().unwrap_or_default().trim();
    if role.is_empty() {
        return Err(format!("{NOWHERE}: the instance has no IAM role"));
    }
    read(&metadata.read(&format!("{roles}{role}")).await?)
}

const NOWHERE: &str =
    "no AWS credentials in the environment, web identity, shared files, or container or instance metadata";

async fn question(method: Method, url: &str, headers: &[(&str, &str)]) -> Result<String, String> {
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::new(Bytes::new()));
    let request = request.map_err(|error| format!("cannot build a request for {url}: {error}"))?;
    Ok(ask(request, TIMEOUT, &Egress::Straight).await?)
}

fn read(json: &str) -> Result<Found, String> {
    // The error omits the response, which contains secrets.
    let answer: Answer =
        serde_json::from_str(json).map_err(|_| "the credential endpoint returned no keys".to_owned())?;
    Ok(Found {
        keys: AwsKeys {
            access_key_id: answer.access_key_id,
            secret_access_key: Sensitive::new(answer.secret_access_key),
            session_token: answer.token.map(Sensitive::new),
        },
        until_s: answer.expiration.as_deref().map(seconds).transpose()?,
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
