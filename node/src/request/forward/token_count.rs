//! Token counting requests. If the backend cannot count tokens, the gateway estimates the count and sets
//! `x-tollgate-estimated`.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use tollgate_api::exchange;

use super::{Attempt, AttemptError, Content, ModelResponse};
use crate::request::refusal::Refusal;
use crate::request::translate::RequestOptions;

const ESTIMATED_HEADER: HeaderName = HeaderName::from_static("x-tollgate-estimated");

impl Attempt<'_> {
    pub(super) async fn count_tokens(&self) -> Result<ModelResponse, AttemptError> {
        match self.call_with_keys(&self.accepted.body, RequestOptions::default()).await {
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
            return exchange::cannot_count(*status, body, self.model);
        }
        matches!(refusal, Refusal::InvalidResponse { .. })
    }

    async fn estimate_tokens(&self) -> Result<ModelResponse, AttemptError> {
        let (endpoint, body) = (self.endpoint, self.accepted.body.clone());
        let model = self.model.to_owned();
        // The largest bodies take about a second to tokenize, which must not block other requests.
        let task = tokio::task::spawn_blocking(move || exchange::estimate(endpoint, &body, &model));
        let result = task.await.map_err(|_| self.unreachable("local token counting failed"))?;
        let (processor, body) =
            result.map_err(|error| AttemptError::permanent(Refusal::Untranslatable(error)))?;
        let headers = HeaderMap::from_iter([
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (ESTIMATED_HEADER, HeaderValue::from_static("true")),
        ]);
        let content = Content::Complete(vec![body]);
        let (status, deadline) = (StatusCode::OK, self.deadline);
        let (idle_timeout, truncated_by) = (None, None);
        Ok(ModelResponse {
            status,
            headers,
            processor,
            content,
            deadline,
            idle_timeout,
            truncated_by,
            guards: None,
        })
    }
}
