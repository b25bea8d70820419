//! Verifies AWS Signature Version 4 on Bedrock requests.

use http::{HeaderName, StatusCode};
use jiff::{SignedDuration, Timestamp};
use ring::digest::{SHA256, digest};
use tollgate_crds::{AwsKeys, Sensitive};
use tollgate_runtime::clock;
use tollgate_upstream::aws::sigv4::{self, Scope, Signable};

use super::error::ApiError;
use super::stats::RecordedRequest;

/// The maximum difference between the signing time and the current time.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(15);

/// An AWS access key, parsed from `ID:SECRET`.
#[derive(Clone, Debug)]
pub(crate) struct AwsKey(AwsKeys);

impl std::str::FromStr for AwsKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let (id, secret) = text
            .split_once(':')
            .filter(|(id, secret)| !id.is_empty() && !secret.is_empty())
            .ok_or("expected ID:SECRET (an access key id and its secret)")?;
        let secret_access_key = Sensitive::new(secret);
        Ok(Self(AwsKeys { access_key_id: id.to_owned(), secret_access_key, session_token: None }))
    }
}

impl AwsKey {
    /// Rejects a request that is not signed with this key or whose signature has expired.
    pub(crate) fn check(&self, request: &RecordedRequest) -> Result<(), ApiError> {
        let header = |name: &str| {
            let name = HeaderName::try_from(name).ok()?;
            request.headers.get(name)?.to_str().ok()
        };
        let sent = header("authorization").ok_or_else(|| forbidden("missing Authorization header"))?;
        let at = header("x-amz-date")
            .and_then(read_date)
            .ok_or_else(|| forbidden("missing or invalid x-amz-date header"))?;
        if clock::now().duration_since(at).abs() > MAX_CLOCK_SKEW {
            return Err(forbidden("Signature expired"));
        }
        let (credential, names) = parse_authorization(sent)
            .ok_or_else(|| forbidden("the Authorization header is not in AWS4-HMAC-SHA256 format"))?;
        let [_id, _day, region, service, "aws4_request"] = credential[..] else {
            return Err(forbidden("Credential should be scoped to a valid region"));
        };
        let mut headers = Vec::new();
        for name in &names {
            headers.push((*name, header(name).ok_or_else(|| forbidden("a signed header is missing"))?));
        }
        let has = |name: &str| names.contains(&name);
        if !has("host") || !has("x-amz-date") {
            return Err(forbidden("host and x-amz-date must be signed"));
        }
        let body_hash = sigv4::hex(digest(&SHA256, &request.body).as_ref());
        let signable = Signable {
            method: request.method.as_str(),
            path: request.uri.path(),
            query: request.uri.query().unwrap_or_default(),
            headers: &headers,
            body_hash: &body_hash,
        };
        if sigv4::authorization(&self.0, &Scope { region, service, at }, &signable) == sent {
            Ok(())
        } else {
            Err(forbidden("The request signature we calculated does not match the signature you provided"))
        }
    }
}

/// Returns the components of `Credential` and the names in `SignedHeaders`.
fn parse_authorization(authorization: &str) -> Option<(Vec<&str>, Vec<&str>)> {
    let rest = authorization.strip_prefix("AWS4-HMAC-SHA256 ")?;
    let field = |name: &str| rest.split(", ").find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    let credential = field("Credential")?.split('/').collect();
    let signed_headers = field("SignedHeaders")?.split(';').collect();
    Some((credential, signed_headers))
}

fn read_date(text: &str) -> Option<Timestamp> {
    let civil = jiff::civil::DateTime::strptime("%Y%m%dT%H%M%SZ", text).ok()?;
    let utc = civil.to_zoned_datetime(jiff::tz::TimeZone::UTC).ok()?;
    Some(utc.timestamp())
}

fn forbidden(message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, message)
}
