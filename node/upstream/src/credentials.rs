//! Decides which key an upstream receives: the backend's, or the client's if the policy has a credential override or
//! the backend has no credential. No other client credential is forwarded.
//!
//! A *credential override* is a backend policy that lets a client bring its own provider key in a configured header.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use tollgate_api::endpoint::Schema;
use tollgate_crds::{AwsKeys, Backend, CredentialKind, Sensitive};

/// Headers in which clients send credentials for the gateway or a provider.
static CREDENTIAL_HEADERS: [HeaderName; 6] = [
    header::AUTHORIZATION,
    header::PROXY_AUTHORIZATION,
    header::COOKIE,
    HeaderName::from_static("x-api-key"),
    HeaderName::from_static("api-key"),
    HeaderName::from_static("x-goog-api-key"),
];
/// Headers that select the account to bill. If forwarded with the gateway's key, they cause a rejection or bill the
/// wrong account.
static ACCOUNT_HEADERS: [HeaderName; 8] = [
    HeaderName::from_static("openai-organization"),
    HeaderName::from_static("openai-project"),
    HeaderName::from_static("anthropic-organization-id"),
    HeaderName::from_static("anthropic-workspace-id"),
    HeaderName::from_static("anthropic-user-profile-id"),
    HeaderName::from_static("x-goog-user-project"),
    HeaderName::from_static("x-goog-quota-user"),
    HeaderName::from_static("x-hf-bill-to"),
];
/// Credentials that some servers prefer to the one that the gateway sends: those of Azure API Management, LiteLLM,
/// Cloudflare's AI Gateway, Portkey, Helicone and Cloud Run.
static OTHER_KEY_HEADERS: [HeaderName; 7] = [
    HeaderName::from_static("ocp-apim-subscription-key"),
    HeaderName::from_static("x-litellm-api-key"),
    HeaderName::from_static("cf-aig-authorization"),
    HeaderName::from_static("x-portkey-api-key"),
    HeaderName::from_static("x-portkey-virtual-key"),
    HeaderName::from_static("helicone-auth"),
    HeaderName::from_static("x-serverless-authorization"),
];
/// The query parameters that carry a credential or select an account (Google's "System parameters", and Azure).
const ACCOUNT_PARAMETERS: [&str; 9] = [
    "key",
    "api-key",
    "api_key",
    "subscription-key",
    "access_token",
    "oauth_token",
    "bearer_token",
    "userProject",
    "quotaUser",
];
/// Control headers of the per-request credential override.
const OVERRIDE_PREFIX: &str = "x-aigw-";
/// Prefix of the AWS signature headers other than `authorization`. Bedrock's own headers start with `x-amzn-`.
const AWS_PREFIX: &str = "x-amz-";

/// Whether a request header carries or selects a credential. Such headers are never forwarded unchanged.
pub fn is_credential(name: &HeaderName) -> bool {
    let has_prefix = |prefix: &str| name.as_str().starts_with(prefix);
    CREDENTIAL_HEADERS.contains(name) || has_prefix(OVERRIDE_PREFIX) || has_prefix(AWS_PREFIX)
}

/// Whether a request header selects an account, or could displace the backend's key. Such a header is forwarded only
/// with the client's own key.
pub fn is_account_header(backend: &Backend, name: &HeaderName) -> bool {
    ACCOUNT_HEADERS.contains(name) || (OTHER_KEY_HEADERS.contains(name) && has_credential(backend))
}

/// Whether a request header carries a credential for another gateway or proxy.
pub fn is_other_key(name: &HeaderName) -> bool {
    OTHER_KEY_HEADERS.contains(name)
}

fn has_credential(backend: &Backend) -> bool {
    backend.credential.is_some()
        || backend.azure.is_some()
        || backend.google.is_some()
        || backend.openai.is_some()
}

/// Whether `backend` has no credential, and so gets the client's key. An AWS backend never does, because it needs a
/// signature.
pub fn takes_any_key(backend: &Backend) -> bool {
    let is_aws = backend.aws.is_some()
        || matches!(backend.schema, Schema::AwsBedrock | Schema::AwsAnthropic | Schema::AwsOpenAi);
    !has_credential(backend) && !is_aws && backend.credential_override.is_none()
}

/// Whether a header has an API key for a provider. An AWS signature is valid only for the gateway's address, and
/// Tollgate's own keys and tokens, valid or not, are known by their prefixes.
pub fn is_api_key(name: &HeaderName, value: &HeaderValue) -> bool {
    let is_for_gateway = |word: &[u8]| {
        [&b"AWS4-"[..], b"tollgate-", b"sk-tollgate-"].iter().any(|prefix| word.starts_with(prefix))
    };
    CREDENTIAL_HEADERS.contains(name)
        && ![header::COOKIE, header::PROXY_AUTHORIZATION].contains(name)
        && !value.as_bytes().split(u8::is_ascii_whitespace).any(is_for_gateway)
}

