//! Settles background responses. The node that admitted one keeps its reservation, and polls the provider until the
//! response ends, whether or not the client does. If the node dies first, the whole reservation is charged.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, StatusCode};
use serde_json::Value;
use tollgate_api::exchange::{self, ResponseStats};

use crate::request::admit::Admission;
use crate::request::forward::account::{AccountClient, AccountRequest, Payload};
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
    pub(crate) fn spawn(mut self, mut admission: Admission, stats: ResponseStats, request: &RequestContext) {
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
    async fn final_stats(&mut self, id: Option<&str>) -> Option<ResponseStats> {
        let (started, path) = (Instant::now(), ["responses", id?]);
        while started.elapsed() < MAX_DURATION {
            tokio::time::sleep((started.elapsed() / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
            let latest = self.0.gateway.config.latest();
            if latest.upstream(self.0.candidate()).is_some() {
                self.0.config = latest; // The key may have been rotated.
            }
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

/// Prepares the deletion of a response: cancels it if it still runs in the background, and gives the node that polls it
/// the time to read its usage.
pub(super) async fn before_deletion(account: &AccountClient, id: &str) -> Result<(), Refusal> {
    let response: Value =
        serde_json::from_slice(&account.get(&["responses", id], &[]).await?).unwrap_or_default();
    if response["background"] != true {
        return Ok(());
    }
    if matches!(response["status"].as_str(), Some("queued" | "in_progress")) {
        let (segments, payload) = (&["responses", id, "cancel"], Payload::Json(Bytes::new()));
        let _may_have_ended =
            account.send(AccountRequest { method: Method::POST, segments, query: &[], payload }).await;
    }
    tokio::time::sleep(MAX_INTERVAL * 2).await;
    Ok(())
}
