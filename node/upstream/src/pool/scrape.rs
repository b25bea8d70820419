//! Periodically scrapes the metrics of a pool's endpoints while the pool receives requests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use http::Request;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval};

use super::{EndpointLoad, Pool, server_metrics};
use crate::NodeCounter;
use crate::connect::{Connector, TransportConfig};

/// The interval is short because a server's queue changes within a few decoding steps.
const SCRAPE_INTERVAL: Duration = Duration::from_millis(250);
/// Up to this many nodes scrape at every interval. In larger clusters they take turns, which bounds the load on each
/// server.
const MAX_SCRAPING_NODES: u64 = 8;
/// Scraping stops this long after the last request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Metrics that take longer than this to arrive are too stale to use.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_RESPONSE_BYTES: usize = 4 << 20;

type ScrapeClient = Client<Connector, Full<Bytes>>;

/// A scraping task, which stops when this is dropped.
pub(super) struct Scraper(AbortHandle);

/// The address of each endpoint and where to record its load.
type Targets = Vec<(String, Arc<EndpointLoad>)>;

impl Scraper {
    pub(super) fn start(
        transport: &TransportConfig,
        pool: Arc<Pool>,
        targets: Targets,
        node_count: NodeCounter,
        runtime: &Handle,
    ) -> Result<Self, String> {
        let scheme = if transport.is_tls() { "https" } else { "http" };
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).timer(TokioTimer::new()).http2_only(transport.h2);
        let client: ScrapeClient = builder.build(Connector::new(transport)?);
        let run = async move {
            let mut tick = interval(SCRAPE_INTERVAL);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut last_count = pool.requests.load(Ordering::Relaxed);
            let mut last_request_at = None::<Instant>;
            // Each node starts counting at a random number, so that the nodes' turns are spread out.
            for round in u64::from(rand::random::<u16>())..u64::MAX {
                tick.tick().await;
                let count = pool.requests.load(Ordering::Relaxed);
                if count != last_count {
                    last_count = count;
                    last_request_at = Some(Instant::now());
                }
                if last_request_at.is_some_and(|last_request_at| last_request_at.elapsed() < IDLE_TIMEOUT)
                    && is_round(round, node_count())
                {
                    join_all(targets.iter().map(|(address, load)| scrape(&client, scheme, address, load)))
                        .await;
                }
            }
        };
        Ok(Self(runtime.spawn(run).abort_handle()))
    }
}

impl Drop for Scraper {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Whether this node scrapes in this interval. On average, at most `MAX_SCRAPING_NODES` nodes do.
fn is_round(round: u64, node_count: u64) -> bool {
    round.is_multiple_of(node_count.div_ceil(MAX_SCRAPING_NODES).max(1))
}

/// Scrapes one endpoint. Errors are ignored, because the endpoint's monitor tracks failures.
async fn scrape(client: &ScrapeClient, scheme: &str, address: &str, load: &EndpointLoad) {
    let Ok(request) = Request::get(format!("{scheme}://{address}/metrics")).body(Full::default()) else {
        return;
    };
    let fetch = async {
        let response =
            client.request(request).await.ok().filter(|response| response.status().is_success())?;
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await.ok()?.to_bytes();
        server_metrics::parse(&String::from_utf8_lossy(&body))
    };
    if let Ok(Some(metrics)) = tokio::time::timeout(SCRAPE_TIMEOUT, fetch).await {
        load.record_scrape(metrics);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_scrape_rate_is_bounded_for_any_cluster_size() {
        for (nodes, per_second) in [(1, 4), (8, 32), (10, 20), (100, 30), (300, 31)] {
            let scrapes = (1..=4_000).filter(|round| is_round(*round, nodes)).count() as u64;
            assert_eq!(scrapes * nodes / 1_000, per_second, "{nodes} nodes");
        }
    }
}
