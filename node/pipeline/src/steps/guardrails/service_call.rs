//! Calls one external service of a Guardrail's rule.
//!
//! A service gets texts and returns a *verdict*. That either rejects the content as a whole, or lists *findings*: the
//! ranges that match in each text. Long texts are cut into *pieces*, and one or more pieces make up a *check*, which is
//! one request to the service.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};
use tokio::time::Instant;
use tollgate_api::edit::Segments;
use tollgate_config::ActiveConfig;
use tollgate_crds::GuardrailService;
use tollgate_guardrails::service::{Check, Protocol, Text, Verdict};
use tollgate_guardrails::{Finding, Phase};
use tollgate_identity::consumer::Consumer;
use tollgate_runtime::compute::{Effort, Owner};
use tollgate_upstream::Endpoint;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::keys::KeyAffinity;

use crate::call::checked::Checked;
use crate::state::gateway::Gateway;
use crate::state::verdict_cache::Key;
use crate::steps::send::auth::CredentialRequest;
use crate::steps::send::transport::{self, Blame, Sending};

/// The max number of concurrent requests to one service for one set of texts.
const CONCURRENT_CALLS: usize = 8;
/// A long text is sent in pieces, because services limit its size: spaCy refuses more than a million characters. The
/// pieces overlap by this much, so that a value on a border is seen whole.
const OVERLAP_BYTES: usize = 256;
/// A response may be this many times as large as its request, plus `MAX_EXTRA_RESPONSE_BYTES`.
const MAX_RESPONSE_FACTOR: usize = 16;
const MAX_EXTRA_RESPONSE_BYTES: usize = 1 << 20;
/// The first pause after a 429 without `retry-after`. It doubles with each further one, until the service's timeout.
const FIRST_PAUSE: Duration = Duration::from_millis(200);

/// What is needed to call the services for one caller.
pub(crate) struct Services {
    gateway: Arc<Gateway>,
    config: Arc<ActiveConfig>,
    /// Identifies the consumer and the end user in the keys of the verdict cache.
    caller: String,
    /// The details of the call that are sent to a service with LiteLLM's generic guardrail API.
    call: Value,
    /// Whose share of the compute threads is used for long texts.
    owner: Owner,
}

/// Why a service gave no decision. The message never quotes the response, which may repeat the content or a key.
#[derive(Debug, thiserror::Error)]
pub(super) enum ServiceError {
    #[error("it has no usable address or credential")]
    Unusable,
    #[error("{0}")]
    Unreachable(&'static str),
    #[error("it did not respond in time")]
    Timeout,
    #[error("it responded with status {0}")]
    Status(StatusCode),
    #[error("its response is not a decision of this API")]
    Invalid,
}

impl Services {
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        config: &Arc<ActiveConfig>,
        consumer: &Consumer,
        model: &str,
        request_id: &str,
    ) -> Self {
        let request_data = match consumer.authenticated() {
            Some(known) => json!({
                "user_api_key_alias": known.full_name,
                "user_api_key_user_id": known.user,
                "user_api_key_team_id": known.team,
                "user_api_key_org_id": known.organization,
                "user_api_key_end_user_id": known.end_user,
            }),
            None => json!({}),
        };
        let call = json!({"litellm_call_id": request_id, "model": model, "request_data": request_data});
        let end_user = consumer.authenticated().and_then(|known| known.end_user.as_deref());
        let caller = format!("{:?}", (consumer.owner(), end_user));
        Self {
            gateway: Arc::clone(gateway),
            config: Arc::clone(config),
            caller,
            call,
            owner: Owner::default(),
        }
    }

    pub(crate) fn with_owner(self, owner: Owner) -> Self {
        Self { owner, ..self }
    }

