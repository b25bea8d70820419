//! Asks a backend to count the tokens of a prompt. There are two callers:
//!
//! - Admission uses `count_input` for a prompt whose size the gateway cannot measure itself.
//! - A client's own counting request goes to `count_tokens`. If the backend cannot count, the gateway estimates the
//!   count and sets `x-tollgate-estimated`.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::{bound, exchange};

use super::receipt::Receipt;
use crate::call::CallContent;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::response::{ClientLink, Content, ModelResponse};
use crate::refusal::Refusal;
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::{Attempt, Steering};

const ESTIMATED_HEADER: HeaderName = HeaderName::from_static("x-tollgate-estimated");

/// How long admission waits for a backend's count.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks a backend for the input tokens of a model call. Returns `None` if it cannot count them, fails, or takes longer
/// than `COUNT_TIMEOUT`.
pub(super) fn count_input(routed: Routed<'_>, candidate: usize) -> BoxFuture<'_, Option<u64>> {
    Box::pin(async move {
        let endpoint = routed.call.kind.endpoint()?;
        // A translation could drop the content whose size is in question.
        let is_native = matches!(
            (endpoint, routed.plan.rule.candidates[candidate].backend.schema),
            (Endpoint::Responses, Schema::OpenAi | Schema::AzureOpenAi)
                | (Endpoint::Messages, Schema::Anthropic | Schema::GcpAnthropic)
        );
        if !is_native {
            return None;
        }

        let (counting_endpoint, body) = bound::counting_request(endpoint, &routed.call.body)?;
        let mut call = routed.call.of_same_model().of_kind(Kind::Model(counting_endpoint));
        let peek = tollgate_api::peek::peek(counting_endpoint, &body).ok()?;
        call.set_content(CallContent { body, peek }).ok()?;

        // Only this candidate's count is of use, so all others are marked as tried.
        let tried = routed.plan.rule.candidates.iter().map(|_| true).collect();
        let client = ClientLink::default();
        let failover = Failover::new(Routed { call: &call, ..routed }, &client, candidate, tried);
        // The request ID is empty, because no client sees this response or its error.
        let attempt = Attempt::new(&failover, counting_endpoint, "", Steering::default());
        let mut receipt = Receipt::default();
        let response = tokio::time::timeout(COUNT_TIMEOUT, attempt.send_subrequest(&call.body, &mut receipt))
            .await
            .ok()?
            .ok()?;

        let Content::Complete(body) = response.content else { return None };
        let count: serde_json::Value = serde_json::from_slice(&body.concat()).ok()?;
        count["input_tokens"].as_u64().filter(|tokens| *tokens > 0)
    })
}

impl Attempt<'_> {
    /// Serves a client's counting request with the backend's count, or with a local estimate if it cannot count.
    pub(super) async fn count_tokens(&self, receipt: &mut Receipt) -> Result<ModelResponse, AttemptError> {
        match self.send_subrequest(&self.call.body, receipt).await {
            Err(failure) if self.cannot_count(&failure.refusal) => self.estimate_tokens().await,
            result => result,
        }
    }

    /// Whether the error means that the backend does not support token counting, rather than that the request is
    /// invalid.
    fn cannot_count(&self, refusal: &Refusal) -> bool {
        if let Refusal::Untranslatable(error) = refusal {
            return error.param.is_none(); // No specific field caused the error.
        }
        if let Refusal::Upstream { status, body, .. } = refusal {
            return exchange::cannot_count(*status, body, &self.model);
        }
        matches!(refusal, Refusal::InvalidResponse { .. })
    }

    async fn estimate_tokens(&self) -> Result<ModelResponse, AttemptError> {
        let body = &self.call.body;
        let memory = self.call.memory_to_parse(body).await.map_err(AttemptError::permanent)?;
        // Even a short text may have to wait for the tokenizer to be unpacked.
        let result = memory.owner().run(|| exchange::estimate(self.endpoint, body, &self.model)).await;
        let (processor, body) =
            result.map_err(|error| AttemptError::permanent(Refusal::Untranslatable(error)))?;
        let headers = HeaderMap::from_iter([
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (ESTIMATED_HEADER, HeaderValue::from_static("true")),
        ]);
        Ok(ModelResponse {
            status: StatusCode::OK,
            headers,
            processor: Box::new(processor),
            content: Content::Complete(vec![body]),
            owner: memory.owner(),
            truncated_by: None,
            key: None,
            guards: None,
        })
    }
}
