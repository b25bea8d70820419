//! Real nodes behind a load balancer, and what operators and accidents do to them. As in the README, only the first
//! node has the configuration file.

use std::cell::{Cell, RefCell};
use std::fs;

use serde_json::Value;
use tempfile::TempDir;
use tollgate_harness::{Client, Process, TestRequest, ports, until};

const FILE: &str = "tollgate.yaml";
const INVALID_FOLLOWS: &str = "\n# The rest is invalid.\n";
const VOTERS: usize = 3;

/// A cluster whose nodes keep their addresses when they restart.
pub(super) struct Deployment {
    pub(super) nodes: Vec<Node>,
    directory: TempDir,
    variables: Vec<(String, String)>,
}

/// One machine.
pub(super) struct Node {
    name: String,
    pub(super) client: Client,
    admin: Client,
    cluster_port: u16,
    arguments: Vec<String>,
    process: RefCell<Option<Process>>,
    pub(super) state: Cell<State>,
    /// The calls that the load balancer has sent to the node, and that have not ended.
    pub(super) open_calls: Cell<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The node is stopping, stopped or starting.
    Down,
    Serving,
    Lost,
}

impl Node {
    pub(super) fn pid(&self) -> u32 {
        self.process.borrow().as_ref().unwrap().id()
    }

    /// Takes the node out of the load balancer, and sends it SIGTERM.
    pub(super) async fn stop(&self) {
        self.state.set(State::Down);
        until("the load balancer to drain the node", async || (self.open_calls.get() == 0).then_some(()))
            .await;
        let mut process = self.process.take().unwrap();
        process.terminate();
        assert!(process.exited().await.success(), "{}", process.output());
    }

    /// Stops the node's process, but leaves its connections open.
    pub(super) fn hang(&self) {
        self.process.borrow().as_ref().unwrap().signal(tollgate_harness::process::Signal::STOP);
    }

    /// Kills the node for good.
    pub(super) fn lose(&self) {
        self.state.set(State::Lost);
        self.process.take();
    }

    async fn admin_json(&self, path: &str) -> Value {
        until(path, async || {
            let response = self.admin.send(&TestRequest::get(path)).await;
            (response.status == 200).then(|| response.json())
        })
        .await
    }
}

