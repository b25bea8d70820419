//! A rotating refresh token is sent once, whatever fails.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tollgate_harness::until;

use super::mock::MARK;
use super::{World, link_in, whoami};
use crate::tools::fixture::{SESSIONS, User};

fn assert_sent_once(world: &World) {
    let sent = world.code.refreshes();
    assert_eq!(sent.iter().collect::<BTreeSet<_>>().len(), sent.len(), "{sent:?}");
}

#[tokio::test]
async fn all_nodes_share_one_refresh_and_a_lost_node_costs_one_grant() {
    let mut world = World::start(3).await;
    let ann = world.connect("ann").await;
    let bob = world.connect("bob").await;
    for round in 1..=5 {
        world.code.expire("ann");
        assert_eq!(join_all((0..30).map(|_| whoami(&ann))).await, ["ann"; 30]);
        assert_eq!(world.code.refreshes().len(), round);
    }

    // The last node dies while the provider has Ann's token.
    world.code.expire("ann");
    world.code.state().refresh_failure = Some((0, ""));
    let doomed = world.cluster.running().last().unwrap().client;
    let call = ann.request("tools/call", json!({"name": "code__whoami"}));
    let _cut_off = tokio::spawn(async move { doomed.try_send(&call).await });
    until("the refresh", async || (world.code.refreshes().len() == 6).then_some(())).await;
    world.cluster.kill(2);
    world.code.state().refresh_failure = None;

    let survivors: Vec<_> = world.cluster.running().map(|node| node.client).collect();
    let [ann, bob] = [ann, bob].map(|client| User { nodes: survivors.clone(), ..client });
    world.code.expire("bob");
    until("Bob's refresh", async || (whoami(&bob).await == "bob").then_some(())).await;
    let refusal = whoami(&ann).await;
    world.follow("ann", link_in(&refusal)).await;
    assert_eq!(whoami(&ann).await, "ann");
    assert_sent_once(&world);
}

#[tokio::test]
async fn without_a_quorum_unexpired_tokens_work_and_none_is_spent() {
    let mut world = World::start(3).await;
    world.connect("ann").await;
    world.connect("bob").await;
    let node = vec![world.node().client];
    let ann = User::unconnected(node.clone(), "ann", SESSIONS).connect().await;
    let bob = User::unconnected(node, "bob", SESSIONS).connect().await;
    world.cluster.kill(1);
    world.cluster.kill(2);

    world.code.expire("bob");
    let refusal = whoami(&bob).await;
    assert!(refusal.contains("refreshed"), "{refusal}");
    assert_eq!(whoami(&ann).await, "ann");
    assert_eq!(world.code.refreshes().len(), 0);

    world.cluster.restart(1).await;
    until("Bob's refresh", async || (whoami(&bob).await == "bob").then_some(())).await;
    assert_eq!(world.code.refreshes().len(), 1);
}

#[tokio::test]
async fn a_failed_refresh_ends_a_grant_only_if_its_token_may_be_spent() {
    let world = World::start(1).await;
    let bob = world.connect("bob").await;
    #[rustfmt::skip]
    let rows = [
        // status, error,                 keeps the grant
        (503, "temporarily_unavailable",  true),
        (503, "",                         false),
        (500, "server_error",             false),
        (400, "token_expired",            false),
        (400, "invalid_grant",            false),
        (401, "invalid_client",           false),
    ];
    for (status, error, is_kept) in rows {
        let ann = world.connect("ann").await;
        let before = world.code.refreshes().len();
        world.code.expire("ann");
        world.code.state().refresh_failure = Some((status, error));
        let refusal = whoami(&ann).await;
        assert_eq!(refusal.contains("open this link"), !is_kept, "{error}: {refusal}");
        assert!(!refusal.contains(MARK), "{refusal}");

        world.code.state().refresh_failure = None;
        if is_kept {
            until("a refresh", async || (whoami(&ann).await == "ann").then_some(())).await;
        } else {
            assert_eq!(link_in(&whoami(&ann).await), link_in(&refusal));
            assert_eq!(world.code.refreshes().len(), before + 1, "{error}");
        }
        assert_eq!(whoami(&bob).await, "bob");
    }
    world.connect("ann").await;
    assert_eq!(world.code.requests("POST /register").len(), 2, "the rejected client is replaced");
    assert!(!world.node().process.output().contains(MARK));
    let metrics = world.admin("/metrics", &Value::Null).await;
    assert!(metrics.text().contains("tollgate_mcp_token_refreshes_total{outcome=\"ended\"} 3"));
}

#[tokio::test]
async fn a_token_is_refreshed_although_the_server_would_still_take_it() {
    let world = World::start(1).await;
    world.code.state().lifetime_s = 1;
    let ann = world.connect("ann").await;
    until("three refreshes", async || {
        assert_eq!(whoami(&ann).await, "ann");
        (world.code.refreshes().len() >= 3).then_some(())
    })
    .await;
    assert_sent_once(&world);
}
