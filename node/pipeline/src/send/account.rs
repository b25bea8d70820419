//! Calls one provider account about its stored objects. There is no failover, because no other account has them, and no
//! retry, because a repeated creation would leave a duplicate.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Limited};
use tollgate_api::edit::Segments;
use tollgate_api::endpoint::Schema;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Backend, Candidate, Endpoint, Rule};
use tollgate_runtime::clock;
use tollgate_upstream::aws::UnsignedRequest;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::keys::KeyAffinity;
use tollgate_upstream::{Upstream, credentials};

use super::auth::{self, Credential};
use super::transport::{self, SendError};
use super::{MAX_COLLECTED_BYTES, with_timeout};
use crate::call::response::PermitBody;
use crate::gateway::Gateway;
use crate::headers::{self, hop};
use crate::objects::api;
use crate::refusal::Refusal;

/// The max time for the response headers, and for a body that is read whole.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);
const MAX_BATCH_BYTES: usize = 256 * 1024 * 1024;
/// The reason for a batch that can never be read.
pub(crate) const OVERSIZED_BATCH: &str = "the batch with its results is larger than 256 MiB or --body-memory";
/// The max time for an upload.
const UPLOAD_TIMEOUT: Duration = Duration::from_hours(1);

/// A backend of a rule, and one of its keys.
#[derive(Clone)]
pub(crate) struct AccountClient {
    pub gateway: Arc<Gateway>,
    pub config: Arc<ActiveConfig>,
    pub rule: Arc<Rule>,
    pub candidate: usize,
    pub key: u32,
    /// The headers of the client's request.
    pub headers: HeaderMap,
}

/// A request to one of the account's endpoints.
pub(crate) struct AccountRequest<'a> {
    pub method: Method,
    /// The path after the version prefix.
    pub segments: &'a [&'a str],
    pub query: &'a [(String, String)],
    pub payload: Payload,
}

/// A request body.
pub(crate) enum Payload {
    /// JSON, or nothing.
    Json(Bytes),
    /// The client's form or file, and its length if that is known.
    Form(UpstreamBody, Option<u64>),
}

impl AccountClient {
    pub(crate) fn candidate(&self) -> &Candidate {
        &self.rule.candidates[self.candidate]
    }

    /// Whether the account is an Azure resource, whose `/openai/v1` API a backend can also call with OpenAI's schema.
    pub(crate) fn is_azure(&self) -> bool {
        let Backend { schema, endpoints, .. } = &*self.candidate().backend;
        let is_azure = |endpoint: &Endpoint| matches!(endpoint, Endpoint::Host { host, .. } if host.ends_with(".azure.com"));
        *schema == Schema::AzureOpenAi || endpoints.iter().any(is_azure)
    }

    /// Whether the account is the client's own, so that no other node could call it.
    pub(crate) fn has_client_credentials(&self) -> bool {
        let backend = &self.candidate().backend;
        credentials::client_key(backend, &self.headers).is_some()
            || matches!(credentials::client_aws_keys(backend, &self.headers), Ok(Some(_)))
    }

    /// Reads a JSON document.
    pub(crate) async fn get(&self, segments: &[&str], query: &[(String, String)]) -> Result<Bytes, Refusal> {
        let request =
            AccountRequest { method: Method::GET, segments, query, payload: Payload::Json(Bytes::new()) };
        self.collect(self.send(request).await?.into_body()).await
    }

