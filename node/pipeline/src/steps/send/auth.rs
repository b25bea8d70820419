//! Authenticates the gateway to a backend, and handles rejected credentials. A rejected gateway credential is not the
//! client's fault, and another key or backend may succeed.
//!
//! A backend can have several API keys. A key that is rejected or rate limited is *paused*: it is skipped for a while,
//! either for all models or under the name of one model or API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri};
use tollgate_api::edit::Segments;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_crds::{AwsKeys, Backend};
use tollgate_runtime::clock;
use tollgate_runtime::compute::Owner;
use tollgate_upstream::Upstream;
use tollgate_upstream::aws::{Signer, UnsignedRequest};
use tollgate_upstream::credentials::{self, NoCredential};
use tollgate_upstream::keys::{KeyAffinity, KeyGuard};
use tollgate_upstream::monitor::Observation;
use tollgate_upstream::tokens::Token;

use super::error::AttemptError;
use super::{Attempt, milliseconds, with_timeout};
use crate::call::headers::no_credential;
use crate::call::upstream_request::OutgoingRequest;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::steps::retry::Cause;

/// How long a key that is invalid or out of credit is skipped while other keys are available.
const REJECTED_KEY_PAUSE: Duration = Duration::from_secs(30);

/// Replaces a secret in an error body.
const REDACTED: &str = "REDACTED";

/// The target and credential of one upstream call.
pub(crate) struct UpstreamCall<'u> {
    pub(crate) upstream: &'u Upstream,
    pub(crate) observation: &'u Observation,
    pub(crate) credential: Credential,
}

/// The credential that is sent to the backend.
pub(crate) enum Credential {
    /// No credential, or one that the client supplied.
    ClientOrNone,
    Key(KeyGuard),
    Token(Token),
    Signature(Arc<AwsKeys>),
}

/// An otherwise complete request that needs the backend's credential.
pub(crate) struct CredentialRequest<'a> {
    pub(crate) backend: &'a Backend,
    /// The client's headers, which may have a credential of its own.
    pub(crate) client: &'a HeaderMap,
    pub(crate) method: &'a Method,
    pub(crate) uri: &'a Uri,
    /// `None` for a body that is still arriving, and so cannot be signed.
    pub(crate) body: Option<&'a Segments>,
    /// Which API key the request prefers or requires.
    pub(crate) affinity: KeyAffinity,
    /// Keys that are paused for this model are avoided.
    pub(crate) model: &'a str,
    /// How long to wait for an access token.
    pub(crate) timeout: Option<Duration>,
    /// Whose share of the compute threads is used to sign a large body.
    pub(crate) owner: Owner,
}

/// Why a request has no credential.
pub(crate) enum CredentialError {
    /// No access token arrived in time.
    TimedOut,
    Refused(Box<Refusal>),
}

/// The status that the backend sent, and the one that its error means. For example, Gemini reports an invalid key with
/// 400, which has the effective status 401.
#[derive(Clone, Copy)]
pub(crate) struct Statuses {
    pub(crate) status: StatusCode,
    pub(crate) effective_status: StatusCode,
}

/// The rest of an error response.
pub(crate) struct ErrorContent {
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl CredentialRequest<'_> {
    /// Signs the request, or adds a token or a key, unless the client has sent its own.
    pub(crate) async fn apply(
        &self,
        gateway: &Gateway,
        upstream: &Upstream,
        headers: &mut HeaderMap,
    ) -> Result<Credential, CredentialError> {
        let backend = self.backend;
        if let Some(signer) = &upstream.auth.signer {
            return Box::pin(self.sign(signer, headers)).await;
        }
        if credentials::client_key(backend, self.client).is_some() {
            return Ok(Credential::ClientOrNone);
        }
        if let Some(tokens) = &upstream.auth.tokens {
            let token = Box::pin(with_timeout(self.timeout, tokens.current()))
                .await
                .ok_or(CredentialError::TimedOut)?;
            let token = token.map_err(|reason| {
                tracing::warn!(backend = %backend.name, %reason, "cannot get an access token for the backend");
                self.unreachable("no valid access token is available")
            })?;
            return Ok(Credential::from_token(token, backend, headers));
        }
        let keys = upstream.auth.keys.as_ref();
        let key = keys.and_then(|keys| keys.choose_with(self.affinity, self.model, gateway.elapsed_ms()));
        Credential::from_key(key, backend, headers).map_err(|reason| self.missing(reason))
    }

