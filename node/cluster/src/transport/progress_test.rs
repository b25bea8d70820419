//! Calls over a link that needs longer for one message than the call's timeout, and than a ping may take.

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::*;
use crate::transport::testing::{Cluster, LARGE_BYTES, slow_link, target};
use crate::transport::{CallError, Handlers, Method};

const TIMEOUT: Duration = Duration::from_secs(3);

/// `Write` takes a large request, `QueryPeer` has a large response, and `ReadIndex` never responds.
fn handlers() -> Handlers {
    let mut handlers = Handlers::default();
    handlers.unary(Method::Write, async |_, _| Ok(Bytes::new()));
    handlers.unary(Method::QueryPeer, async |_, _| Ok(Bytes::from(vec![7; LARGE_BYTES])));
    handlers.unary(Method::ReadIndex, async |_, _| std::future::pending().await);
    handlers
}

/// Makes concurrent calls on one connection.
async fn transfer(methods: &[Method], max_bytes: u64) -> Vec<Result<(), CallError>> {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let far = target(1, slow_link(server.address(), max_bytes).await);
    let calls = methods.iter().map(async |method| {
        let request = vec![7; if *method == Method::Write { LARGE_BYTES } else { 0 }];
        peers.call(&far, *method, request.into(), TIMEOUT).await.map(drop)
    });
    join_all(calls).await
}

#[tokio::test]
async fn a_slow_transfer_completes_in_either_direction_and_in_both() {
    let rows: [&[Method]; 3] = [&[Method::Write], &[Method::QueryPeer], &[Method::Write, Method::QueryPeer]];
    let results = join_all(rows.map(|methods| transfer(methods, u64::MAX))).await;
    assert!(results.iter().flatten().all(Result::is_ok), "{results:?}");
}

#[tokio::test]
async fn a_transfer_that_stalls_times_out() {
    let rows: [&[Method]; 2] = [&[Method::Write], &[Method::QueryPeer]];
    for results in join_all(rows.map(|methods| transfer(methods, 100_000))).await {
        assert_eq!(results, [Err(CallError::TimedOut { within: TIMEOUT })]);
    }
}

#[tokio::test]
async fn other_calls_do_not_keep_an_unanswered_call_open() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, handlers()).await;
    let peers = cluster.peers(2);
    let near = target(1, server.address());
    let others = async {
        while peers.call(&near, Method::Write, vec![7; 1_000].into(), 10 * TIMEOUT).await.is_ok() {
            sleep(Duration::from_millis(40)).await;
        }
    };
    tokio::select! {
        () = others => panic!("a small call failed"),
        result = peers.call(&near, Method::ReadIndex, Bytes::new(), TIMEOUT) => {
            assert_eq!(result, Err(CallError::TimedOut { within: TIMEOUT }));
        }
    }
}
