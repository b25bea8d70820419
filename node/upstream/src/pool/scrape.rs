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

use super::{Load, Pool, figures};
use crate::Nodes;
use crate::connect::{Connector, Reach};

/// Short, because a queue changes within a few decoding steps.
const EVERY: Duration = Duration::from_millis(250);
/// Up to this many nodes scrape at every interval. In larger clusters they take turns, which bounds the load on each
/// server.
const MOST_LOOKING: u64 = 8;
/// Scraping stops this long after the last request.
const WHILE: Duration = Duration::from_secs(10);
/// Metrics that take longer are too stale to use.
const PATIENCE: Duration = Duration::from_secs(1);
const LONGEST_ANSWER: usize = 4 << 20;

type Asker = Client<Connector, Full<Bytes>>;

/// A scraping task, which stops when this is dropped.
pub(super) struct Scraper(AbortHandle);

/// The address of each endpoint and where to record its load.
type Each = Vec<(String, Arc<Load>)>;

impl Scraper {
    pub(super) fn start(
        reach: &Reach,
        (pool, each): (Arc<Pool>, Each),
        nodes: Nodes,
        runtime: &Handle,
    ) -> Result<Self, String> {
        let scheme = if reach.is_tls() { "https" } else { "http" };
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).timer(TokioTimer::new()).http2_only(reach.h2);
        let client: Asker = builder.build(Connector::new(reach)?);
        let run = async move {
            let mut tick = interval(EVERY);
            tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let (mut seen, mut since) = (pool.asked.load(Ordering::Relaxed), None::<Instant>);
            for turn in u64::from(rand::random::<u16>()).. {
                tick.tick().await;
                let asked = pool.asked.load(Ordering::Relaxed);
                if asked != seen {
                    (seen, since) = (asked, Some(Instant::now()));
                }
                if since.is_some_and(|since| since.elapsed() < WHILE) && is_turn(turn, nodes()) {
                    join_all(each.iter().map(|(address, load)| ask(&client, (scheme, address), load))).await;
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

fn is_turn(turn: u64, nodes: u64) -> bool {
    turn.is_multiple_of(nodes.div_ceil(MOST_LOOKING).max(1))
}

/// Scrapes one endpoint. Errors are ignored, because circuit breakers track failures.
async fn ask(client: &Asker, (scheme, address): (&str, &str), load: &Load) {
    let Ok(request) = Request::get(format!("{scheme}://{address}/metrics")).body(Full::default()) else {
        return;
    };
    let told = async {
        let response =
            client.request(request).await.ok().filter(|response| response.status().is_success())?;
        let body = Limited::new(response.into_body(), LONGEST_ANSWER).collect().await.ok()?.to_bytes();
        figures::read(&String::from_utf8_lossy(&body))
    };
    if let Ok(Some(figures)) = tokio::time::timeout(PATIENCE, told).await {
        load.tell(figures);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_asked_no_more_often_by_hundreds_of_nodes() {
        for (nodes, a_second) in [(1, 4), (8, 32), (10, 20), (100, 30), (300, 31)] {
            let looks = (1..=4_000).filter(|turn| is_turn(*turn, nodes)).count() as u64;
            assert_eq!(looks * nodes / 1_000, a_second, "{nodes} nodes");
        }
    }
}
