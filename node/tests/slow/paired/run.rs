//! One run: plays the traffic and the events on a cluster, and collects what each team got.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::sleep;
use tollgate_harness::slow_disk::SlowDisks;
use tollgate_harness::slow_link::SlowLink;
use tollgate_harness::{TestRequest, TestResponse, ports, until};

use super::change::{Change, STALL};
use super::deployment::{Deployment, Node, State};
use super::manifest;
use super::provider::Provider;
use super::traffic::{Call, Phase, Team};

/// The far node's link carries the large change in eight seconds.
const FAR_BYTES_PER_SECOND: u32 = 750_000;

/// What one team got in a run.
pub(super) struct TeamResult {
    pub(super) calls: Vec<CallResult>,
    /// The cost in the ledger, in nano-dollars.
    pub(super) charged: u64,
    /// The nano-dollars that its budget lost with machines.
    pub(super) forfeited: u64,
}

/// What one call got.
pub(super) struct CallResult {
    pub(super) call: Call,
    /// `None` if the connection broke.
    pub(super) reply: Option<Reply>,
    pub(super) error_body: String,
    pub(super) wait: Duration,
    pub(super) billed_tokens: u64,
    pub(super) node: usize,
    /// The call's machine was lost, during the call or later.
    pub(super) was_on_lost_machine: bool,
}

/// The parts of a response that must not differ between runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) finish_reason: String,
    pub(super) text: String,
}

pub(super) type Results = BTreeMap<Team, TeamResult>;

/// A cluster that is ready for traffic.
pub(super) struct Run {
    changes: Vec<Change>,
    deployment: Deployment,
    provider: Provider,
    disks: SlowDisks,
    /// The manifests of `Change::LargeApply`, if the run has it.
    large_change: Option<String>,
    /// The team and number of each call that has ended.
    ended: RefCell<BTreeSet<(Team, usize)>>,
    _link: Option<SlowLink>,
}

impl Run {
    pub(super) async fn start(changes: &[Change]) -> Self {
        let provider = Provider::start(changes).await;
        let disks = SlowDisks::build();
        let joiner_arguments: &[&str] =
            if changes.contains(&Change::LeavingVoter) { &["--leave-on-stop"] } else { &[] };
        let file = manifest::file(&provider, changes);
        let mut deployment = Deployment::start(&file, &disks.variables(), joiner_arguments).await;
        if changes.contains(&Change::AnotherNode) {
            deployment.add(ports::reserve(), &[]).await;
        }
        if changes.contains(&Change::HungCacheNode) {
            deployment.add(ports::reserve(), &["--learner"]).await;
            deployment.nodes.last().unwrap().state.set(State::Down);
        }
        let mut link = None;
        if changes.contains(&Change::FarNode) {
            let port = ports::reserve();
            let link = link.insert(SlowLink::start(port, FAR_BYTES_PER_SECOND).await);
            deployment.add(port, &["--learner", "--advertise", &link.address.to_string()]).await;
        }
        // This takes seconds on a busy machine. During the traffic it would stop the provider, which shares the thread.
        let large_change = changes.contains(&Change::LargeApply).then(manifest::large_change);
        let run = Self {
            changes: changes.to_vec(),
            deployment,
            provider,
            disks,
            large_change,
            ended: RefCell::default(),
            _link: link,
        };
        run.wait_for_key(Team::Search).await;
        run
    }

    pub(super) async fn play(&self, calls: &[Call]) -> Results {
        let mut results = self.play_phase(calls, Phase::Before).await;
        // A node that is down before the events is that of `Change::HungCacheNode`.
        let hung = self.deployment.nodes.iter().find(|node| node.state.get() == State::Down);
        hung.inspect(|node| node.hang());
        let (during, ()) = tokio::join!(self.play_phase(calls, Phase::During), self.play_events(calls));
        hung.inspect(|node| node.lose());
        results.extend(during);
        // A new key would be held while a policy is broken.
        self.deployment.remove_invalid();
        self.deployment.apply("newcomers.yaml", &manifest::consumer(Team::Newcomers)).await;
        self.wait_for_key(Team::Newcomers).await;
        results.extend(self.play_phase(calls, Phase::After).await);
        self.deployment.remove_lost().await;
        let was_processed = !self.provider.processor.take_received().is_empty();
        assert_eq!(was_processed, self.changes.contains(&Change::SlowProcessor), "calls at the processor");

        for result in &mut results {
            result.billed_tokens = self.provider.work(result.call.team, result.call.number).billed_tokens;
            result.was_on_lost_machine = self.deployment.nodes[result.node].state.get() == State::Lost;
        }
        let mut teams = Results::new();
        for team in Team::ALL {
            let calls: Vec<_> = results.extract_if(.., |result| result.call.team == team).collect();
            let charged = self.charged(team, &calls).await;
            let forfeited = self.deployment.forfeited(&team.name()).await;
            teams.insert(team, TeamResult { calls, charged, forfeited });
        }
        teams
    }

