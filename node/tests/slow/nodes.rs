//! Cluster membership: five voters, non-voting nodes, killed nodes and a node that loses its data.

use std::time::Duration;

use tokio::time::sleep;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

fn manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: provider}", ""))
        // Otherwise one request reserves the whole budget, and a node that is killed keeps the lease.
        + &price_list("short", "{models: [sim], maxOutputTokens: 100}")
        + "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: all}\nspec: {unit: totalTokens, limit: 10k, \
           window: {lifetime: true}, enforcement: strict}\n"
}

async fn tollgate(node: &Gateway, arguments: &[&str]) -> (i32, String) {
    let url = format!("http://{}", node.admin.address);
    let arguments: Vec<&str> = arguments.iter().copied().chain(["--admin", &url]).collect();
    Process::run(&arguments, &[]).await
}

async fn id(node: &Gateway) -> u64 {
    node.admin_json("/v1/status").await["cluster"]["node"].as_u64().expect("it has one")
}

async fn wait_until_serving(node: &Gateway) {
    until("a successful response", async || {
        (node.send(&TestRequest::chat("sim")).await.status == 200).then_some(())
    })
    .await;
}

/// Returns the value of an unlabelled metric, or -1 if it is missing.
async fn metric_value(node: &Gateway, name: &str) -> f64 {
    let metrics = node.metrics().await;
    let mut lines = metrics.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    lines.find_map(|number| number.parse().ok()).unwrap_or(-1.0)
}

