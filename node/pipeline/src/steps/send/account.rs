//! Calls one provider account about its stored objects, such as files and batches. An *account* is a backend with one
//! of its API keys.
//!
//! There is no failover, because no other account has the objects. A request that the provider may have processed is
//! not retried either, because repeating a creation would leave a duplicate.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use tokio::sync::mpsc;
use tollgate_api::edit::Segments;
use tollgate_api::endpoint::Schema;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Backend, Candidate, Endpoint, Rule};
use tollgate_upstream::Upstream;
use tollgate_upstream::body::{Stream, UpstreamBody};
use tollgate_upstream::credentials;
use tollgate_upstream::keys::KeyAffinity;
use tollgate_upstream::redact::UrlSecrets;

use super::auth::{Credential, CredentialError, CredentialRequest};
use super::transport::{self, Blame, Sending};
use super::{MAX_COLLECTED_BYTES, with_timeout};
use crate::call::Call;
use crate::call::checked::Checked;
use crate::call::headers::{self, hop, untranslated_headers};
use crate::call::plan::Plan;
use crate::call::response::PermitBody;
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::api;

/// The max time for the response headers, and for a body that is read whole.
pub const TIMEOUT: Duration = Duration::from_mins(2);
const MAX_BATCH_BYTES: usize = 256 * 1024 * 1024;
/// The error text for a batch that is too large to read. Callers compare with it to learn that a retry cannot help.
pub(crate) const OVERSIZED_BATCH: &str = "the batch with its results is larger than 256 MiB or --body-memory";
/// The max time for an upload.
const UPLOAD_TIMEOUT: Duration = Duration::from_hours(1);

/// A client for one account.
#[derive(Clone)]
pub struct AccountClient {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) config: Arc<ActiveConfig>,
    pub(crate) rule: Arc<Rule>,
    /// The index of the backend in `rule`.
    pub(crate) candidate: usize,
    /// The number of the backend's API key, or 0 if it has none.
    pub(crate) key: u32,
    /// The headers of the client's request.
    pub(crate) headers: HeaderMap,
    /// Identifies the consumer whose memory limit counts the responses. It holds no memory itself.
    pub(crate) memory: Arc<Permit>,
}

/// A request to one of the account's endpoints.
pub struct AccountRequest<'a> {
    pub method: Method,
    /// The path after the version prefix.
    pub segments: &'a [&'a str],
    pub query: &'a [(String, String)],
    pub payload: Payload,
}

/// A request body.
pub enum Payload {
    Empty,
    Json(Checked<Bytes>),
    /// A form or a file.
    Form(Form),
}

/// A body that is sent as it arrives. Only the driver makes one, from chunks that it has checked.
pub struct Form {
    /// Ends with `None`. Closing the channel before that aborts the request.
    pub(crate) chunks: Checked<mpsc::Receiver<Option<Bytes>>>,
    pub(crate) length: Option<u64>,
    /// `None` keeps the content type of the client's request.
    pub(crate) content_type: Option<HeaderValue>,
}

impl AccountClient {
    pub(crate) fn new(gateway: &Arc<Gateway>, plan: &Plan, call: &Call, candidate: usize, key: u32) -> Self {
        let gateway = Arc::clone(gateway);
        let config = Arc::clone(&plan.config);
        let rule = Arc::clone(&plan.rule);
        Self {
            gateway,
            config,
            rule,
            candidate,
            key,
            headers: call.headers.clone(),
            memory: Arc::new(call.memory.sibling()),
        }
    }

    pub fn gateway(&self) -> &Arc<Gateway> {
        &self.gateway
    }

    /// The number of the API key, or 0 without one.
    pub const fn key(&self) -> u32 {
        self.key
    }

    /// Deletes a file that the gateway has uploaded, if it can. Such a file expires anyway.
    pub async fn delete_file(&self, id: &str) {
        let segments = &["files", id];
        let payload = Payload::Empty;
        drop(self.send(AccountRequest { method: Method::DELETE, segments, query: &[], payload }).await);
    }

    pub fn candidate(&self) -> &Candidate {
        &self.rule.candidates[self.candidate]
    }