impl Deployment {
    /// Starts three voters. The two that join get `joiner_arguments`.
    pub(super) async fn start(manifest: &str, variables: &[(&str, &str)], joiner_arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), manifest).unwrap();
        let variables = variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let mut deployment = Self { nodes: Vec::new(), directory, variables };
        deployment.add(ports::reserve(), &[]).await;
        for _ in 1..VOTERS {
            deployment.add(ports::reserve(), joiner_arguments).await;
        }
        until("three voters", async || {
            let nodes = deployment.admin_json("/v1/nodes").await;
            let voters = nodes.as_array()?.iter().filter(|node| node["role"] == "voter");
            (voters.count() == VOTERS).then_some(())
        })
        .await;
        deployment
    }

    /// Starts a node with further arguments of `tollgate run`.
    pub(super) async fn add(&mut self, cluster_port: u16, more: &[&str]) {
        let name = format!("node-{}", self.nodes.len());
        let client = Client::new(&format!("127.0.0.1:{}", ports::reserve()));
        let admin = Client::new(&format!("127.0.0.1:{}", ports::reserve()));
        let mut arguments = vec![
            "run".to_owned(),
            format!("--node={name}"),
            format!("--data={}", self.path(&name)),
            format!("--listen={}", client.address),
            format!("--admin={}", admin.address),
            "--cluster".to_owned(),
            format!("127.0.0.1:{cluster_port}"),
        ];
        if let Some(first) = self.nodes.first() {
            arguments.push(format!("--join=127.0.0.1:{}", first.cluster_port));
            arguments.push(format!("--join-token-file={}", self.path("node-0/join-token")));
        }
        arguments.extend(more.iter().map(ToString::to_string));
        let node = Node {
            name,
            client,
            admin,
            cluster_port,
            arguments,
            process: RefCell::default(),
            state: Cell::new(State::Down),
            open_calls: Cell::new(0),
        };
        self.launch(&node, self.nodes.is_empty().then_some(FILE)).await.unwrap();
        self.nodes.push(node);
    }

    /// Starts the node and waits until it is ready. The error is the output of a node that exits instead.
    async fn launch(&self, node: &Node, file: Option<&str>) -> Result<(), String> {
        let file = file.map(|name| self.path(name));
        let mut arguments: Vec<&str> = node.arguments.iter().map(String::as_str).collect();
        arguments.extend(file.iter().flat_map(|path| ["-f", path]));
        let variables: Vec<_> =
            self.variables.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let mut process = Process::start(&arguments, &variables);
        until("the node to be ready or to exit", async || {
            if process.has_exited() {
                return Some(Err(process.output()));
            }
            let probe = node.admin.try_send(&TestRequest::get("/readyz")).await?;
            (probe.status == 200).then_some(Ok(()))
        })
        .await?;
        node.process.replace(Some(process));
        node.state.set(State::Serving);
        Ok(())
    }

    /// Restarts the node that has the file.
    pub(super) async fn restart(&self) {
        self.nodes[0].stop().await;
        self.launch(&self.nodes[0], Some(FILE)).await.unwrap();
    }

    /// Restarts that node with a path that does not exist. If the node exits, it stays down.
    pub(super) async fn restart_with_typo(&self) {
        self.nodes[0].stop().await;
        if let Err(output) = self.launch(&self.nodes[0], Some("tolgate.yaml")).await {
            println!("{output}");
        }
    }

    /// The nodes that the load balancer sends calls to.
    pub(super) fn serving(&self) -> Vec<&Node> {
        self.nodes.iter().filter(|node| node.state.get() == State::Serving).collect()
    }

    pub(super) async fn leader(&self) -> &Node {
        until("a leader", async || {
            for node in self.serving() {
                let status = node.admin_json("/v1/status").await;
                if status["cluster"]["leader"] == status["cluster"]["node"] {
                    return Some(node);
                }
            }
            None
        })
        .await
    }

    /// A voter that neither leads nor has the file.
    pub(super) async fn follower(&self) -> &Node {
        let leader = self.leader().await;
        self.nodes[1..VOTERS].iter().find(|node| node.name != leader.name).unwrap()
    }

    /// Removes the lost nodes from the cluster, which forfeits their leases.
    pub(super) async fn remove_lost(&self) {
        for node in self.nodes.iter().filter(|node| node.state.get() == State::Lost) {
            self.command(&["node", "remove", &node.name]).await;
        }
    }

    /// Adds an invalid resource to the configuration file, and waits until the cluster reports it.
    pub(super) async fn append(&self, invalid: &str) {
        let text = fs::read_to_string(self.path(FILE)).unwrap();
        fs::write(self.path(FILE), format!("{text}{INVALID_FOLLOWS}{invalid}")).unwrap();
        until("the problem", async || {
            let status = self.admin_json("/v1/status").await;
            status["config"]["problems"].to_string().contains("rejected").then_some(())
        })
        .await;
    }

    /// Removes what [`Self::append`] has added, if anything.
    pub(super) fn remove_invalid(&self) {
        let text = fs::read_to_string(self.path(FILE)).unwrap_or_default();
        if let Some((valid, _)) = text.split_once(INVALID_FOLLOWS) {
            fs::write(self.path(FILE), valid).unwrap();
        }
    }

    pub(super) async fn apply(&self, name: &str, manifest: &str) {
        fs::write(self.path(name), manifest).unwrap();
        self.command(&["apply", "-f", &self.path(name)]).await;
    }

    /// Runs a command until it succeeds, as an operator would during an election.
    pub(super) async fn command(&self, arguments: &[&str]) {
        let admin = format!("--admin={}", self.serving()[0].admin.address);
        let arguments = [arguments, &[&admin]].concat();
        until(&arguments.join(" "), async || {
            let (code, output) = Process::run(&arguments, &[]).await;
            println!("{output}");
            (code == 0).then_some(())
        })
        .await;
    }

    pub(super) async fn admin_json(&self, path: &str) -> Value {
        self.leader().await.admin_json(path).await
    }

    /// The nano-dollars of a team's monthly budget that were forfeited with lost nodes.
    pub(super) async fn forfeited(&self, team: &str) -> u64 {
        let list = self.admin_json("/v1/budgets").await;
        let mut budgets = list["budgets"].as_array().unwrap().iter();
        let monthly = budgets.find(|budget| budget["name"].as_str().unwrap().ends_with("/monthly"));
        let buckets = monthly.expect("the monthly budget still exists")["buckets"].as_array().unwrap();
        let own = buckets.iter().filter(|bucket| bucket["for"].as_str().unwrap().contains(team));
        own.map(|bucket| bucket["forfeited"].as_u64().unwrap()).sum()
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).to_str().unwrap().to_owned()
    }
}