    async fn sign(&self, signer: &Signer, headers: &mut HeaderMap) -> Result<Credential, CredentialError> {
        let body = self.body.ok_or_else(|| self.unreachable("uploads cannot be signed for AWS"))?;
        let client_keys =
            credentials::client_aws_keys(self.backend, self.client).map_err(|reason| self.missing(reason))?;
        let unsigned =
            UnsignedRequest { method: self.method, uri: self.uri, body, at: clock::now(), owner: self.owner };
        let keys = signer.sign(&unsigned, client_keys.as_ref(), headers).await.map_err(|error| {
            tracing::debug!(backend = %self.backend.name, %error, "cannot sign the request");
            self.unreachable("AWS request signing failed")
        })?;
        // The signer returns the keys only if it used the gateway's own.
        Ok(keys.map_or(Credential::ClientOrNone, Credential::Signature))
    }

    fn unreachable(&self, reason: &'static str) -> CredentialError {
        CredentialError::Refused(Box::new(Refusal::Unreachable {
            backend: self.backend.name.to_string(),
            reason,
        }))
    }

    fn missing(&self, reason: NoCredential) -> CredentialError {
        CredentialError::Refused(Box::new(no_credential(self.backend, reason)))
    }
}

impl Credential {
    /// Sets the headers for an access token.
    pub(crate) fn from_token(token: Token, backend: &Backend, headers: &mut HeaderMap) -> Self {
        token.set_headers(headers);
        // These headers select the OpenAI organization and project.
        for (name, value) in backend.openai.iter().flat_map(|account| &account.headers) {
            headers.insert(name, value.clone());
        }
        Self::Token(token)
    }

    /// Sets the header for an API key, if the backend has one.
    pub(crate) fn from_key(
        key: Option<KeyGuard>,
        backend: &Backend,
        headers: &mut HeaderMap,
    ) -> Result<Self, NoCredential> {
        let Some(key) = key else { return Ok(Self::ClientOrNone) };
        credentials::set_key_header(backend, key.expose(), headers)?;
        Ok(Self::Key(key))
    }

    pub(crate) fn is_gateway_owned(&self) -> bool {
        !matches!(self, Self::ClientOrNone)
    }

    /// Removes the secret from an error body. Some backends quote the key that they reject.
    pub(crate) fn redact(&self, body: Bytes) -> Bytes {
        let secret = match self {
            Self::Key(key) => key.expose(),
            Self::Token(token) => token.expose(),
            Self::ClientOrNone | Self::Signature(_) => return body,
        };
        match std::str::from_utf8(&body) {
            Ok(text) if !secret.is_empty() => redact(text, secret).into(),
            Ok(_) | Err(_) => body,
        }
    }

    pub(crate) fn key(&self) -> Option<&KeyGuard> {
        if let Self::Key(key) = self { Some(key) } else { None }
    }

    pub(crate) fn into_key(self) -> Option<KeyGuard> {
        if let Self::Key(key) = self { Some(key) } else { None }
    }
}

/// Replaces the secret with `REDACTED`.
///
/// The transport has already replaced all but short secrets with a mask of the same length, such as `REDACTED****` for
/// 12 characters. Those masks are shortened too, so that they do not reveal the length.
fn redact(text: &str, secret: &str) -> String {
    let padded_mask = format!("{REDACTED:*<width$}", width = secret.len());
    text.replace(secret, REDACTED).replace(&padded_mask, REDACTED)
}

/// Pauses a key for one API that has rejected it, such as token counting or Realtime. The key may still work for model
/// calls.
pub(crate) fn pause_for_api(key: &KeyGuard, api: &str, now_ms: u64) {
    key.record_rate_limit(api, now_ms, milliseconds(REJECTED_KEY_PAUSE));
}