    async fn play_phase(&self, calls: &[Call], phase: Phase) -> Vec<CallResult> {
        join_all(calls.iter().filter(|call| call.phase == phase).map(|call| self.send(*call))).await
    }

    async fn send(&self, call: Call) -> CallResult {
        sleep(call.delay).await;
        let serving = self.deployment.serving();
        let node = serving[call.number % serving.len()];
        let started = Instant::now();
        node.open_calls.update(|open| open + 1);
        let response = node.client.try_send(&call.request(&self.changes)).await;
        node.open_calls.update(|open| open - 1);
        self.ended.borrow_mut().insert((call.team, call.number));
        let response = response.filter(|response| !response.truncated);
        let error = response.as_ref().filter(|response| response.status != 200);
        CallResult {
            call,
            wait: started.elapsed(),
            error_body: error.map_or("", TestResponse::text).to_owned(),
            reply: response.as_ref().map(Reply::of),
            billed_tokens: 0,
            node: self.deployment.nodes.iter().position(|other| std::ptr::eq(other, node)).unwrap(),
            was_on_lost_machine: false,
        }
    }

    /// Plays the events one after the other, once the long streams are running. Three voters can spare only one, so a
    /// machine is lost last, and only once.
    async fn play_events(&self, calls: &[Call]) {
        for call in calls.iter().filter(|call| call.team == Team::Writers && call.phase == Phase::During) {
            until("a long stream to begin or be refused", async || {
                let has_begun = self.provider.work(call.team, call.number).attempts > 0;
                (has_begun || self.ended.borrow().contains(&(call.team, call.number))).then_some(())
            })
            .await;
        }
        let has = |change| self.changes.contains(&change);
        if has(Change::StalledDisks) {
            self.delay_disks(Duration::from_hours(1));
            sleep(STALL).await;
            self.delay_disks(Duration::ZERO);
        }
        if let Some(large_change) = &self.large_change {
            self.deployment.apply("large.yaml", large_change).await;
        }
        if has(Change::Restart) {
            self.deployment.restart().await;
        }
        if has(Change::MistypedRestart) {
            self.deployment.restart_with_typo().await;
        }
        if has(Change::MistypedBudget) {
            let budget = "match: {teams: writers}, unit: requests, limit: 1, window: {every: day}";
            self.deployment
                .append(&format!("---\nkind: Budget\nmetadata: {{name: typo}}\nspec: {{{budget}}}\n"))
                .await;
        }
        if has(Change::NeedlessFailOpen) {
            self.deployment.command(&["budget", "fail-open", "--for", "1h"]).await;
        }
        if has(Change::LeavingVoter) {
            self.deployment.follower().await.stop().await;
        }
        if has(Change::LostLeader) {
            self.deployment.leader().await.lose();
        } else if has(Change::LostMachine) {
            self.deployment.follower().await.lose();
        }
    }

    fn delay_disks(&self, delay: Duration) {
        for pid in self.deployment.serving().into_iter().map(Node::pid) {
            self.disks.delay_process(pid, delay);
        }
    }

    async fn wait_for_key(&self, team: Team) {
        let request =
            TestRequest::get("/v1/models").header("authorization", &format!("Bearer sk-{}", team.name()));
        for node in self.deployment.serving() {
            let is_known = async || (node.client.send(&request).await.status == 200).then_some(());
            until(&format!("every node to know the key of {team:?}"), is_known).await;
        }
    }

    /// The team's cost, once the ledger has every whole response of the surviving nodes.
    async fn charged(&self, team: Team, calls: &[CallResult]) -> u64 {
        let reported = calls.iter().filter(|result| result.is_whole() && !result.was_on_lost_machine);
        let tokens: u64 = reported.map(|result| result.billed_tokens).sum();
        until(&format!("{tokens} tokens of {team:?} in the ledger"), async || {
            let ledger = self.deployment.admin_json("/v1/ledger?group_by=team").await;
            let row = ledger["rows"]
                .as_array()?
                .iter()
                .find(|row| row["team"] == team.name())
                .unwrap_or(&Value::Null);
            let is_complete = row["usage"]["total"].as_u64().unwrap_or(0) >= tokens;
            is_complete.then(|| row["cost_nano_usd"].as_u64().unwrap_or(0))
        })
        .await
    }
}

impl CallResult {
    pub(super) fn is_whole(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| reply.finish_reason == "stop")
    }
}

impl Reply {
    fn of(response: &TestResponse) -> Self {
        let mut reply = Self { status: response.status, finish_reason: String::new(), text: String::new() };
        let is_stream =
            response.header("content-type").is_some_and(|kind| kind.starts_with("text/event-stream"));
        let bodies: Vec<String> = if is_stream {
            response.events().into_iter().map(|event| event.data).collect()
        } else {
            vec![response.text().to_owned()]
        };
        for body in bodies.iter().filter_map(|body| serde_json::from_str::<Value>(body).ok()) {
            let choice = &body["choices"][0];
            reply.text.extend(choice[if is_stream { "delta" } else { "message" }]["content"].as_str());
            reply.finish_reason.extend(choice["finish_reason"].as_str());
        }
        reply
    }
}
