//! Token counting requests. If the backend cannot count tokens, the gateway estimates the count and sets
//! `x-tollgate-estimated`.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use tollgate_api::exchange;

use super::{Attempt, Content, Failed, Reply};
use crate::request::refusal::Refusal;
use crate::request::translate::Manner;

const ESTIMATED: HeaderName = HeaderName::from_static("x-tollgate-estimated");

impl Attempt<'_> {
    pub(super) async fn count(&self) -> Result<Reply, Failed> {
        match self.ask(&self.accepted.body, Manner::default()).await {
            Err(failed) if self.is_unable(&failed.refusal) => self.estimate().await,
            answered => answered,
        }
    }

    /// Whether the error means that the backend does not support token counting, rather than that the request is
    /// invalid.
    fn is_unable(&self, refusal: &Refusal) -> bool {
        if let Refusal::Untranslatable(error) = refusal {
            return error.param.is_none(); // No specific field caused the error.
        }
        if let Refusal::Upstream { status, body, .. } = refusal {
            return exchange::cannot_count(*status, body, self.model);
        }
        matches!(refusal, Refusal::BrokenAnswer { .. })
    }

    async fn estimate(&self) -> Result<Reply, Failed> {
        let (endpoint, body) = (self.endpoint, self.accepted.body.clone());
        let model = self.model.to_owned();
        // The largest bodies take about a second to tokenize, which must not block other requests.
        let counting = tokio::task::spawn_blocking(move || exchange::estimate(endpoint, &body, &model));
        let counted = counting.await.map_err(|_| self.unreachable("local token counting failed"))?;
        let (reading, body) = counted.map_err(|error| Failed::for_good(Refusal::Untranslatable(error)))?;
        let headers = HeaderMap::from_iter([
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (ESTIMATED, HeaderValue::from_static("true")),
        ]);
        let content = Content::Whole(vec![body]);
        let (status, deadline) = (StatusCode::OK, self.deadline);
        let (idle, cut_by) = (None, None);
        Ok(Reply { status, headers, reading, content, deadline, idle, cut_by, taken: None })
    }
}
