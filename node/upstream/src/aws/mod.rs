//! AWS authentication. Every request is signed with static or temporary keys.
//!
//! ```text
//! backend.aws ─▶ Signer { region, Keyring } ─ keys ─ sign ─▶ host, x-amz-date, x-amz-security-token, authorization
//! ```

mod credential_chain;
pub mod identity;
mod keyring;
mod metadata;
pub(crate) mod s3;
pub mod sigv4;
mod sts;

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header};
use jiff::Timestamp;
use ring::digest::{Context, SHA256};
use tollgate_api::edit::Segments;
use tollgate_crds::{Aws, AwsKeys, Sensitive};
use tollgate_runtime::compute::{Effort, Owner};

pub use keyring::Keyring;
use sigv4::{Scope, Signable};

/// The default service name in signatures.
const DEFAULT_SERVICE: &str = "bedrock";

const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// Signs one backend's requests.
pub struct Signer {
    region: String,
    service: String,
    keyring: Arc<Keyring>,
}

/// A request that is ready to be signed.
pub struct UnsignedRequest<'a> {
    /// The HTTP method.
    pub method: &'a Method,
    /// The request URI.
    pub uri: &'a Uri,
    /// The request body.
    pub body: &'a Segments,
    /// The signing time.
    pub at: Timestamp,
    /// Whose share of the compute threads is used to hash a large body.
    pub owner: Owner,
}

impl Signer {
    /// Creates a signer for the backend's region and service.
    pub fn new(aws: &Aws, keyring: Arc<Keyring>) -> Self {
        let service = aws.service.clone().unwrap_or_else(|| DEFAULT_SERVICE.to_owned());
        Self { region: aws.region.clone(), service, keyring }
    }

    /// Signs with `client_keys` if given, and otherwise with the gateway's keys. Replaces any earlier signature in
    /// `headers`. Returns the gateway's keys if they were used. The error message is for operators.
    pub async fn sign(
        &self,
        unsigned: &UnsignedRequest<'_>,
        client_keys: Option<&AwsKeys>,
        headers: &mut HeaderMap,
    ) -> Result<Option<Arc<AwsKeys>>, String> {
        if let Some(keys) = client_keys {
            self.sign_with(keys, unsigned, headers).await?;
            return Ok(None);
        }
        let keys = self.keyring.keys().await?;
        self.sign_with(&keys, unsigned, headers).await?;
        Ok(Some(keys))
    }

    /// Reports that an upstream rejected these keys, which triggers an early refresh.
    pub fn report_rejected(&self, keys: &Arc<AwsKeys>) {
        match &*self.keyring {
            Keyring::Static(_) => {}
            Keyring::Temporary(renewal) => renewal.report_rejected(keys),
        }
    }

    async fn sign_with(
        &self,
        keys: &AwsKeys,
        unsigned: &UnsignedRequest<'_>,
        headers: &mut HeaderMap,
    ) -> Result<(), String> {
        let work = || sign(unsigned, (keys, &self.region, &self.service), headers);
        unsigned.owner.run_sized(Effort::Skim, unsigned.body.len(), work).await
    }
}

fn sign(
    unsigned: &UnsignedRequest<'_>,
    (keys, region, service): (&AwsKeys, &str, &str),
    headers: &mut HeaderMap,
) -> Result<(), String> {
    let UnsignedRequest { method, uri, body, at, .. } = *unsigned;
    add_signature(
        &HashedRequest { method, uri, body_hash: &hash(body) },
        keys,
        &Scope { region, service, at },
        headers,
    )
}

/// The parts of a request that its signature covers.
struct HashedRequest<'a> {
    method: &'a Method,
    uri: &'a Uri,
    /// The body's SHA-256, in hexadecimal.
    body_hash: &'a str,
}

fn add_signature(
    request: &HashedRequest<'_>,
    keys: &AwsKeys,
    scope: &Scope<'_>,
    headers: &mut HeaderMap,
) -> Result<(), String> {
    let HashedRequest { method, uri, body_hash } = *request;
    let invalid_header = |_| "the AWS keys are not valid in an HTTP header".to_owned();
    let host = host(uri);
    headers.insert(header::HOST, HeaderValue::try_from(&host).map_err(|error| error.to_string())?);
    let date = sigv4::date(scope.at);
    headers.insert(DATE, HeaderValue::try_from(&date).map_err(|error| error.to_string())?);
    let mut signed = vec![("host", host.as_str()), ("x-amz-date", date.as_str())];
    // An earlier signature may have left the token of other keys.
    headers.remove(TOKEN);
    if let Some(token) = keys.session_token.as_ref().map(Sensitive::expose) {
        headers.insert(TOKEN, sensitive(token).map_err(invalid_header)?);
        signed.push(("x-amz-security-token", token));
    }
    let signable = Signable {
        method: method.as_str(),
        path: uri.path(),
        query: uri.query().unwrap_or_default(),
        headers: &signed,
        body_hash,
    };
    let authorization = sigv4::authorization(keys, scope, &signable);
    headers.insert(header::AUTHORIZATION, sensitive(&authorization).map_err(invalid_header)?);
    Ok(())
}

fn sensitive(text: &str) -> Result<HeaderValue, http::header::InvalidHeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes())?;
    value.set_sensitive(true);
    Ok(value)
}

/// The `Host` header value. Omits the scheme's default port.
fn host(uri: &Uri) -> String {
    let name = uri.host().unwrap_or_default();
    let default_port = if uri.scheme_str() == Some("https") { 443 } else { 80 };
    match uri.port_u16().filter(|port| *port != default_port) {
        Some(port) => format!("{name}:{port}"),
        None => name.to_owned(),
    }
}

fn hash(body: &Segments) -> String {
    let mut context = Context::new(&SHA256);
    for part in body.parts() {
        context.update(part);
    }
    hex::encode(context.finish())
}

#[cfg(test)]
#[path = "aws_test.rs"]
mod tests;