/// Waits until the condition of the alert `TollgateNoLeader` is `expected` on every running node.
async fn until_no_leader_alert(cluster: &Cluster, expected: bool) {
    assert!(
        include_str!("../../../deploy/monitoring/alerts.yaml").contains("expr: tollgate_raft_leader == 0")
    );
    for node in cluster.running() {
        until(&format!("the alert's condition to be {expected}"), async || {
            (node.metrics().await.contains("\ntollgate_raft_leader 0\n") == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn every_survivor_reports_a_lost_quorum() {
    for does_leader_survive in [true, false] {
        let mut cluster = Cluster::start(3, GATEWAY).await;
        cluster.add_learner().await;
        until_no_leader_alert(&cluster, false).await;
        let leader = cluster.leader().await;
        let follower = (leader + 1) % 3;
        cluster.kill(follower);
        cluster.kill(if does_leader_survive { (leader + 2) % 3 } else { leader });
        until_no_leader_alert(&cluster, true).await;
        cluster.restart(follower).await;
        until_no_leader_alert(&cluster, false).await;
    }
}

#[tokio::test]
async fn metrics_report_cluster_state() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    let leader = cluster.leader().await;
    for (index, node) in cluster.nodes.iter().flatten().enumerate() {
        wait_until_serving(node).await;
        let leads = f64::from(u8::from(index == leader));
        let rows = [
            ("tollgate_raft_leads", leads..=leads),
            ("tollgate_raft_voters", 3.0..=3.0),
            ("tollgate_raft_term", 1.0..=f64::MAX),
            ("tollgate_raft_lag_entries", 0.0..=1_000.0),
            ("tollgate_gossip_peers", 3.0..=3.0),
            ("tollgate_gossip_missing", 0.0..=0.0),
            ("tollgate_gossip_datagrams_sent_total", 1.0..=f64::MAX),
            ("tollgate_gossip_datagrams_received_total", 1.0..=f64::MAX),
            ("tollgate_leases_granted_total", 1.0..=f64::MAX),
            ("tollgate_leases_wait_seconds_count", 1.0..=f64::MAX),
            ("tollgate_batches_sent_total", 1.0..=f64::MAX),
            ("tollgate_batches_round_trip_seconds_count", 1.0..=f64::MAX),
            ("tollgate_batches_items_rejected_total", 0.0..=0.0),
            ("tollgate_journal_records_total", 1.0..=f64::MAX),
            ("tollgate_journal_flush_seconds_count", 1.0..=f64::MAX),
            ("tollgate_journal_fails", 0.0..=0.0),
        ];
        for (name, range) in rows {
            let got = metric_value(node, name).await;
            assert!(range.contains(&got), "{name} of node {index}: {got}");
        }
    }
    let leader_node = cluster.nodes[leader].as_ref().expect("it runs");
    assert!(metric_value(leader_node, "tollgate_raft_commit_seconds_count").await >= 1.0);
    let metrics = leader_node.metrics().await;
    let followers = metrics.lines().filter(|line| line.starts_with("tollgate_raft_follower_lag_entries{"));
    assert!(followers.count() >= 2, "{metrics}");
}

/// The outsiders know the cluster's address and name, but not its key.
#[tokio::test]
async fn unauthenticated_peers_cannot_change_the_cluster() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    let node = cluster.nodes[0].as_ref().expect("it runs");
    let before = node.admin_json("/v1/nodes").await;
    let ids = |nodes: &serde_json::Value| {
        nodes.as_array().into_iter().flatten().map(|node| node["id"].clone()).collect::<Vec<_>>()
    };

    // Requests from a web page in a browser on this machine.
    for (name, value) in [("origin", "https://evil.example"), ("host", "evil.example")] {
        let request = TestRequest::post("/v1/nodes/leave", String::new()).header(name, value);
        assert_eq!(node.admin.send(&request).await.status, 403, "{name}");
    }

    // A node tries to join with no token, an invalid token and another cluster's token.
    let data = tempfile::tempdir().expect("a directory");
    let variables = [("TOLLGATE_DATA", text(data.path()))];
    let mut other = Gateway::with(Settings { variables: &variables, ..Settings::default() }).await;
    let foreign = std::fs::read_to_string(data.path().join("join-token")).expect("it founded a cluster");
    let join =
        ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0", "--join"];
    let join: Vec<&str> = join.into_iter().chain([cluster.join_address()]).collect();
    for (token, expected) in [("", "token"), ("made-up", "token"), (foreign.trim(), "cluster")] {
        let (code, output) = Process::run(&join, &[("TOLLGATE_JOIN_TOKEN", token)]).await;
        assert!(code != 0 && output.contains(expected), "{token}: {output}");
    }

    // A node of another cluster is given this cluster's join address.
    other.process.terminate();
    assert!(other.process.exited().await.success());
    let mut rogue = Gateway::with(Settings {
        variables: &variables,
        arguments: &["--join", cluster.join_address()],
        ..Settings::default()
    })
    .await;
    // Garbage is sent over UDP and TCP.
    let udp = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let address = cluster.join_address();
    for length in [0, 1, 100, 1_400] {
        udp.send_to(&vec![0x5a; length], address).expect("sent");
        let mut tcp = std::net::TcpStream::connect(address).expect("the listener accepts connections");
        let _it_may_be_closed_already = std::io::Write::write_all(&mut tcp, &vec![0x5a; length]);
    }
    until("the datagrams to be dropped", async || {
        let metrics = node.metrics().await;
        let dropped = |reason: &str| {
            let line = format!("tollgate_gossip_datagrams_dropped_total{{reason=\"{reason}\"}}");
            metrics.contains(&line)
        };
        (dropped("unknown_key") && dropped("garbage")).then_some(())
    })
    .await;
    assert_eq!(ids(&node.admin_json("/v1/nodes").await), ids(&before), "no node joined");
    assert_eq!(cluster.voter_ids().await.len(), 3);
    assert_eq!(
        rogue.admin_json("/v1/nodes").await.as_array().map(Vec::len),
        Some(1),
        "the foreign node sees only itself"
    );
    rogue.process.terminate();
    assert!(rogue.process.exited().await.success());
    wait_until_serving(node).await;
}

fn text(path: &std::path::Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}

/// Nodes share backend failures, so each node does not have to detect them itself.
#[tokio::test]
async fn a_backend_that_fails_on_one_node_is_skipped_on_others() {
    let good = MockProvider::start(&[]).await;
    let bad = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("good", &good.address())
        + &openai("bad", &bad.address())
        + &route("all", "", &rule("sim", "{name: bad}, {name: good}", ""));
    let cluster = Cluster::start(2, &manifest).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    wait_until_serving(nodes[1]).await;
    bad.play("500").await;
    let doubted = async || {
        let status = nodes[1].admin_json("/v1/status").await;
        let backends = status["backends"].as_array().cloned().unwrap_or_default();
        backends.iter().any(|one| one["name"] == "default/bad" && one["health"] == "doubted")
    };
    until("requests while it is doubted", async || {
        for _ in 0..16 {
            nodes[0].send(&TestRequest::chat("sim")).await.expect(200);
        }
        // The backend is `doubted` only briefly, and a busy machine may miss that period.
        for _ in 0..200 {
            if doubted().await {
                break;
            }
            sleep(Duration::from_millis(10)).await;
        }
        let before = bad.request_count("sim").await;
        for _ in 0..4 {
            nodes[1].send(&TestRequest::chat("sim")).await.expect(200);
        }
        let after = bad.request_count("sim").await;
        // If the backend was `doubted` throughout, it must have received no requests.
        doubted().await.then(|| assert_eq!(after, before))
    })
    .await;
}

#[tokio::test]
async fn a_node_that_is_promoted_votes() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(4, &manifest(&mock_provider)).await;
    let any = cluster.nodes[0].as_ref().expect("it runs");
    let voters = cluster.voter_ids().await;
    let mut learner = None;
    for node in cluster.running() {
        wait_until_serving(node).await;
        let id = id(node).await;
        learner = learner.or((!voters.contains(&id)).then_some(id));
    }
    let learner = learner.expect("three of four vote");
    let (code, output) = tollgate(any, &["node", "promote", &learner.to_string()]).await;
    assert!(code == 0 && output.contains("promoted"), "{output}");
    let now = until("it to vote", async || {
        let now = cluster.voter_ids().await;
        (now.contains(&learner) && now.len() == 3).then_some(now)
    })
    .await;
    assert_eq!(
        now.iter().filter(|id| voters.contains(id)).count(),
        2,
        "instead of one of {voters:?}: {now:?}"
    );
    let (code, output) = tollgate(any, &["node", "promote", "4711"]).await;
    assert!(code != 0 && output.contains("4711"), "{output}");
    let (code, output) = tollgate(any, &["snapshot"]).await;
    assert!(code == 0 && output.contains("\"entry\""), "{output}");
    let applied = metric_value(any, "tollgate_raft_snapshot_entry").await;
    assert!(applied >= 1.0, "the command must create the cluster's first snapshot: {applied}");

    let stopped = id(cluster.nodes[3].as_ref().expect("it runs")).await;
    cluster.kill(3);
    let any = cluster.nodes[0].as_ref().expect("it runs");
    until("it not to be seen", async || {
        let nodes = any.admin_json("/v1/nodes").await;
        let all = nodes.as_array().expect("a list");
        all.iter().any(|one| one["id"] == stopped && one["seen"] == false).then_some(())
    })
    .await;
    let (code, output) = tollgate(any, &["node", "promote", &stopped.to_string()]).await;
    assert!(code != 0 && output.contains("is unreachable or leaving"), "{output}");

    let (code, output) = tollgate(any, &["top", "--once"]).await;
    assert!(code == 0 && output.contains("anonymous") && output.contains("default/all"), "{output}");
    let (code, output) = tollgate(any, &["budget", "show", "all"]).await;
    assert!(code == 0 && output.contains("default/all"), "{output}");
}

#[tokio::test]
async fn a_node_that_stays_a_learner_never_votes() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(1, &manifest(&mock_provider)).await;
    cluster.add_learner().await;
    cluster.add().await;
    let learner = cluster.nodes[1].as_ref().expect("it runs");
    wait_until_serving(learner).await;
    let learner = id(learner).await;

    let any = cluster.nodes[0].as_ref().expect("it runs");
    let number = learner.to_string();
    let (code, output) = tollgate(any, &["node", "promote", &number]).await;
    assert!(code != 0 && output.contains("--learner"), "{output}");
    assert_eq!(cluster.voter_ids().await.len(), 1, "two eligible nodes are too few for three voters");

    cluster.add().await;
    cluster.voters(3).await;
    assert!(
        !cluster.voter_ids().await.contains(&learner),
        "the learner does not vote although it joined earlier"
    );
    let (code, output) =
        Process::run(&["run", "--learner", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"], &[]).await;
    assert!(code == 2 && output.contains("--join"), "a cluster needs a voter: {output}");
}

#[tokio::test]
async fn cluster_secrets_rotate_without_a_restart() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    let directory = cluster.data(0).to_owned();
    let stored_token = || std::fs::read_to_string(directory.join("join-token")).unwrap_or_default();
    let first = stored_token();
    // One node is down during all rotations.
    let down = id(cluster.nodes[2].as_ref().expect("it runs")).await;
    cluster.kill(2);
    let other = cluster.nodes[1].as_ref().expect("it runs");

    let (code, output) = tollgate(other, &["rotate", "join-token", "--valid-hours", "1"]).await;
    assert!(code == 0 && output.contains("tollgate-join-v1."), "{output}");
    until("the old token to be gone", async || stored_token().is_empty().then_some(())).await;
    let join =
        ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--cluster", "127.0.0.1:0", "--join"];
    let join: Vec<&str> = join.into_iter().chain([cluster.join_address()]).collect();
    let (code, refused) = Process::run(&join, &[("TOLLGATE_JOIN_TOKEN", first.trim())]).await;
    assert!(code != 0 && refused.contains("token"), "{refused}");

    let any = cluster.nodes[0].as_ref().expect("it runs");
    let (code, output) = tollgate(any, &["rotate", "join-token"]).await;
    assert!(code == 0 && output.contains(stored_token().trim()) && !stored_token().is_empty(), "{output}");
    let (code, output) = tollgate(any, &["rotate", "gossip-key"]).await;
    assert_eq!(code, 0, "{output}");
    let rotated: serde_json::Value = output.parse().unwrap();
    assert!(rotated["away"].as_array().unwrap().contains(&down.into()), "{output}");

    // That node restarts and a new node joins. Every node must see all the others.
    cluster.restart(2).await;
    cluster.add().await;
    for node in cluster.running() {
        until("all four to be seen", async || {
            let nodes = node.admin_json("/v1/nodes").await;
            let seen = nodes.as_array().into_iter().flatten().filter(|node| node["seen"] == true).count();
            (seen == 4).then_some(())
        })
        .await;
        wait_until_serving(node).await;
    }
    let request = TestRequest::post("/v1/cluster/join-token?hours=1", String::new());
    let response = cluster.running().next().expect("one runs").admin.send(&request).await;
    assert!(response.status == 400 && response.text().contains("valid_hours"), "{response:?}");
}

#[tokio::test]
async fn five_voters_survive_two_failures() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::with_voters(5, 5, &manifest(&mock_provider)).await;
    for node in cluster.running() {
        wait_until_serving(node).await;
    }
    let leader = cluster.leader().await;
    let other = (leader + 1) % 5;
    let lost = id(cluster.nodes[other].as_ref().expect("it runs")).await;
    cluster.kill(leader);
    cluster.kill(other);
    for node in cluster.running() {
        wait_until_serving(node).await;
    }
    assert_ne!(cluster.leader().await, leader);

    // One node restarts with its data. The other lost its data, so a new node joins and the old one is forgotten.
    cluster.restart(leader).await;
    cluster.add().await;
    cluster.voters(5).await;
    let any = cluster.running().next().expect("some run");
    let (code, output) = tollgate(any, &["node", "forget", &lost.to_string()]).await;
    assert_eq!(code, 0, "{output}");
    until("the lost one to be gone", async || {
        let nodes = any.admin_json("/v1/nodes").await;
        let ids: Vec<u64> = nodes.as_array()?.iter().filter_map(|node| node["id"].as_u64()).collect();
        (ids.len() == 5 && !ids.contains(&lost) && !cluster.voter_ids().await.contains(&lost)).then_some(())
    })
    .await;
    cluster.voters(5).await;
    for node in cluster.running() {
        wait_until_serving(node).await;
    }
    // The lost node's leases count as spent, and nothing else is missing.
    let row = any.ledger_row("sim", 1).await;
    let produced = mock_provider.model("sim").await;
    assert!(row["requests"].as_u64() <= produced["requests"].as_u64(), "{row}, {produced}");
}

#[tokio::test]
async fn a_node_is_unready_while_it_has_no_majority() {
    let mock_provider = MockProvider::start(&[]).await;
    let mut cluster = Cluster::start(3, &manifest(&mock_provider)).await;
    cluster.kill(1);
    cluster.kill(2);
    let survivor = cluster.nodes[0].as_ref().expect("it runs");
    let ready = TestRequest::get("/readyz");
    let unready = until("the node to become unready", async || {
        let response = survivor.admin.send(&ready).await;
        (response.status == 503).then_some(response)
    })
    .await;
    assert!(unready.text().contains("1 of 3 voters"), "{unready:?}");
    let (code, output) = tollgate(survivor, &["status"]).await;
    assert!(code == 1 && output.contains("no majority"), "{code}: {output}");
    assert_eq!(
        survivor.admin.send(&TestRequest::get("/healthz")).await.status,
        200,
        "a restart would not help"
    );
    cluster.restart(1).await;
    let survivor = cluster.nodes[0].as_ref().expect("it runs");
    until("its readiness", async || (survivor.admin.send(&ready).await.status == 200).then_some(())).await;
    wait_until_serving(survivor).await;
}

#[tokio::test]
async fn a_copy_of_a_running_node_does_not_start() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(2, &manifest(&mock_provider)).await;
    let node = cluster.nodes[1].as_ref().expect("it runs");
    wait_until_serving(node).await;
    let copies = tempfile::tempdir().expect("a directory");
    let copy = copies.path().join("copy");
    copy_dir(cluster.data(1), &copy);
    let any = "127.0.0.1:0";
    let arguments = ["run", "--cluster", any, "--data", text(&copy), "--listen", any, "--admin", any];
    let start = Process::run(&arguments, &[]);
    let (code, output) = tokio::time::timeout(Duration::from_secs(30), start).await.expect("it ends");
    assert!(code != 0 && output.contains("this data folder belongs to node"), "{output}");
    wait_until_serving(node).await;
}

