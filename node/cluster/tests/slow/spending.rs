//! Spending across three nodes: a strict budget is never exceeded, the ledger records each request exactly once, and a
//! leader failover does not affect nodes that hold leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::support::{Member, TIMEOUT, budget, cluster, intent, row, until};
use tollgate_cluster::state::Proposal;
use tollgate_cluster::wallet::{NodeWallet, clock};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::budget::{BucketName, Key};
use tollgate_ratelimit::quota_state::rows::Query;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::wallet::{LocalBucket, RefusalReason, Terms};

const MAX_WAIT: Duration = Duration::from_millis(250);

fn local_bucket(wallet: &NodeWallet, member: &Member, name: &str) -> Arc<LocalBucket> {
    let (id, budget) = member
        .node
        .replica()
        .with_state(|state| state.quota().budget(name).map(|(id, budget)| (id, budget.clone())))
        .expect("it was set, and the node has caught up");
    let terms = Terms {
        unit: Unit::TotalTokens,
        enforcement: budget.enforcement,
        limit: budget.limit,
        refill: tollgate_ratelimit::window::Refill::Rarely,
        idle_ms: None,
        has_slots: false,
        stock_ms: None,
        max_parallel_stock: 0,
    };
    wallet.local_bucket(&BucketName { budget: id, key: Key::default() }, &terms).unwrap()
}

