//! Random edits, typos, half-written files, restarts with old files and rollbacks on three nodes under traffic.
//!
//! The Consumer `steady` and its model `m` are never changed, so its requests must all succeed. No revoked key may work
//! again, and each preview must predict exactly the keys and models that come and go.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::sleep;
use tollgate_admin_types::resources::WRITTEN_MEDIA_TYPE;
use tollgate_harness::{Client, TestRequest, until};

use super::site::{Site, chat, consumer, resource, route};

const NODES: usize = 3;
const STEPS: usize = 25;
/// Longer than a node usually takes to notice that a file has changed.
const RELOAD: Duration = Duration::from_millis(700);

/// What a configuration file has besides the steady part.
#[derive(Clone, Default, PartialEq, Eq)]
struct Files {
    consumers: BTreeSet<String>,
    models: BTreeSet<String>,
}

struct Run<'a> {
    site: Site,
    rng: StdRng,
    /// The client addresses that get traffic.
    serving: &'a RefCell<Vec<SocketAddr>>,
    /// The newest files, and those that each node has.
    newest: Files,
    of_node: [Files; NODES],
    /// The Consumers that were applied through the admin API, and whose keys work.
    applied: BTreeSet<String>,
    revoked: BTreeSet<String>,
    /// Names are never used twice.
    names: usize,
}

/// `TOLLGATE_CHANGE_SEEDS=10..50` selects other seeds.
#[tokio::test]
async fn random_changes_harm_only_whom_they_concern() {
    let seeds = std::env::var("TOLLGATE_CHANGE_SEEDS").unwrap_or_else(|_| "1..2".to_owned());
    let (start, end) = seeds.split_once("..").expect("TOLLGATE_CHANGE_SEEDS is a range, such as 10..50");
    for seed in start.parse().unwrap()..end.parse().unwrap() {
        let serving = RefCell::default();
        let mut run = Run::start(seed, &serving).await;
        tokio::select! {
            () = send_steadily(&serving) => {}
            () = Box::pin(run.play(seed)) => {}
        }
    }
}

async fn send_steadily(serving: &RefCell<Vec<SocketAddr>>) {
    for turn in 0_usize.. {
        let address = {
            let all = serving.borrow();
            all[turn % all.len()]
        };
        let response = Client::new(&address.to_string()).try_send(&chat("sk-steady", "m")).await;
        // A node that was taken out of service meanwhile may have stopped.
        let is_served = response.as_ref().is_some_and(|response| response.status == 200);
        assert!(is_served || !serving.borrow().contains(&address), "request {turn} got {response:?}");
        sleep(Duration::from_millis(25)).await;
    }
}

/// The texts in a list, or in this field of its items.
fn names(list: &Value, field: &str) -> BTreeSet<String> {
    let name = |item: &Value| item.get(field).unwrap_or(item).as_str().unwrap().replace("default/", "");
    list.as_array().into_iter().flatten().map(name).collect()
}

impl<'a> Run<'a> {
    async fn start(seed: u64, serving: &'a RefCell<Vec<SocketAddr>>) -> Self {
        let mut run = Self {
            site: Site::new().await,
            rng: StdRng::seed_from_u64(seed),
            serving,
            newest: Files::default(),
            of_node: Default::default(),
            applied: BTreeSet::new(),
            revoked: BTreeSet::new(),
            names: 0,
        };
        let first =
            Files { consumers: (0..3).map(|_| run.new_name()).collect(), models: [run.new_name()].into() };
        for _ in 0..NODES {
            run.site.add(&run.text(&first)).await;
        }
        run.of_node.fill(first.clone());
        run.newest = first;
        until("three voters", async || {
            let nodes = run.site.node(0).admin_json("/v1/nodes").await;
            nodes.as_array().unwrap().iter().all(|node| node["role"] == "voter").then_some(())
        })
        .await;
        run.serve_on_all();
        run
    }

    async fn play(&mut self, seed: u64) {
        for step in 0..STEPS {
            let choice = self.rng.random_range(0..10);
            println!("seed {seed}, step {step}: {choice}");
            match choice {
                0..3 => self.edit().await,
                3 => self.roll_out().await,
                4 => self.make_typo().await,
                5 => self.write_half().await,
                6 => self.restart().await,
                7 => self.apply_and_revoke().await,
                8 => self.roll_back().await,
                _ => {
                    self.edit().await;
                    self.restart().await;
                }
            }
            self.check().await;
        }
    }

    /// Checks that all nodes come to serve the newest files, and that none accepts a revoked key.
    async fn check(&self) {
        for name in self.newest.consumers.iter().chain(&self.applied) {
            self.site.wait_for(name, "m", 200).await;
        }
        for model in &self.newest.models {
            self.site.wait_for("steady", model, 200).await;
        }
        for name in &self.revoked {
            self.site.expect(name, 401).await;
        }
    }

    /// Changes the newest files on one node that has them, and compares the result with the preview.
    async fn edit(&mut self) {
        let mut next = self.newest.clone();
        for list in [&mut next.consumers, &mut next.models] {
            if self.rng.random_bool(0.6)
                && let Some(name) = list.iter().choose(&mut self.rng).cloned()
            {
                list.remove(&name);
            }
            list.extend(self.rng.random_bool(0.6).then(|| self.new_name()));
        }
        let node = self.current_node();
        let request = TestRequest::post("/v1/diff?prune=all", self.written(&next))
            .header("content-type", WRITTEN_MEDIA_TYPE);
        let preview = self.site.node(node).admin.send(&request).await.expect(200).json();
        self.site.write(node, &self.text(&next));

        let lost: BTreeSet<_> = self.newest.consumers.difference(&next.consumers).cloned().collect();
        let removed: BTreeSet<_> = self.newest.models.difference(&next.models).cloned().collect();
        let added: BTreeSet<_> = next.models.difference(&self.newest.models).cloned().collect();
        for name in &lost {
            self.site.wait_for(name, "m", 401).await;
        }
        for model in &removed {
            self.site.wait_for("steady", model, 404).await;
        }
        let effects = &preview["effects"];
        assert_eq!(names(&effects["lost_access"], "caller"), lost, "{preview}");
        assert_eq!(names(&effects["models_removed"], ""), removed, "{preview}");
        assert_eq!(names(&effects["models_added"], ""), added, "{preview}");
        self.revoked.extend(lost);
        self.of_node[node] = next.clone();
        self.newest = next;
    }

