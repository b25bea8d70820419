//! A client that creates batch jobs (`/v1/batches`) on each node in turn. It never polls them, so the cluster must
//! find out by itself when they end, and settle them. The property `batches_are_booked` compares the client's counts
//! with the ledger afterwards.

use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;

use super::Run;
use super::chats::PROMPT;
use crate::real::client::{self, RequestSpec, Speed};
use crate::real::hosts::client_address;

/// The model that only batches use.
pub(in crate::real) const MODEL: &str = "batch";
pub(in crate::real) const REQUESTS_PER_BATCH: u64 = 2;
const INTERVAL: Duration = Duration::from_secs(1);
/// The request timeout. A node that responds within it has already replicated the ID that the provider gave the batch.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The limit of the strict budget for batches, which is exhausted late in a run without faults. It is in tokens:
/// 500, plus one for every 30 ms of the run.
pub(in crate::real) const fn limit(run_ms: u64) -> u64 {
    500 + run_ms / 30
}

/// What the client has done.
#[derive(Default)]
pub(in crate::real) struct Counts {
    /// The input files that it tried to upload.
    pub(in crate::real) uploads: u64,
    /// The batches that nodes accepted.
    pub(in crate::real) accepted: u64,
}

/// Creates batches until the run ends.
pub(in crate::real) async fn create_all(run: Run) -> Counts {
    let mut counts = Counts::default();
    for node in (0..run.nodes).cycle().take_while(|_| run.is_active()) {
        counts.uploads += 1;
        if create(node).await.is_some() {
            counts.accepted += 1;
        }
        sleep(INTERVAL).await;
    }
    counts
}

/// Uploads an input file, and creates a batch from it. Returns `None` if either step fails.
async fn create(node: usize) -> Option<()> {
    let post = async |path, content_type, body| {
        let spec = RequestSpec {
            method: "POST",
            path,
            token: "key-of-batch",
            content_type,
            body,
            speed: Speed::Fast,
            script: None,
        };
        client::send(client_address(node), &spec, TIMEOUT).await.filter(|response| response.status == 200)
    };
    // The input file has one chat request per line, and is uploaded as a multipart form with the boundary `b`.
    let body = json!({"model": MODEL, "max_tokens": 20, "messages": [{"role": "user", "content": PROMPT}]});
    let line = |id| json!({"custom_id": id, "url": "/v1/chat/completions", "body": body}).to_string() + "\n";
    let lines: String = (0..REQUESTS_PER_BATCH).map(line).collect();
    let form = format!(
        "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n{lines}\r\n--b--\r\n"
    );
    let file = post("/v1/files", "multipart/form-data; boundary=b", form).await?.json();
    let batch =
        json!({"input_file_id": file["id"], "endpoint": "/v1/chat/completions", "completion_window": "24h"});
    post("/v1/batches", "application/json", batch.to_string()).await?;
    Some(())
}