/// Makes reservations of `each` until the budget is exhausted. Returns the amount spent and how often the cluster was
/// unreachable.
async fn spend(wallet: NodeWallet, local_bucket: Arc<LocalBucket>, each: u64) -> (u64, u64) {
    let mut spent = 0;
    let mut unreachable = 0;
    loop {
        let request = (&Arc::from([Arc::clone(&local_bucket)]), &[each][..]);
        match wallet.reserve(request, &intent("someone"), MAX_WAIT).await {
            Ok(reservation) => {
                let actual = each / 2 + 1;
                let (key, row) = row("someone", actual);
                reservation.settle(&[actual], key.into(), row);
                spent += actual;
                tokio::task::yield_now().await;
            }
            Err(refused) => match refused.reason {
                RefusalReason::Exhausted { .. } | RefusalReason::TooLarge { .. } => {
                    return (spent, unreachable);
                }
                RefusalReason::Contended { .. } | RefusalReason::NeedsLease => {}
                RefusalReason::Unreachable
                | RefusalReason::NoBucket { .. }
                | RefusalReason::Draining
                | RefusalReason::Backlog
                | RefusalReason::QueueFull { .. } => {
                    unreachable += 1;
                    assert!(unreachable < 2_000, "still refused: {}", refused.reason);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            },
        }
    }
}

fn reported_tokens(member: &Member) -> u64 {
    member.node.replica().with_state(|state| {
        let lines = state.quota().rows().query(&Query::default());
        lines.iter().map(|line| line.row.usage.total).sum()
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_exhaust_a_strict_budget_without_overspending() {
    let members = cluster(3).await;
    budget(&members[0], "all", 20_000).await;
    let mut tasks = Vec::new();
    for member in &members {
        member.caught_up().await;
        for _ in 0..4 {
            let local_bucket = local_bucket(&member.wallet, member, "all");
            tasks.push(tokio::spawn(spend(member.wallet.clone(), local_bucket, 10)));
        }
    }
    let mut spent = 0;
    for task in tasks {
        spent += task.await.unwrap().0;
    }
    assert!((19_900..=20_000).contains(&spent), "{spent}");
    until("the ledger has all of it", || (reported_tokens(&members[0]) == spent).then_some(())).await;
    for member in &members {
        assert!(member.wallet.drain(TIMEOUT).await, "all usage was reported");
    }
    for member in members {
        member.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_failover_does_not_affect_lease_holders() {
    let mut members = cluster(3).await;
    budget(&members[0], "all", 50_000).await;
    let mut tasks = Vec::new();
    let leader = members.iter().position(|member| member.node.is_leader()).unwrap();
    for member in &members {
        member.caught_up().await;
        let local_bucket = local_bucket(&member.wallet, member, "all");
        tasks.push(tokio::spawn(spend(member.wallet.clone(), local_bucket, 10)));
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    let gone = members.remove(leader);
    let stopped = tokio::spawn(async move {
        let drained = gone.wallet.drain(TIMEOUT).await;
        gone.node.stop().await;
        drained
    });
    let mut spent = BTreeMap::new();
    for (at, task) in tasks.into_iter().enumerate() {
        if at == leader {
            task.abort();
            let _its_wallet_is_closed = task.await;
        } else {
            spent.insert(at, task.await.unwrap());
        }
    }
    assert!(stopped.await.unwrap(), "the leader's wallet reported all usage before it stopped");
    let here: u64 = spent.values().map(|(spent, _)| spent).sum();
    assert!(here <= 50_000);
    // Rows are reported within a second. Bucket totals are reported with the leases.
    let in_buckets = |member: &Member| {
        member
            .node
            .replica()
            .with_state(|state| state.quota().buckets().map(|bucket| bucket.spent).sum::<u64>())
    };
    for member in &members {
        until("rows and buckets agree", || (reported_tokens(member) == in_buckets(member)).then_some(()))
            .await;
        assert!((49_900..=50_000).contains(&reported_tokens(member)), "{}", reported_tokens(member));
    }
    for member in &members {
        assert!(member.wallet.drain(TIMEOUT).await, "all usage was reported");
    }
    for member in members {
        member.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_before_a_crash_is_reported_after_restart() {
    let mut members = cluster(1).await;
    budget(&members[0], "all", 1_000).await;
    members[0].caught_up().await;
    let member = members.remove(0);
    {
        let local_bucket = local_bucket(&member.wallet, &member, "all");
        let request = (&Arc::from([Arc::clone(&local_bucket)]), &[100][..]);
        let ended = member.wallet.reserve(request, &intent("ended"), MAX_WAIT).await.unwrap();
        let (key, row) = row("ended", 40);
        ended.settle(&[40], key.into(), row);
        let open = member.wallet.reserve(request, &intent("open"), MAX_WAIT).await.unwrap();
        std::mem::forget(open); // As if the process had died.
    }
    let directory = member.crash().await;
    let member = Member::start(directory, None).await;
    member.caught_up().await;
    let reported_for = |consumer: &str| {
        member.node.replica().with_state(|state| {
            let rows = state.quota().rows();
            rows.rows().find(|(key, _)| key.consumer == consumer).map(|(_, row)| row.usage.total)
        })
    };
    until("the settled request", || (reported_for("ended") == Some(40)).then_some(())).await;
    until("the open reservation", || (reported_for("open") == Some(100)).then_some(())).await;
    let local_bucket = local_bucket(&member.wallet, &member, "all");
    let request = (&Arc::from([Arc::clone(&local_bucket)]), &[860][..]);
    let rest = member.wallet.reserve(request, &intent("rest"), Duration::from_secs(5)).await;
    rest.expect("1,000 less 40 and 100 are there").release();
    assert!(member.wallet.drain(TIMEOUT).await);
    member.node.stop().await;
}

/// The quota state closes the session of a running process, as happens when an operator names the wrong node. The
/// process continues under a new session, and each request is recorded exactly once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_session_is_replaced() {
    let member = cluster(1).await.remove(0);
    budget(&member, "all", 10_000).await;
    member.caught_up().await;
    let local_bucket = local_bucket(&member.wallet, &member, "all");
    let spend = async |amount: u64| {
        let request = (&Arc::from([Arc::clone(&local_bucket)]), &[amount][..]);
        let until = tokio::time::Instant::now() + TIMEOUT;
        loop {
            match member.wallet.reserve(request, &intent("someone"), MAX_WAIT).await {
                Ok(reservation) => {
                    let (key, row) = row("someone", amount);
                    return drop(reservation.settle(&[amount], key.into(), row));
                }
                Err(refused) => {
                    assert!(tokio::time::Instant::now() < until, "still refused: {}", refused.reason);
                }
            }
        }
    };
    let sessions = || {
        member
            .node
            .replica()
            .with_state(|state| state.quota().sessions().map(|(id, ..)| id).collect::<Vec<_>>())
    };
    spend(40).await;
    let [lost] = sessions()[..] else { panic!("one session: {:?}", sessions()) };
    let commands = vec![Command::CloseSession { session: lost }];
    let closing = Proposal::Quota { at: clock::stamp(), commands };
    member.node.forward().write_idempotent(closing, TIMEOUT).await.unwrap();
    spend(7).await;
    until("another session", || (!sessions().is_empty() && !sessions().contains(&lost)).then_some(())).await;
    spend(5).await;
    until("all rows", || (reported_tokens(&member) == 40 + 7 + 5).then_some(())).await;
    assert!(member.wallet.drain(TIMEOUT).await, "all usage was reported");
    assert_eq!(reported_tokens(&member), 52, "each once");
    member.node.stop().await;
}