    /// Records whether the backend has a list of a collection, such as `files`.
    pub fn record_list(&self, collection: &str, has_list: bool) {
        if let Some(upstream) = self.config.upstream(self.candidate()) {
            upstream.capabilities.record_list(collection, has_list);
        }
    }

    /// Whether the backend may have objects of a collection. It has none if it has said that it has no such list, or
    /// else if its kind of server stores nothing.
    pub fn may_store(&self, collection: &str) -> bool {
        let upstream = self.config.upstream(self.candidate());
        let learned = upstream.and_then(|upstream| upstream.capabilities.has_list(collection));
        let preset = self.candidate().backend.preset.and_then(tollgate_crds::providers::named);
        learned.unwrap_or_else(|| !preset.is_some_and(tollgate_crds::providers::Provider::stores_nothing))
    }

    /// Whether the account is an Azure resource. The host is checked too, because a backend with OpenAI's schema can
    /// point at Azure's `/openai/v1` API.
    pub fn is_azure(&self) -> bool {
        let Backend { schema, endpoints, .. } = &*self.candidate().backend;
        let is_azure_host = |host: &str| host.ends_with(".azure.com");
        *schema == Schema::AzureOpenAi
            || endpoints
                .iter()
                .any(|endpoint| matches!(endpoint, Endpoint::Host { host, .. } if is_azure_host(host)))
    }

    /// Whether the account is the client's own, so that no other node could call it.
    pub(crate) fn has_client_credentials(&self) -> bool {
        headers::has_client_credentials(&self.candidate().backend, &self.headers)
    }

    /// Reads a JSON document.
    pub async fn get(&self, segments: &[&str], query: &[(String, String)]) -> Result<Bytes, Refusal> {
        let request = AccountRequest { method: Method::GET, segments, query, payload: Payload::Empty };
        self.collect(self.send(request).await?.into_body()).await
    }

    /// Returns when the headers of a success response have arrived.
    pub async fn send(&self, request: AccountRequest<'_>) -> Result<Response<PermitBody>, Refusal> {
        let AccountRequest { method, segments, query, payload } = request;
        let backend = &self.candidate().backend;
        // The client must not select another account at the provider with a query parameter.
        let query: Vec<_> =
            query.iter().filter(|(name, _)| !credentials::is_account_parameter(name)).cloned().collect();
        let path = api(backend).path(segments, &query).map_err(Refusal::Untranslatable)?;
        let (upstream, endpoint, mut request) = self.begin(method, &path)?;

        // AWS signs the body. That is not possible for a form, which is still arriving.
        let buffered = |body: Checked<Bytes>| {
            let body = body.map(Segments::from);
            let body_to_sign = Segments::clone(&body);
            (body.map(UpstreamBody::from), Some(body_to_sign), TIMEOUT)
        };
        let (body, body_to_sign, timeout) = match payload {
            Payload::Empty => buffered(Checked::empty()),
            Payload::Json(body) => buffered(body),
            Payload::Form(Form { chunks, length, content_type }) => {
                let headers = request.headers_mut();
                let content_type = content_type.or_else(|| self.headers.get(header::CONTENT_TYPE).cloned());
                if let Some(content_type) = content_type {
                    headers.insert(header::CONTENT_TYPE, content_type);
                }
                if let Some(length) = length {
                    headers.append(header::CONTENT_LENGTH, HeaderValue::from(length));
                }
                (chunks.map(|chunks| Stream::Channel(chunks).into()), None, UPLOAD_TIMEOUT)
            }
        };
        let credential = self.authenticate(upstream, &mut request, body_to_sign.as_ref()).await?;
        let request = request.map(|()| body);

        // The request says nothing about the backend's health, because a failure may be the client's fault, such as an
        // aborted upload.
        let sending = Sending::new(Some(timeout), Blame::Never);
        let response = transport::send(endpoint, request, sending).await;
        let response = response.map_err(|cause| transport::refusal(cause, backend.name.to_string()))?;
        self.check_status(response, &credential).await
    }

    /// Reads a whole response body.
    pub async fn collect(&self, body: PermitBody) -> Result<Bytes, Refusal> {
        let collected = with_timeout(Some(TIMEOUT), Limited::new(body, MAX_COLLECTED_BYTES).collect()).await;
        let collected =
            collected.and_then(Result::ok).ok_or_else(|| self.invalid("incomplete or oversized body"))?;
        Ok(collected.to_bytes())
    }