    /// Gives a node the newest files, and waits until it has loaded them.
    async fn roll_out(&mut self) {
        let node = self.rng.random_range(0..NODES);
        self.of_node[node] = self.newest.clone();
        self.load(node).await;
    }

    /// Writes a node's files. A Consumer without keys comes and goes with them, which shows when they are loaded.
    async fn load(&mut self, node: usize) {
        let text = self.text(&self.of_node[node]);
        let marker = self.new_name();
        for (marked, is_stored) in [(text.clone() + &resource("Consumer", &marker, ""), true), (text, false)]
        {
            self.site.write(node, &marked);
            until("the files to be loaded", async || {
                let found = self.site.node(node).admin_json(&format!("/v1/resources?search={marker}")).await;
                ((found["total"] == 1) == is_stored).then_some(())
            })
            .await;
        }
    }

    /// Adds a broken policy and a Consumer that it may be meant for, and takes both out again.
    async fn make_typo(&mut self) {
        let typos = [
            resource("Budget", "typo", "match: {teams: a}, unit: requests, limit: 1, window: {every: day}"),
            resource("Guardrail", "typo", "mtach: {team: a}, rules: [{name: r, words: [x]}]"),
            resource("SecurityPolicy", "typo", "targetRefz: [], cors: {}"),
        ];
        let typo = typos.into_iter().choose(&mut self.rng).unwrap();
        let node = self.rng.random_range(0..NODES);
        let newcomer = self.new_name();
        let text = self.text(&self.of_node[node]);
        self.site.write(node, &(text.clone() + &typo + &consumer(&newcomer, "team: a")));
        self.site.wait_for_problems(node, |problems| problems.contains(&format!("default/{newcomer}"))).await;
        self.site.expect(&newcomer, 401).await;
        self.check().await;
        self.site.write(node, &text);
        self.site.wait_for_problems(node, |problems| !problems.contains("default/typo")).await;
    }

    /// Cuts a node's file anywhere after the steady part for a while.
    async fn write_half(&mut self) {
        let node = self.rng.random_range(0..NODES);
        let text = self.text(&self.of_node[node]);
        let steady = self.text(&Files::default()).len();
        self.site.write(node, &text[..self.rng.random_range(steady..=text.len())]);
        sleep(RELOAD).await;
        self.load(node).await;
    }

    /// Restarts a node with the files that it has, however old.
    async fn restart(&mut self) {
        let node = self.rng.random_range(0..NODES);
        let address = self.site.node(node).client.address;
        self.serving.borrow_mut().retain(|other| *other != address);
        self.site.stop(node).await;
        self.site.start(node, &[]).await;
        self.site.wait_for("steady", "m", 200).await;
        self.serve_on_all();
    }

    /// Applies two Consumers through the admin API, and revokes the key of one.
    async fn apply_and_revoke(&mut self) {
        let kept = self.new_name();
        let revoked = self.new_name();
        self.site.apply(&(consumer(&kept, "") + &consumer(&revoked, ""))).await;
        self.site.wait_for(&revoked, "m", 200).await;
        if self.rng.random() {
            self.site.command(&["key", "delete", &format!("{revoked}/main")]).await;
        } else {
            self.site.command(&["delete", "consumer", &revoked]).await;
        }
        self.site.wait_for(&revoked, "m", 401).await;
        self.applied.insert(kept);
        self.revoked.insert(revoked);
    }

    /// Returns to any revision. The preview says which keys go.
    async fn roll_back(&mut self) {
        let revision =
            self.site.history().await.into_iter().choose(&mut self.rng).unwrap()["revision"].clone();
        let send = async |is_dry_run: bool| {
            let body = json!({"to": revision, "dry_run": is_dry_run}).to_string();
            self.site.node(0).admin.send(&TestRequest::post("/v1/rollback", body)).await.expect(200).json()
        };
        let lost = names(&send(true).await["effects"]["lost_access"], "caller");
        send(false).await;
        assert!(lost.is_subset(&self.applied), "a rollback changes no file: {lost:?}");
        for name in lost {
            self.site.wait_for(&name, "m", 401).await;
            self.applied.remove(&name);
            self.revoked.insert(name);
        }
    }

    fn current_node(&mut self) -> usize {
        (0..NODES).filter(|node| self.of_node[*node] == self.newest).choose(&mut self.rng).unwrap()
    }

    fn serve_on_all(&self) {
        *self.serving.borrow_mut() = self.site.clients().map(|client| client.address).collect();
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("n{:03}", self.names)
    }

    fn text(&self, files: &Files) -> String {
        let routes = files.models.iter().map(|model| route(model, model));
        let consumers = files.consumers.iter().map(|name| consumer(name, ""));
        self.site.base(&consumer("steady", "")) + &routes.chain(consumers).collect::<String>()
    }

    /// The files as `tollgate diff` sends them.
    fn written(&self, files: &Files) -> String {
        let (loaded, _problems) = tollgate_crds::parse("next.yaml", &self.text(files), &|_| None);
        json!(loaded.iter().map(tollgate_crds::Loaded::source).collect::<Vec<_>>()).to_string()
    }
}
