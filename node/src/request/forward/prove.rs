//! Authenticates the gateway to a backend, and handles rejected credentials. A rejected gateway credential is not the
//! client's fault, and another key or backend may succeed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri};
use tollgate_crds::AwsKeys;
use tollgate_runtime::clock;
use tollgate_upstream::aws::{Signer, Unsigned};
use tollgate_upstream::credentials;
use tollgate_upstream::keys::InUse;
use tollgate_upstream::tokens::{Token, Tokens};
use tollgate_upstream::{Endpoint, Upstream};

use super::{Again, Attempt, Failed, milliseconds, within};
use crate::request::refusal::Refusal;
use crate::request::translate::Outgoing;

/// How long a key that is invalid or out of credit is skipped while other keys are available.
const DENIED_PAUSE: Duration = Duration::from_secs(30);

/// Replaces a secret in an error body.
const REDACTED: &str = "REDACTED";

/// The target and credential of one upstream call.
pub(super) struct Call<'u> {
    pub(super) upstream: &'u Upstream,
    pub(super) endpoint: &'u Endpoint,
    pub(super) proof: Proof,
}

/// The credential that is sent to the backend.
pub(super) enum Proof {
    /// No credential, or one that the client supplied.
    NotOurs,
    Key(InUse),
    Token(Token),
    Signature(Arc<AwsKeys>),
}

impl Proof {
    fn is_ours(&self) -> bool {
        !matches!(self, Self::NotOurs)
    }

    /// Removes the secret from an error body. Some backends quote the key that they reject.
    pub(super) fn hidden_in(&self, body: Bytes) -> Bytes {
        let secret = match self {
            Self::Key(key) => key.expose(),
            Self::Token(token) => token.expose(),
            Self::NotOurs | Self::Signature(_) => return body,
        };
        match std::str::from_utf8(&body) {
            Ok(text) if !secret.is_empty() && text.contains(secret) => text.replace(secret, REDACTED).into(),
            Ok(_) | Err(_) => body,
        }
    }

    pub(super) fn key(&self) -> Option<&InUse> {
        if let Self::Key(key) = self { Some(key) } else { None }
    }

    pub(super) fn into_key(self) -> Option<InUse> {
        match self {
            Self::Key(key) => Some(key),
            Self::NotOurs | Self::Token(_) | Self::Signature(_) => None,
        }
    }
}

impl Attempt<'_> {
    /// Adds the backend's credential to the request. The request must be otherwise complete, because it may be signed.
    pub(super) async fn prove(
        &self,
        (upstream, endpoint): (&Upstream, &Endpoint),
        uri: &Uri,
        outgoing: &mut Outgoing<'_>,
    ) -> Result<Proof, Failed> {
        if let Some(signer) = &upstream.proof.signer {
            return self.sign(signer, uri, outgoing).await;
        }
        let backend = &self.candidate().backend;
        if credentials::own_key(backend, &self.accepted.headers).is_some() {
            return Ok(Proof::NotOurs);
        }
        if let Some(tokens) = &upstream.proof.tokens {
            let token = self.token(tokens, endpoint).await?;
            token.show(&mut outgoing.headers);
            return Ok(Proof::Token(token));
        }
        let now_ms = self.gateway.elapsed_ms();
        let Some(key) = upstream.proof.keys.as_ref().and_then(|keys| keys.choose(self.model, now_ms)) else {
            return Ok(Proof::NotOurs);
        };
        credentials::show(backend, key.expose(), &mut outgoing.headers)
            .map_err(|_| self.unreachable("its API key is not a valid header value"))?;
        Ok(Proof::Key(key))
    }

    /// Returns the current access token for the backend.
    async fn token(&self, tokens: &Tokens, endpoint: &Endpoint) -> Result<Token, Failed> {
        let token = within(self.limit(), tokens.current()).await.ok_or_else(|| self.timed_out(endpoint))?;
        token.map_err(|reason| {
            let backend = self.backend();
            tracing::warn!(%backend, %reason, "cannot get an access token for the backend");
            let refusal = Refusal::Unreachable { backend, reason: "no valid access token is available" };
            Failed::with(refusal, Again::Elsewhere)
        })
    }

    async fn sign(&self, signer: &Signer, uri: &Uri, outgoing: &mut Outgoing<'_>) -> Result<Proof, Failed> {
        let Outgoing { headers, body, own_keys, .. } = outgoing;
        let unsigned = Unsigned { method: &Method::POST, uri, body, at: clock::now() };
        let keys = signer.sign(&unsigned, *own_keys, headers).await.map_err(|error| {
            tracing::debug!(backend = %self.candidate().backend.name, %error, "cannot sign the request");
            let reason = "AWS request signing failed";
            let refusal = Refusal::Unreachable { backend: self.backend(), reason };
            Failed::with(refusal, Again::Elsewhere)
        })?;
        Ok(keys.map_or(Proof::NotOurs, Proof::Signature))
    }

    /// Converts an error response into the client's error. A 401 for a gateway credential is not passed through,
    /// because the client would conclude that its own key is invalid.
    pub(super) fn told(
        &self,
        call: &Call<'_>,
        (status, meant): (StatusCode, StatusCode),
        (headers, body): (HeaderMap, Bytes),
    ) -> Refusal {
        if meant == StatusCode::UNAUTHORIZED && call.proof.is_ours() {
            return Refusal::NotTaken { backend: self.backend() };
        }
        Refusal::Upstream { status, headers: Box::new(headers), body }
    }

    /// If `status` means that the credential was rejected, records that and returns the retry decision.
    pub(super) fn turned_away(
        &self,
        call: &Call<'_>,
        status: StatusCode,
        pause: Option<Duration>,
    ) -> Option<Again> {
        let is_unknown = status == StatusCode::UNAUTHORIZED;
        let is_denied = is_unknown || status == StatusCode::PAYMENT_REQUIRED;
        match &call.proof {
            Proof::Key(key) => {
                let keys = call.upstream.proof.keys.as_ref().filter(|_| is_denied)?;
                let (backend, number) = (self.backend(), key.number());
                tracing::warn!(%backend, key = number, %status, "the backend rejected an API key");
                let now_ms = self.gateway.elapsed_ms();
                key.turned_away(now_ms, milliseconds(pause.unwrap_or(DENIED_PAUSE)));
                Some(if keys.all_rest(self.model, now_ms) { Again::Elsewhere } else { Again::WithAnotherKey })
            }
            Proof::Token(token) => is_unknown.then(|| {
                call.upstream.proof.tokens.iter().for_each(|tokens| tokens.doubt(token));
                Again::Elsewhere
            }),
            Proof::Signature(keys) => (is_unknown || status == StatusCode::FORBIDDEN).then(|| {
                call.upstream.proof.signer.iter().for_each(|signer| signer.doubt(keys));
                Again::Elsewhere
            }),
            Proof::NotOurs => None,
        }
    }
}