    /// Reads a batch. Gemini's contains all its results, so it may be large, and it counts toward the body memory.
    pub async fn collect_batch(&self, mut body: PermitBody) -> Result<Bytes, Refusal> {
        let mut permit = self.memory.sibling();
        let mut batch = Vec::new();
        let limit = MAX_BATCH_BYTES.min(self.gateway.limits.body_memory);
        let incomplete = || self.invalid("incomplete body");
        while let Some(frame) = with_timeout(Some(TIMEOUT), body.frame()).await.ok_or_else(incomplete)? {
            let chunk = frame.map_err(|_| incomplete())?.into_data().unwrap_or_default();
            if batch.len() + chunk.len() > limit {
                return Err(self.invalid(OVERSIZED_BATCH));
            }
            permit.grow(chunk.len())?;
            batch.extend_from_slice(&chunk);
        }
        Ok(batch.into())
    }

    pub fn invalid(&self, reason: &str) -> Refusal {
        Refusal::InvalidResponse {
            backend: self.candidate().backend.name.to_string(),
            reason: reason.to_owned(),
        }
    }

    /// Passes a success response on, and turns any other into a refusal.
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
            // The key may only lack the permission for stored objects, so it is not paused.
            Err(Refusal::CredentialRejected { backend: self.candidate().backend.name.to_string() })
        } else if status.is_client_error() || status.is_server_error() {
            let headers = Box::new(hop::error_headers(response.headers()));
            let body = credential.redact(self.collect(response.into_body()).await?);
            Err(Refusal::Upstream { status, headers, body })
        } else {
            Err(self.invalid(&format!("status {status}; redirects are not followed")))
        }
    }

    /// Adds the account's credential to the request. `body` is needed only for an AWS signature.
    pub(crate) async fn authenticate(
        &self,
        upstream: &Upstream,
        request: &mut Request<()>,
        body: Option<&Segments>,
    ) -> Result<Credential, Refusal> {
        let mut headers = std::mem::take(request.headers_mut());
        let unsigned = CredentialRequest {
            backend: &self.candidate().backend,
            client: &self.headers,
            method: request.method(),
            uri: request.uri(),
            body,
            affinity: KeyAffinity::Required(self.key),
            // The request is not for a model, and its key is fixed.
            model: "",
            timeout: Some(TIMEOUT),
            owner: self.memory.owner(),
        };
        let credential = unsigned.apply(&self.gateway, upstream, &mut headers).await;
        *request.headers_mut() = headers;
        // Record any secrets in the URL, so that they are removed from the backend's errors.
        UrlSecrets::mark(&self.candidate().backend, request);
        credential.map_err(|error| match error {
            CredentialError::TimedOut => self.unreachable("no valid access token is available"),
            CredentialError::Refused(refusal) => *refusal,
        })
    }

    /// Starts a request to `path`, without the credential.
    pub(crate) fn begin(
        &self,
        method: Method,
        path: &str,
    ) -> Result<(&Upstream, &tollgate_upstream::Endpoint, Request<()>), Refusal> {
        let candidate = self.candidate();
        let upstream = self
            .config
            .upstream(candidate)
            .ok_or_else(|| self.unreachable("its configuration is invalid"))?;
        let endpoint = upstream.next_endpoint(self.gateway.elapsed_ms());
        let endpoint = endpoint.ok_or_else(|| self.unreachable("it has no address"))?;
        let mut request = Request::new(());
        // The headers that the provider's API requires.
        let required = api(&candidate.backend).headers(&self.headers);
        *request.method_mut() = method;
        *request.uri_mut() = endpoint.uri(path).map_err(|_| self.unreachable("its URI is invalid"))?;
        *request.headers_mut() = untranslated_headers(&self.headers, &self.rule, candidate, required)?;
        Ok((upstream, endpoint, request))
    }

    pub(crate) fn unreachable(&self, reason: &'static str) -> Refusal {
        Refusal::Unreachable { backend: self.candidate().backend.name.to_string(), reason }
    }
}
