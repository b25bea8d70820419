//! The steps that a response passes on its way to the client. First its Guardrails check it, and may mask or block
//! content. Then its ContentLogs record it, and its external processors may change it.

use futures_util::{StreamExt as _, TryStreamExt as _};
use http::Response;
use http_body_util::BodyExt as _;
use tollgate_logs::content::Extent;

use super::ResponseBody;
use super::guarded::ResponseGuard;
use super::processed::ResponseProcessors;
use crate::call::checked::Checked;
use crate::refusal::Refusal;
use crate::steps::content::ResponseRecorder;
use crate::steps::guardrails;

/// The steps of one response. Most responses have none.
#[derive(Default)]
pub struct ResponseSteps {
    pub(crate) guard: Option<ResponseGuard>,
    pub(crate) recorder: Option<Box<ResponseRecorder>>,
    pub(crate) processors: Option<Box<ResponseProcessors>>,
}

impl ResponseSteps {
    /// Returns the response, or the backend's error, as the client may get it.
    pub async fn apply(
        self,
        response: Result<Response<ResponseBody>, Refusal>,
    ) -> Result<Checked<Response<ResponseBody>>, Refusal> {
        let response = ResponseGuard::apply(self.guard, response).await;
        let Some(processors) = self.processors else {
            return Self::record(self.recorder, response).map(Checked::new);
        };
        Box::pin(processors.apply(Self::record(self.recorder, response))).await.map(Checked::new)
    }

    fn record(
        recorder: Option<Box<ResponseRecorder>>,
        response: Result<Response<ResponseBody>, Refusal>,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Some(mut recorder) = recorder else { return response };
        // The recorder writes its record when it is dropped. A backend's error is recorded too, even for an endpoint
        // whose normal responses are omitted.
        if let Err(Refusal::Upstream { body, .. }) = &response {
            recorder.extent = Extent::Whole;
            recorder.push(body);
        }
        let response = response?;
        if guardrails::opaque_kind(response.headers()).is_some() {
            recorder.extent = Extent::Omitted;
        }
        if let ResponseBody::Complete { chunks, .. } = response.body() {
            for chunk in chunks {
                recorder.push(chunk);
            }
            return Ok(response);
        }
        Ok(response.map(|body| {
            ResponseBody::Guarded(
                body.into_data_stream().inspect_ok(move |chunk| recorder.push(chunk)).boxed(),
            )
        }))
    }
}
