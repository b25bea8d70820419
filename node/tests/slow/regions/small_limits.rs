//! Rate limits that are too small to divide, and the node that counts them for the others: their home.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{MockProvider, TestRequest, until};

use super::{chat, node, spend, wait_for_lease_source, wait_for_partition};

const EU: usize = 0;
const US: [usize; 3] = [1, 2, 3];
/// The nodes of six clients, most of which are in `us`, or in `eu`.
const MOSTLY_US: [usize; 6] = [0, 1, 2, 3, 1, 2];
const MOSTLY_EU: [usize; 6] = [0, 0, 0, 0, 0, 1];
const EACH_USER: &str = "per: ['header:x-user'], ";

/// Starts a leader in `eu` and a group in `us`, with these limits on requests.
async fn start(limits: &[&str]) -> (MockProvider, Cluster) {
    let mock_provider = MockProvider::start(&[]).await;
    let routes = route("all", "", &rule("sim", "{name: first}, {name: second, priority: 1}", ""));
    let backends = ["first", "second"].map(|name| openai(name, &mock_provider.address())).concat();
    let mut manifest = [GATEWAY, &backends, &routes].concat();
    let budget = |(number, terms)| {
        format!("---\nkind: Budget\nmetadata: {{name: rate-{number}}}\nspec: {{unit: requests, {terms}}}\n")
    };
    manifest.extend(limits.iter().enumerate().map(budget));
    let cluster = Cluster::in_regions(&["eu", "us", "us", "us"], &manifest).await;
    wait_for_lease_source(&cluster, &US, "region").await;
    (mock_provider, cluster)
}

/// The requests that a node has admitted for other nodes.
async fn counted(cluster: &Cluster, index: usize) -> u64 {
    let metrics = node(cluster, index).metrics().await;
    let value = metrics.lines().find_map(|line| line.strip_prefix("tollgate_leases_counted_total "));
    value.map_or(0, |value| value.parse().unwrap())
}

/// Waits until one of these nodes has admitted three more requests for other nodes, and returns it.
async fn find_home(cluster: &Cluster, indexes: &[usize]) -> usize {
    let read = async || join_all(indexes.iter().map(|index| counted(cluster, *index))).await;
    let before = read().await;
    until("a home", async || {
        let position = read().await.iter().zip(&before).position(|(now, before)| *now >= before + 3);
        position.map(|position| indexes[position])
    })
    .await
}

/// Runs `task` while a client at each of these nodes keeps sending. Also returns how many requests were served.
async fn under_load<T>(
    cluster: &Cluster,
    (indexes, request): (&[usize], &TestRequest),
    task: impl Future<Output = T>,
) -> (u64, T) {
    let is_done = Cell::new(false);
    let clients = indexes.iter().map(async |index| {
        let mut served = 0;
        while !is_done.get() {
            let response = node(cluster, *index).send(request).await;
            assert!([200, 429].contains(&response.status), "{}", response.text());
            assert!(response.header("x-ratelimit-limit-requests").is_some(), "at node {index}");
            served += u64::from(response.status == 200);
            tokio::time::sleep(Duration::from_millis(rand::random_range(50..150))).await;
        }
        served
    });
    let task = async {
        let result = task.await;
        is_done.set(true);
        result
    };
    let (served, result) = tokio::join!(join_all(clients), task);
    (served.iter().sum(), result)
}

#[tokio::test]
async fn the_region_that_uses_a_small_limit_most_counts_it_for_the_others() {
    for window in ["{rolling: 1s}", "{every: second}"] {
        let (_mock_provider, cluster) = start(&[&format!("limit: 3, window: {window}")]).await;
        let started = Instant::now();
        let (in_us, _) = under_load(&cluster, (&MOSTLY_US, &chat("alice")), find_home(&cluster, &US)).await;
        let (in_eu, _) = under_load(&cluster, (&MOSTLY_EU, &chat("alice")), find_home(&cluster, &[EU])).await;

        let served = in_us + in_eu;
        assert!(served <= 3 * (started.elapsed().as_secs() + 2), "{served} in {:?}", started.elapsed());
        assert_eq!(node(&cluster, EU).ledger_row("sim", served).await["requests"], served);
    }
}

#[tokio::test]
async fn a_limit_with_fewer_requests_than_busy_nodes_stays_in_their_region() {
    let (_mock_provider, cluster) = start(&["limit: 2, window: {every: second}"]).await;
    let (served, _) =
        under_load(&cluster, (&[US, US].concat(), &chat("alice")), find_home(&cluster, &US)).await;
    assert_eq!(node(&cluster, EU).ledger_row("sim", served).await["requests"], served);
}

#[tokio::test]
async fn another_node_takes_over_from_a_lost_home() {
    let (_mock_provider, mut cluster) = start(&["limit: 3, window: {every: second}"]).await;
    let (_, home) = under_load(&cluster, (&MOSTLY_US, &chat("alice")), find_home(&cluster, &US)).await;
    cluster.kill(home);

    let survivors: Vec<usize> = US.into_iter().filter(|index| *index != home).collect();
    let clients = [&[EU], &survivors[..], &survivors].concat();
    under_load(&cluster, (&clients, &chat("alice")), find_home(&cluster, &survivors)).await;
}

#[tokio::test]
async fn a_partitioned_region_keeps_its_advance_of_other_users_limits() {
    let (_mock_provider, mut cluster) =
        start(&[&format!("{EACH_USER}limit: 3, window: {{rolling: 1s}}")]).await;
    let (served, _) = under_load(&cluster, (&MOSTLY_EU, &chat("alice")), find_home(&cluster, &[EU])).await;

    // The group cannot refill what it reports before it notices the partition.
    cluster.kill(EU);
    wait_for_partition(&cluster, 1, "no majority").await;
    spend(&cluster, &US, "bob", 3).await;
    cluster.restart(EU).await;
    let recorded = node(&cluster, EU).ledger_row("sim", served + 3).await;
    assert_eq!(recorded["requests"], served + 3);
}

#[tokio::test]
async fn a_request_that_its_own_budget_refuses_takes_nothing_from_a_shared_limit() {
    let no_budget = "match: {headers: [{name: x-user, value: bob}]}, limit: 1, window: {lifetime: true}";
    let (_mock_provider, cluster) = start(&["limit: 5, window: {rolling: 1s}", no_budget]).await;
    spend(&cluster, &[1], "bob", 1).await;
    under_load(&cluster, (&MOSTLY_EU, &chat("alice")), find_home(&cluster, &[EU])).await;

    let before = counted(&cluster, EU).await;
    let flood = tokio::time::sleep(Duration::from_secs(2));
    let (served, ()) = under_load(&cluster, (&[1], &chat("bob")), flood).await;
    assert_eq!((served, counted(&cluster, EU).await), (0, before));
}

#[tokio::test]
async fn a_home_counts_a_request_once_however_often_it_is_retried() {
    let (_mock_provider, cluster) = start(&["limit: 5, window: {rolling: 1s}"]).await;
    under_load(&cluster, (&MOSTLY_EU, &chat("alice")), find_home(&cluster, &[EU])).await;

    let failing = chat("alice").simulate("status=500");
    until("a request that the home admits", async || {
        let before = counted(&cluster, EU).await;
        let status = node(&cluster, 1).send(&failing).await.status;
        let more = counted(&cluster, EU).await - before;
        assert_eq!(more, u64::from(status != 429), "the status is {status}");
        (status != 429).then_some(())
    })
    .await;
}