impl Attempt<'_> {
    /// Adds the backend's credential to the request.
    pub(crate) async fn authenticate(
        &self,
        upstream: &Upstream,
        observation: &Observation,
        uri: &Uri,
        outgoing: &mut OutgoingRequest<'_>,
    ) -> Result<Credential, AttemptError> {
        let request = CredentialRequest {
            backend: &self.candidate().backend,
            client: &self.call.headers,
            method: &Method::POST,
            uri,
            body: Some(&outgoing.body),
            affinity: self.plan.affinity.key(self.index),
            model: self.health_name(),
            // Only a backend with access tokens may have to wait for its credential.
            timeout: upstream.auth.tokens.as_ref().and_then(|_| self.read_timeout()),
            owner: self.call.memory.owner(),
        };
        request.apply(self.gateway, upstream, &mut outgoing.headers).await.map_err(|error| match error {
            CredentialError::TimedOut => self.timed_out(observation),
            CredentialError::Refused(refusal) => AttemptError::new(*refusal, Cause::Backend),
        })
    }

    /// Converts an error response into the client's error. A 401 for a gateway credential is not passed through,
    /// because the client would conclude that its own key is invalid.
    pub(crate) fn client_refusal(
        &self,
        call: &UpstreamCall<'_>,
        Statuses { status, effective_status }: Statuses,
        ErrorContent { headers, body }: ErrorContent,
    ) -> Refusal {
        if effective_status == StatusCode::UNAUTHORIZED && call.credential.is_gateway_owned() {
            return Refusal::CredentialRejected { backend: self.backend_name() };
        }
        Refusal::Upstream { status, headers: Box::new(headers), body }
    }

    /// Like `client_refusal`, for an error inside a 200 response.
    pub(crate) fn event_refusal(&self, key: Option<&KeyGuard>, error: &ApiError) -> Refusal {
        if key.is_some() && error.kind == ErrorKind::Authentication {
            return Refusal::CredentialRejected { backend: self.backend_name() };
        }
        let mut error = error.clone().for_dialect(self.endpoint.dialect());
        if let Some(secret) = key.map(KeyGuard::expose).filter(|secret| !secret.is_empty()) {
            error.message = redact(&error.message, secret);
        }
        Refusal::EarlyStreamError(Box::new(error))
    }

    /// If `status` means that the gateway's credential was rejected, pauses or invalidates it and returns the cause.
    /// That is `Key` if the backend has another usable key, and `Backend` otherwise.
    pub(crate) fn record_rejection(
        &self,
        call: &UpstreamCall<'_>,
        status: StatusCode,
        retry_after: Option<Duration>,
    ) -> Option<Cause> {
        let is_unauthorized = status == StatusCode::UNAUTHORIZED;
        let is_rejected = is_unauthorized || status == StatusCode::PAYMENT_REQUIRED;
        match &call.credential {
            Credential::Key(key) => {
                if !is_rejected {
                    return None;
                }
                let keys = call.upstream.auth.keys.as_ref()?;
                let backend = self.backend_name();
                let number = key.number();
                tracing::warn!(%backend, key = number, %status, "the backend rejected an API key");
                let now_ms = self.gateway.elapsed_ms();
                // A key may lack only the permission to count tokens, so it stays in use for model calls.
                if self.endpoint.only_counts() {
                    pause_for_api(key, self.health_name(), now_ms);
                } else {
                    key.record_rejection(now_ms, milliseconds(retry_after.unwrap_or(REJECTED_KEY_PAUSE)));
                }
                Some(if keys.all_paused(self.health_name(), now_ms) { Cause::Backend } else { Cause::Key })
            }
            Credential::Token(token) if is_unauthorized => {
                if let Some(tokens) = &call.upstream.auth.tokens {
                    tokens.report_rejected(token);
                }
                Some(Cause::Backend)
            }
            Credential::Signature(keys) if is_unauthorized || status == StatusCode::FORBIDDEN => {
                if let Some(signer) = &call.upstream.auth.signer {
                    signer.report_rejected(keys);
                }
                Some(Cause::Backend)
            }
            Credential::Token(_) | Credential::Signature(_) | Credential::ClientOrNone => None,
        }
    }
}