    /// Returns when the headers of a success response have arrived.
    pub(crate) async fn send(&self, request: AccountRequest<'_>) -> Result<Response<PermitBody>, Refusal> {
        let AccountRequest { method, segments, query, payload } = request;
        let (candidate, backend) = (self.candidate(), &self.candidate().backend);
        let api = api(backend);
        let path = api.path(segments, query).map_err(Refusal::Untranslatable)?;
        let upstream = self
            .config
            .upstream(candidate)
            .ok_or_else(|| self.unreachable("its configuration is invalid"))?;
        let endpoint = upstream.sticky_endpoint(None, self.gateway.elapsed_ms());
        let endpoint = endpoint.ok_or_else(|| self.unreachable("it has no address"))?;
        let uri = endpoint.uri(&path).map_err(|_| self.unreachable("its URI is invalid"))?;
        let mut headers = headers::untranslated_headers(
            &self.headers,
            (&self.rule, candidate),
            api.headers(&self.headers),
        )?;
        let (body, signed, timeout) = match payload {
            Payload::Json(body) => (Segments::from(body.clone()).into(), Some(body.into()), TIMEOUT),
            Payload::Form(body, length) => {
                headers.extend(
                    self.headers
                        .get(header::CONTENT_TYPE)
                        .map(|form| (header::CONTENT_TYPE, form.clone()))
                        .into_iter()
                        .collect::<HeaderMap>(),
                );
                headers.extend(length.map(|length| (header::CONTENT_LENGTH, HeaderValue::from(length))));
                (body, None, UPLOAD_TIMEOUT)
            }
        };
        let credential = self.authenticate(upstream, (&method, &uri, signed), &mut headers).await?;
        let mut request = Request::new(body);
        (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (method, uri, headers);
        // A failure may be the client's, so it does not count against the circuit breaker.
        let response = with_timeout(Some(timeout), transport::start(endpoint, request)).await;
        let response =
            response.ok_or(SendError::Timeout(timeout)).and_then(|sent| sent.map_err(SendError::Connection));
        let response = response.map_err(|error| error.into_refusal(backend.name.to_string()))?;
        self.check_status(response, &credential).await
    }

    /// Reads a whole response body.
    pub(crate) async fn collect(&self, body: PermitBody) -> Result<Bytes, Refusal> {
        let collected = with_timeout(Some(TIMEOUT), Limited::new(body, MAX_COLLECTED_BYTES).collect()).await;
        let collected =
            collected.and_then(Result::ok).ok_or_else(|| self.invalid("incomplete or oversized body"))?;
        Ok(collected.to_bytes())
    }

    /// Reads a batch. Gemini's contains all its results, so it may be large, and it counts toward the body memory.
    pub(crate) async fn collect_batch(&self, mut body: PermitBody) -> Result<Bytes, Refusal> {
        let memory = &self.gateway.limits.body_memory;
        let (mut permit, mut batch, limit) =
            (memory.empty_permit(), Vec::new(), MAX_BATCH_BYTES.min(memory.limit()));
        let incomplete = || self.invalid("incomplete body");
        while let Some(frame) = with_timeout(Some(TIMEOUT), body.frame()).await.ok_or_else(incomplete)? {
            let chunk = frame.map_err(|_| incomplete())?.into_data().unwrap_or_default();
            if batch.len() + chunk.len() > limit {
                return Err(self.invalid(OVERSIZED_BATCH));
            }
            permit.grow(chunk.len()).map_err(|_| Refusal::BodyMemoryFull { limit: memory.limit() })?;
            batch.extend_from_slice(&chunk);
        }
        Ok(batch.into())
    }

    pub(crate) fn invalid(&self, reason: &str) -> Refusal {
        Refusal::InvalidResponse {
            backend: self.candidate().backend.name.to_string(),
            reason: reason.to_owned(),
        }
    }

    async fn check_status(
        &self,
        response: Response<PermitBody>,
        credential: &Credential,
    ) -> Result<Response<PermitBody>, Refusal> {
        let status = response.status();
        if response.headers().contains_key(header::CONTENT_ENCODING) {
            Err(self.invalid("unexpected Content-Encoding"))
        } else if status.is_success() {
            Ok(response)
        } else if status == StatusCode::UNAUTHORIZED && credential.is_gateway_owned() {
            credential.key().inspect(|key| auth::pause_rejected(key, self.gateway.elapsed_ms()));
            Err(Refusal::CredentialRejected { backend: self.candidate().backend.name.to_string() })
        } else if status.is_client_error() || status.is_server_error() {
            let headers = Box::new(hop::error_headers(response.headers()));
            let body = credential.redact(self.collect(response.into_body()).await?);
            Err(Refusal::Upstream { status, headers, body })
        } else {
            Err(self.invalid(&format!("status {status}; redirects are not followed")))
        }
    }

    pub(crate) async fn authenticate(
        &self,
        upstream: &Upstream,
        (method, uri, body): (&Method, &Uri, Option<Segments>),
        headers: &mut HeaderMap,
    ) -> Result<Credential, Refusal> {
        let backend = &self.candidate().backend;
        if let Some(signer) = &upstream.auth.signer {
            let body = &body.ok_or_else(|| self.unreachable("uploads cannot be signed for AWS"))?;
            let client_keys = credentials::client_aws_keys(backend, &self.headers);
            let client_keys = client_keys.map_err(|reason| headers::no_credential(backend, reason))?;
            let unsigned = UnsignedRequest { method, uri, body, at: clock::now() };
            let keys = signer.sign(&unsigned, client_keys.as_ref(), headers).await;
            let keys = keys.map_err(|_| self.unreachable("no valid AWS credentials are available"))?;
            return Ok(keys.map_or(Credential::ClientOrNone, Credential::Signature));
        } else if credentials::client_key(backend, &self.headers).is_some() {
            return Ok(Credential::ClientOrNone);
        } else if let Some(tokens) = &upstream.auth.tokens {
            let token = with_timeout(Some(TIMEOUT), tokens.current()).await.and_then(Result::ok);
            let token = token.ok_or_else(|| self.unreachable("no valid access token is available"))?;
            return Ok(Credential::from_token(token, backend, headers));
        }
        let (keys, now_ms) = (upstream.auth.keys.as_ref(), self.gateway.elapsed_ms());
        let key = keys.and_then(|keys| keys.choose_with(KeyAffinity::Required(self.key), "", now_ms));
        Credential::from_key(key, backend, headers).map_err(|reason| headers::no_credential(backend, reason))
    }

    pub(crate) fn unreachable(&self, reason: &'static str) -> Refusal {
        Refusal::Unreachable { backend: self.candidate().backend.name.to_string(), reason }
    }
}
