//! Settles background responses. The node that admitted one keeps its reservation, and polls the provider until the
//! response ends, whether or not the client does. If the node dies first, the whole reservation is charged.

use std::time::{Duration, Instant};

use http::StatusCode;
use tollgate_api::exchange::{self, ResponseStats};

use crate::request::admit::Admission;
use crate::request::forward::account::AccountClient;
use crate::request::refusal::Refusal;
use crate::request::stream::detach;
use crate::telemetry::context::{EndReason, RequestContext};
use crate::telemetry::timing::OutputTiming;

const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// A response that takes longer is charged its whole reservation.
const MAX_DURATION: Duration = Duration::from_hours(6);

/// The account that generates a background response.
pub(crate) struct Poller(pub(crate) AccountClient);

impl Poller {
    /// `stats` are those of the unfinished response. The usage is logged as a request of its own.
    pub(crate) fn spawn(self, mut admission: Admission, stats: ResponseStats, request: &RequestContext) {
        let mut context = request.for_part();
        context.operation = "responses_background";
        context.original_model.clone_from(&request.original_model);
        context.begin_attempt(&self.0.rule, self.0.candidate, &request.original_model);
        (context.status, context.end) = (StatusCode::OK, EndReason::Complete);
        detach(async move {
            let stats = self.final_stats(stats.response_id.as_deref()).await.unwrap_or(stats);
            let mut counted = admission.count(&stats);
            context.cost_nano_usd = admission.settle(&mut counted, &stats, OutputTiming::default());
            context.record_usage(counted.usage, counted.certainty, OutputTiming::default());
        });
    }

    /// Returns `None` if the provider does not tell how the response ended.
    async fn final_stats(&self, id: Option<&str>) -> Option<ResponseStats> {
        let (started, path) = (Instant::now(), ["responses", id?]);
        while started.elapsed() < MAX_DURATION {
            tokio::time::sleep((started.elapsed() / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
            match self.0.get(&path, &[]).await.map(|body| exchange::stored_response_stats(&body)) {
                Ok(Some(stats)) if stats.in_background => {}
                Ok(stats) => return stats,
                Err(Refusal::Upstream { status, .. })
                    if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS =>
                {
                    return None;
                }
                Err(_) => {}
            }
        }
        None
    }
}

/// Gives the node that polls a response the time to read its usage, before a client deletes it.
pub(super) async fn wait_for_poller(account: &AccountClient, id: &str) -> Result<(), Refusal> {
    let response = account.get(&["responses", id], &[]).await?;
    if serde_json::from_slice::<serde_json::Value>(&response)
        .is_ok_and(|response| response["background"] == true)
    {
        tokio::time::sleep(MAX_INTERVAL * 2).await;
    }
    Ok(())
}
