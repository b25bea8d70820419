//! Proves an AWS identity to a third party with a signed `GetCallerIdentity` request, which the recipient sends to AWS.
//! Google accepts it as a subject token (AIP-4117, "Determining the subject token in AWS").

use http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use serde_json::json;
use tollgate_crds::Egress;
use tollgate_runtime::clock;

use super::credential_chain::CredentialChain;
use super::sigv4::{self, Scope, Signable};
use super::{host, metadata};

/// The placeholder for the region in a URL.
const REGION_PLACEHOLDER: &str = "{region}";

/// Returns a serialized request for `url`, signed with this node's AWS credentials and bound to `audience`.
pub async fn subject_token(url: &str, audience: &str, egress: &Egress) -> Result<String, String> {
    // The region is not known yet. This chain is used only to find it.
    let chain = CredentialChain::from_env("", egress.clone());
    let configured = ["AWS_REGION", "AWS_DEFAULT_REGION"].iter().find_map(|name| chain.variable(name));
    let region = match configured {
        Some(region) => region,
        None => metadata::region(&chain).await?,
    };
    let keys = CredentialChain::from_env(&region, egress.clone()).resolve().await?.keys;

    let url = url.replace(REGION_PLACEHOLDER, &region);
    let at = clock::now();
    let uri: Uri = url.parse().map_err(|error| format!("invalid URL {url}: {error}"))?;
    let host = host(&uri);
    let date = sigv4::date(at);
    let mut headers = vec![("host", host.as_str()), ("x-amz-date", &date)];
    headers.extend(keys.session_token.as_ref().map(|token| ("x-amz-security-token", token.expose())));
    headers.push(("x-goog-cloud-target-resource", audience));
    let signable = Signable {
        method: "POST",
        path: uri.path(),
        query: uri.query().unwrap_or_default(),
        headers: &headers,
        body_hash: &hex::encode(digest(&SHA256, b"")),
    };
    let authorization =
        sigv4::authorization(&keys, &Scope { region: &region, service: "sts", at }, &signable);
    headers.push(("authorization", &authorization));

    let headers: Vec<_> = headers.iter().map(|(key, value)| json!({"key": key, "value": value})).collect();
    let request = json!({"url": url, "method": "POST", "headers": headers}).to_string();
    Ok(utf8_percent_encode(&request, NON_ALPHANUMERIC).to_string())
}
