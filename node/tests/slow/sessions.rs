//! Budgets per agent session.

use futures_util::future::join_all;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

/// Each session may send two requests.
fn manifest(mock_provider: &MockProvider, sessions: &str) -> String {
    let consumer = |name| {
        format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: sk-{name}}}]}}\n")
    };
    let budget = format!(
        "---\nkind: Budget\nmetadata: {{name: run}}\n\
         spec: {{per: [session], sessions: {{{sessions}}}, unit: requests, limit: 2, window: {{lifetime: true}}}}\n"
    );
    let routes =
        openai("openai", &mock_provider.address()) + &route("all", "", &rule("m", "{name: openai}", ""));
    [GATEWAY, &routes, &consumer("ada"), &consumer("bob"), &budget].concat()
}

fn chat(name: &str, headers: &[(&str, &str)]) -> TestRequest {
    let request = TestRequest::chat("m").header("authorization", &format!("Bearer sk-{name}"));
    headers.iter().fold(request, |request, (name, value)| request.header(name, value))
}

type Headers<'a> = &'a [(&'a str, &'a str)];

#[tokio::test]
async fn a_run_and_its_subagents_share_one_limit_on_all_nodes() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, &manifest(&mock_provider, "")).await;
    let claude = "x-claude-code-session-id";
    let long = "é/ ".repeat(300);
    #[rustfmt::skip]
    let runs: [[Headers<'_>; 3]; 6] = [
        // the agent                                 its subagent                                                  and that one's
        [&[("agent-session-id", "e")],               &[("agent-session-id", "e"), (claude, "e1")],                 &[("agent-session-id", "e")]],
        [&[(claude, "c")],                           &[(claude, "c"), ("x-claude-code-agent-id", "c1")],           &[(claude, "c"), ("x-claude-code-agent-id", "c2")]],
        [&[("session-id", "x"), ("thread-id", "x")], &[("session-id", "x"), ("thread-id", "x1"), ("x-codex-parent-thread-id", "x")], &[("session-id", "x"), ("thread-id", "x2"), ("x-codex-parent-thread-id", "x1")]],
        [&[("session_id", "y")],                     &[("session_id", "y1"), ("x-codex-parent-thread-id", "y")],   &[("session_id", "y2"), ("x-codex-parent-thread-id", "y1")]],
        [&[("x-session-id", "o")],                   &[("x-session-id", "o1"), ("x-parent-session-id", "o")],      &[("x-session-id", "o2"), ("x-parent-session-id", "o1")]],
        [&[(claude, &long)],                         &[(claude, &long)],                                           &[(claude, &long)]],
    ];
    for run in runs {
        for ((node, headers), status) in cluster.running().zip(run).zip([200, 200, 429]) {
            assert_eq!(node.send(&chat("ada", headers)).await.status, status, "{headers:?}");
        }
        cluster.running().next().unwrap().send(&chat("bob", run[0])).await.expect(200);
    }
}

#[tokio::test]
async fn a_budget_says_what_happens_without_a_session() {
    let mock_provider = MockProvider::start(&[]).await;
    for (setting, expected) in [("Share", [200, 200, 429, 200]), ("Skip", [200; 4]), ("Refuse", [400; 4])] {
        let gateway = Gateway::start(&manifest(&mock_provider, &format!("withoutSession: {setting}"))).await;
        for (name, status) in ["ada", "ada", "ada", "bob"].into_iter().zip(expected) {
            let response = gateway.send(&chat(name, &[])).await.expect(status);
            assert_eq!(response.text().contains("agent-session-id"), status == 400);
        }
        let response = gateway.send(&chat("ada", &[("agent-session-id", "one")])).await.expect(200);
        assert_eq!(gateway.logged(&response).await["session"], "one");
    }
}

#[tokio::test]
async fn an_idle_session_expires() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, "idleTimeout: 3s")).await;
    let request = chat("ada", &[("agent-session-id", "one")]);
    for status in [200, 200, 429] {
        gateway.send(&request).await.expect(status);
    }
    for _ in 0..12 {
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        gateway.send(&request).await.expect(429); // A loop that retries is not idle.
    }
    let keys = async || gateway.admin_json("/v1/budgets").await["budgets"][0]["buckets"].to_string();
    until("the bucket", async || keys().await.contains("one").then_some(())).await;
    until("its end", async || (keys().await == "[]").then_some(())).await;
    gateway.send(&request).await.expect(200);
    gateway.ledger_row("m", 3).await;
}

#[tokio::test]
async fn refusals_do_not_keep_the_shared_session_alive() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, "idleTimeout: 3s")).await;
    let request = chat("ada", &[]);
    for status in [200, 200, 429] {
        gateway.send(&request).await.expect(status);
    }
    until("a new session", async || (gateway.send(&request).await.status == 200).then_some(())).await;
    for status in [200, 429] {
        gateway.send(&request).await.expect(status);
    }
    gateway.ledger_row("m", 4).await;
}

#[tokio::test]
async fn a_remainder_of_tokens_does_not_keep_the_shared_session_alive() {
    let mock_provider = MockProvider::start(&[]).await;
    let tokens =
        manifest(&mock_provider, "idleTimeout: 3s").replace("requests, limit: 2", "totalTokens, limit: 300");
    let cluster = Cluster::start(3, &tokens).await;
    let request = chat("ada", &[]).with("max_tokens", 20);
    for status in [429, 200] {
        until(&format!("status {status} on all nodes"), async || {
            let responses = join_all(cluster.running().map(|node| node.send(&request))).await;
            responses.iter().all(|response| response.status == status).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn an_operator_names_a_session_with_its_consumer() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, "")).await;
    let admin = gateway.admin.address.to_string();
    let request = chat("ada", &[("agent-session-id", "one")]);
    let run = async |words: &str| {
        let arguments: Vec<_> = words.split(' ').chain(["--reason", "test", "--admin", &admin]).collect();
        Process::run(&arguments, &[]).await.0
    };
    assert_eq!(
        [run("budget give run 1 --for ada/one").await, run("budget give run 1 --for session=eve/one").await],
        [0, 1]
    );
    for status in [200, 200, 200, 429] {
        gateway.send(&request).await.expect(status);
    }
    until("the reset", async || (run("budget reset run --for ada/one").await == 0).then_some(())).await;
    until("a response", async || (gateway.send(&request).await.status == 200).then_some(())).await;
}