/// Whether a query parameter selects an account. Google takes any of its system parameters with a `$` in front.
pub fn is_account_parameter(name: &str) -> bool {
    name.starts_with('$') || ACCOUNT_PARAMETERS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether this header carries a client's key for `backend`. It must not reach other backends. AWS keys take several
/// headers, so for AWS the configured name is a prefix.
pub fn is_override_header(backend: &Backend, name: &HeaderName) -> bool {
    backend.credential_override.as_ref().is_some_and(|policy| match backend.aws {
        Some(_) => name.as_str().starts_with(policy.header.as_str()),
        None => policy.header == *name,
    })
}

/// Returns the key that the client sent for `backend`, if the policy allows an override.
pub fn client_key<'a>(backend: &Backend, client: &'a HeaderMap) -> Option<&'a str> {
    let policy = backend.credential_override.as_ref()?;
    let sent = client.get(&policy.header)?.to_str().ok()?;
    // The override header may be `Authorization`.
    let key = sent.strip_prefix("Bearer ").unwrap_or(sent).trim();
    if key.is_empty() { None } else { Some(key) }
}

/// Returns the AWS keys that the client sent for `backend`, if the policy allows an override. An incomplete pair is an
/// error.
pub fn client_aws_keys(backend: &Backend, client: &HeaderMap) -> Result<Option<AwsKeys>, NoCredential> {
    let (Some(_), Some(policy)) = (&backend.aws, &backend.credential_override) else {
        return Ok(None);
    };
    let name = |part: &str| HeaderName::try_from(format!("{}{part}", policy.header)).ok();
    let sent = |part: &str| {
        let value = client.get(name(part)?)?.to_str().ok()?.trim();
        if value.is_empty() { None } else { Some(value.to_owned()) }
    };
    let missing = match (sent("access-key-id"), sent("secret-access-key")) {
        (Some(access_key_id), Some(secret)) => {
            let secret_access_key = Sensitive::new(secret);
            let session_token = sent("session-token").map(Sensitive::new);
            return Ok(Some(AwsKeys { access_key_id, secret_access_key, session_token }));
        }
        // The client sent no keys, and the policy then allows the backend's own.
        (None, None) if policy.fall_back => return Ok(None),
        (None, _) => "access-key-id",
        (Some(_), None) => "secret-access-key",
    };
    Err(name(missing).map_or(NoCredential::InvalidKey, NoCredential::NotSent))
}

/// The reason no credential can be added to a request.
#[derive(Debug)]
pub enum NoCredential {
    /// The policy requires the client's own key, and this header is missing.
    NotSent(HeaderName),
    /// The key is not a valid header value.
    InvalidKey,
}

/// Adds the client's own key to `headers`, if it sent one and the policy allows it. Otherwise `set_key_header` adds the
/// backend's key when the request is sent.
pub fn inject(backend: &Backend, client: &HeaderMap, headers: &mut HeaderMap) -> Result<(), NoCredential> {
    let Some(policy) = &backend.credential_override else { return Ok(()) };
    headers.remove(&policy.header);
    match client_key(backend, client) {
        Some(key) => set_key_header(backend, key, headers),
        None if policy.fall_back => Ok(()),
        None => Err(NoCredential::NotSent(policy.header.clone())),
    }
}

/// Sets the header in which the backend's provider expects the key.
pub fn set_key_header(backend: &Backend, key: &str, headers: &mut HeaderMap) -> Result<(), NoCredential> {
    // A backend without its own credential receives the client's bearer token.
    let kind = backend.credential.as_ref().map_or(CredentialKind::ApiKey, |credential| credential.kind);
    let (name, text) = match kind {
        // Vertex AI takes an API key in its own header. With a Google account, the key is an OAuth token.
        CredentialKind::ApiKey if backend.google.is_none() && backend.schema == Schema::GcpVertexAi => {
            (HeaderName::from_static("x-goog-api-key"), key.to_owned())
        }
        CredentialKind::ApiKey => (header::AUTHORIZATION, ["Bearer ", key].concat()),
        CredentialKind::AzureApiKey => (HeaderName::from_static("api-key"), key.to_owned()),
        CredentialKind::AnthropicApiKey => (HeaderName::from_static("x-api-key"), key.to_owned()),
    };
    let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| NoCredential::InvalidKey)?;
    value.set_sensitive(true);
    headers.insert(name, value);
    Ok(())
}