fn copy_dir(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory").map(|entry| entry.expect("an entry")) {
        let path = entry.path();
        let copy = to.join(entry.file_name());
        if path.is_dir() {
            copy_dir(&path, &copy);
        } else {
            std::fs::copy(&path, &copy).expect("a copy");
        }
    }
}

#[tokio::test]
async fn a_request_waits_through_an_election_but_not_for_a_lost_quorum() {
    let mock_provider = MockProvider::start(&[]).await;
    let budget = "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {name: each}\n\
                  spec: {unit: requests, limit: 100, window: {lifetime: true}, per: ['header:x-user']}\n";
    let manifest = GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", "", &rule("sim", "{name: provider}", ""))
        + budget;
    let mut cluster = Cluster::start(3, &manifest).await;
    // Each user's first request needs a lease.
    let first_of = |user| TestRequest::chat("sim").header("x-user", user);
    let leader = cluster.leader().await;
    let client = cluster.nodes[(leader + 1) % 3].as_ref().unwrap().client;
    until("the budget", async || (client.send(&first_of("a")).await.status == 200).then_some(())).await;
    cluster.kill(leader);
    let sent = std::time::Instant::now();
    let response = client.send(&first_of("b")).await;
    // On a busy machine, an election can take so long that the node reports a partition.
    assert!(response.status == 200 || sent.elapsed() > Duration::from_secs(3), "{}", response.text());
    cluster.kill((leader + 2) % 3);
    client.send(&first_of("c")).await.expect(503);
}