    /// Cuts the texts into pieces that the service accepts, and maps its findings back to the whole texts. With
    /// `isolates_results`, tool results are checked apart from other texts, so that a rule can withhold just one.
    pub(super) async fn check_in_pieces(
        &self,
        service: &GuardrailService,
        phase: Phase,
        texts: &[Text<'_>],
        isolates_results: bool,
    ) -> Result<Verdict, ServiceError> {
        let size = service.protocol.piece_bytes();
        let mut pieces = Vec::new();
        // For each piece, the index of its text and its offset in that text.
        let mut places = Vec::new();
        for (index, &whole @ Text { text, .. }) in texts.iter().enumerate() {
            for boundary in (0..text.len()).step_by(size) {
                let end = text.floor_char_boundary(boundary.saturating_add(size));
                let start = text.floor_char_boundary(boundary.saturating_sub(OVERLAP_BYTES));
                pieces.push(Text { text: &text[start..end], ..whole });
                places.push((index, start));
            }
        }

        let Verdict { findings: of_pieces, is_rejected } =
            self.check(service, phase, &pieces, isolates_results).await?;
        let mut findings = vec![Vec::new(); texts.len()];
        for ((index, start), found) in places.into_iter().zip(of_pieces) {
            findings[index].extend(found.into_iter().map(|finding| finding.moved_by(start)));
        }
        Ok(Verdict { findings, is_rejected })
    }

    /// Returns the service's verdict on the texts. Only those that are not in the verdict cache are sent, and equal
    /// texts are sent once.
    async fn check(
        &self,
        service: &GuardrailService,
        phase: Phase,
        texts: &[Text<'_>],
        isolates_results: bool,
    ) -> Result<Verdict, ServiceError> {
        let cache = &self.gateway.verdicts;
        let hash = || self.keys(service, phase, texts);
        let bytes = texts.iter().map(|text| text.text.len()).sum();
        let keys = self.owner.run_sized(Effort::Skim, bytes, hash).await;
        // `known` maps each key to its text's findings. A text that is not cached gets an empty entry for now, and is
        // added to `new_texts`.
        let mut known: hashbrown::HashMap<Key, Vec<Finding>> = hashbrown::HashMap::new();
        let mut new_keys = Vec::new();
        let mut new_texts = Vec::new();
        for (key, text) in keys.iter().zip(texts) {
            if known.contains_key(key) {
                continue;
            }
            let cached = cache.get(key);
            if cached.is_none() {
                new_keys.push(*key);
                new_texts.push(*text);
            }
            known.insert(*key, cached.unwrap_or_default());
        }

        // Each check covers a `range` of `new_texts`, and so of `new_keys`.
        let checks = service.protocol.checks(&new_texts, isolates_results);
        // Verdicts are cached as they arrive, so a retry after a timeout sends only the rest.
        let remember = |check: &Check<'_>, verdict: &Verdict| {
            if !verdict.has_rejection() {
                for (key, findings) in new_keys[check.range.clone()].iter().zip(&verdict.findings) {
                    cache.insert(*key, findings.clone());
                }
            }
        };
        let deadline = Instant::now() + service.timeout;
        let ask = |check| {
            self.ask(service, phase, check, deadline).inspect_ok(move |verdict| remember(check, verdict))
        };
        let calls: Vec<_> = checks.iter().map(ask).collect();
        let mut verdicts = stream::iter(calls).buffered(CONCURRENT_CALLS);

        for check in &checks {
            let next = tokio::time::timeout_at(deadline, verdicts.try_next()).await;
            let result = next.map_err(|_| ServiceError::Timeout)?;
            let verdict = result?.ok_or(ServiceError::Invalid)?;
            if verdict.is_rejected {
                return Ok(verdict);
            }
            known.extend(new_keys[check.range.clone()].iter().copied().zip(verdict.findings));
        }
        Ok(Verdict { findings: keys.iter().map(|key| known[key].clone()).collect(), is_rejected: false })
    }

    /// The verdict cache's key for each text: a hash of the service, the caller, the phase, and the text with its role.
    fn keys(&self, service: &GuardrailService, phase: Phase, texts: &[Text<'_>]) -> Vec<Key> {
        let mut start = Context::new(&SHA256);
        start.update(format!("{:?}", (&service.identity, &self.caller, phase)).as_bytes());
        let key = |text: &Text<'_>| {
            let mut hash = start.clone();
            hash.update(&[text.role as u8, text.form as u8]);
            hash.update(text.text.as_bytes());
            *hash.finish().as_ref().first_chunk().expect("a digest has 32 bytes")
        };
        texts.iter().map(key).collect()
    }

    /// Whether the service confirms that it looks for all that the rule lists. Only Presidio can tell.
    pub(super) async fn supports_all_names(&self, service: &GuardrailService) -> bool {
        let Protocol::Presidio { language, entities, .. } = &service.protocol else { return false };
        if let Some(known) = self.gateway.verdicts.is_supported(&service.identity) {
            return known;
        }
        let language: String = language.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
        let path =
            format!("{}supportedentities?language={language}", service.path.trim_end_matches("analyze"));
        let deadline = Instant::now() + service.timeout;
        let response = tokio::time::timeout_at(
            deadline,
            self.send(service, Method::GET, &path, &Bytes::new(), deadline),
        )
        .await;
        let supported = response
            .ok()
            .and_then(Result::ok)
            .and_then(|body| serde_json::from_slice::<Vec<String>>(&body).ok());
        let has_all =
            supported.is_some_and(|supported| entities.iter().all(|entity| supported.contains(entity)));
        self.gateway.verdicts.set_supported(&service.identity, has_all);
        has_all
    }

    /// Sends one check.
    async fn ask(
        &self,
        service: &GuardrailService,
        phase: Phase,
        check: &Check<'_>,
        deadline: Instant,
    ) -> Result<Verdict, ServiceError> {
        let encode = || Bytes::from(check.request(phase, &self.call).to_string());
        let body = self.owner.run_sized(Effort::Parse, check.text_bytes(), encode).await;
        let response = self.send(service, Method::POST, &service.path, &body, deadline).await?;
        let bytes = body.len() + response.len();
        let verdict = self.owner.run_sized(Effort::Parse, bytes, || check.verdict(&response)).await;
        verdict.ok_or(ServiceError::Invalid)
    }

    /// Returns the body of the response. After a 429, the request is repeated as long as that is before `deadline`.
    async fn send(
        &self,
        service: &GuardrailService,
        method: Method,
        path: &str,
        body: &Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ServiceError> {
        let mut pause = FIRST_PAUSE;
        loop {
            let (endpoint, request) = self.request(service, &method, path, body).await?;
            // The caller has a deadline for all checks together.
            let response = transport::send(endpoint, request, Sending::new(None, Blame::Never)).await;
            let response = response.map_err(|cause| ServiceError::Unreachable(cause.reason()))?;
            let status = response.status();
            if status.is_success() {
                let limited = Limited::new(
                    response.into_body(),
                    MAX_RESPONSE_FACTOR * body.len() + MAX_EXTRA_RESPONSE_BYTES,
                );
                return Ok(limited.collect().await.map_err(|_| ServiceError::Invalid)?.to_bytes());
            }

            let stated = response
                .headers()
                .get(header::RETRY_AFTER)
                .and_then(|value| value.to_str().ok()?.parse::<u16>().ok());
            // The random part keeps concurrent calls from being refused together again.
            let own_pause = pause.mul_f32(rand::random_range(0.5..1.0));
            let retry_at = Instant::now() + Duration::from_secs(stated.unwrap_or(0).into()).max(own_pause);
            if status != StatusCode::TOO_MANY_REQUESTS || retry_at >= deadline {
                return Err(ServiceError::Status(status));
            }
            drop(response);
            tokio::time::sleep_until(retry_at).await;
            pause *= 2;
        }
    }

    /// Builds a request to the service, with the rule's API key and the backend's own credential, if they have any.
    async fn request(
        &self,
        service: &GuardrailService,
        method: &Method,
        path: &str,
        body: &Bytes,
    ) -> Result<(&Endpoint, Request<Checked<UpstreamBody>>), ServiceError> {
        let upstream = self.config.upstreams.get(&service.backend.name).ok_or(ServiceError::Unusable)?;
        let endpoint = upstream.next_endpoint(self.gateway.elapsed_ms()).ok_or(ServiceError::Unusable)?;
        let uri = endpoint.uri(path).map_err(|_| ServiceError::Unusable)?;
        let body = Segments::from(body.clone());
        let mut headers =
            HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        if let Some(key) = service.api_key.as_ref().map(|key| key.expose().trim()) {
            let (name, value) = match service.protocol {
                Protocol::Generic { .. } => (HeaderName::from_static("x-api-key"), key.to_owned()),
                Protocol::Presidio { .. } | Protocol::Bedrock { .. } | Protocol::Moderation { .. } => {
                    (header::AUTHORIZATION, format!("Bearer {key}"))
                }
            };
            let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| ServiceError::Unusable)?;
            value.set_sensitive(true);
            headers.insert(name, value);
        }
        let unsigned = CredentialRequest {
            backend: &service.backend,
            client: &HeaderMap::new(),
            method,
            uri: &uri,
            body: Some(&body),
            affinity: KeyAffinity::None,
            model: "",
            timeout: Some(service.timeout),
            owner: self.owner,
        };
        unsigned.apply(&self.gateway, upstream, &mut headers).await.map_err(|_| ServiceError::Unusable)?;
        // `Checked` marks a body that has passed the Guardrails. This request is the check itself, so it needs none.
        let mut request = Request::new(Checked::new(body.into()));
        request.method_mut().clone_from(method);
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        Ok((endpoint, request))
    }
}
