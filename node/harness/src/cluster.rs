//! A cluster of real `tollgate` processes, with data directories that survive restarts.

use std::path::PathBuf;

use tempfile::TempDir;

use super::gateway::Settings;
use super::{Gateway, until};

/// The nodes of one cluster. The first node loads the manifests, and the others receive them through the cluster.
pub struct Cluster {
    /// The nodes by index. A stopped node is `None`.
    pub nodes: Vec<Option<Gateway>>,
    /// The binary for nodes that are started from now on.
    pub binary: PathBuf,
    data: Vec<TempDir>,
    /// The cluster address of a node to join through. Empty until the first node has started.
    join_address: String,
    manifest: String,
    /// The target number of voters.
    target_voters: usize,
    /// By index, the kubeconfigs of the API servers that the first nodes use.
    kubeconfigs: Vec<String>,
    /// The indexes of the nodes that never vote.
    learners: Vec<usize>,
    /// The regions of the first nodes, by index.
    pub regions: Vec<&'static str>,
    /// Environment variables for nodes that are started from now on.
    pub variables: Vec<(String, String)>,
    /// More arguments for nodes that are started from now on.
    pub arguments: Vec<&'static str>,
}

impl Cluster {
    /// Starts `count` nodes, and waits until they serve and the cluster has the expected voters.
    pub async fn start(count: usize, manifest: &str) -> Self {
        Self::with_voters(count, 3, manifest).await
    }

    /// Starts three nodes with these environment variables.
    pub async fn with(manifest: &str, variables: &[(&str, &str)]) -> Self {
        let mut cluster = Self::empty(3, manifest);
        cluster.variables = variables.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        cluster.grow(3).await;
        cluster
    }

    /// Starts three nodes with these arguments and no manifest.
    pub async fn with_arguments(arguments: Vec<&'static str>) -> Self {
        let mut cluster = Self { arguments, ..Self::empty(3, "") };
        cluster.grow(3).await;
        cluster
    }

    /// Starts three nodes with another `tollgate` binary.
    pub async fn with_binary(binary: PathBuf, manifest: &str) -> Self {
        let mut cluster = Self { binary, ..Self::empty(3, manifest) };
        cluster.grow(3).await;
        cluster
    }

