//! AWS Signature Version 4, as described in "Create a signed AWS API request". The caller supplies the time.
//!
//! ```text
//! request ─ canonical ─ SHA-256 ─┐
//! time, region, service ─────────┴─▶ text to sign ─┐
//! secret ─▶ day ─▶ region ─▶ service ─▶ key ───────┴─ HMAC ─▶ Authorization
//! ```

use std::fmt::Write;

use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use ring::hmac::{self, HMAC_SHA256};
use tollgate_crds::AwsKeys;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The characters to escape in a path. Every service except S3 requires the path to be encoded twice.
const PATH_ESCAPES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// The credential scope of a signature.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The AWS region.
    pub region: &'a str,
    /// The service's signing name.
    pub service: &'a str,
    /// The signing time.
    pub at: Timestamp,
}

/// The parts of a request that are signed.
#[derive(Clone, Copy, Debug)]
pub struct Signable<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The path as sent, without the query.
    pub path: &'a str,
    /// The query as sent, or an empty string.
    pub query: &'a str,
    /// Names must be lowercase and must include `host` and `x-amz-date`.
    pub headers: &'a [(&'a str, &'a str)],
    /// The body's SHA-256, in hexadecimal.
    pub body_hash: &'a str,
}

/// Formats the value of the `x-amz-date` header.
pub fn date(at: Timestamp) -> String {
    at.strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Computes the value of the `authorization` header.
pub fn authorization(keys: &AwsKeys, scope: &Scope<'_>, signable: &Signable<'_>) -> String {
    let date = date(scope.at);
    let day = &date[.."YYYYMMDD".len()];
    let credential_scope = format!("{day}/{}/{}/aws4_request", scope.region, scope.service);
    let (canonical, signed) = canonical(signable);
    let hash = hex::encode(digest(&SHA256, canonical.as_bytes()));
    let string_to_sign = format!("{ALGORITHM}\n{date}\n{credential_scope}\n{hash}");

    let secret = format!("AWS4{}", keys.secret_access_key.expose());
    let steps = [day, scope.region, scope.service, "aws4_request"];
    let key = steps.iter().fold(secret.into_bytes(), |key, step| mac(&key, step.as_bytes()));
    let signature = hex::encode(mac(&key, string_to_sign.as_bytes()));
    let id = &keys.access_key_id;
    format!("{ALGORITHM} Credential={id}/{credential_scope}, SignedHeaders={signed}, Signature={signature}")
}

/// Encodes bytes as lowercase hexadecimal, as signatures require.
pub fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

/// Returns the canonical request and the list of signed header names.
fn canonical(signable: &Signable<'_>) -> (String, String) {
    let Signable { method, path, query, headers, body_hash } = *signable;
    let path = if path.is_empty() { "/" } else { path };
    let path = utf8_percent_encode(path, PATH_ESCAPES);
    let mut query: Vec<(&str, &str)> = query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .collect();
    query.sort_unstable();
    let query: Vec<String> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mut headers = headers.to_vec();
    headers.sort_unstable_by_key(|(name, _)| *name);
    let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
    let signed = names.join(";");
    let mut lines = String::new();
    for (name, value) in headers {
        let value: Vec<&str> = value.split_ascii_whitespace().collect();
        writeln!(lines, "{name}:{}", value.join(" ")).expect("writing to a String cannot fail");
    }
    let query = query.join("&");
    (format!("{method}\n{path}\n{query}\n{lines}\n{signed}\n{body_hash}"), signed)
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(HMAC_SHA256, key), text).as_ref().to_vec()
}

#[cfg(test)]
#[path = "sigv4_test.rs"]
mod tests;