#[tokio::test]
async fn status_names_the_file_and_line_of_a_problem() {
    let gateway =
        Gateway::start("kind: Budget\nmetadata: {name: b}\nspec: {unit: requests, limit: lots}\n").await;
    let (_, output) = tollgate(&gateway, &["status"]).await;
    assert!(
        output.contains(&format!("problem: {}:3: Budget default/b", gateway.file().display())),
        "{output}"
    );
}

#[tokio::test]
async fn the_node_list_shows_versions() {
    let gateway = Gateway::start(GATEWAY).await;
    let (_, output) = tollgate(&gateway, &["node", "list"]).await;
    let last_column: Vec<_> = output.lines().filter_map(|line| line.split_whitespace().last()).collect();
    assert_eq!(last_column, ["VERSION", env!("CARGO_PKG_VERSION")], "{output}");
}

#[tokio::test]
async fn a_graceful_shutdown_is_not_logged_as_a_raft_failure() {
    let mut cluster = Cluster::start(3, GATEWAY).await;
    // A call from the new leader races with each shutdown.
    for _ in 0..5 {
        let leader = cluster.leader().await;
        let mut node = cluster.nodes[leader].take().unwrap();
        node.process.terminate();
        assert!(node.process.exited().await.success());
        let output = node.process.output();
        assert!(!output.contains("RaftCore"), "{output}");
        cluster.restart(leader).await;
    }
}