    /// Starts one node per entry of `regions`. Only the first node votes.
    pub async fn in_regions(regions: &[&'static str], manifest: &str) -> Self {
        let mut cluster = Self { regions: regions.to_vec(), ..Self::empty(1, manifest) };
        cluster.grow(regions.len()).await;
        cluster
    }

    /// Starts three voters with the given regions and kubeconfigs. The first node's API server is the config cluster.
    pub async fn with_kubernetes(nodes: [(&'static str, String); 3]) -> Self {
        let (regions, kubeconfigs) = nodes.into_iter().unzip();
        let mut cluster = Self { kubeconfigs, regions, ..Self::empty(3, "") };
        cluster.add().await;
        // The first Kubernetes cluster to register supplies the configuration, so wait for it before adding nodes.
        let is_registered =
            async || !cluster.running().next().unwrap().admin_json("/v1/kubernetes").await[0].is_null();
        until("a config cluster", async || is_registered().await.then_some(())).await;
        cluster.add().await;
        cluster.add().await;
        cluster.voters(3).await;
        cluster
    }

    /// Like `start`, with `target_voters` voters instead of three.
    pub async fn with_voters(count: usize, target_voters: usize, manifest: &str) -> Self {
        let mut cluster = Self::empty(target_voters, manifest);
        cluster.grow(count).await;
        cluster
    }

    /// A cluster to which the caller adds the nodes.
    pub fn empty(target_voters: usize, manifest: &str) -> Self {
        let manifest = manifest.to_owned();
        let join_address = String::new();
        Self {
            nodes: Vec::new(),
            binary: crate::binary(),
            data: Vec::new(),
            join_address,
            manifest,
            target_voters,
            kubeconfigs: Vec::new(),
            learners: Vec::new(),
            regions: Vec::new(),
            variables: Vec::new(),
            arguments: Vec::new(),
        }
    }

    /// Adds `count` nodes and waits for the voters: the target number, or only one if there are too few nodes for that.
    async fn grow(&mut self, count: usize) {
        for _ in 0..count {
            self.add().await;
        }
        self.voters(if count < self.target_voters { 1 } else { self.target_voters }).await;
    }

    /// Adds a node that never votes.
    pub async fn add_learner(&mut self) {
        self.learners.push(self.nodes.len());
        self.add().await;
    }

    /// Adds a node with a new data directory.
    pub async fn add(&mut self) {
        self.data.push(tempfile::tempdir().unwrap());
        let node = self.start_node(self.nodes.len()).await;
        self.nodes.push(Some(node));
    }

    /// Starts the node at `index` with its data directory, which may be new or hold earlier state.
    async fn start_node(&mut self, index: usize) -> Gateway {
        let first = self.join_address.is_empty();
        let directory = self.data[index].path().to_str().unwrap().to_owned();
        let name = format!("node-{index}");
        let token = self.data[0].path().join("join-token").to_str().unwrap().to_owned();
        let voters = self.target_voters.to_string();
        let mut arguments =
            vec!["--cluster", "127.0.0.1:0", "--data", &directory, "--node", &name, "--voters", &voters];
        let join_address = self.join_address.clone();
        if !first {
            arguments.extend(["--join", &join_address, "--join-token-file", &token]);
        }
        if self.learners.contains(&index) {
            arguments.push("--learner");
        }
        arguments.extend(self.regions.get(index).into_iter().flat_map(|region| ["--region", region]));
        arguments.extend(&self.arguments);
        let manifest = if first { self.manifest.as_str() } else { "" };
        let mut variables: Vec<_> = self.variables.iter().map(|(name, value)| (&**name, &**value)).collect();
        if let Some(kubeconfig) = self.kubeconfigs.get(index) {
            arguments.push("--kubernetes");
            variables.push(("KUBECONFIG", kubeconfig.as_str()));
        }
        let settings = Settings { manifest, arguments: &arguments, variables: &variables };
        let mut node = Gateway::with_binary(&self.binary, settings).await;
        if first {
            node.process
                .announced("cluster on ")
                .await
                .trim_end_matches(',')
                .clone_into(&mut self.join_address);
        }
        node
    }

    /// The cluster address that new nodes join.
    pub fn join_address(&self) -> &str {
        &self.join_address
    }

    /// The data directory of the node at `index`.
    pub fn data(&self, index: usize) -> &std::path::Path {
        self.data[index].path()
    }

    /// Kills the node at `index` with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        drop(self.nodes[index].take());
    }

    /// Stops the node at `index` gracefully and waits for it to exit, as in a rolling upgrade.
    pub async fn stop(&mut self, index: usize) {
        let mut node = self.nodes[index].take().unwrap();
        node.process.terminate();
        let status = node.process.exited().await;
        assert!(status.success(), "{status}: {}", node.process.output());
    }

    /// Restarts the node at `index` with its existing data.
    pub async fn restart(&mut self, index: usize) {
        // The restarted node can join the cluster through any running node.
        if let Some(running) = self.nodes.iter().position(Option::is_some) {
            self.join_through(running).await;
        }
        let node = self.start_node(index).await;
        self.nodes[index] = Some(node);
    }

    /// Makes nodes that are started from now on join through the node at `index`.
    pub async fn join_through(&mut self, index: usize) {
        let address = self.nodes[index].as_mut().unwrap().process.announced("cluster on ").await;
        address.trim_end_matches(',').clone_into(&mut self.join_address);
    }

    /// The running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Gateway> {
        self.nodes.iter().flatten()
    }

    /// Waits until all running nodes agree on a running leader, and returns its index.
    pub async fn leader(&self) -> usize {
        until("a leader", async || {
            let mut reported_leaders = Vec::new();
            let mut running_ids = Vec::new();
            for node in self.running() {
                let cluster = node.admin_json("/v1/status").await["cluster"].take();
                reported_leaders.push(cluster["leader"].as_u64()?);
                running_ids.push(cluster["node"].as_u64()?);
            }
            let leader = reported_leaders[0];
            let agreed = reported_leaders.iter().all(|reported| *reported == leader);
            let is_running = running_ids.contains(&leader);
            if !(agreed && is_running) {
                return None;
            }
            for (index, node) in self.nodes.iter().enumerate() {
                let Some(node) = node else { continue };
                if node.admin_json("/v1/status").await["cluster"]["node"] == leader {
                    return Some(index);
                }
            }
            None
        })
        .await
    }

    /// Waits until the cluster has `count` voters.
    pub async fn voters(&self, count: usize) {
        until(&format!("{count} voters"), async || (self.voter_ids().await.len() == count).then_some(()))
            .await;
    }

    /// The ids of the current voters.
    pub async fn voter_ids(&self) -> Vec<u64> {
        let nodes = self.running().next().unwrap().admin_json("/v1/nodes").await;
        let voters = nodes.as_array().unwrap().iter().filter(|node| node["role"] == "voter");
        voters.map(|node| node["id"].as_u64().unwrap()).collect()
    }
}
